"""Writers that know what was acknowledged, and so what a member must hold.

A writer owns its keys and has one request in flight. A request without a response may have happened, but never in part.
A workload is a generator that takes the writer and yields its requests; it never puts a value to the same key twice.
"""
import collections
import contextlib
import dataclasses
import itertools
import math
import os
import threading
import time

from harness import WAIT_SECONDS, equal, wait_until
from pbtiny import Client, delete_request, message, op, parse, put_request, range_request, txn_request

CALL_SECONDS = 15
ALL_KEYS = range_request(b"writer/", b"writer0")
_numbers = itertools.count()


def connect(member, timeout=WAIT_SECONDS):
    """A client that is root, if the member has a `root_password`. After a failed login, its calls report the cause."""
    client = Client(member)
    if password := getattr(member, "root_password", None):
        if reply := client.call("/etcdserverpb.Auth/Authenticate", message(f1="root", f2=password), timeout=timeout)[2]:
            client.token = [("token", dict(parse(reply))[2].decode())]
    return client


def call(member, method, request=b"", timeout=WAIT_SECONDS, metadata=()):
    """Client.call() on a new connection, for a method such as "KV/Put"."""
    with contextlib.closing(connect(member, timeout)) as client:
        return client.call(f"/etcdserverpb.{method}", request, metadata, timeout)


def header_revision(reply):
    for number, value in parse(reply):
        if number == 1:
            return dict(parse(value)).get(3, 0)
    raise AssertionError(f"no header in {reply!r}")


def hash_kv(client, revision=0):
    """(hash, compact revision, revision it was taken at)"""
    code, details, reply = client.maintenance("HashKV", message(f1=revision))
    if code != "OK":
        raise AssertionError(f"HashKV at {revision}: {code} {details}")
    fields = dict(parse(reply))
    fields.setdefault(4, revision or header_revision(reply))  # etcd 3.5 does not say
    if revision == 0 and header_revision(reply) != fields[4]:
        raise AssertionError(f"HashKV of revision {fields[4]} says it is of {header_revision(reply)}")
    return fields.get(2, 0), fields.get(3, 0), fields[4]


def rows_in(reply):
    """{key: (value, create revision, mod revision, version)} of a RangeResponse."""
    rows = (dict(parse(value)) for number, value in parse(reply) if number == 2)
    return {row[1]: (row.get(5, b""), row[2], row[3], row[4]) for row in rows}


def everything(client, prefix=b"\0", end=b"\0", revision=0):
    """The rows, read linearizably."""
    code, details, reply = client.kv("Range", range_request(prefix, end, rev=revision))
    equal(code, "OK", details)
    return rows_in(reply)


def put(key, value):
    """What a workload yields: the method, the request, and {key: value, or None for a deletion}."""
    return "Put", put_request(key, value), {key: value}


def overwriting(keys=1, size=0):
    return lambda writer: (put(writer.prefix + b"%d" % (step % keys), b"%d." % step + os.urandom(size)) for step in itertools.count())


def new_keys(writer):
    """No later write can hide a lost one."""
    return (put(writer.prefix + b"%d" % step, b"%08d" % step * 40) for step in itertools.count())


def mixed(writer):
    """Puts, deletions and transactions, on so few keys that most replace something. For writers that do not retry."""
    for step in itertools.count(writer.number + 1):
        one, two, three, far = (writer.prefix + b"%02d" % (number % 24) for number in (step, step + 1, step + 2, step * 5))
        value = b"%d-" % step + b"x" * (step * 37 % 700)
        if step % 7 == 3:
            yield "DeleteRange", delete_request(far), {far: None}
        elif step % 5 == 1:
            ops = [op(put=put_request(one, value)), op(put=put_request(two, value)), op(delete=delete_request(three))]
            yield "Txn", txn_request(success=ops), {one: value, two: value, three: None}
        else:
            yield put(one, value)


