"""`etcdctl backup run` as a process, and the files that it writes, read without its code."""
import glob
import gzip
import os
import signal
import subprocess
import time

from datadir import rows
from harness import ETCDCTL, ctl, scratch
from pbtiny import parse

WAIT_SECONDS = 20


class Backup:
    """One service that writes to a folder of its own, or to the given one."""

    def __init__(self, endpoints, *flags, folder=None):
        self.folder = folder or scratch("backup")
        self.endpoints = endpoints
        self.flags = flags
        self.log = self.folder + ".log"
        self.process = None

    def start(self):
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [ETCDCTL, "--endpoints", self.endpoints, "backup", "run", "--to", self.folder, *self.flags],
                stdout=log, stderr=log, env=environment)
        return self

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.stop(signal.SIGKILL)

    def stop(self, signum=signal.SIGTERM):
        if self.process.poll() is None:
            self.process.send_signal(signum)
        return self.process.wait(WAIT_SECONDS)

    def said(self):
        with open(self.log, encoding="utf-8") as log:
            return log.read()

    def wait(self, what, wanted=True, seconds=WAIT_SECONDS):
        """Until what() gives that."""
        end = time.monotonic() + seconds
        while (got := what()) != wanted:
            if time.monotonic() > end:
                raise AssertionError(f"got:  {got!r:.500}\nwant: {wanted!r:.500}\n{self.said()[-3000:]}")
            time.sleep(0.02)

    def snapshots(self):
        return sorted(glob.glob(f"{self.folder}/*.db"))

    def change_files(self):
        return sorted(glob.glob(f"{self.folder}/*.changes.gz"))

    def read_change_files(self, read):
        """read(paths). A running service merges files, so one that was listed may be gone: then they are listed again."""
        while True:
            paths = self.change_files()
            try:
                return read(paths)
            except FileNotFoundError:
                assert self.change_files() != paths

    def last(self):
        """The newest revision in a file."""
        return max((int(os.path.basename(path).partition("_")[0].rpartition("-")[2])
                    for path in self.snapshots() + self.change_files()), default=0)


def records(path):
    """Each record of a change file as {number of its kind: its fields}."""
    with gzip.open(path, "rb") as file:
        data = file.read()
    at, found = 0, []
    while at < len(data):
        size = shift = 0
        while True:
            byte = data[at]
            size |= (byte & 0x7F) << shift
            shift, at = shift + 7, at + 1
            if byte < 0x80:
                break
        found.append({number: dict(parse(value)) for number, value in parse(data[at:at + size])})
        at += size
    return found


BEGIN, END, CHANGE, POINT, LEASE, HASH = range(1, 7)


def changes(paths):
    """{key of the row: row} as in etcd's bucket `key`. Each file must be whole."""
    found = {}
    for path in paths:
        inside, count = False, 0
        for record in records(path):
            ((kind, fields),) = record.items()
            assert inside != (kind == BEGIN), f"{path}: {record}"
            if kind == BEGIN:
                inside, count = True, 0
            elif kind == CHANGE:
                count += 1
                key = fields[1].to_bytes(8, "big") + b"_" + fields.get(2, 0).to_bytes(8, "big")
                found[key + (b"t" if fields.get(3) else b"")] = fields[4]
            elif kind == END:
                assert fields.get(3, 0) == count, f"{path}: {count} changes, not {fields}"
                inside = False
        assert not inside, path
    return found


def check_complete(backup, server):
    """With a snapshot of the server, taken now: the change files have exactly its rows behind the backup's first
    snapshot, up to the newest one. The server must not have compacted them."""
    path = os.path.join(scratch("snapshot"), "db")
    ctl(server, "snapshot", "save", path)
    there = rows(path, "key")
    begin = min(int(os.path.basename(name).partition("_")[0]) for name in backup.snapshots())
    wanted = {key: row for key, row in there.items() if int.from_bytes(key[:8], "big") > begin}
    got = {key: row for key, row in backup.read_change_files(changes).items() if int.from_bytes(key[:8], "big") > begin}
    missing = sorted(int.from_bytes(key[:8], "big") for key in wanted.keys() - got.keys())
    assert not missing, f"missing revisions: {missing[:10]}, {len(missing)} in all\n{backup.said()[-3000:]}"
    assert got == wanted, f"{len(got)} rows, not {len(wanted)}"
    return len(wanted)
