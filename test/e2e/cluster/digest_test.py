"""Members of etcd.c that apply the same entries and come to other data: the one that differs from the majority
serves no client. With --on-inconsistency=resync it takes the leader's database over, and goes on."""
import glob
import os
import shutil
import signal
import subprocess
import time

from harness import BUILD, ETCD, ETCDCTL, RECENT, ROOT, Server, alarm_comes, contains, ctl, equal, official, run, test, wait_until
from cluster import Cluster, Load, etcdutl, same_state, status
from pbtiny import Client, message
from peer_gate import PeerGate

DAMAGE = os.environ.get("ROW_DAMAGE", os.path.join(ROOT, "build/asan/src/storage/row_damage"))
DIFFERS = "data inconsistency detected: this member differs from the majority"
RESYNC = "--on-inconsistency=resync"
HEALED = "resynchronized the database from the leader"


def comes(server, line, seconds=60):
    end = time.monotonic() + seconds
    while line not in server.logged():
        if time.monotonic() > end or server.process.poll() is not None:
            raise AssertionError(f"{line!r} is not in:\n{server.logged()[-3000:]}")
        time.sleep(0.02)


def damage(member, flags=(RESYNC,)):
    """On the disk of a stopped member the newest change of the key `sound` is one of `wrong`."""
    member.stop()
    member.flags = [*member.flags, *flags]
    subprocess.run([DAMAGE, os.path.join(member.data_dir, "member/snap/db"), "sound", "wrong"], check=True)


def lead(cluster, member):
    leader = cluster.leader()
    if leader is not member:
        ctl(leader, "move-leader", f"{status(member)['id']:x}")
        equal(cluster.leader().name, member.name)


@test
def a_follower_that_differs_keeps_its_data_until_it_is_told_to_resync_under_load():
    cluster = Cluster().expect_damage().start()
    cluster.ctl("put", "sound", "1")
    wrong = cluster.others(cluster.leader())[0]
    ctl(wrong, "get", "sound")
    damage(wrong, flags=())
    wrong.start()
    load = Load(cluster.others(wrong), writers=3)
    ctl(cluster.others(wrong)[0], "put", "sound", "2")  # version 2, but 1 where the key is not there
    comes(wrong, DIFFERS)
    contains(wrong.logged(), RESYNC)
    time.sleep(2)  # A resynchronization would begin at the next heartbeat.
    equal(HEALED in wrong.logged(), False)
    wrong.stop()
    wrong.flags = [*wrong.flags, RESYNC]
    wrong.start(wait=False)
    comes(wrong, HEALED)
    load.stop()
    equal(load.failures(), [])
    same_state(cluster.members)
    equal(ctl(wrong, "get", "sound", "-w", "fields")[1].count('"Version" : 2'), 1)
    equal(ctl(wrong, "get", "wrong")[1], "")
    for member in cluster.others(wrong):
        equal(member.logged().count(DIFFERS), 0)
    wrong.restart()
    ctl(wrong, "put", "sound", "3")
    same_state(cluster.members)
    equal(wrong.logged().count(HEALED), 1)
    cluster.stop()
    kept, replaced = sorted(glob.glob(os.path.join(wrong.data_dir, "member/snap/db.replaced-*")))
    contains(wrong.logged(), kept)
    contains(wrong.logged(), replaced)
    rescued = Server(name="default")
    subprocess.run([os.path.join(BUILD, "etcdutl"), "snapshot", "restore", kept, "--skip-hash-check", "--data-dir", rescued.data_dir],
                   check=True, capture_output=True)
    equal(ctl(rescued.start(), "get", "wrong")[1], "wrong\n1\n")
    rescued.stop()


def corrupt_alarm(member):
    """An AlarmRequest that activates CORRUPT for it."""
    return message(f1=1, f2=status(member)["id"], f3=2)


