"""The proxy's progress responses. clientv3 resumes every watch of a stream after their revision."""
import signal
import threading

from harness import Server, ctl, equal, run, test
from grpc_proxy import Proxy
from pbtiny import Client, message, parse, put_request
from watchlib import Stream, create_request, progress_request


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


def next_progress(stream, previous=0):
    """Returns the revision of the next progress response, which must separate earlier events from later ones."""
    last_event = 0
    while (response := stream.next()).id != -1:
        assert response.events[0].mod > previous, f"{response} follows progress at {previous}"
        last_event = response.events[-1].mod
    assert response.revision >= last_event, f"progress at {response.revision} follows an event at {last_event}"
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
        revisions = [0] * len(streams)
        while min(revisions) < 500:
            for stream in streams:
                stream.send(progress_request())
            revisions = [next_progress(stream, previous) for stream, previous in zip(streams, revisions, strict=True)]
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


run()
