"""Power cuts inside a flush, on ext4 and XFS over a disk that loses and tears unflushed writes.

POWER_CUTS is the minimum number of cuts of the whole program, which the scenarios share equally.
"""
import contextlib
import ctypes
import functools
import itertools
import math
import os
import random
import re
import select
import shutil
import subprocess
import threading
import time

from harness import BUILD, WAIT_SECONDS, Server, ctl, equal, long_tier, run, scratch, test, wait_until
from acked import CrashLoad, Load, everything, header_revision, new_keys
from backups import Backup, read_status, restore_into
from cluster import Cluster, same_state
from pbtiny import Client, op, put_request, range_request, txn_request
from volatile_disk import VolatileDisk, cut_power

CUTS = int(os.environ.get("POWER_CUTS") or 200)
KINDS = ("ext4", "xfs")
FLAGS = ["--snapshot-count=100", "--snapshot-catchup-entries=10", "--snapshot-catchup-bytes=1", "--max-wals=2"]
WRITTEN, RENAMED_TO, CREATED = 0x2, 0x80, 0x100  # inotify(7)
scenarios = []


def scenario(function):
    """Calls function(disk, cuts) for each file system."""
    @functools.wraps(function)
    def on_each():
        cuts = math.ceil(CUTS / len(scenarios) / len(KINDS))
        for kind in KINDS:
            print(f"# {kind}: {cuts} cuts", flush=True)
            with VolatileDisk(kind) as disk:
                function(disk, cuts)
    scenarios.append(function)
    return on_each


def start(disk, server):
    disk.users.append(server.start(wait=False).process)
    return server


def rows_of(server):
    server.wait_healthy()
    with contextlib.closing(Client(server)) as client:
        return everything(client)


@contextlib.contextmanager
def aimed(disk, directory, event, name, flushes):
    """The body causes that event on a file. The disk then hangs in one of the next `flushes` flushes."""
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_CLOEXEC), "rb", buffering=0) as events:
        assert libc.inotify_add_watch(events.fileno(), directory.encode(), event) >= 0, directory
        yield
        end = time.monotonic() + 3 * WAIT_SECONDS
        while not (select.select([events], [], [], 1)[0] and re.search(name, events.read(1 << 16))):
            assert time.monotonic() < end, f"no event {event:#x} on {name} in {directory}"
        disk.hang(random.randint(1, flushes))
    disk.wait_for_hang()


@contextlib.contextmanager
def repeating(step, *servers):
    """Calls step(server, client) in a loop, with one thread for each argument."""
    is_over = threading.Event()

    def repeat(server):
        while not is_over.wait(0.02):
            with contextlib.closing(Client(server)) as client:  # A new client has no reconnection backoff.
                while step(server, client) and not is_over.wait(0.003):
                    pass
    threads = [threading.Thread(target=repeat, args=(server,), daemon=True) for server in servers]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        is_over.set()
        for thread in threads:
            thread.join(WAIT_SECONDS)


def ledger_at(*servers):
    """A writer for each argument, which runs only in `with` blocks and stays at its server."""
    load = Load(servers, len(servers), starts=False, workload=new_keys, pause=0.003, timeout=WAIT_SECONDS)
    for writer, server in zip(load.writers, servers):
        writer.members = [server]
    return load


# ---- a single member -------------------------------------------------------------------------------

@test
def the_control_without_fsync_loses_writes():
    for kind in KINDS:
        with VolatileDisk(kind) as disk:
            def loses_writes(attempt):
                server = Server(data_dir=f"{disk.point}/{attempt}", flags=["--unsafe-no-fsync"])
                start(disk, server).wait_healthy()
                subprocess.run(["sync", "-f", disk.point], check=True)
                with ledger_at(server) as ledger:
                    ledger.wait_for_writes(50)
                    cut_power(disk)
                try:
                    start(disk, server).wait_healthy()
                    ledger.check(server)
                except AssertionError as error:
                    assert re.match("lost write|server ended with 1", str(error)), error
                    return str(error).startswith("lost write")
                return False
            assert any(loses_writes(attempt) for attempt in range(5)), kind


@test
def the_disk_tears_writes_that_it_has_not_flushed():
    """The control above would also fail if only the page cache were lost."""
    with VolatileDisk("ext4") as disk:
        def is_torn():
            dd = ["dd", f"of={disk.point}/file", "bs=1M", "count=1", "status=none"]
            subprocess.run([*dd, "if=/dev/zero", "conv=fsync"], check=True)
            subprocess.run([*dd, "if=/dev/urandom", "conv=notrunc", "oflag=direct"], check=True)
            cut_power(disk)
            with open(f"{disk.point}/file", "rb") as file:
                return len({any(file.read(512)) for _ in range(2048)}) == 2
        assert any(is_torn() for _ in range(40))


