"""A deadline that passes while the client still reads: what has begun comes whole, as from Go's etcd."""
import os
import time

from harness import Server, ctl, equal, official, run, test
from h2raw import PREFACE, RST_STREAM, Peer, frame, literal, settings, window_update
from hostile import grpc_message
from pbtiny import field

ROWS, ROW_BYTES = 1000, 1000
WINDOW = 65535  # of a stream that the client has not enlarged
TIMEOUTS_MS = (300, 3000, 20000)  # a busy server may need more than the first to begin its reply


def filled(binary: str | None) -> Server:
    server = Server(binary=binary).start()
    for start in range(0, ROWS, 100):
        puts = "".join(f"put row/{start + number:04d} {'v' * ROW_BYTES}\n" for number in range(100))
        ctl(server, "txn", stdin="\n" + puts + "\n\n")
    return server


def late_reader(server: Server, method: str) -> tuple[Peer, bytes]:
    """Takes the first bytes of an answer, and the rest when the deadline is long over."""
    for timeout_ms in TIMEOUTS_MS:
        peer = begin_call(server, method, timeout_ms)
        if len(peer.body(1)) >= WINDOW:
            break
        peer.close()
    else:
        raise AssertionError("no reply begins before its deadline")
    time.sleep(timeout_ms / 1000 + 0.6)
    peer.send(window_update(1, 1 << 24) + window_update(0, 1 << 24))
    peer.until(is_end)
    return peer, peer.body(1)


def is_end(one: tuple) -> bool:
    return one[2] == 1 and (one[0] == RST_STREAM or one[1] & 1)


def begin_call(server: Server, method: str, timeout_ms: int) -> Peer:
    """Returns when the reply has filled the stream's window, or the stream has ended."""
    peer = Peer(server.port, PREFACE + settings())
    head = b"".join(literal(name, value) for name, value in (
        (b":method", b"POST"), (b":scheme", b"http"), (b":path", b"/etcdserverpb.KV/" + method.encode()),
        (b":authority", b"localhost"), (b"content-type", b"application/grpc"), (b"te", b"trailers"),
        (b"grpc-timeout", b"%dm" % timeout_ms)))
    request = field(1, b"row/") + field(2, b"row0")
    peer.send(frame(1, 4, 1, head) + frame(0, 1, 1, grpc_message(request)))
    peer.until(lambda one: len(peer.body(1)) >= WINDOW or is_end(one))
    return peer


def a_reply_is_whole(binary: str | None) -> None:
    server = filled(binary)
    peer, body = late_reader(server, "Range")
    equal(peer.says(RST_STREAM), [])
    equal(len(body) - 5, int.from_bytes(body[1:5], "big"))
    equal(body.count(b"v" * ROW_BYTES), ROWS)
    equal(peer.fields(1)["grpc-status"], "0")
    peer.close()
    server.stop()


@test
def a_reply_that_was_begun_before_the_deadline_is_sent_to_its_end():
    a_reply_is_whole(None)
    a_reply_is_whole(os.path.join(official("3.7"), "etcd"))


@test
def a_stream_ends_at_its_deadline_behind_a_whole_message():
    """Clients with an older grpc-go report a cut message as an internal error."""
    server = filled(None)
    peer, body = late_reader(server, "RangeStream")
    equal(peer.says(RST_STREAM), [])
    while body:
        size = 5 + int.from_bytes(body[1:5], "big")
        equal(len(body) >= size, True, "the last message is cut")
        body = body[size:]
    equal(peer.fields(1)["grpc-status"], "4")
    equal(peer.fields(1)["grpc-message"], "context deadline exceeded")
    peer.close()
    server.stop()


run()
