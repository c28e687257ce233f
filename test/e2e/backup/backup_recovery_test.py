"""Continuous backup during and after incidents that backup_model_test.py does not generate."""
import fcntl
import glob
import json
import os
import random
import re
import shutil
import subprocess
import time

from harness import BUILD, ETCDCTL, Server, binaries, contains, ctl, equal, run, scratch, test
import backup_files
from backups import (WAIT_SECONDS, Backup, Clock, backup_ctl, fill_up, flip_byte, keep_ids, read_status, restore_into, spans)
from datadir import db_path, first, must, revision, serving
from grpc_proxy import Proxy
from mounts import mounted
from pbtiny import Client, message, put_request


def restored(source, *args, server=None):
    """Returns a started server with the restored data, and what the restore wrote to standard error."""
    server = server or Server()
    done = restore_into(server, source, *args)
    equal(done.returncode, 0, done.stderr)
    keep_ids(server)
    return server.start(), done.stderr


def value(server, key):
    return ctl(server, "get", key, "--print-value-only")[1].strip()


def put(server, *values):
    for one in values:
        ctl(server, "put", "k", one)


def lines(path):
    with open(path, "a+", encoding="utf-8") as file:
        file.seek(0)
        return file.read().split()


@test
def a_restore_stays_under_the_quota_that_compactions_kept():
    quota = ["--quota-backend-bytes", "4000000"]
    server = Server().start()
    client = Client(server)
    with Backup(server.url) as backup:
        backup.wait_current()
        for _ in range(40):
            must(client.kv("Put", put_request(b"k", b"x" * 200000)))
        backup.wait_current()
        must(client.kv("Compact", message(f1=40)))

        def is_small():
            """The next change file after the service has noticed the compaction records it."""
            put(server, "last")
            backup.wait_current()
            target = Server()
            equal(restore_into(target, backup.folder).returncode, 0)
            return os.path.getsize(db_path(target)) < 2000000
        backup.wait(is_small)
    client.close()
    server.stop()
    other, _ = restored(backup.folder, server=Server(flags=quota))
    equal(value(other, "k"), "last")
    put(other, "more")
    other.stop()


@test
def a_restore_clears_alarms():
    server = Server().start()
    client = Client(server)
    member = first(first(must(client.maintenance("Status")), 1), 2)
    must(client.maintenance("Alarm", message(f1=1, f2=member, f3=1)))  # activate NOSPACE
    client.close()
    with Backup(server.url) as backup:
        backup.wait_current()
    server.stop()
    other, warnings = restored(backup.folder, server=server)
    contains(warnings, "active alarms")
    put(other, "accepted")
    other.stop()


@test
def a_corrupt_snapshot_is_named_and_an_older_one_is_used_on_request():
    server = Server().start()
    with Backup(server.url) as backup:
        backup.wait_current()
        put(server, "1", "2")
        ctl(server, "role", "add", "causes-a-snapshot")
        backup.wait(lambda: len(backup.snapshots()), 2)
        put(server, "3")
        backup.wait_current()
        backup.stop()
    server.stop()
    newest = backup.snapshots()[-1]
    flip_byte(newest, 0.5)
    other, warnings = restored(backup.folder, "--accept-older-users")
    contains(warnings, newest)
    equal(value(other, "k"), "3")
    _, out, warnings = ctl(other, "get", "k", "--backup", backup.folder)
    equal(out, "k\n3\n")
    contains(warnings, newest)
    status, findings, _ = backup_ctl("verify", backup.folder, check=False)
    equal((status, newest in findings), (1, True))
    other.stop()


@test
def a_lost_snapshot_is_replaced_after_the_clock_was_set_back():
    server = Server().start()
    clock = Clock()
    with Backup(server.url, env=clock.env) as backup:
        backup.wait_current()
        clock.set(-86400)
        backup.wait_current(now=clock.now)
        os.unlink(backup.snapshots()[0])
        backup.wait(lambda: backup_ctl("status", backup.folder, check=False, env=clock.env)[0], 0)
    server.stop()


