"""The checks of history.py, acked.py and cluster.py: they accept what a store does, and name each thing that none does."""
from dataclasses import replace
from pathlib import Path

from harness import ETCD, contains, ctl, equal, run, test, wait_until
from acked import Load, Write, Writer
from cluster import ACCUSATIONS, Cluster
from history import Event, Log, Operation, Watched, check_operations, check_watch

# Revision 2: a=1. 3: a=2, b=1. 4: a deleted, m=1. 5: a=3
EVENTS = [Event(b"a", b"1", 2, 2, None, True), Event(b"a", b"2", 2, 3, b"1", True), Event(b"b", b"b1", 3, 3, None, True),
          Event(b"a", None, 0, 4, b"2", True), Event(b"m", b"m1", 4, 4, None, True),
          Event(b"a", b"3", 5, 5, None, True)]


def history():
    """What clients saw of that; the write of revision 5 never got its answer."""
    return {
        "first": Operation(1, 0, 1, 2, writes={b"a": b"1"}, has_written=True),
        "read": Operation(2, 1.5, 2, 2, saw={b"a": (b"1", 2), b"b": None}),
        "txn": Operation(1, 1.6, 3, 3, writes={b"a": b"2", b"b": b"b1"}, expects={b"a": 2}, has_written=True),
        "refused": Operation(2, 2.5, 3.5, 3, writes={b"a": b"x"}, expects={b"a": 2}, saw={b"a": (b"2", 3)}),
        "delete": Operation(1, 4, 5, 4, writes={b"a": None, b"m": b"m1"}, has_written=True),
        "lost": Operation(3, 4.5, writes={b"a": b"never"}),
        "late": Operation(4, 0.5, writes={b"a": b"3"}, expects={b"a": 0}, saw={b"a": None}),
        "last": Operation(2, 6, 7, 5, saw={b"a": (b"3", 5)}),
        "old": Operation(2, 8, 9, 3, saw={b"a": (b"2", 3)}, is_serializable=True),
    }


def verdict(check, *args):
    try:
        check(*args)
    except AssertionError as why:
        return str(why)
    return ""


def judged(by_key=False, **changes):
    """The history with one field of one operation replaced: judged(read={"revision": 3})."""
    operations = history()
    for name, fields in changes.items():
        for field, value in fields.items():
            setattr(operations[name], field, value)
    return verdict(check_operations, Log(EVENTS), list(operations.values()), by_key)


@test
def what_a_store_does_is_accepted():
    equal(judged(), "")


@test
def each_impossible_history_is_refused_with_its_reason():
    contains(judged(read={"saw": {b"a": None}}), "this saw another")
    contains(judged(read={"began": 3.2, "ended": 3.3}), "behind the times")  # a stale read
    contains(judged(old={"is_serializable": False}), "behind the times")
    contains(judged(first={"revision": 3}), "not what was acknowledged")  # a lost write
    contains(judged(txn={"expects": {b"a": 1}}), "not as expected")
    contains(judged(refused={"expects": {b"a": 3}}), "although all was as expected")
    contains(judged(refused={"writes": {b"a": b"3"}}, late={"writes": {b"a": b"other"}}), "answered with a refusal")
    contains(judged(late={"writes": {b"a": b"other"}}), "nobody has written revision 5")
    contains(judged(late={"began": 7.5}), "behind the times")  # happened before it was asked for
    twice = EVENTS + [Event(b"a", b"3", 5, 6, b"3", True)]
    contains(verdict(check_operations, Log(twice), list(history().values())), "written twice")
    twice = EVENTS + [Event(b"a", b"1", 5, 6, b"3", True)]  # acknowledged once
    contains(verdict(check_operations, Log(twice), list(history().values())), "nobody has written revision 6")


@test
def each_key_may_be_judged_alone():
    equal(judged(by_key=True), "")
    older = {"began": 8, "ended": 9, "revision": 3, "saw": {b"b": (b"b1", 3)}}  # b has not changed since
    contains(judged(last=older), "behind the times")
    equal(judged(by_key=True, last=older), "")
    contains(judged(by_key=True, old={"is_serializable": False}), "behind the times")
    contains(judged(by_key=True, last={"revision": 2, "saw": {b"b": None}}), "behind the times")
    contains(judged(by_key=True, late={"began": 7.5}), "behind the times")


