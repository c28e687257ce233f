"""Clusters of official etcds and ours: under any leader, all have the same."""
import shutil

from harness import Skip, ctl, equal, official, run, test
from cluster import Cluster, Load, same_state, status


def works_with(binary):
    """One official member, then two."""
    if binary is None:
        raise Skip("Debian's etcd is not installed")
    for binaries in ([None, binary, None], [binary, None, binary]):
        cluster = Cluster(binaries=binaries).start()
        load = Load(cluster.members, writers=3)
        led = set()
        for _ in range(2):  # by one kind and the other
            leader = cluster.leader()
            led.add(leader.binary)
            other = next(member for member in cluster.members if member.binary != leader.binary)
            ctl(leader, "move-leader", f"{status(other)['id']:x}")
            equal(cluster.leader().name, other.name)
        equal(len(led), 2)
        cluster.leader().kill()
        cluster.leader()
        for member in cluster.members:
            if member.process.poll() is not None:
                member.start()
        load.stop()
        same_state(cluster.members)
        for member in cluster.members:
            load.check(member)
        cluster.stop()


@test
def with_members_of_3_4():
    works_with(shutil.which("etcd", path="/usr/bin"))


@test
def with_members_of_3_5():
    works_with(official("3.5") + "/etcd")


@test
def with_members_of_3_6():
    works_with(official("3.6") + "/etcd")


@test
def with_members_of_3_7():
    works_with(official("3.7") + "/etcd")


run()
