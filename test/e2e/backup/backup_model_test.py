"""A seeded model test of continuous backup, with real processes.

Each step changes the cluster, the service, its files, its uploads or its clock. The test keeps its own record of every
state that the cluster has had, and checks the directory and the off-site copy against it:

1. A restore yields a state that the cluster really had, and a state that was once covered stays restorable.
2. If `verify` or `status` succeeds, a restore works. The service repairs a broken chain.
3. The off-site copy has what the service reports as uploaded, and eventually everything.
4. A time selects the state of that time, and a wrong clock expires nothing.
5. Without --timeline, a restore never yields the data of a cluster that was bootstrapped in place of another.

The second model restores three hosts, always with the same token, and checks that:

6. A restore needs --timeline exactly if guarantee 5 requires that.
7. The printed arguments give another host the same data and cluster, even after the backup has moved on.
8. An old member, or one that was restored to another point, neither joins nor serves.

ETCDC_SEED=N runs one seed, and ETCDC_SEEDS=FIRST-LAST a range. The seed also selects the server.
"""
import collections
import contextlib
import fcntl
import functools
import glob
import gzip
import os
import random
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
import traceback
import zlib
from concurrent import futures
from pathlib import Path

from harness import BUILD, ETCD, IS_SHORT, Server, contains, ctl, equal, if_official, pick_seed, run, scratch, test
from backups import (Backup, Clock, backup_ctl, clock_library, flip_byte, keep_ids, read_status, restore_into,
                     seconds_of, spans)
from cluster import Cluster, same_state
from datadir import db_path, first, long_form, must, note, rows
from pbtiny import Client, delete_request, message, op, parse, put_request, range_request, txn_request

CI_SEEDS = (1, 8) if IS_SHORT else (1, 2, 8, 9, 22)  # 8 and 9 use upstream servers
STEPS = 8
HOSTS_CI_SEEDS = (1,) if IS_SHORT else (1, 2, 3)
CHOOSE = "choose the one to restore with --timeline"
PARALLEL = 5
KEYS = (b"a", b"b", b"c")
VALUES = (b"0", b"1")
BUMP = 1000
HOUR = 3600
# The offsets are further apart than a seed runs, so each reading of the clock occurs only once.
OFFSETS = (0, HOUR, -HOUR, 72 * HOUR, 8760 * HOUR, 17520 * HOUR, -8760 * HOUR)
MAX_AGE = HOUR // 2

# `keys` is a sorted tuple of encoded KeyValue messages.
State = collections.namedtuple("State", "revision keys")
# The backup must be able to restore `state` by its revision and, unless `time` is None, by that time.
Promise = collections.namedtuple("Promise", "timeline state time")
# `state` is None if the restore failed.
Restored = collections.namedtuple("Restored", "state users output")


@functools.cache
def binary_for(kind):
    version = {8: "3.5", 9: "3.7"}.get(kind)
    return (if_official(version) + [ETCD])[0] if version else ETCD


def read_database(path, revision):
    live = {}
    for name, row in sorted(rows(path, "key").items()):
        assert int.from_bytes(name[:8], "big") <= revision, f"{path} has a row after revision {revision}"
        if name.endswith(b"t"):
            live.pop(first(row, 1), None)
        elif row:  # a revision bump adds an empty row
            live[first(row, 1)] = row
    attached = {first(row, 6) for row in live.values()} - {0}
    if attached:
        equal(attached - {int.from_bytes(name, "big") for name in rows(path, "lease")}, set(), "keys without their lease")
    return State(revision, tuple(sorted(live.values())))


def corrupt_contents(path, position):
    """A merged file has several gzip headers, and no reader uses or checks their timestamps and system codes."""
    if not path.endswith(".gz"):
        flip_byte(path, position)
        return
    original = gzip.decompress(Path(path).read_bytes())
    with contextlib.suppress(OSError, EOFError, zlib.error):
        while gzip.decompress(Path(path).read_bytes()) == original:
            flip_byte(path, position)
            position += 1 / os.path.getsize(path)