def watched(start=1, first=b"a", end=b"z", events=None, split=()):
    """What a watcher of that log was told; each revision in `split` begins another response."""
    out = Watched(first, end, start)
    for event in events if events is not None else [e for e in EVENTS if e.mod >= start and first <= e.key < end]:
        if not out.responses or (event.mod in split and out.responses[-1][1][-1].mod != event.mod):
            out.responses.append((5, []))
        out.responses[-1][1].append(event)
    return out


def told(watch):
    return verdict(check_watch, Log(EVENTS), watch)


@test
def watches_are_held_to_etcds_promises():
    equal(told(watched()), "")
    equal(told(watched(start=3, split=(3, 5))), "")
    equal(told(watched(first=b"b", end=b"c")), "")
    contains(told(watched(events=EVENTS[1:])), "instead of")  # one is missing
    contains(told(watched(events=EVENTS[:1] * 2)), "instead of")  # twice
    contains(told(watched(events=[EVENTS[0], EVENTS[2], EVENTS[1]])), "instead of")  # out of order
    contains(told(watched(first=b"b", end=b"c", events=EVENTS[:1])), "instead of")  # not asked for
    apart = watched(events=EVENTS[:2])
    apart.responses.append((5, EVENTS[2:]))
    contains(told(apart), "had been complete")  # a revision in two responses
    early = watched(events=EVENTS[:1])
    early.responses.append((3, []))
    contains(told(early), "had not heard")  # complete, it says
    for change in ({"previous": b"9"}, {"create": 1}):
        contains(told(watched(events=[replace(EVENTS[0], **change)])), "replaced" if "previous" in change else "whether its key is new")
    contains(told(watched(events=EVENTS[:2])), "had not heard")  # a part of a revision
    equal(told(replace(watched(events=EVENTS[:2]), is_cut=True)), "")
    contains(told(Watched(b"a", b"z", 1, [(3, []), (5, EVENTS)])), "had been complete")
    contains(told(replace(watched(), has_deletions=False)), "instead of")
    equal(told(replace(watched(events=EVENTS[3:4]), has_puts=False)), "")
    bare = watched(start=4, events=[replace(EVENTS[3], previous=None)], end=b"b")
    equal(["replaced" in verdict(check_watch, Log(EVENTS), bare, compacted) for compacted in (3, 4)], [True, False])
    contains(verdict(check_watch, Log([replace(EVENTS[0], wire=(b"x", b""))]), watched(events=EVENTS[:1])), "the bytes")


@test
def a_writer_accepts_only_what_it_has_sent():
    def judge_rows(**rows):
        """a=1 was acknowledged at revision 2. A transaction with a=2 and b=2 got no response."""
        writer = Writer([], 0)
        a, b = writer.prefix + b"a", writer.prefix + b"b"
        writer.writes, writer.versions = [Write({a: b"1"}, None, 0, 1, 2), Write({a: b"2", b: b"2"}, None, 1)], {a: 2, b: 1}
        return verdict(writer.compare, {writer.prefix + key.encode(): row for key, row in rows.items()}, 4, "m1")
    equal(judge_rows(a=(b"1", 2, 2, 1)) + judge_rows(a=(b"2", 2, 3, 2), b=(b"2", 3, 3, 1)), "")
    for said in judge_rows(), judge_rows(a=(b"1", 3, 3, 1)), judge_rows(a=(b"2", 2, 3, 2)), judge_rows(a=(b"2", 2, 3, 2), b=(b"2", 4, 4, 1)):
        contains(said, "lost write")
    contains(judge_rows(a=(b"2", 2, 4, 3), b=(b"2", 3, 4, 2)), "written twice")


@test
def a_cluster_notices_lost_writes_different_hashes_and_accusations():
    cluster = Cluster(2, ["--heartbeat-interval=20", "--election-timeout=200"])
    one, two = cluster.members
    for member in one, two:  # Each is a cluster of its own, and both have the same ID.
        member.flags += [f"--initial-cluster={member.name}={one.peer_url}", f"--initial-advertise-peer-urls={one.peer_url}"]
    cluster.start().patience = 0
    with Load([one], 1) as load:
        load.wait_for_writes()
    wait_until(lambda: "lost write: m2" in verdict(cluster.check), "the lost write")
    ctl(two, "put", "other", "1")
    wait_until(lambda: "equal hashes" in verdict(cluster.check), "the different hash")
    cluster.kill()
    Path(two.log).write_text("data inconsistency detected\n", encoding="ascii")
    contains(verdict(cluster.stop), "m2 has logged")
    program = Path(ETCD).read_bytes()
    equal([text for text in ACCUSATIONS if text.encode() not in program], [], "accusations that no member can log")


run()
