"""Decides what a candidate does worse than the reference, from repeated runs of one plan on both."""
import collections
import re

# One connection in three reaches the faulty member. The chance that it always does so on one side and never on the other is 0.01%.
ROUNDS = 6
REQUEST_SECONDS = 7  # the members' default timeout
CRASH = "the library has crashed"
REFUSAL = "there is no connection available"
REPLAYS_CREATION = "repeats the event before its creation"
# One of these is enough, if the reference never shows it. Anything else must occur in every round.
# clientv3 3.4 can mix up its watchers, or crash, with any server: after a rejected token, it reads the old and the new stream.
GRAVE = re.compile(r"(repeated|lost) write|^(?!clientv3-3.4).*skipped event|old linearizable read")
# Libraries have many texts for these two, which depend on the moment.
DEADLINE = re.compile(r"deadline|timeout|timed out", re.I)
CONNECTION = re.compile(r"connect|transport|socket|closed|closing|reset|broken pipe|eof|goaway|io exception|incompleteread|h2 protocol", re.I)


def kind_of(error):
    """Removes what differs between two occurrences of the same error."""
    if "etcdserver: server stopped" in error:  # Upstream closes the connection instead. Both are Unavailable.
        return "connection lost"
    if found := re.search(f"(etcdserver|mvcc): [a-z:, ]*[a-z]|{REFUSAL}", error):
        return found[0].partition(", possibly due to")[0]
    if DEADLINE.search(error):
        return "deadline exceeded"
    return "connection lost" if CONNECTION.search(error) else re.sub(r"\d+", "N", error)[:120]


def kind_of_event(client, watch, has_start, is_first, version, previous):
    """Names an event that does not follow the previous version of its key."""
    # Without a start revision or an event, clientv3 resumes a watch at the revision of its creation, instead of the next one.
    if client.startswith("clientv3") and not has_start and is_first and version == previous:
        return f"{watch} {REPLAYS_CREATION}"
    return "repeated event" if version <= previous else "skipped event"


def kind_of_repeat(client, put, kills):
    """Names a put that was applied more than once. `put` and each of `kills` are intervals of time."""
    # Node's etcd3 resends a put after every Unavailable. No server can know the outcome after a kill or `request timed out`.
    if client == "node" and (put[1] - put[0] >= REQUEST_SECONDS or any(put[0] <= end and begin <= put[1] for begin, end in kills)):
        return "resends a put of unknown outcome"
    return "repeated write"


class Observations:
    def __init__(self, kinds=(), counts=(), attempts=()):
        self.kinds, self.counts = collections.Counter(kinds), collections.Counter(counts)
        self.attempts = dict(attempts)  # by gRPC method: the calls that members received, per call of a program

    def add(self, client, route, what):
        """On routes other than "one", chance decides whether a stream is at the faulty member. So they are compared together."""
        self.kinds[f"{client}: {what}"] += 1
        if route == "one":
            self.kinds[f"{client} via one: {what}"] += 1


def findings(references, candidates):
    """Returns the findings that all rounds so far support. Later rounds can refute them."""
    found = []
    for kind in set().union(*(run.kinds for run in candidates)):
        counts = [run.kinds[kind] for run in candidates]
        # A watch that the reference always ends cannot show what the library does when it resumes one.
        ended = kind.replace(REPLAYS_CREATION, "ended")
        is_excused = any(run.kinds[kind] for run in references) or all(run.kinds[ended] for run in references)
        if not is_excused and (all(counts) or GRAVE.search(kind)):
            found.append(f"{kind} ({counts}, and never with the reference)")
    for field, factor, margin in (("counts", 1.5, 8), ("attempts", 2, 2)):
        for name in getattr(candidates[0], field):
            theirs, ours = ([round(getattr(run, field)[name], 1) for run in runs] for runs in (references, candidates))
            if min(ours) > factor * max(theirs) + margin:
                found.append(f"{name}{' attempts per call' * (field == 'attempts')}: {ours} instead of {theirs}")
    crashed = tuple(kind.partition(":")[0] for run in references for kind in run.kinds if kind.endswith(CRASH))
    return sorted(text for text in found if not text.startswith(crashed) or GRAVE.search(text))