@test
def v2_keys_cause_warnings():
    server = Server(flags=["--enable-v2"]).start()
    equal(server.get("/v2/keys/network", "PUT", data=b"value=1")[0], 201)
    with Backup(server.url) as backup:
        backup.wait(lambda: backup.wait_current().get("has_v2_keys"))
    server.stop()
    for text in backup.said(), backup_ctl("status", backup.folder)[1], restore_into(server, backup.folder).stderr:
        contains(text, "keys of the v2 API")


def is_unlocked(path):
    with open(path, "a", encoding="ascii") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            return True
        except BlockingIOError:
            return False


def hanging_hook(marks):
    """The first run starts a child that ignores SIGTERM and holds a lock for as long as it lives. Later runs succeed."""
    return (f"--exec=test -e {marks}/hung || "
            f"{{ flock {marks}/lock sh -c 'trap \"\" TERM; : >{marks}/hung; exec sleep 600' & wait; }}")


@test
def the_timeout_kills_the_hook_with_its_children_and_the_upload_is_retried():
    server = Server().start()
    marks = scratch("marks")
    with Backup(server.url, hanging_hook(marks), "--exec-timeout=1s") as backup:
        backup.wait_current("uploaded")
        contains(backup.said(), "--exec-timeout")
        backup.wait(lambda: is_unlocked(f"{marks}/lock"))
    server.stop()


@test
def a_hanging_hook_does_not_block_the_shutdown():
    server = Server().start()
    marks = scratch("marks")
    backup = Backup(server.url, hanging_hook(marks))
    with backup:
        backup.wait(lambda: os.path.exists(f"{marks}/hung"))
        backup.wait_current()
        status, _, error = backup_ctl("status", backup.folder, check=False)
        equal((status, error), (1, "Error: the off-site copy is not complete yet\n"))
        equal(backup.stop(), 0)
    backup.wait(lambda: is_unlocked(f"{marks}/lock"))
    equal(read_status(backup.folder)["unsent"], 1)
    with backup:
        backup.wait_current("uploaded")
    server.stop()


@test
def the_last_file_is_uploaded_at_shutdown():
    server = Server().start()
    offsite = Backup("")
    with Backup(server.url, "--flush-interval=1h", "--snapshot-interval=100ms", f"--exec=cp {{}} {offsite.folder}/") as backup:
        backup.wait(offsite.last, 1)
        put(server, "1")
        backup.wait(offsite.last, 2)  # the change arrives before this snapshot, on the same connection
        equal(backup.change_files(), [])
        equal(backup.stop(), 0)
    equal([os.path.basename(path)[:25] for path in offsite.change_files()], [f"{2:012}-{2:012}"])
    server.stop()


@test
def a_corrupt_file_does_not_replace_its_off_site_copy():
    server = Server().start()
    put(server, "0")  # The first snapshot has this write, which proves that the next timeline is of the same cluster.
    offsite = scratch("offsite")
    backup = Backup(server.url, f"--exec=cp {{}} {offsite}/")
    with backup:
        backup.wait_current()
        put(server, "1")
        backup.wait_current("uploaded")
        backup.stop()
    flip_byte(backup.change_files()[0], 0.5)
    os.unlink(f"{backup.folder}/status.json")  # every file is uploaded again
    with backup:
        backup.wait_current("uploaded")
        backup.stop()
    contains(backup.said(), "corrupt backup file")
    backup_ctl("verify", offsite)
    server.stop()


