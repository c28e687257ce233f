"""What all clients together may use: --max-memory-bytes and --max-request-bytes-in-flight."""
import contextlib
import json
import signal
import socket
import subprocess
import threading
import time

from grpc import RpcError, StatusCode

from harness import ETCD, IS_SANITIZED, Server, Unsupported, contains, equal, long_tier, memory_within, run, test, wait_until
from cluster import Cluster
from h2raw import ACK, PREFACE, SETTINGS, Peer, frame, literal, settings
from hostile import HEAD, PUT_HEAD
from pbtiny import Client, field, op, parse, put_request, range_request, txn_request
from watchlib import create_request

MIB = 1 << 20
CEILING = 160 * MIB
MARGIN = 24 * MIB  # what may come between two looks at the memory
SECONDS = 90


def private_memory(server: Server) -> int:
    """What counts: without pages of the database file."""
    with open(f"/proc/{server.process.pid}/status", encoding="ascii") as status:
        return next(int(line.split()[1]) * 1024 for line in status if line.startswith("RssAnon:"))


class Peak(threading.Thread):
    """The most memory that was seen."""

    def __init__(self, server: Server) -> None:
        super().__init__(daemon=True)
        self.server, self.most, self.is_over = server, 0, False

    def run(self) -> None:
        while not self.is_over:
            self.most = max(self.most, private_memory(self.server))
            time.sleep(0.002)


def series(server: Server, name: str) -> float:
    return next(float(line.rsplit(" ", 1)[1]) for line in server.get("/metrics")[2].splitlines() if line.startswith(name))


class Crowd(threading.Thread):
    """Puts 1 MiB at a time, many at once, whatever comes back."""

    def __init__(self, server: Server, number: int) -> None:
        super().__init__(daemon=True)
        self.client, self.number = Client(server), number
        self.texts: set[str] = set()
        self.served = self.refused = 0
        self.is_over = False

    def run(self) -> None:
        stub = self.client.channel.unary_unary("/etcdserverpb.KV/Put")
        value = bytes([self.number]) * MIB
        while not self.is_over:
            for answer in [stub.future(put_request(b"large/%d" % self.number, value), timeout=SECONDS) for _ in range(30)]:
                try:
                    answer.result()
                    self.served += 1
                except RpcError as error:
                    equal(error.code(), StatusCode.RESOURCE_EXHAUSTED, error.details())
                    self.refused += 1
                    self.texts.add(error.details())
            time.sleep(0.1)
        self.client.close()


def call_frames(i: int, path: bytes, request: bytes) -> bytes:
    """The i-th call of a connection."""
    head = HEAD.replace(literal(b":path", b"/etcdserverpb.KV/Range"), literal(b":path", path))
    return frame(1, 4, 2 * i + 1, head) + frame(0, 1, 2 * i + 1, b"\0" + len(request).to_bytes(4, "big") + request)


def unread_watchers(server: Server, streams: int, each: int) -> list[Peer]:
    """Watchers of the large keys whose events nobody reads."""
    request = create_request(key=b"large/", end=b"large0")
    message = b"\0" + len(request).to_bytes(4, "big") + request
    head = HEAD.replace(literal(b":path", b"/etcdserverpb.KV/Range"), literal(b":path", b"/etcdserverpb.Watch/Watch"))
    peers = []
    for _ in range(streams):
        peer = Peer(server.port)
        peer.send(frame(1, 4, 1, head) + frame(0, 0, 1, message * each))
        peers.append(peer)
    return peers


@test
def near_the_ceiling_large_requests_are_refused_and_small_ones_served():
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    server = Server(flags=["--max-memory-bytes", str(CEILING)]).start()
    control = Client(server)
    lease = dict(parse(control.call("/etcdserverpb.Lease/LeaseGrant", field(1, 60))[2]))[2]
    watchers = unread_watchers(server, 50, 100)
    peak = Peak(server)
    peak.start()
    crowd = [Crowd(server, number) for number in range(5)]
    for one in crowd:
        one.start()
    renew = control.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")
    rounds, end = 0, time.monotonic() + SECONDS
    while time.monotonic() < end and (rounds < 50 or sum(one.refused for one in crowd) < 100):
        equal(control.kv("Put", put_request(b"small", b"%d" % rounds))[:2], ("OK", ""))
        renewed = next(renew(iter([field(1, lease)])))
        equal(dict(parse(renewed))[3], 60, "the lease lives")
        rounds += 1
    for one in crowd:
        one.is_over = True
    for one in crowd:
        one.join()
    peak.is_over = True
    served, refused = sum(one.served for one in crowd), sum(one.refused for one in crowd)
    print(f"# {served} large puts served, {refused} refused, {rounds} rounds of small ones; peak {peak.most / MIB:.0f} MiB")
    equal(peak.most < CEILING + MARGIN, True, f"{peak.most / MIB:.0f} MiB")
    equal(served > 0 and refused > 0 and rounds >= 50, True)
    contains(min(text for one in crowd for text in one.texts), "(--max-memory-bytes=167772160)")
    contains(server.logged(), "memory usage is near")
    equal(series(server, 'etcdc_server_refused_total{limit="memory"}') >= refused, True)
    for peer in watchers:
        peer.close()
    while control.kv("Put", put_request(b"large", b"v" * MIB))[0] != "OK":  # it comes down again
        equal(time.monotonic() < end + SECONDS, True, f"{private_memory(server) / MIB:.0f} MiB")
        time.sleep(0.1)
    control.close()
    equal(server.stop(), -15)


