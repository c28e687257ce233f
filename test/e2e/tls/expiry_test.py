"""Certificates that expire or lack a usage: the metric, the warnings and --check-config."""
import datetime
import os
import re
import shutil
import subprocess
import time

from harness import Server, contains, ctl, equal, free_port, long_tier, run, test, wait_until
from certificates import Authority, SecureServer, openssl
from auth_clients import request
from cluster import Cluster
from diagnosis import diagnose, first_finding

DAY = 86400
METRIC = re.compile(r'^etcdc_tls_certificate_expiry_timestamp_seconds\{kind="(\w+)",.*subject="/CN=(.*)",use="(\w+)"\} (\S+)$', re.M)


def sign(authority, name, days):
    """(certificate, key, second of its expiry)"""
    end = int(time.time() + days * DAY)
    return (*authority.sign_until(name, end), end)


def lasting(name):
    authority = Authority(name)
    openssl(authority.dir, "req", "-x509", "-new", "-key", "ca.key", "-subj", f"/CN={name}", "-days", "400", "-out", "ca.pem")
    return authority


def append(target, *sources):
    with open(target, "a", encoding="utf-8") as out:
        for source in sources:
            with open(source, encoding="utf-8") as text:
                out.write(text.read())


def check(server):
    done = subprocess.run(server.command() + ["--check-config"], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


@test
def the_metric_and_the_warnings_follow_reloads():
    authority = lasting("root")
    own, chain, peer, dialer, old_ca = (sign(authority, name, days) for name, days in
                                        (("own", -1), ("chain", 100), ("peer", 31), ("dialer", 29), ('old "ca"', 50)))
    append(own[0], chain[0], chain[0])
    trusted = os.path.join(authority.dir, "trusted.pem")
    append(trusted, authority.ca, old_ca[0])
    metrics = f"http://127.0.0.1:{free_port()}"
    server = SecureServer(authority, own[:2], flags=[
        "--listen-metrics-urls", metrics, "--peer-cert-file", peer[0], "--peer-key-file", peer[1], "--peer-trusted-ca-file", trusted,
        "--peer-client-cert-file", dialer[0], "--peer-client-key-file", dialer[1]])
    server.peer_url = server.peer_url.replace("http:", "https:")
    server.start(wait=False)

    def dates():
        text = request(metrics, "GET", "/metrics").read().decode()
        return {(use, kind, name): float(value) for kind, name, use, value in METRIC.findall(text)}

    def warned():
        return re.findall(r'a configured certificate (has expired|expires soon).*"subject":"/CN=(\w+)"', server.logged())

    wait_until(lambda: "ready to serve client requests" in server.logged(), "the start with an expired certificate")
    found = dates()
    assert abs(found.pop(("peer", "ca", "root")) - time.time() - 400 * DAY) < 3600
    equal(found, {("client", "certificate", "own"): own[2], ("client", "certificate", "chain"): chain[2],
                  ("peer", "certificate", "peer"): peer[2], ("peer", "certificate", "dialer"): dialer[2],
                  ("peer", "ca", 'old \\"ca\\"'): old_ca[2]})
    equal(warned(), [("expires soon", "dialer"), ("has expired", "own")])
    contains(server.logged(), f"{datetime.datetime.fromtimestamp(own[2], datetime.timezone.utc):%Y-%m-%dT%H:%M:%SZ}")

    renewed = sign(authority, "renewed", 10)
    shutil.copy(renewed[0], own[0])
    shutil.copy(renewed[1], own[1])
    wait_until(lambda: {key: value for key, value in dates().items() if key[0] == "client"} ==
               {("client", "certificate", "renewed"): renewed[2]}, "the new date, without any handshake")
    wait_until(lambda: warned()[2:] == [("expires soon", "renewed")], "the warning of the reload")


@test
def check_config_fails_if_handshakes_would():
    authority = lasting("root")
    good, soon, expired = (sign(authority, name, days) for name, days in (("good", 60), ("soon", 5), ("expired", -1)))
    mixed = os.path.join(authority.dir, "mixed.pem")
    append(mixed, expired[0], authority.ca)
    for shown, trusted, status, text in ((good, authority.ca, 0, None), (soon, authority.ca, 0, "expires soon"),
                                         (expired, authority.ca, 1, "has expired"), (good, mixed, 0, "has expired"),
                                         (good, expired[0], 1, "has expired")):
        code, output = check(SecureServer(authority, shown[:2], flags=["--trusted-ca-file", trusted]))
        equal((code, "The configuration is valid." in output, "certificate has expired" in output or "expires soon" in output),
              (status, status == 0, text is not None), output)
        contains(output, text or "")


def with_peer_tls(name):
    server = Server(name=name)
    server.peer_url = server.peer_url.replace("http:", "https:")
    return server


def files(prefix, pair):
    return [f"--{prefix}cert-file={pair[0]}", f"--{prefix}key-file={pair[1]}"]


@test
def check_config_names_a_missing_usage_only_if_it_is_needed():
    authority, limited = Authority(days=365), Authority(days=365)
    openssl(limited.dir, "req", "-x509", "-key", "ca.key", "-subj", "/CN=limited", "-days", "365", "-out", "ca.pem", "-addext", "extendedKeyUsage=serverAuth")
    server, client, both = (authority.sign(use, use=use) for use in ("serverAuth", "clientAuth", "anyExtendedKeyUsage"))
    issued, alone = limited.sign("issued"), limited.sign("alone")
    append(issued[0], limited.ca)
    append(both[0], limited.ca)  # not its issuer
    verifies = [f"--peer-trusted-ca-file={authority.ca}"]
    for flags, missing in ((files("peer-", server) + verifies, ["clientAuth"]),
                           (files("peer-", server), []),
                           (files("peer-", client) + verifies, ["serverAuth"]),
                           (files("peer-", server) + files("peer-client-", client) + verifies, []),
                           (files("peer-", both) + files("peer-client-", server) + verifies, ["clientAuth"]),
                           (files("peer-", issued) + verifies, ["clientAuth"]),
                           (files("peer-", alone) + [f"--peer-trusted-ca-file={limited.ca}"], ["clientAuth"]),
                           (files("peer-", both) + verifies, []),
                           (["--peer-auto-tls", "--client-cert-auth", f"--trusted-ca-file={limited.ca}"], []),
                           (["--peer-auto-tls", *files("", client)], ["serverAuth"])):
        member = with_peer_tls("m1")
        member.url, member.flags = member.url.replace("http:", "https:"), files("", server) + flags
        code, output = check(member)
        equal((code, re.findall(r"Warning: .* usage (\w+)", output), re.findall(r'"usage":"(\w+)"', output)), (0, missing, missing), f"{flags}: {output}")


@test
def only_a_single_member_works_without_the_usage_for_dialing():
    authority, member = Authority(days=365), with_peer_tls("m1")
    member.flags = [*files("peer-", authority.sign("peer", use="serverAuth")), f"--peer-trusted-ca-file={authority.ca}"]
    equal([one["severity"] for one in diagnose(member.start())["findings"] if one["rule"] == "certificate-usage"], ["info"])
    member.stop()
    equal(check(member)[0], 0)
    member.flags.append(f"--initial-cluster=m1={member.peer_url},m2=https://127.0.0.1:1")
    code, output = check(member)
    equal((code, "could not join" in output), (1, True), output)


@test
def a_follower_that_cannot_dial_forwards_writes_on_the_leaders_stream():
    authority = Authority(days=365)
    flags = [*files("peer-", authority.sign("peer", "IP:127.0.0.1")), f"--peer-trusted-ca-file={authority.ca}"]
    cluster = Cluster(flags=flags, members=[with_peer_tls(f"m{i}") for i in (1, 2, 3)]).start()
    follower = cluster.others(cluster.leader())[0]
    follower.stop()
    follower.flags = [*follower.flags, *files("peer-", authority.sign("mute", "IP:127.0.0.1", use="serverAuth"))]
    follower.start()
    wait_until(lambda: "peer became inactive" in follower.logged(), "a failed dial")
    for _ in range(5):
        time.sleep(0.2)  # for further dials
        ctl(follower, "put", "k", "v")


@test
@long_tier
def diagnose_names_a_missing_usage_before_and_after_a_restart():
    authority = Authority(days=365)
    flags = [*files("peer-", authority.sign("peer", "IP:127.0.0.1")), f"--peer-trusted-ca-file={authority.ca}"]
    cluster = Cluster(flags=flags, members=[with_peer_tls(f"m{i}") for i in (1, 2, 3)]).start()
    leader = cluster.leader()
    restarted = cluster.others(leader)[0]
    authority.sign("peer", "IP:127.0.0.1", use="serverAuth")
    contains(first_finding(leader, "certificate-usage", None)["summary"], "clientAuth")
    restarted.stop()
    restarted.start(wait=False)
    wait_until(lambda: "clients wait until" in restarted.logged(), "the failure to rejoin")
    equal(restarted.metric("etcd_server_has_leader"), 0)
    first_finding(leader, "certificate-usage", None)

    authority.sign("peer", "IP:127.0.0.1")
    restarted.wait_healthy()
    wait_until(lambda: "usage_missing{" not in leader.get("/metrics")[2], "the end of the report")


run()
