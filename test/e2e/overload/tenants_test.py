"""No tenant's writes raise NOSPACE or make another's write fail, if the quotas sum to at most an eighth of the database's."""
import contextlib
import json
import random
import threading

import grpc
from harness import IS_SANITIZED, Server, Unsupported, contains, ctl, equal, long_tier, pick_seed, run, test, wait_until
from metrics_port import ServerWithMetricsPort
from auth_clients import FAST_LOGINS, add_role, add_user, post
from cluster import Cluster
from pbtiny import Client, delete_request, message, op, parse, put_request, range_request, txn_request

MIB = 1 << 20
HISTORY = "etcdserver: quota exceeded: history"


def compact(server, *flags):
    revision = dict(parse(dict(parse(Client(server).kv("Range", range_request(b"x"))[2]))[1]))[3]
    ctl(server, "compaction", *flags, str(revision))


def overwrite(client, key, size):
    """Returns the number of accepted puts, and the error of the first other one."""
    for count in range(10000):
        code, details, _ = client.kv("Put", put_request(key, bytes(size)))
        if code != "OK":
            return count, f"{code}: {details}"
    raise AssertionError("no put was rejected")


@test
def history_stops_only_its_tenant_and_only_until_a_compaction():
    server = ServerWithMetricsPort(flags=[f"--quota-backend-bytes={32 * MIB}"]).start()
    client = Client(server)
    for prefix, size in (("t/", "4MB"), ("t/a/", "1MB"), ("t/b/", "1MB")):
        ctl(server, "quota", "set", prefix, f"--max-bytes={size}")
    ctl(server, "quota", "set", "t/a/k", "--max-bytes=1", "--report-only")
    equal(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=1000, f2=5))[0], "OK")
    equal(client.kv("Put", put_request(b"t/a/leased", lease=5))[0], "OK")
    count, error = overwrite(client, b"t/a/key", 100_000)
    assert count * 100_000 > 16 * MIB, f"only {count} puts were accepted, with half of the database free"
    contains(error, f"RESOURCE_EXHAUSTED: {HISTORY} (quota t/a/)")
    contains(error, "compaction")
    assert server.metric('etcdc_quota_share_used_ratio{limit="max_bytes",mode="enforce",rule="quota t/a/"}') > 1
    server.restart()
    client = Client(server)
    contains(overwrite(client, b"t/a/key", 100_000)[1], HISTORY)
    for key in (b"t/b/key", b"t/key"):
        for _ in range(10):
            equal(client.kv("Put", put_request(key, bytes(100_000)))[:2], ("OK", ""))
    equal(client.kv("DeleteRange", delete_request(b"t/a/key"))[0], "OK")
    equal(client.call("/etcdserverpb.Lease/LeaseRevoke", message(f1=5))[0], "OK")
    compact(server, "--physical")
    equal(client.kv("Put", put_request(b"t/a/key", bytes(100_000)))[:2], ("OK", ""))
    equal(ctl(server, "alarm", "list")[1], "")
    for excess in (0, 1):
        ctl(server, "quota", "set", "t/", f"--max-bytes={4 * MIB - 2_000_000 + excess}")
        equal(server.metric("etcdc_quota_overcommitted"), excess)


