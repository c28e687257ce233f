"""TLS to clients and between members, as openssl, gnutls, curl, etcdctl, client libraries and Go's members see it."""
import contextlib
import os
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time

from harness import (ETCD, RECENT, Server, Skip, contains, ctl, equal, free_port, if_official, in_this_tier, official, quick_tier, run, test,
                     wait_until, which)
import h2raw
from certificates import Authority, SecureServer, openssl
from cluster import Cluster, same_state, wait_for_log
from node_client import FOLDER, installed

HERE = "IP:127.0.0.1,DNS:localhost"
authority = Authority()
shown = authority.sign("server", HERE)
alice = authority.sign("alice", use="clientAuth")


def output(*args: str, stdin: str = "") -> str:
    done = subprocess.run(args, input=stdin, capture_output=True, text=True, timeout=30, check=False)
    return done.stdout + done.stderr


def put_and_get(server: SecureServer, binary: str | None) -> None:
    ctl(server, *server.credentials(), "put", "a", "x" * 100000, binary=binary)
    equal(ctl(server, *server.credentials(), "get", "a", "--print-value-only", binary=binary)[1], "x" * 100000 + "\n")


@test
@quick_tier
def every_client_finds_its_protocol():
    server = SecureServer(authority, shown, client=alice).start()
    put_and_get(server, None)
    put_and_get(server, which("etcdctl"))
    contains(output("curl", "-sS", *server.credentials(), server.url + "/version"), '"etcdserver"')
    contains(output("curl", "-sS", *server.credentials(), server.url + "/v3/kv/range", "-d", '{"key":"YQ=="}'), '"count":"1"')
    ours = ["-connect", server.url[8:], "-cert", alice[0], "-key", alice[1], "-CAfile", authority.ca]
    said = output("openssl", "s_client", *ours, "-alpn", "h2", stdin="Q\n")
    contains(said, "ALPN protocol: h2")
    contains(said, "Cipher is TLS_AES_128_GCM_SHA256")  # Upstream chooses the same.
    contains(said, "Verify return code: 0 (ok)")
    said = output("openssl", "s_client", *ours, "-tls1_1", stdin="Q\n")
    contains(said, "no peer certificate available")
    if shutil.which("gnutls-cli"):
        said = output("gnutls-cli", "--x509cafile", authority.ca, "--x509certfile", alice[0], "--x509keyfile", alice[1],
                      "-p", str(server.port), "127.0.0.1", stdin="GET /health HTTP/1.0\r\n\r\n")
        contains(said, "Handshake was completed")
    server.stop()


@test
def http2_settings_come_before_the_clients_preface():
    """A client without TCP_NODELAY would else send its preface 40 ms late, with the delayed acknowledgement."""
    authority = Authority()
    server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1")).start()
    context = ssl.create_default_context(cafile=authority.ca)
    context.set_alpn_protocols(["h2"])
    with context.wrap_socket(socket.create_connection(("127.0.0.1", server.port), timeout=60), server_hostname="127.0.0.1") as client:
        equal(client.recv(9)[3:4], b"\4")  # RFC 9113 section 6.5: the type of a SETTINGS frame
        server.stop()  # does not wait for a client that is silent
        while client.recv(1000):
            pass


@test
@quick_tier
def a_certificate_stands_for_a_user():
    """CVE-2018-16886 (GHSA-h6xx): through the gateway everybody was the user that the server's own certificate names."""
    server = SecureServer(authority, shown, client=alice).start()
    mine = server.credentials()
    other = authority.sign("bob", use="clientAuth")
    for words in ("put k 1", "user add alice --no-password", "user add root:root", "role add r",
                  "role grant-permission r read k", "user grant-role alice r", "auth enable"):
        ctl(server, *mine, *words.split())
    equal(ctl(server, *mine, "get", "k")[1], "k\n1\n")
    contains(ctl(server, *mine, "put", "k", "2", check=False)[2], "permission denied")
    ctl(server, *mine, "--user=root:root", "put", "k", "2")
    contains(ctl(server, "--cacert", authority.ca, "--cert", other[0], "--key", other[1], "get", "k", check=False)[2],
             "permission denied")
    contains(output("curl", "-sS", *mine, server.url + "/v3/kv/range", "-d", '{"key":"aw=="}'), "CommonName")
    server.stop()