@dataclasses.dataclass(slots=True, eq=False)
class Write:
    change: dict
    member: object
    sent: float  # monotonic seconds
    answered: float = 0  # 0: not acknowledged
    revision: int = 0  # 0: neither acknowledged nor seen by a check


class Writer:
    """Moves to the next member after `stay` writes, and after a failure. Without `retries`, a failure ends it instead, and
    it can be started again after a check."""

    def __init__(self, members, number, at=None, workload=overwriting(), retries=True, pause=0, stay=math.inf, timeout=CALL_SECONDS):
        self.members, self.number, self.at = members, number, number if at is None else at
        self.retries, self.pause, self.stay, self.timeout = retries, pause, stay, timeout
        self.prefix = b"writer/%d/" % next(_numbers)
        self.requests = workload(self)
        self.writes, self.failures = [], []  # the failures are those since start()
        self.versions = collections.Counter()  # the most that each key can have
        self.count = 0  # of acknowledgements
        self.longest = 0.0  # seconds between two of them
        self.is_over, self.thread, self.client = False, None, None
        for member in members:  # A cluster finds its writers there.
            member.writers = [*getattr(member, "writers", ()), self]

    def start(self):
        self.is_over, self.failures = False, []
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def join(self):
        self.thread.join(self.timeout + WAIT_SECONDS)
        assert not self.thread.is_alive(), "a client still waits for its response"

    def _run(self):
        last = time.monotonic()
        while not self.is_over and (self.retries or not self.failures):
            members, end = list(self.members), self.count + self.stay
            member = members[self.at % len(members)]
            with contextlib.closing(connect(member, self.timeout)) as self.client:
                while not self.is_over and self.count < end and (answered := self._write(member)):
                    self.longest, last = max(self.longest, answered - last), answered
                    if self.pause:
                        time.sleep(self.pause)
            self.at += 1
            time.sleep(max(self.pause, 0.01))

    def _write(self, member):
        method, request, change = next(self.requests)
        write, newest = Write(change, member, time.monotonic()), self.revision()
        self.versions.update(change.keys())
        self.writes.append(write)
        code, details, reply = self.client.call(f"/etcdserverpb.KV/{method}", request, timeout=self.timeout)
        if code == "OK":
            write.revision, write.answered = header_revision(reply), time.monotonic()
            assert write.revision >= newest, f"{member.name} acknowledged revision {write.revision} after {newest}"
            self.count += 1
        else:
            self.failures.append(f"{code} {details}")
        return write.answered

    def revision(self):
        return next((write.revision for write in reversed(self.writes) if write.answered), 0)

    def check(self, member):
        check_writes([self], member)

    def compare(self, rows, revision, where):
        """Checks the rows of a store at that revision. A write that has been seen once is required from then on."""
        held = {key: (row[0], row[2]) for key, row in rows.items() if key.startswith(self.prefix)}
        latest = {}
        for write in list(self.writes):
            if not write.revision:
                seen = [held[key][1] for key, value in write.change.items() if key in held and held[key][0] == value]
                has_deleted = not any(write.change.values()) and write.change.keys() & latest and not write.change.keys() & held
                if seen or has_deleted:
                    write.revision = write.revision or min(seen, default=revision)
            if 0 < write.revision <= revision:
                latest.update(dict.fromkeys(write.change, write))
        wanted = {key: (write.change[key], write.revision) for key, write in latest.items() if write.change[key] is not None}
        for key in sorted(held.keys() | wanted.keys()):
            if held.get(key) != wanted.get(key):
                got, want = (row and (row[0][:24], row[1]) for row in (held.get(key), wanted.get(key)))
                raise AssertionError(f"lost write: {key} is {got} at {where}, but the acknowledged value and revision are {want}")
            _, create, mod, version = rows[key]
            assert version <= self.versions[key] and (version == 1) == (create == mod), f"{key} was written twice at {where}"
        if not self.retries:  # A write that a restart has not brought back must never appear. Replaced values only take memory.
            kept = {*latest.values(), *self.writes[-40:]}
            self.writes = [write for write in self.writes if write.revision and write in kept]