@test
def expiry_frees_a_full_disk_and_spares_foreign_files():
    server = Server().start()
    point = mounted(16 << 20)
    ctl(server, "put", "large", stdin="x" * 300000)
    backup = Backup(server.url, "--snapshot-interval=100ms", folder=f"{point}/backup")
    backup.log = f"{server.dir}/backup.log"
    with backup:
        backup.wait_current()
        put(server, "1")
        backup.wait(lambda: len(backup.snapshots()) >= 3)
        backup.stop()
    for redundant in backup.snapshots()[1:-1]:
        os.unlink(redundant)  # Only expiry can make room now.
    foreign = [f"{backup.folder}/{name}" for name in ("video.mp4.part", "notes.db", "1_2.changes.gz.part")]
    for path in foreign:
        open(path, "w", encoding="ascii").close()
    fill_up(point)
    ctl(server, "put", "k", stdin=os.urandom(20000).hex())
    with backup:
        backup.wait(lambda: bool(re.search(r"changes\.gz.*o space left", backup.said())))
    backup.flags = ("--keep=1ms", "--keep-hourly=0", "--keep-daily=0")
    with backup:
        equal(backup.wait_current()["covered"]["revision"], 4)
    equal([path for path in foreign if os.path.exists(path)], foreign)
    server.stop()


@test
def a_compaction_at_the_last_recorded_revision_is_neither_a_gap_nor_a_new_timeline():
    for binary in binaries():
        server = Server(binary=binary).start()
        client = Client(server)
        client.put_all((f"key{number}".encode(), b"v") for number in range(600))  # more than one page of the scan
        put(server, "1", "2")
        last = revision(client)
        client.close()
        ctl(server, "compact", "--physical", str(last))
        backup = Backup(server.url)
        with backup:
            timeline = backup.wait_current()["timeline"]
        put(server, "3", "4")
        with backup:
            backup.wait_current()
        equal(spans(backup.folder), [(timeline, last, last + 2)], f"{binary}\n{backup.said()}")
        server.stop()


@test
def a_gap_that_hides_a_restore_is_never_filled():
    """The new history is compacted just after the last recorded revision, so a watch could still continue there."""
    server = Server().start()
    backup = Backup(server.url)
    with backup:
        backup.wait_current()
        ctl(server, "put", "abandoned", "1")
        backup.wait_current()
    server.stop()
    restored(backup.folder, "--to-revision=1", server=server)
    put(server, "2", "3", "4")
    ctl(server, "compact", "--physical", "3")
    for _ in range(2):
        with backup:
            backup.wait_current()
            backup.stop()
    equal([span[1:] for span in spans(backup.folder)], [(1, 2), (4, 4)])
    server.stop()


@test
def a_gap_directly_after_a_snapshot_is_shown_and_expired_files_are_none():
    server = Server().start()
    offsite = scratch("offsite")
    backup = Backup(server.url, f"--exec=cp {{}} {offsite}/")
    put(server, "2")
    with backup:
        backup.wait_current("uploaded")
    put(server, "3", "4", "5")
    ctl(server, "compact", "--physical", "5")
    with backup:
        backup.wait_current("uploaded")
        backup.stop()
    for command, folder in (("status", backup.folder), *((one, where) for one in ("list", "verify") for where in (backup.folder, offsite))):
        status, out, _ = backup_ctl(command, folder, check=False)
        equal((status, "revisions 3 to 4" in out), (int(command == "verify"), True), f"{command} {folder}: {out}")
    equal([(gap["first"], gap["last"]) for gap in json.loads(backup_ctl("status", backup.folder, "-w", "json")[1])["missing"]], [(3, 4)])
    # Retention leaves the first snapshot of the day, without its changes.
    backup.flags = ("--keep=1ms", "--keep-hourly=0", "--keep-daily=forever", "--snapshot-interval=100ms")
    with backup:
        backup.wait_current()
        put(server, "6", "7")
        backup.wait(lambda: backup.last() == 7 and not backup.change_files() and len(spans(backup.folder)) > 1)
        backup.stop()
    equal(spans(backup.folder)[0][1:], (2, 2))
    backup_ctl("verify", backup.folder)
    warnings = [line for line in backup.said().splitlines() if "'forever'" in line]
    equal(["--keep-hourly" in line for line in warnings], [True])
    for path in glob.glob(f"{offsite}/*.gz"):  # Someone else expires the change files of the copy.
        os.unlink(path)
    assert "revisions 6" not in backup_ctl("verify", offsite, check=False)[1]
    server.stop()


