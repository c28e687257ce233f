"""What a member that is cut off tells each kind of client. sim/availability_test.c has the other faults and the timing."""
import contextlib
import http.client
import json
import select
import signal
import socket

from harness import ETCDCTL, RECENT, Server, contains, ctl, equal, official, run, test, wait_until
from cluster import Cluster, added, wait_for_log
from grpc_proxy import Proxy
from h2raw import Peer, grpc_call
from pbtiny import message, parse, put_request, range_request
from slowfs import Disk, Stall, slow_disk
from watchlib import create_request

CLIENTV3 = (("client-api-version", "3.5"), ("user-agent", "app/1 grpc-go/1.60.0"))
REASON = "this member is cut off from the quorum"
SERVING, NOT_SERVING = b"\0\0\0\0\2\x08\1", b"\0\0\0\0\2\x08\2"
LOCK = b"\n\x07refused"


def begin(member, path, request=b"", fields=()):
    peer = Peer(member.port)
    peer.send(grpc_call(1, path, request, *fields))
    return peer


def expect_refusal(peer):
    assert peer.ended(1)
    equal([peer.fields(1).get(name) for name in ("grpc-status", "grpc-message", "etcdc-reason")],
          ["14", "there is no connection available", REASON])


def expect_health(watch, status):
    watch.send(b"")  # restarts its timeout
    assert watch.until(lambda _: watch.body(1).endswith(status))


@test
def only_clients_that_repeat_a_call_are_refused():
    member, *others = Cluster().start().members
    ctl(member, "put", "k", "v")
    health = begin(member, "/grpc.health.v1.Health/Watch")
    expect_health(health, SERVING)
    for other in others:
        other.pause()
    expect_health(health, NOT_SERVING)
    calls = [begin(member, path, request, fields) for fields in (CLIENTV3, [("etcdc-failover", "true")]) for path, request in (
        ("/etcdserverpb.KV/Put", put_request(b"refused", b"v")), ("/etcdserverpb.KV/Range", range_request(b"k")),
        ("/etcdserverpb.Auth/Authenticate", b""), ("/v3lockpb.Lock/Lock", LOCK), ("/etcdserverpb.Lease/LeaseKeepAlive", b"\x08\1"))]
    for call in calls:
        expect_refusal(call)
    for path, request in (("KV/Range", range_request(b"k") + b"\x38\1"), ("Maintenance/Status", b"")):  # serializable
        call = begin(member, f"/etcdserverpb.{path}", request, CLIENTV3)
        assert call.ended(1)
        equal(call.fields(1)["grpc-status"], "0")
    contains(member.get("/readyz")[2], f"[-]linearizable_read failed: {REASON}")
    equal(member.get("/livez")[0], 200)
    equal(member.metric("etcdc_server_serving"), 0)
    wait_for_log(member, REASON)
    expect_health(begin(member, "/grpc.health.v1.Health/Check"), SERVING)
    expect_health(begin(member, "/grpc.health.v1.Health/Check", message(f1="readyz")), NOT_SERVING)
    patient = begin(member, "/etcdserverpb.KV/Put", put_request(b"patient", b"v"), [("user-agent", "grpc-go/1.60.0")])
    expect_refusal(begin(member, "/etcdserverpb.KV/Range", range_request(b"k"), CLIENTV3))
    for other in others:
        other.process.send_signal(signal.SIGCONT)
    assert patient.ended(1)
    equal(patient.fields(1)["grpc-status"], "0")
    expect_health(health, SERVING)
    wait_until(lambda: member.get("/readyz")[0] == 200, "readiness")
    equal(member.metric("etcdc_server_refusals_total"), len(calls) + 1)
    equal(ctl(member, "get", "--prefix", "", "--keys-only")[1].split(), ["k", "patient"])
    for one in (member, *others):
        one.kill()


