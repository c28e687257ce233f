"""The reserve for paused watchers and observers: whom it keeps, and that it is bounded for every transport."""
import base64
import contextlib
import http.client
import json
import socket
import time

from harness import IS_SANITIZED, Server, ctl, equal, long_tier, run, test
from grpc_proxy import Proxy
from h2raw import DATA, Peer, grpc_call, window_update
from pbtiny import Client, message, op, put_request, txn_request
from watchlib import Response, create_request

KEY = b"vote/1"
SMALL_LIMIT = f"--max-memory-bytes={4096 if IS_SANITIZED else 128}MiB"  # A sanitizer keeps freed memory.


class PausedWatch(Peer):
    """A watch stream that stalls after 64 KiB."""

    def __init__(self, port: int, **request) -> None:
        super().__init__(port)
        self.send(grpc_call(1, "/etcdserverpb.Watch/Watch", create_request(**request)))
        assert self.until(lambda frame: frame[0] == DATA)

    def resume_until(self, revision: int) -> list[int]:
        """Returns the revisions that arrive up to that one, or until the watch is canceled."""
        self.send(window_update(0, 1 << 30) + window_update(1, 1 << 30))
        revisions: list[int] = []
        data = bytearray()
        while revision not in revisions:
            data += self.body(1)
            self.frames.clear()
            while len(data) >= 5 and len(data) >= (end := 5 + int.from_bytes(data[1:5], "big")):
                response = Response(bytes(data[5:end]))
                del data[:end]
                if response.canceled:
                    return revisions
                revisions += sorted({event.mod for event in response.events})
            assert revision in revisions or (self.poll() and not self.is_closed)
        return revisions


class Member:
    def __init__(self, *flags: str) -> None:
        self.server = Server(flags=["--unsafe-no-fsync", "--bcrypt-cost=4", *flags]).start()
        self.client = Client(self.server)
        self.revision = 1
        self.streams: list[Peer | http.client.HTTPConnection] = []
        self.put(b"first")

    def put(self, value: bytes) -> None:
        equal(self.client.kv("Put", put_request(KEY, value))[:2], ("OK", ""))
        self.revision += 1

    def put_many(self, key: bytes, count: int, value: bytes) -> None:
        """Writes one revision."""
        puts = [op(put=put_request(key + b"/%d" % i, value)) for i in range(count)]
        equal(self.client.kv("Txn", txn_request(success=puts))[:2], ("OK", ""))
        self.revision += 1

    def compact(self) -> None:
        equal(self.client.kv("Compact", message(f1=self.revision, f2=1))[0], "OK")

    def pause_watch(self, port: int = 0, **request) -> PausedWatch:
        self.streams.append(watch := PausedWatch(port or self.server.port, **request))
        return watch

    def write_and_compact(self, rounds: int) -> None:
        """Each round writes 2 MB. A member that is short of memory refuses such large values first."""
        for _ in range(rounds):
            for _ in range(20):
                self.put(b"v" * 100_000)
            self.compact()

    def observe(self) -> Peer:
        """The stream stalls after 64 KiB."""
        peer = Peer(self.server.port)
        self.streams.append(peer)
        peer.send(grpc_call(1, "/v3electionpb.Election/Observe", message(f1=b"vote")))
        assert peer.until(lambda frame: frame[0] == DATA)
        return peer

    def watch_by_json(self) -> http.client.HTTPResponse:
        connection = http.client.HTTPConnection("127.0.0.1", self.server.port, timeout=60)
        self.streams.append(connection)
        connection.connect()
        connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 << 10)
        connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": base64.b64encode(KEY).decode()}}))
        response = connection.getresponse()
        equal(json.loads(response.readline())["result"]["created"], True)
        return response

    def stop(self) -> None:
        for opened in (*self.streams, self.client):
            opened.close()
        self.server.stop()


def expect_kept(member: Member, watches: list[tuple[PausedWatch, int]]) -> None:
    """Each watch comes with the revision after which it began."""
    member.compact()
    for watch, after in watches:
        equal(watch.resume_until(member.revision), list(range(after + 1, member.revision + 1)))


