"""Clients that attack a cluster with frames, headers, connections and time. See exhaustion.py for what must hold."""
import json
import os
import random
import socket
import ssl
import struct
import time
import urllib.error
import urllib.request

from harness import ETCD, Server, equal, free_port, long_tier, run, scratch, test
from certificates import Authority
from cluster import Cluster, status
from exhaustion import PATIENT, Beside
from h2raw import CONTINUATION, HEADERS, PREFACE, frame, literal, reset, settings, text, window_update
from hostile import HEAD, OPENED, PING, START, ask, connect, cut_off, flood, shout
from pbtiny import range_request

HEAD_SECONDS, BODY_SECONDS, SLACK_SECONDS = 10, 30, 20
DESCRIPTORS = 256


def few_descriptors() -> str:
    """The program, started with a low hard limit."""
    script = os.path.join(scratch("few"), "etcd")
    with open(script, "w", encoding="ascii") as out:
        out.write(f'#!/bin/sh\nulimit -n {DESCRIPTORS}\nexec {ETCD} "$@"\n')
    os.chmod(script, 0o755)
    return script


cluster = Cluster(flags=PATIENT, binaries=[None, None, few_descriptors()])
authority = Authority()
shown = authority.sign("server", "IP:127.0.0.1")
tls_port = free_port()
first = cluster.members[0]
first.flags += ["--listen-client-urls", f"{first.url},https://127.0.0.1:{tls_port}", "--cert-file", shown[0], "--key-file", shown[1]]
cluster.start()
beside = Beside(cluster)


def is_closed(sock: socket.socket) -> bool:
    sock.setblocking(False)
    try:
        while sock.recv(65536):
            pass
        return True
    except BlockingIOError:
        return False
    except OSError:
        return True


def hello_of_tls() -> bytes:
    """What a TLS client says first."""
    inward, outward = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        ssl.create_default_context().wrap_bio(inward, outward, server_hostname="localhost").do_handshake()
    except ssl.SSLWantReadError:
        pass
    return outward.read()


# Begun first, and looked at last.
POST = b"POST /version HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nab"
HALF = {"half a preface": (PREFACE[:20], HEAD_SECONDS), "half a head": (START + frame(HEADERS, 4, 1, HEAD)[:-5], HEAD_SECONDS),
        "half a field": (b"GET /health HTTP/1.1\r\nHos", HEAD_SECONDS), "half a body": (POST, BODY_SECONDS)}
slow = [(name, seconds, connect(first)) for name, (_, seconds) in HALF.items() for _ in range(50)]
for half, _, half_sock in slow:
    half_sock.sendall(HALF[half][0])
begun = time.monotonic()


@test
def an_idle_cluster_is_the_measure():
    print("# " + beside.watched(3, lambda: None))


@beside.attack()
def floods_of_resets(member: Server):
    cut_off(member, "its own", START + b"".join(frame(1, 4, i, HEAD) + reset(i) for i in range(1, 40001, 2)))
    cut_off(member, "the server's", START + b"".join(frame(1, 5, i, b"\x83") for i in range(1, 40001, 2)))


@beside.attack()
def floods_of_headers(member: Server):
    opened = START + frame(HEADERS, 0, 1, HEAD)
    equal(shout(member, flood(frame(CONTINUATION, 0, 1), opened)), True)
    equal(shout(member, flood(frame(CONTINUATION, 0, 1, literal(b"x", b"y" * 100) * 100), opened)), True)
    entry = b"\x40\x01x" + text(b"v" * 4000)  # then named by one byte each
    shout(member, START + frame(1, 5, 1, HEAD + entry) + b"".join(frame(1, 5, i, HEAD + b"\xbe" * 15000) for i in range(3, 203, 2)), 3)
    churn = b"\x20\x3f\xe1\x1f" + HEAD + entry  # the table is made small and large again
    shout(member, START + b"".join(frame(1, 5, i, churn) for i in range(1, 2001, 2)), 3)
    long = frame(1, 0, 1, HEAD + literal(b"x", b"v" * 16000))[9:]
    shout(member, START + b"".join(frame(1, 0, i, long) + frame(9, 5, i, literal(b"y", b"v" * 16000)) for i in range(1, 401, 2)), 3)


@beside.attack()
def floods_of_control_frames(member: Server):
    for name, unit, start in (
            ("PING", PING, START), ("SETTINGS", settings(), START), ("empty DATA", frame(0, 0, 1), OPENED),
            ("PRIORITY", frame(2, 0, 1, b"\0\0\0\0\1"), START), ("WINDOW_UPDATE", window_update(0, 1), START)):
        cut_off(member, name, flood(unit, start))


@beside.attack(mib=96)
def windows_that_never_open(member: Server):
    questions = b"".join(ask(i, range_request(b"control/", b"control0")) for i in range(1, 20001, 2))
    with connect(member) as closed, connect(member) as narrow:
        closed.sendall(PREFACE + settings((4, 0)) + questions)
        narrow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        narrow.settimeout(2)
        try:
            narrow.sendall(START + window_update(0, 0x7fff0000 - 65535) + questions)
        except OSError:
            pass  # one who does not read is not read from
        time.sleep(1)


