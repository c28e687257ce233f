"""`etcdctl limit` and `etcdctl quota` against real members: every entry point, who may change rules, and upstream etcd.

A limit of 0 makes these tests independent of time. sim/limits_test.c and sim/limit_delays_test.c assert the rates."""
import json
import os
import signal
import socket
import subprocess

from harness import ETCD, ETCDCTL, Server, alarm_comes, contains, ctl, equal, long_tier, official, run, scratch, test, wait_until
from metrics_port import ServerWithMetricsPort
from auth_clients import FAST_LOGINS, GrpcCall, WebSocketCall, add_role, add_user, b64, basic, first, post, request, token_of
from certificates import Authority, SecureServer
from cluster import Cluster, same_state
from grpc_proxy import Proxy
from pbtiny import Client, compare, delete_request, message, op, parse, put_request, range_request, txn_request
from replicas import Replica

RULES = "__etcdc_rules/"
ROOT = "--user=root:rootpw"
LEADER = message(f1=b"e", f2=b"e/5", f3=1, f4=5)


def rpc(client, method, body=b"", token=None):
    return first(GrpcCall(client.channel, method, body, (("token", token),) if token else ()))


def fails(server, *args, **options):
    status, _, errors = ctl(server, "--command-timeout=50s", "--dial-timeout=50s", *args, check=False, **options)
    assert status != 0, f"{args} succeeded"
    return errors


def listed(server, kind, *flags):
    return json.loads(ctl(server, kind, "list", "-w", "json", *flags)[1])


def watch(client, key=b"k", token=None):
    call = GrpcCall(client.channel, "Watch/Watch", message(f1=message(f1=key)), (("token", token),) if token else ())
    return call, call.read()[0]


def with_users(*flags):
    """alice may write every key, and bob those under b/."""
    server = Server(flags=[*FAST_LOGINS, *flags]).start()
    post(server, "/v3/auth/role/add", name="all")
    post(server, "/v3/auth/role/grant", name="all", perm={"permType": "READWRITE", "key": b64("\0"), "range_end": b64("\0")})
    add_role(server, "b", "b/")
    for user, role in (("root", "root"), ("alice", "all"), ("bob", "b")):
        add_user(server, user, role)
    post(server, "/v3/auth/enable")
    return server


