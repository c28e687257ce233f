"""OpenTelemetry tracing. The first two tests also run against upstream 3.7."""
import itertools
import re
import signal
import time

import grpc

from harness import ETCD, Server, ctl, equal, free_port, if_official, run, scratch, test, wait_until
from cluster import Cluster
from otlp_receiver import WAIT_SECONDS, Receiver
from pbtiny import Client, compare, delete_request, message, op, parse, put_request, range_request, txn_request

CALLER = "00f067aa0ba902b7"
VALUE = b"a-value-that-must-not-be-exported"
PUT = "etcdserverpb.KV/Put"
RANGE = "etcdserverpb.KV/Range"
WRITE_STAGES = {"queue", "wal", "replication", "apply"}
_traces = itertools.count(1)


def flags(address, *more):
    return ["--enable-distributed-tracing", f"--distributed-tracing-address={address}", *more]


def start(binary, address, *more):
    # The variable shortens upstream's batch delay of 5 s.
    return Server(binary=binary, flags=flags(address, *more), env={"OTEL_BSP_SCHEDULE_DELAY": "50"}).start()


def new_trace(trace_flags="01"):
    """Returns a trace ID, and the metadata that continues that trace."""
    trace = f"{next(_traces):032x}"
    return trace, [("traceparent", f"00-{trace}-{CALLER}-{trace_flags}"), ("tracestate", "vendor=1")]


def traced(client, method, request, code="OK", trace_flags="01", metadata=()):
    trace, headers = new_trace(trace_flags)
    result = client.call("/" + method, request, metadata=[*headers, *metadata])
    equal(result[0], code, result[1])
    return trace


def metric(server, series):
    return float(re.search(rf"^{re.escape(series)} (\S+)$", server.get("/metrics")[2], re.M)[1])


def wait_for_metric(server, series, least):
    wait_until(lambda: metric(server, series) >= least, f"{series} stays below {least}")
    return metric(server, series)


def range_attributes(**changes):
    return {"range_begin": "a", "range_end": "b", "rev": 0, "limit": 5, "count_only": False, **changes}


# Each row has a method, its request, and the name and attributes of the request's span.
UNARY_CALLS = [
    ("etcdserverpb.Lease/LeaseGrant", message(f1=600, f2=7), "lease_grant", {"id": 7, "ttl": 600}),
    ("etcdserverpb.Lease/LeaseGrant", message(f1=600, f2=8), "lease_grant", {"id": 8, "ttl": 600}),
    (PUT, put_request(b"a", VALUE), "put", {"key": "a"}),
    (RANGE, range_request(b"a", b"b", limit=5, keys_only=True), "range", range_attributes(keys_only=True)),
    ("etcdserverpb.KV/Txn",
     txn_request([compare(0, 3, b"a", VALUE)], [op(range=range_request(b"r")), op(put=put_request(b"p", VALUE, lease=7))]), "txn",
     {"compare_first_key": "a", "success_first_key": "r", "success_first_type": "range", "success_first_lease": 7,
      "compare_len": 1, "success_len": 2, "failure_len": 0, "read_only": False}),
    ("etcdserverpb.KV/Txn", txn_request(failure=[op(range=range_request(b"r"))]), "txn",
     {"compare_first_key": "", "success_first_key": "", "success_first_type": "", "success_first_lease": -1,
      "compare_len": 0, "success_len": 0, "failure_len": 1, "read_only": True}),
    ("etcdserverpb.KV/DeleteRange", delete_request(b"p", b"q"), "delete_range", {"range_begin": "p", "range_end": "q"}),
    ("etcdserverpb.KV/Compact", message(f1=2, f2=True), "compact", {"is_physical": True, "rev": 2}),
    ("etcdserverpb.Lease/LeaseRevoke", message(f1=8), "lease_revoke", {"id": 8}),
    ("etcdserverpb.Maintenance/Status", b"", None, None),
]


def call_streams(client):
    """Makes one call of each stream, and returns rows of trace ID, method, span name and attributes."""
    rows = []
    trace, headers = new_trace()
    method = "etcdserverpb.KV/RangeStream"
    list(client.channel.unary_stream("/" + method)(range_request(b"a", b"b", limit=5), metadata=headers, timeout=WAIT_SECONDS))
    rows.append((trace, method, "range_streaming", range_attributes()))
    trace, headers = new_trace()
    method = "etcdserverpb.Lease/LeaseKeepAlive"
    list(client.channel.stream_stream("/" + method)(iter([message(f1=7)]), metadata=headers, timeout=WAIT_SECONDS))
    rows.append((trace, method, "lease_renew", {"id": 7}))
    return rows


