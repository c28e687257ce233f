"""kill -9 at random moments under load. Several clients write and keep what was acknowledged; after
every restart all of it is there, what was under way is there whole or not at all, the revision has
not gone back, and the database is sound. 12 kills under load; ETCDC_LONG=1 makes it 200. Where there is a
build with failpoints, every third death is at one of them, each in its turn."""
import collections
import itertools
import os
import random
import shutil
import signal
import subprocess
import threading
import time

from harness import USES_UPSTREAM, Server, equal, pick_seed, quick_tier, run, test
from acked import Load, everything, put
from datadir import Directory, check_db, files, hash_kv, long_form, note, observe, revision, same, serving
from failpoints import ETCD, UNDER_LOAD, Failpoints
from pbtiny import Client, compare, delete_request, message, op, put_request, txn_request

KILLS = 200 if long_form() else 12
SEED = pick_seed()
WRITERS = 4
SHARED = [b"shared/%d" % i for i in range(6)]  # always written together, with one value
COUNTS = collections.Counter()
marks = set()  # the values that were sent for the shared keys
is_bulky = threading.Event()


def workload(writer):
    rng, serials = random.Random(f"{SEED}/{writer.number}"), itertools.count()
    keys = sorted(writer.prefix + b"%d" % number for number in range(12))

    def value():
        size = 1000000 if is_bulky.is_set() and rng.randrange(3) == 0 else rng.choice([0, 10, 100, 1000, 20000])
        return b"%d-" % next(serials) + b"x" * size

    while True:
        kind, key = rng.randrange(20), rng.choice(keys)
        if kind < 9:
            yield put(key, value())
        elif kind < 12:
            yield "DeleteRange", delete_request(key), {key: None}
        elif kind < 13:
            low, high = sorted(rng.sample(range(len(keys)), 2))
            yield "DeleteRange", delete_request(keys[low], keys[high]), dict.fromkeys(keys[low:high])
        elif kind < 19:
            change = {key: None, **{rng.choice(keys): value() for _ in range(rng.randrange(1, 6))}}
            ops = [op(put=put_request(one, new)) if new else op(delete=delete_request(one)) for one, new in change.items()]
            if kind < 16:
                marks.add(mark := b"%d-%d" % (writer.number, next(serials)))
                ops += [op(put=put_request(one, mark)) for one in SHARED]
            yield "Txn", txn_request([compare(0, 0, b"never", 0)], ops), change
        elif (at := writer.revision() - rng.randrange(5, 200)) > 0:
            COUNTS["compactions"] += writer.client.kv("Compact", message(f1=at, f2=rng.randrange(2)))[0] == "OK"


def check_all(server, load, rng, floor):
    """Returns the revision, the hash and the compact revision."""
    equal([failure.split()[0] for failure in load.failures()], ["UNAVAILABLE"] * WRITERS, load.failures())
    load.check(server)
    client = Client(server)
    shared = everything(client, b"shared/", b"shared0")
    equal(len({shared.get(key) for key in SHARED}), 1, f"a transaction is half applied: {shared}")
    assert {row[0] for row in shared.values()} <= marks, f"nobody has written {shared}"
    now, (hashed, compact) = revision(client), hash_kv(client)
    assert now >= floor, f"the revision went back from {floor} to {now}"
    for write in rng.sample(load.acknowledged(), min(20, len(load.acknowledged()))):
        if write.revision >= compact and all(write.change.values()):
            for key, value in write.change.items():
                equal(everything(client, key, b"", write.revision)[key][0], value, f"{key} at revision {write.revision}")
    client.close()
    return now, hashed, compact


def start(server, rng):
    """Starts; sometimes kills it while it does, and starts again."""
    while rng.randrange(4) == 0:
        server.start(wait=False)
        time.sleep(rng.uniform(0, 0.06))
        server.kill()
        COUNTS["kills while starting"] += 1
    server.start(wait=False)
    serving(server)