@test
def no_entry_point_bypasses_a_limit_and_vital_requests_are_exempt():
    server = ServerWithMetricsPort(flags=["--enable-v2"]).start()
    client = Client(server)
    for lease in (5, 6):
        equal(rpc(client, "Lease/LeaseGrant", message(f1=1000, f2=lease)), "OK")
    equal(rpc(client, "Lock/Lock", message(f1=b"l", f2=5)), "OK")
    elected = dict(parse(GrpcCall(client.channel, "Election/Campaign", message(f1=b"e", f2=5)).read()[1]))[2]
    waiter = GrpcCall(client.channel, "Lock/Lock", message(f1=b"l", f2=6))
    wait_until(lambda: "l/6" in ctl(server, "get", "l/6")[1], "the waiter's key")
    contains(ctl(server, "limit", "set", "address", "::ffff:127.0.0.9/104", "--requests-per-second=0")[1], "127.0.0.0/8")

    why = "etcdserver: limit exceeded: requests-per-second=0 (address 127.0.0.0/8)"
    limited = {
        "KV/Range": range_request(b"k"), "KV/RangeStream": range_request(b"k"), "KV/Put": put_request(b"k"),
        "KV/DeleteRange": delete_request(b"k"), "KV/Txn": txn_request([], [op(put=put_request(b"k"))]),
        "Lease/LeaseGrant": message(f1=10), "Lease/LeaseRevoke": message(f1=7), "Lease/LeaseLeases": b"",
        "Lease/LeaseTimeToLive": message(f1=5), "Lock/Lock": message(f1=b"m"), "Lock/Unlock": message(f1=b"m/1"),
        "Election/Campaign": message(f1=b"f", f2=5), "Election/Proclaim": message(f1=LEADER), "Election/Resign": message(f1=LEADER),
        "Election/Leader": message(f1=b"e"), "Election/Observe": message(f1=b"e"), "Maintenance/Snapshot": b"",
        "Maintenance/HashKV": b"", "Auth/UserList": b"", "Timeline/Points": b"",
    }
    for method, body in limited.items():
        equal(rpc(client, method, body), f"RESOURCE_EXHAUSTED: {why}", method)
    equal(watch(client)[1], f"rpc error: code = ResourceExhausted desc = {why}")
    contains(first(WebSocketCall(server, "/v3/watch", json.dumps({"create_request": {"key": "aw=="}}), {})), why)
    http = [("POST", "/v3/kv/put", '{"key":"aw=="}'), ("PUT", "/v2/keys/k?value=1", None), ("GET", "/v2/keys/k", None),
            ("GET", "/v2/keys/k?quorum=true", None), ("GET", "/v2/keys/k?wait=true", None), ("DELETE", "/v2/keys/k", None)]
    for method, path, body in http:
        with request(server.url, method, path, body=body) as response:
            equal(response.status, 429, path)
            contains(response.read().decode(), why)
    equal(server.metric('etcdc_limit_exceeded_total{limit="requests_per_second",mode="enforce",rule="address 127.0.0.0/8"}'),
          len(limited) + 2 + len(http))
    contains(fails(server, "put", "k", "v", binary=os.path.join(official("3.7"), "etcdctl")), why)
    contains(fails(server, "watch", "k", binary=os.path.join(official("3.7"), "etcdctl")), why)

    kubernetes = txn_request([compare(0, 0, b"compact_rev_key", 0)], [op(put=put_request(b"compact_rev_key", b"1"))],
                             [op(range=range_request(b"compact_rev_key"))])
    for method, body in (("Lease/LeaseKeepAlive", message(f1=5)), ("KV/Compact", message(f1=2)), ("KV/Txn", kubernetes),
                         ("KV/Range", range_request(b"/registry/health")), ("Health/Check", b""), ("Maintenance/Status", b""),
                         ("Cluster/MemberList", b""), ("Maintenance/Defragment", b""), ("Election/Resign", message(f1=elected)),
                         ("Lock/Unlock", message(f1=b"l/5"))):
        equal(rpc(client, method, body), "OK", method)
    for method in ("KV/Compact", "Maintenance/Alarm"):
        contains(rpc(client, method, message(f1=2, f99=b"x" * 1000)), why, "padding would reach the log")
    equal(first(waiter), "OK", "a waiter that was admitted before")
    equal(rpc(client, "Lease/LeaseRevoke", message(f1=6)), "OK")
    ctl(server, "endpoint", "health")
    server.wait_healthy()
    Proxy([server]).start().wait_healthy()
    equal(listed(server, "limit"), [{"scope": "address", "name": "127.0.0.0/8", "mode": "enforce", "requests_per_second": 0}])
    ctl(server, "limit", "del", "address", "127.0.0.0/8")
    equal(rpc(client, "KV/Put", put_request(b"k")), "OK")
    contains(fails(server, "limit", "del", "address", "127.0.0.0/8"), "no rule")


@test
def report_only_counts_and_rejects_nothing():
    server = ServerWithMetricsPort().start()
    ctl(server, "limit", "set", "default", "--write-bytes-per-second=0", "--read-bytes-per-second=0", "--report-only")
    ctl(server, "quota", "set", "k", "--max-keys=0", "--report-only")
    call, outcome = watch(Client(server))
    equal(outcome, "OK")
    ctl(server, "put", "k", "v")
    equal(first(call), "OK")
    for series in ('limit_exceeded_total{limit="write_bytes_per_second",mode="report",rule="default"}',
                   'limit_exceeded_total{limit="read_bytes_per_second",mode="report",rule="default"}',
                   'quota_exceeded_total{limit="max_keys",mode="report",rule="quota k"}'):
        equal(server.metric("etcdc_" + series), 1, series)
    contains(server.logged(), '"remote":"127.0.0.1:')