@test
def without_client_cert_auth_the_gateway_asks_for_a_login():
    """Clients such as Patroni log in when they get this JSON error."""
    for binary in [*if_official("3.7"), ETCD]:
        server = SecureServer(authority, shown, client=alice, binary=binary)
        server.tls.remove("--client-cert-auth")
        mine = server.start().credentials()
        ctl(server, *mine, "user", "add", "root:root")
        ctl(server, *mine, "auth", "enable")
        contains(output("curl", "-sS", *mine, server.url + "/v3/kv/range", "-d", '{"key":"aw=="}'), '"etcdserver: user name is empty"')
        server.stop()


@test
def official_clients_put_and_get():
    server = SecureServer(authority, shown, client=alice).start()
    for version in in_this_tier("3.5", "3.6", "3.7"):
        put_and_get(server, official(version) + "/etcdctl")
    server.stop()


@test
@quick_tier
def python_etcd3_speaks_tls():
    try:
        import etcd3  # pylint: disable=import-outside-toplevel
    except ImportError as missing:
        raise Skip(f"python3-etcd3 is not installed: {missing}") from missing
    server = SecureServer(authority, shown, client=alice).start()
    client = etcd3.client(host="127.0.0.1", port=server.port, ca_cert=authority.ca, cert_cert=alice[0], cert_key=alice[1])
    client.put("/py", "v")
    equal(client.get("/py")[0], b"v")
    server.stop()


def with_users(server: SecureServer) -> None:
    for words in ("user add root:rootpw", "user grant-role root root", "user add ann:annpw", "role add r",
                  "role grant-permission r readwrite a --prefix", "user grant-role ann r", "auth enable"):
        ctl(server, *server.credentials(), *words.split())


@test
def python_etcd3gw_speaks_tls_as_a_user():
    try:
        import etcd3gw  # pylint: disable=import-outside-toplevel
    except ImportError as missing:
        raise Skip(f"python3-etcd3gw is not installed: {missing}") from missing
    server = SecureServer(authority, shown, client=alice).start()
    with_users(server)
    client = etcd3gw.client(host="127.0.0.1", port=server.port, protocol="https", ca_cert=authority.ca, cert_cert=alice[0],
                            cert_key=alice[1])
    client.api_path = "/v3/"
    client.session.trust_env = False  # REQUESTS_CA_BUNDLE goes before ca_cert
    token = client.post(client.get_url("/auth/authenticate"), json={"name": "ann", "password": "annpw"})["token"]
    client.session.headers["Authorization"] = token
    client.put("a1", "v")
    equal(client.get("a1"), [b"v"])
    try:
        client.put("b", "v")
        raise AssertionError("ann may write to b")
    except etcd3gw.exceptions.Etcd3Exception as refused:
        contains(str(refused.detail_text), "permission denied")
    server.stop()


NODE_CLIENT = """
const { Etcd3 } = require('etcd3'), { readFileSync } = require('fs');
const [url, ca, certificate, key] = process.argv.slice(2);
const client = new Etcd3({ hosts: url, auth: { username: 'ann', password: 'annpw' },
  credentials: { rootCertificate: readFileSync(ca), certChain: readFileSync(certificate), privateKey: readFileSync(key) } });
(async () => {
  await client.put('a2').value('v');
  console.log(await client.get('a2').string());
  await client.put('b').value('v').then(() => console.log('written'), (why) => console.log(why.message));
  client.close();
})();
"""


@test
def npm_etcd3_speaks_tls_as_a_user():
    installed()
    server = SecureServer(authority, shown, client=alice).start()
    with_users(server)
    program = os.path.join(authority.dir, "client.js")
    with open(program, "w", encoding="utf-8") as file:
        file.write(NODE_CLIENT)
    url = server.url.replace("127.0.0.1", "localhost")  # grpc-js sends the host as the server name, where Node.js refuses an address.
    said = subprocess.run(["node", program, url, authority.ca, *alice], capture_output=True, text=True, timeout=60,
                          check=False, env=dict(os.environ, NODE_PATH=os.path.join(FOLDER, "node_modules")))
    equal(said.stdout.splitlines()[:1], ["v"], said.stderr)
    contains(said.stdout, "permission denied")
    server.stop()


def turned_away(binary: str | None) -> list[str]:
    """What the log says of three who have no business here; one that only connects is not worth a line."""
    server = SecureServer(authority, shown, client=alice, binary=binary).start()
    wrong = authority.sign("wrong", use="serverAuth")
    output("curl", "-sS", "--cacert", authority.ca, server.url + "/version")
    output("curl", "-sS", "--cacert", authority.ca, "--cert", wrong[0], "--key", wrong[1], server.url + "/version")
    socket.create_connection(("127.0.0.1", server.port)).close()
    output("curl", "-sS", server.url.replace("https", "http") + "/version")
    wait_until(lambda: server.logged().count("rejected connection on client endpoint") >= 3, server.logged)
    wait_for_log(server, "first record does not look like a TLS handshake")
    server.stop()
    lines = [line for line in server.logged().splitlines() if "rejected connection on client endpoint" in line]
    return [line.split('"server-name":')[1] for line in lines]


