"""Stock clients that know all endpoints, while the leader dies and while it stops cleanly."""
import os
import subprocess
import time

# The client's generated messages are older than the protobuf runtime that Debian ships with them.
os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")

from harness import ROOT, Skip, equal, long_tier, run, scratch, test, which  # noqa: E402
from cluster import Cluster, same_state  # noqa: E402

GOPATH = "/usr/share/gocode"


def go_program():
    """test/go/failover with what golang-etcd-server-dev brings."""
    which("go")
    if not os.path.isdir(os.path.join(GOPATH, "src/go.etcd.io/etcd/clientv3/concurrency")):
        raise Skip("golang-etcd-server-dev is not installed")
    program = os.path.join(scratch("go"), "failover")
    env = dict(os.environ, GO111MODULE="off", GOPATH=GOPATH, GOFLAGS="-trimpath", CGO_ENABLED="0")
    subprocess.run(["go", "build", "-o", program, os.path.join(ROOT, "test/go/failover/main.go")], env=env, check=True)
    return program


def with_go(what):
    """Errors that Go's client met while `what` was done to the leader, three times."""
    program = go_program()
    cluster = Cluster().start()
    client = subprocess.Popen([program, cluster.endpoints], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    equal(client.stdout.readline(), "ready\n")
    for _ in range(3):
        time.sleep(1)
        leader = cluster.leader()
        what(leader)
        cluster.leader()
        leader.start()
    time.sleep(1)
    printed = client.communicate(timeout=60)[0]
    equal(client.returncode, 0)
    print("# " + " ".join(printed.split()))
    same_state(cluster.members)
    cluster.stop()
    return int(printed.split()[1])


@test
@long_tier
def gos_clientv3_goes_on_when_the_leader_is_killed():
    with_go(lambda leader: leader.kill())


@test
def gos_clientv3_sees_no_error_when_the_leader_stops():
    equal(with_go(lambda leader: leader.stop()), 0)


@test
def debians_etcdctl_goes_on_when_the_leader_is_killed():
    etcdctl = which("etcdctl")
    cluster = Cluster().start()
    cluster.ctl("put", "a", "1", binary=etcdctl)
    cluster.leader().kill()
    cluster.ctl("--command-timeout=20s", "put", "a", "2", binary=etcdctl)
    equal(cluster.ctl("get", "a", binary=etcdctl)[1], "a\n2\n")
    cluster.stop()


@test
def python_etcd3_goes_on_when_the_leader_is_killed():
    try:
        import etcd3  # pylint: disable=import-outside-toplevel
    except ImportError as why:
        raise Skip(f"python3-etcd3 is not installed: {why}") from why
    cluster = Cluster().start()
    *first, last = cluster.endpoints.split(",")
    host, port = last.split(":")
    client = etcd3.client(host="ipv4:" + ",".join(first + [host]), port=port, timeout=20)  # gRPC's list of addresses
    lease = client.lease(60)
    client.put("a", "1", lease)
    cluster.leader().kill()
    end = time.monotonic() + 20
    while True:  # a call that was under way, or meets the dead connection, fails
        try:
            client.put("a", "2", lease)
            break
        except etcd3.exceptions.Etcd3Exception:
            if time.monotonic() > end:
                raise
            time.sleep(0.1)
    equal(client.get("a")[0], b"2")
    equal(lease.remaining_ttl > 0, True)
    client.close()
    cluster.stop()


run()