def write_pattern(client, prefix, sizes, most_kept=None):
    """Repeats puts of these sizes, and returns the first error, or "" once `most_kept` bytes are stored.

    A positive size is that of a new key. A negative one overwrites a key, so that a compaction removes its row."""
    repeats = min(128 // len(sizes), 1 + 30_000 // sum(map(abs, sizes)))
    kept = 0
    while most_kept is None or kept < most_kept:
        puts = [op(put=put_request(prefix + (b"%x.%x" % (kept, i) if size > 0 else b"old%x" % i), bytes(abs(size))))
                for i, size in enumerate(sizes * repeats)]
        if error := client.kv("Txn", txn_request(success=puts))[1]:
            return error
        kept += repeats * sum(size + 30 for size in sizes if size > 0) or 1
    return ""


def thin_pages(server, sizes):
    """Writes the pattern as the tenant a/, until a compaction allows no more of it."""
    client = Client(server)
    for number in range(100):
        before = server.metric("etcd_debugging_mvcc_keys_total")
        contains(write_pattern(client, b"a/%d/" % number, sizes), "quota exceeded")
        if server.metric("etcd_debugging_mvcc_keys_total") < before + 300:
            return
        ctl(server, "del", "--prefix", f"a/{number}/old")
        compact(server, "--physical")
    raise AssertionError("the tenant was never stopped")


def fill_beside_wasted_pages(database, quota_sum, sizes, share_of_a=0.95):
    """Returns the error of the tenant b/, which stores the rows that take the most space, after a/ has wasted what it can."""
    server = Server(flags=[f"--quota-backend-bytes={database}", "--unsafe-no-fsync"]).start()
    quota = int(quota_sum * (1 - share_of_a))
    ctl(server, "quota", "set", "a/", f"--max-bytes={quota_sum - quota}")
    ctl(server, "quota", "set", "b/", f"--max-bytes={quota}")
    thin_pages(server, sizes)
    ctl(server, "del", "--prefix", "a/0/0")  # The history below needs some of the quota.
    contains(write_pattern(Client(server), b"a/", [-1, -1, -4000, -1]), "quota exceeded")
    error = write_pattern(Client(server), b"b/", [2020], quota * 0.8)
    equal(ctl(server, "alarm", "list")[1], "")
    server.stop()
    return error


THINNED = [450, 450, -450, -450, -450, -450, -450]


@test
def wasted_pages_stop_no_other_tenant_while_the_quotas_sum_to_an_eighth():
    equal(fill_beside_wasted_pages(32 * MIB, 4 * MIB, [100, 100, -3600, -3600]), "")


@test
@long_tier
def they_do_not_with_other_sizes():
    for sizes in (THINNED, [850, 30, -850, -850, -800], [1, -1, -1, -1], [1000, -3000]):
        equal(fill_beside_wasted_pages(64 * MIB, 8 * MIB, sizes), "", sizes)


@test
def beyond_that_sum_the_error_names_the_remedy():
    contains(fill_beside_wasted_pages(32 * MIB, 12 * MIB, THINNED), "a defragmentation, and for a --quota-backend-bytes of 8 times")


@test
def a_put_that_is_denied_raises_no_alarm():
    server = Server(flags=[f"--quota-backend-bytes={MIB}", *FAST_LOGINS]).start()
    for words in ("user add root:pw", "user add ann:pw", "auth enable"):
        ctl(server, *words.split())
    put = {"key": "YQ==", "value": "eHh4" * 400_000}
    for user, alarms in (("ann", 0), ("root", 1)):
        token = json.loads(server.get("/v3/auth/authenticate", "POST", data=json.dumps({"name": user, "password": "pw"}).encode())[2])["token"]
        equal(server.get("/v3/kv/put", "POST", {"Authorization": token}, json.dumps(put).encode())[0], 429)
        ctl(server, "--user=root:pw", "del", "absent")  # An alarm would precede this entry.
        equal(ctl(server, "--user=root:pw", "alarm", "list")[1].count("NOSPACE"), alarms, user)
    server.stop()


def flood(client, key):
    """Overwrites a key with 24 concurrent puts of 1 MB, and returns the first error."""
    put = client.channel.unary_unary("/etcdserverpb.KV/Put")
    for _ in range(100):
        calls = [put.future(put_request(key, bytes(1_000_000)), timeout=60) for _ in range(24)]
        if errors := [call.details() for call in calls if call.exception()]:
            return errors[0]
    raise AssertionError("no put was rejected")


@test
def scattered_free_pages_raise_no_alarm_and_stop_no_other_tenant():
    server = Server(flags=[f"--quota-backend-bytes={128 * MIB}", "--unsafe-no-fsync"]).start()
    client = Client(server)
    for prefix, size in (("a/", "30MB"), ("b/", "30MB"), ("c/", "4MB")):
        ctl(server, "quota", "set", prefix, f"--max-bytes={size}")
    garbage = [op(put=put_request(b"a/g%d" % i, bytes(150_000))) for i in range(2)]
    for i in range(150):
        kept = [op(put=put_request(b"a/%d.%d" % (i, j), bytes(1000))) for j in range(16)]
        equal(client.kv("Txn", txn_request(success=kept + garbage))[:2], ("OK", ""))
    compact(server, "--physical")
    for prefix in (b"a/", b"b/"):
        contains(flood(client, prefix + b"large"), f"{HISTORY} (quota {prefix.decode()})")
    for size in (1, 1_000_000):
        equal(client.kv("Put", put_request(b"c/key", bytes(size)))[:2], ("OK", ""))
    equal(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=10))[0], "OK")
    equal(ctl(server, "alarm", "list")[1], "")
    server.stop()


