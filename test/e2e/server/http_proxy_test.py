"""Clients that reach a member through an HTTP proxy or a load balancer, ours and upstream's.

Tests that name an address other than loopback run in a network namespace that has only loopback."""
import base64
import ctypes
import os
import select
import socket
import socketserver
import subprocess
import threading

from harness import (ETCD, ETCDCTL, Server, Skip, Unsupported, contains, ctl, equal, free_port, if_official, run, scratch, test,
                     which)
import h2raw
from certificates import Authority, SecureServer

CLIENTS = [ETCDCTL] + if_official("3.7", "etcdctl")
SERVERS = [ETCD] + if_official("3.7")
CLONE_NEWNET = 0x40000000
LOCAL = "192.0.2.9"  # The namespace's loopback interface has this address too.

for variable in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[variable]


def isolate():
    ip = which("ip")
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise Unsupported("cannot make network namespaces")
    subprocess.run([ip, "link", "set", "lo", "up"], check=True)
    subprocess.run([ip, "addr", "add", f"{LOCAL}/32", "dev", "lo"], check=True)


class Mock(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, serve, host="127.0.0.1"):
        super().__init__((host, 0), None)
        self.serve = serve
        self.port = self.server_address[1]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, client_address):
        try:
            self.serve(request)
        except ConnectionError:
            pass  # A client may exit at any time.


def relay(client, port, first=b""):
    with socket.create_connection(("127.0.0.1", port)) as member:
        member.sendall(first)
        while True:
            for source in select.select([client, member], [], [])[0]:
                data = source.recv(65536)
                if not data:
                    return
                (member if source is client else client).sendall(data)


class Proxy(Mock):
    """Sends every request to one port on loopback, whatever host the request names."""

    def __init__(self, port, response=b"HTTP/1.1 200 Connection established\r\nVia: mock\r\n\r\n"):
        self.heads, self.target, self.response = [], port, response
        self.asked = threading.Event()
        super().__init__(self.forward)
        self.url = f"http://127.0.0.1:{self.port}"

    def forward(self, client):
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            byte = client.recv(1)
            if not byte:
                return
            head += byte
        self.heads.append(head.decode())
        self.asked.set()
        if not head.startswith(b"CONNECT "):
            method, url, rest = head.split(b" ", 2)
            relay(client, self.target, b" ".join([method, b"/" + url.split(b"/", 3)[3], rest]))
            return
        client.sendall(self.response)
        if b" 200 " in self.response:
            relay(client, self.target)


def call(binary, endpoint, *words, **variables):
    done = subprocess.run([binary, "--endpoints", endpoint, *words], env=dict(os.environ, **variables),
                          capture_output=True, text=True, timeout=120, check=False)
    return done.returncode, done.stdout + done.stderr


PUT = ("--dial-timeout=60s", "--command-timeout=60s", "put", "a", "b")


@test
def grpc_uses_a_tunnel_with_the_credentials_of_the_url():
    isolate()
    server = Server().start()
    for binary in CLIENTS:
        for target in ("member.invalid:2379", "[2001:db8::1]:2379"):
            proxy = Proxy(server.port)
            equal(call(binary, target, *PUT, https_proxy=f"ann:p%40s%2Fs%2f@127.0.0.1:{proxy.port}"), (0, "OK\n"))
            contains(proxy.heads[0], f"CONNECT {target} HTTP/1.1\r\n")
            contains(proxy.heads[0], f"Proxy-Authorization: Basic {base64.b64encode(b'ann:p@s/s/').decode()}\r\n")
    server.stop()


@test
def tls_in_a_tunnel_verifies_the_name_of_the_member():
    isolate()
    authority = Authority()
    server = SecureServer(authority, authority.sign("server", "DNS:member.invalid,DNS:localhost,IP:127.0.0.1"),
                          flags=["--enable-v2"]).start()
    proxy = Proxy(server.port)
    for binary in CLIENTS:
        equal(call(binary, "https://member.invalid:2379", *server.credentials(), *PUT, HTTPS_PROXY=proxy.url), (0, "OK\n"))
    v2 = ("--ca-file", authority.ca, "--no-sync", "--timeout=60s", "--total-timeout=60s", "set", "a", "b")
    equal(call(ETCDCTL, "https://member.invalid:2379", *v2, HTTPS_PROXY=proxy.url, ETCDCTL_API="2"), (0, "b\n"))
    status, output = call(ETCDCTL, "https://other.invalid:2379", *v2, HTTPS_PROXY=proxy.url, ETCDCTL_API="2")
    assert status != 0, output
    contains(output, "x509: certificate is")
    server.stop()


