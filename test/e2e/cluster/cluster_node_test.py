"""npm etcd3 that knows three members goes on when their leader is killed."""
import json
import subprocess

from harness import ctl, equal, long_tier, run, test, wait_until
from cluster import Cluster
from node_client import FOLDER, installed


@test
def a_leaders_death_costs_it_an_election():
    installed()
    cluster = Cluster().start()
    leader = cluster.leader()
    urls = [member.url for member in cluster.members]
    with subprocess.Popen(["node", "failover.js", *urls], cwd=FOLDER, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as client:
        equal(client.stdout.readline(), "began\n")
        leader.kill()
        cluster.leader()

        def value():
            return int(ctl(cluster.others(leader)[0], "get", "failover", "--print-value-only")[1])

        before = value()
        wait_until(lambda: value() > before + 50, "the client writes again")
        text, _ = client.communicate(timeout=60)
    told = json.loads(text)
    print(f"# {told}")
    equal(client.returncode, 0)
    equal(told["acked"] > told["failed"], True, told)
    equal(told["acked"] <= told["value"] <= told["sent"], True, told)
    cluster.stop()


run(long_tier)  # CI covers the subject with node_etcd3 and cluster_clients.
