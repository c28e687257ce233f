"""Large reads and deletes on the real server: the same bytes as Go's etcd gives, in little memory, and
with others served meanwhile. What a turn of the loop has done is asserted in units of work, which the
server counts, not in time: the machine may be busy."""
import concurrent.futures
import re
import shutil
import socket
import struct
import time

import grpc
import hpack

from harness import Server, equal, long_tier, memory_within, reference, run, test, wait_until
from h2raw import reset
import hostile
from pbtiny import (Client, delete_request, op, parse, put_request, range_request, txn_request,
                    without_identity)

KEYS = 4000
VALUE = 300
READERS = 20
STREAMS = 8
UNITS_MAX = 20000 + 4096  # of a turn: server_priv.h, and the one step that crosses each line
GROWTH_MAX_MIB = 64

server = Server().start()


def fill(client, count, size, prefix=b"k"):
    """Txns of 100 puts: count keys, some of them put twice, a few deleted."""
    for start in range(0, count, 100):
        equal(client.kv("Txn", txn_request(success=[
            op(put=put_request(prefix + b"%06d" % i, bytes([97 + i % 26]) * (size + i % 7)))
            for i in range(start, min(start + 100, count))]))[0], "OK")


def memory_mib():
    """Anonymous memory: what the mapped database shares with the page cache is not the server's own."""
    with open(f"/proc/{server.process.pid}/status", encoding="ascii") as status:
        return int(re.search(r"RssAnon:\s+(\d+)", status.read()).group(1)) / 1024


def gauge(name):
    return float(re.search(rf"^{name} (\S+)$", server.get("/metrics")[2], re.MULTILINE).group(1))


# ---- raw HTTP/2, for clients that do not read ----

def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def literal(name, value):
    return bytes([0, len(name)]) + name + bytes([len(value)]) + value


HEAD = b"\x83\x86" + literal(b":path", b"/etcdserverpb.KV/Range") + literal(b"te", b"trailers") + \
    literal(b"content-type", b"application/grpc")
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0)
WIDE = frame(4, 0, 0, struct.pack(">HI", 4, 0x7fffffff)) + frame(8, 0, 0, struct.pack(">I", 0x7fff0000))


def ask(stream, request, head=HEAD):
    return frame(1, 4, stream, head) + frame(0, 1, stream, struct.pack(">BI", 0, len(request)) + request)


def connect():
    sock = socket.create_connection(("127.0.0.1", server.port), timeout=60)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def frames_of(sock):
    """Yields (kind, flags, stream, payload) until the connection ends."""
    data = b""
    while True:
        while len(data) >= 9 and len(data) >= 9 + int.from_bytes(data[:3], "big"):
            size = int.from_bytes(data[:3], "big")
            yield data[3], data[4], int.from_bytes(data[5:9], "big"), data[9:9 + size]
            data = data[9 + size:]
        more = sock.recv(65536)
        if not more:
            return
        data += more


# ---- tests ----

def load():
    """What several tests read: many small rows, and 16 MiB in 64 large ones."""
    client = Client(server)
    fill(client, KEYS, VALUE)
    for i in range(64):
        equal(client.kv("Put", put_request(b"large%02d" % i, b"v" * (256 << 10)))[0], "OK")
    client.close()


load()


