"""--io-threads: its default, and which connections the threads serve. tools/run-tests runs other programs with them."""
import concurrent.futures
import os
import random
import socket
import subprocess

import grpc

from harness import Server, contains, equal, pick_seed, run, test, wait_until
from certificates import Authority, SecureServer
from datadir import long_form
from pbtiny import Client, message, put_request, range_request

# The run of another program with forced offloading must not change what is tested here.
os.environ.pop("ETCDC_FORCE_OFFLOAD", None)


@test
def a_number_out_of_range_is_rejected():
    for number in ("-2", "65"):
        done = subprocess.run(Server(flags=[f"--io-threads={number}"]).command(), capture_output=True, text=True, check=False)
        equal(done.returncode, 1)
        contains(done.stderr, f"--io-threads must be -1 (automatic) or between 0 and 64 (set to {number})")


@test
def a_member_with_one_usable_cpu_has_no_io_threads():
    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(allowed)})
    try:
        server = Server(env={"ETCDC_CPUS": ""}).start()
    finally:
        os.sched_setaffinity(0, allowed)
    equal(server.metric("etcdc_io_threads"), 0)
    server.stop()


@test
def members_in_tests_have_the_io_threads_of_a_host_with_eight_cpus():
    server = Server().start()
    equal(server.metric("etcdc_io_threads"), 4)
    server.stop()


@test
def only_a_busy_connection_moves_to_the_threads_and_it_returns_when_idle():
    server = Server(flags=["--io-threads=2"]).start()
    equal(server.metric("etcdc_io_threads"), 2)
    idle = [socket.create_connection(("127.0.0.1", server.port)) for _ in range(200)]
    client = Client(server)
    value = os.urandom(1 << 20)

    def is_served_by_threads():
        equal(client.kv("Put", put_request(b"key", value))[0], "OK")
        assert value in client.kv("Range", range_request(b"key"))[2]
        assert server.metric("etcdc_io_connections") <= 2  # The second may be that of the metrics.
        return min(server.metric(f"etcdc_io_{what}_bytes_total") for what in ("sent", "received")) > len(value)
    wait_until(is_served_by_threads, "I/O threads read and write the busy connection")
    wait_until(lambda: server.metric("etcdc_io_connections") == 0, "the connection returns to the event loop")
    assert value in client.kv("Range", range_request(b"key"))[2]
    client.close()
    for connection in idle:
        connection.close()
    server.stop()


def exchange_values(connect, seed):
    """Writes values of all sizes in bursts, and reads each back from a range and a watch. Then it leaves with calls open."""
    choose = random.Random(seed)
    key = b"key-%d" % seed
    with connect() as channel:
        put, get = (channel.unary_unary(f"/etcdserverpb.KV/{method}") for method in ("Put", "Range"))
        events = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([message(f1=message(f1=key))]), timeout=300)
        next(events)
        for _ in range(40):
            value = choose.randbytes(8 + int(2 ** choose.uniform(0, 19)))
            put(put_request(key, value), timeout=60)
            reads = [get.future(range_request(key), timeout=60) for _ in range(choose.randrange(1, 5))]
            assert value in next(events)
            assert all(value in read.result() for read in reads)
        return [get.future(range_request(key), timeout=60) for _ in range(20)]


@test
def no_byte_is_lost_while_connections_move_between_the_loop_and_the_threads():
    authority = Authority()
    with open(authority.ca, "rb") as file:
        credentials = grpc.ssl_channel_credentials(file.read())
    env = {"ETCDC_FORCE_OFFLOAD": "restless"}
    options = [("grpc.use_local_subchannel_pool", 1)]
    for server in (Server(env=env), SecureServer(authority, authority.sign("server", "IP:127.0.0.1"), env=env)):
        server.start()

        def connect(server=server):
            address = f"127.0.0.1:{server.port}"
            is_secure = server.url.startswith("https")
            return grpc.secure_channel(address, credentials, options) if is_secure else grpc.insecure_channel(address, options)

        clients = 120 if long_form() else 12
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(exchange_values, [connect] * clients, range(pick_seed(), pick_seed() + clients)))
        moves = server.metric("etcdc_io_connection_moves_total")
        print(f"# {moves:.0f} moves of {clients} connections")
        assert moves > 5 * clients, moves
        server.stop()


run()
