"""HTTPS: which protocol a client gets on each port, and that every route speaks both HTTP/2 and HTTP/1.1."""
import base64
import os
import re
import socket
import ssl
import subprocess

from harness import RECENT, Server, contains, equal, if_official, in_this_tier, official, run, test
from certificates import AllPorts, Authority

authority = Authority()
shown = authority.sign("server", "IP:127.0.0.1,DNS:localhost")

# What a client offers (ALPN), and what it is told: "" for nothing, None when it is turned away.
CHOSEN = {"h2,http/1.1": "h2", "http/1.1,h2": "h2", "h2": "h2", "http/1.1": "", "": "", "http/1.0": None, "http/1.0,http/1.1": ""}


def chosen(port: int, offered: str) -> str | None:
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-cert", shown[0], "-key", shown[1]]
    said = subprocess.run(command + (["-alpn", offered] if offered else []), input=b"Q\n", capture_output=True, timeout=20,
                          check=False)
    text = (said.stdout + said.stderr).decode(errors="replace")
    if "alert no application protocol" in text:
        return None
    found = re.search(r"ALPN protocol: (\S+)", text)
    contains(text, "ALPN protocol: " if found else "No ALPN negotiated")
    return found.group(1) if found else ""


@test
def a_client_gets_the_protocol_that_go_s_etcd_gives_it():
    for binary in (None, *(official(version) + "/etcd" for version in in_this_tier("3.5", RECENT))):
        server = AllPorts(authority, shown, binary).start()
        for name, port in server.ports.items():
            equal({offered: chosen(port, offered) for offered in CHOSEN}, CHOSEN, f"{binary} {name}")
        server.stop()


ROUTES: list[tuple[str, tuple[str, ...]]] = [
    ("/health", ()), ("/version", ("-XPOST", "-d", "x")), ("/version", ("-XOPTIONS",)),
    ("/nowhere", ()), ("/v3/kv/range", ("-d", '{"key":"YQ=="}')), ("/v3/kv/put", ("-d", "{")),
    ("/v2/keys/a/b", ("-XPUT", "-dvalue=1")), ("/v2/keys/a", ()), ("/v2/keys/a/b", ("-XPUT", "-dvalue=2", "-dprevValue=3"))]


def plain(body: str) -> str:
    """Without what differs between two servers, two requests, or the gateways of 3.5 and 3.6."""
    body = re.sub(r'"error":"[^"]*",', "", body)
    return re.sub(r'"(cluster_id|member_id|raft_term|modifiedIndex|createdIndex|index)": ?"?\d+"?', r"\1", body).replace(", ", ",")


@test
def every_route_answers_over_both_protocols_as_in_go_s_etcd():
    answers = []
    for binary in (None, official("3.5") + "/etcd"):
        server = AllPorts(authority, shown, binary, flags=("--enable-v2",), splits=False).start()
        server.curl("http", "/v2/keys/a/b", "-XPUT", "-dvalue=0")
        for path, more in ROUTES:
            second = server.curl("http", path, *more)
            first = server.curl("http", path, "--http1.1", *more)
            equal(first[0][:3], "1.1", path)
            equal(second[0][:2], "2 ", path)
            equal(first[0][4:], second[0][2:], path)
            answers.append((binary is None, path, second[0], plain(second[1])))
        equal(server.curl("http", "/metrics")[0], "2 200")
        contains(server.curl("metrics", "/metrics")[1], "etcd_server_has_leader 1")
        equal(server.curl("metrics", "/version")[0], "2 404")
        server.stop()
    ours, go = ([answer[1:] for answer in answers if answer[0] is mine] for mine in (True, False))
    for mine, theirs in zip(ours, go):
        equal(mine, theirs)


@test
def a_port_for_http_alone_and_one_for_grpc_alone_say_so_over_http_2():
    body = os.path.join(authority.dir, "body")
    with open(body, "wb") as file:
        file.write(b"\0\0\0\0\6\x0a\1a\x12\1b")
    grpc = ("-H", "content-type: application/grpc", "-H", "te: trailers", "--data-binary", f"@{body}")
    for binary in (None, *if_official(RECENT)):
        server = AllPorts(authority, shown, binary).start()
        equal(server.curl("grpc", "/version")[0], "2 415", str(binary))
        equal(server.curl("http", "/version")[0], "2 200", str(binary))
        equal(server.curl("http", "/etcdserverpb.KV/Put", *grpc)[0], "2 404", str(binary))
        equal(server.curl("grpc", "/etcdserverpb.KV/Put", *grpc)[0], "2 200", str(binary))
        server.stop()


