"""`etcdutl snapshot restore --from`: a cluster as it was at a revision or a time, out of a backup's folder."""
import base64
import datetime
import gzip
import itertools
import json
import lzma
import os
import random
import shutil
import signal
import subprocess
import time
from pathlib import Path

from harness import BUILD, ETCD, IS_LONG, Server, binaries, contains, ctl, equal, pick_seed, quick_tier, run, scratch, test, wait_until
import backup_files
import pbtiny
from badfs import shim
from cluster import Cluster
from datadir import check_db, db_path, rows
from backup_files import hash_kv, revision_of, write_something
from pbtiny import Client, message, parse

ETCDUTL = os.path.join(BUILD, "etcdutl")


def restore(folder, *args, server=None, check=True, stdin=None):
    """(a server that has not been started, what the command said); without a server: one of ours. It keeps the history."""
    server = server or Server()
    done = subprocess.run([ETCDUTL, "snapshot", "restore", "--from", folder, "--data-dir", server.data_dir,
                           "--initial-cluster", f"default={server.peer_url}", "--initial-advertise-peer-urls", server.peer_url,
                           "--bump-revision=0", *args], stdin=stdin, capture_output=True, text=True, check=False)
    if check:
        equal(done.returncode, 0, done.stderr)
    return server, done


@test
@quick_tier
def the_hash_at_each_revision_is_the_clusters():
    for binary in binaries():
        dice = random.Random(pick_seed(1))
        server = Server(binary=binary).start()
        client = Client(server)
        lease = dict(parse(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=500))[2]))[2]
        folder = scratch("backup")
        for _ in range(50):
            write_something(client, dice, lease)
        ctl(server, "compact", "20")
        last = backup_files.add_snapshot(folder, server)
        hashes = {}
        for part in range(3):
            for _ in range(60):
                write_something(client, dice, lease)
                revision = revision_of(client)
                hashes[revision] = hash_kv(client, revision)
            backup_files.add_changes(folder, server, last, revision)
            last = revision
            if part == 1:
                ctl(server, "compact", str(last - 10))
        client.close()
        for revision in dice.sample(sorted(hashes), 6) + [last]:
            other, done = restore(folder, "--to-revision", str(revision))
            contains(done.stdout, f"Restored revision {revision}, written by 20")
            check_db(db_path(other))
            other.start()
            client = Client(other)
            want, compacted = hashes[revision]
            if hash_kv(client, revision)[1] < compacted:
                ctl(other, "compact", str(compacted))
            equal(hash_kv(client, revision)[0], want, f"{binary}, revision {revision}")
            client.close()
            other.stop()
        server.stop()


def started(server):
    server.start()
    return server


BEGAN = backup_files.now_ms() // 1000