def cut_member(disk, cuts, directory, targets, step=None):
    """Cuts a loaded member at each of the targets in turn, and sometimes again while it recovers."""
    server = Server(data_dir=f"{disk.point}/data", flags=FLAGS)
    load = CrashLoad(server)
    start(disk, server).wait_healthy()
    with contextlib.closing(Client(server)) as client:  # enough for several slices of a defragmentation
        client.put_all((b"ballast/%d" % n, random.randbytes(20_000)) for n in range(100))
    ballast = rows_of(server)
    for target in itertools.islice(itertools.cycle(targets), cuts):
        load.start().wait_for_writes()
        with contextlib.ExitStack() as stack:
            with aimed(disk, f"{server.data_dir}/member/{directory}", *target):
                if step:
                    stack.enter_context(repeating(step, server))
            cut_power(disk)
        load.stop()
        if random.random() < 0.25:
            disk.hang(random.randint(1, 20))
            start(disk, server)
            disk.wait_for_hang()
            cut_power(disk)
        assert ballast.items() <= rows_of(start(disk, server)).items(), "old keys are lost"
        load.check(server)


@test
@scenario
def writes_survive_a_cut_in_a_commit_or_a_snapshot(disk, cuts):
    cut_member(disk, cuts, "snap", [(CREATED, rb"\.snap", 6), (WRITTEN, rb"db\0", 6), (RENAMED_TO, rb"\.snap", 4)])


@test
@scenario
def writes_survive_a_cut_in_a_defragmentation(disk, cuts):
    cut_member(disk, cuts, "snap", [(RENAMED_TO, rb"db\0", 3), (CREATED, rb"db\.tmp", 80), (RENAMED_TO, rb"db\0", 200)],
               lambda _, client: client.maintenance("Defragment")[0] == "OK")


@test
@scenario
def writes_survive_a_cut_in_a_wal_rotation(disk, cuts):
    filler = txn_request(failure=[op(put=put_request(b"never", random.randbytes(1 << 20)))])  # grows only the WAL
    cut_member(disk, cuts, "wal", [(RENAMED_TO, rb"\.wal", 4), (WRITTEN, rb"\.tmp", 4)],
               lambda _, client: client.kv("Txn", filler)[0] == "OK")


# ---- restores and backups --------------------------------------------------------------------------

@functools.cache
def saved():
    """A snapshot file and its rows."""
    server, path = Server().start(), f"{scratch('saved')}/snapshot.db"
    with contextlib.closing(Client(server)) as client:
        client.put_all((b"%d" % n, random.randbytes(5000)) for n in range(300))
    ctl(server, "snapshot", "save", path)
    rows = rows_of(server)
    server.stop()
    return path, rows


def empty(disk):
    for name in os.listdir(disk.point):
        path = f"{disk.point}/{name}"
        (shutil.rmtree if os.path.isdir(path) else os.unlink)(path)
    subprocess.run(["sync", "-f", disk.point], check=True)


@test
@scenario
def a_cut_restore_is_absent_refused_or_complete(disk, cuts):
    path, rows = saved()
    flushes = 0  # of a whole restore, which the first round measures
    with VolatileDisk(disk.kind) as wal_disk:
        for _ in range(cuts + 1):
            empty(disk)
            empty(wal_disk)
            server = Server(data_dir=random.choice([disk.point, f"{disk.point}/data"]),
                            flags=random.choice([[], [f"--wal-dir={wal_disk.point}/wal"]]))
            before = disk.flushes()
            if flushes:
                disk.hang(random.randint(1, flushes))
            tool = subprocess.Popen([f"{BUILD}/etcdutl", "snapshot", "restore", path, "--data-dir", server.data_dir, *server.flags,
                                     f"--initial-cluster=default={server.peer_url}", "--initial-advertise-peer-urls", server.peer_url],
                                    stderr=subprocess.DEVNULL)
            disk.users.append(tool)
            wait_until(lambda: disk.is_hanging() or tool.poll() is not None, "the restore")
            flushes = flushes or disk.flushes() - before
            cut_power(disk, wal_disk)
            if tool.returncode == 0 or (os.path.exists(server.data_dir) and os.listdir(server.data_dir)):
                try:
                    found = rows_of(start(disk, server))
                except AssertionError:
                    assert tool.returncode != 0 and server.process.returncode == 1, server.logged()
                    continue
                server.kill()
                assert found == rows, f"the server has {len(found)} of {len(rows)} keys"


@test
@scenario
def restore_from_continues_after_a_cut(disk, cuts):
    path, rows = saved()
    for number in range(cuts):
        empty(disk)
        server = Server(data_dir=f"{disk.point}/data", flags=[f"--restore-from={path}"] + [f"--wal-dir={disk.point}/wal"] * (number % 2))
        disk.hang(random.randint(1, 100))
        start(disk, server)
        disk.wait_for_hang()
        cut_power(disk)
        assert rows_of(start(disk, server)) == rows, "the restored keys differ"
        server.kill()