@test
def watchers_and_connections_count_from_before_the_rule_until_they_close():
    server = with_users()
    token = token_of(server, "alice")
    one, two = Client(server), Client(server)
    older = watch(one, token=token)[0]
    ctl(server, ROOT, "limit", "set", "user", "alice", "--watchers=2", "--connections=1")
    contains(rpc(two, "KV/Put", put_request(b"k"), token), "connections=1 (user alice)")
    equal(rpc(two, "KV/Put", put_request(b"b/k"), token_of(server, "bob")), "OK", "another user on that connection")
    equal(rpc(two, "Lease/LeaseKeepAlive", message(f1=5), token), "OK")
    newer, outcome = watch(one, token=token)
    equal(outcome, "OK")
    contains(watch(one, token=token)[1], "watchers=2 (user alice)")
    older.requests.put(message(f2=b"\x08\x00"))  # cancels watch 0
    older.read()
    equal(watch(one, token=token)[1], "OK")
    newer.close()
    wait_until(lambda: watch(one, token=token)[1] == "OK", "the closed stream's watcher is released")
    one.channel.close()
    wait_until(lambda: rpc(two, "KV/Put", put_request(b"k"), token) == "OK", "the connection is released")
    ctl(server, ROOT, "limit", "set", "default", "--connections=0", "--requests-per-second=0")
    contains(fails(server, "--user=bob:bobpw", "get", "b/k"), "(default)")
    ctl(server, ROOT, "get", "k")
    ctl(server, ROOT, "limit", "set", "user", "root", "--requests-per-second=0")
    contains(fails(server, ROOT, "get", "k"), "(user root)")
    ctl(server, ROOT, "limit", "del", "default")


@test
def only_root_changes_rules():
    server = with_users()
    client = Client(server)
    alice, root = token_of(server, "alice"), token_of(server, "root")
    key = (RULES + "user/alice").encode()
    denied = "PERMISSION_DENIED: etcdserver: permission denied"
    equal(rpc(client, "KV/Put", put_request(key, b'{"watchers":1}'), alice), denied, "the first rule")
    ctl(server, ROOT, "put", RULES + "x", "no rule")
    equal(rpc(client, "KV/DeleteRange", delete_request(b"\0", b"\0"), alice), "OK", "as upstream, without rules")
    ctl(server, ROOT, "limit", "set", "user", "alice", "--watchers=1")
    for method, body in (("KV/Put", put_request(key, ignore_value=True, lease=5)), ("KV/DeleteRange", delete_request(key)),
                         ("KV/Txn", txn_request([], [], [op(txn=txn_request([], [op(delete=delete_request(key))]))]))):
        equal(rpc(client, method, body, alice), denied, method)
    contains(rpc(client, "Lock/Unlock", message(f1=key), alice), "permission denied")
    contains(rpc(client, "Lock/Lock", message(f1=RULES + "user"), alice), "permission denied")
    for command in (["limit", "del", "user", "alice"], ["quota", "set", "a", "--max-keys=1"], ["limit", "list"]):
        contains(fails(server, "--user=alice:alicepw", *command), "permission denied")
    contains(rpc(client, "KV/DeleteRange", delete_request(b"\0", b"\0"), root), "FAILED_PRECONDITION")
    contains(rpc(client, "KV/DeleteRange", delete_request(b"_", b"a"), alice), "FAILED_PRECONDITION")
    equal(rpc(client, "KV/DeleteRange", delete_request(b"_", b"a"), token_of(server, "bob")), denied)
    equal(ctl(server, "--user=alice:alicepw", "del", "", "--prefix")[1], "0\n")
    equal(len(listed(server, "limit", ROOT)), 1)
    equal(ctl(server, ROOT, "del", "--prefix", RULES)[1], "1\n")

    ctl(server, ROOT, "quota", "set", "a/", "--max-keys=0")
    equal(rpc(client, "KV/Put", put_request(b"a/k"), token_of(server, "bob")), denied, "a stranger learns no usage")
    equal(rpc(client, "Lease/LeaseGrant", message(f1=1000, f2=5), root), "OK")
    equal(rpc(client, "KV/Put", put_request(b"held", lease=5), root), "OK")
    ctl(server, ROOT, "limit", "set", "default", "--connections=0")
    for method, body in (("KV/DeleteRange", delete_request(b"held")), ("Lease/LeaseRevoke", message(f1=5))):
        contains(rpc(client, method, body, token_of(server, "bob")), "limit exceeded", "releasing what belongs to another")
    equal(rpc(client, "KV/DeleteRange", delete_request(b"held"), alice), "OK")