@test
def a_new_cluster_with_the_same_first_write_is_unrelated():
    server = Server().start()
    with Backup(server.url) as backup:
        put(server, "schema", "data")
        backup.wait_current()
    server.stop()
    server.data_dir += "-empty"
    put(server.start(), "schema")
    with backup:
        backup.wait_current()
    server.stop()
    contains(restore_into(Server(), backup.folder).stderr, "choose the one to restore with --timeline")


@test
def a_corrupt_row_does_not_make_the_same_cluster_unrelated():
    """The rows are random and large, so gzip stores them, and the reader returns the first before it reaches the checksum."""
    server = Server().start()
    put(server, "shared")
    with Backup(server.url) as first_directory:
        first_directory.wait_current()
        first_directory.stop()
        Client(server).put_all((b"k", random.Random(seed).randbytes(300_000)) for seed in (1, 2))
        first_directory.start().wait_current()
    flip_byte(first_directory.change_files()[0], 0.25)
    time.sleep(1)  # Timelines are ordered by the second of their start.
    with Backup(server.url) as second_directory:
        second_directory.wait_current()
    server.stop()
    for path in first_directory.snapshots() + first_directory.change_files():
        shutil.copy(path, second_directory.folder)
    done = restore_into(Server(), second_directory.folder)
    equal(done.returncode, 0, done.stderr)


@test
def a_restored_cluster_stays_related_without_any_of_the_restored_writes():
    server = Server().start()
    with Backup(server.url) as backup:
        put(server, "old", "discarded")
        backup.wait_current()
        put(server, "last")
        backup.wait_current()
    server.stop()
    equal(restore_into(server, backup.folder).returncode, 0)
    put(server.start(), "new", "newer")
    ctl(server, "compact", "--physical", "6")
    with backup:
        backup.wait_current()
    server.stop()
    contains(restore_into(Server(), backup.folder).stdout, "Restored revision 6")


@test
def the_descent_of_a_timeline_outlasts_its_first_snapshot():
    server = Server().start()
    with Backup(server.url, "--snapshot-interval=100ms") as backup:
        put(server, "old", "older")
        backup.wait_current()
    server.stop()
    server.data_dir += "-empty"
    server.start()
    with backup:
        timeline = backup.wait_current()["timeline"]
        put(server, "1", "2", "3", "4")
        ctl(server, "compact", "--physical", "5")
        put(server, "5")
        backup.wait(lambda: bool(glob.glob(f"{backup.folder}/000000000006_*.db")))
    server.stop()
    for path in glob.glob(f"{backup.folder}/*_{timeline}.*"):
        if not os.path.basename(path).startswith("000000000006_"):
            os.unlink(path)
    contains(restore_into(Server(), backup.folder).stderr, "choose the one to restore with --timeline")


@test
def endpoints_of_two_clusters_are_never_mixed():
    one, two = Server().start(), Server().start()
    ctl(one, "put", "one", "1")
    ctl(two, "put", "two", "1")
    with Backup(f"{one.url},{two.url}") as backup:
        backup.wait(lambda: "different clusters" in backup.said())
        ctl(one, "put", "one", "2")
        ctl(two, "put", "two", "2")
        two.stop()
        backup.wait(lambda: backup.wait_current()["covered"]["revision"], 3)
        backup.stop()
    for timeline, _, last in spans(backup.folder):
        keys = ctl(one, "get", "", "--prefix", "--keys-only", "--backup", backup.folder, "--timeline", timeline, f"--rev={last}")[1]
        assert keys.split() in (["one"], ["two"]), keys
    equal(ctl(one, "get", "", "--prefix", "--backup", backup.folder)[1], "one\n2\n")
    one.stop()