def seconds_ago(seconds):
    """Before the test began. (ms since 1970, the same as --to-time takes it)"""
    ms = (BEGAN - seconds) * 1000
    return ms, datetime.datetime.fromtimestamp(ms // 1000).astimezone().isoformat(" ")


def likeliest(server, seconds):
    """The times from a backup are not verified, so a restored member only offers the revision."""
    status, _, err = ctl(server, "get", "k", "--at", seconds_ago(seconds)[1], check=False)
    equal(status, 1, err)
    return int(err.rpartition("--rev=")[2])


@test
def a_time_is_found_in_the_backup_and_in_the_restored_cluster():
    server = Server().start()
    folder = scratch("times")
    first = backup_files.add_snapshot(folder, server, ms=seconds_ago(1000)[0])
    for number in range(20):
        ctl(server, "put", "k", str(number))
    records = backup_files.changes(backup_files.events(server, first, first + 20))
    for number in range(20, 0, -1):  # a revision each second, and a minute without a look behind the tenth
        second = 800 - number - (60 if number > 10 else 0)
        records.insert(number, backup_files.point(first + number, seconds_ago(second)[0]))
    backup_files.write_file(folder, first, first + 20, records, times=(seconds_ago(900)[0], seconds_ago(700)[0]))
    server.stop()
    for second, revision in (950, 0), (795, 5), (722, 18), (700, 20):
        other, done = restore(folder, "--to-time", seconds_ago(second)[1])
        equal(done.stdout, f"Restored revision {first + revision}, current at {seconds_ago(second)[1]}.\n")
    contains(restore(folder, "--to-time", seconds_ago(760)[1], check=False)[1].stderr, f"--to-revision={first + 10} ")
    equal(ctl(started(other), "get", "k", "--print-value-only")[1], "19\n")
    equal(likeliest(other, 795), first + 5)
    for _ in range(2):  # The restore has discarded what came later, which a restart does not forget.
        equal(likeliest(other, 700), first + 20)
        contains(ctl(other, "get", "k", "--at", seconds_ago(650)[1], check=False)[2], "restored from a backup")
        equal(ctl(other, "get", "k", "--at", "now", "--print-value-only")[1], "19\n")
        other.stop()
        other.start()
    other.stop()
    _, done = restore(folder, "--to-time", seconds_ago(2000)[1], check=False)
    equal(done.returncode, 1)
    contains(done.stderr, "older than")


@test
def a_short_stall_of_the_backup_is_a_gap_of_the_restored_cluster():
    server = Server().start()
    folder = scratch("stall")
    first = backup_files.add_snapshot(folder, server, ms=seconds_ago(30)[0])
    for value in "123":
        ctl(server, "put", "k", value)
    one, two, three = backup_files.changes(backup_files.events(server, first, first + 3))
    after_stall = message(f4=message(f1=seconds_ago(12)[0], f2=first + 3, f4=True))
    records = [one, backup_files.point(first + 1, seconds_ago(20)[0]), two, backup_files.point(first + 2, seconds_ago(16)[0]),
               three, after_stall]
    backup_files.write_file(folder, first, first + 3, records, times=(seconds_ago(21)[0], seconds_ago(10)[0]))
    server.stop()
    other = started(restore(folder)[0])
    equal(likeliest(other, 18), first + 1)
    contains(ctl(other, "get", "k", "--at", seconds_ago(14)[1], check=False)[2], "was down or lagging")
    other.stop()


@test
@quick_tier
def three_members_restore_the_same_folder_far_above():
    server = Server().start()
    folder = scratch("three")
    first = backup_files.add_snapshot(folder, server)
    for number in range(5):
        ctl(server, "put", f"k{number}", "v")
    backup_files.add_changes(folder, server, first, first + 5)
    server.stop()
    cluster = Cluster(3)
    members = ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)

    def restore_member(member, *args):
        return subprocess.run([ETCDUTL, "snapshot", "restore", "--from", folder, "--to-revision", str(first + 4), "--data-dir",
                               member.data_dir, "--name", member.name, "--initial-cluster", members, "--initial-advertise-peer-urls",
                               member.peer_url, "--bump-revision", "1000", "--mark-compacted", *args],
                              capture_output=True, text=True, check=False)
    one, two, three = cluster.members

    def cluster_id(*args):
        text = restore_member(one, *args).stdout
        shutil.rmtree(one.data_dir)
        return text.rpartition(".")[2]
    equal(len({cluster_id(), cluster_id()}), 2)
    equal(cluster_id("--initial-cluster-token=t"), cluster_id("--initial-cluster-token=t"))
    printed = restore_member(one).stdout.splitlines()[-1].split()
    alone = f"--initial-cluster={two.name}={two.peer_url}"
    for wrong in (alone, "--initial-cluster-token=other"):
        done = restore_member(two, *printed, wrong)
        equal((done.returncode, "another cluster" in done.stderr, os.path.exists(two.data_dir)), (1, True, False), done.stderr)
    equal((restore_member(two, alone, *printed).returncode, restore_member(three, *printed).returncode), (0, 0))
    cluster.start()
    for member in cluster.members:
        reply = json.loads(ctl(member, "get", "", "--prefix", "-w", "json")[1])
        equal((reply["count"], reply["header"]["revision"]), (4, first + 1004))
        contains(ctl(member, "get", "", "--prefix", "--rev", str(first + 4), check=False)[2], "has been compacted")
    cluster.stop()