def check_writes(writers, member, read=None, up_to=math.inf):
    """The member has all that was acknowledged, at least `up_to` that revision. The writers may be running.
    read(member) replaces the plain read of ALL_KEYS; if it returns nothing, nothing is checked."""
    newest = min(up_to, max(writer.revision() for writer in writers))
    code, details, reply = ("OK", "", read(member)) if read else call(member, "KV/Range", ALL_KEYS)
    equal(code, "OK", f"Range at {member.name}: {details}")
    if reply:
        rows, revision = rows_in(reply), header_revision(reply)
        assert revision >= newest, f"lost write: {member.name} has revision {revision}, but {newest} was acknowledged"
        for writer in writers:
            writer.compare(rows, revision, member.name)


class Load:
    """Several writers, with the options of Writer. A `with` block runs them until its end."""

    def __init__(self, members, writers=6, starts=True, **options):
        self.writers = [Writer(members, number, **options) for number in range(writers)]
        self.is_over = True
        if starts:
            self.start()

    def start(self):
        self.is_over = False
        for writer in self.writers:
            writer.start()
        return self

    def stop(self):
        self.is_over = True
        for writer in self.writers:
            writer.is_over = True
        self.join()

    def join(self):
        for writer in self.writers:
            writer.join()

    def __enter__(self):
        return self.start() if self.is_over else self

    def __exit__(self, *_):
        self.stop()

    def wait_for_writes(self, count=1, seconds=WAIT_SECONDS):
        """Returns when each writer has had that many more acknowledgements, or has ended."""
        goals = {writer: writer.count + count for writer in self.writers}
        wait_until(lambda: all(writer.count >= goal or not writer.thread.is_alive() for writer, goal in goals.items()),
                   lambda: f"{count} more writes, after {self.failures()[-5:]}", seconds)

    def check(self, member, **options):
        check_writes(self.writers, member, **options)

    def failures(self):
        return [failure for writer in self.writers for failure in writer.failures]

    def count(self):
        return sum(writer.count for writer in self.writers)

    def acknowledged(self):
        return [write for writer in self.writers for write in writer.writes if write.answered]


class CrashLoad(Load):
    """Mixed writes and compactions at one server until it dies. Start it again after each restart and check."""

    def __init__(self, server, writers=4):
        super().__init__([server], writers, starts=False, workload=mixed, retries=False, timeout=30)
        self.server, self.compacted = server, 0

    def start(self):
        super().start()
        self.hashes = []
        self.compactor = threading.Thread(target=self._compact, daemon=True)
        self.compactor.start()
        return self

    def stop(self):
        super().stop()
        self.compactor.join(2 * WAIT_SECONDS)
        assert not self.compactor.is_alive(), "a compaction still waits for its response"

    def _compact(self):
        with contextlib.closing(Client(self.server)) as client:
            code = "OK"
            while not self.is_over and code in ("OK", "OUT_OF_RANGE"):  # An unacknowledged compaction may have happened.
                time.sleep(0.05)
                revision = max(writer.revision() for writer in self.writers) - 40
                if revision > self.compacted and (code := client.kv("Compact", message(f1=revision))[0]) == "OK":
                    self.compacted = revision
                    try:
                        self.hashes.append(hash_kv(client))
                    except AssertionError as why:
                        assert "UNAVAILABLE" in str(why), why
                        return

    def check(self, member):
        super().check(member)
        with contextlib.closing(Client(member)) as client:
            if self.compacted > 1:
                equal(client.kv("Range", range_request(b"x", rev=self.compacted - 1))[0], "OUT_OF_RANGE", "a compacted revision")
            compacted = hash_kv(client)[1]
            for before in self.hashes:
                if before[1] == compacted:
                    equal(hash_kv(client, before[2])[:2], before[:2], f"HashKV at {before[2]}, after and before the crash")