@test
def a_throttled_user_can_log_in_but_not_without_bound():
    server = with_users()
    client = Client(server)
    ctl(server, ROOT, "limit", "set", "user", "alice", "--requests-per-second=0")
    for _ in range(5):
        contains(rpc(client, "Auth/Authenticate", message(f1="alice", f2="wrong")), "authentication failed")
    token = token_of(server, "alice")
    for _ in range(3):
        ctl(server, "--user=alice:alicepw", "endpoint", "health")
    login = client.channel.unary_unary("/etcdserverpb.Auth/Authenticate")
    wait_until(lambda: any(["(user alice)" in str(call.exception())
                            for call in [login.future(message(f1="alice", f2="alicepw")) for _ in range(100)]]), "a rejected login")
    token_of(server, "alice")
    proxy = Proxy([server]).start(wait=False)
    wait_until(lambda: "(user alice)" in rpc(Client(proxy), "KV/Put", put_request(b"k"), token), "the same through a proxy")
    equal(rpc(Client(proxy), "KV/Put", put_request(b"b/k"), token_of(server, "bob")), "OK")


@test
def a_certificate_and_a_v2_login_name_the_user():
    authority = Authority()
    app = authority.sign("app")
    server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1"), client=authority.sign("admin")).start()
    ctl(server, *server.credentials(), "limit", "set", "user", "app", "--write-bytes-per-second=0")
    contains(fails(server, "--cacert", authority.ca, "--cert", app[0], "--key", app[1], "put", "k", "v"), "(user app)")
    ctl(server, *server.credentials(), "put", "k", "v")

    server = Server(flags=["--enable-v2", *FAST_LOGINS]).start()
    equal(server.get("/v2/auth/users/root", "PUT", data=b'{"user":"root","password":"x"}')[0], 201)
    equal(server.get("/v2/auth/enable", "PUT")[0], 200)
    equal(server.get("/v2/keys/k?value=" + "v" * 2000, "PUT")[0], 201)
    ctl(server, "limit", "set", "user", "root", "--read-bytes-per-second=1")
    equal([server.get("/v2/keys/k", headers=headers)[0] for headers in (basic("root", "x"), basic("root", "x"), {})], [200, 429, 200])
    ctl(server, "limit", "set", "user", "root", "--read-bytes-per-second=1")
    equal([server.get("/v2/keys/k?prevValue=no&value=1", "PUT", basic("root", "x"))[0] for _ in range(2)], [412, 429])


@test
def a_lock_without_a_lease_is_one_request_and_leaves_no_lease_if_it_is_rejected():
    server = Server().start()
    client = Client(server)
    ctl(server, "quota", "set", "a/", "--max-keys=0")
    contains(rpc(client, "Lock/Lock", message(f1=b"a/l")), "quota exceeded")
    ctl(server, "limit", "set", "default", "--read-bytes-per-second=0")
    contains(rpc(client, "Election/Campaign", message(f1=b"e")), "limit exceeded")
    contains(ctl(server, "limit", "set", "default", "--requests-per-second=1")[1], "default")
    equal(rpc(client, "Lock/Lock", message(f1=b"l")), "OK")
    ctl(server, "limit", "del", "default")
    contains(ctl(server, "lease", "list")[1], "found 1 leases")


@test
def a_write_holds_its_space_until_its_outcome_is_known():
    cluster = Cluster().start()
    leader = cluster.leader()
    client = Client(leader)
    ctl(leader, "quota", "set", "t/", "--max-keys=1")
    put = client.channel.unary_unary("/etcdserverpb.KV/Put")
    for member in cluster.others(leader):
        member.pause()
    for i in range(10):
        put.future(put_request(b"t/%d" % i), timeout=0.03).exception()
    for member in cluster.others(leader):
        member.process.send_signal(signal.SIGCONT)
    wait_until(lambda: rpc(client, "KV/Put", put_request(b"u")) == "OK", "a commit")
    assert listed(leader, "quota")[0]["used_keys"] <= 1
    ctl(leader, "del", "--prefix", "t/")
    wait_until(lambda: rpc(client, "KV/Put", put_request(b"t/new")) == "OK", "the space is released")