@test
def old_files_cost_nothing():
    """A year of hourly files lies in the folder, and none of them is read: they are no files of a backup."""
    server = Server().start()
    folder = scratch("year")
    for number in range(4):
        ctl(server, "put", "k", str(number))
    for hour in range(8760):
        stamp = backup_files.stamp(backup_files.now_ms() - (8760 - hour) * 3600000)
        for name in (f"{0:012}_{stamp}.db", f"{1:012}-{1:012}_{stamp}.changes.gz"):
            with open(os.path.join(folder, name), "wb"):
                pass
    first = backup_files.add_snapshot(folder, server)
    ctl(server, "put", "k", "last")
    backup_files.add_changes(folder, server, first, first + 1)
    server.stop()
    began = time.monotonic()
    other, _ = restore(folder)
    print(f"# {time.monotonic() - began:.2f} s", flush=True)
    equal(ctl(started(other), "get", "k", "--print-value-only")[1], "last\n")
    other.stop()


@test
def leases_that_the_snapshot_lacks_are_made():
    for binary in binaries():
        server = Server().start()
        folder = scratch("leases")
        early, known, unknown = [json.loads(ctl(server, "lease", "grant", ttl, "-w", "json")[1])["ID"]
                                 for ttl in ("900", "2000", "3000")]
        ctl(server, "put", "early", "1", f"--lease={early:x}")
        first = backup_files.add_snapshot(folder, server)
        for name, lease in (("early", early), ("known", known), ("unknown", unknown)):
            ctl(server, "put", name, "2", f"--lease={lease:x}")
        # As if the last two had been granted behind the snapshot: it says 2000 and 3000 seconds.
        found = backup_files.changes(backup_files.events(server, first, first + 3))
        server.stop()
        found = [record.replace(pbtiny.varint(lease), pbtiny.varint(lease + 1)) if lease + 1 < 1 << 63 else record
                 for record, lease in zip(found, (early - 1, known, unknown))]
        backup_files.write_file(folder, first, first + 3, found + [backup_files.lease(known + 1, 400)])
        other, done = restore(folder, server=Server(binary=binary))
        contains(done.stderr, f"TTL of 1 leases was not recorded. Their keys expire after one hour, unless you run "
                              f"`etcdctl lease revoke`: {unknown + 1:016x}\n")
        other.start()
        for lease, ttl, key in ((early, 900, "early"), (known + 1, 400, "known"), (unknown + 1, 3600, "unknown")):
            said = json.loads(ctl(other, "lease", "timetolive", f"{lease:x}", "--keys", "-w", "json")[1])
            equal((said["granted-ttl"], [base64.b64decode(name).decode() for name in said["keys"]]), (ttl, [key]))
        ctl(other, "lease", "revoke", f"{known + 1:x}")
        equal(ctl(other, "get", "", "--prefix", "--keys-only")[1].split(), ["early", "unknown"])
        other.stop()


def refused(folder, *args):
    """What the restore says; it leaves nothing behind."""
    server, done = restore(folder, *args, check=False)
    equal(done.returncode, 1, done.stderr)
    equal(os.path.exists(server.data_dir), False)
    return next(line for line in done.stderr.splitlines() if line.startswith("Error: "))


