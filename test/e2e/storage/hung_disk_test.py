"""A disk that answers nobody for a while (test/badfs.c, preloaded): the cluster goes on without it."""
import os
import time

from harness import contains, ctl, equal, long_tier, run, test, wait_until
from badfs import shim
from cluster import Cluster, Load, same_state


def wait_for(what, is_so, seconds=60):
    end = time.monotonic() + seconds
    while not is_so():
        if time.monotonic() > end:
            raise AssertionError(f"{what} does not come")
        time.sleep(0.05)


def cluster_with_marks():
    """Three members, each of whose logs hangs while its mark exists."""
    preload = shim()
    cluster = Cluster()
    for member in cluster.members:
        member.mark = os.path.join(member.dir, "hang")
        member.env = {"LD_PRELOAD": preload, "BADFS_HANG": f"/wal/:{member.mark}"}
    return cluster.start()


@test
@long_tier
def liveness_fails_when_a_wal_write_has_hung_for_a_minute():
    ill = cluster_with_marks().leader()
    with open(ill.mark, "w", encoding="utf-8"):
        ctl(ill, "put", "k", "v", check=False)
    wait_until(lambda: ill.get("/livez")[0] == 503, "a failed probe", 120)
    contains(ill.get("/livez")[2], "[-]log_disk failed: a WAL write has been stalled on the disk for 6")
    os.unlink(ill.mark)
    wait_for("the all-clear", lambda: ill.get("/livez")[0] == 200)


@test
def a_leader_whose_log_hangs_hands_over_and_says_so():
    cluster = cluster_with_marks()
    ill = cluster.leader()
    equal(ill.get("/livez")[0], 200)
    load = Load(cluster.others(ill))
    time.sleep(0.5)
    with open(ill.mark, "w", encoding="utf-8"):
        pass
    wait_for("the complaint", lambda: ill.metric("etcdc_server_serving") == 0)
    wait_for("another leader", lambda: cluster.leader() is not ill)
    well = cluster.leader()
    before = load.count()
    time.sleep(3)  # some election timeouts, in which it does not disturb the others
    equal(cluster.leader() is well, True)
    equal(load.count() > before, True, "nobody can write")
    equal(ill.get("/livez")[0], 200)
    os.unlink(ill.mark)
    wait_for("the all-clear", lambda: ill.get("/readyz")[0] == 200)
    load.stop()
    equal(load.failures(), [])
    same_state(cluster.members)
    load.check(ill)
    contains(ill.logged(), "WAL writes have resumed")
    print(f"# longest pause {max(writer.longest for writer in load.writers):.2f} s")
    cluster.stop()


@test
def a_follower_whose_log_hangs_holds_nobody_up():
    cluster = cluster_with_marks()
    leader = cluster.leader()
    ill, other = cluster.others(leader)
    with open(ill.mark, "w", encoding="utf-8"):
        pass
    load = Load([leader, other])
    time.sleep(3)
    equal(cluster.leader() is leader, True)
    os.unlink(ill.mark)
    load.stop()
    equal(load.failures(), [])
    same_state(cluster.members)
    load.check(ill)
    cluster.stop()


run()
