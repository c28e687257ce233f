"""--discovery-srv: members and etcdctl find a cluster in the DNS."""
import os
import subprocess

from harness import ETCD, ETCDCTL, RECENT, Server, contains, ctl, equal, free_port, if_official, official, run, scratch, test
from certificates import Authority, SecureServer
from cluster import Cluster, same_state
from nameserver import DOMAIN, SERVICES, enter

enter()


class Found(Server):
    """A member that is not told who the others are."""

    def command(self) -> list[str]:
        words = super().command()
        at = words.index("--initial-cluster")
        return words[:at] + words[at + 2:]


def members(*binaries: str | None, suffix: str = "") -> Cluster:
    """Three, that know each other from the DNS alone."""
    found = Cluster(members=[Found(name=f"m{i}", binary=binary) for i, binary in enumerate(binaries)])
    SERVICES[f"_etcd-server{suffix}._tcp.{DOMAIN}"] = [
        (0, i, member.peer_port, f"m{i}.{DOMAIN}") for i, member in enumerate(found.members)]
    for i, member in enumerate(found.members):
        member.flags = ["--discovery-srv", DOMAIN, "--initial-advertise-peer-urls",
                        f"http://m{i}.{DOMAIN}:{member.peer_port}"]
        member.flags += ["--discovery-srv-name", suffix.strip("-")] if suffix else []
    return found


@test
def a_relative_domain_is_completed_from_the_search_list():
    cluster = members(None, None, official("3.7") + "/etcd", suffix="-near")
    SERVICES[f"_etcd-server-near._tcp.near.{DOMAIN}"] = SERVICES[f"_etcd-server-near._tcp.{DOMAIN}"]
    for member in cluster.members:
        member.flags[1] = "near"
    cluster.start()
    ctl(cluster.members[0], "put", "found", "by a short name")
    same_state(cluster.members)
    for member in cluster.members:
        member.stop()


def listed(cluster: Cluster) -> list[tuple[str, str]]:
    """(id, peer URL) of each member: they come from the URLs in the records."""
    rows = [line.split(", ") for line in ctl(cluster.members[0], "member", "list")[1].splitlines()]
    return sorted((row[0], row[3]) for row in rows)


@test
def three_members_find_each_other():
    cluster = members(None, None, None).start()
    ctl(cluster.members[1], "put", "found", "by name")
    same_state(cluster.members)
    want = sorted(f"http://m{i}.{DOMAIN}:{m.peer_port}" for i, m in enumerate(cluster.members))
    equal(sorted(url for _, url in listed(cluster)), want)
    cluster.members[0].restart()  # without the service: it has its data
    equal(ctl(cluster.members[0], "get", "found", "--print-value-only")[1], "by name\n")
    for member in cluster.members:
        member.stop()


@test
def upstream_members_and_ours_find_each_other():
    cluster = members(None, None, official(RECENT) + "/etcd", suffix="-blue").start()
    ctl(cluster.members[2], "put", "found", "by both")
    same_state(cluster.members)
    for member in cluster.members:
        member.stop()


@test
def a_domain_without_members_says_so():
    found = subprocess.run([ETCD, "--discovery-srv", "nowhere.test", "--data-dir", scratch("none")], capture_output=True,
                           text=True, timeout=30, check=False)
    equal(found.returncode, 1)
    contains(found.stderr, "error querying DNS SRV records for _etcd-server lookup _etcd-server._tcp.nowhere.test")


@test
def etcdctl_finds_its_endpoints():
    server = Server().start()
    ctl(server, "put", "a", "1")
    SERVICES[f"_etcd-client._tcp.{DOMAIN}"] = [(1, 0, server.port, f"m0.{DOMAIN}")]
    for binary in (ETCDCTL, *if_official(RECENT, "etcdctl")):
        said = subprocess.run([binary, "--discovery-srv", DOMAIN, "get", "a"], capture_output=True, text=True, timeout=30,
                              check=False)
        equal((said.returncode, said.stdout), (0, "a\n1\n"), binary)
        said = subprocess.run([binary, "--discovery-srv", "nowhere.test", "get", "a"], capture_output=True, text=True,
                              timeout=30, check=False)
        equal((said.returncode != 0, "dns lookup errors: " in said.stderr), (True, True), binary)
    server.stop()


