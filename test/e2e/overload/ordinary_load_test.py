"""Load that well-behaved clients cause must not cut off a member or close their connections."""
import os
import resource
import socket
import ssl
import subprocess
import urllib.request

from harness import ETCD, LONG_ONLY, Server, Skip, contains, equal, free_port, run, scratch, test, wait_until, which
from certificates import Authority, SecureServer
from cluster import Cluster
from datadir import long_form
from h2raw import GOAWAY, RST_STREAM, Peer, frame, literal
from hostile import HEAD, PUT_HEAD, START, ask, connect, grpc_message
from pbtiny import put_request, range_request


def responds(url):
    with urllib.request.urlopen(url, timeout=30) as response:
        return response.status == 200


@test
def clients_that_use_up_the_descriptors_leave_the_peer_and_metrics_ports_open():
    wrapper = os.path.join(scratch("limited"), "etcd")
    with open(wrapper, "w", encoding="utf-8") as script:
        script.write(f'#!/bin/sh\nulimit -n 256\nexec {ETCD} "$@"\n')
    os.chmod(wrapper, 0o755)
    metrics = f"http://127.0.0.1:{free_port()}"
    server = Server(binary=wrapper, flags=["--listen-metrics-urls", metrics]).start()
    crowd = [connect(server) for _ in range(300)]
    for sock in crowd:
        sock.sendall(START)
    wait_until(lambda: "LimitNOFILE" in server.logged(), "a warning that names the limit")
    peers = [socket.create_connection(("127.0.0.1", server.peer_port)) for _ in range(20)]
    equal((responds(server.peer_url + "/version"), responds(metrics + "/livez")), (True, True))
    for sock in crowd + peers:
        sock.close()
    equal(server.get("/version")[0], 200)
    server.stop()


@test
def thousands_of_calls_that_reach_their_deadline_leave_the_connection_open():
    cluster = Cluster(size=2).start()
    member, other = cluster.members
    other.pause()
    peer = Peer(member.port)
    streams = range(1, 20001, 2)
    peer.send(b"".join(ask(stream, range_request(b"a"), HEAD + literal(b"grpc-timeout", b"1S")) for stream in streams))
    peer.until(lambda one: one[0] == GOAWAY or (one[2] == streams[-1] and (one[0] == RST_STREAM or one[1] & 1)))
    assert len(peer.says(RST_STREAM)) > 2000, "too few calls reached their deadline"
    peer.send(frame(6, 0, 0, b"still up"))
    equal(peer.until(lambda one: one[0] == GOAWAY or one[3] == b"still up")[3], b"still up")
    peer.close()
    other.kill()
    member.kill()


@test
def oversized_puts_leave_the_connection_open_with_the_nghttp2_that_counts_glitches():
    if not long_form():
        raise Skip(LONG_ONLY)
    root, libraries = os.path.join(scratch("nghttp2"), "env"), scratch("libraries")
    subprocess.run([which("micromamba"), "create", "-q", "-y", "-p", root, "--override-channels", "-c", "conda-forge",
                    "libnghttp2=1.68"], check=True, stdout=subprocess.DEVNULL)
    os.symlink(f"{root}/lib/libnghttp2.so.14", f"{libraries}/libnghttp2.so.14")
    server = Server(env={"LD_LIBRARY_PATH": libraries}).start()
    peer = Peer(server.port)
    message = grpc_message(put_request(b"k", bytes(3 << 20)))
    for stream in range(1, 61, 2):
        peer.send(frame(1, 4, stream, PUT_HEAD) + frame(0, 0, stream, message[:100]))
        peer.until(lambda one, stream=stream: one[0] == GOAWAY or (one[0] == RST_STREAM and one[2] == stream))
        peer.send(frame(0, 0, stream, bytes(100)) * 60)  # These were in flight when the server refused the put.
    peer.send(ask(61, range_request(b"a")))
    equal(peer.ended(61), True)
    server.stop()


def closes_after_close_notify(server):
    """Sends a request and close_notify in one segment, and keeps the TCP connection open."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    context = ssl.create_default_context(cafile=server.authority.ca)
    context.set_alpn_protocols(["h2"])
    tls = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    with socket.create_connection(("127.0.0.1", server.port), timeout=20) as sock:
        def exchange(step):
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    sock.sendall(outgoing.read())
                    incoming.write(sock.recv(65536))
        exchange(tls.do_handshake)
        tls.write(START + ask(1, range_request(b"a")))
        received = b""
        while frame(4, 1, 0) not in received:
            received += exchange(tls.read)
        tls.write(frame(6, 0, 0, b"farewell"))
        try:
            tls.unwrap()
        except ssl.SSLError:
            pass  # It has written its close_notify, and would now wait for the server's.
        sock.sendall(outgoing.read())
        while sock.recv(65536):
            pass


@test
def close_notify_that_arrives_with_data_closes_the_connection():
    authority = Authority()
    for is_forced in ("", "1"):
        server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1"), env={"ETCDC_FORCE_OFFLOAD": is_forced}).start()
        closes_after_close_notify(server)
        server.stop()


def crash(env):
    """Returns the member after SIGABRT, and what it allowed a core dump to contain."""
    server = Server(env={**env, "ASAN_OPTIONS": os.environ["ASAN_OPTIONS"] + ":disable_coredump=0"}).start()
    pid = server.process.pid
    with open(f"/proc/{pid}/coredump_filter", encoding="ascii") as file:
        allowed = (resource.prlimit(pid, resource.RLIMIT_CORE)[0], int(file.read(), 16))
    resource.prlimit(pid, resource.RLIMIT_CORE, (0, 0))
    server.process.expect_exit(-6)
    equal(server.stop(6), -6)
    return server, allowed


@test
def a_crash_logs_a_stack_trace_and_dumps_memory_only_on_request():
    hard = resource.getrlimit(resource.RLIMIT_CORE)[1]
    resource.setrlimit(resource.RLIMIT_CORE, (hard, hard))
    server, allowed = crash({"GOTRACEBACK": ""})
    equal(allowed, (0, 0))
    contains(server.logged().partition("SIGABRT")[2], "etcd(+0x")
    with open("/proc/self/coredump_filter", encoding="ascii") as file:
        equal(crash({"GOTRACEBACK": "crash"})[1], (hard, int(file.read(), 16)))


run()