@test
def a_restore_behind_a_grpc_proxy_starts_a_timeline():
    server = Server().start()
    proxy = serving(Proxy([server]).start(wait=False))
    with Backup(proxy.url) as backup:
        backup.wait_current()
        put(server, "1")
        ctl(server, "put", "abandoned", "1")
        old = backup.wait_current()["timeline"]
        server.stop()
        # The new history overtakes the old one on a port that the proxy does not know.
        url, server.url = server.url, (hidden := Server()).url
        restored(backup.folder, "--to-revision=2", server=server)
        put(server, "2", "3", "4")
        server.stop()
        server.url = url
        server.start()
        backup.wait(lambda: backup.wait_current()["covered"]["revision"], 5)
        backup.stop()
    equal(ctl(hidden, "get", "", "--prefix", "--backup", backup.folder)[1], "k\n4\n", backup.said())
    equal(spans(backup.folder)[0], (old, 1, 3))
    proxy.stop()
    server.stop()


@test
def a_kill_between_a_snapshot_and_the_first_change_file_loses_no_revision():
    server = Server().start()
    backup = Backup(server.url, "--flush-interval=1h")
    with backup:
        backup.wait_current()
    put(server, "1", "2")
    with Backup(server.url, "--flush-interval=1h", "--snapshot-interval=1s", folder=backup.folder) as killed:
        killed.wait(killed.last, 3)
    equal(backup.change_files(), [])
    with Backup(server.url, folder=backup.folder) as again:
        again.wait_current()
        again.stop()
    equal([span[1:] for span in spans(backup.folder)], [(1, 3)])
    server.stop()


@test
def delete_sent_records_the_writes_that_a_restart_has_missed():
    server = Server().start()
    remote = scratch("remote")
    backup = Backup(server.url, f"--exec=cp {{}} {remote}", "--delete-sent")
    with backup:
        for one in "123":
            backup.wait_current("uploaded")
            put(server, one)
        backup.wait_current("uploaded")
        backup.wait(lambda: len(backup.change_files()), 1)
        backup.stop()
    put(server, "missed", "last")
    with backup:
        backup.wait_current("uploaded")
        backup.stop()
    equal([span[1:] for span in spans(remote)], [(1, 6)])
    equal(ctl(server, "get", "k", "--rev=000000000005", "--backup", remote)[1], "k\nmissed\n")
    with Backup(server.url, *backup.flags, "--snapshot-interval=1s", folder=backup.folder) as again:
        again.wait(lambda: [name for name in os.listdir(backup.folder) if name.endswith(".sent")], [])
    server.stop()


@test
def a_stale_copy_of_the_directory_does_not_continue_the_uploaded_timeline():
    server = Server().start()
    remote, copy = scratch("remote"), scratch("copy") + "/backup"
    backup = Backup(server.url, f"--exec=cp {{}} {remote}")
    with backup:
        backup.wait_current("uploaded")
        backup.stop()
    shutil.copytree(backup.folder, copy)
    with backup:
        put(server, "abandoned", "abandoned")
        backup.wait_current("uploaded")
        backup.stop()
    server.stop()
    restored(copy, server=server)
    with Backup(server.url, *backup.flags, folder=copy) as again:
        put(server, "new")
        again.wait_current("uploaded")
        again.stop()
    equal(ctl(server, "get", "k", "--backup", remote)[1], "k\nnew\n")
    backup_ctl("verify", remote)
    server.stop()


@test
def users_that_differ_under_the_same_auth_revision_are_backed_up():
    server = Server().start()
    ctl(server, "user", "add", "bob", "--no-password")
    before = os.path.join(scratch("before"), "backup")
    backup = Backup(server.url)
    with backup:
        backup.wait_current()
        backup.stop()
    shutil.copytree(backup.folder, before)
    ctl(server, "user", "add", "mistake", "--no-password")
    with backup:
        backup.wait_current()
        backup.stop()
    server.stop()
    restored(before, server=server)
    ctl(server, "user", "delete", "bob")
    with backup:
        backup.wait_current()
        backup.stop()
    server.stop()
    other, _ = restored(backup.folder)
    equal(ctl(other, "user", "list")[1], "")
    other.stop()