@test
def no_proxy_and_loopback_bypass_the_proxy():
    isolate()
    server = Server().start()
    port = Mock(lambda client: relay(client, server.port), "0.0.0.0").port
    cases = [("127.0.0.1", "", False), ("localhost", "", False), (LOCAL, "", True), (LOCAL, "*", False),
             (LOCAL, f"a.invalid, {LOCAL}", False), (LOCAL, "192.0.2.8/31", False), (LOCAL, "192.0.2.10/31,::/0", True),
             (LOCAL, f"{LOCAL}:{port}", False), (LOCAL, f"{LOCAL}:1,2.9", True),
             ("a.member.invalid", "ember.invalid,.a.member.invalid,member.invalid:1", True)]
    for binary in CLIENTS:
        for host, no_proxy, is_proxied in cases:
            proxy = Proxy(server.port)
            equal(call(binary, f"{host}:{port}", *PUT, HTTPS_PROXY=proxy.url, NO_PROXY=no_proxy), (0, "OK\n"), no_proxy)
            equal(bool(proxy.heads), is_proxied, f"{binary} {host} {no_proxy}")
    server.stop()


@test
def no_proxy_matches_domains():
    isolate()
    proxy = Proxy(0, b"HTTP/1.1 403 Forbidden\r\n\r\n")
    for no_proxy in ("a.member.invalid", "MEMBER.invalid", ".member.invalid", "*.member.invalid", "member.invalid:2379"):
        output = call(ETCDCTL, "https://a.member.invalid:2379", "--no-sync", "--timeout=60s", "--total-timeout=60s", "get", "a",
                      HTTPS_PROXY=proxy.url, no_proxy=no_proxy, ETCDCTL_API="2")[1]
        contains(output, "cluster is unavailable")
        equal(proxy.heads, [], no_proxy)


