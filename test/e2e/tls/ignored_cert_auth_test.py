"""A setting that requires certificates but has no effect stops a new cluster, and no member of an existing one."""
import os
import subprocess

from harness import Server, contains, ctl, equal, run, test, wait_until
from certificates import Authority
from cluster import Cluster
from diagnosis import diagnose


def outcome(server, *flags):
    done = subprocess.run([*server.command(), *flags], capture_output=True, text=True, timeout=60, cwd=server.dir, check=False)
    return done.returncode, done.stderr


def severities(server, *flags):
    return [one["severity"] for one in diagnose(server, *flags)["findings"] if one["rule"] == "certificate-auth-ignored"]


@test
def only_a_new_cluster_is_refused():
    server = Server(flags=["--client-cert-auth"])
    status, log = outcome(server)
    equal((status, os.listdir(server.dir)), (1, []))
    contains(log.splitlines()[-1], "use https in --listen-client-urls")
    status, log = outcome(server, "--join", server.url, "--cluster-size=1")
    equal(status, 1)
    contains(log.splitlines()[-1], "use https in --listen-client-urls")

    server.flags = []
    ctl(server.start(), "put", "k", "v")
    equal(server.metric('etcdc_server_cert_auth_ignored{use="client"}'), 0)
    snapshot = os.path.join(server.dir, "snapshot")
    ctl(server, "snapshot", "save", snapshot)
    server.flags = ["--client-cert-auth"]
    server.restart()
    equal(outcome(server, "--check-config")[0], 1)
    equal(severities(server), ["critical"])
    joiner = Server(name="joiner", flags=["--peer-client-cert-auth", "--join", server.url, "--cluster-size=1"])
    restored = Server(flags=["--client-cert-auth", "--restore-from", snapshot])
    for member in (joiner, restored):
        member.start(wait=False)
        wait_until(lambda member=member: ctl(member, "get", "k", "--consistency=s", check=False)[1] == "k\nv\n", "it has the data")
    for member in (restored, joiner, server):
        member.stop()


@test
def peers_with_generated_certificates_ignore_leftover_settings():
    members = [Server(name=f"m{i}") for i in (1, 2)]
    for member in members:
        member.peer_url = member.peer_url.replace("http:", "https:")
    cluster = Cluster(members=members, flags=["--peer-auto-tls", "--heartbeat-interval=50", "--election-timeout=500"]).start()
    members[0].flags += ["--peer-client-cert-auth", "--peer-crl-file=missing"]
    members[1].flags += [f"--peer-trusted-ca-file={Authority().ca}", "--peer-cert-allowed-cn=other"]
    cluster.kill()
    cluster.start()
    ctl(members[0], "put", "k", "v")
    for member in members:
        equal(member.metric('etcdc_server_cert_auth_ignored{use="peer"}'), 1)
    cluster.stop()


@test
def a_generated_client_certificate_leaves_a_port_with_a_ca_closed():
    authority, server = Authority(), Server().start()
    server.stop()
    cert, key = authority.sign("client")
    server.url = server.url.replace("http:", "https:")
    for flags, is_open in ((["--client-cert-auth"], True), (["--trusted-ca-file", authority.ca], False)):
        server.flags = ["--auto-tls", *flags]
        server.start(wait=False)
        put = ("--insecure-skip-tls-verify", "put", "k", "v")
        wait_until(lambda put=put: ctl(server, "--cert", cert, "--key", key, *put, check=False)[0] == 0, "it serves")
        equal(ctl(server, f"--command-timeout={30 if is_open else 0.5}s", *put, check=False)[0] == 0, is_open, flags)
        server.stop()


run()