class Source:
    """One member, and the record of all its states."""

    def __init__(self, binary, dice):
        self.dice = dice
        self.server = Server(binary=binary)
        self.token = "first"
        self.family = 0  # A bootstrap starts a family of histories, and a restore continues one. Values end with it.
        self.client = None
        self.had = set()
        self.recent = []  # the states since the service last caught up, in the current history
        self.state = None

    def start(self):
        self.server.flags = ["--initial-cluster-token", self.token, "--heartbeat-interval=20", "--election-timeout=100"]
        self.server.start()
        self.client = Client(self.server)
        self.observe()

    def kill(self):
        if self.client is not None:
            self.client.close()
        self.server.kill()

    def call(self, method, request=b""):
        return must(self.client.call(f"/etcdserverpb.{method}", request), method)

    def observe(self):
        reply = self.call("KV/Range", range_request(key=b"\0", end=b"\0"))
        self.state = State(first(first(reply, 1), 3), tuple(sorted(value for number, value in parse(reply) if number == 2)))
        self.had.add(self.state)
        self.recent.append(self.state)

    def write(self):
        dice = self.dice
        key, other = dice.sample(KEYS, 2)
        value, lease, kind = b"%s/%d" % (dice.choice(VALUES), self.family), dice.randint(1, 2), dice.randrange(10)
        if kind < 4:
            self.call("KV/Put", put_request(key, value))
        elif kind < 6:
            self.call("KV/DeleteRange", delete_request(key, b"z" if kind == 5 else b""))
        elif kind < 8:
            second = op(put=put_request(other, value)) if kind == 6 else op(delete=delete_request(other))
            self.call("KV/Txn", txn_request(success=[op(put=put_request(key, value)), second]))
        else:
            code, why, _ = self.client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=10 * HOUR, f2=lease))
            assert code == "OK" or "already exists" in why, why
            if kind == 8:
                self.call("KV/Put", put_request(key, value, lease=lease))
            else:
                self.call("Lease/LeaseRevoke", message(f1=lease))
        self.observe()

    def put(self):
        """Makes a revision, the same way in every history."""
        self.call("KV/Put", put_request(KEYS[0], b"%s/%d" % (VALUES[0], self.family)))
        self.observe()

    def compact_revision(self):
        compacted = first(self.call("Maintenance/HashKV"), 3)
        return 0 if compacted >= 1 << 63 else compacted

    def users(self):
        return sorted(value for number, value in parse(self.call("Auth/UserList")) if number == 2)

    def change_users(self):
        """The service compares only the auth revision, so equal revisions must mean equal users in all histories."""
        users = self.users()
        if len(users) > 1:
            self.call("Auth/UserDelete", message(f1=users[0]))
        else:
            name = f"user{max(first(self.call('Auth/AuthStatus'), 3), 1):03}"
            self.call("Auth/UserAdd", message(f1=name, f3=message(f1=True)))


def only_requires_timeline(findings):
    """Returns true if the one problem that `verify` has found is that a restore needs --timeline."""
    return len(findings.splitlines()) == 1 and CHOOSE in findings


class Copy:
    """What the model knows about the directory or the off-site copy."""

    def __init__(self, path):
        self.path = path
        self.promises = []
        self.may_have_gaps = False
        self.corrupt = {}  # file name: contents

    def corrupt_files(self, path):
        """A new snapshot of the same revision and second replaces a corrupt one, so the name is not enough."""
        return {name for name in self.corrupt.keys() & os.listdir(path) if Path(path, name).read_bytes() == self.corrupt[name]}


