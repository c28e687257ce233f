"""The judge of test/e2e/cluster/chaos_test.py: it accepts what a store does, and names each thing that none does."""
import copy

from harness import contains, equal, run, test
from history import Event, Log, Operation, Watched, Wrong, check_operations, check_watch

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
    except Wrong as why:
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
        event = copy.copy(EVENTS[0])
        for name, value in change.items():
            setattr(event, name, value)
        contains(told(watched(events=[event])), "replaced" if "previous" in change else "whether its key is new")


run()