def requests(revision):
    whole = {"key": b"k", "end": b"l"}
    for limit in (0, 1, 399, 2000, KEYS - 1, KEYS, KEYS + 1):
        yield dict(whole, limit=limit)
        yield dict(whole, limit=limit, order=2, target=0)
        yield dict(whole, limit=limit, keys_only=True)
        yield dict(whole, limit=limit, rev=revision // 2)
        yield dict(whole, limit=limit, target=3)
        yield dict(whole, limit=limit, target=2, order=2, keys_only=True)
        yield dict(whole, limit=limit, min_mod=revision // 3)
        yield dict(whole, limit=limit, max_create=revision // 3, order=1)
    yield dict(whole, count_only=True)
    yield dict(whole, count_only=True, rev=revision // 2)
    yield dict(whole, serializable=True)


@test
@long_tier
def large_replies_are_those_of_a_real_etcd():
    """One put a revision where order by revision is asked for, so that nothing ties."""
    other = Server(binary=reference(), flags=["--max-txn-ops=1000"]).start()
    ours = Server().start()
    clients = [Client(ours), Client(other)]

    def fill(client):
        for i in range(KEYS):
            equal(client.kv("Put", put_request(b"k%06d" % (i * 7919 % KEYS), b"v" * (i % 500)))[0], "OK")
        for i in range(0, 600, 2):
            equal(client.kv("Put", put_request(b"k%06d" % i, b"again"))[0], "OK")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(fill, clients))
    revision = 1 + KEYS + 300
    for request in requests(revision):
        # Without an order, upstream applies the limit before it sorts.
        ascending = {"order": 1, **request} if request.get("target") else request
        replies = [client.kv("Range", range_request(**one)) for client, one in zip(clients, (request, ascending))]
        equal([reply[0] for reply in replies], ["OK", "OK"], f"{request}")
        if without_identity(replies[0][2]) != without_identity(replies[1][2]):
            raise AssertionError(f"{request}: {len(replies[0][2])} bytes differ from {len(replies[1][2])}")
    gone = [client.kv("DeleteRange", delete_request(b"k0005", b"k003", prev=True)) for client in clients]
    equal(gone[0][0], "OK")
    equal(without_identity(gone[0][2]) == without_identity(gone[1][2]), True, "prev_kvs")
    equal(len(gone[0][2]) > 65536, True, "a reply large enough to be streamed")
    gone = [client.kv("DeleteRange", delete_request(b"k", b"l")) for client in clients]
    equal(without_identity(gone[0][2]), without_identity(gone[1][2]))
    hashes = [parse(client.maintenance("HashKV", b"")[2]) for client in clients]
    equal(*[[value for number, value in reply if number == 2] for reply in hashes], "HashKV")
    for client in clients:
        client.close()
    other.stop()
    ours.stop()


@test
def a_client_that_compresses_gets_what_it_can_read():
    client = Client(server)
    stub = client.channel.unary_unary("/etcdserverpb.KV/Range")
    for limit in (1, 200, 2000, 0):  # whole, compressed as it comes, too large for that
        request = range_request(b"k", b"l", limit=limit)
        plain = stub(request, timeout=20)
        equal(stub(request, timeout=20, compression=grpc.Compression.Gzip) == plain, True, f"limit {limit}")
    client.close()


@test
def readers_that_never_read_cost_a_window_each():
    client = Client(server)
    request = range_request(b"large", b"largf")
    equal(len(client.kv("Range", request)[2]) > 16 << 20, True)
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") == 0, "nothing open")
    before = memory_mib()
    socks = [connect() for _ in range(READERS)]
    for sock in socks:
        sock.sendall(PREFACE + WIDE + b"".join(ask(1 + 2 * i, request) for i in range(STREAMS)))
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") == READERS * STREAMS, "all open")
    for i in range(20):
        equal(client.kv("Put", put_request(b"meanwhile", b"%d" % i))[0], "OK")
        equal(client.kv("Range", range_request(b"meanwhile"))[0], "OK")
    growth = memory_mib() - before
    print(f"# {READERS * STREAMS} replies of 16 MiB: {growth:.1f} MiB more")
    memory_within(growth, GROWTH_MAX_MIB, "MiB for responses that nobody reads")
    for sock in socks:
        sock.close()
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") == 0, "nothing open")
    client.close()


@test
def a_reply_is_as_of_its_request_whatever_is_written_while_it_is_read():
    """Compaction does not wait for it."""
    client = Client(server)
    request = range_request(b"k", b"l")
    equal(client.kv("Put", put_request(b"k000000", b"before"))[0], "OK")
    want = client.kv("Range", request)[2]
    sock = connect()
    sock.sendall(PREFACE + ask(1, request))  # the window of 64 KiB holds a small part
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") == 1, "open")
    equal(client.kv("DeleteRange", delete_request(b"k", b"k001"))[0], "OK")
    equal(client.kv("Put", put_request(b"k003999", b"after"))[0], "OK")
    revision = dict(parse(dict(parse(client.kv("Put", put_request(b"z", b"z"))[2]))[1]))[3]
    equal(client.call("/etcdserverpb.KV/Compact", b"\x08" + bytes([revision & 127 | 128, revision >> 7]))[0], "OK")
    wait_until(lambda: gauge("etcd_debugging_mvcc_db_compaction_keys_total") >= 1000, "compacted")
    sock.sendall(WIDE)
    got, fields, decoder = b"", {}, hpack.Decoder()
    for kind, flags, stream, payload in frames_of(sock):
        if kind == 1:
            fields = dict(decoder.decode(payload))
        if kind == 0 and stream == 1:
            got += payload
        if stream == 1 and flags & 1:
            break
    sock.close()
    equal(fields.get("grpc-status"), "0", f"the trailers {fields}")
    equal(len(got) - 5, len(want))
    equal(got[5:] == want, True, "the reply is that of before")
    client.close()


@test
@long_tier
def a_reply_of_the_whole_store_takes_no_heap_of_that_size():
    """200 MiB in rows that lie in another order than their keys."""
    large = Server().start()
    client = Client(large)
    for start in range(0, 80000, 50):
        equal(client.kv("Txn", txn_request(success=[
            op(put=put_request(b"k%06d" % (i * 7919 % 80000), b"v" * 2600)) for i in range(start, start + 50)]))[0], "OK")
    large.restart()  # what loading took is given back
    client.close()
    client = Client(large)
    equal(client.kv("Range", range_request(b"k000000"))[0], "OK")
    with open(f"/proc/{large.process.pid}/clear_refs", "w", encoding="ascii") as refs:
        refs.write("5")  # the peak begins anew
    before = hostile.memory_mib(large, "VmHWM")
    for request in (dict(key=b"k", end=b"l"), dict(key=b"k", end=b"l", target=0, order=2), dict(key=b"k", end=b"l", keys_only=True)):
        with socket.create_connection(("127.0.0.1", large.port), timeout=30) as sock:
            sock.sendall(PREFACE + WIDE + ask(1, range_request(**request)))
            size = 0
            for kind, flags, stream, payload in frames_of(sock):
                size += len(payload) if kind == 0 else 0
                if stream == 1 and flags & 1:
                    break
        equal(size > (1 if request.get("keys_only") else 200) << 20, True, f"{request}: {size} bytes")
    growth = hostile.memory_mib(large, "VmHWM") - before
    print(f"# three replies of 80,000 rows, 200 MiB: the peak grew by {growth:.1f} MiB")
    memory_within(growth, 32, "MiB of growth")
    client.close()
    large.stop()
    shutil.rmtree(large.dir)


@test
def a_client_that_vanishes_ends_its_read():
    client = Client(server)
    sock = connect()
    sock.sendall(PREFACE + ask(1, range_request(b"large", b"largf")))
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") == 1, "open")
    sock.close()
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") == 0, "closed")
    client.close()


@test
def a_client_that_leaves_at_its_deadline_ends_a_reply_that_is_on_its_way():
    """The server's own timer ends when the reply begins, as Go's (deadline_test.py)."""
    sock = connect()
    sock.sendall(PREFACE + ask(1, range_request(b"large", b"largf"), HEAD + literal(b"grpc-timeout", b"300m")))
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") > 0, "open")
    time.sleep(0.5)
    sock.sendall(reset(1))
    wait_until(lambda: gauge("etcd_mvcc_db_open_read_transactions") == 0, "closed")
    sock.close()


@test
def a_stop_does_not_wait_for_readers_that_never_read():
    quitter = Server().start()
    client = Client(quitter)
    for i in range(8):
        equal(client.kv("Put", put_request(b"large%d" % i, b"v" * (1 << 20)))[0], "OK")
    client.close()
    with socket.create_connection(("127.0.0.1", quitter.port), timeout=60) as sock:
        sock.sendall(PREFACE + ask(1, range_request(b"large", b"largf")))
        time.sleep(0.3)
        equal(quitter.stop(), -15)


@test
def no_turn_has_done_more_than_its_share():
    client = Client(server)
    fill(client, 20000, 30, b"many")
    many = {"key": b"many", "end": b"manz"}
    for request in (dict(many), dict(many, keys_only=True), dict(many, target=4, order=2),
                    dict(many, target=1), dict(many, rev=0, max_mod=1 << 40)):
        equal(client.kv("Range", range_request(**request))[0], "OK")
    reply = parse(client.kv("DeleteRange", delete_request(b"many", b"manz", prev=True))[2])
    equal(dict(reply)[2], 20000)
    equal(sum(1 for number, _ in reply if number == 3), 20000)
    most = gauge("etcdc_loop_work_units_max")
    print(f"# the most that a turn has done: {most:.0f} units; the longest: "
          f"{gauge('etcdc_loop_stall_max_seconds') * 1000:.1f} ms")
    equal(1000 < most <= UNITS_MAX, True, f"{most}")
    client.close()


run()
