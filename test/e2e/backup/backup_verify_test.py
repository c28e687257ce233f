"""`etcdctl backup verify`: a good backup passes, and each thing that is wrong is named."""
import glob
import gzip
import json
import os
import random
import subprocess

from harness import ETCD, ETCDCTL, Server, binaries, contains, ctl, equal, if_official, pick_seed, run, scratch, test, wait_until
import backup_files
from backups import Backup, read_status, spans
from pbtiny import Client


def verify(folder, *args, server=None):
    """(status, what it printed); nothing is left in the temporary folder."""
    temporary = scratch("temporary")
    endpoints = ["--endpoints", server.url] if server else []
    done = subprocess.run([ETCDCTL, *endpoints, "backup", "verify", folder, *args], capture_output=True, text=True,
                          env=dict(os.environ, TMPDIR=temporary), check=False)
    equal(os.listdir(temporary), [])
    return done.returncode, done.stdout + done.stderr


def filled(server, parts=4):
    """A folder with a snapshot, so many change files with a hash each, and another snapshot in between."""
    dice = random.Random(pick_seed(3))
    folder = scratch("backup")
    client = Client(server)
    last = backup_files.add_snapshot(folder, server)
    for part in range(parts):
        for _ in range(30):
            backup_files.write_something(client, dice, 0)
        revision = backup_files.revision_of(client)
        value, compacted = backup_files.hash_kv(client, revision)
        backup_files.add_changes(folder, server, last, revision, [backup_files.kv_hash(revision, compacted, value)])
        last = revision
        if part == 1:
            ctl(server, "compact", str(last - 20))
            backup_files.add_snapshot(folder, server)
    client.close()
    return folder, last


@test
def a_good_backup_passes():
    for binary in binaries():
        server = Server(binary=binary).start()
        folder, last = filled(server)
        equal(verify(folder), (0, "intact files: 6; hashes equal to the cluster's: 4\n"))
        ctl(server, "put", "after", "the backup")
        ctl(server, "compact", str(last - 1))
        equal(verify(folder, "--cluster", server=server), (0, "intact files: 6; hashes equal to the cluster's: 5\n"))
        ctl(server, "compact", str(last + 1))
        status, said = verify(folder, "--cluster", server=server)
        equal(status, 1)
        contains(said, f"hash of revision {last}: ")
        server.stop()


@test
def both_hashes_of_a_store_without_live_keys_match():
    """HashKV at a compaction's revision returns the hash that the compaction has computed, by another rule."""
    for binary in (ETCD, *if_official("3.7")):
        server, folder = Server(binary=binary).start(), scratch("backup")
        client = Client(server)
        for command in ("put a 1", "put b 1", "compact 3 --physical"):
            ctl(server, *command.split())
        first = backup_files.add_snapshot(folder, server)
        for command in ("put c 1", "del a d"):
            ctl(server, *command.split())
        last = backup_files.revision_of(client)
        before = backup_files.hash_kv(client, last)
        backup_files.add_changes(folder, server, first, last, [backup_files.kv_hash(last, before[1], before[0])])
        ctl(server, "compact", str(last), "--physical")
        ctl(server, "put", "x", "1")
        wait_until(lambda one=client, at=last, old=first: backup_files.hash_kv(one, at)[1] == old, "the compaction's hash")
        assert backup_files.hash_kv(client, last) != before
        equal(verify(folder, "--cluster", server=server), (0, "intact files: 2; hashes equal to the cluster's: 2\n"))
        client.close()
        server.stop()


@test
def changes_that_the_service_has_yet_to_store_are_not_missing():
    server = Server().start()
    folder, last = filled(server, parts=1)
    for value in "abc":
        ctl(server, "put", "k", value)
    backup_files.add_snapshot(folder, server)
    for covered, wanted, text in (last, 0, "are not recorded yet"), (last + 1, 1, "are missing"):
        point = {"revision": covered, "time": "2020-01-01T00:00:00.000Z"}
        with open(f"{folder}/status.json", "w", encoding="ascii") as file:
            json.dump({"cluster_id": "1", "covered": point, "snapshot": {**point, "revision": last + 3},
                       "sent": point, "unsent": 0, "troubles": []}, file)
        status, said = verify(folder)
        equal(status, wanted, said)
        contains(said, f"revisions {last + 1} to {last + 2} {text}")
    server.stop()


@test
def lost_oldest_changes_are_told_from_expired_ones():
    server = Server().start()
    for flag in "--keep=1ms", "--max-size=1kB":
        with Backup(server.url) as backup:
            first = backup.wait_current()["covered"]["revision"]
            for value in "abc":
                ctl(server, "put", "k", value)
            backup.wait_current()
            ctl(server, "role", "add", f"role{first}")  # This causes a snapshot.
            backup.wait(lambda: read_status(backup.folder)["snapshot"]["revision"], first + 3)
            equal(backup.stop(), 0)
        changes = glob.glob(f"{backup.folder}/*.changes.gz")
        for path in changes:
            os.rename(path, path + ".bak")
        equal(verify(backup.folder), (1, f"revisions {first + 1} to {first + 2} are missing\n"))
        for path in changes:
            os.rename(path + ".bak", path)
        with Backup(server.url, flag, folder=backup.folder) as backup:
            backup.wait(lambda: glob.glob(f"{backup.folder}/*.changes.gz"), [])
            equal(len(spans(backup.folder)), 2)
            equal(verify(backup.folder)[0], 0)
    server.stop()


