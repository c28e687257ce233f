"""What etcd's security advisories describe, and ours refuses. Those that belong to a topic with tests of its own are
there: `git grep -E "CVE-|GHSA-" test src`."""
import base64
import hmac
import json
import os
import re
import socket
import subprocess
import time
import urllib.request

from harness import RECENT, Server, contains, ctl, equal, official, run, test
from certificates import AllPorts, Authority, SecureServer
from pbtiny import Client, range_request
from watchlib import Stream

authority = Authority()
shown = authority.sign("server", "IP:127.0.0.1,DNS:localhost")


def token_of(server: Server, name: str, password: str) -> str:
    status, _, body = server.get("/v3/auth/authenticate", "POST", data=f'{{"name":"{name}","password":"{password}"}}'.encode())
    equal(status, 200)
    return re.search('"token":"([^"]+)"', body).group(1)


@test
def a_right_to_one_key_shows_no_other_to_a_watch():
    """GHSA-xg4h: an empty end of the range was made "all keys" before the rights were looked at."""
    server = Server().start()
    for words in ("user add root:r", "user grant-role root root", "user add ann:a", "role add r", "role grant-permission r read k",
                  "user grant-role ann r", "auth enable"):
        ctl(server, *words.split(" "))
    mine = [("token", token_of(server, "ann", "a"))]
    for key, end, is_allowed in ((b"k", b"", True), (b"k", b"k\0", True), (b"k", b"\0", False), (b"k", b"l", False),
                                 (b"", b"\0", False), (b"\0", b"\0", False), (b"k\0", b"", False), (b"", b"", False)):
        stream = Stream(server, mine)
        created = stream.create(key=key, end=end)
        equal(not created.canceled, is_allowed, f"{key!r} {end!r}")
        if is_allowed:
            for name in ("j", "k", "k0", "l"):
                ctl(server, "--user=root:r", "put", name, "v")
            equal([event.key for event in stream.events(1)], [b"k"])
            stream.silent()
        stream.close()
    server.stop()


@test
def a_revoked_certificate_is_refused_on_every_port():
    """GHSA-3wh4: the list of revoked certificates was not looked at for gRPC when HTTP has a port of its own."""
    bob = authority.sign("bob", use="clientAuth")
    eve = authority.sign("eve", use="clientAuth")
    server = AllPorts(authority, shown, flags=("--client-crl-file", authority.revoke("eve"))).start()

    def who_gets_in() -> list[list[bool]]:
        found = []
        for name, key in (bob, eve):
            server.client = (name, key)
            found.append([server.curl(port, "/health")[0] not in ("0 000", "1.1 000", "2 000") for port in ("grpc", "http", "metrics")])
        return found

    equal(who_gets_in(), [[True] * 3, [False] * 3])
    authority.revoke("bob")
    equal(who_gets_in(), [[False] * 3, [False] * 3], "after the list has changed")
    server.client = shown
    server.stop()


def may_shake_hands(server: SecureServer, *options: str) -> bool:
    command = ["openssl", "s_client", "-connect", server.url[8:], *options]
    said = subprocess.run(command, input="Q\n", capture_output=True, text=True, timeout=20, check=False).stdout
    return "BEGIN CERTIFICATE" in said


@test
def weak_ciphers_are_refused_unless_they_are_asked_for():
    """GHSA-5x4g: old versions, and CBC, 3DES and RC4 with SHA-1."""
    weak = "ECDHE-ECDSA-AES128-SHA:ECDHE-ECDSA-AES256-SHA:ECDHE-ECDSA-DES-CBC3-SHA:ECDHE-ECDSA-RC4-SHA:@SECLEVEL=0"
    strong = "ECDHE-ECDSA-AES128-GCM-SHA256"
    server = SecureServer(authority, shown).start()
    equal([may_shake_hands(server, *options) for options in (
        ("-tls1_3",), ("-tls1_2", "-cipher", strong), ("-tls1_2", "-cipher", weak), ("-tls1_1", "-cipher", "ALL:@SECLEVEL=0"),
        ("-tls1", "-cipher", "ALL:@SECLEVEL=0"))], [True, True, False, False, False])
    server.stop()
    server = SecureServer(authority, shown, flags=["--cipher-suites", "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA"]).start()
    equal([may_shake_hands(server, "-tls1_2", "-cipher", list_) for list_ in (strong, weak)], [False, True])
    server.stop()


@test
def a_refused_login_stands_in_the_log():
    """GHSA-vjg6: of users whom only a certificate names, too; in Go's words."""
    logged = []
    for binary in (None, official(RECENT) + "/etcd"):
        server = Server(binary=binary).start()
        for words in ("user add root:r", "user grant-role root root", "user add ann --no-password", "auth enable"):
            ctl(server, *words.split(" "))
        for user in ("ann:x", "root:x", "nobody:x"):
            contains(ctl(server, "--user", user, "get", "k", check=False)[2], "authentication failed")
        logged.append(re.findall('"msg":"invalid authentication was requested",(.*)', server.logged()))
        server.stop()
    equal(len(logged[0]), 3)
    equal(logged[0], logged[1])


