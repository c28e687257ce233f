"""A disk that becomes full under a running server, seen with the stock etcdctl: puts are refused with
etcd's own error and NOSPACE is raised; reads, deletes and compaction go on; kill -9 in the middle does no
harm; and once there is room and the alarm is disarmed puts go on, without a restart. On ext4 and XFS
through loop devices, and on a tmpfs of limited size, which
knows no durability but the same lack of space."""
import atexit
import glob
import json
import os
import subprocess
import time

from harness import ETCDCTL, Server, Skip, Unsupported, contains, ctl, equal, long_tier, run, scratch, test, which
from badfs import shim
from datadir import check_db, first, hash_kv, must, note, serving
from mounts import fill, own_mounts
from pbtiny import Client, put_request, range_request

MIB = 1 << 20
EXCEEDED = "etcdserver: mvcc: database space exceeded"
_mounted = []


def etcdctl():
    """Debian's where there is one."""
    try:
        return which("etcdctl")
    except Skip:
        return ETCDCTL


def mounted(kind, size):
    if os.geteuid() != 0:
        raise Unsupported("not root: cannot mount")
    folder = scratch("space-" + kind)
    point = os.path.join(folder, "point")
    os.mkdir(point)
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    commands = [["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", point]]
    if kind != "tmpfs":
        image = os.path.join(folder, "image")
        with open(image, "wb") as file:
            file.truncate(size)
        commands = [[which(f"mkfs.{kind}"), "-q", image], ["mount", "-o", "loop", image, point]]
    for command in commands:
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Unsupported(f"{' '.join(command[:-1])}: {done.stderr.strip()}")
    _mounted.append(point)
    return point


def unmount(point):
    for _ in range(50):
        if subprocess.run(["umount", point], capture_output=True, check=False).returncode == 0:
            _mounted.remove(point)
            return
        time.sleep(0.1)
    raise AssertionError(f"{point} is still in use")


def clean():
    for point in list(_mounted):
        subprocess.run(["umount", "-l", point], capture_output=True, check=False)


own_mounts()
atexit.register(clean)  # runs before the harness removes the scratch directory


def refused(client):
    code, details, _ = client.kv("Put", put_request(b"small", b"1"))
    equal((code, details), ("RESOURCE_EXHAUSTED", EXCEEDED), "a small put")


def writes_until_refused(server, size):
    client = Client(server)
    acked = {}
    for number in range(2000):
        key, value = b"k%d" % (number % 60), (b"%d." % number) + os.urandom(size)
        code, details, _ = client.kv("Put", put_request(key, value))
        if code != "OK":
            equal((code, details), ("RESOURCE_EXHAUSTED", EXCEEDED), f"put {number}")
            client.close()
            return acked
        acked[key] = value
    raise AssertionError("the disk never became full")


def holds(server, acked):
    client = Client(server)
    for key, value in acked.items():
        reply = must(client.kv("Range", range_request(key=key)))
        if first(first(reply, 2, b""), 5, b"") != value:
            raise AssertionError(f"{key} is not what was acknowledged")
    hashed = hash_kv(client)
    client.close()
    return hashed


def waits_for(what, condition):
    for _ in range(1200):
        if condition():
            return
        time.sleep(0.05)
    raise AssertionError(f"{what}: not within 60 s")


def has_space(server):
    """Whether the running process has not found the disk full since it last found space."""
    log = server.logged().rpartition("starting an etcd server")[2]
    return log.rfind("the disk is full; free disk space") <= log.rfind("disk space is available again")