def flags(rng):
    return ["--snapshot-count", str(rng.choice([10, 50, 500])), "--snapshot-catchup-entries", str(rng.choice([1, 20])),
            "--backend-batch-interval", rng.choice(["1ms", "10ms", "100ms", "10s"]),
            "--backend-batch-limit", rng.choice(["10", "200", "10000"]),
            "--compaction-batch-limit", rng.choice(["3", "50"]), "--compaction-sleep-interval", rng.choice(["1ms", "20ms"]),
            "--max-wals", "2", "--max-snapshots", "2", "--max-request-bytes", "10000000"]


class Death:
    """How a server comes to its end: at a failpoint when it is that one's turn, else by a kill."""

    def __init__(self):
        self.turn = 0
        self.ours = None
        self.points = UNDER_LOAD
        self.died_at = set()
        self.failpoints = None
        self.point = None

    def prepare(self, server):
        self.ours = self.ours or server.binary
        self.point = None
        server.binary, server.env = self.ours, None
        if self.points and self.turn % 3 == 2:
            self.point = self.points[self.turn // 3 % len(self.points)]
            self.failpoints = Failpoints()
            server.binary, server.env = ETCD, {"GOFAIL_HTTP": f"127.0.0.1:{self.failpoints.port}"}
        self.turn += 1

    def come(self, server):
        """A point that nobody passes within a few seconds is given up."""
        if self.point is not None:
            server.process.expect_exit(2)  # the point may also be passed between the timeout and the kill
            self.failpoints.arm(self.point, "panic")
            try:
                equal(server.process.wait(5), 2, server.logged()[-1000:])
                self.died_at.add(self.point)
                COUNTS["deaths at failpoints"] += 1
                server.stop()
                return
            except subprocess.TimeoutExpired:
                pass
        server.kill()
        COUNTS["kills"] += 1


@test
def nothing_acknowledged_is_lost_by_kills_under_load():
    rng = random.Random(SEED)
    server = Server()
    load = Load([server], WRITERS, starts=False, workload=workload, retries=False, timeout=60)
    newest, most_segments = 0, 0
    death = Death()
    for turn in range(KILLS):
        (is_bulky.set if turn % 6 == 5 else is_bulky.clear)()
        server.flags = flags(rng)
        death.prepare(server)
        start(server, rng)
        load.start()
        time.sleep(rng.choice([rng.uniform(0, 0.1), rng.uniform(0.1, 1.2)]))
        death.come(server)
        load.join()
        COUNTS["checks of the file"] += check_db(os.path.join(server.data_dir, "member/snap/db"))
        start(server, rng)
        newest, hashed, compact = check_all(server, load, rng, newest)
        most_segments = max(most_segments, len(files(server, "wal", ".wal")))
        # Nobody writes: another kill changes nothing.
        server.kill()
        COUNTS["quiet kills"] += 1
        serving(server.start(wait=False))
        client = Client(server)
        again = (revision(client),) + hash_kv(client)
        client.close()
        equal(again, (newest, hashed, compact), "revision, HashKV and compact revision of a quiet store after a kill")
        server.stop(rng.choice([signal.SIGKILL, signal.SIGTERM]))
    check_db(os.path.join(server.data_dir, "member/snap/db"))
    note(f"{load.count()} writes, " + ", ".join(f"{count} {name}" for name, count in COUNTS.items()))
    if death.points:
        note(f"died at {len(death.died_at)} of {len(death.points)} failpoints")
        if KILLS >= 3 * len(death.points):
            equal(sorted(death.died_at), sorted(death.points), "failpoints that somebody died at")
    note(f"revision {newest}; {most_segments} segments at most, {len(files(server, 'snap', '.snap'))} .snap files")
    if USES_UPSTREAM and shutil.which("etcd") and shutil.which("etcdctl"):
        directory = Directory()
        directory.server = server
        server.flags = []
        seen = observe(directory.start("ours"), every=10)
        server.stop()
        same(observe(directory.start("go"), every=10), seen, "Go etcd on what is left")
        server.stop()


run(quick_tier)
