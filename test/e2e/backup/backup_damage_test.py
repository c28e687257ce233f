"""If `etcdctl backup verify` passes a backup, every restore from it succeeds with the complete data.

The service records three timelines, and a model keeps what the cluster had at each revision. Copies of the directory then
lose files, or parts of them."""
import functools
import glob
import itertools
import os
import random
import shutil
import subprocess
from typing import NamedTuple

from harness import IS_SHORT, Server, contains, ctl, equal, long_tier, pick_seed, run, scratch, test
from backups import Backup, backup_ctl, flip_byte, read_status, restore_into, spans
from datadir import db_path, rows
from pbtiny import parse

PAIRS = 100
MORE_IN_CI = 10


class State(NamedTuple):
    keys: dict
    users: frozenset


class Recording:
    """A cluster, its backup service, and the model: {timeline: {revision: State}}."""

    def __init__(self, dice, *flags):
        self.dice, self.server = dice, Server(flags=["--bcrypt-cost=4"]).start()
        self.backup = Backup(self.server.url, *flags).start()
        self.model, self.timeline = {}, None
        self.follow(1, State({}, frozenset()))

    def follow(self, revision, state):
        self.backup.wait(lambda: (read_status(self.backup.folder) or {}).get("timeline") != self.timeline)
        self.timeline = self.backup.wait_current()["timeline"]
        self.model[self.timeline] = {revision: state}

    def newest(self):
        return max(self.model[self.timeline].items())

    def write(self, count):
        for _ in range(count):
            revision, state = self.newest()
            key, value = f"key{self.dice.randrange(4)}", f"{self.dice.getrandbits(64):x}"
            ctl(self.server, "put", key, value)
            self.model[self.timeline][revision + 1] = state._replace(keys={**state.keys, key.encode(): value.encode()})
            self.backup.wait_current()

    def add_user(self):
        """The service takes a snapshot."""
        revision, state = self.newest()
        name = f"user{self.dice.getrandbits(32):x}"
        ctl(self.server, "user", "add", f"{name}:secret")
        self.model[self.timeline][revision] = state._replace(users=state.users | {name.encode()})
        self.backup.wait(lambda: read_status(self.backup.folder)["snapshot"]["revision"], revision)

    def go_back(self, revision, meanwhile=None):
        """Restores the cluster, which starts a timeline. With `meanwhile`, the service is down during that call."""
        self.server.stop()
        done = restore_into(self.server, self.backup.folder, f"--timeline={self.timeline}", f"--to-revision={revision}")
        equal(done.returncode, 0, done.stderr)
        if meanwhile:
            equal(self.backup.stop(), 0)
            meanwhile()
        self.server.start()
        if meanwhile:
            self.backup.start()
        self.follow(revision, self.model[self.timeline][revision])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.backup.stop()
        self.server.stop()


@functools.cache
def recorded():
    """(directory, model). One ended timeline ends with a change file, and one with a snapshot."""
    dice = random.Random(pick_seed(1))
    with Recording(dice, *dice.choice([(), ("--compress",)])) as recording:
        for _ in range(2):
            recording.write(dice.randint(1, 2))
            recording.add_user()
        recording.write(2)
        recording.go_back(recording.newest()[0] - 1)
        recording.write(dice.randint(1, 2))
        recording.add_user()
        recording.go_back(recording.newest()[0], meanwhile=lambda: None)
        recording.write(1)
        recording.add_user()
        recording.write(2)
    return recording.backup.folder, recording.model


def files_of(folder, timeline=""):
    """The snapshots and change files, in the order in which they were recorded."""
    def position(name):
        revisions, _, rest = name.split("_")
        return rest.split(".")[0], int(revisions.split("-")[-1]), ".db" in rest
    return sorted(glob.glob(f"0*{timeline}.*", root_dir=folder), key=position)


def copy_of(folder, is_off_site):
    copy = scratch("copy")
    for name in files_of(folder) if is_off_site else os.listdir(folder):
        shutil.copy(f"{folder}/{name}", copy)
    return copy


