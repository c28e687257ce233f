"""Clients that attack a cluster with valid requests: too large, too many, too deep, too often. See exhaustion.py
for what must hold."""
import gzip
import json
import os
import re
import subprocess
import threading
import time

from grpc import RpcError

from harness import Server, contains, ctl, equal, long_tier, run, test, which
from cluster import Cluster
from exhaustion import PATIENT, Beside
from h2raw import ACK, DATA, PREFACE, SETTINGS, WINDOW_UPDATE, Peer, frame, literal, settings, window_update
from hostile import HEAD, PUT_HEAD, ask, connect, grpc_message
from pbtiny import Client, compare, field, message, op, parse, put_request, range_request, txn_request
from watchlib import create_request, progress_request

MIB = 1 << 20
SECONDS = 60
QUOTA = 16 * MIB

cluster = Cluster(flags=PATIENT).start()
beside = Beside(cluster)


def head_of(path: str) -> bytes:
    return HEAD.replace(literal(b":path", b"/etcdserverpb.KV/Range"), literal(b":path", path.encode()))


class Pourer(Peer):
    """Sends as much as the server's windows take, and reads all that comes without keeping it."""

    def __init__(self, member: Server, path: str) -> None:
        self.room = {0: 65535, 1: 65535}
        self.got = 0  # bytes of DATA
        self.ends: list[bytes] = []
        super().__init__(member.port, PREFACE + settings((4, 0x7fffffff)) + window_update(0, 0x7fff0000) + frame(SETTINGS, ACK, 0))
        self.send(frame(1, 4, 1, head_of(path)))

    def take(self, kind, flags, stream, payload):
        if kind == SETTINGS and not flags & ACK:
            values = {int.from_bytes(payload[at:at + 2], "big"): int.from_bytes(payload[at + 2:at + 6], "big") for at in range(0, len(payload), 6)}
            self.room[1] += values.get(4, 65535) - 65535
        elif kind == WINDOW_UPDATE:
            self.room[stream] += int.from_bytes(payload, "big")
        elif kind == DATA:
            self.got += len(payload)
        if kind != DATA and flags & 1 and stream == 1:
            self.ends.append(payload)

    def read(self) -> None:
        """What is there, or comes soon."""
        self.sock.settimeout(0.05)
        try:
            while part := self.sock.recv(1 << 20):
                self.rest += part
                self.parse()
                if len(part) < 1 << 16:
                    break
        except OSError:
            pass

    def pour(self, data: bytes) -> None:
        end = time.monotonic() + SECONDS
        while data:
            room = min(*self.room.values(), 16384)
            if room > 0:
                part, data = data[:room], data[room:]
                self.room = {stream: left - len(part) for stream, left in self.room.items()}
                self.send(frame(DATA, 0, 1, part))
            if room <= 0 or min(self.room.values()) < 65536:
                self.read()
            equal(time.monotonic() < end and not self.ends, True, "the server takes it all")

    def until(self, found) -> None:  # pylint: disable=arguments-renamed
        end = time.monotonic() + SECONDS
        while not found():
            equal(time.monotonic() < end, True, f"{self.got} bytes came")
            self.read()


@test
def an_idle_cluster_is_the_measure():
    print("# " + beside.watched(3, lambda: None))


def read_all(member: Server, request: bytes, count: int, sizes: list[int]) -> None:
    """Asks for the same `count` times on one connection and throws it away."""
    start = PREFACE + settings((4, 0x7fffffff)) + window_update(0, 0x7fff0000)
    with connect(member, SECONDS) as sock:
        sock.sendall(start + b"".join(ask(2 * i + 1, request) for i in range(count)))
        left, room = sizes[0] * count, bytearray(1 << 20)
        while left > 0 and (got := sock.recv_into(room)):
            left -= got
        sizes.append(left)


@beside.attack(mib=192)
def a_gigabyte_of_answers(member: Server):
    client = Client(member)
    for i in range(16):
        equal(client.kv("Put", put_request(b"large/%d" % i, b"v" * MIB))[0], "OK")
    sizes = [16 * MIB]
    readers = [threading.Thread(target=read_all, args=(member, range_request(b"large/", b"large0"), 8, sizes)) for _ in range(8)]
    for reader in readers:
        reader.start()
    for reader in readers:
        reader.join()
    equal([left <= 0 for left in sizes[1:]], [True] * 8, "all of it came")
    client.close()


@beside.attack(mib=192)
def a_range_of_all_keys(member: Server):
    client = Client(member)
    stub = client.channel.unary_unary("/etcdserverpb.KV/Txn")
    waiting = [stub.future(txn_request(success=[op(put=put_request(b"many/%06d" % (128 * i + k), b"v")) for k in range(128)]), timeout=SECONDS)
               for i in range(800)]
    for one in waiting:
        one.result()
    for _ in range(5):
        code, _, reply = client.kv("Range", range_request(b"many/", b"many0"))
        equal((code, dict(parse(reply))[4]), ("OK", 800 * 128))
    client.close()


