"""`etcd grpc-proxy start --experimental-leasing-prefix`: reads from memory that are never old, beside Go's proxies."""
import contextlib
import math
import os
import queue
import random
import signal
import socket
import threading
import time

from harness import RECENT, Server, contains, ctl, equal, official, pick_seed, run, test, wait_until
from cluster import Cluster
from grpc_proxy import Proxy
from history import Log, Operation, check_operations
from pbtiny import Client, compare, delete_request, message, op, parse, put_request, range_request, txn_request
from recorder import PREFIX, Recorder, read_log, rows_of

FLAG = "--experimental-leasing-prefix=own/"
RUN_SECONDS = 8.0
DELAY_SECONDS = 0.03


def until(what, seconds: float = 60) -> None:
    wait_until(what, "it does not come to pass", seconds)


def hits(proxy: Server) -> int:
    """Reads that it has answered from memory."""
    (line,) = [line for line in proxy.get("/proxy/metrics")[2].splitlines()
               if line.startswith("etcdc_grpc_proxy_owned_reads_total ")]
    return int(float(line.split()[1]))


def get(client: Client, key: bytes) -> bytes | None:
    code, details, reply = client.kv("Range", range_request(key))
    equal((code, details), ("OK", ""))
    return rows_of(reply).get(key, (None, 0))[0]


def put(client: Client, key: bytes, value: bytes, **options) -> None:
    equal(client.kv("Put", put_request(key, value, **options))[:2], ("OK", ""))


def own(proxy: Server, client: Client, key: bytes) -> None:
    """Reads until it is answered from memory."""
    def is_hit() -> bool:
        before = hits(proxy)
        get(client, key)
        return hits(proxy) > before

    until(is_hit)