@test
def a_full_tenant_reads_shrinks_and_deletes():
    server = ServerWithMetricsPort(flags=["--quota-backend-bytes=200000"]).start()
    client = Client(server)
    ctl(server, "put", "a/1", "x" * 100)
    ctl(server, "put", "a/2", "x" * 100)
    ctl(server, "quota", "set", "a/", "--max-bytes=50", "--max-keys=1")
    used = sum(len(kv) + 2 for number, kv in parse(client.kv("Range", range_request(b"a/", b"a0"))[2]) if number == 2)
    equal(listed(server, "quota"),
          [{"scope": "quota", "prefix": "a/", "mode": "enforce", "max_bytes": 50, "max_keys": 1, "used_bytes": used, "used_keys": 2,
            "stored_bytes": 448, "share_bytes": 75000}])
    equal(server.metric('etcdc_quota_used_ratio{limit="max_keys",mode="enforce",rule="quota a/"}'), 2)
    contains(rpc(client, "KV/Put", put_request(b"a/3")), "RESOURCE_EXHAUSTED: etcdserver: quota exceeded: max-keys=1 (quota a/)")
    contains(rpc(client, "KV/Put", put_request(b"a/1", b"x" * 101)), "max-bytes=50")
    for method in ("Lock/Lock", "Election/Campaign"):
        contains(rpc(client, method, message(f1=b"a/l")), "RESOURCE_EXHAUSTED: etcdserver: quota exceeded")
    delete_or_shrink = txn_request([compare(0, 3, b"a/2", b"x" * 100)], [op(delete=delete_request(b"a/2"))], [op(put=put_request(b"a/2"))])
    for method, body in (("Range", range_request(b"a/1")), ("Put", put_request(b"a/1", b"y" * 100)), ("Put", put_request(b"a/1")),
                         ("Txn", delete_or_shrink), ("DeleteRange", delete_request(b"a/1")), ("Put", put_request(b"a0"))):
        equal(client.kv(method, body)[0], "OK", method)

    ctl(server, "quota", "set", "", "--max-keys=0")
    equal(client.kv("Txn", txn_request([compare(0, 0, b"compact_rev_key", 0)], [op(put=put_request(b"compact_rev_key", b"1"))]))[0], "OK")
    ctl(server, "quota", "del", "")

    wait_until(lambda: client.kv("Put", put_request(b"big", b"x" * 100000))[0] != "OK", "a full database")
    alarm_comes(server)
    equal(listed(server, "quota")[0]["used_keys"], 0)
    ctl(server, "limit", "set", "default", "--watchers=1")
    contains(ctl(server, "alarm", "list")[1], "NOSPACE")
    ctl(server, "quota", "del", "a/")


@test
def copies_neither_bring_nor_remove_rules():
    source, target = Server().start(), Server().start()
    ctl(source, "put", "a", "1")
    ctl(source, "quota", "set", "", "--max-keys=5")
    ctl(target, "limit", "set", "user", "own", "--watchers=1")
    _, exported, warning = ctl(source, "export")
    equal([record["key"] for record in json.loads(exported)], ["a"])
    contains(warning, RULES)
    records = json.dumps([{"key": "b", "value": ""}, {"key": RULES + "default", "value": '{"watchers":0}'}])
    contains(ctl(target, "import", "--prune-all", "--max-deletes=5", stdin=records)[2], RULES)
    with subprocess.Popen([ETCDCTL, "--endpoints", source.url, "make-mirror", "--prune", target.url], stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL) as mirror:
        wait_until(lambda: ctl(target, "get", "a")[1], "the copy")
        ctl(source, "limit", "set", "default", "--watchers=5")
        ctl(source, "put", "z", "1")
        wait_until(lambda: ctl(target, "get", "z")[1], "the change")
        mirror.terminate()
    equal(ctl(target, "get", "", "--prefix", "--keys-only")[1].split(), [RULES + "user/own", "a", "z"])

    snapshot, restored = os.path.join(scratch("snapshot"), "db"), Server()
    ctl(source, "snapshot", "save", snapshot)
    ctl(source, "snapshot", "restore", snapshot, "--data-dir", restored.data_dir, "--initial-cluster", f"default={restored.peer_url}",
        "--initial-advertise-peer-urls", restored.peer_url)
    equal(listed(restored.start(), "quota"), listed(source, "quota"))
    contains(fails(Proxy([target], "--namespace=n/").start(), "limit", "set", "default", "--watchers=1"), "--namespace")