@test
def pages_that_a_snapshot_download_retains_stop_no_tenant():
    cluster = Cluster(flags=[f"--quota-backend-bytes={64 * MIB}", "--unsafe-no-fsync"]).start()
    source, other = cluster.members[:2]
    for prefix in ("a/", "b/"):
        ctl(other, "quota", "set", prefix, "--max-bytes=4MB")
    writer, quiet = Client(other), Client(source)
    contains(overwrite(writer, b"a/key", 500_000)[1], HISTORY)
    with grpc.insecure_channel(f"127.0.0.1:{source.port}", options=[("grpc.http2.bdp_probe", 0)]) as channel:
        download = channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"")
        next(download)
        compact(other, "--physical")
        wait_until(lambda: writer.kv("Put", put_request(b"a/key", bytes(500_000)))[0] == "OK", "free space")
        contains(overwrite(writer, b"a/key", 500_000)[1], HISTORY)
        wait_until(lambda: source.metric("etcd_mvcc_db_total_size_in_bytes") > 64 * MIB, "a file beyond the quota")
        equal(quiet.kv("Put", put_request(b"b/key", bytes(500_000)))[:2], ("OK", ""))
        for prefix in ("a/", "b/"):
            ctl(other, "quota", "del", prefix)
        equal(quiet.kv("Put", put_request(b"b/key"))[:2], ("OK", ""), "the file has had no chance to shrink")
        download.cancel()
    wait_until(lambda: source.metric("etcd_mvcc_db_total_size_in_bytes") < 64 * MIB, "the file shrinks")
    equal(ctl(other, "alarm", "list")[1], "")
    cluster.stop()


@test
def the_history_of_long_keys_leaves_memory_for_other_tenants():
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    server = Server(flags=["--max-memory-bytes=128MiB", "--unsafe-no-fsync"]).start()
    client = Client(server)
    for prefix in ("a/", "b/"):
        ctl(server, "quota", "set", prefix, "--max-bytes=1MB")

    def churn(prefix):
        """Returns the number of keys that were written and deleted, and the error that ended it."""
        for count in range(5000):
            key = prefix + b"%d" % count + bytes(50_000)
            if error := client.kv("Put", put_request(key))[1]:
                return count, error
            equal(client.kv("DeleteRange", delete_request(key))[0], "OK")
        raise AssertionError("no put was rejected")
    for prefix in (b"a/", b"b/"):
        count, error = churn(prefix)
        contains(error, f"{HISTORY} (quota {prefix.decode()})")
        assert count * 50_000 > 24 * MIB, f"only {count} keys were accepted under {prefix}"
    equal(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=10))[:2], ("OK", ""))
    equal(client.kv("Put", put_request(b"other"))[:2], ("OK", ""))
    compact(server, "--physical")
    equal(client.kv("Put", put_request(b"a/key"))[:2], ("OK", ""))
    server.stop()


@test
def a_tenant_sees_its_own_usage_and_no_other():
    server = Server(flags=FAST_LOGINS).start()
    add_role(server, "a", "t/a/")
    for user, role in (("root", "root"), ("ann", "a")):
        add_user(server, user, role)
    for prefix in ("", "t/", "t/a/", "t/b/"):
        ctl(server, "quota", "set", prefix, "--max-bytes=1MB")
    ctl(server, "limit", "set", "user", "bob", "--watchers=1")
    ctl(server, "put", "t/a/k", "v")
    post(server, "/v3/auth/enable")
    everything = json.loads(ctl(server, "--user=root:rootpw", "quota", "list", "-w", "json")[1])
    own = json.loads(ctl(server, "--user=ann:annpw", "quota", "list", "-w", "json")[1])
    equal(own, [quota for quota in everything if quota["prefix"] == "t/a/"])
    assert own[0]["used_keys"] == 1 and 0 < own[0]["stored_bytes"] < own[0]["share_bytes"], own
    assert "t/a/" not in server.get("/metrics")[2], "the client port names a tenant"
    contains(ctl(server, "quota", "list", check=False)[2], "user name is empty")
    contains(ctl(server, "--user=ann:annpw", "limit", "list", check=False)[2], "permission denied")


# ---- hostile tenants: each yields bursts of (method, request), which are sent concurrently to all members ----

def large_values(prefix, draw):
    while True:
        size = draw.choice((100_000, 400_000))
        yield [("Put", put_request(prefix + b"k", bytes(size)))] * 60


def wasteful_pages(prefix, draw):
    """Rows of a little over half a page, or of nearly a page beside tiny ones, take twice their size."""
    while True:
        sizes = draw.choice(((2050, 2050), (4000, 20)))
        puts = [op(put=put_request(prefix + b"%d" % number, bytes(sizes[number % 2]))) for number in range(100)]
        yield [("Txn", txn_request([], puts))] * 20


