"""A client that resumes a watch after the revision in a response's header misses no event."""
from harness import Server, equal, if_official, run, test
from grpc_proxy import Proxy
from pbtiny import Client, delete_request, parse, put_request
from watchlib import NOPUT, Stream, cancel_request, create_request

FLAGS = ["--unsafe-no-fsync"]


def write(client, method, request):
    """Returns the revision."""
    return dict(parse(dict(parse(client.kv(method, request)[2]))[1]))[3]


def poll(server, last, **request):
    """Reads one response per watch, like a long-polling client. Returns the events' revisions and the last header's."""
    revisions, header = [], 1
    while header < last:
        stream = Stream(server)
        stream.create(start=header + 1, **request)
        response = stream.next()
        revisions += [event.mod for event in response.events]
        while response.fragment:
            response = stream.next()
            revisions += [event.mod for event in response.events]
        header = response.revision
        stream.close()
    return revisions, header


@test
def a_long_polling_client_sees_every_change_directly_and_through_the_proxy():
    server = Server(flags=FLAGS).start()
    client = Client(server)
    large = [write(client, "Put", put_request(b"ns/large/%d" % i, b"x" * 100_000)) for i in range(20)]
    sparse = []
    for i in range(2):
        write(client, "Put", put_request(b"ns/sparse/%d" % i, b"x"))
        sparse.append(write(client, "DeleteRange", delete_request(b"ns/sparse/%d" % i)))
        client.put_all((b"other", b"y") for _ in range(1100))
    newest = write(client, "Put", put_request(b"other", b"y"))
    proxy = Proxy([server], "--namespace=ns/").start()
    for route, prefix in ((server, b"ns/"), (proxy, b"")):
        # The last response names the store's revision, as upstream's does, although much history follows it.
        equal(poll(route, large[-1], key=prefix + b"large/", end=prefix + b"large0", fragment=True), (large, newest))
        equal(poll(route, sparse[-1], key=prefix + b"sparse/", end=prefix + b"sparse0", filters=[NOPUT]), (sparse, newest))


@test
def the_response_to_a_cancellation_covers_only_delivered_events():
    server = Server(flags=FLAGS).start()
    client = Client(server)
    client.put_all((b"k", b"x" * 100_000) for _ in range(200))
    for route in (server, Proxy([server]).start()):
        stream = Stream(route)
        stream.send(create_request(key=b"k", start=2, id=1))
        stream.send(cancel_request(1))
        delivered = 1
        while not (response := stream.next()).canceled:
            delivered = response.events[-1].mod if response.events else delivered
        equal(response.revision, delivered)
        stream.close()


@test
def the_proxy_corrects_the_header_of_a_response_that_upstream_has_cut():
    for binary in if_official("3.7"):
        server = Server(binary=binary, flags=FLAGS).start()
        Client(server).put_all((b"k", b"x") for _ in range(1100))
        equal(poll(Proxy([server]).start(), 1101, key=b"k"), (list(range(2, 1102)), 1101))


run()
