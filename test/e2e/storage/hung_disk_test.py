"""A disk that answers nobody for a while (test/badfs.c, preloaded): the cluster goes on without it."""
import os
import time

from harness import contains, ctl, equal, long_tier, run, test, wait_until
from badfs import shim
from cluster import Cluster, Load, same_state


def cluster_with_marks(part="/wal/"):
    """Three members. Their files with `part` in the path hang while their mark exists."""
    preload = shim()
    cluster = Cluster()
    for member in cluster.members:
        member.mark = os.path.join(member.dir, "hang")
        member.env = {"LD_PRELOAD": preload, "BADFS_HANG": f"{part}:{member.mark}"}
    return cluster.start()


@test
@long_tier
def liveness_fails_when_a_wal_write_has_hung_for_a_minute_and_the_member_cannot_serve():
    cluster = cluster_with_marks()
    ill = cluster.leader()
    with open(ill.mark, "w", encoding="utf-8"):
        ctl(ill, "put", "k", "v")
    wait_until(lambda: ill.metric("etcdc_disk_wal_stalled_seconds") > 60, "a minute of stall", 120)
    equal(ill.get("/livez")[0], 200)
    ctl(cluster.leader(), "member", "add", "new", "--learner", "--peer-urls=http://127.0.0.1:1")
    wait_until(lambda: ill.get("/livez")[0] == 503, "a failed probe")
    contains(ill.get("/livez")[2], "[-]log_disk failed: a WAL write has been stalled on the disk for 6")
    os.unlink(ill.mark)
    wait_until(lambda: ill.get("/livez")[0] == 200, "the all-clear")


@test
def a_leader_whose_log_hangs_hands_over_and_says_so():
    cluster = cluster_with_marks()
    ill = cluster.leader()
    equal(ill.get("/livez")[0], 200)
    load = Load(cluster.members)
    time.sleep(0.5)
    with open(ill.mark, "w", encoding="utf-8"):
        pass
    wait_until(lambda: ill.metric("etcdc_disk_wal_stalled_seconds") > 0, "the complaint")
    wait_until(lambda: cluster.leader() is not ill, "another leader")
    well = cluster.leader()
    before = load.count()
    time.sleep(3)  # some election timeouts, in which it does not disturb the others
    equal(cluster.leader() is well, True)
    equal(load.count() > before, True, "nobody can write")
    ctl(ill, "put", "during", "the stall")
    os.unlink(ill.mark)
    wait_until(lambda: "WAL writes have resumed" in ill.logged(), "the all-clear")
    load.stop()
    equal(load.failures(), [])
    same_state(cluster.members)
    load.check(ill)
    print(f"# longest pause {max(writer.longest for writer in load.writers):.2f} s")
    cluster.stop()


@test
def a_follower_serves_while_all_its_writes_and_stat_calls_hang():
    cluster = cluster_with_marks("/data")
    leader = cluster.leader()
    ill = cluster.others(leader)[0]
    contains(ill.data_dir, "/data")
    with open(ill.mark, "w", encoding="utf-8"):
        pass
    load = Load(cluster.members)
    wait_until(lambda: ill.metric("etcdc_disk_wal_stalled_seconds") > 2, "the complaint")
    for command in ("put during stall", "get during", "lease grant 600", "compact 2", "endpoint status", "endpoint hashkv"):
        ctl(ill, *command.split())
    equal([ill.get(path)[0] for path in ("/livez", "/health?serializable=true")], [200] * 2)
    contains(ctl(ill, "endpoint", "health", "--command-timeout=300ms", check=False)[2], "is unhealthy")
    equal(ill.metric("etcdc_disk_wal_backlog_bytes") > 0, True)
    equal(cluster.leader() is leader, True)
    os.unlink(ill.mark)
    load.stop()
    equal(load.failures(), [])
    same_state(cluster.members)
    load.check(ill)
    cluster.stop()


run()
