"""Recorded histories of watches, against the committed log.

Writers send transactions whose effect is known from their revision alone; watchers of many kinds
record what they are told, lose their server to kill -9, are overtaken by compaction, stop reading for
a while, and resume from the revision behind the last they saw. Afterwards the committed log is put
together from the writers' answers (a transaction without one is looked up by its marker key) and every
recording is checked against it, byte by byte (history.py).
"""
import functools
import os
import queue
import random
import threading
import time

os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")

import grpc  # noqa: E402

from history import Event, Log, Watched, check_watch  # noqa: E402
from pbtiny import Client, delete_request, field, message, op, parse, put_request, range_request, txn_request  # noqa: E402
from watchlib import NODELETE, NOPUT, Response, create_request, progress_request  # noqa: E402

LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")
KEYS = [b"k/%02d" % i for i in range(60)]


# ---- the committed log --------------------------------------------------------------------------

class Txn:
    """Puts and deletes of one transaction; `marker` is a key of its own, by which it can be found."""

    def __init__(self, number, rng):
        self.marker = b"m/%08d" % number
        self.revision = None
        keys = rng.sample(KEYS, rng.randint(1, 8))
        cut = rng.randint(0, len(keys)) if rng.random() < 0.4 else len(keys)
        size = rng.choice([8, 40, 200, 1500])
        self.puts = [(self.marker, b"")] + [(key, b"%08d" % number + b"." * size) for key in keys[:cut]]
        self.deletes = [(key, b"") for key in keys[cut:]]
        if rng.random() < 0.03:  # a whole span, away from what is put
            low = rng.randint(0, 50)
            inside = set(KEYS[low:low + 8])
            self.puts = [(k, v) for k, v in self.puts if k not in inside]
            self.deletes = [(k, e) for k, e in self.deletes if k not in inside] + [(KEYS[low], KEYS[low + 8])]

    def request(self):
        return txn_request([], [op(put=put_request(k, v)) for k, v in self.puts]
                           + [op(delete=delete_request(k, e)) for k, e in self.deletes])


def kv_bytes(key, create, mod, version, value):
    return message(f1=key, f2=create, f3=mod, f4=version, f5=value)


@functools.lru_cache(1 << 15)  # Many watchers receive the same bytes.
def decode(raw, has_previous):
    fields = dict(parse(raw))
    kv, prev = dict(parse(fields[2])), field(3, fields[3]) if 3 in fields else b""
    return Event(kv[1], None if fields.get(1) else kv.get(5, b""), kv.get(2, 0), kv[3],
                 dict(parse(fields[3])).get(5, b"") if prev else None, has_previous, (raw.removesuffix(prev), prev))


def log_of(txns):
    events, state = [], {}
    for txn in sorted((t for t in txns if t.revision is not None), key=lambda t: t.revision):
        for key, value in txn.puts:
            old = state.get(key)
            state[key] = (old[0] if old else txn.revision, txn.revision, old[2] + 1 if old else 1, value)
            events.append(message(f2=kv_bytes(key, *state[key]), f3=old and kv_bytes(key, *old)))
        for key, end in txn.deletes:
            for one in sorted(k for k in state if (key <= k < end if end else k == key)):
                events.append(message(f1=1, f2=kv_bytes(one, 0, txn.revision, 0, b""), f3=kv_bytes(one, *state.pop(one))))
    return Log([decode(raw, True) for raw in events])


# ---- those who write ----------------------------------------------------------------------------

class Pipeline:
    """Keeps some transactions in flight; learns their revisions, now or after a crash."""

    DEPTH = 16

    def __init__(self, server, seed):
        self.server = server
        self.rng = random.Random(seed)
        self.txns = []
        self.flying = []
        self.open()

    def open(self):
        self.channel = grpc.insecure_channel(self.server.url.replace("http://", ""),
                                             options=[("grpc.use_local_subchannel_pool", 1)])
        self.call = self.channel.unary_unary("/etcdserverpb.KV/Txn")

    def send(self, pace=0.0):
        txn = Txn(len(self.txns), self.rng)
        self.txns.append(txn)
        self.flying.append((txn, self.call.future(txn.request(), timeout=20)))
        if len(self.flying) >= self.DEPTH:
            self.take()
        if pace:
            time.sleep(pace)

    def take(self):
        txn, future = self.flying.pop(0)
        try:
            txn.revision = dict(parse(dict(parse(future.result()))[1]))[3]
        except grpc.RpcError:
            txn.revision = -1  # to be looked up
            return False
        return True

    def settle(self):
        while self.flying:
            self.take()

    def crash(self):
        """The server was killed: what became of those in flight is asked of the one started after."""
        self.settle()
        self.channel.close()
        self.open()

    def look_up(self):
        client = Client(self.server)
        for txn in self.txns:
            if txn.revision == -1:
                _, _, reply = client.kv("Range", range_request(txn.marker))
                rows = [value for number, value in parse(reply) if number == 2]
                txn.revision = dict(parse(rows[0]))[3] if rows else None
        client.close()