def watch(member, fields, **options):
    """A stream with a watch of the key "k", after the first response or the error."""
    peer = Peer(member.port)
    peer.send(grpc_call(1, "/etcdserverpb.Watch/Watch", create_request(key=b"k", **options), *fields))
    assert peer.until(lambda _: peer.body(1) or "grpc-status" in peer.fields(1))
    return peer


def expect_event(peer, value):
    peer.send(b"")
    assert peer.until(lambda _: value in peer.body(1) or "grpc-status" in peer.fields(1))
    equal(peer.fields(1).get("grpc-message"), None)


def expect_event_or_no_leader(peer, value):
    """Like upstream, a member ends a watch that requires a leader after 3 s without one."""
    assert peer.until(lambda _: value in peer.body(1) or "grpc-status" in peer.fields(1))
    assert peer.fields(1).get("grpc-message") in (None, "etcdserver: no leader")


def enable_authentication(member):
    """Returns the metadata with a token of root."""
    for words in ("user add root:r", "user grant-role root root", "auth enable"):
        ctl(member, *words.split())
    return ("token", json.loads(member.get("/v3/auth/authenticate", "POST", data=b'{"name":"root","password":"r"}')[2])["token"])


def log_in(member, fields, password=b"r"):
    call = begin(member, "/etcdserverpb.Auth/Authenticate", message(f1=b"root", f2=password), fields)
    assert call.ended(1)
    return call


@test
def a_login_that_times_out_is_refused_if_its_error_would_end_a_watch():
    stall, refusal, timeout = Stall(), "there is no connection available", "etcdserver: request timed out"
    flags = ["--bcrypt-cost=4", "--heartbeat-interval=20", "--election-timeout=100"]
    with slow_disk(Disk(0, 1e9, 0), stall) as disk:
        # A single member never sends its clients away, so its requests time out.
        default, disabled = (Server(data_dir=f"{disk}/{value}", flags=[*flags, f"--client-failover={value}"]) for value in ("true", "false"))
        for member in (default, disabled):
            member.start()
            enable_authentication(member)
        stall.set(60_000)
        cases = [(default, CLIENTV3, refusal, timeout), (default, [*CLIENTV3, ("grpc-timeout", "60S")], timeout, None),
                 (default, [], timeout, None), (disabled, CLIENTV3, timeout, None)]
        calls = [begin(member, "/etcdserverpb.Auth/Authenticate", message(f1=b"root", f2=b"r"), fields) for member, fields, _, _ in cases]
        try:
            assert all(call.ended(1) for call in calls)
        finally:
            stall.set(0)
        equal([tuple(call.fields(1).get(name) for name in ("grpc-message", "etcdc-reason")) for call in calls], [case[2:] for case in cases])
        equal(log_in(default, CLIENTV3).fields(1)["grpc-status"], "0")
        contains(log_in(default, CLIENTV3, b"wrong").fields(1)["grpc-message"], "authentication failed")
        for member in (default, disabled):
            member.kill()


@test
def a_joining_member_serves_the_login_that_precedes_a_watch():
    voter, = Cluster(1, ["--bcrypt-cost=4"], [official(RECENT) + "/etcd"]).start().members
    enable_authentication(voter)  # This leader accepts no automatic promotion.
    learner = Server(name="learner", flags=[f"--join={voter.url}", "--join-user=root:r"])
    learner.start(wait=False)
    wait_for_log(learner, "ready to serve client requests")
    wait_until(lambda: learner.metric("etcdc_server_serving") == 1, "the learner serves")
    equal(log_in(learner, []).fields(1)["grpc-message"], "etcdserver: rpc not supported for learner")
    contains(log_in(learner, CLIENTV3, b"wrong").fields(1)["grpc-message"], "authentication failed")
    login = log_in(learner, CLIENTV3)
    equal(login.fields(1)["grpc-status"], "0")
    resumed = watch(learner, [*CLIENTV3, ("token", dict(parse(login.body(1)[5:]))[2].decode())])
    ctl(voter, "--user=root:r", "put", "k", "at the learner")
    expect_event(resumed, b"at the learner")
    for one in (voter, learner):
        one.kill()


