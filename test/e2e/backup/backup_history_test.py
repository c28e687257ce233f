"""Continuous backup where the history is hard to see: through a gRPC proxy, in directories without timelines, under a
wrong clock, and while the directory changes."""
import fcntl
import os
import shutil
import signal
import subprocess
import urllib.request

from harness import (BUILD, ETCD, ETCDCTL, Server, contains, ctl, equal, free_port, if_official, long_tier, run, scratch, test,
                     wait_until)
import backup_files
from backups import WAIT_SECONDS, Backup, Clock, backup_ctl, flip_byte, keep_ids, read_status, restore_into, spans
from datadir import db_path, first, must, serving
from grpc_proxy import Proxy
from pbtiny import Client, message, put_request


def restore(server, folder, *args):
    """Replaces the data of a running server, and starts it again."""
    server.stop()
    done = restore_into(server, folder, *args)
    equal(done.returncode, 0, done.stderr)
    keep_ids(server)
    server.start()


def put(server, *keys):
    for key in keys:
        ctl(server, "put", key, "v")


def keys_of(server, *args):
    return ctl(server, "get", "", "--prefix", "--keys-only", *args)[1].split()


def term_of(server):
    client = Client(server)
    term = first(first(must(client.maintenance("Status")), 1), 4)
    client.close()
    return term


# ---- gRPC proxies ------------------------------------------------------------------------------

@test
def a_restore_that_a_proxy_hides_completely_is_not_spliced():
    """The cluster ID and the term stay, the revision does not go back, and no request of the service fails."""
    for binary in [ETCD] + if_official("3.7"):
        server = Server().start()
        proxy = serving(Proxy([server], binary=binary).start(wait=False))
        with Backup(proxy.url) as backup:
            backup.wait_current()
            put(server, "kept", "abandoned1", "abandoned2")
            old = backup.wait_current()["timeline"]
            term = term_of(server)
            backup.process.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, backup.process.pid, os.WSTOPPED | os.WNOWAIT)
            restore(server, backup.folder, "--to-revision=2")
            put(server, "new1", "new2", "new3", "new4")
            equal(term_of(server), term)
            serving(proxy)
            backup.process.send_signal(signal.SIGCONT)
            backup.wait(lambda: backup.wait_current()["covered"]["revision"], 6)
            put(server, "last")
            new = backup.wait_current()["timeline"]
            equal(backup.stop(), 0)
        equal(keys_of(server, "--backup", backup.folder), keys_of(server), backup.said())
        equal(spans(backup.folder), [(old, 1, 4), (new, 6, 7)], backup.said())
        ctl(server, "backup", "verify", "--cluster", backup.folder)
        proxy.stop()
        server.stop()


@test
def a_proxy_costs_no_revision_and_no_timeline():
    server = Server().start()
    proxy = serving(Proxy([server]).start(wait=False))
    client = Client(server)
    with Backup(proxy.url, "--snapshot-interval=100ms") as backup:
        timeline = backup.wait_current()["timeline"]
        contains(backup.said(), "backing up through a gRPC proxy")
        for _ in range(3):
            snapshots = len(backup.snapshots())
            client.put_all((f"key{number}".encode(), b"v") for number in range(100))
            backup.wait(lambda: len(backup.snapshots()) > snapshots)
        backup.wait_current()
        equal(backup.stop(), 0)
    equal(spans(backup.folder), [(timeline, 1, 301)], backup.said())
    ctl(server, "backup", "verify", "--cluster", backup.folder)
    client.close()
    proxy.stop()
    server.stop()