@test
@long_tier
def unread_responses_of_writes_stay_within_the_ceiling():
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    ceiling = 80 * MIB
    puts = [put_request(b"%d" % i, prev=True) for i in range(4000)]
    gets = txn_request(success=[op(put=put_request(b"k")), *[op(range=range_request(b"0"))] * 2])
    peaks = []
    for keys, size, method, requests in ((128, MIB, b"Put", puts[:128]), (4000, 30000, b"Put", puts), (1, 30000, b"Txn", [gets] * 4000),
                                         (128, MIB, b"Txn", [txn_request(success=[op(put=put) for put in puts[:128]])])):
        server = Server(flags=["--max-memory-bytes", str(ceiling)]).start()
        client = Client(server)
        for i in range(keys):
            wait_until(lambda: client.kv("Put", put_request(b"%d" % i, bytes(size)))[0] == "OK", "a put")
        peak = Peak(server)
        peak.start()
        peers = [Peer(server.port) for _ in range(8)]
        server.pause()  # so that all are admitted before the first is applied
        for i, request in enumerate(requests):
            peers[i % 8].send(call_frames(i, b"/etcdserverpb.KV/" + method, request))
        server.process.send_signal(signal.SIGCONT)
        wait_until(lambda: series(server, "etcd_mvcc_put_total") >= keys + 100 and series(server, "etcd_server_proposals_pending") == 0, "the writes")
        revision = int(series(server, "etcd_debugging_mvcc_current_revision"))
        client.call("/etcdserverpb.KV/Compact", field(1, revision) + field(2, True), timeout=2)  # It may wait for the responses.
        peak.is_over = True
        peak.join()
        peaks.append(peak.most // MIB)
        for one in *peers, client:
            one.close()
        equal(server.stop(), -15)
    print(f"# peaks in MiB: {peaks}")
    assert max(peaks) * MIB < ceiling + MARGIN


@test
@long_tier
def responses_that_hold_whole_values_fail_at_the_ceiling():
    ceiling = (200 if IS_SANITIZED else 64) * MIB
    keys = {"key": "aw==", "range_end": "bA=="}
    for path, request in ((b"/v3/kv/range", keys), (b"/v3/watch", {"create_request": keys}),
                          (b"/etcdserverpb.KV/RangeStream", range_request(b"k", b"l")), (b"/v3electionpb.Election/Observe", field(1, b"k"))):
        server = Server(flags=["--max-memory-bytes", str(ceiling)]).start()
        client = Client(server)
        client.put_all((b"k%d" % i, bytes(MIB)) for i in range(6))
        peak = Peak(server)
        peak.start()
        if isinstance(request, dict):
            body = json.dumps(request).encode()
            peers = [socket.socket() for _ in range(200)]
            for peer in peers:
                peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)  # With loopback's own, the kernel buffers megabytes.
                peer.connect(("127.0.0.1", server.port))
                peer.sendall(b"POST %s HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: %d\r\n\r\n%s" % (path, len(body), body))
        else:
            peers = [Peer(server.port)]
            peers[0].send(b"".join(call_frames(i, path, request) for i in range(200)))
        if b"range" not in path.lower():
            wait_until(lambda: series(server, "etcd_debugging_mvcc_watcher_total") == 200, "the watchers")
            equal(client.kv("Put", put_request(b"k/0", bytes(MIB)))[0], "OK")
        wait_until(lambda: series(server, 'etcdc_server_refused_total{limit="memory"}') >= 100, f"{path} is refused")
        for one in *peers, client:
            one.close()
        wait_until(lambda: series(server, "etcd_debugging_mvcc_watcher_total") == 0, "no watchers")
        peak.is_over = True
        peak.join()
        print(f"# {path.decode()}: peak {peak.most // MIB} MiB")
        memory_within(peak.most, ceiling + MARGIN, path)
        equal(server.stop(), -15)