@test
def history_to_be_kept_for_less_than_no_time_compacts_nothing():
    """GHSA-pm3m: a negative retention compacted in a loop; Go's 3.6 ends with a panic."""
    server = Server(flags=["--auto-compaction-retention=-1h"]).start()
    for i in range(5):
        ctl(server, "put", "k", str(i))
    time.sleep(0.5)
    equal("finished scheduled compaction" in server.logged(), False)
    equal(ctl(server, "get", "k", "--rev=2", "--print-value-only")[1], "0\n")
    server.stop()


@test
def a_request_for_leases_of_another_member_has_a_limit():
    """Pull request 22161 of etcd: the peer port read a body of any size."""
    server = Server().start()
    for path in ("/leases", "/leases/internal"):
        with socket.create_connection(("127.0.0.1", server.peer_port), 20) as sock:
            sock.sendall(b"POST %s HTTP/1.1\r\nHost: a\r\nContent-Length: 1073741824\r\n\r\n" % path.encode())
            contains(sock.recv(4096).decode(), "HTTP/1.1 429 ", path)
    equal(server.get("/health")[0], 200)
    server.stop()


# ---- who shows which certificate -----------------------------------------------------------------------

def changed(name: str, subject: str, *options: str, signer: Authority = authority) -> tuple[str, str]:
    """A client's certificate with a subject and options of `openssl x509` of its own."""
    certificate, key = signer.sign(name, use="clientAuth")
    steps = (["req", "-new", "-key", key, "-subj", subject, "-out", f"{name}.csr"],
             ["x509", "-req", "-in", f"{name}.csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial", "-extfile", f"{name}.ext",
              *(options or ("-days", "30")), "-out", certificate])
    for step in steps:
        subprocess.run(["openssl", *step], cwd=signer.dir, capture_output=True, check=True)
    return certificate, key


def self_signed() -> tuple[str, str]:
    certificate, key = authority.sign("alone")
    subprocess.run(["openssl", "req", "-x509", "-new", "-key", key, "-subj", "/CN=server", "-days", "30", "-out", certificate],
                   cwd=authority.dir, capture_output=True, check=True)
    return certificate, key


@test
def certificates_that_prove_nothing_are_refused_as_in_go_s_etcd():
    """Expired, for servers alone, of another authority or of none; without a name or with a very long one is good."""
    shows = {"good": changed("good", "/CN=good"), "expired": changed("expired", "/CN=x", "-days", "-1"),
             "for servers": authority.sign("forservers", use="serverAuth"),
             "another authority's": Authority().sign("stranger", use="clientAuth"), "its own": self_signed(),
             "without a name": changed("nameless", "/O=x"), "a long name": changed("long", "/CN=" + "x" * 64)}
    good = ["good", "without a name", "a long name"]
    found = []
    for binary in (None, official(RECENT) + "/etcd"):
        server = SecureServer(authority, shown, client=shown, binary=binary).start()
        found.append({what: ctl(server, "--cacert", authority.ca, "--cert", name, "--key", key,
                                f"--command-timeout={30 if what in good else 1}s", "get", "k",
                                check=False)[0] == 0 for what, (name, key) in shows.items()})
        server.stop()
    equal([what for what, gets_in in found[0].items() if gets_in], good)
    equal(found[0], found[1])


@test
def names_in_certificates_are_read_as_in_go_s_etcd():
    """Wildcards stand for one whole label, whatever follows; case does not matter, and no name is the common one."""
    names = {name: authority.sign(f"names{number}", name, use="clientAuth", common_name="m0.etcd") for number, name in enumerate((
        "DNS:m0.etcd", "DNS:M0.ETCD", "DNS:*.etcd", "DNS:m*.etcd", "DNS:*.*", "DNS:m0.etcd.", "DNS:m1.etcd", "DNS:*.m0.etcd",
        "email:m0.etcd", "IP:10.0.0.1", ""))}
    found = []
    for binary in (None, official(RECENT) + "/etcd"):
        server = SecureServer(authority, shown, client=names["DNS:m0.etcd"], binary=binary,
                              flags=["--client-cert-allowed-hostname", "m0.etcd"]).start()
        found.append([name for name, (cert, key) in names.items() if subprocess.run(
            ["curl", "-sS", "-m", "20", "--cacert", authority.ca, "--cert", cert, "--key", key, server.url + "/version"],
            capture_output=True, check=False).returncode == 0])
        server.stop()
    equal(found[0], found[1])
    equal(found[0], ["DNS:m0.etcd", "DNS:M0.ETCD", "DNS:*.etcd"])