def full_and_back(kind, leave, size, env=None):
    point = mounted(kind, 320 * MIB)
    server = Server(data_dir=os.path.join(point, "data"), flags=["--snapshot-count", "200"], env=env).start()
    contains(server.logged(), "badfs: fallocate" if env else "")
    tool = etcdctl()
    equal(ctl(server, "put", "first", "1", binary=tool)[1], "OK\n")
    filler = fill(point, leave)
    acked = writes_until_refused(server, size)
    # Refused with etcd's words; the alarm is there.
    status, _, err = ctl(server, "put", "small", "1", binary=tool, check=False)
    equal(status, 1)
    contains(err, f"Error: {EXCEEDED}")
    waits_for("the alarm", lambda: "alarm:NOSPACE" in ctl(server, "alarm", "list", binary=tool)[1])
    contains(server.get("/health")[2], "NOSPACE")
    # Goes on: reads, deletes and, below, compaction.
    equal(ctl(server, "get", "first", "--print-value-only", binary=tool)[1], "1\n")
    holds(server, acked)
    gone = sorted(acked)[0]
    equal(ctl(server, "del", gone.decode(), binary=tool)[1], "1\n")
    del acked[gone]
    client = Client(server)
    # Disarmed while the disk is full, it comes back with the next put.
    contains(ctl(server, "alarm", "disarm", binary=tool)[1], "alarm:NOSPACE")
    refused(client)
    waits_for("the alarm again", lambda: "alarm:NOSPACE" in ctl(server, "alarm", "list", binary=tool)[1])
    rev = first(first(must(client.kv("Range", range_request(key=b"first"))), 1, b""), 3)
    equal(ctl(server, "compact", str(rev - 1), binary=tool)[1], f"compacted revision {rev - 1}\n")
    client.close()
    # Killed in the middle, and started on the disk as full as it is.
    before = holds(server, acked)
    for _ in range(2):
        server.kill()
        serving(server.start(wait=False))
        equal(holds(server, acked), before, "HashKV after a kill on a full disk")
        contains(ctl(server, "alarm", "list", binary=tool)[1], "alarm:NOSPACE")
    equal(ctl(server, "del", "none", binary=tool)[1], "0\n")
    # There is room again; the server finds it by itself.
    pid = server.process.pid
    os.unlink(filler)
    client = Client(server)
    refused(client)
    waits_for("space", lambda: has_space(server))
    contains(ctl(server, "alarm", "disarm", binary=tool)[1], "alarm:NOSPACE")
    equal(ctl(server, "alarm", "list", binary=tool)[1], "")
    equal(ctl(server, "put", "small", "1", binary=tool)[1], "OK\n")
    for number in range(20):
        must(client.kv("Put", put_request(b"more%d" % number, os.urandom(500000))))
    client.close()
    equal((server.process.poll(), server.process.pid), (None, pid), "no restart")
    holds(server, acked)
    equal(server.stop(), -15)
    check_db(os.path.join(server.data_dir, "member/snap/db"))
    unmount(point)
    note(f"{kind}, {leave // 1024} KiB left, values of {size}: {len(acked) + 1} keys, then refused; and back")


@test
@long_tier
def a_full_ext4_is_waited_out():
    full_and_back("ext4", 0, 100000)


@test
@long_tier
def a_nearly_full_ext4_is_waited_out():
    full_and_back("ext4", 40 * MIB, 700000)


@test
@long_tier
def a_full_disk_that_cannot_allocate_ahead_is_waited_out():
    """As on some network file systems: EOPNOTSUPP."""
    full_and_back("ext4", 0, 100000, env={"LD_PRELOAD": shim(), "BADFS": "fallocate:/:0:95"})


@test
def a_full_xfs_is_waited_out():
    full_and_back("xfs", 0, 100000)


@test
def a_full_tmpfs_is_waited_out():
    full_and_back("tmpfs", 0, 100000)


def restarts_after_a_late_commit(kind):
    """A slow database learns late that the disk is full, and needs part of the WAL's preallocated space."""
    point = mounted(kind, 320 * MIB)
    stall = os.path.join(scratch("stall"), "on")
    server = Server(data_dir=os.path.join(point, "data"), env={"LD_PRELOAD": shim(), "BADFS_HANG": f"snap/db:{stall}"}).start()
    fill(point, 0)
    open(stall, "w").close()
    client = Client(server)
    acked = {b"k%d" % number: os.urandom(900000) for number in range(28)}
    for key, value in acked.items():
        must(client.kv("Put", put_request(key, value)))
    client.close()
    database = os.path.join(server.data_dir, "member/snap/db")
    os.unlink(stall)
    waits_for("the database's growth", lambda: os.path.getsize(database) > 28 * 900000)
    for key in b"k0", b"k1", b"k2":
        server.kill()
        serving(server.start(wait=False))
        waits_for("the full disk", lambda: not has_space(server))
        equal(ctl(server, "del", key.decode())[1], "1\n")
        del acked[key]
    holds(server, acked)
    equal(server.stop(), -15)
    check_db(database)
    unmount(point)