def restore(source, *args, stdin=None):
    """(the finished process, the restored State or None)"""
    target = Server()
    done = restore_into(target, source, *args, stdin=stdin)
    state = None
    if done.returncode == 0:
        writes = [dict(parse(row)) for _, row in sorted(rows(db_path(target), "key").items())]
        state = State({write[1]: write[5] for write in writes}, frozenset(rows(db_path(target), "authUsers")))
    shutil.rmtree(os.path.dirname(target.data_dir))
    return done, state


def restore_concatenated(folder, *args):
    with subprocess.Popen(["cat", *files_of(folder)], cwd=folder, stdout=subprocess.PIPE) as cat:
        return restore("-", *args, stdin=cat.stdout)


def verify(folder):
    status, out, err = backup_ctl("verify", folder, check=False)
    assert status in (0, 1), out + err
    return status, out + err


def check_restores(folder, model, timelines, has_lost_end, unnamed, context):
    """Restores the newest state, and each state of `timelines`. With `has_lost_end`, nothing can show what the newest
    timeline had after its remaining files. `unnamed` is a snapshot that is gone with the change file that names it: its
    revision may have the users from before it, which the cluster also had at that revision."""
    listed, newest = spans(folder), max(model)
    wanted = [((), newest, max(model[newest]))]
    wanted += [((f"--timeline={timeline}",), timeline, max(model[timeline])) for timeline in timelines if files_of(folder, timeline)]
    wanted += [((f"--timeline={timeline}", f"--to-revision={revision}"), timeline, revision)
               for timeline, first, last in listed if timeline in timelines for revision in range(first, last + 1)]
    for args, timeline, revision in wanted:
        done, state = restore(folder, *args)
        equal(done.returncode, 0, f"{context} {args}: {done.stderr}")
        want = model[timeline][revision]
        if len(args) == 2 and unnamed.startswith(f"{revision:012}_") and timeline in unnamed:
            want = want._replace(users=model[timeline][revision - 1].users)
        if not (has_lost_end and timeline == newest):
            equal(state, want, f"{context} {args}")


def delete(path, _dice):
    os.unlink(path)


def truncate(path, dice):
    os.truncate(path, dice.randrange(os.path.getsize(path)))


def corrupt(path, dice):
    flip_byte(path, dice.random())


@test
def a_verified_backup_restores_completely():
    folder, model = recorded()
    dice, names = random.Random(pick_seed(2)), files_of(folder)
    kinds = (delete, truncate, corrupt)
    cases = [(True, ())] + [(True, ((delete, name),)) for name in names]
    more = [(False, ())] + [(False, ((kind, name),)) for kind in kinds for name in (*names, "status.json", "ledger")]
    more += [(True, ((kind, name),)) for kind in (truncate, corrupt) for name in names]
    more += [(is_off_site, ((delete, first), (delete, second)))
             for is_off_site in (False, True) for first, second in itertools.pairwise(names)]
    more += [(dice.random() < 0.5, tuple((dice.choice((delete, *kinds)), name) for name in dice.sample(names, 2)))
             for _ in range(PAIRS)]
    cases += dice.sample(more, MORE_IN_CI) if IS_SHORT else more
    for is_off_site, damages in cases:
        copy = copy_of(folder, is_off_site)
        context = f"off-site: {is_off_site}, {[(kind.__name__, name) for kind, name in damages]}"
        for kind, name in damages:
            kind(f"{copy}/{name}", dice)
        status, said = verify(copy)
        assert status == 0 or damages, said
        if status == 0:
            timelines = [one for one in model if not IS_SHORT or not damages or any(one in name for _, name in damages)]
            unnamed = next((first for first, second in itertools.pairwise(names)
                            if ".db" in first and {(delete, first), (delete, second)} == set(damages)), "")
            check_restores(copy, model, timelines, is_off_site and (delete, names[-1]) in damages, unnamed, context)
        shutil.rmtree(copy)


