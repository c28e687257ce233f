"""`etcd gateway start`: clients reach a cluster through it as they would directly, and every byte arrives."""
import contextlib
import hashlib
import os
import random
import socket
import subprocess
import threading
import time

from harness import ETCD, contains, ctl, equal, free_port, pick_seed, run, scratch, test
from cluster import Cluster

SIZE = 40_000_000


class Gateway:
    def __init__(self, endpoints: str, *flags: str) -> None:
        self.port = free_port()
        self.log = os.path.join(scratch("gateway"), "log")
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                [ETCD, "gateway", "start", f"--listen-addr=127.0.0.1:{self.port}", "--endpoints", endpoints, *flags],
                stdout=log, stderr=log)
        self.wait("ready to proxy client requests")
        self.url = f"http://127.0.0.1:{self.port}"

    def wait(self, text: str, seconds: float = 60) -> None:
        end = time.monotonic() + seconds
        while text not in self.said():
            assert time.monotonic() < end and self.process.poll() is None, self.said()
            time.sleep(0.02)

    def said(self) -> str:
        with open(self.log, encoding="utf-8") as log:
            return log.read()

    def connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.port), timeout=30)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(10)


class Server(threading.Thread):
    """Takes one connection after the other; what happens on it is `serve`."""

    def __init__(self, serve) -> None:
        super().__init__(daemon=True)
        self.sock = socket.create_server(("127.0.0.1", 0), backlog=2000)
        self.port = self.sock.getsockname()[1]
        self.serve = serve
        self.start()

    def run(self) -> None:
        while True:
            threading.Thread(target=self.serve, args=(self.sock.accept()[0],), daemon=True).start()


def read_all(sock: socket.socket, pause: float = 0) -> bytes:
    parts = []
    while part := sock.recv(1 << 20):
        parts.append(part)
        time.sleep(pause)
    return b"".join(parts)


def answer_digest(sock: socket.socket) -> None:
    """Reads to the client's end, and only then answers."""
    sock.sendall(hashlib.sha256(read_all(sock, 0.0005)).digest())
    sock.close()


@test
def clients_use_a_cluster_through_it():
    cluster = Cluster().start()
    gateway = Gateway(cluster.endpoints, "--retry-delay=200ms")
    through = cluster.members[0]
    at = ["--endpoints", gateway.url]
    for i in range(12):
        ctl(through, *at, "put", f"k{i}", "v")
    equal(len(ctl(through, *at, "get", "k", "--prefix", "--keys-only")[1].split()), 12)
    gone = cluster.leader()
    gone.kill()
    for i in range(6):  # connections to the dead one are made to others
        ctl(through, *at, "--command-timeout=20s", "put", "after", str(i))
    contains(gateway.said(), "deactivated endpoint")
    gone.start()
    gateway.wait('"activated"')
    cluster.stop()
    gateway.stop()


@test
def all_bytes_arrive_and_an_end_is_passed_on_alone():
    server = Server(answer_digest)
    gateway = Gateway(f"127.0.0.1:{server.port}")
    data = random.Random(pick_seed(3)).randbytes(SIZE)
    sock = gateway.connect()
    sock.sendall(data)
    sock.shutdown(socket.SHUT_WR)
    equal(read_all(sock), hashlib.sha256(data).digest())
    gateway.stop()


@test
def many_connections_talk_at_once_and_a_slow_one_holds_up_nobody():
    def echo(sock: socket.socket) -> None:
        while part := sock.recv(65536):
            sock.sendall(part)
        sock.close()

    gateway = Gateway(f"127.0.0.1:{Server(echo).port}")
    lazy = gateway.connect()
    lazy.setblocking(False)
    try:
        while True:
            lazy.send(b"x" * 65536)  # until both directions are full: it is not read
    except BlockingIOError:
        pass
    socks = [gateway.connect() for _ in range(500)]
    for round_number in range(5):
        for i, sock in enumerate(socks):
            sock.sendall(b"%d %d\n" % (round_number, i))
        for i, sock in enumerate(socks):
            want = b"%d %d\n" % (round_number, i)
            got = b""
            while len(got) < len(want):
                got += sock.recv(100)
            equal(got, want)
    for sock in socks:
        sock.close()
    gateway.stop()


@test
def clients_that_leave_during_a_response_do_not_end_the_gateway():
    """Forwarding to a socket that was reset raises SIGPIPE."""
    def send_pieces(sock: socket.socket) -> None:
        with sock, contextlib.suppress(ConnectionError):
            for _ in range(50):
                sock.sendall(b"x" * 1000)
                time.sleep(0.001)

    gateway = Gateway(f"127.0.0.1:{Server(send_pieces).port}")
    for _ in range(200):
        gateway.connect().close()
    with gateway.connect() as sock:
        equal(len(read_all(sock)), 50_000)
    equal(gateway.process.poll(), None)
    gateway.stop()


@test
def a_gateway_to_itself_is_refused():
    """CVE-2020-15114: a gateway that had its own address among the endpoints talked to itself without end."""
    port = free_port()
    for flags, why in ((["--endpoints", f"localhost:{port}"], "should not resolve to the gateway listen addr"),
                       (["--endpoints", "nowhere"], 'error parsing endpoint "nowhere"'),
                       (["--endpoints", "nowhere.invalid:1"], "failed to resolve endpoint host: nowhere.invalid")):
        done = subprocess.run([ETCD, "gateway", "start", f"--listen-addr=127.0.0.1:{port}", *flags], capture_output=True,
                              text=True, timeout=20, check=False)
        equal(done.returncode, 1)
        contains(done.stdout, why)


run()