@test
def a_backup_is_neither_taken_nor_restored_through_a_namespace():
    """The proxy would pass on a snapshot with full key names, and apply its prefix to watches and writes."""
    server = Server(flags=["--bcrypt-cost=4"]).start()
    put(server, "cfg/db", "app/cfg/db", "app/cfg/keep")
    with Backup(server.url) as backup:
        backup.wait_current()
        equal(backup.stop(), 0)
    ctl(server, "del", "cfg/db")
    before = keys_of(server)
    restores = (("revert", "cfg/", "--prefix", "--rev=4", "--backup", backup.folder), ("undelete", "cfg/db", "--backup", backup.folder))
    for binary in [ETCD] + if_official("3.7"):
        proxy = serving(Proxy([server], "--namespace=app/", binary=binary).start(wait=False))
        folder = scratch("refused")
        for words in (*restores, ("backup", "run", "--to", folder)):
            status, _, error = ctl(proxy, *words, "--command-timeout=50s", check=False)
            equal(status, 1, error)
            contains(error, "through a gRPC proxy with --namespace")
        equal(keys_of(server), before)
        equal([name for name in os.listdir(folder) if name.endswith((".db", ".gz"))], [])
        proxy.stop()

    # Each proxy is started before authentication is enabled, which fails its health check.
    binaries = [ETCD] + if_official("3.7")
    hiding = [Proxy([server], "--namespace=app/", binary=binary).start() for binary in binaries]
    plain = [Proxy([server], binary=binary).start() for binary in binaries] + [Proxy([server], "--experimental-leasing-prefix=owners/").start()]
    for proxy in plain:
        contains(ctl(proxy, *restores[1], "--dry-run")[1], "+ cfg/db")
    # This user may not read the key that the probe compares, with or without a namespace.
    for words in ("user add root:r", "user grant-role root root", "user add app:a", "role add app", "user grant-role app app",
                  "role grant-permission app readwrite cfg/ --prefix", "role grant-permission app readwrite app/cfg/ --prefix", "auth enable"):
        ctl(server, *words.split())
    for proxy in hiding:
        contains(ctl(proxy, "--user=app:a", "--dial-timeout=50s", *restores[0], check=False)[2], "through a gRPC proxy with --namespace")
    for endpoint in (server, *plain):
        contains(ctl(endpoint, "--user=app:a", *restores[1], "--dry-run")[1], "+ cfg/db")
    for process in (*hiding, *plain, server):
        process.stop()


@test
@long_tier
def a_proxy_that_restarts_with_a_namespace_stops_the_backup():
    for binary in [ETCD] + if_official("3.7"):
        for later in (["cfg/new"], ["app/cfg/new", "cfg/new"]):
            server = Server().start()
            proxy = serving(Proxy([server], binary=binary).start(wait=False))
            put(server, "cfg/db", "app/cfg/db")
            with Backup(proxy.url) as backup:
                backup.wait_current()
                proxy.kill()
                put(server, *later)
                proxy.flags = ["--namespace=app/"]
                serving(proxy.start(wait=False))
                equal(backup.process.wait(WAIT_SECONDS), 1)
                contains(backup.said(), "through a gRPC proxy with --namespace")
            proxy.stop()
            # The backup claims no revision that it lacks.
            covered = read_status(backup.folder)["covered"]["revision"]
            expected = keys_of(server, f"--rev={covered}")
            restore(server, backup.folder)
            equal(keys_of(server), expected)
            server.stop()


@test
@long_tier
def a_namespace_proxy_among_the_endpoints_is_never_used():
    for binary in [ETCD] + if_official("3.7"):
        server = Server().start()
        plain = serving(Proxy([server], binary=binary).start(wait=False))
        hiding = Proxy([server], "--namespace=app/", binary=binary)
        put(server, "cfg/a", "app/cfg/a", "app/cfg/b")
        with Backup(f"{plain.url},{hiding.url}") as backup:
            backup.wait_current()
            plain.kill()
            serving(hiding.start(wait=False))
            put(server, *(f"app/new{i}" for i in range(5)))
            backup.wait(lambda: "not using an endpoint" in backup.said())
            equal(backup.last(), 4)
            serving(plain.start(wait=False))
            backup.wait_current()
            equal(backup.stop(), 0)
        expected = keys_of(server)
        for endpoints in 2 * [f"{server.url},{hiding.url}", f"{hiding.url},{plain.url}"]:
            ctl(server, "del", "cfg/a")
            ctl(server, "put", "cfg/b", "v")
            done = subprocess.run([ETCDCTL, "--endpoints", endpoints, "--command-timeout=50s", "revert", "cfg/", "--prefix", "--rev=4",
                                   "--max-deletes=1", "--backup", backup.folder], capture_output=True, text=True, check=False)
            equal(done.returncode, 0, done.stderr)
            equal(keys_of(server), expected)
        for proxy in (plain, hiding):
            proxy.stop()
        restore(server, backup.folder)
        equal(keys_of(server), expected)
        server.stop()