@test
def a_restart_keeps_the_space_that_the_wal_has_left_for_deletes():
    for kind in "tmpfs", "xfs":
        restarts_after_a_late_commit(kind)


@test
def a_database_on_xfs_grows_with_less_free_space_than_its_size():
    point = mounted("xfs", 320 * MIB)
    server = Server(data_dir=os.path.join(point, "data"), flags=["--wal-dir", os.path.join(scratch("wal"), "wal")]).start()
    acked = {}

    def write(count):
        client = Client(server)
        for _ in range(count):
            key, value = b"k%d" % len(acked), os.urandom(900000)
            must(client.kv("Put", put_request(key, value)), f"{key}")
            acked[key] = value
        client.close()
        equal(server.stop(), -15)
        assert has_space(server), "the member reported a full disk"
    write(70)
    fill(point, 55 * MIB)
    serving(server.start(wait=False))
    write(35)
    serving(server.start(wait=False))
    holds(server, acked)
    equal(server.stop(), -15)
    check_db(os.path.join(server.data_dir, "member/snap/db"))
    unmount(point)


@test
def a_disk_full_of_the_member_s_own_data_has_a_way_out_from_inside():
    """Only its own log and database can give space back."""
    point = mounted("ext4", 320 * MIB)
    spare = os.path.join(point, "spare")
    with open(spare, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, 4 * MIB)
    server = Server(data_dir=os.path.join(point, "data")).start()
    writes_until_refused(server, 900000)
    revision = json.loads(ctl(server, "endpoint", "status", "-w", "json")[1])[0]["Status"]["header"]["revision"]
    equal(ctl(server, "compact", str(revision))[1], f"compacted revision {revision}\n")
    waits_for("space", lambda: has_space(server))
    contains(ctl(server, "alarm", "disarm")[1], "alarm:NOSPACE")
    client = Client(server)
    acked = {b"again/%d" % number: os.urandom(900000) for number in range(30)}
    for key, value in acked.items():
        must(client.kv("Put", put_request(key, value)), f"{key} after the alarm")
    client.close()
    server.kill()
    serving(server.start(wait=False))
    holds(server, acked)
    waits_for("a delete", lambda: ctl(server, "del", "", "--from-key", check=False)[0] == 0)
    revision = json.loads(ctl(server, "endpoint", "status", "-w", "json")[1])[0]["Status"]["header"]["revision"]
    ctl(server, "compact", str(revision), "--physical")
    # A restarted member that has no space for its next WAL segment takes a snapshot, and deletes the first.
    wal = os.path.join(server.data_dir, "member/wal")
    waits_for("space for the WAL", lambda: glob.glob(f"{wal}/*.tmp") or not glob.glob(f"{wal}/{0:016x}-*.wal"))
    os.remove(spare)  # The member's preallocated space can take the whole disk, and a defragmentation needs a new file.
    equal(ctl(server, "--command-timeout=60s", "defrag")[1][:8], "Finished")
    equal(server.stop(), -15)
    check_db(os.path.join(server.data_dir, "member/snap/db"))
    unmount(point)


