"""Clusters that migrate from upstream etcd and roll back, and clusters with members of both kinds."""
import json
import signal

from harness import ETCD, RECENT, ctl, equal, long_tier, official, run, test, which
from cluster import Cluster, Load, same_state, status
from history import check_watch
from recorder import Watcher, read_log


def works_with(binary):
    """One official member, then two."""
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
        cluster.converge()
        cluster.stop()


def migrates_all_at_once(go):
    """All members stop, restart as ours, and roll back."""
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


def migrates_member_by_member(go, reports_progress=True):
    """Member by member, under load, and watched."""
    cluster = Cluster(binaries=[go] * 3).start()
    load = Load(cluster.members, writers=3)
    watcher = Watcher(cluster.members, 0, b"a", b"z", reports_progress)
    watcher.start()
    for binary in (ETCD, go):
        for member in cluster.members:
            member.stop()
            member.binary = binary
            member.start()
            ctl(member, "put", "by", member.name)
    load.stop()
    ctl(cluster.members[0], "put", "by", "all")
    same_state(cluster.members)
    cluster.converge()
    revision = json.loads(ctl(cluster.members[0], "get", "by", "-w", "json")[1])["header"]["revision"]
    watcher.finish(revision)
    log = read_log(cluster.members[0], revision, asks=reports_progress)
    for watched in watcher.watched:
        check_watch(log, watched)


@test
@long_tier
def with_members_of_3_4():
    works_with(which("/usr/bin/etcd"))


@test
def with_members_of_3_5():
    works_with(official("3.5") + "/etcd")


@test
def with_members_of_3_6():
    works_with(official("3.6") + "/etcd")


@test
@long_tier
def with_members_of_3_7():
    works_with(official("3.7") + "/etcd")


@test
def a_cluster_of_3_5_migrates_all_at_once_and_rolls_back():
    migrates_all_at_once(official("3.5") + "/etcd")


@test
def a_recent_cluster_migrates_all_at_once_and_rolls_back():
    migrates_all_at_once(official(RECENT) + "/etcd")


@test
def a_cluster_of_3_4_migrates_member_by_member_and_rolls_back():
    migrates_member_by_member(which("etcd"), reports_progress=False)


@test
def a_cluster_of_3_5_migrates_member_by_member_and_rolls_back():
    migrates_member_by_member(official("3.5") + "/etcd")


@test
def a_recent_cluster_migrates_member_by_member_and_rolls_back():
    migrates_member_by_member(official(RECENT) + "/etcd")


run()
