"""`etcdctl endpoint health` on routes and memberships that the health table lacks."""
from harness import ETCDCTL, Server, contains, ctl, equal, free_port, run, test, wait_until
from cluster import Cluster
from grpc_proxy import Proxy
from pbtiny import Client, message


def health(server, *words):
    return ctl(server, "endpoint", "health", *words, binary=ETCDCTL, check=False)


@test
def without_a_login_it_sees_an_alarm_at_a_port_without_http_and_through_the_proxy():
    server = Server(flags=[f"--listen-client-http-urls=http://127.0.0.1:{free_port()}", "--bcrypt-cost=4"]).start(wait=False)
    wait_until(lambda: health(server)[0] == 0, "the start")
    proxy, client = Proxy([server]).start(), Client(server)
    equal(client.call("/etcdserverpb.Maintenance/Alarm", message(f1=1, f2=1, f3=1))[0], "OK")
    client.close()
    ctl(server, "user", "add", "root:secret")
    ctl(server, "auth", "enable")
    equal([health(server)[0], health(proxy)[0]], [1, 1])
    ctl(server, "--user=root:secret", "alarm", "disarm")
    wait_until(lambda: health(server)[0] == health(proxy)[0] == 0, "health")


@test
def the_cluster_is_unhealthy_while_a_voter_that_never_started_leaves_no_tolerance():
    leader = Cluster(size=2, flags=["--strict-reconfig-check=false"]).start().leader()
    equal(health(leader, "--cluster")[0], 0)
    ctl(leader, "member", "add", "third", f"--peer-urls=http://127.0.0.1:{free_port()}")
    equal(health(leader)[0], 0)
    status, _, error = health(leader, "--cluster")
    equal(status, 1)
    contains(error, "stopping a member could stop all writes")


run()