class Model:
    def __init__(self, seed):
        self.dice = random.Random(seed)
        # The checks depend on which files exist, and so on timing. They must not disturb the sequence of steps.
        self.sampler = random.Random(seed)
        self.dir = scratch(f"model{seed}")
        self.trace = []
        self.cluster = Source(binary_for(seed % 10), self.dice)
        self.spare = Server()  # never started: the target of the restores that are only inspected
        self.data_dirs = []  # of the restored clusters; each has a preallocated WAL
        self.clock = Clock()
        self.local = Copy(f"{self.dir}/backup")
        self.offsite = Copy(f"{self.dir}/offsite")
        os.mkdir(self.local.path)
        os.mkdir(self.offsite.path)
        self.gate = open(f"{self.dir}/gate", "w", encoding="ascii")  # uploads hang while it is locked
        self.uploads = "work"
        self.unsent = []  # promises that the off-site copy must keep once uploads work
        self.service = Backup(self.cluster.server.url, folder=self.local.path, env=self.clock.env)
        self.is_running = False
        self.expires = False
        self.has_expired = False  # a run with a short retention since the service caught up
        self.timeline = None
        self.covered = 0
        self.users = []
        self.may_branch = True  # something other than a reconnect has happened since the service caught up
        self.is_unreadable = False  # a corrupt file may fail any later proof
        self.is_bumped = False
        self.was_behind = False  # the clock has had a negative offset
        self.mark = None
        self.families = collections.defaultdict(set)  # by timeline; a gap can hide a bootstrap
        self.family_of = {}  # by timeline and state
        self.bootstraps = 0

    def log(self, text):
        self.trace.append(text)

    # ---- the service ---------------------------------------------------------------------------

    def start_service(self):
        if self.is_running:
            return
        self.expires = self.dice.random() < (0.2 if self.uploads == "work" else 0.6)
        self.has_expired |= self.expires
        interval = self.dice.choice(("200ms", "1h", "1h"))
        self.service.flags = (
            f"--exec=test ! -e {self.dir}/fail && exec flock -sF {self.dir}/gate ln -f {{}} {self.offsite.path}/{{name}}",
            *(("--keep=1ms", "--keep-hourly=0", "--keep-daily=0", "--snapshot-interval=200ms") if self.expires else
              ("--keep=24h", "--keep-hourly=0", "--keep-daily=0", "--snapshot-interval=" + interval)))
        self.log(f"start the service: {' '.join(self.service.flags[1:])}")
        self.service.start()
        self.is_running = True

    def stop_service(self, signum=None):
        signum = signum or self.dice.choice((signal.SIGTERM, signal.SIGKILL))
        if self.is_running:
            signum = signal.SIGKILL if self.uploads == "hang" else signum  # SIGTERM would wait for the upload
            self.log(f"stop the service with {signum.name}")
            equal(self.service.stop(signum), 0 if signum == signal.SIGTERM else -signum, "exit status of the service")
            self.is_running = False

    @contextlib.contextmanager
    def paused_service(self):
        process = self.service.process if self.is_running else None
        if process:
            process.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        try:
            yield
        finally:
            if process:
                process.send_signal(signal.SIGCONT)

    def freeze(self):
        """Returns a copy of the directory at one instant, in which nothing is merged or expires."""
        path = f"{self.dir}/frozen"
        shutil.rmtree(path, ignore_errors=True)
        with self.paused_service():
            shutil.copytree(self.local.path, path, copy_function=os.link)
        return path

    def wait_current(self, what="covered"):
        return self.service.wait_current(what, self.clock.now)

    def is_complete(self, users):
        """Returns true if the service has repaired the chain, and has a snapshot of the current users."""
        path = self.freeze()
        status = read_status(path)
        if status is None or status["covered"]["revision"] != self.cluster.state.revision:
            return False
        code, _, error = backup_ctl("status", path, f"--older-than={MAX_AGE}s", check=False, env=self.clock.env)
        if code != 0 and (self.uploads == "work" or "the off-site copy" not in error):
            return False
        newest = max(glob.glob(f"{path}/*_{status['timeline']}.db"))
        if self.uploads == "work" and not os.path.exists(f"{self.offsite.path}/{os.path.basename(newest)}"):
            return False
        if os.path.basename(newest) in self.local.corrupt_files(path):
            return users == self.users
        return sorted(rows(newest, "authUsers")) == users

    def catch_up(self):
        """Waits until the service has everything, and records what the backup promises from now on."""
        cluster = self.cluster
        self.start_service()
        self.wait_current("uploaded" if self.uploads == "work" else "covered")
        users = cluster.users()
        self.service.wait(lambda: self.is_complete(users))
        timeline = read_status(f"{self.dir}/frozen")["timeline"]
        self.log(f"  covered: revision {cluster.state.revision} of {timeline}")
        is_continued = timeline == self.timeline
        assert is_continued or self.may_branch or self.is_unreadable, "a plain reconnect has started a new timeline"
        assert not (is_continued and self.is_bumped), "a revision bump has not started a new timeline"
        # The service cannot fetch compacted revisions, nor hash them to detect a restore.
        is_overtaken = not self.is_bumped and cluster.compact_revision() > self.covered > 0
        if is_overtaken:
            self.local.may_have_gaps = self.offsite.may_have_gaps = True
        is_whole = is_continued and not is_overtaken and not self.may_branch
        promises = [Promise(timeline, state, None) for state in (cluster.recent if is_whole else [cluster.state])]
        self.families[timeline].add(cluster.family)
        self.family_of.update({(timeline, promise.state): cluster.family for promise in promises})
        if self.mark and is_whole:
            promises.append(Promise(timeline, *self.mark))
            self.family_of[timeline, self.mark[0]] = cluster.family
        self.local.promises = [] if self.has_expired else self.local.promises + promises
        self.has_expired = self.expires
        self.unsent += promises
        if self.uploads == "work":
            self.offsite.promises += self.unsent
            self.unsent = []
        self.timeline, self.covered, self.mark = timeline, cluster.state.revision, None
        self.may_branch = self.is_bumped = False
        self.users = users
        cluster.recent = []
        return users

    # ---- checks --------------------------------------------------------------------------------

    def restore(self, path, *args, is_piped=False, server=None):
        """Checks guarantee 1 for any restore that succeeds."""
        target = server or self.spare
        if is_piped:
            names = sorted(glob.glob(f"{path}/*.db") + glob.glob(f"{path}/*.gz"))
            self.sampler.shuffle(names)
            with open(f"{self.dir}/piped", "w+b") as stdin:
                for name in names:
                    with open(name, "rb") as file:
                        stdin.write(file.read())
                stdin.seek(0)
                done = restore_into(target, "-", *args, stdin=stdin)
        else:
            done = restore_into(target, path, *args)
        output = f"restore --from {'- <' if is_piped else ''}{path} {' '.join(args)}\n{done.stdout}{done.stderr}"
        state = users = None
        if done.returncode == 0 and "--mark-compacted" not in args:
            state = read_database(db_path(target), int(re.match(r"Restored revision (\d+)", done.stdout)[1]))
            users = sorted(rows(db_path(target), "authUsers"))
            assert state in self.cluster.had, f"the cluster never had {state}: {output}"
        elif done.returncode == 0:
            state = State(int(re.match(r"Restored revision (\d+)", done.stdout)[1]), None)
        else:
            equal((done.returncode, os.path.exists(target.data_dir)), (1, False), output)
        if server is None:
            shutil.rmtree(os.path.dirname(target.data_dir))
        else:
            self.data_dirs.append(os.path.dirname(target.data_dir))
        return Restored(state, users, output)

    def restore_unnamed(self, path, timeline, *args, is_piped=False):
        """Names the timeline only if the restore asks for it, and checks guarantee 5."""
        restored = self.restore(path, *args, is_piped=is_piped)
        listed = spans(path)
        if CHOOSE in restored.output:
            for name, _, _ in listed:
                contains(restored.output, f"--timeline={name}")
            return self.restore(path, f"--timeline={timeline or listed[-1][0]}", *args, is_piped=is_piped)
        oldest = next((name for name, _, high in listed if high > 1), None)
        known = [self.families[name] for name, _, _ in listed]
        if restored.state is not None and oldest and timeline and oldest < timeline and all(len(one) == 1 for one in known):
            is_readable = not self.local.corrupt and timeline in (name for name, _, _ in listed)
            # An operator may have restored a still older timeline, which was empty.
            continued = [self.families[name] for name, _, _ in listed if name <= oldest]
            assert not is_readable or self.families[timeline] in continued, f"unrelated data: {restored.output}"
        return restored

    def check_verdicts(self, path):
        """Checks guarantee 2, also before the service has noticed a fault. Returns the newest state."""
        status = read_status(path)
        corrupt = self.local.corrupt_files(path)
        verified, findings, error = backup_ctl("verify", path, check=False)
        code, shown, _ = backup_ctl("status", path, f"--older-than={MAX_AGE}s", check=False, env=self.clock.env)
        if claim := re.search(r"^current to:.* revision (\d+)$", shown, re.M):
            assert any(name == status["timeline"] and int(claim[1]) <= high for name, _, high in spans(path)), shown
        newest = self.restore_unnamed(path, status and status["timeline"])
        if verified == 0 or (code == 0 and not corrupt):
            assert newest.state is not None, f"verify exits with {verified} and status with {code}, but: {newest.output}"
            assert status is None or newest.state.revision >= status["covered"]["revision"], f"{status}: {newest.output}"
        if code == 0:
            assert abs(self.clock.now() - seconds_of(status["uploaded"])) < HOUR * 0.9, f"the upload is old: {status}"
        assert verified == 0 or corrupt or self.local.may_have_gaps or only_requires_timeline(findings), findings + error
        for name in corrupt:
            contains(findings, name, "verify does not name a corrupt file")
        return newest

    def check_promises(self, copy, path, is_piped=False):
        if copy.corrupt_files(path):
            return
        listed = spans(path)
        for timeline, state, _ in copy.promises:
            assert any(name == timeline and low <= state.revision <= high for name, low, high in listed), \
                f"{copy.path} has lost revision {state.revision} of {timeline}: {listed}"
        # Restores take most of the test's time, so each call tries at most one.
        timed = [promise for promise in copy.promises if promise.time and promise.time < time.time()]
        kind = self.sampler.randrange(4)
        if kind < 2 and timed:
            timeline, state, when = self.sampler.choice(timed)
            restored = self.restore_unnamed(path, timeline, f"--to-time=@{when:.3f}", is_piped=is_piped)
            equal(restored.state, state, restored.output)
        elif kind == 2 and copy.promises:
            timeline, state, _ = self.sampler.choice(copy.promises)
            restored = self.restore(path, f"--timeline={timeline}", f"--to-revision={state.revision}", is_piped=is_piped)
            equal(restored.state, state, restored.output)
        elif kind == 3 and listed:
            timeline, low, high = self.sampler.choice(listed)
            restored = self.restore(path, f"--timeline={timeline}", f"--to-revision={self.sampler.randint(low, high)}")
            assert restored.state is not None, f"a listed revision cannot be restored: {restored.output}"

    def check_offsite(self, status, users):
        path, is_piped = self.offsite.path, self.sampler.random() < 0.4
        if self.uploads == "work":
            # Timelines of different directories are ordered by the second in which they started.
            is_last = self.timeline == max(timeline for timeline, _, _ in spans(path))
            # A timeline that began under a clock ahead and continued under one behind seems to end before its predecessor.
            soon = time.strftime("%Y%m%d%H%M%S", time.gmtime(time.time() + MAX_AGE))
            is_last = is_last and not (self.was_behind and self.timeline > soon)
            newest = (self.restore_unnamed(path, self.timeline, is_piped=is_piped) if is_last else
                      self.restore(path, f"--timeline={self.timeline}", is_piped=is_piped))
            equal((newest.state, newest.users), (self.cluster.state, users), newest.output)
            if not self.offsite.may_have_gaps:
                verified, findings, error = backup_ctl("verify", path, check=False)
                assert verified == 0 or only_requires_timeline(findings), findings + error
        elif status["uploaded"]["revision"] > 0:
            claimed = self.restore(path, f"--timeline={status['timeline']}", f"--to-revision={status['uploaded']['revision']}")
            assert claimed.state is not None, f"{status} claims too much: {claimed.output}"
        self.check_promises(self.offsite, path, is_piped)

    def check(self):
        users = self.catch_up()
        path = f"{self.dir}/frozen"
        newest = self.check_verdicts(path)
        corrupt = self.local.corrupt_files(path)
        if not corrupt:
            equal((newest.state, newest.users), (self.cluster.state, users), newest.output)
        elif newest.state is None:
            assert any(name in newest.output for name in corrupt), f"the corrupt file is not named: {newest.output}"
        else:
            equal(newest.state, self.cluster.state, newest.output)
        self.check_promises(self.local, path)
        self.check_offsite(read_status(path), users)

    # ---- steps ---------------------------------------------------------------------------------

    def write(self, most=6):
        for _ in range(self.dice.randint(0, most)):
            self.cluster.write()

    def step_write(self):
        self.write(12)

    def step_mark_time(self):
        """The service sees the same revision before and after the time, so the time has exactly one meaning."""
        self.cluster.put()
        self.wait_current()
        self.mark = (self.cluster.state, self.clock.now())
        time.sleep(0.002)  # times have a precision of one millisecond
        self.wait_current()
        self.cluster.put()

    def compact(self):
        cluster = self.cluster
        revision = cluster.state.revision - self.dice.choice((0, 0, 1, 3))
        if revision > cluster.compact_revision():
            self.log(f"compact at {revision}")
            cluster.call("KV/Compact", message(f1=revision, f2=True))

    def step_compact(self):
        if self.dice.random() < 0.5:
            self.stop_service()
        if self.dice.random() < 0.4:
            self.write()
        self.compact()
        self.write(2)

    def step_change_users(self):
        self.write(1)
        self.cluster.change_users()

    def step_kill_server(self):
        self.write()
        self.cluster.kill()
        self.cluster.start()
        self.write(2)

    def step_restart_service(self):
        self.write()
        self.stop_service()
        self.write(2)

    def replace_cluster(self, prepare):
        """prepare() gives the stopped server another data directory, and returns a check of the started one."""
        cluster, dice = self.cluster, self.dice
        mode = dice.choice(("running", "paused", "stopped"))
        old = cluster.state.revision
        if mode == "stopped":
            self.stop_service()
        with self.paused_service() if mode == "paused" else contextlib.nullcontext():
            cluster.kill()
            check = prepare()
            cluster.recent = []
            cluster.start()
            check()
            self.write(2)
            if dice.random() < 0.7 and old - cluster.state.revision < 100:
                target = old + dice.randint(0, 2)
                while cluster.state.revision < target:
                    cluster.put()
            if dice.random() < 0.2:
                self.compact()
        self.log(f"the service was {mode}; revision {old} became {cluster.state.revision}")
        self.may_branch = True

    def step_restore(self):
        cluster, dice = self.cluster, self.dice
        is_offsite, is_bumped, back = dice.random() < 0.4, dice.random() < 0.35, dice.choice((1, 2, 3, 5, 9))
        copy = self.offsite if is_offsite and self.uploads == "work" else self.local
        path = self.freeze() if copy is self.local else copy.path
        if not copy.promises or copy.corrupt_files(path):
            return
        timeline, state, _ = copy.promises[-min(back, len(copy.promises))]
        highest = max(high for _, _, high in spans(path))
        has_new_ids = dice.random() < 0.2

        def prepare():
            restored = self.restore(path, f"--timeline={timeline}", f"--to-revision={state.revision}",
                                    *((f"--bump-revision={BUMP}", "--mark-compacted") if is_bumped else ()), server=cluster.server)
            self.log(restored.output.splitlines()[0])
            assert restored.state is not None, restored.output
            if not has_new_ids:
                keep_ids(cluster.server, cluster.token)
            cluster.family = self.family_of[timeline, state]
            return check

        def check():
            equal(cluster.state.keys, state.keys, "the keys of the restored cluster")
            assert cluster.state.revision > highest if is_bumped else cluster.state == state, (cluster.state, highest)
        self.replace_cluster(prepare)
        self.is_bumped = is_bumped and cluster.state.revision > self.covered + BUMP // 2

    def step_rebuild(self):
        def prepare():
            self.cluster.token += self.dice.choice(("", "+"))
            self.bootstraps += 1
            self.cluster.family = self.bootstraps
            self.cluster.server.data_dir = os.path.join(tempfile.mkdtemp(prefix="rebuilt", dir=self.dir), "data")
            return lambda: equal(self.cluster.state, State(1, ()))
        self.replace_cluster(prepare)

    def forget_unsent(self):
        if self.uploads != "work":
            self.unsent = []
            self.offsite.may_have_gaps = True

    def step_new_directory(self):
        self.stop_service()
        shutil.rmtree(self.local.path)
        os.mkdir(self.local.path)
        self.local = Copy(self.local.path)
        self.forget_unsent()
        self.may_branch, self.is_unreadable, self.covered = True, False, 0
        self.write(2)

    def step_damage(self):
        dice = self.dice
        pattern = dice.choice(("*.db", "*.db", "*.gz", "*.gz", "*.gz", "status.json"))
        back, position, is_corrupted = dice.choice((1, 1, 2, 3)), dice.uniform(0.3, 0.7), dice.random() < 0.4
        # No check can protect a file that is corrupted during its upload.
        is_corrupted = is_corrupted and self.uploads != "hang" and pattern != "status.json"
        if pattern == "*.gz":
            self.cluster.put()  # a restore then usually needs a change file
            self.catch_up()
        if dice.random() < 0.4 or is_corrupted:
            self.stop_service(signal.SIGTERM)
        with self.paused_service():
            paths = sorted(glob.glob(f"{self.local.path}/{pattern}"), key=lambda path: (path.rpartition("_")[2], path))
            if not paths:
                return
            path = paths[-min(back, len(paths))]
            name = os.path.basename(path)
            self.log(f"{'corrupt' if is_corrupted else 'delete'} {name}")
            if is_corrupted and name not in self.local.corrupt:
                corrupt_contents(path, position)
                self.local.corrupt[name] = Path(path).read_bytes()
            else:
                os.unlink(path)
        self.may_branch = True
        self.is_unreadable |= is_corrupted
        if name != "status.json":
            self.local.promises, self.local.may_have_gaps = [], True
            self.forget_unsent()
        self.check_verdicts(self.freeze())

    def set_uploads(self, mode):
        self.log(f"uploads {mode}")
        self.uploads = mode
        if mode == "fail":
            open(f"{self.dir}/fail", "w", encoding="ascii").close()
        elif os.path.exists(f"{self.dir}/fail"):
            os.unlink(f"{self.dir}/fail")
        fcntl.flock(self.gate, fcntl.LOCK_EX if mode == "hang" else fcntl.LOCK_UN)

    def step_toggle_uploads(self):
        self.set_uploads(self.dice.choice(("fail", "hang")) if self.uploads == "work" else "work")
        if self.dice.random() < 0.5:
            self.stop_service()
        self.write()

    def step_clock(self):
        self.cluster.put()
        self.cluster.change_users()  # this causes a snapshot, without which nothing can expire
        self.catch_up()
        if self.dice.random() < 0.7:
            self.stop_service()
        self.clock.set(self.dice.choice(OFFSETS[1:]) if self.clock.offset == 0 else self.dice.choice((0, 0, *OFFSETS)))
        self.was_behind |= self.clock.offset < 0
        self.log(f"clock offset {self.clock.offset}")
        self.write()

    def run(self):
        weights = {self.step_write: 2, self.step_mark_time: 3, self.step_compact: 3, self.step_change_users: 2,
                   self.step_kill_server: 2, self.step_restart_service: 2, self.step_restore: 5, self.step_rebuild: 1,
                   self.step_new_directory: 1, self.step_damage: 3, self.step_toggle_uploads: 3, self.step_clock: 3}
        self.cluster.start()
        self.write(2)
        self.check()
        for step in self.dice.choices(list(weights), list(weights.values()), k=STEPS):
            self.log(step.__name__)
            step()
            self.check()
        if self.uploads != "work":
            self.set_uploads("work")
            self.check()
        self.stop_service(signal.SIGTERM)

    def describe(self):
        listings = [f"{copy.path}:\n  " + "\n  ".join(sorted(os.listdir(copy.path))) for copy in (self.local, self.offsite)]
        lines = self.service.said().splitlines() if self.service.process else []
        log = "\n".join([line for line in lines if '"level":"info"' not in line or "recording" in line][-12:])
        return "\n".join([self.cluster.server.binary, *self.trace, *listings, str(read_status(self.local.path)), log])

    def close(self):
        if self.is_running:
            self.service.stop(signal.SIGKILL)
        self.gate.close()
        self.cluster.kill()
        for path in self.dir, self.cluster.server.dir, self.spare.dir, os.path.dirname(self.clock.link), *self.data_dirs:
            shutil.rmtree(path, ignore_errors=True)