@test
def who_is_turned_away_is_named_as_in_gos_log():
    said = turned_away(None)
    equal(len(said), 3)
    contains(said[0], "tls: client didn't provide a certificate")
    equal(sorted(said), sorted(turned_away(official(RECENT) + "/etcd")))  # upstream logs from concurrent goroutines


@test
def a_certificate_of_another_name_gets_the_alert_that_go_sends():
    for flags in (["--peer-cert-allowed-cn=bob"], ["--peer-cert-allowed-hostname=elsewhere"]):
        for binary in (official("3.7") + "/etcd", None):
            server = Server(binary=binary)
            server.peer_url = server.peer_url.replace("http:", "https:")
            server.flags += [*PEERS, *flags]
            server.start()
            said = output("openssl", "s_client", "-tls1_2", "-connect", server.peer_url[8:], "-cert", alice[0], "-key", alice[1], stdin="Q\n")
            contains(said, "alert bad certificate", (flags, binary))
            server.stop()


@test
def an_address_serves_with_tls_and_without():
    for binary in (*if_official("3.7"), None):
        server = SecureServer(authority, shown, binary=binary)
        plain = server.url.replace("https:", "http:")
        server.flags += ["--listen-client-urls", f"{plain},{server.url}", "--advertise-client-urls", f"{plain},{server.url}"]
        server.start()
        silent = socket.create_connection(("127.0.0.1", server.port), timeout=60)
        for url in (plain, server.url):
            endpoint = ["--endpoints", url, *(server.credentials() if url == server.url else [])]
            ctl(server, *endpoint, "put", "a", url + "x" * 100000)
            equal(ctl(server, *endpoint, "get", "a", "--print-value-only")[1], url + "x" * 100000 + "\n")
            contains(output("curl", "-sS", "--cacert", authority.ca, url + "/version"), '"etcdserver"')
        silent.sendall(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
        contains(silent.recv(4096).decode(), "200 OK")
        silent.close()
        equal(server.stop(), -signal.SIGTERM)


@test
def a_server_shows_the_certificates_of_its_file_and_no_others():
    for binary in (None, *if_official(RECENT)):
        server = SecureServer(authority, shown, client=alice, binary=binary).start()
        said = output("openssl", "s_client", "-showcerts", "-connect", server.url[8:], "-cert", alice[0], "-key", alice[1], stdin="Q\n")
        equal(said.count("-----BEGIN CERTIFICATE-----"), 1, said)
        server.stop()


@test
def certificates_are_replaced_under_a_running_server():
    folder = os.path.dirname(shown[0])
    used = (os.path.join(folder, "used.pem"), os.path.join(folder, "used.key"))
    for source, target in zip(shown, used):
        shutil.copy(source, target)
    server = SecureServer(authority, used).start()
    connect = ("openssl", "s_client", "-connect", server.url[8:])
    contains(output(*connect, stdin="Q\n").replace(" = ", "="), "CN=server")
    follower = authority.sign("follower", HERE)
    other_kind = os.path.join(folder, "other.key")
    output("openssl", "genrsa", "-out", other_kind, "2048")
    for key in (other_kind, follower[1]):  # the certificate does not fit its key for a while
        shutil.copy(key, used[1])
        contains(output(*connect, stdin="Q\n").replace(" = ", "="), "CN=server")
        contains(server.logged(), "private key does not match public key")
    shutil.copy(follower[0], used[0])
    contains(output(*connect, stdin="Q\n").replace(" = ", "="), "CN=follower")
    server.stop()


@test
def authorities_are_replaced_under_a_running_server():
    other = Authority()
    bob = other.sign("bob")
    bundle = os.path.join(other.dir, "bundle.pem")
    shutil.copy(authority.ca, bundle)
    server = SecureServer(authority, shown, client=alice)
    server.tls[-1] = bundle
    server.start()

    def admits_only(admitted: tuple[str, str], refused: tuple[str, str]) -> None:
        ctl(server, "--cacert", authority.ca, "--cert", admitted[0], "--key", admitted[1], "get", "a")
        equal(ctl(server, "--cacert", authority.ca, "--cert", refused[0], "--key", refused[1], "--command-timeout=1s", "get", "a",
                  check=False)[0] != 0, True)

    admits_only(alice, bob)
    shutil.copy(other.ca, bundle)
    admits_only(bob, alice)
    with open(bundle, "w", encoding="utf-8") as file:
        file.write("no authority\n")
    server.process.send_signal(signal.SIGHUP)
    wait_for_log(server, "bundle.pem: the file contains no certificate")
    admits_only(bob, alice)
    server.stop()


@test
def a_revoked_certificate_is_good_no_more():
    folder = authority.dir
    with open(os.path.join(folder, "ca.cnf"), "w", encoding="utf-8") as config:
        config.write("[ca]\ndefault_ca=d\n[d]\ndatabase=index.txt\ndefault_md=sha256\ndefault_crl_days=30\n")
    open(os.path.join(folder, "index.txt"), "w", encoding="utf-8").close()
    crl = os.path.join(folder, "crl.pem")
    openssl(folder, "ca", "-config", "ca.cnf", "-gencrl", "-keyfile", "ca.key", "-cert", "ca.pem", "-out", crl)
    server = SecureServer(authority, shown, client=alice, flags=["--client-crl-file", crl]).start()
    put_and_get(server, None)
    openssl(folder, "ca", "-config", "ca.cnf", "-revoke", "alice.pem", "-keyfile", "ca.key", "-cert", "ca.pem")
    openssl(folder, "ca", "-config", "ca.cnf", "-gencrl", "-keyfile", "ca.key", "-cert", "ca.pem", "-out", crl)
    ctl(server, *server.credentials(), "--command-timeout=1s", "get", "a", check=False)
    wait_for_log(server, "revoked")
    server.stop()


def reads(server: SecureServer, context: ssl.SSLContext, session: ssl.SSLSession | None) -> tuple[bool, ssl.SSLSession | None]:
    """Gets a key that alice alone may read, on a connection that offers the session: (was it resumed?, the next one)."""
    fields = {b":method": b"POST", b":scheme": b"https", b":path": b"/etcdserverpb.KV/Range", b":authority": b"localhost",
              b"content-type": b"application/grpc", b"te": b"trailers"}
    request = h2raw.frame(h2raw.HEADERS, h2raw.END_HEADERS, 1, b"".join(h2raw.literal(*field) for field in fields.items()))
    request += h2raw.frame(h2raw.DATA, h2raw.END_STREAM, 1, b"\0\0\0\0\3\n\1a")
    with context.wrap_socket(socket.create_connection(("127.0.0.1", server.port), timeout=60), server_hostname="127.0.0.1",
                             session=session) as client:
        client.sendall(h2raw.PREFACE + h2raw.settings() + request)
        said = b""
        while b"secret" not in said:
            part = client.recv(4096)
            if not part or b"denied" in said:
                raise PermissionError(said)
            said += part
        return bool(client.session_reused), client.session


def is_refused(server: SecureServer, context: ssl.SSLContext, session: ssl.SSLSession | None) -> bool:
    try:
        reads(server, context, session)
    except OSError:
        return True
    return False


@test
def a_session_is_resumed_until_the_files_change_that_it_was_judged_by():
    authority = Authority()
    shown, alice = authority.sign("server", HERE), authority.sign("alice", use="clientAuth")
    trusted, revoked = os.path.join(authority.dir, "trusted.pem"), authority.revoke()
    shutil.copy(authority.ca, trusted)
    server = SecureServer(authority, shown, client=alice, flags=["--client-crl-file", revoked])
    server.tls[-1] = trusted
    server.start()
    for words in ("put a secret", "user add alice --no-password", "user add root:root", "role add r",
                  "role grant-permission r read a", "user grant-role alice r", "user grant-role root root", "auth enable"):
        ctl(server, *server.credentials(), *words.split())
    for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
        context = ssl.create_default_context(cafile=authority.ca)
        context.load_cert_chain(*alice)
        context.set_alpn_protocols(["h2"])
        context.maximum_version = version
        was_resumed, session = reads(server, context, None)
        equal(was_resumed, False)
        for _ in range(3):
            was_resumed, session = reads(server, context, session)
            equal(was_resumed, True)
        shutil.copy(Authority().ca, trusted)
        equal(is_refused(server, context, session), True)
        shutil.copy(authority.ca, trusted)
        was_resumed, session = reads(server, context, session)
        equal(was_resumed, False)
        equal(reads(server, context, session)[0], True)
    authority.revoke("alice")
    equal(is_refused(server, context, session), True)
    wait_for_log(server, "revoked")
    server.stop()


def secure_members(binaries: list[str | None], *flags: str) -> Cluster:
    """Three that speak TLS with each other."""
    members = [Server(name=f"m{i + 1}", binary=binary) for i, binary in enumerate(binaries)]
    for member in members:
        member.peer_url = member.peer_url.replace("http:", "https:")
    return Cluster(members=members, flags=flags)


PEERS = ["--peer-cert-file", shown[0], "--peer-key-file", shown[1], "--peer-trusted-ca-file", authority.ca,
         "--peer-client-cert-auth"]


def replicate(cluster: Cluster) -> None:
    cluster.start()
    for member in cluster.members:
        ctl(member, "put", "large", "x" * 100000)
    cluster.leader().restart()
    ctl(cluster.members[0], "put", "b", "1")
    same_state(cluster.members)
    cluster.stop()


@test
@quick_tier
def members_speak_tls_among_themselves():
    replicate(secure_members([None] * 3, *PEERS))
    replicate(secure_members([None] * 3, "--peer-auto-tls"))


@test
def upstream_members_speak_tls_with_ours():
    go = official(RECENT) + "/etcd"
    replicate(secure_members([None, go, None], *PEERS, "--peer-cert-allowed-cn", "server"))
    replicate(secure_members([go, None, go], "--peer-auto-tls"))


@test
def a_busy_peer_has_more_time_for_its_handshake_than_for_the_dial():
    member, peer = secure_members([None] * 2, *PEERS, "--election-timeout=500").members
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*shown)
    requests = []

    def serve(connection):
        time.sleep(2.5)  # a dial has the election timeout and one second
        with contextlib.suppress(OSError), context.wrap_socket(connection, server_side=True) as secure:
            requests.append(secure.recv(100))

    def opens_a_stream():
        with contextlib.suppress(BlockingIOError):
            threading.Thread(target=serve, args=listener.accept()[:1], daemon=True).start()
        return any(request.startswith(b"GET /raft/stream/") for request in requests)
    with socket.create_server(("127.0.0.1", peer.peer_port)) as listener:
        listener.setblocking(False)
        member.start(wait=False)
        wait_until(opens_a_stream, "the member requests a Raft stream")
    member.kill()