@test
def verify_fails_if_it_cannot_compare_with_the_cluster():
    server, stranger = Server().start(), Server().start()
    put(server, "1", "2", "3")
    put(stranger, "a", "b", "c")
    ctl(server, "compact", "--physical", "3")
    with Backup(server.url) as backup:
        backup.wait_current()
        backup.stop()
    ctl(server, "backup", "verify", "--cluster", backup.folder)
    status, out, _ = ctl(stranger, "backup", "verify", "--cluster", backup.folder, check=False)
    equal(status, 1)
    contains(out, "cannot compare")
    server.stop()
    stranger.stop()


@test
def empty_and_zero_arguments_are_errors():
    directory = os.path.join(scratch("flags"), "backup")
    endpoint = Server().url  # never started
    service = [ETCDCTL, "--endpoints", endpoint, "backup", "run", "--to", directory]
    restore = [f"{BUILD}/etcdutl", "snapshot", "restore", "--data-dir", directory, "--from", scratch("empty")]
    for command, flags in (
            (service, ("--to=", "--exec=", "--exec= ", "--snapshot-interval=0", "--snapshot-interval=", "--exec-timeout=0", "--keep=",
                       "--keep=-1h", "--keep-daily=", "--flush-interval=")),
            ([ETCDCTL, "backup", "status", directory], ("--older-than=0", "--older-than=")),
            ([ETCDCTL, "--endpoints", endpoint, "get", "k", "--backup", directory], ("--backup=", "--at=", "--timeline=")),
            (restore, ("--from=", "--to-time=", "--timeline=", "--to-revision="))):
        for flag in flags:
            done = subprocess.run([*command, flag], capture_output=True, text=True, timeout=WAIT_SECONDS, check=False)
            assert done.returncode != 0, flag
            contains(next(line for line in done.stderr.splitlines() if line.startswith("Error")), flag.partition("=")[0])
            equal(os.path.exists(directory), False, flag)


@test
def a_directory_without_timelines_is_read_and_continued():
    """The names, the change file and status.json are those of releases without timelines."""
    server = Server().start()
    folder, uploaded = scratch("old"), os.path.join(scratch("uploaded"), "names")
    cluster_id = json.loads(ctl(server, "get", "k", "-w", "json")[1])["header"]["cluster_id"]
    taken = backup_files.now_ms() // 1000 * 1000
    backup_files.add_snapshot(folder, server, taken)
    put(server, "1", "2")
    backup_files.write_file(folder, 1, 3, backup_files.changes(backup_files.events(server, 1, 3)), cluster=cluster_id)
    stamp = re.sub(r"T(..)(..)", r"T\1:\2:", backup_files.stamp(taken))
    with open(f"{folder}/status.json", "w", encoding="ascii") as file:
        json.dump({"cluster_id": f"{cluster_id:x}", "covered": {"revision": 3, "time": stamp},
                   "snapshot": {"revision": 1, "time": stamp}, "sent": {"revision": 3, "time": stamp},
                   "unsent": 0, "troubles": []}, file)
    backup_ctl("verify", folder, "--accept-partial")
    backup_ctl("status", folder)
    equal(ctl(server, "get", "k", "--rev=2", "--backup", folder)[1], "k\n1\n")
    ((timeline, _, _),) = spans(folder)
    put(server, "3")
    with Backup(server.url, f"--exec=echo {{name}} >>{uploaded}", folder=folder) as backup:
        backup.wait_current("uploaded")
        backup.stop()
    equal(spans(folder), [(timeline, 1, 4)])
    # The old release did not record its command, so the target may be new.
    equal([name.partition("_")[0] for name in lines(uploaded)], [f"{1:012}", f"{2:012}-{3:012}", f"{4:012}-{4:012}"])
    backup_ctl("verify", folder)
    server.stop()
    other, _ = restored(folder)
    equal(value(other, "k"), "3")
    other.stop()


run()