@test
def spans_have_upstreams_names_and_attributes():
    for binary in [ETCD, *if_official("3.7")]:
        with Receiver() as receiver:
            server = start(binary, receiver.address, "--distributed-tracing-service-name=store",
                           "--distributed-tracing-instance-id=m1")
            client = Client(server)
            began = time.time_ns()
            rows = [(traced(client, method, request), method, name, attributes) for method, request, name, attributes in UNARY_CALLS]
            rows += call_streams(client)
            rejected = traced(client, PUT, put_request(b""), code="INVALID_ARGUMENT")
            failed = traced(client, "etcdserverpb.Auth/Authenticate", message(f1="nobody", f2="x"), code="FAILED_PRECONDITION")
            watched, headers = new_trace()
            watch = client.channel.stream_stream("/etcdserverpb.Watch/Watch")(
                iter([message(f1=message(f1=b"a", f2=b"b", f3=3, f6=True))]), metadata=headers, timeout=WAIT_SECONDS)
            next(watch)
            watch.cancel()
            for trace, method, name, attributes in rows:
                call = receiver.wait(trace=trace, name=method)
                equal((call.kind, call.parent, call.state, call.flags, call.error), ("SPAN_KIND_SERVER", CALLER, "vendor=1", 0x301, None))
                equal(call.attributes, {"rpc.system.name": "grpc", "rpc.method": method, "rpc.response.status_code": "OK",
                                        "server.address": "127.0.0.1", "server.port": server.port})
                equal(call.resource, {"service.name": "store", "service.instance.id": "m1"})
                assert abs(call.start - began) < 3600e9, "timestamps are not nanoseconds of the wall clock"
                if name is not None:
                    span = receiver.wait(trace=trace, name=name)
                    equal((span.kind, span.parent, span.flags, span.attributes), ("SPAN_KIND_INTERNAL", call.id, 0x101, attributes))
            for trace, code in ((rejected, "INVALID_ARGUMENT"), (failed, "FAILED_PRECONDITION")):
                call = receiver.wait(trace=trace, parent=CALLER)
                equal((call.attributes["rpc.response.status_code"], call.error), (code, None))
            equal(receiver.children(receiver.wait(trace=rejected, parent=CALLER)), {})
            span = receiver.wait(trace=watched, name="watch")
            equal(span.parent, receiver.wait(trace=watched, name="etcdserverpb.Watch/Watch").id)
            equal(span.attributes, {"key": "a", "range_end": "b", "start_rev": 3, "progress_notify": False, "prev_kv": True,
                                    "fragment": False})
            assert VALUE not in receiver.received
            client.close()
            server.stop()


@test
def the_caller_decides_sampling_and_the_rate_applies_to_other_calls():
    for binary, rate in itertools.product([ETCD, *if_official("3.7")], (0, 1000000)):
        with Receiver() as receiver:
            server = start(binary, receiver.address, f"--distributed-tracing-sampling-rate={rate}")
            client = Client(server)
            equal(client.kv("Put", put_request(b"no parent"))[0], "OK")
            traced(client, PUT, put_request(b"unsampled parent"), trace_flags="00")
            traced(client, PUT, put_request(b"malformed parent"), trace_flags="0x")
            last = traced(client, PUT, put_request(b"sampled parent"))
            equal(receiver.wait(trace=last, name=PUT).resource, {"service.name": "etcd"})
            roots = ["malformed parent", "no parent"] if rate else []
            equal(sorted(span.attributes["key"] for span in receiver.spans if span.name == "put"), [*roots, "sampled parent"])
            for key in roots:
                equal(receiver.wait(id=receiver.wait(attributes={"key": key}).parent).parent, "")
            client.close()
            server.stop()


def stages(receiver, trace, method, name):
    """Returns the stages of a request by name, after checking that each span lies within its parent."""
    call = receiver.wait(trace=trace, name=method)
    request = receiver.wait(trace=trace, name=name)
    found = receiver.children(request)
    for span in found.values():
        assert call.start <= request.start <= span.start <= span.end <= request.end <= call.end, (call, request, span)
    return found