@test
def undo_and_del_change_rules_only_if_they_name_them():
    server = Server().start()
    Client(server).put_all([(b"A", b"1"), (b"z", b"2")])
    revision = json.loads(ctl(server, "put", RULES + "user/lifted", '{"watchers":1}', "-w", "json")[1])["header"]["revision"]
    ctl(server, "limit", "del", "user", "lifted")
    ctl(server, "limit", "set", "user", "live", "--watchers=1")
    for undo in (["undelete"], ["revert", f"--rev={revision}"]):
        deleted = ctl(server, "del", "", "--prefix", "--prev-kv")
        equal(deleted[1].split(), ["2", "A", "1", "z", "2"])
        equal([line.split()[0] for line in deleted[2].splitlines()], ["Note:"])
        contains(ctl(server, *undo, "", "--prefix")[2], RULES)
        equal(ctl(server, "get", "", "--prefix", "--keys-only")[1].split(), ["A", RULES + "user/live", "z"])
    ctl(server, "revert", RULES, "--prefix", f"--rev={revision}", "--max-deletes=1")
    equal([rule["name"] for rule in listed(server, "limit")], ["lifted"])


@test
def set_and_del_report_their_outcome_as_json():
    server = Server().start()

    def outcome(*words):
        return json.loads(ctl(server, *words, "-w", "json", check=False)[1])

    rule = {"scope": "quota", "prefix": "a/", "mode": "enforce", "max_keys": 1}
    equal(outcome("quota", "set", "a/", "--max-keys=1"),
          {"outcome": "complete", "rule": {**rule, "used_bytes": 0, "used_keys": 0}, "replaced": None})
    equal(outcome("quota", "set", "a/", "--max-keys=2")["replaced"], rule)
    equal(outcome("quota", "del", "a/"), {"outcome": "complete", "deleted": {**rule, "max_keys": 2}})
    equal(outcome("limit", "del", "default")["outcome"], "failed")


@test
def a_rule_that_probably_matches_nobody_is_noted_or_refused():
    server = with_users()
    contains(ctl(server, ROOT, "limit", "set", "user", "alise", "--watchers=1")[2], "user alise does not exist")
    contains(fails(server, ROOT, "quota", "set", "a/*", "--max-keys=1"), "not a wildcard")
    equal(listed(server, "quota", ROOT), [])
    ctl(server, ROOT, "quota", "set", "a/*", "--max-keys=1", "--accept-partial")
    equal(len(listed(server, "quota", ROOT)), 1)
    equal(ctl(server, ROOT, "limit", "set", "user", "alice", "--watchers=1")[2], "")


@test
def tools_wait_for_a_rate_and_report_a_limit_of_zero():
    server = ServerWithMetricsPort().start()
    ctl(server, "put", "k", "v" * 2000)
    ctl(server, "limit", "set", "default", "--read-bytes-per-second=1")
    ctl(server, "get", "k")
    rejections = 'etcdc_limit_exceeded_total{limit="read_bytes_per_second",mode="enforce",rule="default"}'
    command, directory = [ETCDCTL, "--endpoints", server.url], scratch("backup")
    export = subprocess.Popen([*command, "--command-timeout=50s", "export", "k"], stdout=subprocess.PIPE)
    try:
        wait_until(lambda: server.metric(rejections) > 5, "repeated requests")
        ctl(server, "limit", "del", "default")
        equal(len(json.loads(export.communicate()[0])), 1)
    finally:
        export.kill()
    ctl(server, "limit", "set", "default", "--read-bytes-per-second=0")
    contains(fails(server, "export"), "read-bytes-per-second=0 (default)")
    with subprocess.Popen([*command, "backup", "run", "--to", directory], stderr=subprocess.PIPE, text=True) as backup:
        try:
            assert any("retrying\"" in line and "limit exceeded" in line for line in backup.stderr)
            ctl(server, "limit", "del", "default")
            assert any("recording changes" in line for line in backup.stderr)
        finally:
            backup.kill()