class Hosts:
    """Three hosts that are restored again and again, by an operator who reuses the token and makes mistakes."""

    def __init__(self, seed):
        self.dice = random.Random(seed)
        self.trace = []
        self.cluster = Cluster(3, flags=["--heartbeat-interval=20", "--election-timeout=200"])
        self.service = Backup(self.cluster.endpoints, "--snapshot-interval=500ms")
        self.keys = {}
        self.points = []  # (timeline, revision, keys, family)
        self.times = {}  # by timeline and revision
        self.family = 0
        self.old_dirs = {host: [] for host in self.cluster.members}
        self.names = 0

    def new_dir(self, host):
        self.names += 1
        host.data_dir = f"{host.dir}/data{self.names}"

    def lose_all(self):
        for host in self.cluster.members:
            host.kill()
            self.old_dirs[host].append(host.data_dir)
            self.new_dir(host)

    def write(self, host):
        """Adds a point to the backup."""
        self.names += 1
        key, value = f"key{self.dice.randrange(4)}", str(self.names)
        ctl(host, "put", key, value)
        self.keys = {**self.keys, key: value}
        status = self.service.wait_current()
        self.points.append((status["timeline"], status["covered"]["revision"], self.keys, self.family))
        if len(self.points) == 1:  # The service sees this revision before and after the time.
            self.times[self.points[0][:2]] = time.time()
            time.sleep(0.002)
            self.service.wait_current()

    def restore(self, host, *args):
        self.new_dir(host)
        done = subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", "--from", self.service.folder, "--data-dir", host.data_dir,
                               "--name", host.name, *host.flags[:2], "--initial-advertise-peer-urls", host.peer_url, *args],
                              capture_output=True, text=True, timeout=120, check=False)
        self.trace.append(f"{host.name}: restore {' '.join(args)}: {done.returncode} {done.stdout}{done.stderr.splitlines()[-1]}")
        equal(os.path.exists(host.data_dir), done.returncode == 0)
        return done

    def check_keys(self, hosts):
        for host in hosts:
            host.wait_healthy()
            words = ctl(host, "get", "", "--prefix")[1].split()
            equal(dict(zip(words[::2], words[1::2])), self.keys, host.name)

    def bootstrap_empty(self):
        self.trace.append("all hosts bootstrap an empty cluster")
        self.lose_all()
        self.cluster.start()
        self.keys, self.family = {}, self.names
        if self.dice.random() < 0.5:
            self.service.wait_current()
        self.write(self.cluster.members[0])

    def check_choice(self, host):
        done = self.restore(host)
        equal((done.returncode, CHOOSE in done.stderr), (0, False) if self.family == 0 else (1, True), done.stderr)
        for timeline, _, _, _ in self.points if self.family != 0 else []:
            contains(done.stderr, f"--timeline={timeline}")

    def restore_all(self, mistake):
        dice = self.dice
        first_host, second, third = dice.sample(self.cluster.members, 3)
        self.lose_all()
        self.check_choice(first_host)
        # The point of the previous restore is the likeliest, because it would give the same IDs again.
        timeline, revision, self.keys, self.family = dice.choice(self.points[:1] * len(self.points) + self.points)
        bump = dice.choice(([], [f"--bump-revision={BUMP}", "--mark-compacted"]))
        common = ["--initial-cluster-token=it's restored", *bump]
        when = dice.choice((None, self.times.get((timeline, revision))))
        point = [f"--to-time=@{when:.3f}"] if when else [f"--timeline={timeline}", f"--to-revision={revision}"]
        done = self.restore(first_host, *point, *common)
        printed = shlex.split(done.stdout.splitlines()[-1])
        # While the backup is unchanged, the same command works as well, if it chooses the revision.
        equal(self.restore(second, *dice.choice((printed, [*printed[:2], *common] if bump else printed))).returncode, 0)
        other = next(point for point in self.points if point[:2] != (timeline, revision))
        wrong = [f"--timeline={other[0]}", f"--to-revision={other[1]}"]
        equal(self.restore(third, *printed, *wrong).returncode, 1)
        if mistake == "old member":
            third.data_dir = self.old_dirs[third][-1]
        elif mistake == "other point":
            equal(self.restore(third, *wrong, *common).returncode, 0)
        logged = len(third.logged())
        for host in ([third] if mistake != "late" else []) + [first_host, second]:
            host.start(wait=False)
        self.check_keys([first_host, second])
        if mistake != "late":
            self.service.wait(lambda: "cluster ID mismatch" in third.logged()[logged:])
            equal(ctl(third, "get", "key0", "--command-timeout=500ms", check=False)[0], 1, "the outsider serves")
            third.kill()
        self.write(first_host)
        equal(self.restore(third, *printed).returncode, 0)
        third.start(wait=False)
        self.check_keys(self.cluster.members)
        same_state(self.cluster.members)

    def run(self):
        self.cluster.start()
        self.service.start()
        self.service.wait_current()
        for _ in range(3):
            self.write(self.cluster.members[0])
        for number, mistake in enumerate([self.dice.choice(("late", "other point")), "old member", "other point"]):
            if self.dice.random() < (0.7 if number == 1 else 0.2):
                self.bootstrap_empty()
            self.trace.append(f"mistake: {mistake}")
            self.restore_all(mistake)

    def describe(self):
        return "\n".join([*self.trace, *sorted(os.listdir(self.service.folder)), self.service.said()[-2000:]])

    def close(self):
        if self.service.process:
            self.service.stop(signal.SIGKILL)
        for host in self.cluster.members:
            host.kill()
            shutil.rmtree(host.dir)


def passes(kind, seed):
    model = kind(seed)
    try:
        model.run()
        note(f"seed {seed} passed")
        return True
    except Exception:  # pylint: disable=broad-except
        note(f"ETCDC_SEED={seed} failed\n{traceback.format_exc()}{model.describe()}".replace("\n", "\n# "))
        return False
    finally:
        model.close()


def check_seeds(kind, seeds):
    if os.environ.get("ETCDC_SEED"):
        seeds = [pick_seed()]
    elif os.environ.get("ETCDC_SEEDS"):
        low, high = os.environ["ETCDC_SEEDS"].split("-")
        seeds = range(int(low), int(high) + 1)
    with futures.ThreadPoolExecutor(PARALLEL) as pool:
        results = pool.map(functools.partial(passes, kind), seeds)
        equal([seed for seed, has_passed in zip(seeds, results) if not has_passed], [], "failed seeds")


@test
def backups_keep_their_guarantees():
    clock_library()
    check_seeds(Model, range(1, 201) if long_form() else CI_SEEDS)


@test
def restores_on_several_hosts_agree_and_keep_outsiders_out():
    check_seeds(Hosts, range(1, 61) if long_form() else HOSTS_CI_SEEDS)


run()