# ---- directories without timelines -------------------------------------------------------------

def old_directory(server):
    """Returns a directory of revisions 1 to 4. Revisions 3 and 4 create the keys b and c."""
    folder = scratch("old")
    backup_files.add_snapshot(folder, server)
    put(server, "a", "b", "c")
    backup_files.add_changes(folder, server, 1, 4)
    return folder


@test
def a_revision_bump_in_an_old_directory_is_not_a_gap():
    server = Server().start()
    folder = old_directory(server)
    lossy = shutil.copytree(folder, scratch("lossy") + "/copy")
    restore(server, folder, "--bump-revision=1000", "--mark-compacted")
    put(server, "d")
    backup_files.add_snapshot(folder, server)
    backup_ctl("verify", folder, "--accept-partial")
    assert "missing" not in backup_ctl("list", folder)[1]
    # Revision 5 is lost before the bump, which is a real gap.
    restore(server, lossy)
    put(server, "unrecorded")
    elsewhere = scratch("elsewhere")
    backup_files.add_snapshot(elsewhere, server)
    restore(server, elsewhere, "--bump-revision=1000", "--mark-compacted")
    backup_files.add_snapshot(lossy, server)
    status, out, _ = backup_ctl("verify", lossy, check=False)
    equal(status, 1)
    contains(out, "revisions 5 to 1004 are missing")
    server.stop()


@test
def verify_finds_a_splice_in_an_old_directory_or_names_what_it_cannot_prove():
    server = Server().start()
    folder = old_directory(server)
    restore(server, folder, "--to-revision=2")
    put(server, "x", "y", "z")
    backup_files.add_changes(folder, server, 4, 5)
    status, _, err = backup_ctl("verify", folder, check=False)
    equal((status, "cannot prove that revisions 2 to 5 of timeline 0" in err), (7, True), err)

    def finding(path):
        status, out, _ = backup_ctl("verify", path, check=False)
        equal(status, 1, out)
        return out
    # Only the snapshot in the middle contradicts the changes: the last one is of the abandoned history again.
    middle = shutil.copytree(folder, scratch("middle") + "/copy")
    other = Server().start()
    put(other, "a", "b", "c", "z", "end")
    backup_files.add_snapshot(middle, server)
    backup_files.add_changes(middle, other, 5, 6)
    backup_files.add_snapshot(middle, other)
    contains(finding(middle), "snapshot does not match")
    put(server, "b")  # version 1 of a key that exists in the files
    backup_files.add_changes(folder, server, 5, 6)
    contains(finding(folder), "revision 6 contradicts the earlier versions of its key")
    other.stop()
    server.stop()


# ---- off-site copies ---------------------------------------------------------------------------

@test
def a_timeline_from_the_future_does_not_outrank_that_of_a_later_host():
    server = Server().start()
    remote, clock = scratch("remote"), Clock()
    hook = f"--exec=cp {{}} {remote}"
    clock.set(365 * 86400)
    with Backup(server.url, hook, env=clock.env) as backup:
        backup.wait_current("uploaded", clock.now)
        clock.set(0)
        backup.wait_current()
        put(server, "old")
        backup.wait_current("uploaded")
        backup.stop()
    with Backup(server.url, hook) as backup:
        put(server, "new")
        backup.wait_current("uploaded")
        backup.stop()
    equal(keys_of(server, "--backup", remote), ["new", "old"])
    contains(restore_into(Server(), remote).stderr, "clock was ahead")
    ctl(server, "backup", "verify", "--cluster", remote)
    server.stop()


@test
def a_compaction_after_the_last_write_reaches_the_off_site_copy():
    server = Server().start()
    client = Client(server)
    remote = scratch("remote")
    with Backup(server.url, f"--exec=cp {{}} {remote}/part && mv {remote}/part {remote}/{{name}}") as backup:
        backup.wait_current()
        for _ in range(40):
            must(client.kv("Put", put_request(b"k", b"x" * 200000)))
        backup.wait_current("uploaded")
        must(client.kv("Compact", message(f1=41, f2=True)))
        must(client.maintenance("Defragment"))

        def is_small():
            target = Server()
            equal(restore_into(target, remote).returncode, 0)
            size = os.path.getsize(db_path(target))
            shutil.rmtree(target.data_dir)
            return size < 2000000
        backup.wait(lambda: len(backup.snapshots()) > 1)
        backup.wait(is_small)
    client.close()
    server.stop()


