"""All members of an official etcd's cluster change hands, and go back."""
import signal

from harness import ETCD, ctl, equal, official, run, test
from cluster import Cluster, same_state


def changes_hands(version):
    go = official(version) + "/etcd"
    cluster = Cluster(binaries=[go] * 3, flags=["--snapshot-count", "20"])
    cluster.start()
    for number in range(50):
        ctl(cluster.members[number % 3], "put", f"go/{number}", "x")
    lease = ctl(cluster.members[0], "lease", "grant", "1000")[1].split()[1]
    ctl(cluster.members[1], "put", "--lease", lease, "leased", "x")
    for binary, who in ((ETCD, "c"), (go, "go")):
        equal(cluster.stop(), [-signal.SIGTERM] * 3)
        for member in cluster.members:
            member.binary = binary
        cluster.start()
        for member in cluster.members:
            equal(len(ctl(member, "get", "go/", "--prefix", "--keys-only")[1].split()), 50)
        ctl(cluster.members[2], "lease", "keep-alive", "--once", lease)
        ctl(cluster.members[1], "put", "by", who)
        if who == "c":  # a hash of 3.5 does not say of which revision it is
            same_state(cluster.members)
        for member in cluster.members:
            equal(ctl(member, "get", "by")[1], f"by\n{who}\n")
    cluster.stop()


@test
def a_cluster_of_3_5_becomes_ours_and_goes_back():
    changes_hands("3.5")


@test
def a_cluster_of_3_6_becomes_ours_and_goes_back():
    changes_hands("3.6")


run()
