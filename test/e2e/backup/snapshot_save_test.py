"""A saved snapshot is whole and current, and arrives where the user pointed."""
import concurrent.futures
import contextlib
import errno
import hashlib
import json
import os
import pathlib
import pty
import signal
import socket
import subprocess
import threading

import grpc

from harness import (BUILD, ETCD, ETCDCTL, WAIT_SECONDS, Server, contains, ctl, equal, if_official, long_tier, run, scratch, test, wait_until)
from backups import Backup
from badfs import shim
from cluster import Cluster, added, id_of
from grpc_proxy import Proxy
from mounts import fill, mounted, unmount
from pbtiny import Client, message, put_request

ETCDUTL = os.path.join(BUILD, "etcdutl")


class Replay(grpc.GenericRpcHandler):
    """Serves a copy of a server's snapshot, whose second half waits for `gate`. Other calls go to that server."""

    def __init__(self, server):
        ctl(server, "snapshot", "save", f"{server.dir}/copy")
        self.data = pathlib.Path(server.dir, "copy").read_bytes()
        self.gate = threading.Event()
        self.refuses_reads = False
        self.channel = grpc.insecure_channel(f"127.0.0.1:{server.port}", options=[("grpc.enable_http_proxy", 0)])
        self.server = grpc.server(concurrent.futures.ThreadPoolExecutor(16), [self], options=[("grpc.http2.max_ping_strikes", 0)])
        self.url = f"http://127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"

    def __enter__(self):
        self.server.start()
        return self

    def __exit__(self, *_):
        self.gate.set()
        self.server.stop(None)
        self.channel.close()

    def service(self, call):
        if call.method.endswith("/Snapshot"):
            return grpc.unary_stream_rpc_method_handler(self.send)
        if self.refuses_reads:
            return None
        return grpc.stream_stream_rpc_method_handler(lambda requests, _: self.channel.stream_stream(call.method)(requests))

    def send(self, *_):
        yield message(f3=self.data[:len(self.data) // 2])
        self.gate.wait()
        yield message(f3=self.data[len(self.data) // 2:])

    def half_saved(self, path, signals="--default-signal"):
        """Returns a running save and its temporary file."""
        before = set(path.parent.iterdir())
        process = subprocess.Popen(["env", signals, ETCDCTL, "--endpoints", self.url, "snapshot", "save", path],
                                   stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

        def written():
            return [file for file in set(path.parent.iterdir()) - before if file.stat().st_size > 0]
        wait_until(written, "half a snapshot")
        return process, written()[0]


def new_path():
    return pathlib.Path(scratch("saved"), "s.db")


def saved_revision(server, *flags):
    path = new_path()
    _, out, err = ctl(server, "snapshot", "save", str(path), *flags)
    equal((out.splitlines()[0], "Warning" in err), (f"Snapshot saved at {path}", False), err)
    return revision_in(path.read_bytes())


def unconfirmed_revision(server):
    path = new_path()
    _, out, err = ctl(server, "snapshot", "save", str(path), "--command-timeout=3s")
    equal((out.splitlines()[0], os.listdir(path.parent)), (f"Snapshot saved at {path}", ["s.db"]))
    contains(err, "Warning: the snapshot is unconfirmed")
    return revision_in(path.read_bytes())


def revision_in(data):
    """Requires a whole snapshot."""
    equal(hashlib.sha256(data[:-32]).digest(), data[-32:])
    path = new_path()
    path.write_bytes(data)
    return json.loads(subprocess.run([ETCDUTL, "snapshot", "status", path, "-w", "json"], capture_output=True, check=True).stdout)["revision"]


def failure(server, *flags):
    path = new_path()
    path.write_text("previous")
    code, out, err = ctl(server, *flags, "snapshot", "save", str(path), check=False)
    equal((code, out, os.listdir(path.parent), path.read_text()), (5, "", ["s.db"], "previous"), err)
    return err


def save(server, target, *flags, **options):
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE} | options
    return subprocess.run([ETCDCTL, "--endpoints", server.url, *flags, "snapshot", "save", target], timeout=WAIT_SECONDS, check=False, **options)


def hang(server, part):
    """Returns a file. While it exists, the server's files with `part` in their paths hang."""
    mark = pathlib.Path(server.dir, "hang")
    server.env = {"LD_PRELOAD": shim(), "BADFS_HANG": f"{part}:{mark}"}
    return mark


@test
def overlapping_saves_both_give_whole_files():
    server, path = Server().start(), new_path()
    with Replay(server) as replay:
        slow, _ = replay.half_saved(path)
        ctl(server, "put", "k", "v")
        ctl(server, "snapshot", "save", str(path))
        subprocess.run([ETCDUTL, "snapshot", "status", path], check=True, capture_output=True)
        replay.gate.set()
        equal(slow.wait(WAIT_SECONDS), 0)
        equal((path.read_bytes() == replay.data, os.listdir(path.parent)), (True, ["s.db"]))


@test
def a_signal_leaves_only_the_previous_file_unless_it_is_ignored():
    path = new_path()
    path.write_text("previous")
    with Replay(Server().start()) as replay:
        for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            process, _ = replay.half_saved(path)
            process.expect_exit(-signum)
            process.send_signal(signum)
            equal((process.wait(WAIT_SECONDS), os.listdir(path.parent), path.read_text()), (-signum, ["s.db"], "previous"))
        process, _ = replay.half_saved(path, "--ignore-signal=HUP")
        process.send_signal(signal.SIGHUP)
        replay.gate.set()
        equal(process.wait(WAIT_SECONDS), 0)


@test
def a_later_save_deletes_only_what_a_killed_one_has_left():
    server, path = Server().start(), new_path()
    with Replay(server) as replay:
        killed, abandoned = replay.half_saved(path.with_name("monday.db"))
        killed.kill()
        killed.wait()
        running, in_use = replay.half_saved(path.with_name("tuesday.db"))
        foreign, recent = path.with_name(".etcd-notes.part"), path.with_name(f".etcd-{16 * 'a'}.part")
        foreign.touch()
        recent.touch()
        for file in (abandoned, in_use, foreign):
            os.utime(file, (1, 1))
        ctl(server, "snapshot", "save", str(path))
        equal(set(path.parent.iterdir()), {path, in_use, foreign, recent})
        replay.gate.set()
        equal(running.wait(WAIT_SECONDS), 0)


@test
def a_restore_that_another_has_overtaken_leaves_its_files_alone():
    server, path = Server().start(), new_path()
    ctl(server, "snapshot", "save", str(path))
    mark = hang(server, "/proxy")
    for is_finished in (True, False):
        target = path.with_name(f"data-{is_finished}")
        command = [ETCDUTL, "snapshot", "restore", path, "--data-dir", target]
        mark.touch()
        late = subprocess.Popen(command, env=os.environ | server.env, stderr=subprocess.DEVNULL)
        try:
            wait_until(target.exists, "a restore that has found no data")
            subprocess.run(command, check=True, capture_output=True)
            if not is_finished:
                (target / "proxy").touch()
            files = set(target.rglob("*"))
        finally:
            mark.unlink()
        equal((late.wait(WAIT_SECONDS), set(target.rglob("*"))), (1, files))


@test
@long_tier
def a_signal_deletes_the_copy_of_a_restore_or_a_defragmentation():
    server, path = Server().start(), new_path()
    for _ in range(12):
        ctl(server, "put", "k", stdin=1_000_000 * "x")
    ctl(server, "snapshot", "save", str(path))
    server.stop()
    for words, target in ((["snapshot", "restore", path], path.with_name("data")), (["defrag"], pathlib.Path(server.data_dir))):
        done = subprocess.run(["prlimit", "--fsize=11000000", "--core=0", ETCDUTL, *words, "--data-dir", target],
                              capture_output=True, check=False)
        equal((done.returncode, list(target.rglob("db.tmp*"))), (-signal.SIGXFSZ, []), done.stderr)


@test
def a_snapshot_that_lacks_an_acknowledged_revision_fails():
    server = Server().start()
    ctl(server, "put", "k", "old")
    with Replay(server) as replay:
        ctl(server, "put", "k", "v")
        replay.gate.set()
        contains(failure(replay), "has revision 2, but the cluster had reached 3")
        equal(saved_revision(replay, "--consistency=s"), 2)


@test
def a_learner_and_a_member_without_a_quorum_save_only_to_a_new_file():
    cluster = Cluster(2, flags=["--strict-reconfig-check=false"]).start()
    leader = cluster.leader()
    follower, = cluster.others(leader)
    ctl(leader, "put", "k", "v")
    equal(saved_revision(follower), 2)
    learner = added(leader, Server(name="learner"), "--learner").start(wait=False)
    wait_until(lambda: ctl(learner, "get", "k", "--consistency=s", check=False)[1], "the learner's copy")
    leader.kill()
    for member in follower, learner:
        contains(failure(member, "--command-timeout=1s"), "--consistency=s")
        done = save(member, "-", "--command-timeout=1s")
        equal((done.returncode, done.stdout), (5, b""))
        equal((saved_revision(member, "--consistency=s"), unconfirmed_revision(member)), (2, 2))
    with subprocess.Popen([ETCDCTL, "--endpoints", follower.url, "snapshot", "save", new_path()], stdout=subprocess.DEVNULL,
                          stderr=subprocess.PIPE) as waiting:
        next(line for line in waiting.stderr if b"fetching snapshot" in line)
        leader.start(wait=False)
        equal((b"unconfirmed" in waiting.stderr.read(), waiting.wait(WAIT_SECONDS)), (False, 0), "The save outlasts an election.")


@test
def an_unconfirmed_snapshot_does_not_replace_a_file_that_appears_meanwhile():
    server, path = Server().start(), new_path()
    with Replay(server) as replay:
        replay.refuses_reads = True
        process, _ = replay.half_saved(path)
        path.write_text("other")
        replay.gate.set()
        equal((process.wait(WAIT_SECONDS), os.listdir(path.parent), path.read_text()), (5, ["s.db"], "other"))


@test
def streams_get_only_the_snapshot_and_are_never_replaced():
    server, path = Server(flags=["--bcrypt-cost=4"]).start(), new_path()
    ctl(server, "put", "k", stdin=1_000_000 * "x")
    stdout, fifo, full = (path.with_name(name) for name in ("stdout", "fifo", "full"))
    stdout.symlink_to("/proc/self/fd/1")  # A faulty program would replace /dev/stdout itself.
    for target in "-", stdout:
        done = save(server, target, cwd=path.parent)
        equal((done.returncode, revision_in(done.stdout), b"Snapshot saved" in done.stderr), (0, 2, True))
        equal(save(server, target, stderr=subprocess.STDOUT).returncode, 5)
    for is_stdout in True, False:
        with open(path, "w+b", buffering=0) as file:
            path.unlink()
            target, options = (stdout, {"stdout": file}) if is_stdout else (f"/proc/self/fd/{file.fileno()}", {"pass_fds": [file.fileno()]})
            equal([save(server, target, **options).returncode for _ in range(2)], [0, 5], "Only an empty file takes a snapshot.")
            file.seek(0)
            equal(revision_in(file.read()), 2)
    os.mkfifo(fifo)
    ours, theirs = socket.socketpair()
    theirs.setblocking(False)
    with concurrent.futures.ThreadPoolExecutor() as pool, ours, theirs, ours.makefile("rb") as received:
        reads = [pool.submit(fifo.read_bytes), pool.submit(received.read)]
        codes = [save(server, fifo).returncode, save(server, stdout, stdout=theirs).returncode]
        theirs.close()
        equal((codes, [revision_in(read.result(WAIT_SECONDS)) for read in reads]), ([0, 0], [2, 2]))
    with subprocess.Popen([ETCDCTL, "--endpoints", server.url, "--command-timeout=999ms", "snapshot", "save", "-"], cwd=path.parent,
                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as unread:
        equal((save(server, fifo, "--command-timeout=1ms").returncode, unread.wait(WAIT_SECONDS)), (5, 5))
    with open("/dev/full", "wb") as device:
        full.symlink_to(f"/proc/self/fd/{device.fileno()}")
        done = save(server, full, pass_fds=[device.fileno()])
    equal((done.returncode, b"no space left" in done.stderr), (5, True), done.stderr)
    master, terminal = pty.openpty()
    contains(save(server, stdout, stdout=terminal).stderr.decode(), "is a terminal")
    for words in ("user add root:pw", "auth enable"):
        ctl(server, *words.split())
    with concurrent.futures.ThreadPoolExecutor() as pool:
        saving = pool.submit(save, server, "-", "--user=root", stdin=terminal, cwd=path.parent)
        wait_until(lambda: os.write(master, b"pw\n") and saving.done(), "a save that has prompted for the password")
    equal(revision_in(saving.result().stdout), 2)
    equal((sorted(os.listdir(path.parent)), stdout.is_symlink(), fifo.is_fifo()), (["fifo", "full", "stdout"], True, True))


@test
def a_stream_is_refused_if_another_member_could_send_it():
    cluster = Cluster(2).start()
    ctl(cluster.members[0], "put", "k", "v")
    for binary in [ETCD, *if_official("3.7")]:
        proxy = Proxy(cluster.members, binary=binary).start()
        wait_until(lambda proxy=proxy: len({id_of(proxy) for _ in range(4)}) == 2, "a proxy that uses both members")
        done = save(proxy, "-", cwd=scratch("cwd"))
        equal((done.returncode, done.stdout, b"several members" in done.stderr), (5, b"", True), done.stderr)
        equal(saved_revision(proxy), 2)
        proxy.stop()


@test
def a_leasing_proxy_cannot_confirm_a_snapshot_from_its_cache():
    for binary in if_official("3.7"):
        cluster = Cluster(2).start()
        kept, lost = cluster.members
        ctl(kept, "put", "k", "v")
        proxy = Proxy([kept], "--experimental-leasing-prefix=leasing/", binary=binary).start()
        saved_revision(proxy)
        lost.kill()
        contains(failure(proxy, "--command-timeout=1s"), "--consistency=s")
        proxy.kill()


@test
def a_file_behind_links_is_replaced_atomically():
    server, path = Server().start(), new_path()
    ctl(server, "put", "k", "v")
    link, target = path.with_name("latest"), new_path()
    path.symlink_to(link.name)
    link.symlink_to(os.path.relpath(target, link.parent))
    with Replay(server) as replay:
        equal(save(server, path).returncode, 0)  # The links dangle.
        previous = target.stat().st_ino
        process = subprocess.Popen([ETCDCTL, "--endpoints", replay.url, "snapshot", "save", path], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_until(lambda: len(os.listdir(target.parent)) == 2, "a temporary file beside the target")
        equal(revision_in(target.read_bytes()), 2)
        replay.gate.set()
        equal(process.wait(WAIT_SECONDS), 0)
    equal((path.is_symlink(), link.is_symlink(), target.stat().st_ino != previous, target.read_bytes() == replay.data), 4 * (True,))


@test
def a_file_system_without_locks_or_memory_maps_takes_a_snapshot():
    server = Server().start()
    for call in "flock", "mmap":
        done = save(server, new_path(), env=os.environ | {"LD_PRELOAD": shim(), "BADFS": f"{call}:.part:0:{errno.ENOSYS}"})
        equal(done.returncode, 0, done.stderr)


@test
def a_proxy_and_authentication_do_not_hinder_a_save():
    server = Server(flags=["--bcrypt-cost=4"]).start()
    proxy = Proxy([server], "--namespace=tenant/").start()
    for words in ("put k v", "del k", "compaction --physical 3", "user add root:pw", "auth enable"):
        ctl(server, *words.split())
    for endpoint in server, proxy:
        equal((saved_revision(endpoint, "--user=root:pw"), revision_in(save(endpoint, "-", "--user=root:pw", cwd=scratch("cwd")).stdout)), (3, 3))
    assert "--consistency" not in failure(server)


@test
@long_tier
def a_member_whose_database_does_not_fit_fails_the_save():
    point = mounted(100 << 20, "tmpfs")
    cluster = Cluster()
    full, healthy, _ = cluster.members
    full.data_dir = f"{point}/data"
    full.flags += ["--wal-dir", f"{full.dir}/wal"]
    cluster.start().lead(healthy)
    fill(point, 0)
    with contextlib.closing(Client(healthy)) as client:
        equal({client.kv("Put", put_request(b"k", 1_000_000 * b"x"))[0] for _ in range(24)}, {"OK"})
    contains(failure(full), "its disk is full")
    cluster.kill()
    unmount(point)


@test
def a_hung_disk_fails_the_save_and_the_backup_service_moves_on():
    cluster = Cluster()
    ill, healthy, _ = cluster.members
    mark = hang(ill, "/wal/")
    cluster.start().lead(healthy)
    mark.touch()
    ctl(healthy, "put", "k", "v")
    ctl(ill, "get", "k")
    contains(failure(ill), "its disk is stalled")
    ctl(ill, "endpoint", "hashkv")  # The service needs hashes too, which must not wait for the disk.
    urls = [member.url for member in cluster.members]
    with contextlib.ExitStack() as stack:
        for backup in [stack.enter_context(Backup(",".join(urls[i:] + urls[:i]))) for i in range(3)]:
            wait_until(backup.snapshots, "a snapshot")
    mark.unlink()


@test
def the_backup_service_discards_a_snapshot_that_is_older_than_its_changes():
    server = Server().start()
    with Replay(server) as replay, Backup(replay.url, "--snapshot-interval=1s") as backup:
        replay.gate.set()
        wait_until(backup.snapshots, lambda: f"the first snapshot\n{backup.said()}")
        ctl(server, "put", "k", "v")
        wait_until(lambda: "it may be outdated" in backup.said(), "a discarded snapshot")


@test
@long_tier
def a_hung_commit_fails_the_save_until_it_ends():
    server = Server()
    mark = hang(server, "/snap/db")
    server.start()
    mark.touch()
    ctl(server, "put", "k", "v")
    contains(failure(server), "its disk is stalled")
    mark.unlink()
    equal(saved_revision(server), 2)


@test
@long_tier
def the_backup_service_gives_up_a_member_that_sends_nothing():
    server = Server(flags=["--election-timeout=50000"])  # The member itself would wait for 105 s.
    mark = hang(server, "/snap/db")
    server.start()
    mark.touch()
    ctl(server, "put", "k", "v")
    with Backup(server.url) as backup:
        wait_until(lambda: "has sent no snapshot data" in backup.said(), "the time limit")
        mark.unlink()
        wait_until(backup.snapshots, "a snapshot")


@test
@long_tier
def a_download_that_stops_halfway_fails():
    path = new_path()
    with Replay(Server().start()) as replay:
        equal((replay.half_saved(path)[0].wait(120 + WAIT_SECONDS), os.listdir(path.parent)), (5, []))


run()