# ---- those who watch ----------------------------------------------------------------------------

SMALL_WINDOW = [("grpc.http2.lookahead_bytes", 16384), ("grpc.http2.bdp_probe", 0)]


class Watcher(threading.Thread):
    """Records a Watched for each stream. Resumes for ever, until told to finish."""

    def __init__(self, server, key, end=b"", start=1, prev=False, filters=(), fragment=False, progress=False, slow=0.0):
        super().__init__(daemon=True)
        self.server = server
        self.key, self.end, self.prev, self.filters = key, end, prev, filters
        self.fragment, self.progress, self.slow = fragment, progress, slow
        self.start_at = start
        self.next = start
        self.sessions = []
        self.target = None  # finish after a progress note of this revision
        self.compactions = []
        self.failure = None
        self.quit = False
        self.call = None
        self.events = 0
        self.is_after_progress = False  # The last response was a progress notification.

    def name_of(self):
        return f"{self.key}..{self.end} start {self.start_at} prev {self.prev} filters {self.filters} slow {self.slow}"

    def run(self):
        try:
            while not self.quit:
                try:
                    self._session()
                except grpc.RpcError:
                    time.sleep(0.05)
        except Exception as why:  # pylint: disable=broad-except
            self.failure = why

    def _session(self):
        channel = grpc.insecure_channel(self.server.url.replace("http://", ""),
                                        options=[("grpc.max_receive_message_length", -1),
                                                 ("grpc.use_local_subchannel_pool", 1)] + SMALL_WINDOW)
        out = queue.Queue()
        out.put(create_request(self.key, self.end, start=self.next, prev=self.prev, filters=self.filters,
                               fragment=self.fragment, progress=self.progress))
        end = {b"": self.key + b"\0", b"\0": b"\xff"}.get(self.end, self.end)
        record = Watched(self.key, end, self.next, has_puts=NOPUT not in self.filters, has_deletions=NODELETE not in self.filters)
        self.sessions.append(record)
        try:
            self.call = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(out.get, None))
            asked = False
            for index, raw in enumerate(self.call):
                if self._take(raw, record, index == 0):
                    return
                if self.slow:
                    time.sleep(self.slow if self.target is None else 0)
                # The gRPC proxy may respond while a slow watch still catches up.
                if self.target is not None and (not asked or self.is_after_progress):
                    asked = True
                    out.put(progress_request())
        finally:
            out.put(None)
            channel.close()

    def finish(self, revision):
        """From now on it is in a hurry. A quiet stream is torn and resumed, so that it notices."""
        self.target = revision
        if self.call is not None:
            self.call.cancel()

    def _take(self, raw, record, is_first):
        """True: the session is over."""
        fields = parse(raw)
        one = dict(fields)
        header = dict(parse(one[1]))
        events = [decode(value, self.prev) for number, value in fields if number == 11]
        is_fragment = bool(one.get(7))
        if one.get(4):
            compacted = one.get(5, 0)
            if not compacted:
                raise AssertionError(f"canceled: {Response(raw)}")
            self.compactions.append((self.next, compacted))
            self.next = compacted
            return True
        assert bool(one.get(3)) == is_first, f"created: {Response(raw)}"
        assert not events or header[3] >= events[-1].mod, f"the header is behind its events: {Response(raw)}"
        if events and record.is_cut:
            record.responses[-1][1].extend(events)
        elif events or not is_first:
            record.responses.append((header.get(3, 0), events))
        record.is_cut = is_fragment
        self.events += len(events)
        self.is_after_progress = not events and not one.get(3)
        if events and not is_fragment:
            self.next = events[-1].mod + 1
        elif self.is_after_progress:
            self.next = max(self.next, header.get(3, 0) + 1)
            if self.target is not None and header.get(3, 0) >= self.target:
                self.quit = True
                return True
        return False

    def check(self, log, compacted):
        if self.failure is not None:
            raise self.failure
        for session in self.sessions:
            check_watch(log, session, compacted)
        return self.events