@test
def large_values_are_charged_once_for_watchers_of_different_ranges() -> None:
    member = Member()
    proxy = Proxy([member.server]).start()
    watches = [(member.pause_watch(key=KEY, end=b"w%d" % i), member.revision) for i in range(24)]
    watches += [(member.pause_watch(proxy.port, key=KEY), member.revision) for _ in range(24)]
    for _ in range(100):
        member.put(b"v" * 100_000)
    expect_kept(member, watches[::11])
    proxy.stop()
    member.stop()


@test
def previous_values_are_charged_once_for_watchers_of_different_ranges() -> None:
    member = Member()
    watches = [(member.pause_watch(key=KEY, end=b"w%d" % i, prev=True), member.revision) for i in range(24)]
    for _ in range(100):
        member.put(b"v" * 100_000)
    expect_kept(member, watches)
    member.stop()


@test
def small_values_are_charged_once_for_watchers_that_paused_at_different_revisions() -> None:
    member = Member()
    watches = []
    for _ in range(30):
        watches.append((member.pause_watch(key=b"k/", end=b"k0"), member.revision))
        for _ in range(3):
            member.put_many(b"k", 50, b"v" * 4000)
    expect_kept(member, watches[::9])
    member.stop()


@test
def a_stream_keeps_as_many_responses_as_upstream_whatever_their_size() -> None:
    member = Member()
    watches = [(member.pause_watch(key=b"k/", end=b"k0"), member.revision)]
    for _ in range(110):
        member.put_many(b"k", 10, b"v" * 20_000)
    expect_kept(member, watches)
    member.stop()


@test
def the_proxy_keeps_a_thousand_responses_as_upstreams_does() -> None:
    member = Member()
    proxy = Proxy([member.server]).start()
    paused, reading = (member.pause_watch(proxy.port, key=KEY) for _ in range(2))
    after = member.revision
    member.client.put_all([(KEY, b"v" * 20_000)] * 1000)
    member.revision += 1000
    equal(len(reading.resume_until(member.revision)), 1000)
    expect_kept(member, [(paused, after)])
    proxy.stop()
    member.stop()


@test
@long_tier
def the_longest_stalled_stream_gives_way() -> None:
    """The first two streams stall in TCP. Each of the others needs 45 MB, and four fit."""
    member = Member()
    by_json, wide = member.watch_by_json(), member.pause_watch(key=KEY)
    wide.send(window_update(0, 1 << 30) + window_update(1, 1 << 30))
    member.write_and_compact(10)
    watches = []
    for key in b"abcde":
        watches.append((member.pause_watch(key=bytes([key]), end=bytes([key + 1])), member.revision))
        for _ in range(45):
            member.put_many(bytes([key]), 1, b"v" * 1_000_000)
        member.compact()
        time.sleep(0.3)  # A stream that has moved within 250 ms is not stalled.
    for evicted in wide, watches[0][0]:
        evicted.send(b"")  # This renews its time limit.
        equal(evicted.reset_of(1), "INTERNAL_ERROR")
    with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
        raise AssertionError(f"the JSON stream ended normally after {len(by_json.read())} bytes")
    for watch, after in watches[1:]:
        equal(watch.resume_until(after + 45), list(range(after + 1, after + 46)))
    member.stop()


@test
def a_paused_json_watcher_gets_its_reserve_and_no_more() -> None:
    member = Member()
    response = member.watch_by_json()
    member.write_and_compact(20)
    events = 0
    while events < 400 and not (result := json.loads(response.readline())["result"]).get("canceled"):
        events += len(result["events"])
    assert 256 <= events < 400, events
    member.stop()


@test
def unread_streams_leave_room_for_large_writes_under_a_memory_limit() -> None:
    member = Member(SMALL_LIMIT)
    for _ in range(6):
        member.observe()
        member.watch_by_json()
    member.write_and_compact(10)
    member.stop()


@test
def the_unread_output_of_ended_streams_still_counts() -> None:
    member = Member(SMALL_LIMIT)
    ctl(member.server, "user", "add", "root:secret")
    ctl(member.server, "user", "grant-role", "root", "root")
    for _ in range(4):
        for _ in range(6):
            member.observe()
        member.write_and_compact(4)
        equal(ctl(member.server, "auth", "enable")[0], 0)  # This ends the streams.
        equal(ctl(member.server, "--user=root:secret", "auth", "disable")[0], 0)
    member.stop()


run()
