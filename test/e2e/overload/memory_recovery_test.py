"""Keys that have filled --max-memory-bytes can be deleted within twice the limit, and the member then serves again."""
import base64
import json
import os
import signal
import threading
import time
from pathlib import Path

from harness import IS_SANITIZED, Server, Unsupported, contains, ctl, equal, long_tier, memory_within, run, test, wait_until
from cluster import Cluster, wait_for_log
from pbtiny import Client, delete_request, field, op, put_request, range_request, txn_request
from watchlib import Stream

MIB = 1 << 20
LIMIT = 64 * MIB
FLAGS = [f"--max-memory-bytes={LIMIT}", "--unsafe-no-fsync"]
BATCH = 384
LEASE = 7
LEAKED = 6000  # Their list is longer than a piece of the JSON gateway.
# The member would count the freed memory in ASan's quarantine towards its limit.
os.environ["ASAN_OPTIONS"] += ":quarantine_size_mb=1:malloc_context_size=2"


def heap(server):
    """0 while it is not running."""
    try:
        return int(Path(f"/proc/{server.process.pid}/status").read_text().split("RssAnon:")[1].split()[0]) * 1024
    except (OSError, IndexError):
        return 0


class Peak(threading.Thread):
    """Checks that no member exceeds `bound` during the block."""

    def __init__(self, what, servers, bound=2 * LIMIT):
        super().__init__(daemon=True)
        self.what, self.servers, self.bound, self.most, self.is_over = what, servers, bound, 0, threading.Event()

    def run(self):
        while not self.is_over.wait(0.002):
            self.most = max(self.most, *map(heap, self.servers))

    def __enter__(self):
        self.start()

    def __exit__(self, *_):
        self.is_over.set()
        self.join()
        print(f"# {self.what}: peak {self.most // MIB} MiB")
        memory_within(self.most, self.bound, self.what)


def fill(server, key_len, lease=0, kept=0, count=None):
    """Puts `count` keys, or as many as the limit allows, and returns their number. Of five, `kept` are in app/ and the others in bad/."""
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    batch = BATCH if key_len * BATCH < 1 << 20 else 128  # fits in a request
    puts = [op(put=put_request(b"%s/######%0*d" % (b"app" if i % 5 < kept else b"bad", key_len - 10, i), lease=lease)) for i in range(batch)]
    template = txn_request(success=[op(txn=txn_request(success=puts[i:i + 64])) for i in range(0, batch, 64)])
    client, batches, refusals = Client(server), 0, 0
    while refusals < 3 and (count is None or batches * batch < count):
        code, text, _ = client.kv("Txn", template.replace(b"######", b"%06d" % batches))
        if code == "OK":
            batches, refusals = batches + 1, 0
        else:
            contains(text, "memory is short")
            refusals += 1
            time.sleep(0.25)  # Buffers return to the system.
    client.close()
    return batches * batch


def reads_work(server):
    return server.get("/v3/kv/range", "POST", data=b'{"key": "eA==", "serializable": true}')[0] == 200


def restart(server):
    """A member that is short of memory does not report itself as healthy."""
    server.start(wait=False)
    wait_until(lambda: ctl(server, "del", "absent", check=False)[0] == 0, "the start")


def compact(server):
    ctl(server, "compact", "--physical", str(int(server.metric("etcd_debugging_mvcc_current_revision"))))


def await_commit(server, keys):
    wait_until(lambda: server.metric("etcd_debugging_mvcc_keys_total") == keys and server.metric("etcdc_backend_pending_bytes") == 0, "the commit")


