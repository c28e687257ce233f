"""The proxy's progress responses. clientv3 resumes every watch of a stream after their revision."""
import signal
import threading

from harness import Server, ctl, equal, run, test
from grpc_proxy import Proxy
from pbtiny import Client, message, parse, put_request
from watchlib import Stream, cancel_request, create_request, progress_request


def start_with_authentication():
    server = Server(flags=["--unsafe-no-fsync", "--bcrypt-cost=4"]).start()
    proxy = Proxy([server]).start()
    for command in ("user add root:r", "user grant-role root root", "auth enable"):
        ctl(server, *command.split())
    return server, proxy


def log_in(client):
    """Returns metadata with a new token. The proxy opens a stream to the cluster for each token."""
    reply = client.call("/etcdserverpb.Auth/Authenticate", message(f1=b"root", f2=b"r"))[2]
    return (("token", dict(parse(reply))[2].decode()),)


def open_stream(proxy, token, *keys, start=0):
    stream = Stream(proxy, metadata=token)
    for key in keys:
        equal(stream.create(key=key, start=start).canceled, False)
    return stream


def next_progress(stream, positions=None):
    """Returns the revision of the next progress response. `positions` has the revision after which each watch would resume."""
    positions = {} if positions is None else positions
    while (response := stream.next()).events:
        assert response.events[0].mod > positions.get(response.id, 0), f"{response} follows {positions}"
        positions[response.id] = response.events[-1].mod
    for watch in positions if response.id == -1 else [response.id]:
        assert response.revision >= positions.get(watch, 0), f"{response} follows {positions}"
        positions[watch] = response.revision
    return response.revision


@test
def a_response_precedes_the_events_that_the_proxy_reads_with_it():
    server = Server().start()
    proxy = Proxy([server]).start()
    stream = open_stream(proxy, (), b"idle", b"busy")
    server.process.send_signal(signal.SIGSTOP)
    try:
        stream.send(progress_request())
        for _ in range(2):  # The proxy itself refuses an empty range. By the second refusal, it has forwarded the request.
            stream.send(create_request(b"b", b"a"))
            equal(stream.next().canceled, True)
        proxy.process.send_signal(signal.SIGSTOP)
        server.process.send_signal(signal.SIGCONT)
        ctl(server, "put", "busy", "1")
        ctl(server, "put", "busy", "2")
    finally:
        server.process.send_signal(signal.SIGCONT)
        proxy.process.send_signal(signal.SIGCONT)
    next_progress(stream)
    stream.close()
    proxy.stop()
    server.stop()


@test
def responses_are_ordered_with_events_when_watches_are_shared_between_tokens():
    server, proxy = start_with_authentication()
    client = Client(proxy)
    tokens = [log_in(client) for _ in range(3)]
    streams = [open_stream(proxy, tokens[0], b"idle"), open_stream(proxy, tokens[1], b"idle", b"busy"),
               open_stream(proxy, tokens[2], b"other", b"busy")]
    is_done = threading.Event()

    def write():
        while not is_done.is_set():
            client.call("/etcdserverpb.KV/Put", put_request(b"busy", b"v"), tokens[0])

    writer = threading.Thread(target=write)
    writer.start()
    try:
        positions = [{0: 0}, {0: 0, 1: 0}, {0: 0, 1: 0}]
        while positions[0][0] < 500:
            for stream in streams:
                stream.send(progress_request())
            for stream, own in zip(streams, positions, strict=True):
                next_progress(stream, own)
    finally:
        is_done.set()
        writer.join()
    for each in (*streams, client):
        each.close()
    proxy.stop()
    server.stop()


@test
def a_stream_with_a_future_watch_gets_no_response_before_that_revision():
    server, proxy = start_with_authentication()
    client = Client(proxy)
    token = log_in(client)
    alone, mixed = open_stream(proxy, token, b"k", start=5), open_stream(proxy, token, b"k", start=5)
    equal(mixed.create(key=b"present").canceled, False)
    other = open_stream(proxy, log_in(client), b"other")
    for stream in (alone, mixed):
        stream.send(progress_request())
    for revision in range(1, 4):
        other.send(progress_request())
        equal(next_progress(other), revision)
        equal(client.call("/etcdserverpb.KV/Put", put_request(b"unwatched", b"v"), token)[0], "OK")
    equal([next_progress(alone), next_progress(mixed)], [4, 4])
    for each in (alone, mixed, other, client):
        each.close()
    proxy.stop()
    server.stop()


@test
def watches_without_a_common_revision_get_a_response_each():
    server, proxy = start_with_authentication()
    client = Client(proxy)
    token = log_in(client)
    blocker = open_stream(proxy, log_in(client), b"future", start=1000)  # The cluster reports no progress to this token.
    equal(blocker.create(key=b"shared").canceled, False)
    stream = open_stream(proxy, token, b"shared", b"busy")
    equal(client.call("/etcdserverpb.KV/Put", put_request(b"busy", b"v"), token)[0], "OK")
    equal([event.mod for event in stream.events(1)], [2])
    stream.send(progress_request())
    equal([(response.id, response.revision) for response in (stream.next(), stream.next())], [(0, 1), (1, 2)])
    blocker.send(cancel_request(0))
    equal(blocker.next().revision, 1, "the header of a canceled future watch")
    for each in (blocker, stream, client):
        each.close()
    proxy.stop()
    server.stop()


run()
