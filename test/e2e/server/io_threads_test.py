"""--io-threads: its default, and which connections the threads serve. tools/run-tests runs other programs with them."""
import os
import socket
import subprocess

from harness import Server, contains, equal, run, test, wait_until
from pbtiny import Client, put_request, range_request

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


run()