@test
def a_watch_can_resume_at_a_learner():
    voter, = Cluster(1, ["--bcrypt-cost=4"]).start().members
    learner = added(voter, Server(name="learner"), "--learner")
    learner.start(wait=False)
    ctl(voter, "put", "k", "v")
    wait_until(lambda: ctl(learner, "get", "k", "--consistency=s", check=False)[1] == "k\nv\n", "the learner catches up")
    wait_until(lambda: learner.metric("etcdc_server_serving") == 1, "the learner serves")
    token = enable_authentication(voter)
    equal(watch(learner, [token]).fields(1)["grpc-message"], "etcdserver: rpc not supported for learner")
    equal(log_in(learner, CLIENTV3).fields(1)["grpc-message"], "etcdserver: rpc not supported for learner")
    resumed = watch(learner, [*CLIENTV3, token])
    ctl(voter, "--user=root:r", "put", "k", "at the learner")
    expect_event(resumed, b"at the learner")
    for one in (voter, learner):
        one.kill()


@test
def a_watch_moves_only_if_its_client_has_asked_for_it():
    member, *others = Cluster(3, ["--bcrypt-cost=4"]).start().members
    proxy = Proxy([member, Server()]).start()  # Its second endpoint is down.
    token = enable_authentication(member)
    for other in others:
        ctl(other, "--user=root:r", "get", "k")
    own, needs_login, *staying = (watch(member, [*fields, token], start=1) for fields in (
        [("etcdc-failover", "true")], [*CLIENTV3, ("hasleader", "true")], CLIENTV3, []))
    staying.append(watch(proxy, [token], start=1))
    wait_until(lambda: member.metric("etcd_debugging_mvcc_watcher_total") == 5, "the proxy's watch")
    created, refusals = len(own.body(1)), member.metric("etcdc_server_refusals_total")
    for other in others:
        other.pause()
    expect_refusal(own)
    assert len(own.body(1)) > created  # a progress notification
    expect_refusal(begin(member, "/etcdserverpb.Auth/Authenticate", b"", CLIENTV3))  # after some sweeps
    equal(member.metric("etcdc_server_refusals_total"), refusals + 2)
    for other in others:
        other.process.send_signal(signal.SIGCONT)
    member.wait_healthy()
    ctl(member, "--user=root:r", "put", "k", "after the outage")
    expect_event_or_no_leader(needs_login, b"after the outage")
    for stream in staying:
        expect_event(stream, b"after the outage")
    for one in (proxy, member, *others):
        one.kill()


@test
def a_watch_stays_if_it_could_not_resume_and_so_does_one_through_the_proxy():
    member, *others = Cluster().start().members
    proxy = Proxy([member, Server()]).start()  # Its second endpoint is down.
    needs_leader = [*CLIENTV3, ("hasleader", "true")]
    staying = [watch(member, needs_leader), watch(proxy, [])]
    for _ in range(3):
        ctl(member, "put", "other", "v")
    ctl(member, "compact", "4")
    moving = watch(member, needs_leader)
    created = moving.body(1)
    with_password = Peer(member.port)  # Authentication is disabled, so it has no token.
    with_password.send(grpc_call(1, "/etcdserverpb.Auth/Authenticate", b"", *CLIENTV3))
    assert with_password.ended(1)
    with_password.send(grpc_call(3, "/etcdserverpb.Watch/Watch", create_request(key=b"k"), *needs_leader))
    assert with_password.until(lambda _: with_password.body(3))
    for other in others:
        other.pause()
    expect_refusal(moving)
    equal(moving.body(1), created)  # no progress notification
    expect_refusal(begin(member, "/etcdserverpb.Auth/Authenticate", b"", CLIENTV3))  # after some sweeps
    equal(member.metric("etcdc_server_refusals_total"), 2)  # none of the other watches
    for other in others:
        other.process.send_signal(signal.SIGCONT)
    member.wait_healthy()
    ctl(member, "put", "k", "after the outage")
    expect_event_or_no_leader(staying[0], b"after the outage")
    expect_event(staying[1], b"after the outage")
    for one in (proxy, member, *others):
        one.kill()