@test
def a_kill_after_everything_before_a_snapshot_has_expired_leaves_no_gap_off_site():
    server = Server().start()
    remote = scratch("remote")
    hook = f"--exec=cp {{}} {remote}"
    with Backup(server.url, hook) as backup:
        backup.wait_current("uploaded")
        put(server, "a")
        backup.wait_current("uploaded")
        backup.stop()
    put(server, "b", "c")
    with Backup(server.url, hook, "--flush-interval=1h", "--snapshot-interval=100ms", "--keep=1ms", "--keep-hourly=0",
                "--keep-daily=0", folder=backup.folder) as killed:
        killed.wait(lambda: (killed.last(), killed.change_files()), (4, []))
    with backup:
        backup.wait_current("uploaded")
        backup.wait(lambda: [span[1:] for span in spans(remote)], [(1, 4)])
    server.stop()


@test
def the_timeline_gauge_survives_a_restart():
    server, stranger = Server().start(), Server().start()
    folder, port, values = scratch("backup"), free_port(), []
    for cluster in server, server, stranger:
        with Backup(cluster.url, f"--listen-metrics=127.0.0.1:{port}", folder=folder) as backup:
            backup.wait_current()
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=WAIT_SECONDS) as response:
                metrics = dict(line.split() for line in response.read().decode().splitlines() if line[0] != "#")
            values.append(float(metrics["etcdc_backup_timeline_time_seconds"]))
    assert 0 < values[0] == values[1] < values[2], values
    stranger.stop()
    server.stop()


# ---- a directory that changes ------------------------------------------------------------------

def run_during(command, path, change):
    """Runs a command, and calls change() while a file lease blocks its first open() of `path`."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with open(path, "rb") as file:
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        wait_until(lambda: fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_WRLCK, "the command opens the file")
        change()
    out = process.communicate(timeout=WAIT_SECONDS)[0]
    return process.returncode, out


@test
def readers_start_again_when_files_expire_or_are_merged():
    server = Server().start()
    original = scratch("original")
    backup_files.add_snapshot(original, server)
    for last in 2, 3, 4, 5:
        put(server, "k")
        backup_files.add_changes(original, server, last - 1, last)
        if last == 3:
            backup_files.add_snapshot(original, server)
    server.stop()

    def prepare():
        folder = shutil.copytree(original, scratch("changing") + "/copy")
        return folder, [f"{folder}/{name}" for name in sorted(os.listdir(folder))]

    def unlink(paths):
        for path in paths:
            os.unlink(path)
    for command, text in (([ETCDCTL, "backup", "verify", "--accept-partial"], "3 files are intact"),
                          ([ETCDCTL, "history", "k", "-w", "json", "--backup"], '"revision":5')):
        folder, paths = prepare()
        status, out = run_during([*command, folder], paths[0], lambda: unlink(paths[:3]))
        equal(status, 0, out)
        contains(out, text)

    # A newer snapshot replaces the files that a restore has chosen.
    folder, paths = prepare()
    os.rename(paths[3], f"{folder}/later")
    status, out = run_during([f"{BUILD}/etcdutl", "snapshot", "restore", "--data-dir", f"{folder}.etcd", "--from", folder],
                             paths[0], lambda: (os.rename(f"{folder}/later", paths[3]), unlink(paths[:3])))
    equal(status, 0, out)
    contains(out, "Restored revision 5")

    # The merged file is read too: its gzip trailer is corrupt.
    folder, paths = prepare()
    merged = paths[2].replace(f"{3:012}-", f"{2:012}-")

    def merge():
        with open(merged, "wb") as target:
            for path in paths[1:3]:
                with open(path, "rb") as part:
                    target.write(part.read())
        flip_byte(merged, 0.99)
        unlink(paths[1:3])
    status, out = run_during([ETCDCTL, "backup", "verify", folder], paths[0], merge)
    equal(status, 1, out)
    contains(out, merged)


run()