@test
def damage_is_named_with_its_file_and_nothing_is_left():
    server = Server().start()
    folder = scratch("damaged")
    first = backup_files.add_snapshot(folder, server)
    for number in range(9):
        ctl(server, "put", f"k{number}", "v")
    found = backup_files.changes(backup_files.events(server, first, first + 9))
    server.stop()
    equal(refused(scratch("empty")).count("no backup snapshot"), 1)
    backup_files.write_file(folder, first, first + 3, found[:3])
    last = backup_files.write_file(folder, first + 4, first + 9, found[4:])
    contains(refused(folder), f"revisions {first + 4} to {first + 4} are missing")
    os.unlink(last)
    for records, said in ((found[:5], "out of order"), (found[4:], f"revisions {first + 4} to {first + 4} are missing"),
                          ([backup_files.change(first + 4, b"junk")], "a change is not a valid key-value pair")):
        path = backup_files.write_file(folder, first + 3, first + 4 + len(records), records)
        contains(refused(folder), f"{path}: ")
        os.unlink(path)
    path = backup_files.write_file(folder, first + 3, first + 5, found[3:5])
    with open(path, "r+b") as file:
        file.truncate(os.path.getsize(path) - 3)
    contains(refused(folder), f"{path}: the file is truncated")
    contains(refused(folder, "--to-revision", str(first + 50)), f"Error: {folder}: the requested revision is newer than the backup, which ends with revision {first + 5}")
    os.unlink(path)
    path = backup_files.write_file(folder, first + 3, first + 5, found[3:5], cluster=9)
    contains(refused(folder), f"{path}: belongs to a different cluster than the previous files")
    snapshot = [os.path.join(folder, name) for name in os.listdir(folder) if name.endswith(".db")][0]
    with open(snapshot, "r+b") as file:
        file.write(b"x")
    contains(refused(folder, "--to-revision", str(first)), f"{snapshot}: expected sha256")


@test
def the_files_may_come_through_standard_input_in_any_order():
    server = Server().start()
    folder = scratch("input")
    revisions = [backup_files.add_snapshot(folder, server)]
    for number in range(1, 7):
        ctl(server, "put", "k", str(number))
        ctl(server, "put", "large", "x" * number * 20000)
        revisions.append(revisions[-1] + 2)
        backup_files.add_changes(folder, server, *revisions[-2:])
        if number == 4:
            backup_files.add_snapshot(folder, server)
    server.stop()
    paths = [os.path.join(folder, name) for name in sorted(os.listdir(folder))]
    for order, number in ((paths, 6), (paths[::-1], 5), (paths[::2] + paths[1::2], 2)):
        joined = os.path.join(scratch("joined"), "all")
        with open(joined, "wb") as out:
            for path in order:
                with open(path, "rb") as file:
                    shutil.copyfileobj(file, out)
        with open(joined, "rb") as stdin:
            other, done = restore("-", "--to-revision", str(revisions[number]), stdin=stdin)
        contains(done.stdout, f"Restored revision {revisions[number]}, written by ")
        equal(os.listdir(other.dir), ["data"])  # and nothing of the temporary folder
        equal(ctl(started(other), "get", "k", "--print-value-only")[1], f"{number}\n")
        other.stop()
    for junk, said in ((b"{}", "*.db and *.changes.gz"), (None, "truncated")):
        with open(joined, "r+b") as file:
            file.truncate(os.path.getsize(joined) - (0 if junk else 5))
            file.seek(0, os.SEEK_END)
            file.write(junk or b"")
        with open(joined, "rb") as stdin:
            other, done = restore("-", check=False, stdin=stdin)
        equal((done.returncode, os.listdir(other.dir)), (1, []))
        with open(joined, "rb") as stdin:
            other.data_dir += "/below/"
            restore("-", check=False, stdin=stdin, server=other)
        equal(os.listdir(os.path.join(other.dir, "data")), [])
        contains(done.stderr, "Error: standard input: ")
        contains(done.stderr, said)


@test
def no_server_starts_from_a_restore_that_was_killed():
    """It would serve an empty store, as if that had been the backup."""
    for binary in binaries():
        server = Server(binary=binary)
        path = os.path.join(scratch("large"), "snapshot.db")
        os.mkfifo(path)  # The restore waits for its writer.
        process = subprocess.Popen([ETCDUTL, "snapshot", "restore", path, "--data-dir", server.data_dir], stderr=subprocess.DEVNULL)
        with open(path, "wb"):
            process.kill()
            process.wait()
        server.start(wait=False)
        equal(server.process.wait(60) != 0, True)
        server.stop()


