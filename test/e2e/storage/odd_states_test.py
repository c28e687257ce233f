"""What a member answers where few clients ever look: under a CORRUPT alarm, to requests that undo
themselves, about users while authentication is disabled, on its peer port. Debian's etcd answers the
same, where it survives the question."""
import http.client
import os
import re

# The client's generated messages are older than the protobuf runtime that Debian ships with them.
os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")

import grpc

from harness import ETCD, ETCDCTL, RECENT, Server, Skip, contains, ctl, equal, official, run, test, which
from pbtiny import (Client, delete_request, field, message, op, parse, put_request, range_request, txn_request,
                    without_identity)

KV, LEASE, MAINTENANCE = "/etcdserverpb.KV/", "/etcdserverpb.Lease/", "/etcdserverpb.Maintenance/"
ACTIVATE, CORRUPT = 1, 2
REFUSED = ("DATA_LOSS", "etcdserver: corrupt cluster", None)


def value(client, key):
    rows = [row for number, row in parse(client.kv("Range", range_request(key))[2]) if number == 2]
    return dict(parse(rows[0]))[5] if rows else None


@test
def a_corrupt_alarm_stops_every_change_and_leaves_the_data_readable():
    answers = []
    for binary in (which("etcd"), ETCD):
        server = Server(binary=binary).start()
        client = Client(server)
        client.kv("Put", put_request(b"a", b"1"))
        client.kv("Put", put_request(b"b", b"2"))
        client.call(LEASE + "LeaseGrant", message(f1=600, f2=7))
        equal(client.maintenance("Alarm", message(f1=ACTIVATE, f3=CORRUPT))[0], "OK")
        for path, request in ((KV + "Put", put_request(b"a", b"3")),
                              (KV + "DeleteRange", delete_request(b"a")),
                              (KV + "Txn", txn_request(success=[op(put=put_request(b"a", b"3"))])),
                              (KV + "Compact", message(f1=2)),
                              (LEASE + "LeaseGrant", message(f1=60)),
                              (LEASE + "LeaseRevoke", message(f1=7))):
            equal(client.call(path, request), REFUSED, f"{binary} {path}")
        reads = [client.kv("Range", range_request(b"a")),
                 client.kv("Range", range_request(b"\0", b"\0", serializable=True)),
                 client.kv("Range", range_request(b"a", b"z", order=2, target=3)),
                 client.kv("Txn", txn_request(success=[op(range=range_request(b"a", b"c"))]))]
        answers.append([(code, without_identity(reply)) for code, _, reply in reads])
        snapshot = client.channel.unary_stream(MAINTENANCE + "Snapshot")(b"", timeout=20)
        equal(sum(len(piece) for piece in snapshot) > 16384, True)
        watch = client.channel.stream_stream("/etcdserverpb.Watch/Watch")
        replies = watch(iter([field(1, message(f1=b"a", f3=2))]), timeout=20)
        next(replies)  # created
        equal(11 in dict(parse(next(replies))), True, "the past of a key")
        replies.cancel()
        equal(ctl(server, "alarm", "disarm")[1], "alarm:CORRUPT \n")
        equal(client.kv("Put", put_request(b"a", b"3"))[0], "OK")
        client.close()
        server.stop()
    equal(answers[1], answers[0])


@test
def a_put_that_refers_to_a_key_that_its_own_transaction_deletes_is_refused():
    """A delete of everything from a key on (range_end "\\0") is no duplicate of a put behind it, for
    etcd neither: its members then end with a panic, so there is nothing to compare with."""
    server = Server().start()
    client = Client(server)
    client.kv("Put", put_request(b"b", b"1"))
    client.kv("Put", put_request(b"x", b"1"))
    rest = op(delete=delete_request(b"a", b"\0"))
    keep_value = op(put=put_request(b"b", ignore_value=True))
    keep_lease = op(put=put_request(b"b", b"2", ignore_lease=True))
    for ops in ([rest, keep_value], [rest, keep_lease], [op(txn=txn_request(success=[rest])), keep_value],
                [rest, op(txn=txn_request(success=[keep_lease]))]):
        equal(client.kv("Txn", txn_request(success=ops)), ("INVALID_ARGUMENT", "etcdserver: key not found", None))
        equal((value(client, b"b"), value(client, b"x")), (b"1", b"1"), "nothing is deleted either")
    # One that puts first, or brings value and lease itself, does what it says.
    equal(client.kv("Txn", txn_request(success=[rest, op(put=put_request(b"b", b"3"))]))[0], "OK")
    equal((value(client, b"b"), value(client, b"x")), (b"3", None))
    equal(client.kv("Txn", txn_request(success=[keep_value, rest]))[0], "OK")
    equal(value(client, b"b"), None)
    client.close()
    server.stop()


AUTH = "/etcdserverpb.Auth/"


@test
def a_client_with_a_user_name_goes_on_while_authentication_is_disabled():
    server = Server().start()
    for binary in (which("etcdctl"), ETCDCTL):
        _, out, err = ctl(server, "--user=root:secret", "put", "a", "1", binary=binary)
        equal(out, "OK\n", binary)
        contains(err, "authentication is not enabled", binary)
        equal(ctl(server, "--user=root:secret", "get", "a", binary=binary)[1], "a\n1\n", binary)
        equal([ctl(server, *words, binary=binary)[1] for words in (("user", "list"), ("role", "list"))], ["", ""])
    equal(ctl(server, "auth", "status")[1], "Authentication Status: false\nAuthRevision: 1\n")
    equal(ctl(server, "auth", "disable", binary=which("etcdctl"))[1], "Authentication Disabled\n")
    status, headers, body = server.get("/v3/auth/authenticate", "POST", data=b'{"name":"root","password":"x"}')
    equal((status, body), (400, '{"code":9,"message":"etcdserver: authentication is not enabled"}'))
    server.stop()