@test
def pages_freed_in_the_database_are_used_again_while_others_fill_the_disk():
    point = mounted("ext4", 320 * MIB)
    server = Server(data_dir=os.path.join(point, "data")).start()
    client = Client(server)
    for number in range(60):  # a new segment of the log is there by then
        must(client.kv("Put", put_request(b"old%d" % (number % 3), os.urandom(700000))))
    time.sleep(0.3)
    fill(point, 0)
    writes_until_refused(server, 100000)
    waits_for("the alarm", lambda: "alarm:NOSPACE" in ctl(server, "alarm", "list")[1])
    equal(ctl(server, "del", "old", "--prefix")[1], "3\n")
    revision = json.loads(ctl(server, "endpoint", "status", "-w", "json")[1])[0]["Status"]["header"]["revision"]
    ctl(server, "compact", str(revision), "--physical")
    size = server.metric("etcd_mvcc_db_total_size_in_bytes")
    waits_for("space", lambda: has_space(server))
    ctl(server, "alarm", "disarm")
    acked = {b"new%d" % number: os.urandom(100000) for number in range(100)}
    for key, value in acked.items():
        must(client.kv("Put", put_request(key, value)), f"{key} on a disk that others fill")
    client.close()
    server.kill()
    serving(server.start(wait=False))
    holds(server, acked)
    # The disk may have space by now, because the member frees its own WAL.
    equal(server.metric("etcd_mvcc_db_total_size_in_bytes") < size + 5 * MIB, True, "the 10 MB have gone into free pages")
    equal(server.stop(), -15)
    check_db(os.path.join(server.data_dir, "member/snap/db"))
    unmount(point)


@test
@long_tier
def old_versions_that_fill_the_disk_give_their_space_to_new_ones():
    """Again and again, though the database is written seldom, so that it lacks much of what the log has."""
    point = mounted("tmpfs", 260 * MIB)
    server = Server(data_dir=os.path.join(point, "data"), flags=["--backend-batch-interval=1s"]).start()
    for _ in range(3):
        acked = writes_until_refused(server, 900000)
        waits_for("the alarm", lambda: "alarm:NOSPACE" in ctl(server, "alarm", "list")[1])
        revision = json.loads(ctl(server, "endpoint", "status", "-w", "json")[1])[0]["Status"]["header"]["revision"]
        equal(ctl(server, "compact", str(revision))[1], f"compacted revision {revision}\n")
        waits_for("space", lambda: has_space(server))
        ctl(server, "alarm", "disarm")
    holds(server, acked)
    server.kill()
    serving(server.start(wait=False))
    holds(server, acked)
    equal(server.stop(), -15)
    check_db(os.path.join(server.data_dir, "member/snap/db"))
    unmount(point)


@test
def a_stop_on_a_full_disk_loses_nothing():
    point = mounted("ext4", 320 * MIB)
    server = Server(data_dir=os.path.join(point, "data")).start()
    filler = fill(point, 0)
    acked = writes_until_refused(server, 200000)
    before = holds(server, acked)
    equal(server.stop(), -15)
    serving(server.start(wait=False))
    equal(holds(server, acked), before, "HashKV after a stop on a full disk")
    os.unlink(filler)
    equal(server.stop(), -15)
    check_db(os.path.join(server.data_dir, "member/snap/db"))
    unmount(point)


@test
def a_database_of_go_etcd_has_a_reserve_too():
    """etcd 3.6 makes its file longer than needed and leaves it empty there: promised is not allocated."""
    point = mounted("tmpfs", 320 * MIB)
    data_dir = os.path.join(point, "data")
    go = Server(binary=which("etcd"), data_dir=data_dir).start()
    equal(ctl(go, "put", "first", "1", binary=etcdctl())[1], "OK\n")
    equal(go.stop(), -15)
    path = os.path.join(data_dir, "member/snap/db")
    os.truncate(path, os.path.getsize(path) + 16 * MIB)  # as 3.6 does; 3.4 lets it grow with each write
    server = Server(data_dir=data_dir).start()
    fill(point, 0)
    acked = writes_until_refused(server, 60000)
    waits_for("the alarm", lambda: "alarm:NOSPACE" in ctl(server, "alarm", "list", binary=etcdctl())[1])
    equal(ctl(server, "get", "first", "--print-value-only", binary=etcdctl())[1], "1\n")
    equal(ctl(server, "del", sorted(acked)[0].decode(), binary=etcdctl())[1], "1\n")
    before = holds(server, dict(sorted(acked.items())[1:]))
    server.kill()
    serving(server.start(wait=False))
    equal(holds(server, dict(sorted(acked.items())[1:])), before, "HashKV after a kill on a full disk")
    equal(server.stop(), -15)
    check_db(path)
    unmount(point)


run()