@test
@long_tier
def a_throttled_watch_is_not_taken_for_the_end_of_the_history():
    server = Server().start()
    client = Client(server)
    for i in range(5):
        client.kv("Put", put_request(b"k%d" % i, b"x" * 100000))
        client.kv("DeleteRange", delete_request(b"k%d" % i))
    ctl(server, "limit", "set", "default", "--read-bytes-per-second=30000")
    equal(len(json.loads(ctl(server, "undelete", "k", "--prefix", "-w", "json", check=False)[1])["deletions"]), 5)


@test
@long_tier
def a_throttled_history_is_complete_or_fails_behind_a_proxy_with_an_upstream_member():
    server, upstream = Cluster(2, binaries=[ETCD, os.path.join(official("3.7"), "etcd")]).start().members
    client = Client(server)
    for i in range(30):
        client.kv("Put", put_request(b"k%d" % i, b"x" * 20000))
        client.kv("DeleteRange", delete_request(b"k%d" % i))
    ctl(server, "put", "z", "1")
    ctl(server, "limit", "set", "default", "--read-bytes-per-second=100000", "--accept-partial")
    proxy = Proxy([server, upstream]).start()
    for _ in range(5):
        status, output, error = ctl(proxy, "history", "k", "--prefix", "-w", "json", check=False)
        if status == 0:
            equal(len(output.splitlines()), 60)
        else:
            contains(error, "connect to a member instead")
    for each in (proxy, server, upstream):
        each.kill()


@test
@long_tier
def a_throttled_history_is_complete_or_fails_when_a_stalled_member_gets_its_status_request():
    cluster = Cluster(3).start()
    leader = cluster.leader()
    stalled = next(member for member in cluster.members if member is not leader)
    client = Client(leader)
    for i in range(24):
        client.kv("Put", put_request(b"k%d" % i, b"x" * 50000))
        client.kv("DeleteRange", delete_request(b"k%d" % i))
    ctl(leader, "put", "z", "1")
    for earlier_requests in (0, 1, 2) * 2:  # The proxy uses the members in turn.
        proxy = Proxy(cluster.members).start()
        ctl(leader, "limit", "del", "default", check=False)
        ctl(leader, "limit", "set", "default", "--read-bytes-per-second=150000")
        for _ in range(earlier_requests):
            ctl(proxy, "get", "z")
        stalled.pause()
        status, output, error = ctl(proxy, "history", "k", "--prefix", "-w", "json", "--command-timeout=1s", check=False)
        stalled.process.send_signal(signal.SIGCONT)
        proxy.kill()
        if status == 0:
            equal(len(output.splitlines()), 48)
        else:
            contains(error, "Error: ")


@test
@long_tier
def v2_requests_and_observers_are_delayed():
    server = ServerWithMetricsPort(flags=["--enable-v2"]).start()
    client = Client(server)
    equal(rpc(client, "Election/Campaign", message(f1=b"e")), "OK")
    ctl(server, "limit", "set", "default", "--requests-per-second=2")
    for _ in range(3):
        index = json.loads(server.get("/v2/keys/k?value=1", "PUT")[2])["node"]["modifiedIndex"]
        contains(server.get(f"/v2/keys/k?wait=true&waitIndex={index}")[2], '"value":"1"')
        equal(rpc(client, "Election/Observe", message(f1=b"e")), "OK")
    assert server.metric('etcdc_limit_delayed_total{limit="requests_per_second",mode="enforce",rule="default"}') > 0
    for line in ("PUT /v2/keys/k?value=2", "GET /v2/keys/k?wait=true"):
        with socket.create_connection(server.url.removeprefix("http://").split(":")) as impatient:
            impatient.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
    wait_until(lambda: server.metric("etcdc_limit_waiting_requests") == 0, "no delay remains")
    server.stop()