@test
def lock_waiters_and_lagging_watchers_of_large_values_stay_within_the_ceiling():
    ceiling = (200 if IS_SANITIZED else 64) * MIB
    calls = {b"/v3lockpb.Lock/Lock": lambda i: field(1, b"k"),
             b"/v3electionpb.Election/Campaign": lambda i: field(1, b"k") + field(2, 1),
             b"/etcdserverpb.Watch/Watch": lambda i: field(1, field(1, b"k") + field(2, b"l%d" % i) + field(3, 2 + i % 4))}
    for path, request in calls.items():
        server = Server(flags=["--max-memory-bytes", str(ceiling)]).start()
        client = Client(server)
        client.call("/etcdserverpb.Lease/LeaseGrant", field(1, 600) + field(2, 1))
        for i in range(6):
            equal(client.kv("Put", put_request(b"k/%d" % i, bytes(MIB)))[0], "OK")
        wait_until(lambda: series(server, "etcdc_backend_pending_bytes") == 0, "the commit")
        peak = Peak(server)
        peak.start()
        peer = Peer(server.port)
        peer.send(b"".join(call_frames(i, path, request(i)) for i in range(200)))
        served = "etcd_debugging_mvcc_events_total" if b"Watch" in path else "etcd_debugging_mvcc_watcher_total"
        wait_until(lambda: series(server, served) + series(server, 'etcdc_server_refused_total{limit="memory"}') >= 200, "the calls")
        peak.is_over = True
        peak.join()
        print(f"# {path.decode()}: peak {peak.most // MIB} MiB")
        memory_within(peak.most, ceiling + MARGIN, path)
        peer.close()
        client.close()
        equal(server.stop(), -15)


def send_until_refused(server: Server, what: str, ceiling: int, payloads: list[bytes], is_http_2: bool = True) -> None:
    """Sends each payload on a connection of its own, and reads nothing."""
    refused = series(server, 'etcdc_server_refused_total{limit="memory"}')
    peak = Peak(server)
    peak.start()
    with contextlib.ExitStack() as connections:
        for payload in payloads:
            connection = connections.enter_context(socket.create_connection(("127.0.0.1", server.port)))
            with contextlib.suppress(ConnectionError):
                connection.sendall((PREFACE + settings() if is_http_2 else b"") + payload)
        wait_until(lambda: peak.most > ceiling + MARGIN or series(server, 'etcdc_server_refused_total{limit="memory"}') > refused, what)
        time.sleep(1)  # What was admitted may still grow.
        peak.is_over = True
        peak.join()
    print(f"# {what}: peak {peak.most // MIB} MiB")
    memory_within(peak.most, ceiling + MARGIN, what)
    wait_until(lambda: series(server, "etcdc_server_request_bytes_in_flight") == 0, "the calls end")
    client = Client(server)
    wait_until(lambda: client.kv("Put", put_request(b"large", bytes(MIB)))[0] == "OK", "the recovery")
    client.close()