FLAGS = ["--watch-progress-notify-interval=300ms", "--snapshot-count=2000"]


def history(events_wanted, kills, seed, server, fail):
    """One run: load, watchers, compactions, failures; then the check. Returns events checked.

    Clients talk to `server`, which may be a proxy; fail(n) lets something die and come back."""
    writer = Pipeline(server, seed)
    rng = random.Random(seed)
    everything = dict(key=b"\x00", end=b"\x00")
    kinds = [
        dict(key=b"k/", end=b"k0"), dict(key=b"k/", end=b"k0", prev=True, progress=True),
        dict(key=b"k/", end=b"k0", prev=True, slow=0.02), dict(key=b"k/", end=b"k0", filters=(NOPUT,), prev=True),
        dict(key=KEYS[7]), dict(key=KEYS[7], prev=True, slow=0.05), dict(key=KEYS[8], filters=(NODELETE,)),
        dict(key=KEYS[20], end=KEYS[30], prev=True, fragment=True), dict(slow=0.3, **everything),
        dict(progress=True, **everything), dict(key=b"none", progress=True), dict(key=KEYS[50], end=b"\x00", prev=True),
    ]
    watchers = []

    def watch(start, kind):
        one = Watcher(server, start=start, **kind)
        one.start()
        watchers.append(one)

    for kind in kinds:
        watch(1, kind)
    compacted = 0
    killed = 0
    sent = 0
    while sum(w.events for w in watchers) < events_wanted or killed < kills:
        for _ in range(150):
            writer.send()
        sent += 150
        progress = sum(w.events for w in watchers)
        known = max((t.revision for t in writer.txns if t.revision and t.revision > 0), default=1)
        if len(watchers) < 60 and rng.random() < 0.5:  # more start, anywhere
            watch(rng.choice([1, known - 500 if known > 500 else 1, known, known + 50]), rng.choice(kinds))
        if rng.random() < 0.25 and known > 400:
            client = Client(server)
            target = known - rng.choice([0, 10, 300])
            if target > compacted:
                code, details, _ = client.kv("Compact", message(f1=target))
                if code == "OK":
                    compacted = target
            client.close()
        if killed < kills and progress > (killed + 1) * events_wanted / (kills + 1):
            killed += 1
            fail(killed)
            writer.crash()
    for _ in range(150):  # so that every start in the future comes to pass
        writer.send()
    writer.settle()
    writer.look_up()
    log = log_of(writer.txns)
    for watcher in watchers:
        watcher.finish(log.revisions[-1])
    end = time.monotonic() + (600 if LONG else 180)
    for watcher in watchers:
        watcher.join(max(0.1, end - time.monotonic()))
        assert not watcher.is_alive(), f"{watcher.name_of()} does not catch up: next {watcher.next} of {log.revisions[-1]}"
    checked = sum(watcher.check(log, compacted) for watcher in watchers)
    resumed = sum(len(w.sessions) - 1 for w in watchers)
    overtaken = sum(len(w.compactions) for w in watchers)
    print(f"# {len(log.events)} events in {log.revisions[-1]} revisions, told {checked} times to {len(watchers)} watchers; "
          f"{killed} kills, {resumed} resumptions, {overtaken} overtaken by compaction", flush=True)
    assert resumed >= killed * 5 and checked >= events_wanted
    writer.channel.close()
    return checked


def check_metrics(server):
    """Everybody has left."""
    end = time.monotonic() + 60
    names = ["etcd_debugging_mvcc_watcher_total", "etcd_debugging_mvcc_watch_stream_total",
             "etcd_debugging_mvcc_slow_watcher_total", "etcd_debugging_mvcc_pending_events_total"]
    while [server.metric(name) for name in names] != [0, 0, 0, 0]:
        assert time.monotonic() < end, {name: server.metric(name) for name in names}
        time.sleep(0.1)
    assert server.metric("etcd_debugging_mvcc_events_total") > 0