@test
def abandoned_locks_and_pipelined_writes_never_begin():
    member, other = Cluster(2).start().members
    other.pause()
    wait_until(lambda: member.metric("etcd_server_has_leader") == 0, "the loss of the leader")
    lock = begin(member, "/v3lockpb.Lock/Lock", LOCK)
    with socket.create_connection(("127.0.0.1", member.port)) as pipeline:
        pipeline.sendall(b'POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 14\r\n\r\n{"key":"aw=="}' * 3)
        wait_until(lambda: member.metric("etcd_server_proposals_pending") == 2, "the writes wait")
    lock.close()
    for _ in range(2):  # The member has then read the end of both connections.
        member.get("/livez")
    other.process.send_signal(signal.SIGCONT)
    member.wait_healthy()
    equal(json.loads(ctl(member, "put", "last", "v", "-w", "json")[1])["header"]["revision"], 2)
    contains(ctl(member, "lease", "list")[1], "found 0 leases")
    for one in (member, other):
        one.kill()


@test
def a_restarted_member_serves_only_operators_until_it_has_rejoined():
    member, other = Cluster(2).start().members
    ctl(member, "put", "k", "v")
    other.kill()
    member.stop()
    member.start(wait=False)
    wait_for_log(member, "clients wait until this member has rejoined")
    local_read = range_request(b"k", serializable=True)
    grpc = begin(member, "/etcdserverpb.KV/Range", local_read)
    gateway, abandoned, version, probe = (http.client.HTTPConnection("127.0.0.1", member.port, timeout=60) for _ in range(4))
    gateway.request("POST", "/v3/kv/range", '{"key": "aw==", "serializable": true}')
    abandoned.request("POST", "/v3/kv/deleterange", '{"key": "aw=="}')
    abandoned.close()
    with socket.create_connection(("127.0.0.1", member.port), timeout=60) as flood, contextlib.suppress(ConnectionError):
        flood.sendall(bytes(100 << 20))
        raise AssertionError("the member reads a held connection without a limit")
    version.request("GET", "/version")
    probe.request("GET", "/livez")
    equal(probe.getresponse().getheader("Connection"), "close")
    equal(member.metric("etcd_debugging_mvcc_current_revision"), 2)
    for words in (["endpoint", "status"], ["snapshot", "save", "--consistency=s", f"{member.dir}/copy.db"]):
        ctl(member, *words, binary=ETCDCTL)
    equal(ctl(member, "get", "k", "--consistency=s", "--command-timeout=300ms", binary=ETCDCTL, check=False)[1], "")
    equal(select.select([grpc.sock, gateway.sock, version.sock], [], [], 0)[0], [])
    other.start()
    grpc.send(b"")
    assert grpc.ended(1)
    equal((grpc.fields(1)["grpc-status"], gateway.getresponse().status), ("0", 200))
    equal(ctl(member, "get", "k")[1], "k\nv\n")

    other.kill()
    member.stop()
    member.flags = [*member.flags, "--serve-before-rejoin"]
    member.start(wait=False)
    wait_until(lambda: ctl(member, "endpoint", "status", binary=ETCDCTL, check=False)[0] == 0, "the start")
    grpc = begin(member, "/etcdserverpb.KV/Range", local_read)
    assert grpc.ended(1)
    equal(grpc.fields(1)["grpc-status"], "0")
    member.kill()


@test
def a_proxy_creates_watches_without_a_quorum():
    member, other = Cluster(2).start().members
    proxy = Proxy([member, other]).start()
    other.kill()
    stream = watch(proxy, [])
    other.start()
    ctl(member, "put", "k", "after the outage")
    expect_event(stream, b"after the outage")
    for one in (proxy, member, other):
        one.kill()


run()