@test
def rules_survive_a_period_on_upstream_and_invalid_ones_are_ignored():
    server = Server().start()
    ctl(server, "quota", "set", "a/", "--max-keys=1")
    server.binary = os.path.join(official("3.7"), "etcd")
    server.restart()
    contains(fails(server, "limit", "set", "default", "--watchers=1"), "upstream etcd")
    _, shown, warning = ctl(server, "quota", "list")
    contains(shown, "inactive")
    contains(warning, "upstream etcd")
    lease = ctl(server, "lease", "grant", "1000")[1].split()[1]
    for words in (["a/1", ""], ["a/2", ""], [RULES + "default", "junk"], [RULES + "x" * 5000, "x" * 5000],
                  [RULES + "quota/b", '{"max_keys":0}', f"--lease={lease}"]):
        ctl(server, "put", *words)
    server.binary = ETCD
    server.restart()
    contains(fails(server, "put", "a/3", ""), "2 used")
    ctl(server, "put", "b", "")
    equal([server.metric(f'etcdc_rules{{state="{state}"}}') for state in ("active", "ignored")], [1, 3])
    equal(ctl(server, "limit", "list")[2].count("is ignored"), 3)
    ctl(server, "limit", "del", "default")


@test
def rules_and_their_series_are_bounded():
    server = ServerWithMetricsPort().start()
    client = Client(server)
    client.put_all((f"{RULES}quota/{i:04}/".encode(), b'{"max_keys":0}') for i in range(1005))
    equal([server.metric(f'etcdc_rules{{state="{state}"}}') for state in ("active", "ignored")], [1000, 5])
    equal([quota["mode"] for quota in listed(server, "quota")], ["enforce"] * 1000 + ["inactive"] * 5)
    contains(fails(server, "limit", "set", "default", "--watchers=1"), "maximum")
    contains(rpc(client, "KV/Put", put_request(b"0999/k")), "(quota 0999/)")
    equal(server.metric('etcdc_quota_exceeded_total{limit="other",mode="enforce",rule="other"}'), 1)
    equal(server.get("/metrics")[2].count(',rule="'), 512)
    ctl(server, "del", f"{RULES}quota/0000/", f"{RULES}quota/0999/")
    contains(rpc(client, "KV/Put", put_request(b"0999/k")), "(quota 0999/)")
    equal(server.metric('etcdc_quota_exceeded_total{limit="max_keys",mode="enforce",rule="quota 0999/"}'), 1)


@test
def a_mixed_cluster_names_the_member_that_does_not_enforce():
    cluster = Cluster(2, binaries=[ETCD, os.path.join(official("3.7"), "etcd")]).start()
    ours, theirs = cluster.members
    # In a new cluster, upstream learns the client URL from a second publication, once the cluster version is set.
    wait_until(lambda: ours.url in ctl(theirs, "member", "list")[1], "the client URL is published")
    for member in cluster.members:
        contains(fails(member, "quota", "set", "a/", "--max-keys=0"), "(m2) runs upstream etcd")
    equal(listed(ours, "quota"), [])
    for member in cluster.members:
        ctl(member, "quota", "set", "a/", "--max-keys=0", "--accept-partial")
    contains(fails(ours, "put", "a/1", ""), "quota exceeded")
    ctl(theirs, "put", "a/1", "")
    equal(listed(theirs, "quota")[0]["used_keys"], 1)
    equal(rpc(Client(ours), "Maintenance/Alarm", message(f1=1, f2=7, f3=1)), "OK")
    ctl(ours, "limit", "set", "default", "--watchers=1", "--accept-partial")
    equal(len(listed(theirs, "limit")), 1, "a rule that was set under NOSPACE")
    contains(ctl(ours, "alarm", "disarm")[1], "NOSPACE")
    same_state(cluster.members)


@test
def a_read_replica_enforces_rules():
    voter = Server().start()
    ctl(voter, "quota", "set", "a/", "--max-keys=0")
    replica = Replica("replica", [voter]).start()
    contains(fails(replica, "put", "a/1", ""), "quota exceeded")
    equal(ctl(replica, "limit", "set", "default", "--read-bytes-per-second=0")[2], "")
    contains(fails(replica, "get", "k", "--consistency=s"), "limit exceeded")


@test
def sizes_take_units():
    server = Server().start()
    contains(ctl(server, "quota", "set", "a/", "--max-bytes=100MB")[1], "--max-bytes=100000000\n")
    contains(ctl(server, "limit", "set", "default", "--write-bytes-per-second=1GiB", "--read-bytes-per-second=2Gi")[1],
             "--write-bytes-per-second=1073741824 --read-bytes-per-second=2147483648")
    contains(ctl(server, "quota", "set", "a/", "--max-bytes=1XB", check=False)[2], "such as 4096, 100MB or 1GiB")
    server.stop()


run()