@test
def an_alarm_of_data_that_were_healed_is_cleared():
    cluster = Cluster().expect_damage().start()
    cluster.ctl("put", "sound", "1")
    wrong = cluster.others(cluster.leader())[0]
    ctl(wrong, "get", "sound")
    damage(wrong)
    wrong.start()
    ctl(cluster.others(wrong)[0], "put", "sound", "2")
    comes(wrong, HEALED)
    client = Client(cluster.leader())
    for _ in range(2):  # a check that began before the healing may come to its end after it
        equal(client.maintenance("Alarm", corrupt_alarm(wrong))[0], "OK")
        end = time.monotonic() + 30
        while ctl(wrong, "put", "b", "1", check=False)[0] != 0:
            assert time.monotonic() < end, ctl(wrong, "alarm", "list")[1]
        equal(ctl(wrong, "alarm", "list")[1], "")
    client.close()
    cluster.stop()


@test
def a_value_that_changed_on_a_disk_raises_the_alarm_and_is_healed():
    """No entry writes other rows for it, so only a check can find it, whoever leads."""
    for leads in (False, True):
        # Only a leader checks. If `wrong` is to lead, the others must not find it out before it does.
        checks = ["--corrupt-check-time=1s"]
        cluster = Cluster(flags=[] if leads else checks).expect_damage().start()
        cluster.ctl("put", "a", "sound")
        wrong = cluster.others(cluster.leader())[0]
        ctl(wrong, "get", "a")
        damage(wrong)
        wrong.flags += checks
        wrong.start(wait=False)
        if leads:
            wrong.wait_healthy()
            lead(cluster, wrong)
        alarm_comes(cluster.others(wrong)[0], "alarm:CORRUPT")
        comes(wrong, HEALED)
        end = time.monotonic() + 30
        while ctl(wrong, "put", "b", "1", check=False)[0] != 0:
            assert time.monotonic() < end, ctl(wrong, "alarm", "list")[1]
        equal(ctl(wrong, "alarm", "list")[1], "")
        equal(ctl(wrong, "get", "a", "--consistency=s")[1], "a\nsound\n")
        same_state(cluster.members)
        cluster.stop()


@test
def a_leader_that_differs_lets_another_lead_and_is_healed():
    cluster = Cluster().expect_damage().start()
    cluster.ctl("put", "sound", "1")
    wrong = cluster.leader()
    damage(wrong)
    wrong.start()
    lead(cluster, wrong)
    ctl(wrong, "put", "sound", "2", check=False)
    comes(wrong, DIFFERS)
    comes(wrong, HEALED)
    same_state(cluster.members)
    cluster.ctl("put", "sound", "3")
    same_state(cluster.members)
    cluster.stop()


@test
def members_of_an_etcd_are_left_alone():
    cluster = Cluster(binaries=[None, official(RECENT) + "/etcd", None]).start()
    load = Load(cluster.members, writers=3)
    for member in cluster.members:
        lead(cluster, member)
        time.sleep(0.5)
    load.stop()
    same_state(cluster.members)
    for member in cluster.members:
        equal([line for line in member.logged().splitlines() if "data inconsistency detected" in line or "the database from the leader" in line], [])
    cluster.stop()


@test
def a_member_that_was_migrated_under_an_upstream_leader_keeps_its_data_from_empty_members():
    cluster = Cluster(binaries=[official(RECENT) + "/etcd"] * 3).expect_damage().start()
    survivor, *others = cluster.others(cluster.leader()) + [cluster.leader()]
    ctl(survivor, "put", "precious", "value")
    survivor.stop()
    survivor.binary = ETCD
    ctl(survivor.start(), "put", "migrated", "1")
    time.sleep(0.5)  # for a heartbeat of the upstream leader
    survivor.process.send_signal(signal.SIGSTOP)
    for member in others:
        member.kill()
        shutil.rmtree(member.data_dir)
        member.binary = ETCD
    for member in others:
        member.start(wait=False)
    others[0].wait_healthy()
    for number in range(30):
        ctl(others[0], "put", "other", str(number))
    ctl(others[0], "del", "precious")
    ctl(others[0], "compaction", "30")
    survivor.process.expect_exit(0, 1, -signal.SIGKILL)
    survivor.process.send_signal(signal.SIGCONT)
    # Both clusters have usually elected their leader in the same term. Otherwise the survivor sees the conflict, and exits.
    wait_until(lambda: "keeping a copy" in survivor.logged() or survivor.process.poll() is not None, "a copy, or an exit")
    cluster.kill()
    kept = sorted(glob.glob(f"{survivor.data_dir}/member/snap/db*"))[-1]
    rescued = Server()
    etcdutl("snapshot", "restore", kept, "--skip-hash-check", "--data-dir", rescued.data_dir)
    equal(ctl(rescued.start(), "get", "precious", "--print-value-only")[1], "value\n")
    rescued.stop()


