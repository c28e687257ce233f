"""What a member that is cut off tells each kind of client. sim/availability_test.c has the other faults and the timing."""
import signal

from harness import contains, ctl, equal, run, test, wait_until
from cluster import Cluster, wait_for_log
from h2raw import Peer, grpc_call
from pbtiny import put_request, range_request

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
        ("/etcdserverpb.Auth/Authenticate", b""), ("/v3lockpb.Lock/Lock", LOCK), ("/etcdserverpb.Watch/Watch", b""),
        ("/etcdserverpb.Lease/LeaseKeepAlive", b"\x08\1"))]
    for call in calls:
        expect_refusal(call)
    for path, request in (("KV/Range", range_request(b"k") + b"\x38\1"), ("Maintenance/Status", b"")):  # serializable
        call = begin(member, f"/etcdserverpb.{path}", request, CLIENTV3)
        assert call.ended(1)
        equal(call.fields(1)["grpc-status"], "0")
    contains(member.get("/readyz")[2], f"[-]linearizable_read failed: {REASON}")
    equal([member.get(path)[0] for path in ("/health", "/livez")], [503, 200])
    equal(member.metric("etcdc_server_serving"), 0)
    wait_for_log(member, REASON)
    probe = begin(member, "/grpc.health.v1.Health/Check", fields=[("grpc-timeout", "5S")])
    expect_health(probe, NOT_SERVING)
    check = begin(member, "/grpc.health.v1.Health/Check", fields=[("grpc-timeout", "600S")])
    patient = begin(member, "/etcdserverpb.KV/Put", put_request(b"patient", b"v"), [("user-agent", "grpc-go/1.60.0")])
    expect_refusal(begin(member, "/etcdserverpb.KV/Range", range_request(b"k"), CLIENTV3))
    for other in others:
        other.process.send_signal(signal.SIGCONT)
    assert check.ended(1)
    equal(check.body(1), SERVING)
    assert patient.ended(1)
    equal(patient.fields(1)["grpc-status"], "0")
    expect_health(health, SERVING)
    wait_until(lambda: member.get("/readyz")[0] == 200, "readiness")
    equal(member.metric("etcdc_server_refusals_total"), len(calls) + 1)
    equal(ctl(member, "get", "--prefix", "", "--keys-only")[1].split(), ["k", "patient"])
    for one in (member, *others):
        one.kill()


run()