@test
def a_running_restore_keeps_its_wal_directory_from_another():
    source, restored = Server().start(), Server()
    path, pipe, wal = (f"{restored.dir}/{name}" for name in ("snapshot.db", "pipe", "wal/"))
    ctl(source, "put", "k", "v")
    ctl(source, "snapshot", "save", path)
    source.stop()
    os.mkfifo(pipe)
    restore = [ETCDUTL, "snapshot", "restore", "--wal-dir", wal, "--data-dir"]
    with subprocess.Popen([*restore, restored.data_dir, pipe], stderr=subprocess.DEVNULL) as first, open(pipe, "wb") as feed, open(path, "rb") as saved:
        wait_until(lambda: os.path.exists(wal), "the WAL directory")
        contains(subprocess.run([*restore, f"{restored.dir}/other", path], capture_output=True, text=True, check=False).stderr, "exists")
        feed.write(saved.read())
    equal(first.returncode, 0)
    restored.flags = ["--wal-dir", wal]
    equal(ctl(restored.start(), "get", "k")[1], "k\nv\n")
    restored.stop()


@test
def a_kill_at_any_sync_leaves_a_directory_that_is_refused_or_complete():
    source, path = Server().start(), os.path.join(scratch("saved"), "snapshot.db")
    ctl(source, "put", "k", "v")
    ctl(source, "snapshot", "save", path)
    source.stop()
    commands = ((["snapshot", "restore", path, "--data-dir"], "--wal-dir"),
                (["backup", "--with-v3", "--data-dir", source.data_dir, "--backup-dir"], "--backup-wal-dir"))
    for (command, wal_flag), is_split, binary in itertools.product(commands, (False, True), binaries() if IS_LONG else [ETCD]):
        for nth in itertools.count(1, 1 if IS_LONG else 8):
            server = Server(binary=binary, data_dir=scratch("existing") if is_split else None)
            wal = f"{server.dir}/wal"
            server.flags = ["--force-new-cluster"] + ["--wal-dir", wal] * is_split
            done = subprocess.run([ETCDUTL, *command, server.data_dir, *[wal_flag, wal] * is_split], capture_output=True, check=False,
                                  env=os.environ | {"LD_PRELOAD": shim(), "BADFS": f"fsync:/:{nth}:0"})
            assert done.returncode in (0, -signal.SIGKILL), done.stderr
            try:
                server.start(wait=False).wait_healthy()
            except AssertionError:
                assert binary != ETCD or (done.returncode != 0 and "did not complete" in server.logged()), server.logged()
            else:
                equal(ctl(server, "get", "k")[1], "k\nv\n", f"{command[0]}, killed at fsync {nth}")
            server.kill()
            shutil.rmtree(server.dir)
            if done.returncode == 0:
                break


@test
def no_signal_leaves_the_files_of_standard_input():
    server = Server().start()
    ctl(server, "put", "k", stdin="x" * 1_200_000)  # more than one read
    folder = scratch("backup")
    backup_files.add_snapshot(folder, server)
    server.stop()
    for signum in (signal.SIGTERM, signal.SIGKILL):
        parent = Path(scratch("parent"))
        with subprocess.Popen([ETCDUTL, "snapshot", "restore", "--from", "-", "--data-dir", parent / "data"],
                              stdin=subprocess.PIPE, start_new_session=True) as process:
            process.stdin.write(next(Path(folder).glob("*.db")).read_bytes())
            process.stdin.flush()
            wait_until(lambda: list(parent.glob("*/*")), "a copy of the input")
            os.killpg(process.pid, signum)
            equal(process.wait(), -signum)
        wait_until(lambda: not os.listdir(parent), "the deletion of the copy")


def restore_file(server, path, *args, data=None):
    return subprocess.run([ETCDUTL, "snapshot", "restore", path, "--data-dir", server.data_dir, "--initial-cluster",
                           f"default={server.peer_url}", "--initial-advertise-peer-urls", server.peer_url, *args],
                          input=data, capture_output=True, check=False)