@test
def a_member_keeps_its_data_from_upstream_members_that_have_lost_their_disks():
    cluster = Cluster(binaries=[official(RECENT) + "/etcd"] * 3).expect_damage().start()
    survivor, *others = cluster.others(cluster.leader()) + [cluster.leader()]
    survivor.stop()
    survivor.binary = ETCD
    ctl(survivor.start(), "put", "precious", "value")
    survivor.stop()
    for member in others:
        member.kill()
        shutil.rmtree(member.data_dir)
    for member in others:
        member.start(wait=False)
    others[0].wait_healthy()
    for number in range(30):
        ctl(others[0], "put", "other", str(number))
    # A new leader looks for the end of the survivor's log, and would send none of the entries that it has.
    leader, follower = sorted(others, key=lambda member: status(member)["leader"] != status(member)["id"])
    ctl(leader, "move-leader", f"{status(follower)['id']:x}")
    survivor.start(wait=False).process.expect_exit(1)
    wait_until(lambda: survivor.process.poll() is not None, "an exit")
    contains(survivor.logged(), "has diverged from the cluster")
    cluster.kill()
    rescued = Server()
    etcdutl("snapshot", "restore", f"{survivor.data_dir}/member/snap/db", "--skip-hash-check", "--data-dir", rescued.data_dir)
    equal(ctl(rescued.start(), "get", "", "--prefix")[1], "precious\nvalue\n")
    rescued.stop()


@test
def a_fenced_member_says_so_votes_and_clients_go_on_elsewhere():
    cluster = Cluster().expect_damage()
    gate = PeerGate(cluster)
    leader = cluster.start().leader()
    wrong, third = cluster.others(leader)
    ctl(leader, "put", "sound", "1")
    ctl(wrong, "get", "sound")
    damage(wrong)
    wrong.start()
    gate.refuses_snapshots = True  # it stays fenced
    with subprocess.Popen([ETCDCTL, "--endpoints", wrong.url, "watch", "--rev=1", "wrong"], stdout=subprocess.PIPE,
                          stderr=subprocess.DEVNULL) as watch:
        try:
            equal(watch.stdout.readline(), b"PUT\n")
            ctl(leader, "put", "sound", "2")
            comes(wrong, DIFFERS)
            wait_until(lambda: "\netcd_debugging_mvcc_watcher_total 0\n" in wrong.get("/metrics")[2], "the watch has ended")
        finally:
            watch.kill()
    contains(wrong.get("/metrics")[2], "\netcdc_server_data_inconsistent 1\n")
    contains(ctl(wrong, "endpoint", "status")[1], DIFFERS)
    leader.pause()  # the third needs its vote
    code, _, text = wrong.get("/readyz?verbose")
    equal(code, 503)
    contains(text, f"[-]data_corruption failed: {DIFFERS}")
    contains(ctl(wrong, "get", "sound", "--consistency=s", check=False)[2], f"etcdserver: {DIFFERS}")
    equal(ctl(wrong, "--endpoints", f"{wrong.url},{third.url}", "get", "sound")[1], "sound\n2\n")
    gate.refuses_snapshots = False
    contains(third.logged(), "became leader at term")
    comes(third, "no majority of members agrees")  # one voter against one
    equal(wrong.logged().count(HEALED), 0)
    contains(third.get("/metrics")[2], "\netcdc_server_data_disputed 1\n")
    contains(ctl(third, "endpoint", "status")[1], "no majority agrees")
    contains("".join(ctl(third, "endpoint", "health", check=False)[1:]), "is unhealthy")
    leader.process.send_signal(signal.SIGCONT)
    comes(wrong, HEALED)
    wait_until(lambda: wrong.get("/readyz")[0] == 200, "the healed member is ready")
    same_state(cluster.members)
    cluster.stop()


run()