@test
def requests_that_grow_after_their_admission_stay_within_the_ceiling():
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    ceiling = 64 * MIB
    server = Server(flags=["--max-memory-bytes", str(ceiling)]).start()
    client = Client(server)
    client.call("/etcdserverpb.Lease/LeaseGrant", field(1, 600) + field(2, 1))
    for first in range(0, 25600, 128):
        equal(client.kv("Txn", txn_request(success=[op(put=put_request(b"k%040d" % (first + i), lease=1)) for i in range(128)]))[0], "OK")
    nested = op(txn=txn_request(success=[op(txn=txn_request(success=[op(range=field(1, b"k"))] * 40))] * 40))
    for what, path, request in (("sorted ranges", b"KV/Range", range_request(b"k", b"l", order=2, target=3)),
                                ("keys of a lease", b"Lease/LeaseTimeToLive", field(1, 1) + field(2, 1)),
                                ("nested Txns", b"KV/Txn", txn_request(success=[nested]))):
        count = 600 if path == b"KV/Txn" else 200
        send_until_refused(server, what, ceiling, [b"".join(call_frames(i, b"/etcdserverpb." + path, request) for i in range(5))] * (count // 5))
    metadata = b"".join(frame(1, 4, 2 * i + 1, HEAD + literal(b"x-pad", b"a" * 15000)) for i in range(100))
    send_until_refused(server, "large metadata", ceiling, [metadata] * 80)
    upgrade = (b"GET /v3/watch HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
               b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nX-Pad: " + b"a" * 1000000 + b"\r\n\r\n")
    send_until_refused(server, "large headers", ceiling, [upgrade] * 120, is_http_2=False)
    client.close()
    equal(server.stop(), -15)


@test
def a_txn_whose_gets_exceed_the_ceiling_is_applied_without_its_response():
    ceiling = (200 if IS_SANITIZED else 64) * MIB
    server = Server(flags=["--max-memory-bytes", str(ceiling)]).start()
    client = Client(server)
    for first in range(0, 12800, 128):
        client.kv("Txn", txn_request(success=[op(put=put_request(b"k%d" % (first + i))) for i in range(128)]))
    gets = op(txn=txn_request(success=[op(range=range_request(b"k", b"l", order=2, target=3))] * 40))
    peak = Peak(server)
    peak.start()
    code, text, _ = client.kv("Txn", txn_request(success=[gets] * 40 + [op(put=put_request(b"last", b"applied"))]))
    peak.is_over = True
    peak.join()
    equal((code, "was applied" in text), ("INTERNAL", True), text)
    memory_within(peak.most, ceiling + MARGIN, "the Txn")
    equal(series(server, "etcd_mvcc_put_total"), 12801)
    client.close()
    equal(server.stop(), -15)


@test
@long_tier
def the_raft_log_for_a_lost_receiver_of_a_snapshot_stays_within_the_ceiling():
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    ceiling = 64 * MIB
    cluster = Cluster(flags=["--max-memory-bytes", str(ceiling)]).start()
    leader = cluster.leader()
    follower, receiver = (member for member in cluster.members if member is not leader)
    client, peak = Client(follower), Peak(leader)
    peak.start()
    for count in 20, 120:
        receiver.stop(signal.SIGKILL)
        for _ in range(count):
            wait_until(lambda: client.kv("Put", put_request(b"k", bytes(MIB)))[0] == "OK", "a put")
        receiver.start()
        wait_until(lambda: "sent database snapshot" in leader.logged(), "a snapshot")
    peak.is_over = True
    peak.join()
    print(f"# peak {peak.most // MIB} MiB")
    memory_within(peak.most, ceiling + MARGIN, "the leader")
    client.close()


@test
def bytes_of_requests_are_counted_over_all_clients():
    server = Server(flags=["--max-request-bytes-in-flight", str(4 * MIB)]).start()
    client = Client(server)
    part = b"\0" + MIB.to_bytes(4, "big") + bytes(16379)
    start = PREFACE + settings() + frame(SETTINGS, ACK, 0)  # the server's windows hold for who has acknowledged them
    peers = [Peer(server.port, start) for _ in range(4)]
    for peer in peers:  # 3 MiB and more in requests that do not end
        peer.send(frame(1, 4, 1, PUT_HEAD) + frame(0, 0, 1, part) + frame(0, 0, 1, bytes(16384)) * 49)
    end = time.monotonic() + SECONDS
    while series(server, "etcdc_server_request_bytes_in_flight") < 3 * MIB and time.monotonic() < end:
        time.sleep(0.02)
    code, text, _ = client.kv("Put", put_request(b"k", b"v" * MIB))
    equal(code, "RESOURCE_EXHAUSTED")
    contains(text, "etcdserver: too many requests: ")
    contains(text, "(--max-request-bytes-in-flight=4194304)")
    equal(client.kv("Put", put_request(b"k", b"v"))[0], "OK")
    equal(client.kv("Range", range_request(b"k"))[0], "OK")
    status, _, body = server.get("/v3/kv/put", "POST", data=b'{"key":"aw==","value":"' + b"A" * MIB + b'"}')
    equal(status, 429)
    equal(json.loads(body)["code"], 8)
    contains(json.loads(body)["message"], "etcdserver: too many requests: ")
    for peer in peers:
        peer.close()
    while client.kv("Put", put_request(b"k", b"v" * MIB))[0] != "OK":
        equal(time.monotonic() < end, True)
        time.sleep(0.02)
    wait_until(lambda: series(server, "etcdc_server_request_bytes_in_flight") == 0, "no bytes in flight")
    client.close()
    equal(server.stop(), -15)


@test
def a_ceiling_that_nothing_fits_under_is_refused():
    done = subprocess.run([ETCD, "--max-memory-bytes=1000"], capture_output=True, text=True, check=False, timeout=SECONDS)
    equal(done.returncode != 0, True)
    contains(done.stdout + done.stderr, "--max-memory-bytes must be 0 (unlimited) or at least 67108864 (set to 1000)")


run()
