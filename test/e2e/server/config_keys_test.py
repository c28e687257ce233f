"""Keys of the configuration file that do not follow from a flag, compared with upstream etcd."""
import json
import os
import socket
import ssl
import subprocess

from harness import ROOT, Server, contains, ctl, equal, if_official, in_this_tier, official, run, test, which
from certificates import Authority, SecureServer, openssl

authority = Authority()
shown = authority.sign("server", "IP:127.0.0.1")
listed = authority.sign("listed", "DNS:listed")
other = authority.sign("other", "DNS:other")


def configured(server, settings):
    path = os.path.join(server.dir, "etcd.json")
    with open(path, "w", encoding="utf-8") as file:
        json.dump({"name": "m", "data-dir": server.data_dir, "listen-client-urls": server.url, "advertise-client-urls": server.url,
                   "listen-peer-urls": server.peer_url, "initial-advertise-peer-urls": server.peer_url, **settings}, file)
    server.command = lambda: [server.binary, "--config-file", path]
    return server


def is_served(server, certificate, ciphers="DEFAULT"):
    context = ssl.create_default_context(cafile=authority.ca)
    context.load_cert_chain(*certificate)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers(ciphers)
    with socket.create_connection(("127.0.0.1", server.port), timeout=60) as plain:
        try:
            with context.wrap_socket(plain, server_hostname="127.0.0.1") as client:
                client.sendall(b"GET /version HTTP/1.0\r\n\r\n")
                return client.recv(4) == b"HTTP"
        except (ssl.SSLError, ConnectionError):
            return False


def revocation_list(name):
    """Upstream reads only version 2, which an extension selects, and only in DER."""
    authority.revoke()
    with open(f"{authority.dir}/crl.cnf", "a", encoding="utf-8") as settings:
        settings.write("crl_extensions=e\n[e]\nauthorityKeyIdentifier=issuer:always\n")
    openssl(authority.dir, "crl", "-in", authority.revoke(name), "-outform", "DER", "-out", "revoked.der")
    return f"{authority.dir}/revoked.der"


def expect_listed_keys(version):
    """The unit test config_every loads each key of the list."""
    def keys(lines):
        return [line.split()[:2] for line in lines if version in line.split()[2:]]
    found = subprocess.check_output([which("python3.15"), f"{ROOT}/tools/upstream-config-keys", version], text=True)
    with open(f"{ROOT}/test/upstream-config-keys.txt", encoding="utf-8") as stored:
        equal(keys(stored), keys(found.splitlines()), "regenerate the list with tools/upstream-config-keys")


@test
def the_list_has_the_keys_of_upstreams_types():
    for version in in_this_tier("3.4", "3.5", "3.6", "3.7"):
        if version != "3.4":
            official(version)  # skips the test if the modules are unavailable
        expect_listed_keys(version)


@test
def tls_keys_restrict_clients():
    files = {"cert-file": shown[0], "key-file": shown[1], "trusted-ca-file": authority.ca, "client-cert-auth": True}
    for security, info, rejected in (({"allowed-cn": ["server", "listed"]}, {}, [other]),
                                     ({}, {"AllowedCN": "listed"}, [other]),
                                     ({}, {"AllowedHostname": "listed"}, [other]),
                                     ({}, {"CRLFile": revocation_list("other")}, [other]),
                                     ({}, {"CipherSuites": [0xc02b]}, [listed, "AES256"])):
        for binary in (*if_official("3.7"), None):
            server = configured(SecureServer(authority, shown, client=listed, binary=binary),
                                {"client-transport-security": files | security, "ClientTLSInfo": info,
                                 "heartbeat-interval": 10, "election-timeout": 100}).start()
            equal([is_served(server, listed), is_served(server, *rejected)], [True, False], (binary, security, info))
            server.stop()


def form_cluster(info):
    """The peer certificate does not name the members' address."""
    security = {"cert-file": listed[0], "key-file": listed[1], "trusted-ca-file": authority.ca}
    members = [Server(name=name) for name in "ab"]
    for member in members:
        member.peer_url = member.peer_url.replace("http:", "https:")
    for member in members:
        configured(member, {"name": member.name, "initial-cluster": ",".join(f"{m.name}={m.peer_url}" for m in members),
                            "peer-transport-security": security, "PeerTLSInfo": info}).start(wait=False)
    for member in members:
        member.wait_healthy()
    for member in members:
        member.stop()


@test
def tls_keys_apply_to_peers():
    form_cluster({"SkipClientSANVerify": True, "InsecureSkipVerify": True})
    form_cluster({"SkipClientSANVerify": True, "ServerName": "listed"})


@test
def discovery_is_configured_under_the_key_client():
    service = SecureServer(authority, shown).start()
    client = {"endpoints": [f"127.0.0.1:{service.port}"], "secure": {"cacert": authority.ca}}
    for token, binary in enumerate((*if_official("3.7"), None)):
        ctl(service, *service.credentials(), "put", f"/_etcd/registry/{token}/_config/size", "1")
        member = configured(Server(binary=binary), {"discovery-config": {"token": str(token), "client": client}}).start()
        contains(ctl(service, *service.credentials(), "get", "--prefix", f"/_etcd/registry/{token}/")[1], member.peer_url)
        member.stop()
    service.stop()


run()