@test
def nobody_renegotiates_and_no_session_outlives_its_certificate():
    """Revocation: a_session_is_resumed_until_the_files_change_that_it_was_judged_by (tls_test.py)."""
    server = SecureServer(authority, shown, client=shown).start()
    for version in ("-tls1_2", "-tls1_3"):
        ticket = os.path.join(authority.dir, "ticket" + version)
        end = int(time.time()) + 5
        brief = authority.sign_until("brief", end)
        command = ["openssl", "s_client", "-connect", server.url[8:], "-cert", brief[0], "-key", brief[1], "-ign_eof", version]
        request = "GET /version HTTP/1.0\r\n\r\n"

        def asks(*options: str) -> tuple[bool, bool]:
            """(is the session an earlier one?, is there an answer?)"""
            said = subprocess.run([*command, *options], input=request, capture_output=True, text=True, timeout=20, check=False).stdout
            return "Reused, " in said, "etcdserver" in said

        equal(asks("-sess_out", ticket), (False, True), version)
        equal(asks("-sess_in", ticket), (True, True), version)
        time.sleep(max(0, end + 1 - time.time()))
        equal(asks("-sess_in", ticket), (False, False), version)
        said = subprocess.run([*command[:-2], version], input="R\n", capture_output=True, text=True, timeout=20, check=False)
        equal("Reused, " in said.stdout, False, version)
    server.stop()


# ---- tokens --------------------------------------------------------------------------------------------

@test
def a_token_ends_with_its_time_its_password_and_authentication():
    """And it has at least 128 random bits: 23 letters of 52."""
    server = Server(flags=["--auth-token-ttl=2"]).start()
    root = "--user=root:r"
    for words in ("put k v", "user add root:r", "user grant-role root root", "user add ann:a", "role add r",
                  "role grant-permission r read k", "user grant-role ann r", "auth enable"):
        ctl(server, *words.split(" "))

    def is_good(token: str) -> bool:
        request = urllib.request.Request(server.url + "/v3/kv/range", b'{"key":"aw=="}', {"Authorization": token})
        try:
            with urllib.request.urlopen(request, timeout=10) as answer:
                return answer.status == 200
        except urllib.error.HTTPError as refused:
            contains(refused.read().decode(), "invalid auth token")
            return False

    tokens = {token_of(server, "ann", "a") for _ in range(20)}
    equal((len(tokens), {len(token.split(".")[0]) for token in tokens}), (20, {23}))
    equal(is_good(token := token_of(server, "ann", "a")), True)
    ctl(server, root, "user", "passwd", "ann", "--interactive=false", stdin="b\n")
    equal(is_good(token), False, "after another password")
    equal(is_good(token := token_of(server, "ann", "b")), True)
    ctl(server, root, "auth", "disable")
    ctl(server, "auth", "enable")
    equal(is_good(token), False, "after authentication was off")
    token = token_of(server, "ann", "b")
    time.sleep(4)
    equal(is_good(token), False, "after its time")
    server.stop()


def signed(claims: dict[str, object], secret: bytes) -> str:
    parts = [base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in ({"alg": "HS256", "typ": "JWT"}, claims)]
    signature = hmac.new(secret, b".".join(parts), "sha256").digest()
    return b".".join([*parts, base64.urlsafe_b64encode(signature).rstrip(b"=")]).decode()


@test
def a_signed_token_without_its_claims_is_refused():
    """Issue 15677 of etcd: it panicked. So is one of another key, and one that is longer than any."""
    path = os.path.join(authority.dir, "secret")
    with open(path, "wb") as file:
        file.write(b"a secret")
    server = Server(flags=[f"--auth-token=jwt,sign-method=HS256,priv-key={path}"]).start()
    for words in ("put k v", "user add root:r", "user grant-role root root", "auth enable"):
        ctl(server, *words.split(" "))
    revision = int(re.search("AuthRevision: ([0-9]+)", ctl(server, "--user=root:r", "auth", "status")[1]).group(1))
    whole = {"username": "root", "revision": revision, "exp": time.time() + 100}
    client = Client(server)

    def answer(token: str) -> str:
        return client.call("/etcdserverpb.KV/Range", range_request(b"k"), metadata=[("token", token)])[0]

    equal(answer(signed(whole, b"a secret")), "OK")
    for claims in ({}, {**whole, "username": None}, {**whole, "username": 7}, {**whole, "username": ""}, {**whole, "revision": None},
                   {**whole, "revision": "x"}, {**whole, "revision": -1}, {**whole, "exp": 1}, {"username": "root"}):
        equal(answer(signed(claims, b"a secret")), "UNAUTHENTICATED", str(claims))
    equal(answer(signed(whole, b"another")), "UNAUTHENTICATED")
    equal(answer(signed({**whole, "more": "x" * 40000}, b"another")), "UNAUTHENTICATED")
    equal(answer(signed(whole, b"a secret")), "OK")
    client.close()
    server.stop()


run()
