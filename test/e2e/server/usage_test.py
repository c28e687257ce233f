"""The load per user and host that a member reports, against what the clients themselves have counted."""
import collections
import json
import socket

from harness import Server, equal, run, test
from auth_clients import FAST_LOGINS, GrpcCall, add_role, add_user, b64, basic, post, request, token_of
from pbtiny import Client, message, parse, put_request, range_request

FIELDS = ("id", "user", "host", "requests", "reads", "writes", "received", "sent", "loop", "opened", "connections", "watches")
Row = collections.namedtuple("Row", FIELDS, defaults=(0, b"", b"") + (0,) * 9)
LARGE = 200_000


def row_of(data):
    return Row(**{FIELDS[number - 1]: value for number, value in parse(data)})


def usage(server, token=None):
    """({(user, host): row}, total, nanoseconds for which the loop was busy)"""
    client = Client(server)
    code, details, reply = client.call("/etcdcpb.Activity/Report", message(f2=True), [("token", token)] if token else ())
    client.close()
    equal(code, "OK", details)
    fields = parse(dict(parse(reply))[8])
    rows = [row_of(value) for number, value in fields if number == 5]
    return {(row.user.decode(), row.host.decode()): row for row in rows}, row_of(dict(fields)[4]), dict(fields)[3]


def exchange(server, source, path, body=""):
    """One HTTP request on its own connection from a loopback address: (bytes sent, bytes received)."""
    sent = f"{path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    with socket.create_connection(("127.0.0.1", server.port), timeout=60, source_address=(source, 0)) as sock:
        sock.sendall(sent)
        received = sock.makefile("rb").read()
    assert received.startswith(b"HTTP/1.1 20"), received[:300]
    return len(sent), len(received)


@test
def short_connections_are_counted_exactly_during_a_flood_of_hosts():
    server = Server(flags=["--enable-v2"]).start()
    post(server, "/v3/kv/put", key=b64("k"), value=b64("x" * LARGE))
    lists, puts = [], []
    for number in range(600):
        exchange(server, f"127.1.{number // 200}.{number % 200 + 1}", "GET /version")
        if number % 20 == 0:
            lists.append(exchange(server, "127.0.0.2", "POST /v3/kv/range", json.dumps({"key": b64("k")})))
            puts.append(exchange(server, "127.0.0.3", "PUT /v2/keys/a?value=" + "y" * 4000))
            exchange(server, "127.0.0.3", "GET /version")
    rows, total, busy = usage(server)
    equal(len(rows), 256)
    lister = rows["", "127.0.0.2"]
    equal((lister.requests, lister.reads, lister.writes, lister.opened), (30, 30, 0, 30))
    equal((lister.received, lister.sent), tuple(map(sum, zip(*lists))))
    assert total.requests - sum(row.requests for row in rows.values()) >= 600 - 256, "the remainder"
    assert 0 < lister.loop < total.loop, (lister, total, busy)
    sizes = exchange(server, "127.0.0.4", "PUT /v2/keys/a?value=y")
    writer = usage(server)[0]["", "127.0.0.4"]
    equal((writer.writes, writer.received, writer.sent), (1, *sizes))
    equal(usage(server)[0]["", "127.0.0.2"].sent, lister.sent, "reports reset nothing")


@test
def users_of_one_connection_and_watchers_pay_for_their_own_traffic():
    server = Server(flags=FAST_LOGINS).start()
    add_role(server, "all", "k")
    add_user(server, "root", "root")
    for name in ("lister", "writer", "watcher"):
        add_user(server, name, "all")
    post(server, "/v3/kv/put", key=b64("k-large"), value=b64("x" * LARGE))
    post(server, "/v3/auth/enable")
    tokens = {name: token_of(server, name) for name in ("root", "lister", "writer", "watcher")}
    client = Client(server)
    watch = GrpcCall(client.channel, "Watch/Watch", message(f1=message(f1=b"k")), [("token", tokens["watcher"])])
    watch.read()
    read = client.channel.unary_unary("/etcdserverpb.KV/Range")
    for _ in range(20):
        listed = read.future(range_request(b"k-large"), metadata=[("token", tokens["lister"])])
        equal(client.call("/etcdserverpb.KV/Put", put_request(b"k", b"y" * 10_000), [("token", tokens["writer"])])[0], "OK")
        listed.result()
        watch.read()
    rows = {user: row for (user, _), row in usage(server, tokens["root"])[0].items()}
    equal([(rows[name].reads, rows[name].writes, rows[name].watches) for name in ("lister", "writer", "watcher")],
          [(20, 0, 0), (0, 20, 0), (0, 0, 1)])
    for name, field, wanted in (("lister", "sent", 20 * LARGE), ("writer", "received", 200_000), ("watcher", "sent", 200_000)):
        assert abs(getattr(rows[name], field) - wanted) < 0.1 * wanted, (name, rows)
    assert rows["writer"].sent < 20_000, rows
    hidden, total, _ = usage(server, tokens["writer"])
    equal((hidden, total.watches), ({}, 1))


@test
def a_v2_user_is_named():
    server = Server(flags=["--enable-v2", *FAST_LOGINS]).start()
    for path, body in (("users/root", json.dumps({"user": "root", "password": "pw"})), ("enable", None)):
        assert request(server.url, "PUT", f"/v2/auth/{path}", body=body).status < 300
    equal(request(server.url, "PUT", "/v2/keys/a?value=b", basic("root", "pw")).status, 201)
    equal(request(server.url, "GET", "/v2/keys/a", basic("root", "pw")).status, 200)
    equal(request(server.url, "GET", "/v2/keys/a", basic("root", "wrong")).status, 401)
    root = usage(server)[0]["root", "127.0.0.1"]
    equal((root.requests, root.reads, root.writes), (2, 1, 1))


run()