class SlowLink:
    """In front of a server: what it says takes up to DELAY_SECONDS to arrive, on each connection another time."""

    def __init__(self, server: Server, seed: int) -> None:
        self.server, self.random = server, random.Random(f"{pick_seed(1)}/{seed}")
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.hears = threading.Event()  # else nothing arrives
        self.hears.set()
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            caller, _ = self.listener.accept()
            server = socket.create_connection(("127.0.0.1", self.server.port))
            pieces: queue.Queue[tuple[float, bytes]] = queue.Queue()
            for target, *args in ((self.up, caller, server), (self.down, server, pieces), (self.late, pieces, caller)):
                threading.Thread(target=target, args=args, daemon=True).start()

    def up(self, caller: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while piece := caller.recv(65536):
                server.sendall(piece)
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)

    def down(self, server: socket.socket, pieces: queue.Queue[tuple[float, bytes]]) -> None:
        with contextlib.suppress(OSError):
            while piece := server.recv(65536):
                pieces.put((time.monotonic() + self.random.uniform(0, DELAY_SECONDS), piece))
        pieces.put((0, b""))

    def late(self, pieces: queue.Queue[tuple[float, bytes]], caller: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while (due := pieces.get())[1]:
                time.sleep(max(0, due[0] - time.monotonic()))
                self.hears.wait()
                caller.sendall(due[1])
        caller.close()


class Seldom(Recorder):
    """So that keys are owned for a while between two writes."""

    def next(self) -> tuple[str, bytes, Operation]:
        time.sleep(self.random.uniform(0, 0.2))
        return super().next()


class Seldom36(Seldom):
    """At etcd 3.6's proxy, which does a Put twice when it does not own the key."""

    def next(self) -> tuple[str, bytes, Operation]:
        drawn = super().next()
        return drawn if drawn[0] != "Put" else self.next()


def stop(*servers: Server) -> None:
    for server in servers:
        server.stop()


@test
def reads_of_an_owned_key_cost_the_cluster_nothing() -> None:
    server = Server().start()
    proxies = [Proxy([server], FLAG).start() for _ in range(2)]
    first, second = (Client(proxy) for proxy in proxies)
    put(first, b"a", b"1")
    own(proxies[0], first, b"a")
    # Each write of the owner leaves the new state in memory.
    lease = dict(parse(first.call("/etcdserverpb.Lease/LeaseGrant", message(f1=100))[2]))[2]
    writes = [("Put", put_request(b"a", b"2", prev=True), b"2"), ("DeleteRange", delete_request(b"a"), None),
              ("Txn", txn_request([compare(0, 0, b"a", 0)], [op(put=put_request(b"a", b"3")), op(put=put_request(b"b", b"3"))]),
               b"3"),
              ("Txn", txn_request([compare(0, 0, b"a", 9)], [op(delete=delete_request(b"a"))], [op(put=put_request(b"a", b"4"))]),
               b"4")]
    for method, request, value in writes:
        equal(first.kv(method, request)[0], "OK")
        before = hits(proxies[0])
        equal([get(first, b"a") for _ in range(5)], [value] * 5)
        equal(hits(proxies[0]) - before, 5, method)
    # What a write of many keys, or of one with a lease, leaves is asked for again.
    equal(first.kv("DeleteRange", delete_request(b"a", b"c"))[0], "OK")
    equal([get(first, b"a") for _ in range(3)], [None] * 3)
    put(first, b"a", b"5", lease=lease)
    equal([get(first, b"a") for _ in range(3)], [b"5"] * 3)
    equal(first.call("/etcdserverpb.Lease/LeaseRevoke", message(f1=lease))[0], "OK")
    equal(get(first, b"a"), None)
    # Another proxy's write takes the key away.
    put(second, b"a", b"6")
    equal((get(first, b"a"), get(second, b"a")), (b"6", b"6"))
    # Who writes past the proxies is heard of soon.
    own(proxies[0], first, b"d")
    ctl(server, "put", "d", "7")
    until(lambda: get(first, b"d") == b"7")
    own(proxies[0], first, b"d")
    equal(get(first, b"d"), b"7")
    # Reads with options are the cluster's.
    code, _, reply = first.kv("Range", range_request(b"a", count_only=True))
    equal((code, dict(parse(reply)).get(4)), ("OK", 1))
    stop(*proxies, server)


@test
def no_read_is_ever_old() -> None:
    """Clients of two proxies and of Go's read and write the same keys, others read them in the cluster; a proxy dies."""
    cluster = Cluster().start()
    links = [SlowLink(member, seed) for seed, member in enumerate(cluster.members)]
    proxies = [Proxy(links, FLAG).start() for _ in range(2)]
    theirs = Proxy(cluster.members, FLAG, binary=official(RECENT) + "/etcd").start()
    recorders = [Recorder(proxies, number, 1, is_reader=True) for number in range(6)]
    recorders += [Seldom(proxies, number, 1) for number in range(6, 10)]
    recorders += [Recorder(cluster.members, number, 1, is_reader=True) for number in range(10, 12)]
    others = [Seldom36([theirs], 12, 1)]
    for recorder in (*recorders, *others):
        recorder.start()
    time.sleep(1)
    proxies[0].kill()
    proxies[0].start()
    time.sleep(RUN_SECONDS)
    for recorder in (*recorders, *others):
        recorder.is_over = True
    for recorder in (*recorders, *others):
        recorder.join(30)
    client = Client(cluster.members[0])
    revision = dict(parse(dict(parse(client.kv("Put", put_request(b"end"))[2]))[1]))[3]
    log = Log([event for event in read_log(cluster.members[0], revision).events if event.key.startswith(PREFIX)])
    operations = [operation for recorder in recorders for operation in recorder.operations]
    # What Go's proxy answers from its memory is not ours to judge.
    operations += [operation for recorder in others for operation in recorder.operations
                   if operation.has_written or operation.ended == math.inf]
    reads = sum(hits(proxy) for proxy in proxies)
    print(f"# {len(operations)} operations, {len(log.events)} changes, {reads} reads from memory")
    check_operations(log, operations, by_key=True)
    assert reads > 0
    client.close()
    stop(theirs, *proxies, *cluster.members)


@test
def a_proxy_that_cannot_be_asked_forgets_in_time() -> None:
    """One is stopped, one is dead, and one hears nothing: writes wait until their leases have run out."""
    server = Server().start()
    link = SlowLink(server, 0)
    proxies = [Proxy([link if number == 2 else server], FLAG).start() for number in range(4)]
    clients = [Client(proxy) for proxy in proxies]
    for number in range(3):
        put(clients[3], b"%d" % number, b"old")
        own(proxies[number], clients[number], b"%d" % number)
    proxies[0].pause()
    proxies[1].kill()
    link.hears.clear()
    equal(get(clients[2], b"2"), b"old")  # from memory
    writers = [threading.Thread(target=put, args=(clients[3], b"%d" % number, b"new")) for number in range(3)]
    for writer in writers:
        writer.start()
    writers[2].join()
    code, _, reply = clients[2].call("/etcdserverpb.KV/Range", range_request(b"2"), timeout=0.5)
    equal((code in ("DEADLINE_EXCEEDED", "CANCELLED"), reply), (True, None), code)  # the proxy's reset may come first
    link.hears.set()
    for writer in writers:
        writer.join()
    os.kill(proxies[0].process.pid, signal.SIGCONT)
    equal([get(clients[number], b"%d" % number) for number in (0, 2)], [b"new"] * 2)
    equal(get(clients[3], b"1"), b"new")
    own(proxies[0], clients[0], b"0")  # with another lease
    stop(proxies[0], *proxies[2:], server)


@test
def ownership_keys_are_those_of_etcds_proxy() -> None:
    server = Server().start()
    for flags, space in (([], ""), (["--namespace=in/"], "in/")):
        ours = Proxy([server], FLAG, *flags).start()
        theirs = Proxy([server], FLAG, *flags, binary=official(RECENT) + "/etcd").start()
        mine, other = Client(ours), Client(theirs)
        own(ours, mine, b"x")
        get(other, b"y")
        keys = ctl(server, "get", space + "own/x", space + "own/z", "--keys-only")[1].split()
        equal(keys, [space + "own/x", space + "own/y"])
        # Each asks the other to give up, also for a range.
        put(other, b"x", b"1")
        equal(get(mine, b"x"), b"1")
        put(mine, b"y", b"1")
        equal(get(other, b"y"), b"1")
        until(lambda: hits(ours) > 0 and get(other, b"z") is None)
        equal(mine.kv("DeleteRange", delete_request(b"x", b"z\0"))[0], "OK")
        equal([get(client, key) for client in (mine, other) for key in (b"x", b"y", b"z")], [None] * 6)
        stop(ours, theirs)
    stop(server)


@test
def who_deletes_everything_ends_all_ownership() -> None:
    server = Server().start()
    proxies = [Proxy([server], FLAG).start() for _ in range(2)]
    clients = [Client(proxy) for proxy in proxies]
    for client, proxy, key in zip(clients, proxies, (b"a", b"z")):
        put(client, key, b"1")
        own(proxy, client, key)
    equal(clients[0].kv("DeleteRange", delete_request(b"\0", b"\0"))[0], "OK")
    equal([get(client, key) for client in clients for key in (b"a", b"z")], [None] * 4)
    put(clients[1], b"a", b"2")
    equal([get(client, b"a") for client in clients], [b"2"] * 2)
    # More keys than a transaction may have conditions.
    rows = [op(put=put_request(b"%d" % number, b"x")) for number in range(128)]
    equal(clients[0].kv("Txn", txn_request(success=rows))[0], "OK")
    equal(clients[1].kv("Txn", txn_request([compare(0, 0, b"0", 2)], rows[:1], rows[1:2] + rows[:1]))[0], "OK")
    equal([get(client, b"5") for client in clients], [b"x"] * 2)
    equal(clients[0].kv("Txn", txn_request([compare(0, 0, b"0", 2)], rows[:100], rows[:100]))[0], "OK")
    equal([get(client, b"99") for client in clients], [b"x"] * 2)
    contains(clients[0].kv("Put", put_request(b"", b"x"))[1], "key is not provided")
    stop(*proxies, server)


run()
