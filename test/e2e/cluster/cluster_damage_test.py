"""A member whose data were changed on its disk is found by the checks that etcd has for it, whether the leader
and the member are etcds or ours; and members that are well raise no alarm."""
import os
import subprocess
import time

from harness import RECENT, ROOT, STOP_SECONDS, Server, alarm_comes, contains, ctl, equal, if_official, run, test
from cluster import Cluster, Load, status, wait_for_log

DAMAGE = os.environ.get("ROW_DAMAGE", os.path.join(ROOT, "build/asan/src/storage/row_damage"))
CHECKS = ("--corrupt-check-time=1s", "--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s")


def mixed(*flags):
    """Ours, upstream if it is available, ours."""
    return Cluster(binaries=[None, *(if_official(RECENT) or [None]), None], flags=flags).start()


def damage(member):
    """Changes the newest value `sound` on the disk of a member that is stopped for it."""
    member.stop()
    subprocess.run([DAMAGE, os.path.join(member.data_dir, "member/snap/db"), "sound", "wrong"], check=True)


@test
def members_that_are_well_pass_every_check():
    cluster = mixed(*CHECKS)
    for leader in cluster.members[:2]:
        cluster.lead(leader)  # before the load: puts that an etcd drops while it hands over time out
        load = Load(cluster.members, writers=3)
        load.wait_for_writes(17)  # there is something to compact
        for _ in range(2):
            seen = leader.logged().count("successfully checked hash on whole cluster")
            revision = int(ctl(leader, "endpoint", "status", "-w", "fields")[1].split('"Revision" : ')[1].split()[0])
            ctl(leader, "compact", str(revision - 5))
            wait_for_log(leader, "successfully checked hash on whole cluster", times=seen + 1)
        wait_for_log(leader, '"finished peer corruption check","number-of-peers-checked":2')
        load.stop()
        equal(load.failures(), [])
    equal(ctl(cluster.members[0], "alarm", "list")[1], "")
    cluster.stop()


@test
def a_periodic_check_finds_the_damaged_member():
    for leader, damaged in ((0, 1), (1, 0), (0, 2)):
        cluster = mixed("--corrupt-check-time=1s").expect_damage()
        leader, damaged = cluster.members[leader], cluster.members[damaged]
        ctl(leader, "put", "a", "sound")
        ctl(damaged, "get", "a")  # it has it, too
        wrong = status(damaged)["id"]
        damage(damaged)
        damaged.start(wait=False)  # the check may come before it is healthy
        wait_for_log(damaged, "ready to serve client requests", times=2)
        cluster.lead(leader)
        alarm_comes(leader, f"memberID:{wrong} alarm:CORRUPT")
        logs = "".join(member.logged() for member in cluster.members)  # another may lead for a moment, and find it
        contains(logs, "same compact revision then hashes must match")
        for member in cluster.members:
            contains(ctl(member, "put", "b", "1", check=False)[2], "etcdserver: corrupt cluster")
            contains(member.get("/readyz")[2], "[-]data_corruption failed: alarm activated: CORRUPT")
        equal(ctl(leader, "get", "a")[1], "a\nsound\n")
        cluster.stop()


@test
def a_check_of_compactions_finds_the_damaged_member():
    for leader, damaged in ((0, 1), (1, 0)):
        cluster = mixed(*CHECKS[1:]).expect_damage()
        leader, damaged = cluster.members[leader], cluster.members[damaged]
        for value in ("sound", "newer", "newest"):
            ctl(leader, "put", "a", value)
        ctl(damaged, "get", "a")
        wrong = status(damaged)["id"]
        damage(damaged)
        damaged.start()
        cluster.lead(leader)
        ctl(leader, "compact", "3")
        alarm_comes(leader, f"memberID:{wrong} alarm:CORRUPT")
        contains(leader.logged(), "Detected compaction hash mismatch")
        cluster.stop()


@test
def a_damaged_member_that_checks_itself_first_does_not_serve():
    for damaged in (0, 1):
        cluster = mixed().expect_damage()
        damaged = cluster.members[damaged]
        ctl(damaged, "put", "a", "sound")
        damage(damaged)
        damaged.flags += ["--feature-gates=InitialCorruptCheck=true"]
        damaged.start(wait=False).process.expect_exit(1)
        end = time.monotonic() + STOP_SECONDS
        while damaged.process.poll() is None and time.monotonic() < end:
            try:
                raise AssertionError(f"it serves: {damaged.get('/version')}")
            except OSError:
                time.sleep(0.02)
        equal(damaged.stop(), 1)
        contains(damaged.logged(), "found different hash values from remote peer")
        contains(damaged.logged(), "found data inconsistency with peers")
        cluster.stop()


@test
def a_sound_member_that_checks_itself_first_serves():
    flag = "--experimental-initial-corrupt-check=true"
    cluster = mixed("--feature-gates=InitialCorruptCheck=true")  # upstream 3.7 has removed that flag
    ctl(cluster.members[0], "put", "a", "sound")
    for member in cluster.members:
        member.restart()
        wait_for_log(member, "initial corruption checking passed; no corruption")
    equal(ctl(cluster.members[0], "get", "a")[1], "a\nsound\n")
    cluster.stop()
    cluster.start()  # all at once: nobody can be asked
    cluster.stop()
    lone = Server(flags=[flag]).start()
    lone.restart()
    wait_for_log(lone, "initial corruption checking passed; no corruption")
    lone.stop()


run()
