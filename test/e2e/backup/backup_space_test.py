"""Compressed snapshots with every reader, and the size budget on a real volume. years_test.c has the rules."""
import glob
import gzip
import json
import os
import subprocess
from pathlib import Path

from harness import BUILD, Server, contains, ctl, equal, run, scratch, test
from backups import Backup, backup_ctl, read_status, restore_into
from mounts import mounted

KEYS = 25  # A scan of that many values needs several transactions.


def filled_server():
    server = Server().start()
    for number in range(KEYS):
        ctl(server, "put", f"key{number}", os.urandom(50_000).hex())
    return server


def utl(*args):
    temporary = scratch("tmp")
    output = subprocess.check_output([f"{BUILD}/etcdutl", *args], text=True, env=dict(os.environ, TMPDIR=temporary))
    equal(os.listdir(temporary), [])
    return output


def expect_keys(server, wanted):
    assert ctl(server.start(), "get", "", "--prefix")[1] == wanted
    server.stop()


@test
def every_reader_accepts_a_compressed_snapshot():
    server = filled_server()
    at_snapshot = ctl(server, "get", "", "--prefix")[1]
    backup = Backup(server.url, "--compress")
    for value in "12":
        with backup:
            backup.wait_current()
            ctl(server, "put", "later", value)
            backup.wait_current()
            equal(backup.stop(), 0)
    latest = ctl(server, "get", "", "--prefix")[1]
    snapshot, = map(Path, backup.snapshots())
    plain = Path(scratch("plain"), "snapshot.db")
    content, own = subprocess.check_output(["gzip", "-dc", snapshot]), snapshot.read_bytes()
    assert len(own) < 0.6 * len(content)
    for data in (own, gzip.compress(content, 1)):
        snapshot.write_bytes(data)
        plain.write_bytes(content)
        backup_ctl("status", backup.folder)
        ctl(server, "backup", "verify", "--cluster", backup.folder)
        assert ctl(server, "get", "", "--prefix", "--backup", backup.folder)[1] == latest
        for command in (["snapshot", "status"], ["hashkv"]):
            equal(utl(*command, snapshot), utl(*command, plain))
        expect_keys(Server(flags=[f"--restore-from={snapshot}"]), at_snapshot)
        restored = Server()
        with subprocess.Popen(["cat", *sorted(glob.glob(f"{backup.folder}/*.gz"))], stdout=subprocess.PIPE) as cat:
            done = restore_into(restored, "-", stdin=cat.stdout)
        equal(done.returncode, 0, done.stderr)
        expect_keys(restored, latest)
    snapshot.write_bytes(own[:-1])
    for command in ("status", "verify"):
        status, out, err = backup_ctl(command, backup.folder, check=False)
        equal(status, 1)
        contains(out + err, "truncated")
    server.stop()


@test
def with_a_budget_the_backup_records_more_than_its_volume_holds():
    server = filled_server()
    with Backup(server.url, "--max-size=1GB", "--snapshot-interval=100ms", folder=mounted(24 << 20, "tmpfs") + "/backup") as backup:
        backup.wait_current()
        for number in range(12):
            ctl(server, "role", "add", f"role{number}")  # No other file can reproduce the next snapshot.
            revision = json.loads(ctl(server, "put", "k", "v", "-w", "json")[1])["header"]["revision"]
            backup.wait(lambda: read_status(backup.folder)["snapshot"]["revision"], revision)
        backup.wait_current()
        equal(backup.stop(), 0)
    contains(backup.said(), "deleted old restore points")
    contains(backup_ctl("list", backup.folder)[2], "Space is short now")
    space = json.loads(backup_ctl("list", backup.folder, "-w", "json")[1])["space"]
    assert 10e6 < space["size"] < space["capacity"] < 50e6 < space["needed"], space
    ctl(server, "backup", "verify", "--cluster", backup.folder)
    server.stop()


@test
def list_and_status_announce_the_daily_points_that_will_go():
    server = Server().start()
    with Backup(server.url) as backup:
        backup.wait_current()
        equal(backup.stop(), 0)
    snapshot, = map(Path, backup.snapshots())
    revision, _, timeline = snapshot.name.split("_")
    days = [f"{revision}_2020-01-{day:02}T000000Z_{timeline}" for day in range(1, 11)]
    for name in days:
        os.link(snapshot, snapshot.with_name(name))
    with Backup(server.url, "--max-size=1kB", folder=backup.folder) as backup:
        backup.wait(lambda: "will be deleted for lack of space" in backup.said())
        equal(backup.stop(), 0)
    listed = json.loads(backup_ctl("list", backup.folder, "-w", "json")[1])
    equal(listed["announced"], [{"snapshot": name, "seconds_left": 73 * 3600} for name in days[:2]])
    equal(listed["next_to_go"], days[0])
    contains(backup_ctl("list", backup.folder)[2], f"in 73 h at the earliest: {days[1]}")
    status, _, error = backup_ctl("status", backup.folder, check=False)
    equal(status, 1)
    contains(error, "2 of its daily snapshots will be deleted")
    server.stop()


run()
