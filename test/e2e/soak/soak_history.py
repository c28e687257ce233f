"""Checks of what the clients of one cluster have recorded. Each takes all records, and yields a text for each violation."""
import bisect
import collections
import itertools
import json
import re
import subprocess
from typing import NamedTuple

from soak_tokens import has_lost_token

WRITES = ("put", "swap", "guard")
# After these errors, a write has had no effect. That is not so for NOSPACE, as in upstream etcd.
REFUSALS = (r"limit exceeded|quota exceeded|permission denied|invalid auth token|revision of auth store is old|authentication failed"
            r"|raft proposal dropped")


class Record(NamedTuple):
    """`op` is a request of test/go/soak/store.go, a call that consists of several, or one of these:

    start, round  a worker has started; has completed one round of its work
    watch         it opens a watch from the revision `compared`, or from the present
    events        the watch has delivered `pairs`; the first record has none, and the revision of the creation
    watched       the watch has ended
    held          the worker has written at the revisions `compared` and `revision` under the lock `key`
    violation     the worker's own check `key` has failed with the text `value`"""
    client: str
    worker: str
    op: str
    call: float  # seconds on the monotonic clock
    done: float
    timeout: float = 0
    key: str = ""
    value: str = ""  # written; unique unless empty
    compared: int = 0  # the mod revision that a swap requires
    revision: int = 0  # of the response header
    succeeded: bool = False  # the write has happened
    pairs: list = ()  # key, value, revision, version
    error: str = ""

    @property
    def who(self):
        return f"{self.client} {self.worker}"


def changes(records):
    """{(revision, key, value): when it was first seen}, from acknowledgements, reads and events."""
    found = {}
    for record in sorted(records, key=lambda record: record.done):
        if record.succeeded:
            found.setdefault((record.revision, record.key, record.value), record.done)
        for pair in record.pairs:
            found.setdefault((pair["revision"], pair["key"], pair["value"]), record.done)
    return found


def check_writes(records):
    """A write applies at most once, and a refused one never."""
    applied, values = collections.defaultdict(set), {}
    for revision, key, value in changes(records):
        if values.setdefault((revision, key), value) != value:
            yield f"{key} has two values at revision {revision}"
        if value:
            applied[value.rpartition(",")[2]].add(revision)  # an account has its balance before the comma
    timed_out = {record.value.rpartition(",")[2] for record in records if record.error.startswith("DeadlineExceeded")}
    for value, revisions in applied.items():
        if len(revisions) > 1:
            yield f"{value} was applied at the revisions {sorted(revisions)}" + ", and passed its deadline" * (value in timed_out)
    for record in records:
        if record.op in WRITES and not record.succeeded and record.value in applied:
            if not record.error or re.search(REFUSALS, record.error):
                yield f"{record.value} was applied after the response: {record.error or 'the comparison failed'}"


def check_registers(records, program, env):
    """Porcupine finds an order for the operations on each register.

    Values are unique, so a write without a response has happened before its value was first seen. If nobody has seen it,
    leaving it out changes no verdict. Its record is missing if the client was killed."""
    history = [record for record in records if record.key.startswith("app/register/") and not record.error]
    acknowledged = {record.value for record in history if record.succeeded}
    failed = {record.value: record for record in records if record.op in WRITES and record.error}
    for (revision, key, value), seen_at in changes(records).items():
        if key.startswith("app/register/") and value and value not in acknowledged:
            sent = failed.get(value, Record("", "", "put", 0, 0, key=key, value=value))
            history.append(sent._replace(done=seen_at, revision=revision, succeeded=True))
    text = json.dumps([record._asdict() for record in history])
    yield from subprocess.check_output([program, "check"], input=text, text=True, env=env).splitlines()


def check_revisions(records):
    """Across keys: a response has at least the revision of every response before its request, and a write a higher one."""
    responses = sorted((record for record in records if record.op in ("get", "list", *WRITES) and not record.error),
                       key=lambda record: record.done)
    times = [record.done for record in responses]
    highest = [0, *itertools.accumulate((record.revision for record in responses), max)]
    for record in responses:
        if record.revision < (known := highest[bisect.bisect_left(times, record.call)]) + record.succeeded:
            yield f"{record.who}: {record.op} returned revision {record.revision} after another client had seen {known}"


def check_watches(records):
    """Up to its last event, a watch has delivered every change that anyone has seen: once, in order, in whole revisions."""
    known = sorted({change[:2] for change in changes(records)})
    watches = collections.defaultdict(list)
    for record in records:
        if record.op in ("watch", "events"):
            watches[record.who, record.call].append(record)
    for (who, _), (opened, *responses) in watches.items():
        batches = [[(pair["revision"], pair["key"]) for pair in response.pairs] for response in responses if response.pairs]
        events = list(itertools.chain(*batches))
        if not events:
            continue
        if len(set(events)) < len(events) or any(one[0] > other[0] for one, other in itertools.pairwise([(opened.compared,), *events])):
            yield f"{who} received events twice or out of order between the revisions {events[0][0]} and {events[-1][0]}"
        elif split := [one[-1][0] for one, other in itertools.pairwise(batches) if one[-1][0] == other[0][0]]:
            yield f"{who} received revision {split[0]} in parts"
        first = opened.compared or min(responses[0].revision + 1, events[0][0])
        due = known[bisect.bisect_left(known, (first,)):bisect.bisect_left(known, (events[-1][0] + 1,))]
        if missing := sorted(set(due) - set(events)):
            yield f"{who} missed {len(missing)} events of a watch from revision {first}, first {missing[0]}"
        versions = {}
        for pair in itertools.chain(*(response.pairs for response in responses)):
            if not missing and pair["version"] > versions.get(pair["key"], pair["version"]) + 1:
                yield f"{who} missed a version of {pair['key']} before revision {pair['revision']}"
            versions[pair["key"]] = pair["version"]


def check_locks(records):
    """The guarded writes of two holders of a lock do not interleave."""
    holds = sorted((record for record in records if record.op == "held"), key=lambda record: (record.key, record.compared))
    for one, other in itertools.pairwise(holds):
        if one.key == other.key and other.compared < one.revision:
            yield f"{one.who} and {other.who} both held {one.key} at revision {other.compared}"


def unexplained_errors(records, facts, starts, snapshots=()):
    """The records with an error that neither a fault nor a setting explains."""
    of_requests = [r"^(DeadlineExceeded|Unavailable|Canceled):", "requested lease not found", "session is expired", r"^Code\(103\)"]
    of_watches = ["$^"]
    if facts & {"compaction", "compact_and_defragment", "exceed_space"}:
        of_watches.append("has been compacted")
    for fact, pattern in (("limits", "limit exceeded"), ("quotas", "quota exceeded"), ("exceed_space", "database space exceeded"),
                          ("learner", "not supported for learner")):
        if fact in facts:
            of_requests.append(pattern)
    if "upstream" in facts:
        of_requests.append("raft proposal dropped|raft: stopped")  # from an upstream member that transfers leadership, or stops
    established = {(record.who, record.call) for record in records if record.op == "events"}
    for record in records:
        is_watch = record.op == "watched" and (record.who, record.call) in established
        if record.error and not re.search("|".join(of_watches if is_watch else of_requests + of_watches), record.error):
            if not has_lost_token(record, facts, starts, snapshots):
                yield record
