"""Members whose data differ are found: restored from two snapshots that differ in one value."""
import os

from harness import STOP_SECONDS, Server, alarm_comes, contains, ctl, equal, official, run, scratch, test
from cluster import Cluster

_snapshots = []


def snapshots():
    """Of two members with the same revisions and one other value."""
    while len(_snapshots) < 2:
        server = Server().start()
        ctl(server, "put", "same", "1")
        ctl(server, "put", "a", str(len(_snapshots)))
        _snapshots.append(os.path.join(scratch("snapshot"), "db"))
        ctl(server, "snapshot", "save", _snapshots[-1])
        server.stop()
    return _snapshots


def differing(*flags):
    """A cluster whose third member has another value than the two. A resynchronization would repair it before the checks run."""
    cluster = Cluster(flags=[*flags, "--on-inconsistency=report"]).expect_damage()
    for snapshot, members in zip(snapshots(), (cluster.members[:2], cluster.members[2:])):
        cluster.restore(snapshot, members=members, programs=official("3.7"))  # Ours would give the third other IDs.
    return cluster


@test
def a_periodic_check_raises_the_alarm():
    cluster = differing("--experimental-corrupt-check-time=1s")
    cluster.start(wait=False)  # the alarm may come before a member is healthy
    alarm_comes(cluster.members[0], "alarm:CORRUPT")
    leader = cluster.leader()
    contains(leader.logged(), "same compact revision then hashes must match")
    _, _, said = ctl(leader, "put", "b", "1", check=False)
    contains(said, "etcdserver: corrupt cluster")
    cluster.stop()


@test
def a_check_after_a_compaction_names_the_minority():
    cluster = differing("--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s").start()
    wrong = next(line.split(",")[0] for line in ctl(cluster.members[0], "member", "list")[1].splitlines()
                 if ", m3," in line)
    cluster.ctl("compact", "3")
    alarm_comes(cluster.members[0], "alarm:CORRUPT")
    alarms = ctl(cluster.members[0], "alarm", "list")[1]
    if cluster.leader() is not cluster.members[2]:
        contains(alarms, f"memberID:{int(wrong, 16)} alarm:CORRUPT")
    cluster.stop()


@test
def a_member_that_differs_does_not_start_when_asked_to_check():
    cluster = differing()
    for member in cluster.members[:2]:
        member.start(wait=False)
    for member in cluster.members[:2]:
        member.wait_healthy()
    wrong = cluster.members[2]
    wrong.flags.append("--feature-gates=InitialCorruptCheck=true")
    equal(wrong.start(wait=False).process.wait(STOP_SECONDS), 1)
    contains(wrong.logged(), "found data inconsistency with peers")
    cluster.stop()


@test
def the_check_logs_why_a_peer_gave_no_hash():
    cluster = Cluster().start()
    down, checking, _ = cluster.members
    down.stop()
    checking.flags = [*checking.flags, "--feature-gates=InitialCorruptCheck=true"]
    checking.restart()
    contains(next(line for line in checking.logged().splitlines() if "failed hash kv request" in line), "connection refused")
    cluster.stop()


run()
