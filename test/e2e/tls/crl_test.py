"""Every revocation list of a CRL file is enforced, on every listener and in both directions between peers."""
import os
import re
import subprocess
from pathlib import Path

from harness import Server, contains, ctl, equal, run, scratch, test, wait_until
from certificates import AllPorts, Authority, SecureServer, openssl
from cluster import Cluster, wait_for_log

HERE = "IP:127.0.0.1,DNS:localhost"
first, second = Authority("First CA"), Authority("Second CA")
shown = first.sign("server", HERE)
# Sequential serial numbers, as many CAs issue them: ann's is the same as eve's.
for authority in (first, second):
    Path(authority.dir, "ca.srl").write_text("10\n")
ann, eve, bob = first.sign("ann", HERE), second.sign("eve", HERE), second.sign("bob", HERE)
TRUSTED = Path(scratch("crl"), "trusted.pem")
TRUSTED.write_bytes(Path(first.ca).read_bytes() + Path(second.ca).read_bytes())


def crl(authority, *names):
    """(PEM, DER) of the CA's list, after these are revoked too."""
    pem = authority.revoke(*names)
    openssl(authority.dir, "crl", "-in", pem, "-outform", "DER", "-out", "revoked.der")
    return Path(pem).read_bytes(), Path(authority.dir, "revoked.der").read_bytes()


(EMPTY, EMPTY_DER), OUTDATED, (EVE, EVE_DER) = crl(first), crl(second)[0], crl(second, "eve")


def replace(path, content):
    Path(f"{path}.new").write_bytes(content)
    os.replace(f"{path}.new", path)
    return path


def crl_file(content):
    return replace(f"{scratch('crl')}/crl", content)


def is_admitted(server, port, client):
    server.client = client
    return not server.curl(port, "/version")[0].endswith("000")


def all_ports(path):
    server = AllPorts(first, shown, flags=("--client-crl-file", path, "--peer-crl-file", path))
    server.tls[-1] = str(TRUSTED)
    server.flags += ["--peer-trusted-ca-file", str(TRUSTED)]
    return server.start()


@test
def a_later_list_is_enforced_on_every_port():
    for client in (ann, eve):
        equal(subprocess.check_output(["openssl", "x509", "-noout", "-serial", "-in", client[0]]), b"serial=11\n")
    server = all_ports(crl_file(EMPTY + EVE))
    for port in server.ports:
        equal([is_admitted(server, port, client) for client in (ann, bob, eve)], [True, True, False], port)
    server.stop()


@test
def every_layout_is_enforced_after_a_reload():
    path = crl_file(EMPTY)
    server = all_ports(path)
    layouts = {
        "first": EVE + EMPTY,
        "same issuer": OUTDATED + EVE + OUTDATED,
        "other blocks": EMPTY + b"0 comments\n" + TRUSTED.read_bytes() + EVE + b"the end",
        "CRLF and BOM": (EMPTY + b"\xef\xbb\xbf" + EVE).replace(b"\n", b"\r\n"),
        "no final newlines": EMPTY.rstrip() + EVE.rstrip(),
        "DER": EVE_DER + b"\n",
        "two DER": EMPTY_DER + EVE_DER,
        "DER, PEM": EMPTY_DER + EVE,
        "PEM, DER": EMPTY + EVE_DER,
    }
    for name, content in layouts.items():
        for is_revoked in (False, True):
            replace(path, content if is_revoked else EMPTY)
            equal([is_admitted(server, port, eve) for port in ("http", "peer")], [not is_revoked] * 2, name)
    server.stop()


@test
def a_large_list_is_enforced():
    path = crl_file(EMPTY)
    server = all_ports(path)
    replace(path, b"comment\n" * 700_000 + EVE)
    equal([is_admitted(server, "http", client) for client in (bob, eve)], [True, False])
    server.stop()


@test
def an_unusable_ca_file_does_not_delay_a_revocation():
    trusted = TRUSTED.read_bytes()
    for spoil in TRUSTED.unlink, lambda: TRUSTED.write_bytes(b""):
        path = crl_file(EMPTY)
        server = all_ports(path)
        try:
            spoil()
            replace(path, EVE)
            equal([is_admitted(server, "http", client) for client in (bob, eve)], [True, False])
            wait_for_log(server, str(TRUSTED) + ": ")
        finally:
            TRUSTED.write_bytes(trusted)
        server.stop()


@test
def a_malformed_later_list_is_not_ignored():
    lines = EVE.splitlines(keepends=True)
    damaged = (EVE[:-60], b"".join(lines[:2]) + EVE, b"".join(lines[:1] + lines[2:]), b"".join(lines[1:]),
               lines[0] + b"!" + b"".join(lines[1:])[1:], EVE_DER[:-1], EVE.replace(b"X509 CRL", b"CRL"))
    for content in damaged:
        server = SecureServer(first, shown, client=ann, flags=["--client-crl-file", crl_file(EMPTY + content)]).start(wait=False)
        equal(server.process.wait(60), 1, content)
        contains(server.logged(), "malformed crl (number 2 in the file)")
    path = crl_file(EMPTY + EVE)
    server = all_ports(path)
    replace(path, EMPTY + damaged[0])
    equal([is_admitted(server, "http", client) for client in (bob, eve)], [True, False])
    wait_for_log(server, "malformed crl (number 2 in the file)")
    server.stop()


@test
def a_member_does_not_connect_to_a_revoked_peer():
    path = crl_file(EMPTY + EVE)
    members = [Server(name=f"m{number}") for number in (1, 2, 3)]
    for member in members:
        member.peer_url = member.peer_url.replace("http:", "https:")
    cluster = Cluster(members=members)
    for member, own in zip(members, (ann, bob, eve)):
        member.flags += ["--peer-cert-file", own[0], "--peer-key-file", own[1], "--peer-trusted-ca-file", str(TRUSTED), "--peer-crl-file", path]
        member.start(wait=False)
    # The revoked member's listener receives an alert only from a member that dials it and checks the list.
    wait_until(lambda: re.search("rejected connection on peer endpoint.*remote error: tls: bad certificate", members[2].logged()),
               lambda: members[2].logged()[-3000:])
    wait_for_log(members[0], "certificate serial 11 revoked")
    members[0].wait_healthy()
    ctl(members[0], "put", "a", "1")
    cluster.stop()


if __name__ == "__main__":
    run()