@test
def every_hash_inside_a_file_is_compared():
    server, folder = Server().start(), scratch("backup")
    first = backup_files.add_snapshot(folder, server)
    client, records = Client(server), []
    for revision in range(first + 1, first + 5):
        ctl(server, "put", "k", str(revision))
        value, compacted = backup_files.hash_kv(client, revision)
        records += backup_files.changes(backup_files.events(server, revision - 1, revision))
        records.append(backup_files.kv_hash(revision, compacted, value ^ (revision == first + 2)))
    path = backup_files.write_file(folder, first, first + 4, records)
    status, said = verify(folder)
    equal((status, len(said.splitlines())), (1, 1))
    contains(said, f"revision {first + 2} does not match the cluster's history")

    os.unlink(path)
    path = backup_files.write_file(folder, first, first + 4, records[:2] + records[4:5] + records[2:3])
    contains(verify(folder)[1], "a change is out of order")
    os.unlink(path)
    path = backup_files.write_file(folder, first, first + 3, records[:6:2])
    os.rename(path, path.replace(f"-{first + 3:012}_", f"-{first + 2:012}_"))
    contains(verify(folder)[1], "the file name does not match its contents")
    client.close()
    server.stop()


@test
def a_damaged_second_copy_of_a_file_is_named():
    server = Server().start()
    with Backup(server.url) as backup:
        first, folder = backup.wait_current()["covered"]["revision"], backup.folder
        ctl(server, "put", "k", "v")
        backup.wait_current()
        ctl(server, "role", "add", "role")  # This causes a snapshot.
        backup.wait(lambda: read_status(folder)["snapshot"]["revision"], first + 1)
        equal(backup.stop(), 0)
    paths = glob.glob(f"{folder}/0*")
    equal(len(paths), 3)
    for path in paths:
        copy = path + ".gz" if path.endswith(".db") else path.replace("/000", "/00")
        with open(path, "rb") as file, open(copy, "wb") as damaged:
            damaged.write((gzip.compress(file.read()) if path.endswith(".db") else file.read())[:-9])
        status, said = verify(folder)
        equal(status, 1, said)
        contains(said, f"{copy}: ")
        os.unlink(copy)
    server.stop()


@test
def what_is_wrong_is_named():
    server = Server().start()
    folder, last = filled(server, parts=3)
    names = sorted(name for name in os.listdir(folder) if name.endswith(".gz"))
    other = Server().start()
    ctl(other, "put", "k", "v")
    value = backup_files.hash_kv(Client(other), 2)[0]
    found = backup_files.changes(backup_files.events(server, last - 1, last))
    wrong = backup_files.write_file(folder, last - 1, last, found + [backup_files.kv_hash(last, 0, value)])
    status, said = verify(folder)
    equal((status, len(said.splitlines())), (1, 1))
    contains(said, f"revision {last} does not match the cluster's history: HashKV is ")
    os.unlink(wrong)

    os.rename(os.path.join(folder, names[0]), os.path.join(folder, "aside"))
    equal(verify(folder)[0], 0)  # Without a ledger, they count as expired.
    os.rename(os.path.join(folder, "aside"), os.path.join(folder, names[0]))
    middle = os.path.join(folder, names[1])
    os.rename(middle, os.path.join(folder, "aside"))
    first, until = (int(part) for part in names[1].split("_")[0].split("-"))
    equal(verify(folder), (1, f"revisions {first} to {until - 1} are missing\n"))  # a snapshot follows
    os.rename(os.path.join(folder, "aside"), middle)

    impossible = backup_files.write_file(folder, last, last + 1, [backup_files.change(last + 1, b"", is_delete=True)])
    equal(verify(folder), (1, f"{impossible}: a change is not a valid key-value pair\n"))
    os.unlink(impossible)

    snapshot = os.path.join(folder, next(name for name in sorted(os.listdir(folder)) if name.endswith(".db")))
    for path, said in ((middle, "not a change file"), (snapshot, "snapshot is corrupt")):
        with open(path, "r+b") as file:
            file.seek(os.path.getsize(path) // 2)
            byte = file.read(1)
            file.seek(-1, os.SEEK_CUR)
            file.write(bytes([byte[0] ^ 1]))
        contains(next(line for line in verify(folder)[1].splitlines() if f"{path}: " in line), said)
    equal(len(verify(folder)[1].splitlines()), 2)
    equal(verify(scratch("empty"))[0], 1)
    server.stop()
    other.stop()


run()
