"""`etcdctl backup run` as a process, and the files that it writes, read without its code."""
import datetime
import errno
import functools
import glob
import gzip
import json
import os
import signal
import subprocess
import time

from compiler import c_compiler
from datadir import db_path, rows
from harness import BUILD, ETCDCTL, ROOT, ctl, official, scratch
from pbtiny import parse

WAIT_SECONDS = 60
# This interval also sets the pace of the service's polls, retries and reports.
FAST = "--flush-interval=50ms"


@functools.cache
def clock_library():
    out = os.path.join(scratch("clock"), "clock_offset.so")
    subprocess.run([*c_compiler(), "-shared", "-fPIC", "-D_GNU_SOURCE", "-o", out, f"{ROOT}/test/clock_offset.c"], check=True)
    return out


class Clock:
    """The wall clock of the programs that run with `env`."""

    def __init__(self):
        self.offset = 0
        self.link = os.path.join(scratch("clock"), "offset")
        self.env = {"LD_PRELOAD": clock_library(), "CLOCK_OFFSET": self.link}

    def set(self, offset):
        os.symlink(str(offset), self.link + ".new")
        os.replace(self.link + ".new", self.link)
        self.offset = offset

    def now(self):
        return time.time() + self.offset


def seconds_of(point):
    """The time of a point in status.json, in seconds since 1970."""
    return datetime.datetime.fromisoformat(point["time"]).timestamp()


def read_status(folder):
    """The contents of status.json, or None."""
    try:
        with open(f"{folder}/status.json", encoding="utf-8") as file:
            return json.load(file)
    except FileNotFoundError:
        return None


def backup_ctl(*args, check=True, env=None):
    """Runs `etcdctl backup` without a server; returns (status, stdout, stderr)."""
    done = subprocess.run([ETCDCTL, "backup", *args], capture_output=True, text=True, timeout=2 * WAIT_SECONDS, check=False,
                          env=dict(os.environ, **(env or {})))
    assert not check or done.returncode == 0, f"{args}: {done.stdout}{done.stderr}"
    return done.returncode, done.stdout, done.stderr


def spans(folder):
    """[(timeline, first revision, last revision)] from `backup list`."""
    return [(span["timeline"], span["from"]["revision"], span["to"]["revision"])
            for span in json.loads(backup_ctl("list", folder, "-w", "json")[1])["spans"]]


def restore_into(server, source, *args, stdin=None):
    """Restores a backup to a new data directory of a stopped server; returns the finished process. Unless `args`
    say otherwise, it keeps the revision and the history, which makes the restore hardest to notice."""
    server.data_dir = os.path.join(scratch("restored"), "data")
    return subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", "--from", source, "--data-dir", server.data_dir,
                           "--initial-cluster", f"default={server.peer_url}", "--initial-advertise-peer-urls", server.peer_url,
                           "--bump-revision=0", *args], stdin=stdin, capture_output=True, text=True, timeout=2 * WAIT_SECONDS, check=False)


def keep_ids(server, token="etcd-cluster"):
    """Gives a restored data directory the IDs of a bootstrap with that token, as upstream's restore does.
    The cluster ID then does not reveal the restore to the backup service."""
    database, server.data_dir = db_path(server), server.data_dir + "-same-ids"
    subprocess.run([f"{official('3.7')}/etcdutl", "snapshot", "restore", database, "--skip-hash-check", "--data-dir", server.data_dir,
                    "--initial-cluster", f"default={server.peer_url}", "--initial-advertise-peer-urls", server.peer_url,
                    "--initial-cluster-token", token], capture_output=True, timeout=2 * WAIT_SECONDS, check=True)


def fill_up(point):
    """Fills a file system, including the blocks that are reserved for root. Returns the path of the filler."""
    path = os.path.join(point, "filler")
    with open(path, "wb", buffering=0) as file:
        try:
            while True:
                os.posix_fallocate(file.fileno(), os.path.getsize(path), 4096)
        except OSError as error:
            assert error.errno == errno.ENOSPC, error
    return path


def flip_byte(path, position):
    """Corrupts a file, but not its hard links. `position` is a fraction of its size."""
    with open(path, "rb") as file:
        data = bytearray(file.read())
    data[int(position * len(data))] ^= 0x55
    with open(path + ".new", "wb") as file:
        file.write(data)
    os.replace(path + ".new", path)


class Backup:
    """One service that writes to a folder of its own, or to the given one."""

    def __init__(self, endpoints, *flags, folder=None, env=None):
        self.folder = folder or scratch("backup")
        self.endpoints = endpoints
        self.flags = flags
        self.env = env or {}
        self.log = self.folder + ".log"
        self.process = None

    def start(self):
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [ETCDCTL, "--endpoints", self.endpoints, "backup", "run", "--to", self.folder, FAST, *self.flags],
                stdout=log, stderr=log, env=dict(environment, **self.env))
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
            time.sleep(0.03)

    def wait_current(self, what="covered", now=time.time):
        """Waits until the directory, or with "uploaded" its copy, has every write so far. Returns status.json."""
        since, found = now(), [None]

        def is_current():
            found[0] = status = read_status(self.folder)
            if status is None or what not in status or status[what]["revision"] < status["covered"]["revision"]:
                return False
            # A time in the future is from before the clock was set back.
            return all(since < seconds_of(status[name]) <= now() for name in ("covered", what))
        self.wait(is_current)
        return found[0]

    def snapshots(self):
        return sorted(glob.glob(f"{self.folder}/*.db") + glob.glob(f"{self.folder}/*.db.gz"))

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