@beside.attack(mib=192)
def transactions_that_are_deep_and_large(member: Server):
    client = Client(member)
    nested = txn_request(success=[op(put=put_request(b"deep", b"x"))])
    for _ in range(62):
        nested = txn_request(success=[op(txn=nested)])
    large = txn_request(success=[op(put=put_request(b"wide/%d" % i, b"v" * 11000)) for i in range(128)])
    compares = txn_request(compares=[compare(0, 0, b"k", 1)] * 128)
    for _ in range(10):
        equal([client.kv("Txn", one)[0] for one in (nested, large, compares)], ["OK"] * 3)
        equal(client.kv("Txn", txn_request(success=[op(txn=nested)]))[0], "INTERNAL")
        equal(client.kv("Put", put_request(b"k", b"v" * (3 * MIB // 2 + 1)))[1], "etcdserver: request is too large")
    client.close()


@beside.attack(mib=128)
def what_inflates_or_nests_without_end(member: Server):
    bomb = gzip.compress(b"\0" * (256 * MIB), 9)
    peer = Peer(member.port, PREFACE + settings() + frame(SETTINGS, ACK, 0))
    head = PUT_HEAD + literal(b"grpc-encoding", b"gzip")
    body = grpc_message(bomb, 1)
    peer.send(frame(1, 4, 1, head) + b"".join(frame(0, 0, 1, body[at:at + 16384]) for at in range(0, len(body), 16384)) + frame(0, 1, 1))
    equal(peer.ended(1) and peer.fields(1)["grpc-status"], "8")
    peer.close()
    client = Client(member)
    for request in (b"\x1b" * 500000, b"\x0a\xff\xff\xff\xff\x0f", b"\x12\x00" * 700000):
        equal(client.kv("Txn", request)[0] in ("INTERNAL", "INVALID_ARGUMENT"), True)
    client.close()
    for text in (b"[" * 1000000, b'{"a":' * 200000, b'{"limit":NaN}', b'{"key":"aw==","limit":1e999}'):
        equal(member.get("/v3/kv/range", "POST", data=text)[0], 400, text[:20])


@beside.attack(mib=256)
def a_hundred_thousand_watchers_on_one_stream(member: Server):
    stream = Pourer(member, "/etcdserverpb.Watch/Watch")
    stream.pour(b"".join(grpc_message(create_request(key=b"watched/%d" % i)) for i in range(100000)))
    created = stream.got
    stream.until(lambda: stream.got >= 100000 * 20)
    equal(created > 0, True)
    stream.pour(grpc_message(progress_request()) * 20000)
    stream.close()


@beside.attack(mib=256)
def watchers_of_one_key_and_of_long_history(member: Server):
    """Ten thousand hear of a key; others begin at revision 1, and one stream is not read."""
    client = Client(member)
    unread = Peer(member.port, PREFACE + settings((4, 0)))
    unread.send(frame(1, 4, 1, head_of("/etcdserverpb.Watch/Watch")) + frame(0, 0, 1, grpc_message(create_request(key=b"hot")) * 500))
    stream = Pourer(member, "/etcdserverpb.Watch/Watch")
    stream.pour(grpc_message(create_request(key=b"hot")) * 10000)
    stream.until(lambda: stream.got >= 10000 * 20)
    before = stream.got
    for _ in range(10):
        equal(client.kv("Put", put_request(b"hot", b"v" * 100))[0], "OK")
    stream.until(lambda: stream.got - before >= 10 * 10000 * 100)
    past = Pourer(member, "/etcdserverpb.Watch/Watch")
    past.pour(grpc_message(create_request(key=b"many/", end=b"many0", start=1)) * 10)
    past.until(lambda: past.got >= 10 * 102400 * 20)
    for one in (past, stream, unread):
        one.close()
    client.close()


@beside.attack(mib=128)
def leases_that_expire_together(member: Server):
    client = Client(member)
    stub = client.channel.unary_unary("/etcdserverpb.Lease/LeaseGrant")
    granted = [stub.future(message(f1=1, f2=1000 + i), timeout=SECONDS) for i in range(8000)]
    for one in granted:
        one.result()
    equal(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=600, f2=7))[0], "OK")
    storm = Pourer(member, "/etcdserverpb.Lease/LeaseKeepAlive")
    storm.pour(grpc_message(field(1, 7)) * 50000)
    storm.until(lambda: storm.got >= 50000 * 20)
    storm.close()
    end = time.monotonic() + SECONDS
    while len([1 for number, _ in parse(client.call("/etcdserverpb.Lease/LeaseLeases")[2]) if number == 2]) > 1:
        equal(time.monotonic() < end, True, "leases are left")
        time.sleep(0.1)
    client.close()


@beside.attack(mib=192, at=1)
def more_proposals_than_are_applied(member: Server):
    """Each is answered; those beyond 5,000 that wait may be refused."""
    client = Client(member)
    stub = client.channel.unary_unary("/etcdserverpb.KV/Put")
    refused = 0
    for one in [stub.future(put_request(b"flood/%d" % (i % 100), b"v" * 100), timeout=SECONDS) for i in range(12000)]:
        try:
            one.result()
        except RpcError as error:
            equal(error.details(), "etcdserver: too many requests")
            refused += 1
    print(f"# {refused} of 12000 refused")
    client.close()


@beside.attack(mib=128)
def snapshots_that_nobody_takes(member: Server):
    """Sixteen are on their way, and the next one is refused; when they are gone it comes."""
    slow = [Peer(member.port, PREFACE + settings()) for _ in range(20)]
    for one in slow:
        one.send(ask(1, b"", head_of("/etcdserverpb.Maintenance/Snapshot")))
    refused = 0
    for one in slow:
        one.until(lambda f: f[2] == 1)
        refused += any(f[0] == 1 and f[1] & 1 for f in one.frames)
    equal(refused, 4)
    for one in slow:
        one.close()
    end = time.monotonic() + SECONDS
    while ctl(member, "snapshot", "save", os.path.join(member.dir, "saved"), check=False)[0] != 0:
        equal(time.monotonic() < end, True)
    left = [name for name in os.listdir(os.path.join(member.data_dir, "member/snap")) if "tmp" in name]
    equal(left, [], "temporary files")


def flood_of_transactions(member: Server, connections: int = 12) -> subprocess.Popen[bytes]:
    body = os.path.join(member.dir, "txn")
    message = txn_request([], [op(put=put_request(b"flood/%d" % i, b"v")) for i in range(24)])
    with open(body, "wb") as file:
        file.write(b"\0" + len(message).to_bytes(4, "big") + message)
    which("h2load")
    return subprocess.Popen(["h2load", "-n", "60000", "-c", str(connections), "-m", str(12000 // connections), "-d", body,
                             "-H", "content-type: application/grpc", "-H", "te: trailers", member.url + "/etcdserverpb.KV/Txn"],
                            stdout=subprocess.DEVNULL)


@beside.attack(mib=320, writes=False)
def a_flood_of_transactions_does_not_stop_other_clients(member: Server):
    """The last attack, because the controls that write may be refused until the write window has shrunk."""
    client = Client(member)
    answers = set()
    with flood_of_transactions(member) as flood:
        while flood.poll() is None:
            answers.add(client.call("/etcdserverpb.KV/Put", put_request(b"a", b"1"))[:2])
    equal(answers - {("UNKNOWN", "etcdserver: too many requests")}, {("OK", "")})
    client.close()


@test
def writes_are_refused_while_too_many_are_committed_and_not_applied():
    """One connection, because one of several may count as a quiet client. The write window would then be too short for 5,000 entries."""
    member = Server().start()
    refused = 'grpc_server_handled_total{grpc_code="Unknown",grpc_method="Txn",grpc_service="etcdserverpb.KV",grpc_type="unary"}'
    end = time.monotonic() + SECONDS
    while not re.search(re.escape(refused) + " [1-9]", member.get("/metrics")[2]):
        equal(time.monotonic() < end, True, "no write was refused")
        flood_of_transactions(member, connections=1).wait()
    ctl(member, "put", "a", "1")
    member.stop()


@test
def the_members_stop_cleanly_after_all_that():
    equal(beside.stop() <= {0, -15}, True)


@test
def guessed_passwords_and_a_used_up_quota():
    """In a cluster with users: a storm of logins, then no space; reads go on."""
    small = Cluster(flags=[*PATIENT, f"--quota-backend-bytes={QUOTA}"]).start()
    member = small.members[0]
    for words in ("user add root:rootpw", "user grant-role root root", "auth enable"):
        small.ctl(*words.split(" "))
    token = json.loads(member.get("/v3/auth/authenticate", "POST", data=b'{"name":"root","password":"rootpw"}')[2])["token"]
    guarded = Beside(small)
    guarded.metadata = [("token", token)]
    print("# idle: " + guarded.watched(2, lambda: None))
    client = Client(member)

    def guess() -> None:
        stub = client.channel.unary_unary("/etcdserverpb.Auth/Authenticate")
        for one in [stub.future(message(f1=b"root", f2=b"guess%d" % i)) for i in range(300)]:
            equal(one.exception().details(), "etcdserver: authentication failed, invalid user ID or password")

    print("# guessing: " + guarded.watched(0, guess))

    def fill() -> None:
        for i in range(40):
            code, text, _ = client.call("/etcdserverpb.KV/Put", put_request(b"fill/%d" % i, b"v" * MIB), metadata=guarded.metadata)
            if code != "OK":
                contains(text, "etcdserver: mvcc: database space exceeded")
                return
        raise AssertionError("the quota never came")

    fill()
    end = time.monotonic() + SECONDS
    while "alarm:NOSPACE" not in small.ctl("--user=root:rootpw", "alarm", "list")[1]:
        equal(time.monotonic() < end, True)
    print("# no space: " + guarded.watched(1, fill, writes=False))
    client.close()
    equal(guarded.stop() <= {0, -15}, True)


run(long_tier)  # CI covers the subject with hostile, hostile_grpc, hostile_slow, memory and limits.
