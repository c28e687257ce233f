"""Death at every failpoint under load: what was acknowledged is there after the restart.

Needs a build with failpoints: build/asan, or the directory that ETCDC_FAILPOINTS names.
"""
import subprocess
import threading
import time

from harness import ETCDCTL, Server, contains, ctl, equal, long_tier, run, test, wait_until
from acked import CrashLoad, hash_kv
from datadir import long_form
from cluster import Cluster, same_state
from failpoints import (AT_FOUNDING, ETCD, IN_DEFRAG, IN_SNAPSHOT, ON_FOLLOWERS, POINTS, UNDER_LOAD, Failpoints,
                        need_build)
from pbtiny import Client, put_request, range_request

FLAGS = ["--snapshot-count", "60", "--snapshot-catchup-entries", "20", "--compaction-batch-limit", "40",
         "--backend-batch-interval", "10ms", "--log-level", "warn"]
ROUNDS = 5 if long_form() else 1
DEATH_SECONDS = 60


def server_with(points, terms=""):
    need_build()
    return Server(binary=ETCD, flags=FLAGS,
                  env={"GOFAIL_HTTP": f"127.0.0.1:{points.port}", "GOFAIL_FAILPOINTS": terms})


def wait_for_death(server, point):
    try:
        status = server.process.wait(DEATH_SECONDS)
    except Exception as late:
        raise AssertionError(f"{point}: nobody passed it within {DEATH_SECONDS} s") from late
    equal(status, 2, f"{point}: {server.logged()[-1000:]}")
    contains(server.logged(), f"failpoint panic: {point}")
    server.stop()


def same_after_a_clean_restart(server):
    client = Client(server)
    before = hash_kv(client)
    client.close()
    server.restart()
    client = Client(server)
    equal(hash_kv(client)[0], before[0], "HashKV after a clean restart")
    client.close()


@test
def the_protocol_is_gofails():
    points = Failpoints()
    server = server_with(points, "raftAfterSave=1*sleep(1);beforeCommit=0%panic").start()
    status, listed = points.call("GET", "/")
    equal(status, 200)
    equal([line.split("=")[0] for line in listed.splitlines()], POINTS)
    contains(listed, "\nraftAfterSave=1*sleep(1)\n")
    equal(points.call("GET", "/beforeCommit"), (200, "0%panic\n"))
    equal(points.call("PUT", "/raftBeforeSave", "sleep(\"1ms\")")[0], 204)
    equal(points.call("GET", "/raftBeforeSave"), (200, "sleep(\"1ms\")\n"))
    equal(points.call("PUT", "/failpoints", "afterCommit=sleep(1);beforeCommit=sleep(1)")[0], 204)
    equal(points.call("GET", "/beforeCommit"), (200, "sleep(1)\n"))
    equal(points.call("DELETE", "/beforeCommit")[0], 204)
    equal(points.call("GET", "/beforeCommit"), (200, "\n"))
    equal(points.call("DELETE", "/beforeCommit")[0], 400)
    for method, path, body, want in [("PUT", "/nothing", "panic", 400), ("PUT", "/afterCommit", "panik", 400),
                                     ("PUT", "/failpoints", "afterCommit", 400), ("GET", "/nothing", None, 404),
                                     ("GET", "/nothing/count", None, 404), ("DELETE", "/nothing", None, 400),
                                     ("POST", "/afterCommit", "panic", 405), ("PUT", "/afterCommit", "x" * 5000, 413)]:
        equal(points.call(method, path, body)[0], want, f"{method} {path} {body}"[:80])
    equal(points.call("GET", "/raftAfterSave/count"), (200, "1"))
    server.stop()


@test
def a_sleeping_disk_only_makes_it_slow():
    points = Failpoints()
    server = server_with(points).start()
    load = CrashLoad(server).start()
    equal(points.call("PUT", "/raftBeforeSave", "20%sleep(\"30ms\")")[0], 204)
    equal(points.call("PUT", "/beforeCommit", "50%sleep(\"50ms\")")[0], 204)
    time.sleep(1)
    load.wait_for_writes()
    load.stop()
    equal(load.failures(), [])
    load.check(server)
    server.stop()


@test
def points_are_set_while_the_member_sleeps_at_one():
    points = Failpoints()
    server = server_with(points).start()
    equal(points.call("PUT", "/raftBeforeLeaderSend", 'sleep("3s")')[0], 204)
    put = subprocess.Popen([ETCDCTL, "--endpoints", server.url, "--command-timeout=60s", "put", "a", "b"],
                           stdout=subprocess.DEVNULL)
    wait_until(lambda: points.call("GET", "/raftBeforeLeaderSend/count") != (200, "0"), "nobody passed it")
    began = time.monotonic()
    equal(points.call("DELETE", "/raftBeforeLeaderSend")[0], 204)
    assert time.monotonic() - began < 2, "answered only when the member was awake again"
    equal(put.wait(60), 0)
    server.stop()