@test
def without_tls_http_2_is_for_grpc():
    for binary in (None, *if_official(RECENT)):
        server = Server(binary=binary).start()
        said = subprocess.run(["curl", "-sS", "-i", "--http2-prior-knowledge", server.url + "/version"], capture_output=True,
                              text=True, timeout=20, check=False).stdout
        contains(said, "HTTP/2 415", str(binary))
        server.stop()


@test
def a_watch_is_a_stream_over_http_2_and_a_long_answer_comes_whole():
    server = AllPorts(authority, shown, splits=False).start()
    command = ["curl", "-sSN", "-m", "20", *server.credentials(), "-d", '{"create_request":{"key":"dw=="}}', server.url + "/v3/watch"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watch:
        assert watch.stdout
        contains(watch.stdout.readline(), '"created":true')
        server.curl("http", "/v3/kv/put", "-d", '{"key":"dw==","value":"dg=="}')
        contains(watch.stdout.readline(), '"value":"dg=="')
        watch.terminate()
    value = base64.b64encode(b"x" * 1000000).decode()
    large = os.path.join(authority.dir, "large")
    with open(large, "w", encoding="ascii") as file:
        file.write(f'{{"key":"YQ==","value":"{value}"}}')
    equal(server.curl("http", "/v3/kv/put", "-d", f"@{large}")[0], "2 200")
    contains(server.curl("http", "/v3/kv/range", "-d", '{"key":"YQ=="}')[1], value)
    with open(large, "a", encoding="ascii") as file:
        file.write(" " * 6000000)
    equal(server.curl("http", "/v3/kv/put", "-d", f"@{large}")[0], "2 429")
    server.stop()


@test
def a_websocket_comes_over_http_1_1():
    server = AllPorts(authority, shown, splits=False).start()
    context = ssl.create_default_context(cafile=authority.ca)
    context.load_cert_chain(*shown)
    context.set_alpn_protocols(["http/1.1"])  # as browsers do for it
    with context.wrap_socket(socket.create_connection(("127.0.0.1", server.port), 10), server_hostname="127.0.0.1") as sock:
        sock.sendall(b"GET /v3/kv/range HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                     b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n")
        said = sock.recv(4096)
        contains(said.decode(errors="replace"), "HTTP/1.1 101 Switching Protocols\r\n")
        text = b'{"key":"YQ=="}'
        sock.sendall(bytes([0x81, 0x80 | len(text), 0, 0, 0, 0]) + text)
        said = said.partition(b"\r\n\r\n")[2]
        while b'"header"' not in said:
            more = sock.recv(4096)
            equal(more != b"", True, str(said))
            said += more
    server.stop()


@test
def a_page_of_a_foreign_host_is_kept_out_without_tls_alone():
    """CVE-2018-1099 (GHSA-5gjm): DNS rebinding; with TLS the certificate is what names the host."""
    for binary in (None, *if_official(RECENT)):
        flags = ("--host-whitelist", "good.example")
        secure = AllPorts(authority, shown, binary, flags=flags, splits=False).start()
        bare = Server(binary=binary, flags=flags).start(wait=False)
        wait = ["curl", "-sS", "-o", "/dev/null", "--retry", "50", "--retry-connrefused", "--retry-delay", "1", "-w", "%{http_code}"]
        for url, credentials, want in ((secure.url, secure.credentials(), "200"), (bare.url, [], "421")):
            for host, status in (("bad.example", want), ("good.example", "200")):
                said = subprocess.run([*wait, *credentials, "-H", f"Host: {host}", url + "/version"], capture_output=True, text=True,
                                      timeout=60, check=False)
                equal(said.stdout, status, f"{binary} {url} {host} {said.stderr}")
        secure.stop()
        bare.stop()


run()
