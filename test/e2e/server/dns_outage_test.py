"""A DNS server that does not respond delays no other work, no timeout and no exit. Also SetMemberLocalAddr, which needs
the same private network namespace."""
import os
import socket
import ssl
import subprocess

from harness import ETCD, ETCDCTL, Server, contains, ctl, equal, free_port, if_official, run, test, wait_until
from certificates import Authority, SecureServer
from cluster import wait_for_log
from nameserver import DOMAIN, IGNORED, POINTERS, SILENT, enter

enter()
# A look-up without a response takes 150 s, which exceeds every deadline below.
os.environ["RES_OPTIONS"] = "timeout:30 attempts:5"
SERVERS = [ETCD, *if_official("3.7")]
AUTHORITY = Authority()
SHOWN = AUTHORITY.sign("server", "IP:127.0.0.1")
SILENT.add(".silent.test")


def queries(name):
    return IGNORED.count((name, 1))


def peer_tls(server, shown=SHOWN):
    server.peer_url = server.peer_url.replace("http:", "https:")
    server.flags += ["--peer-cert-file", shown[0], "--peer-key-file", shown[1], "--peer-trusted-ca-file", AUTHORITY.ca,
                     "--peer-client-cert-auth"]
    return server


def as_peer(server, certificate):
    """Returns a connection to the peer port on which a request has been sent."""
    context = ssl.create_default_context(cafile=AUTHORITY.ca)
    context.load_cert_chain(*certificate)
    peer = context.wrap_socket(socket.create_connection(("127.0.0.1", server.peer_port), 20), server_hostname="127.0.0.1")
    peer.sendall(b"GET /version HTTP/1.0\r\n\r\n")
    return peer


def is_served(server, certificate):
    try:
        with as_peer(server, certificate) as peer:
            return b" 200 " in peer.recv(100)
    except (ConnectionError, ssl.SSLError):
        return False


@test
def an_unresolvable_member_delays_no_client_and_no_exit():
    for number, binary in enumerate(SERVERS):
        server = SecureServer(AUTHORITY, SHOWN, binary=binary, flags=["--bcrypt-cost", "4"]).start()
        names = [f"m{number}-{i}.silent.test" for i in range(6)]
        secure = [*server.credentials(), "--dial-timeout", "20s", "--command-timeout", "20s"]
        ctl(server, *secure, "member", "add", "down", "--learner", "--peer-urls", ",".join(f"http://{name}:2380" for name in names))
        wait_until(lambda: any(queries(name) for name in names), "no look-up")
        if binary == ETCD:
            wait_for_log(server, "no response from DNS")
            equal(max(queries(name) for name in names), 1, "look-ups of one name")
        ctl(server, *secure, "put", "key", "value")
        ctl(server, *secure, "user", "add", "someone:password")
        ctl(server, *secure, "snapshot", "save", os.path.join(server.dir, "snapshot"))
        server.stop()


@test
def names_in_a_peer_certificate_delay_no_other_peer_and_no_exit():
    SILENT.add(".in-addr.arpa")
    try:
        for number, binary in enumerate(SERVERS):
            name = f"peer{number}.silent.test"
            stuck = AUTHORITY.sign("stuck", f"DNS:{name}")
            server = peer_tls(Server(binary=binary)).start()
            waiting = [as_peer(server, stuck) for _ in range(8)]
            wait_until(lambda: queries(name), "no look-up")
            assert is_served(server, SHOWN)
            if binary == ETCD:
                assert is_served(server, AUTHORITY.sign("second", f"DNS:{name},DNS:good.{DOMAIN}"))
                equal(queries(name), 1, "look-ups of one name")
                server.stop()
            else:
                server.kill()
            for peer in waiting:
                peer.close()
    finally:
        SILENT.discard(".in-addr.arpa")


@test
def a_peer_certificate_matches_by_forward_or_reverse_lookup():
    POINTERS["127.0.0.2"] = ["node.pods.test"]
    many = ",".join(f"DNS:n{i}.absent.test" for i in range(40))
    cases = [(AUTHORITY.sign(f"case{i}", names), source, wanted) for i, (names, source, wanted) in enumerate([
        (f"DNS:good.{DOMAIN}", "127.0.0.1", True), (f"{many},DNS:good.{DOMAIN}", "127.0.0.1", True),
        (f"DNS:good.{DOMAIN}", "127.0.0.2", False), ("DNS:*.pods.test", "127.0.0.2", True),
        ("DNS:node.pods.test", "127.0.0.2", True), ("DNS:*.pods.test", "127.0.0.3", False),
        ("DNS:*.other.test,IP:127.0.0.9", "127.0.0.2", False)])]
    for binary in SERVERS:
        server = peer_tls(Server(binary=binary)).start()
        for certificate, source, wanted in cases:
            done = subprocess.run(["curl", "-fsm20", "--http1.1", "--interface", source, "--cacert", AUTHORITY.ca, "--cert", certificate[0],
                                   "--key", certificate[1], f"{server.peer_url}/version"], capture_output=True, check=False)
            equal(done.returncode == 0, wanted, f"{binary}: {certificate[0]} from {source}")
        server.kill()


@test
def etcdctl_keeps_its_timeout_and_uses_other_endpoints():
    server = Server().start()
    silent = ",".join(f"ctl{i}.silent.test:2379" for i in range(6))
    for binary in [ETCDCTL, *if_official("3.7", "etcdctl")]:
        words = [binary, "put", "key", "value", "--endpoints"]
        done = subprocess.run([*words, silent, "--dial-timeout", "300ms", "--command-timeout", "300ms"],
                              capture_output=True, text=True, timeout=25, check=False)
        contains(done.stderr, "no response from DNS" if binary == ETCDCTL else "deadline exceeded")
        done = subprocess.run([*words, f"{silent},127.0.0.1:{server.port}", "--dial-timeout", "20s", "--command-timeout", "20s"],
                              capture_output=True, text=True, timeout=25, check=False)
        equal(done.stdout, "OK\n", done.stderr)
    server.stop()


@test
def set_member_local_addr_chooses_the_source_address():
    subprocess.run(["ip", "address", "add", "192.0.2.7/32", "dev", "lo"], check=True)
    for binary in SERVERS:
        for gate, source in ("true", "192.0.2.7"), ("false", "127.0.0.1"):
            with socket.create_server(("127.0.0.1", free_port())) as other:
                other.settimeout(20)
                server = Server(binary=binary)
                server.peer_url = f"http://192.0.2.7:{server.peer_port}"
                server.flags = [f"--feature-gates=SetMemberLocalAddr={gate}", "--initial-cluster",
                                f"default={server.peer_url},other=http://127.0.0.1:{other.getsockname()[1]}"]
                server.start(wait=False)
                for _ in range(3):
                    connection, address = other.accept()
                    connection.close()
                    equal(address[0], source, binary)
                server.kill()


run()