@test
def python_etcd3_with_a_user_gets_the_answer_of_a_stock_server():
    try:
        import etcd3
    except ImportError as why:
        raise Skip(f"python3-etcd3 is not installed: {why}") from why
    for binary in (which("etcd"), ETCD):
        server = Server(binary=binary).start()
        try:
            etcd3.client(port=server.port, user="root", password="secret")
            raise AssertionError("this client gives up on any error")
        except grpc.RpcError as error:
            equal((error.code().name, error.details()),
                  ("FAILED_PRECONDITION", "etcdserver: authentication is not enabled"), binary)
        server.stop()


@test
def users_and_roles_that_a_directory_came_with_are_shown():
    server = Server(binary=which("etcd")).start()
    stock = which("etcdctl")
    for words in (("role", "add", "readers"), ("role", "grant-permission", "readers", "--prefix=true", "read", "a"),
                  ("user", "add", "bob:secret"), ("user", "add", "ann:secret"), ("user", "grant-role", "ann", "readers")):
        ctl(server, *words, binary=stock)
    questions = [(AUTH + "UserList", b""), (AUTH + "RoleList", b"")]
    questions += [(AUTH + "UserGet", message(f1=name)) for name in (b"ann", b"bob", b"cleo")]
    questions += [(AUTH + "RoleGet", message(f1=name)) for name in (b"readers", b"writers")]
    answers = []
    for binary in (which("etcd"), ETCD):
        server.stop()
        server.binary = binary
        server.start()
        client = Client(server)
        replies = [client.call(path, request) for path, request in questions]
        answers.append([(code, text, without_identity(reply) if reply else reply) for code, text, reply in replies])
        client.close()
    equal(answers[1], answers[0])
    equal(ctl(server, "user", "list")[1], "ann\nbob\n")
    server.stop()


@test
def the_hash_at_the_compacted_revision_is_that_of_upstream():
    """Asked after a start: until then both remember hashes from before their last ten compactions."""
    server = Server().start()
    client = Client(server)
    for number in range(12):
        client.kv("Put", put_request(b"k/%d" % (number % 4), b"%d" % number))
    client.kv("DeleteRange", delete_request(b"k/1"))
    client.kv("Put", put_request(b"k/0", b"last"))
    client.close()
    answers = []
    for binary, compacted in ((None, 9), (official(RECENT) + "/etcd", 0), (None, 14), (official(RECENT) + "/etcd", 0)):
        server.stop()
        server.binary = binary or ETCD
        server.start()
        client = Client(server)
        if compacted:
            equal(client.kv("Compact", message(f1=compacted, f2=True))[0], "OK")
            client.close()
            server.restart()
            client = Client(server)
        replies = [client.maintenance("HashKV", message(f1=revision)) for revision in (8, 9, 13, 14, 15)]
        answers.append([(code, text, reply and without_identity(reply)) for code, text, reply in replies])
        client.close()
    server.stop()
    equal([answer[0] for answer in answers[0]], ["OUT_OF_RANGE", "OK", "OK", "OK", "OK"])
    equal([answer[0] for answer in answers[2]], ["OUT_OF_RANGE"] * 3 + ["OK", "OK"])
    equal((answers[1], answers[3]), (answers[0], answers[2]))


def peer_answers(server):
    """What the peer port says, with the identity and the clock taken out."""
    said = []
    for method, path in (("GET", "/members"), ("HEAD", "/members"), ("POST", "/members"), ("GET", "/members/"),
                         ("GET", "/raft/probing"), ("POST", "/raft/probing"), ("GET", "/raft/probing/"),
                         ("POST", "/version"), ("GET", "/health"), ("GET", "/metrics"), ("GET", "/")):
        connection = http.client.HTTPConnection("127.0.0.1", server.peer_port, timeout=10)
        connection.request(method, path)
        reply = connection.getresponse()
        body = re.sub(r'"id":\d+|127.0.0.1:\d+', "*", reply.read().decode())
        body = re.sub(r'"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{0,8}[1-9])?Z"', "now", body)
        fields = {name: value for name, value in reply.getheaders() if name not in ("Date", "Content-Length")}
        if "X-Etcd-Cluster-Id" in fields:
            fields["X-Etcd-Cluster-Id"] = bool(int(fields["X-Etcd-Cluster-Id"], 16))
        said.append((method, path, reply.status, fields, body))
        connection.close()
    return said


@test
def the_peer_port_lists_members_and_answers_probes():
    answers = []
    for binary in (which("etcd"), ETCD):
        server = Server(binary=binary).start()
        answers.append(peer_answers(server))
        server.stop()
    equal(answers[1], answers[0])
    contains(answers[1][0][4], '[{*,"peerURLs":["http://*"],"name":"default","clientURLs":["http://*"]}]')
    contains(answers[1][4][4], '{"OK":true,"Now":now}')


run()