@test
def a_snapshot_may_be_a_pipe_and_other_input_is_named():
    server = Server().start()
    ctl(server, "put", "k", stdin="x" * 1_200_000)  # more than one read
    path = os.path.join(scratch("snapshot"), "s.db")
    ctl(server, "snapshot", "save", path)
    server.stop()
    whole = Path(path).read_bytes()
    for data, args in ((whole, ()), (gzip.compress(whole), ()), (whole, ("--skip-hash-check",)), (whole[:-32], ("--skip-hash-check",))):
        other = Server()
        equal(restore_file(other, "/dev/stdin", "--bump-revision=0", *args, data=data).returncode, 0)
        equal(rows(db_path(other), "key"), rows(db_path(server), "key"))
    cuts = [random.Random(pick_seed()).randrange(100, len(whole) - 32), 40, 4096, 8192 + 32, 1 << 20, len(whole) - 33]
    foreign = whole[:-32].replace(b"key", b"kez")
    other = Server()
    for data, said in ((b"", "is empty"), (gzip.compress(whole)[:-9], "is truncated"), (lzma.compress(whole, preset=0), "with xz"),
                       (b"<html>" * 1000, "not an etcd snapshot"), (bytes(8192), "not an etcd snapshot"),
                       (foreign, "not an etcd snapshot"), *((whole[:cut], "is truncated") for cut in cuts)):
        Path(path).write_bytes(data)
        for source, args in ((path, ()), (path, ("--skip-hash-check",)), ("/dev/stdin", ("--skip-hash-check",))):
            done = restore_file(other, source, *args, data=data)
            equal((done.returncode, os.path.exists(other.data_dir)), (1, False), f"{said} {len(data)} {source} {args}")
            contains(done.stderr.decode().splitlines()[-1], said)
        if data is not foreign:
            contains(subprocess.run([ETCDUTL, "snapshot", "status", path], capture_output=True, text=True, check=False).stderr, said)
    contains(restore_file(other, "/dev/stdin", data=whole[:-1]).stderr.decode(), "is truncated")


@test
def the_alarm_of_a_former_member_is_reported_and_disarmed():
    server = Server(flags=["--initial-cluster-token=former"]).start()
    client = Client(server)
    former = dict(parse(dict(parse(client.maintenance("Status")[2]))[1]))[2]
    equal(client.maintenance("Alarm", message(f1=1, f2=former, f3=1))[0], "OK")  # activate NOSPACE
    client.close()
    path = os.path.join(scratch("snapshot"), "s.db")
    ctl(server, "snapshot", "save", path)
    server.stop()
    other = Server(flags=["--nospace-disarm-threshold-percent=80"])
    contains(restore_file(other, path).stderr.decode(), f"NOSPACE of member {former:x}")
    equal(len(rows(db_path(other), "alarm")), 1, "a member that upstream restores keeps the alarm, so all must")
    ctl(started(other), "put", "k", "v")
    other.stop()


@test
def a_wrong_command_line_is_refused():
    for args, said in (((), "snapshot restore requires exactly one argument"),
                       (("a.db", "--from", "b"), "--from, not both"),
                       (("a.db", "--to-revision", "5"), "need --from"),
                       (("--from", "b", "--restore-id", "1.1.0.0.0.1.1"), "--restore-id needs"),
                       (("--from", "b", "--timeline=0", "--to-revision=5", "--restore-id", "1.1.0"), "invalid --restore-id"),
                       (("--from", "b", "--to-revision", "5", "--to-time", "1h"),
                        "--to-time, not both"),
                       (("--from", "b", "--to-revision", "-5"),
                        "--to-time, not both")):
        done = subprocess.run([ETCDUTL, "snapshot", "restore", *args], capture_output=True, text=True, check=False)
        equal(done.returncode, 128, done.stderr)
        contains(done.stderr, said)


run()
