"""Clients over a socket in the file system: the forms of an address, as etcd 3.7 has them, and what
was left behind by a server that died."""
import http.client
import os
import signal
import socket
import subprocess

import grpc

from harness import ETCDCTL, Server, contains, equal, run, test


class UnixServer(Server):
    """Serves its clients on this URL; "@" stands for its folder."""

    def __init__(self, url, **options):
        super().__init__(**options)
        self.client_url = url.replace("@", self.dir)
        self.socket = os.path.join(self.dir, "s.sock")

    def command(self):
        # Health is asked for on a port.
        return [self.client_url if word == self.url else word for word in super().command()] + [
            "--listen-metrics-urls", self.url]


def etcdctl(server, endpoint, *args):
    done = subprocess.run([ETCDCTL, "--endpoints", endpoint, *args], cwd=server.dir, capture_output=True, text=True,
                          timeout=30, check=False)
    equal(done.returncode, 0, done.stderr)
    return done.stdout


@test
def every_form_of_an_address_serves():
    for url in "unix:///@/s.sock", "unix://@/s.sock", "unix:@/s.sock", "unix://s.sock", "unix:s.sock":
        server = UnixServer(url).start()
        equal(os.path.exists(server.socket), True, url)
        equal(etcdctl(server, server.client_url, "put", "k", url), "OK\n")
        equal(etcdctl(server, f"unix:{server.socket}", "get", "k", "--print-value-only"), url + "\n")
        # What members tell of it can be dialed, too.
        contains(etcdctl(server, server.client_url, "endpoint", "health", "--cluster"), "is healthy")
        server.stop()
        equal(os.path.exists(server.socket), False, "it goes with the server")


@test
def a_socket_of_a_server_that_died_is_replaced():
    server = UnixServer("unix:///@/s.sock").start()
    server.kill()
    equal(os.path.exists(server.socket), True)
    server.start()
    equal(etcdctl(server, server.client_url, "put", "k", "v"), "OK\n")


@test
def other_clients_connect():
    server = UnixServer("unix:///@/s.sock").start()
    channel = grpc.insecure_channel(f"unix:{server.socket}")
    contains(channel.unary_unary("/etcdserverpb.Maintenance/Status")(b"", timeout=10), b"3.")
    channel.close()
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(server.socket)
    connection.request("POST", "/v3/kv/range", b'{"key":"a2V5"}')
    contains(connection.getresponse().read(), b"cluster_id")
    connection.close()
    equal(server.stop(signal.SIGTERM), -signal.SIGTERM)


run()