@test
@scenario
def a_backup_keeps_what_it_has_reported_and_continues(disk, cuts):
    ledger = ledger_at(server := Server().start())
    backup = Backup(server.url, folder=f"{disk.point}/backup")
    backup.log = f"{server.dir}/backup.log"
    for number in range(cuts):
        covered = 0
        with ledger:
            if number % 4 == 0:  # in the first snapshot
                empty(disk)
            disk.users.append(backup.start().process)
            if number % 4 != 0:
                ledger.wait_for_writes(20)
                covered = backup.wait_current()["covered"]["revision"]
            disk.hang(random.randint(1, 16))
            disk.wait_for_hang()
            cut_power(disk)
        if covered:
            restored = Server()
            done = restore_into(restored, backup.folder)
            equal(done.returncode, 0, done.stderr)
            ledger.check(restored.start(), up_to=max(covered, read_status(backup.folder)["covered"]["revision"]))
            restored.kill()
            shutil.rmtree(restored.data_dir)
    with backup:
        backup.wait_current()
    ctl(server, "backup", "verify", backup.folder, "--cluster")
    server.stop()


# ---- three members ---------------------------------------------------------------------------------

def check_cluster(cluster):
    for member in cluster.members:
        member.wait_healthy()
    cluster.converge()
    same_state(cluster.members)
    for member in cluster.members:  # An automatic repair would hide a difference.
        equal([name for name in os.listdir(f"{member.data_dir}/member/snap") if "replaced" in name], [])


@test
@scenario
def a_follower_survives_a_cut_while_it_installs_a_snapshot(disk, cuts):
    cluster = Cluster(flags=FLAGS)
    follower, *others = cluster.members
    follower.data_dir = f"{disk.point}/data"
    cluster.start()
    disk.users.append(follower.process)
    targets = [(RENAMED_TO, rb"snap\.db", 16), (CREATED, rb"snap\.db", 4), (RENAMED_TO, rb"\0db\0", 6)]
    for target in itertools.islice(itertools.cycle(targets), cuts):
        with ledger_at(*others, *others) as ledger:
            ledger.wait_for_writes(63)  # The leader keeps its log until a later snapshot finds that the follower has caught up.
            follower.stop()
            ledger.wait_for_writes(100)
            with aimed(disk, f"{follower.data_dir}/member/snap", *target):
                start(disk, follower)
            cut_power(disk)
        start(disk, follower)
        check_cluster(cluster)
    cluster.stop()


def cut_cluster(cluster, disks, slow):
    """Returns the number of writes that the member `slow` acknowledged while its disk hung."""
    shown = []

    def read(_, client):
        code, _, reply = client.kv("Range", range_request(b"x", serializable=True))
        if code == "OK":
            shown.append(header_revision(reply))
        return code == "OK"
    with ledger_at(slow, *cluster.members) as ledger, repeating(read, slow):
        ledger.wait_for_writes(8)
        disks[slow].hang(random.randint(1, 8))
        wait_until(disks[slow].is_hanging, "a flush")
        hung_at = time.monotonic()
        time.sleep(random.choice([0.3, 1, 4]))  # The longest includes a change of leader.
        cut_power(*disks.values())
    highest = max(shown + [write.revision for write in ledger.acknowledged() if write.member is slow])
    shown.clear()
    with repeating(read, slow):
        for member in slow, *cluster.others(slow):
            start(disks[member], member)
        check_cluster(cluster)
        wait_until(lambda: shown, "a read")
    assert min(shown) >= highest, f"{slow.name} showed revision {highest} before the cut, and {min(shown)} after it"
    return sum(write.member is slow and write.sent > hung_at for write in ledger.acknowledged())


@test
@scenario
def all_members_survive_a_cut_while_one_disk_hangs(disk, cuts):
    cluster, counts = Cluster(flags=["--snapshot-count=100"]), []
    with VolatileDisk(disk.kind) as second, VolatileDisk(disk.kind) as third:
        disks = dict(zip(cluster.members, (disk, second, third)))
        for member, own in disks.items():
            member.data_dir = f"{own.point}/data"
            start(own, member)
        check_cluster(cluster)
        for number in range(cuts):
            leader = cluster.leader()
            counts.append(cut_cluster(cluster, disks, leader if number % 2 else random.choice(cluster.others(leader))))
    print(f"# writes acknowledged by the member whose disk hung: {sum(counts[::2])} as a follower, {sum(counts[1::2])} as the leader")


run(long_tier)  # CI covers the subject with power, server_crash and restore_backup.