@test
def a_hanging_disk_holds_up_who_waits_for_it_and_nobody_else():
    points = Failpoints()
    server = server_with(points)
    server.start()
    lone, other = Client(server), Client(server)
    equal(lone.kv("Put", put_request(b"k", b"early"))[0], "OK")
    equal(points.call("PUT", "/raftBeforeSave", "1*sleep(\"3s\")")[0], 204)
    late = []
    put = threading.Thread(target=lambda: late.append(lone.kv("Put", put_request(b"k", b"late"))[0]))
    put.start()
    while points.call("GET", "/raftBeforeSave/count")[1] == "0":
        time.sleep(0.01)
    for _ in range(5):
        code, _, reply = other.kv("Range", range_request(b"k", serializable=True))
        equal(code, "OK")
        contains(reply, b"early")
        equal(server.get("/version")[0], 200)
    assert put.is_alive(), "the disk did not hang"
    equal(other.kv("Put", put_request(b"other", b"1"))[0], "OK")  # behind the first one
    put.join()
    equal(late, ["OK"])
    contains(other.kv("Range", range_request(b"k"))[2], b"late")
    lone.close()
    other.close()
    server.stop()


def die_under_load(point):
    def die():
        acked = 0
        for turn in range(ROUNDS):
            points = Failpoints()
            server = server_with(points).start()
            load = CrashLoad(server)
            for death in range(2):  # the second one on a directory that has died before
                load.start()
                time.sleep(0.15 + 0.1 * turn)
                points.arm(point, "panic" if death == 0 or point in IN_DEFRAG else "2*off->panic")
                if point in IN_DEFRAG:
                    subprocess.run([ETCDCTL, "--endpoints", server.url, "defrag"], capture_output=True, check=False)
                wait_for_death(server, point)
                load.stop()
                server.start()
                load.check(server)
            same_after_a_clean_restart(server)
            server.stop()
            acked += load.count()
        print(f"# {point}: {2 * ROUNDS} deaths, {acked} acknowledged writes, none lost", flush=True)
    die.__name__ = f"every_acknowledged_write_survives_a_death_at_{point}"
    return die


def die_at_founding(point):
    def die():
        points = Failpoints()
        server = server_with(points, f"{point}=panic").start(wait=False)
        wait_for_death(server, point)
        server.env["GOFAIL_FAILPOINTS"] = ""
        server.start()
        load = CrashLoad(server).start()
        time.sleep(0.3)
        load.stop()
        server.restart()
        load.check(server)
        server.stop()
    die.__name__ = f"a_member_that_died_at_its_founding_in_{point}_starts"
    return die


@test
def a_member_dies_while_it_serves_a_lease_or_a_watcher():
    points = Failpoints()
    server = server_with(points).start()
    lease = ctl(server, "lease", "grant", "60")[1].split()[1]
    points.arm("beforeCheckpointInLeaseRenew", "panic")
    renewal = subprocess.Popen([ETCDCTL, "--endpoints", server.url, "--command-timeout=60s", "lease", "keep-alive", "--once",
                                lease], stdout=subprocess.DEVNULL)
    wait_for_death(server, "beforeCheckpointInLeaseRenew")
    server.start()
    equal(renewal.wait(60), 0)  # it has tried again
    watch = subprocess.Popen([ETCDCTL, "--endpoints", server.url, "watch", "k"], stdout=subprocess.PIPE, text=True)
    while "1" not in [line.split()[1] for line in server.get("/metrics")[2].splitlines()
                      if line.startswith("etcd_debugging_mvcc_watcher_total ")]:
        time.sleep(0.02)
    points.arm("beforeSendWatchResponse", "panic")
    ctl(server, "put", "k", "v", check=False)
    wait_for_death(server, "beforeSendWatchResponse")
    server.start()
    equal(watch.stdout.readline(), "PUT\n")  # the watcher is told by the restarted member
    watch.terminate()
    watch.communicate()
    server.stop()


@test
@long_tier
def a_follower_dies_at_each_point_of_taking_a_database():
    need_build()
    flags = ["--snapshot-count=10", "--snapshot-catchup-entries=5", "--snapshot-catchup-bytes=0"]
    cluster = Cluster(binaries=[ETCD] * 3, flags=flags).start()
    follower = cluster.others(cluster.leader())[0]
    for point in IN_SNAPSHOT + ON_FOLLOWERS:
        follower.stop()
        for i in range(40):
            ctl(cluster.others(follower)[0], "put", f"{point}/{i}", "1")
        follower.env = {"GOFAIL_FAILPOINTS": f"{point}=panic"}
        follower.start(wait=False)
        wait_for_death(follower, point)
        follower.env = {}
        follower.start()
        equal(len(ctl(follower, "get", point, "--prefix", "--keys-only")[1].split()), 40)
        for _ in range(30):  # the leader keeps its Raft log until a compaction finds that the follower has caught up
            ctl(follower, "put", "caught-up", "1")
    same_state(cluster.members)
    cluster.stop()


for name in IN_DEFRAG + UNDER_LOAD:
    test(die_under_load(name))
for name in AT_FOUNDING + ["raftBeforeSave", "raftAfterSave", "beforeStartDBTxn", "beforeCommit", "beforeSyncDataPages",
                           "beforeSyncMetaPage", "commitBeforePreCommitHook", "afterCommit"]:
    test(die_at_founding(name))

if __name__ == "__main__":
    run()