@beside.attack(mib=256)
def a_hundred_thousand_streams(member: Server):
    with connect(member, 20) as sock:
        sock.sendall(START)
        for at in range(1, 240001, 4000):
            sock.sendall(b"".join(frame(1, 4, i, HEAD) for i in range(at, at + 4000, 2)))
            is_closed(sock)
            sock.settimeout(20)


@beside.attack(mib=96)
def handshakes_that_end_half_way(member: Server):
    """A thousand of them; others get theirs meanwhile, and each ends in time (GHSA-6vch)."""
    hello = hello_of_tls()
    socks = [socket.create_connection(("127.0.0.1", tls_port), timeout=5) for _ in range(1000)]
    for number, sock in enumerate(socks):
        sock.sendall(hello if number % 2 else hello[:50])
    context = ssl.create_default_context(cafile=authority.ca)
    for _ in range(20):
        with urllib.request.urlopen(f"https://127.0.0.1:{tls_port}/health", context=context, timeout=SLACK_SECONDS) as answer:
            equal(json.load(answer)["health"], "true")
    end = time.monotonic() + HEAD_SECONDS + SLACK_SECONDS
    while socks and time.monotonic() < end:
        socks = [sock for sock in socks if not is_closed(sock)]
        time.sleep(0.1)
    equal(len(socks), 0, "still open")
    equal(member.logged().count("TLS handshake timeout") > 0, True)


@beside.attack(at=2)
def more_connections_than_descriptors(member: Server):
    """Who is there is served, and the member follows the leader: files and other members have theirs."""
    crowd = [connect(member) for _ in range(2 * DESCRIPTORS)]
    for sock in crowd:
        sock.sendall(START)
    time.sleep(2)
    equal([sock for sock in crowd if is_closed(sock)], [], "nobody is turned away")
    equal(first.get("/health")[0], 200)
    for sock in crowd:
        sock.close()
    end = time.monotonic() + SLACK_SECONDS
    while status(member).get("applied", 0) < status(first)["applied"] - 100:
        equal(time.monotonic() < end, True, "it lags behind")


def ask_peer_port(member: Server, path: str, fields: dict[str, str], data: bytes | None = None) -> int:
    try:
        with urllib.request.urlopen(urllib.request.Request(member.peer_url + path, data, fields), timeout=SLACK_SECONDS) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code


@beside.attack()
def strangers_at_the_peer_port(member: Server):
    with urllib.request.urlopen(member.peer_url + "/members", timeout=SLACK_SECONDS) as answer:
        members, number = answer.read(), answer.headers["X-Etcd-Cluster-Id"]
    own, other = (f"{status(one)['id']:x}" for one in cluster.members[:2])
    true = {"X-Etcd-Cluster-ID": number, "X-Server-From": other, "X-Raft-To": own, "X-Server-Version": "3.6.0", "X-Min-Cluster-Version": "3.0.0"}
    heartbeat = b"\x08\x08\x10" + b"\x01"  # of nobody, to 1
    for what, path, fields, data in (
            ("another cluster", "/raft", {"X-Etcd-Cluster-ID": "1"}, heartbeat),
            ("another cluster's stream", "/raft/stream/msgapp/" + other, {"X-Etcd-Cluster-ID": "1"}, None),
            ("an old version", "/raft", {"X-Server-Version": "2.0.0", "X-Min-Cluster-Version": "2.0.0"}, heartbeat),
            ("one from the future", "/raft", {"X-Server-Version": "9.0.0", "X-Min-Cluster-Version": "9.0.0"}, heartbeat),
            ("a stream for another member", "/raft/stream/msgapp/" + other, {"X-Raft-To": "1"}, None),
            ("a stream of no member", "/raft/stream/msgapp/abc", {"X-Server-From": "abc"}, None),
            ("no message", "/raft", {}, b"\xff" * 1000),
            ("no snapshot", "/raft/snapshot", {}, b"\0" * 1000)):
        code = ask_peer_port(member, path, {**true, **fields}, data)
        equal(code >= 400, True, f"{what}: {code}")
    for data in (random.randbytes(100000), START + flood(PING, b"")[:100000], b"\0" * 100000, struct.pack(">Q", 1 << 62) * 1000):
        with socket.create_connection(("127.0.0.1", member.peer_port), timeout=5) as sock:
            try:
                sock.sendall(data)
                sock.shutdown(socket.SHUT_WR)
                while sock.recv(65536):
                    pass
            except OSError:
                pass
    with urllib.request.urlopen(member.peer_url + "/members", timeout=SLACK_SECONDS) as answer:
        equal(answer.read(), members)


@beside.attack()
def who_does_not_go_on_is_left(_member: Server):
    for seconds in (HEAD_SECONDS, BODY_SECONDS):
        left = [(name, sock) for name, of, sock in slow if of == seconds]
        end = max(begun + seconds, time.monotonic()) + SLACK_SECONDS
        while left and time.monotonic() < end:
            left = [(name, sock) for name, sock in left if not is_closed(sock)]
            time.sleep(0.1)
        equal(sorted({name for name, _ in left}), [], f"after {seconds} seconds")


@test
def the_members_stop_cleanly_after_all_that():
    equal(beside.stop() <= {0, -15}, True)


run(long_tier)  # CI covers the subject with hostile, hostile_grpc, hostile_slow, memory and limits.
