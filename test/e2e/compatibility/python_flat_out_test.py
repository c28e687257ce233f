"""Python's gRPC client at a high rate, with calls that it gives up: its connection stays, as at Go's etcd.

C++, Ruby and PHP have the same core."""
import random
import subprocess
import threading
import time

from harness import Server, equal, long_tier, pick_seed, run, test

try:
    import grpc
except ImportError as why:
    print(f"1..0 # SKIP python3-grpcio is not installed: {why}")
    raise SystemExit(0)

from pbtiny import message, put_request, range_request  # noqa: E402

SECONDS = 3
THREADS = 4
# A fast machine would exceed H2_RESETS_PER_SEC (5,000), above which the server closes the connection as a flood.
CALLS_PER_SECOND_MAX = 2000
random.seed(pick_seed())

server = Server().start()
channel = grpc.insecure_channel(f"127.0.0.1:{server.port}")


def connections():
    """The client's ends."""
    shown = subprocess.run(["ss", "-tnH", "state", "established", "dport", "=", f":{server.port}"], capture_output=True, text=True,
                           check=True)
    return sorted(line.split()[2] for line in shown.stdout.splitlines())


def flat_out(call, allowed=()):
    """Makes calls from some threads. Errors that are not allowed are failures, and so is another connection."""
    errors = {}
    counts = []
    end = time.monotonic() + SECONDS
    before = connections()
    equal(len(before), 1)

    def work():
        count = 0
        while time.monotonic() < end:
            count += 1
            time.sleep(THREADS / CALLS_PER_SECOND_MAX)
            try:
                call()
            except grpc.RpcError as error:
                errors.setdefault(error.code().name, error.details())
        counts.append(count)

    threads = [threading.Thread(target=work) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    print(f"# {sum(counts)} calls, errors {errors}")
    equal(set(errors) - set(allowed), set(), errors)
    equal(connections(), before)


def unary(method, request, timeout=20):
    return channel.unary_unary(f"/etcdserverpb.{method}").future(request, timeout=timeout)


def first_answer(method, request):
    """Of a stream that is canceled then."""
    stream = channel.stream_stream(f"/etcdserverpb.{method}")(iter([request]))
    next(stream)
    stream.cancel()


@test
def reads_with_short_deadlines():
    """Some end before they have left: the client resets streams that it has never opened."""
    unary("KV/Put", put_request(b"a", b"b")).result()
    flat_out(lambda: unary("KV/Range", range_request(b"a", b""), timeout=random.uniform(0, 0.001)).result(),
             ("DEADLINE_EXCEEDED", "CANCELLED"))


@test
def puts_that_are_canceled_at_once():
    flat_out(lambda: unary("KV/Put", put_request(b"a", b"b")).cancel())


@test
def renewals_and_watches_for_one_answer_each():
    unary("Lease/LeaseGrant", message(f1=600, f2=77)).result()
    flat_out(lambda: first_answer("Lease/LeaseKeepAlive", message(f1=77)))
    flat_out(lambda: first_answer("Watch/Watch", message(f1=message(f1=b"a"))))


run(long_tier)  # CI covers the subject with python_etcd3 and go_flat_out.