def long_keys(prefix, draw):
    """A tombstone is as large as its key."""
    while True:
        yield [("Put", put_request(prefix + draw.randbytes(8) * 5000)) for _ in range(40)]
        yield [("DeleteRange", delete_request(prefix, prefix + b"\xff\xff"))]


def kept_values(prefix, _draw):
    """When they are judged, these puts may still have a tiny value to keep."""
    while True:
        yield [("Put", put_request(prefix + b"k", b"x"))]
        yield [("Put", put_request(prefix + b"k", bytes(300_000)))] + [("Put", put_request(prefix + b"k", ignore_value=True))] * 200


def attack(members, bursts, failures):
    """Ends when a fourth burst has met the limit of its history. A quota or an overloaded member may refuse a write; any other error is a failure."""
    clients = [Client(member) for member in members]
    stopped = 0
    for _, burst in zip(range(400), bursts):
        calls = [(method, clients[number % len(clients)].channel.unary_unary(f"/etcdserverpb.KV/{method}").future(request, timeout=60))
                 for number, (method, request) in enumerate(burst)]
        errors = []
        for method, call in calls:
            with contextlib.suppress(grpc.RpcError):
                call.result()
            if call.code() != grpc.StatusCode.OK:
                errors.append(call.details())
                if method == "DeleteRange" or not any(text in call.details() for text in ("quota exceeded", "too many requests")):
                    failures.append(f"{method}: {call.details()}")
        stopped += any(HISTORY in error for error in errors)
        if stopped == 4 or failures:
            return
    failures.append("a hostile tenant was never stopped")


def hold_the_guarantee(seed, database, rounds):
    draw = random.Random(seed)
    cluster = Cluster(flags=[f"--quota-backend-bytes={database}"]).start()
    kinds = [large_values, wasteful_pages, long_keys, kept_values]
    weights = [draw.randint(2, 5) for _ in range(len(kinds) + 1)]
    quotas = [database // 8 * weight // sum(weights) for weight in weights]
    for number, quota in enumerate(quotas):
        cluster.ctl("quota", "set", f"{number}/", f"--max-bytes={quota}")
    quiet = [Client(member) for member in cluster.members]
    prefix = b"%d/" % len(kinds)
    for round_number in range(rounds):
        failures = []
        threads = [threading.Thread(target=attack, args=(cluster.members, kind(b"%d/" % number, random.Random(draw.random())), failures))
                   for number, kind in enumerate(kinds)]
        for thread in threads:
            thread.start()
        size = draw.choice((1000, 20_000, 100_000))
        batch = max(1, 50_000 // size)
        firsts = range(0, quotas[-1] * 9 // 10 // (size + 50) - batch, batch)
        for first in firsts:
            if round_number % 2 == 1 and first == firsts[len(firsts) // 4]:
                compact(draw.choice(cluster.members))  # It overlaps the writes of all.
            if first * size > quotas[-1] // 2:  # The second half meets a database that the others have filled.
                for thread in threads:
                    thread.join()
            puts = [op(put=put_request(prefix + b"%d" % number, bytes(size))) for number in range(first, first + batch)]
            equal(draw.choice(quiet).kv("Txn", txn_request([], puts))[:2], ("OK", ""), f"seed {seed}, key {first} of {size} bytes")
        equal((failures[:3], cluster.ctl("alarm", "list")[1]), ([], ""), f"seed {seed}")
        used = cluster.members[0].metric("etcd_mvcc_db_total_size_in_use_in_bytes")
        assert used > database // 2 or round_number % 2 == 1, f"seed {seed}: the tenants were stopped at {used} bytes"
        equal(quiet[0].kv("DeleteRange", delete_request(prefix, prefix + b"\xff"))[0], "OK")
        equal(quiet[0].kv("Put", put_request(b"%d/" % len(kinds)))[:2], ("OK", ""), f"seed {seed}")
        compact(cluster.members[0], "--physical")
        for member in cluster.members:
            wait_until(lambda member=member: member.metric("etcd_debugging_mvcc_compact_revision") ==
                       member.metric("etcd_debugging_mvcc_current_revision"), "the compaction")
    cluster.stop()


@test
def hostile_tenants_at_several_members_stop_only_themselves():
    hold_the_guarantee(pick_seed(), 32 * MIB, 1)


@test
@long_tier
def they_do_so_with_other_seeds_and_in_a_larger_database():
    for seed in range(4):
        hold_the_guarantee(pick_seed() + 1 + seed, (320 if seed == 0 else 64) * MIB, 2)


run()