@test
def the_lost_end_of_an_ended_timeline_is_reported():
    folder, model = recorded()
    first, second, _ = sorted(model)
    for is_off_site in False, True:
        copy, last = copy_of(folder, is_off_site), max(model[first])
        os.unlink(f"{copy}/{files_of(copy, first)[-1]}")
        # The third timeline repeats what the second one has recorded.
        for name in files_of(copy, second) if is_off_site else ():
            os.unlink(f"{copy}/{name}")
        nearest = max(end for timeline, _, end in spans(copy) if timeline == first)
        missing, offer = f"revisions {nearest + 1} to {last}", (f"--to-revision={nearest}", f"--timeline={first}")
        status, said = verify(copy)
        equal(status, 1)
        contains(said, missing)
        contains(backup_ctl("list", copy)[1], f"missing: {missing}")
        for how in restore, restore_concatenated:
            done, _ = how(copy, f"--timeline={first}")
            equal(done.returncode, 1)
            contains(done.stderr, missing)
            contains(done.stderr, " ".join(offer))
            equal(how(copy, *offer)[1], model[first][nearest])

        copy = copy_of(folder, is_off_site)
        os.unlink(f"{copy}/{files_of(copy, second)[-1]}")
        equal(verify(copy)[0], 1)
        for how in restore, restore_concatenated:
            contains(how(copy, f"--timeline={second}")[0].stderr, "--accept-older-users")
            equal(how(copy, f"--timeline={second}", "--accept-older-users")[1].keys, max(model[second].items())[1].keys)


@test
def files_that_were_lost_before_their_timeline_ended_are_reported():
    with Recording(random.Random(pick_seed(3))) as recording:
        folder, first = recording.backup.folder, recording.timeline
        recording.write(2)
        recording.go_back(2, meanwhile=lambda: os.unlink(f"{folder}/{files_of(folder)[-1]}"))
    contains(verify(folder)[1], "to 3 are missing")
    equal(restore(folder, f"--timeline={first}")[0].returncode, 1)


@test
def the_end_is_known_although_uploaded_files_are_deleted():
    remote = scratch("remote")
    with Recording(random.Random(pick_seed(4)), f"--exec=cp {{}} {remote}", "--delete-sent") as recording:
        first = recording.timeline
        recording.write(3)
        recording.backup.wait_current("uploaded")
        recording.go_back(1)
        recording.backup.wait_current("uploaded")
    equal(verify(remote)[0], 0)
    for path in glob.glob(f"{remote}/*-{4:012}_*_{first}.changes.gz"):
        os.unlink(path)
    contains(verify(remote)[1], "to 4 are missing")


@test
def a_backup_whose_restore_requires_a_timeline_does_not_pass():
    with Recording(random.Random(pick_seed(6))) as recording:
        folder, first = recording.backup.folder, recording.timeline
        recording.write(1)
        equal(recording.backup.stop(), 0)
        recording.server.stop()
        recording.server.data_dir = scratch("empty")
        recording.server.start()
        recording.backup.start()
        recording.follow(1, State({}, frozenset()))
    equal((verify(folder)[0], restore(folder)[0].returncode), (1, 1))
    for name in files_of(folder, first):
        os.unlink(f"{folder}/{name}")
    equal((verify(folder)[0], restore(folder)[0].returncode), (0, 0))


@test
@long_tier
def expired_and_deleted_timelines_are_not_missing():
    with Recording(random.Random(pick_seed(5)), "--keep=1ms") as recording:
        folder, first = recording.backup.folder, recording.timeline
        for _ in range(9):
            recording.write(1)
            recording.go_back(recording.newest()[0], meanwhile=lambda: None)
        # The first snapshot of the day stays, and the last state of the ninth timeline does not.
        recording.backup.wait(lambda: len(files_of(folder, first)), 1)
    for copy in folder, copy_of(folder, is_off_site=True):
        equal(verify(copy)[0], 0)
        for name in files_of(copy, sorted(recording.model)[4]):
            os.unlink(f"{copy}/{name}")
        equal(verify(copy)[0], 0)


run()