@test
def a_member_with_another_common_name_stays_outside():
    cluster = secure_members([None] * 3, *PEERS, "--peer-cert-allowed-cn", "server")
    stranger = authority.sign("stranger", HERE)
    metrics = f"http://127.0.0.1:{free_port()}"
    cluster.members[2].flags += ["--peer-cert-file", stranger[0], "--peer-key-file", stranger[1], "--listen-metrics-urls", metrics]
    for member in cluster.members:
        member.start(wait=False)
    wait_for_log(cluster.members[0], "client certificate authentication failed")
    ctl(cluster.members[0], "put", "a", "1")
    cluster.members[2].url = metrics  # clients wait until it has met a leader, probes do not
    equal(cluster.members[2].get("/health")[0], 503)
    cluster.stop()


@test
def a_certificate_made_at_the_start_lasts():
    server = Server(flags=["--auto-tls"])
    server.url = server.url.replace("http:", "https:")
    server.start(wait=False)
    wait_for_log(server, "ready to serve client requests")
    ask = ("--insecure-skip-tls-verify", "--insecure-transport=false", "put", "a", "1")
    ctl(server, *ask)
    first = output("openssl", "s_client", "-connect", server.url[8:], stdin="Q\n")
    server.stop()
    time.sleep(0.1)
    server.start(wait=False)
    wait_for_log(server, "ready to serve client requests")
    ctl(server, *ask)
    again = output("openssl", "s_client", "-connect", server.url[8:], stdin="Q\n")
    server.stop()
    equal(first.split("-----")[2], again.split("-----")[2])
    equal(os.path.exists(os.path.join(server.data_dir, "fixtures/client/cert.pem")), True)


@test
def an_idle_client_may_ping_as_often_as_it_likes():
    """Go's HTTP server has this port, and enforces nothing: clients with PermitWithoutStream are not cut off."""
    authority = Authority()
    server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1")).start()
    context = ssl.create_default_context(cafile=authority.ca)
    context.check_hostname = False
    context.set_alpn_protocols(["h2"])
    peer = h2raw.Peer(server.port, tls=context)
    for _ in range(10):
        peer.send(h2raw.frame(h2raw.PING, 0, 0, b"are you?"))
    peer.until(lambda f: f[0] == h2raw.GOAWAY or len(peer.says(h2raw.PING)) == 10)
    equal(peer.says(h2raw.GOAWAY), [])
    peer.close()
    server.stop()


run()