@test
def a_refused_tunnel_is_reported_without_the_password():
    isolate()
    proxy = Proxy(0, b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
    for url, message in ((f"ann:secret@127.0.0.1:{proxy.port}", "407 Proxy Authentication Required"),
                         ("http://ann:secret@127.0.0.1:port", "invalid proxy address")):
        status, output = call(ETCDCTL, "https://member.invalid:2379", "--no-sync", "--timeout=60s", "--total-timeout=60s",
                              "get", "a", HTTPS_PROXY=url, ETCDCTL_API="2")
        assert status != 0 and "secret" not in output, output
        contains(output, message)


@test
def plain_http_names_the_whole_url():
    isolate()
    server = Server(flags=["--enable-v2"]).start()
    proxy = Proxy(server.port)
    equal(call(ETCDCTL, "http://member.invalid:2379", "--no-sync", "--timeout=60s", "--total-timeout=60s", "set", "a", "b",
               HTTP_PROXY=f"http://ann@127.0.0.1:{proxy.port}", ETCDCTL_API="2"), (0, "b\n"))
    contains(proxy.heads[0], "PUT http://member.invalid:2379/v2/keys/a")
    contains(proxy.heads[0], "Proxy-Authorization: Basic YW5uOg==\r\n")
    server.stop()


@test
def peers_and_the_grpc_proxy_use_the_proxy():
    isolate()
    server = Server().start()
    for binary in SERVERS:
        proxy, port = Proxy(server.port), free_port()
        process = subprocess.Popen([binary, "grpc-proxy", "start", "--endpoints=member.invalid:2379",
                                    f"--listen-addr=127.0.0.1:{port}"], env=dict(os.environ, HTTPS_PROXY=proxy.url),
                                   stderr=subprocess.DEVNULL, cwd=server.dir)
        equal(call(ETCDCTL, f"127.0.0.1:{port}", *PUT), (0, "OK\n"))
        process.kill()
        process.wait()

        member = Server(binary, env={"HTTP_PROXY": (proxy := Proxy(free_port())).url}).start()
        ctl(member, "member", "add", "other", "--learner", "--peer-urls", f"http://{LOCAL}:2380")
        assert proxy.asked.wait(60), "the member did not use the proxy"
        contains(proxy.heads[0], f" http://{LOCAL}:2380/")
        member.kill()
    server.stop()


def load_balancer(pages):
    """Serves one (status, content type, body) of `pages` to each Range or Snapshot call, and then empty gRPC responses."""
    def serve(client):
        reader = client.makefile("rb")
        reader.read(len(h2raw.PREFACE))
        client.sendall(h2raw.settings() + h2raw.frame(h2raw.SETTINGS, h2raw.ACK, 0))
        decoder, paths = h2raw.hpack.Decoder(), {}
        while len(head := reader.read(9)) == 9:
            payload, stream = reader.read(int.from_bytes(head[:3], "big")), int.from_bytes(head[5:], "big")
            if head[3] == h2raw.HEADERS:
                paths[stream] = dict(decoder.decode(payload))[":path"]
            if head[3] == h2raw.DATA and head[4] & h2raw.END_STREAM:
                page = pages.pop(0) if pages and paths[stream].endswith(("/Range", "/Snapshot")) else None
                status, kind, body = page or (200, b"application/grpc", b"\0\0\0\0\2\n\0")
                fields = h2raw.literal(b":status", b"%d" % status) + (h2raw.literal(b"content-type", kind) if kind else b"")
                out = h2raw.frame(h2raw.HEADERS, h2raw.END_HEADERS | (0 if body else h2raw.END_STREAM), stream, fields)
                if body:
                    out += h2raw.frame(h2raw.DATA, h2raw.END_STREAM if page else 0, stream, body)
                if not page:
                    out += h2raw.frame(h2raw.HEADERS, h2raw.END_HEADERS | h2raw.END_STREAM, stream,
                                       h2raw.literal(b"grpc-status", b"0"))
                client.sendall(out)

    if h2raw.hpack is None:
        raise Skip("python3-hpack is not installed")
    return f"127.0.0.1:{Mock(serve).port}"


GET = ("--dial-timeout=60s", "--command-timeout=60s", "get", "a")


@test
def a_read_is_retried_after_error_pages_that_mean_unavailable():
    for binary in CLIENTS:
        pages = [(502, b"text/html", b"<html>Bad Gateway</html>"), (503, b"", b""), (504, b"text/plain", b"x" * 5000),
                 (429, b"application/grpcx", b"slow down")]
        status, output = call(binary, load_balancer(pages), *GET)
        equal((status, pages), (0, []), output)


@test
def a_snapshot_is_retried_before_its_first_byte():
    for binary in CLIENTS:
        pages = [(502, b"text/html", b"<html>Bad Gateway</html>"), (503, b"", b""), (403, b"text/plain", b"last")]
        flags = ["--consistency=s"] * (binary == ETCDCTL)  # Otherwise our read before the download would get the pages.
        status, output = call(binary, load_balancer(pages), "--dial-timeout=60s", "snapshot", "save", f"{scratch('saved')}/db", *flags)
        equal((status != 0, pages), (True, []), output)
        contains(output, "403 (Forbidden)")


@test
def other_error_pages_fail_with_the_status_that_grpc_assigns():
    for binary in CLIENTS:
        for status, code, text in ((403, "PermissionDenied", "Forbidden"), (404, "Unimplemented", "Not Found"),
                                   (500, "Unknown", "Internal Server Error"), (200, "Unknown", "OK")):
            result, output = call(binary, load_balancer([(status, b"text/html", b"<p>no</p>")]), *GET)
            equal(result, 1, output)
            contains(output, f"code = {code} desc = unexpected HTTP status code received from server: {status} ({text}); "
                             'transport: received unexpected content-type "text/html"\ndata: "<p>no</p>"')


run()