@test
def stages_show_where_a_request_waited():
    with Receiver() as receiver:
        # A write that is applied ahead of a late disk has no stage "wal".
        cluster = Cluster(3, flags=[*flags(receiver.address), "--apply-ahead=false"]).start()
        leader = cluster.leader()
        clients = [Client(member) for member in (leader, cluster.others(leader)[0])]
        rows = [(traced(client, PUT, put_request(b"a", VALUE)), traced(client, RANGE, range_request(b"a")),
                 traced(client, RANGE, range_request(b"a", serializable=True))) for client in clients]
        for write, read, serializable in rows:
            found = stages(receiver, write, PUT, "put")
            equal(set(found), WRITE_STAGES)
            assert found["queue"].end == found["replication"].start <= found["wal"].start < found["wal"].end <= found["apply"].start, found
            assert found["replication"].end <= found["apply"].start, found
            equal(set(stages(receiver, read, RANGE, "range")), {"queue", "read_index", "read"})
            equal(set(stages(receiver, serializable, RANGE, "range")), {"queue", "read"})
        for client in clients:
            client.close()
        cluster.stop()


@test
def a_canceled_write_shows_the_stage_that_it_waited_in():
    with Receiver() as receiver:
        cluster = Cluster(2, flags=flags(receiver.address)).start()
        survivor, victim = cluster.members
        victim.kill()
        trace, headers = new_trace()
        with grpc.insecure_channel(survivor.url.replace("http://", "")) as channel:
            pending = channel.unary_unary("/" + PUT).future(put_request(b"a"), metadata=headers)
            wait_for_metric(survivor, 'grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}', 1)
            pending.cancel()
            found = stages(receiver, trace, PUT, "put")
        assert "queue" in found and "apply" not in found, found
        equal(max(span.end for span in found.values()), receiver.wait(trace=trace, name="put").end)
        survivor.kill()


@test
def secrets_are_not_exported_and_any_key_is_valid_text():
    with Receiver() as receiver:
        server = start(ETCD, receiver.address, "--distributed-tracing-sampling-rate=1000000", "--bcrypt-cost=4")
        for command in ("user add root:pass-4a7c1e", "user grant-role root root", "auth enable"):
            ctl(server, *command.split())
        client = Client(server)
        token = dict(parse(client.call("/etcdserverpb.Auth/Authenticate", message(f1="root", f2="pass-4a7c1e"))[2]))[2]
        metadata = [("token", token.decode())]
        undecodable = traced(client, PUT, put_request(b"a", VALUE) + b"\xff", code="INTERNAL", metadata=metadata)
        binary = traced(client, PUT, put_request(b"\xff\xc3\xa9", VALUE), metadata=metadata)
        long = traced(client, PUT, put_request(b"k" * 100000, VALUE), metadata=metadata)
        equal(receiver.wait(trace=binary, name="put").attributes, {"key": "\\xff\u00e9"})
        equal(receiver.wait(trace=long, name="put").attributes, {"key": "k" * 1024 + "..."})
        assert receiver.wait(trace=undecodable, name=PUT).error.startswith("grpc: error unmarshalling request")
        equal(set(receiver.children(receiver.wait(name="etcdserverpb.Auth/UserAdd"))), WRITE_STAGES)
        receiver.wait(name="etcdserverpb.Auth/Authenticate")
        for secret in (VALUE, b"pass-4a7c1e", token):
            assert secret not in receiver.received, secret
        receiver.wait(trace=long, name=PUT)
        equal(wait_for_metric(server, "etcdc_tracing_spans_exported_total", len(receiver.spans)), len(receiver.spans))
        client.close()


@test
def a_dead_collector_costs_only_spans():
    server = start(ETCD, f"127.0.0.1:{free_port()}")
    client = Client(server)
    traced(client, PUT, put_request(b"a"))
    equal(wait_for_metric(server, 'etcdc_tracing_spans_dropped_total{reason="export_failed"}', 6), 6)
    traced(client, RANGE, range_request(b"a"))
    client.close()
    equal(server.stop(), -signal.SIGTERM)
    assert "dropped trace spans" in server.logged()


@test
def a_collector_may_listen_on_a_unix_socket():
    with Receiver(address=f"unix://{scratch('otlp')}/socket") as receiver:
        client = Client(start(ETCD, receiver.address))
        receiver.wait(trace=traced(client, PUT, put_request(b"a")), name=PUT)
        client.close()


@test
def a_hanging_collector_blocks_neither_requests_nor_shutdown():
    with Receiver(is_hanging=True) as receiver:
        server = start(ETCD, receiver.address)
        client = Client(server)
        receiver.wait(trace=traced(client, PUT, put_request(b"a")), name=PUT)
        traced(client, PUT, put_request(b"b"))
        client.close()
        equal(server.stop(), -signal.SIGTERM)
        assert "dropped trace spans" in server.logged()


run()