@test
def a_gateway_takes_discovered_members_that_show_a_good_certificate():
    """CVE-2020-15136 (GHSA-j86v, GHSA-h8g9): endpoints were taken without a look at their certificates."""
    authority, stranger = Authority(), Authority()
    shown = authority.sign("server", f"DNS:m0.{DOMAIN},IP:127.0.0.1")
    server = SecureServer(authority, shown, client=authority.sign("client")).start()
    SERVICES[f"_etcd-client-ssl._tcp.{DOMAIN}"] = [(0, 5, server.port, f"m0.{DOMAIN}")]
    for trusted, why in ((authority, "ready to proxy client requests"), (stranger, "verify a discovered")):
        port = free_port()
        with subprocess.Popen([ETCD, "gateway", "start", "--discovery-srv", DOMAIN, "--trusted-ca-file", trusted.ca,
                               f"--listen-addr=127.0.0.1:{port}"], stderr=subprocess.PIPE, text=True) as gateway:
            try:
                while why not in gateway.stderr.readline():
                    equal(gateway.poll(), None)
                if trusted is authority:
                    ctl(server, *server.credentials(), f"--endpoints=https://127.0.0.1:{port}", "put", "a", "1")
            finally:
                gateway.terminate()
    del SERVICES[f"_etcd-client-ssl._tcp.{DOMAIN}"]
    server.stop()


@test
def proxies_say_why_they_leave_out_endpoints_without_tls():
    server = Server().start()
    SERVICES[f"_etcd-client._tcp.{DOMAIN}"] = [(0, 5, server.port, f"m0.{DOMAIN}")]
    for command in "gateway", "grpc-proxy":
        with subprocess.Popen([ETCD, command, "start", "--discovery-srv", DOMAIN, f"--listen-addr=127.0.0.1:{free_port()}"],
                              stderr=subprocess.PIPE, text=True) as proxy:
            try:
                while "--insecure-discovery" not in proxy.stderr.readline():
                    equal(proxy.poll(), None)
            finally:
                proxy.terminate()
    del SERVICES[f"_etcd-client._tcp.{DOMAIN}"]
    server.stop()


@test
def a_gateway_without_an_answer_of_the_dns_ends():
    said = subprocess.run([ETCD, "gateway", "start", "--discovery-srv", "nowhere.test", f"--listen-addr=127.0.0.1:{free_port()}"],
                          capture_output=True, text=True, timeout=30, check=False)
    equal((said.returncode, "dns lookup errors: lookup _etcd-client-ssl._tcp.nowhere.test" in said.stderr), (1, True), said.stderr)


@test
def etcdctl_of_the_v2_api_wants_tls_unless_told_otherwise():
    server = Server(flags=["--enable-v2"]).start()
    SERVICES[f"_etcd-client._tcp.{DOMAIN}"] = [(1, 0, server.port, f"m0.{DOMAIN}")]
    environment = os.environ | {"ETCDCTL_API": "2", "ETCDCTL_ENDPOINTS": server.url}
    url = f"http://m0.{DOMAIN}:{server.port}"
    for words, want in (([], (0, "1\n", f'ignoring discovered insecure endpoint "{url}"\n')),
                        (["--insecure-discovery"], (0, "1\n", ""))):
        said = subprocess.run([ETCDCTL, "--discovery-srv", DOMAIN, *words, "set", "a", "1"], capture_output=True, text=True,
                              timeout=30, env=environment, check=False)
        equal((said.returncode, said.stdout, said.stderr), want)
    server.stop()


run()