def delete_and_recover(key_len, kept, left=None):
    server = Server(flags=FLAGS).start()
    watcher = Stream(server)
    fill(server, key_len, kept=kept, count=1)
    watcher.create(key=b"bad/", end=b"bad0", filters=[0])
    compact(server)  # Hashes after the first compaction need a map of the keys.
    count = fill(server, key_len, kept=kept)
    with Peak(f"{count} keys of {key_len} bytes", [server]):
        ctl(server, "endpoint", "hashkv")
        ctl(server, "txn", stdin='version("compact_rev_key") = "0"\n\nput compact_rev_key 1\n\nget compact_rev_key\n\n')
        deleted = int(ctl(server, "del", "--prefix", "bad/")[1])
        contains(repr(watcher.next()), "memory is short for the events of one revision")
        await_commit(server, count - deleted + 1)
        compact(server)
        wait_until(lambda: reads_work(server) and heap(server) < (left or LIMIT * (2 + kept) // 5), "the recovery")
    ctl(server, "put", "k", "v")
    watcher.close()
    equal(server.stop(), -15)


@test
def deleting_most_keys_and_compacting_at_that_revision_ends_a_shortage():
    delete_and_recover(900, kept=1)


@test
def so_does_deleting_few_long_keys():
    delete_and_recover(4100, kept=0, left=LIMIT * 4 // 5)


@test
@long_tier
def so_does_deleting_short_keys():
    delete_and_recover(13, kept=0)
    delete_and_recover(60, kept=1)


@test
@long_tier
def a_replayed_delete_stays_within_twice_the_limit():
    server = Server(flags=FLAGS).start()
    fill(server, 60)
    server.stop()
    database = Path(server.data_dir, "member/snap/db")
    before = database.read_bytes()
    restart(server)
    ctl(server, "del", "--prefix", "bad/")
    server.kill()
    database.write_bytes(before)
    with Peak("the replay", [server]):
        restart(server)
        await_commit(server, 0)
    equal(server.stop(), -15)


@test
def whatever_frees_memory_or_inspects_the_member_is_admitted():
    server = Server(flags=["--unsafe-no-fsync"]).start()
    client = Client(server)
    client.call("/etcdserverpb.Lease/LeaseGrant", field(1, 600) + field(2, LEASE))
    grant = client.channel.unary_unary("/etcdserverpb.Lease/LeaseGrant")
    for _ in range(LEAKED // 500):
        for response in [grant.future(field(1, 600)) for _ in range(500)]:
            response.result()
    for first in range(0, 1000, 100):
        equal(client.kv("Txn", txn_request(success=[op(put=put_request(b"leased/%0100d" % i, lease=LEASE)) for i in range(first, first + 100)]))[0], "OK")
    client.close()
    fill(server, 2000, count=LIMIT // 2000)
    server.stop()
    server.flags = FLAGS
    restart(server)
    client = Client(server)
    equal(client.kv("Put", put_request(b"k"))[0], "RESOURCE_EXHAUSTED")
    equal(reads_work(server), False, "reads at the limit")
    get, put = op(range=range_request(b"k")), op(put=put_request(b"new"))
    deletes = [op(delete=delete_request(b"absent/%01000d" % i)) for i in range(100)]
    for what, request, is_admitted in (("a conditional delete", txn_request(success=deletes[:1], failure=[get]), True),
                                       ("a large nested one", txn_request(success=[op(txn=txn_request(success=deletes))]), True),
                                       ("one with a put", txn_request(success=deletes, failure=[put]), False)):
        equal(client.kv("Txn", request)[0], "OK" if is_admitted else "RESOURCE_EXHAUSTED", what)
    in_json = {"success": [{"request_delete_range": {"key": base64.b64encode(b"absent/%01000d" % i).decode()}} for i in range(100)]}
    equal(server.get("/v3/kv/txn", "POST", data=json.dumps(in_json).encode())[0], 200)
    equal(client.call("/v3lockpb.Lock/Unlock", field(1, b"k" * 20000))[0], "OK")
    equal(client.call("/v3electionpb.Election/Resign", field(1, field(1, b"e") + field(2, b"k" * 20000) + field(3, 2)))[0], "OK")
    for command in "endpoint status", "endpoint hashkv", "member list", "alarm list", "limit set default --requests-per-second=100000", \
            "quota set bad/ --max-keys=1":
        ctl(server, *command.split())
    contains(ctl(server, "limit", "list")[1], "100000")
    contains(ctl(server, "quota", "list")[1], "bad/")
    contains(ctl(server, "lease", "list")[1], f"found {LEAKED + 1} leases")
    equal(len(json.loads(server.get("/v3/lease/leases", "POST", data=b"{}")[2])["leases"]), LEAKED + 1)
    equal(ctl(server, "lease", "timetolive", str(LEASE), "--keys")[1].count("leased/"), 1000)
    equal(len(json.loads(server.get("/v3/lease/timetolive", "POST", data=b'{"ID": %d, "keys": true}' % LEASE)[2])["keys"]), 1000)
    for command in "limit del default", "quota del bad/":
        ctl(server, *command.split())
    contains(ctl(server, "du", check=False)[2], "Add --history")
    contains(ctl(server, "du", "--history")[1], "bad/")
    ctl(server, "snapshot", "save", f"{server.dir}/saved.db")
    client.close()
    equal(server.stop(), -15)


@test
def a_txn_that_would_copy_more_than_the_limit_is_refused():
    server = Server(flags=FLAGS).start()
    client = Client(server)
    for i in range(70):
        wait_until(lambda i=i: client.kv("Put", put_request(b"%d" % i, bytes(MIB)))[0] == "OK", "a put")
    copies = [op(put=put_request(b"%d" % i) + field(5, 1)) for i in range(70)]
    equal(client.kv("Txn", txn_request(success=[op(txn=txn_request(success=copies))]))[0], "RESOURCE_EXHAUSTED")
    with Peak("a Txn with ignore_value", [server]):
        equal(client.kv("Txn", txn_request(success=copies[:50]))[0], "OK")
    wait_until(lambda: IS_SANITIZED or heap(server) < LIMIT // 2, "the copies are freed without a further write")
    client.close()
    equal(server.stop(), -15)


@test
@long_tier
def so_is_one_at_a_follower_that_knows_only_smaller_values():
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    cluster = Cluster(flags=FLAGS).start()
    leader = cluster.leader()
    follower = next(member for member in cluster.members if member is not leader)
    client, late = Client(leader), Client(follower)
    late.put_all([(b"%d" % i, b"small") for i in range(70)])
    follower.pause()
    for i in range(70):
        wait_until(lambda i=i: client.kv("Put", put_request(b"%d" % i, bytes(MIB)))[0] == "OK", "a put")
    copies = txn_request(success=[op(put=put_request(b"%d" % i) + field(5, 1)) for i in range(70)])
    call = late.channel.unary_unary("/etcdserverpb.KV/Txn").future(copies, timeout=60)
    follower.process.send_signal(signal.SIGCONT)
    assert call.code().name in ("RESOURCE_EXHAUSTED", "UNAVAILABLE"), call.code()
    equal(json.loads(ctl(leader, "get", "0", "--keys-only", "-w", "json")[1])["kvs"][0]["version"], 2)
    client.close()
    late.close()
    cluster.stop()


@test
@long_tier
def a_snapshot_and_the_end_of_a_lease_stay_within_twice_the_limit():
    cluster = Cluster(flags=[*FLAGS, "--snapshot-count=10", "--snapshot-catchup-entries=1"]).start()
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    client = Client(leader)
    client.call("/etcdserverpb.Lease/LeaseGrant", field(1, 600) + field(2, LEASE))
    count = fill(leader, 60, lease=LEASE)
    with Peak("the snapshot", cluster.members):
        follower.stop(signal.SIGKILL)
        for i in range(7000):  # more bytes than the leader keeps for a follower
            equal(client.kv("DeleteRange", delete_request(b"%01000d" % i))[0], "OK")
        follower.start(wait=False)
        wait_for_log(follower, "applied snapshot")
    wait_until(lambda: heap(follower) < LIMIT + 8 * MIB, "the old state is freed")
    with Peak(f"a lease with {count} keys", cluster.members):
        ctl(leader, "lease", "revoke", str(LEASE))
        for member in cluster.members:
            await_commit(member, 0)
            wait_until(lambda: reads_work(member), "reads")
    client.close()


@test
def without_a_limit_a_delete_takes_little_memory_and_returns_it():
    server = Server(flags=["--unsafe-no-fsync"]).start()
    count = fill(server, 60, count=300000)
    await_commit(server, count)
    before = heap(server)
    with Peak(f"{count} keys in {before // MIB} MiB", [server], before + 160 * count):
        ctl(server, "del", "--prefix", "bad/")
        await_commit(server, 0)
    deadline = time.monotonic() + 10  # sooner than the periodic trimming of the heap
    while heap(server) > before + 8 * MIB:
        equal(time.monotonic() < deadline, True, f"{heap(server) // MIB} MiB after the delete")
        time.sleep(0.05)
    equal(server.stop(), -15)


run()
