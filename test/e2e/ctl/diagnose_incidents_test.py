"""Incidents that only the members' own evidence explains, staged on a real network. diagnosis_test.c checks the same rules on
samples, so these run only in the long tier, with and without TLS and passwords."""
import contextlib
import functools
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

from harness import ETCD, Server, contains, ctl, free_port, run, wait_until
from certificates import Authority
from cluster import Cluster, Load
from deployment import NAMES, Deployment, authority, both_ways, certificate, reach_securely
from diagnosis import add_user, first_finding, host_fault, sick_cluster
from netns import Host, Network
from pbtiny import open_channel
from slowfs import Disk, slow_disk


@functools.cache
def network() -> Network:
    return Network(3)


def hosts() -> list[Server]:
    return [Host(network(), i, name=f"m{i + 1}") for i in range(3)]


@contextlib.contextmanager
def running(cluster: Cluster) -> Iterator[list[Server]]:
    """Yields the members, with the leader first."""
    try:
        leader = cluster.start().leader()
        yield [leader, *cluster.others(leader)]
    finally:
        cluster.kill()
        network().heal()


@contextlib.contextmanager
def repeating(action: Callable[[], object]) -> Iterator[None]:
    is_over = threading.Event()

    def repeat() -> None:
        while not is_over.wait(0.01):
            action()
    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def expect(at: Server, rule: str, member: Server | None, words: str, *flags: str) -> None:
    finding = first_finding(at, rule, member and member.name, "--duration=5s", *flags)
    text = f"{finding['member']}: {finding['summary']}: {finding['evidence']}"
    print("#", text, flush=True)
    contains(text, words)


@both_ways()
def packet_loss_and_a_one_way_partition() -> None:
    with running(sick_cluster(members=hosts())) as (leader, victim, other):
        for peer in (leader, other):
            network().lose(peer.number, victim.number, 10)
        expect(other, "peer-link-lossy", None, "packet loss")
        for peer in (leader, other):
            network().lose(peer.number, victim.number)
        expect(other, "peer-link-down", victim, "partition")


@both_ways()
def a_firewalled_peer_port() -> None:
    with running(sick_cluster(members=hosts())) as (leader, other, _):
        subprocess.run([*network().inside(leader.number), "nft", "add rule ip links input tcp dport 2380 drop"], check=True)
        expect(other, "peer-link-down", leader, "firewall")


def certify(member: Server, files: tuple[str, str]) -> None:
    member.flags += [f"--peer-cert-file={files[0]}", f"--peer-key-file={files[1]}", f"--peer-trusted-ca-file={authority().ca}"]


def with_peer_tls() -> Deployment:
    members = hosts()
    for member in members:
        member.peer_url = member.peer_url.replace("http:", "https:")
    cluster = sick_cluster(members=members)
    for member in members:
        certify(member, certificate())
    return cluster


@both_ways()
def peer_certificates_of_another_ca() -> None:
    wrong = Authority("Other CA", days=365).sign("member", NAMES)
    with running(with_peer_tls()) as (leader, victim, other):
        victim.stop()  # After a kill, it might not know that it has published itself, and would serve no clients.
        certify(victim, wrong)
        victim.start(wait=False)
        expect(leader, "peer-link-down", victim, "unknown authority")
        other.stop()
        certify(other, wrong)
        other.start(wait=False)
        wait_until(lambda: leader.metric("etcd_server_has_leader") == 0, "the loss of the leader")
        expect(leader, "peer-link-down", None, "unknown authority", f"--data-dir={leader.data_dir}")


@both_ways()
def a_firewall_between_all_members() -> None:
    cluster = sick_cluster(members=hosts())
    with running(cluster) as members:
        for member in members:
            subprocess.run([*network().inside(member.number), "nft", "add rule ip links input tcp dport 2380 drop"], check=True)
        wait_until(lambda: not any(member.metric("etcd_server_has_leader") for member in members), "the loss of the leader")
        expect(members[0], "peer-link-down", None, "no connection", f"--endpoints={cluster.endpoints}")
        expect(members[0], "peer-link-down", None, "firewall", f"--data-dir={members[0].data_dir}")


@both_ways()
def a_frozen_member() -> None:
    with running(sick_cluster(members=hosts())) as (leader, victim, _):
        victim.pause()
        time.sleep(12)  # Its peers have given up their streams by then, and a new connection too.
        expect(leader, "member-down", victim, "frozen")


@both_ways()
def cpu_starvation_and_a_crash_loop() -> None:
    with running(sick_cluster(members=hosts())) as (leader, victim, _):
        def throttle() -> None:
            victim.pause()
            time.sleep(0.3)
            victim.process.send_signal(signal.SIGCONT)
        with repeating(throttle):
            expect(leader, "cpu-starved", victim, "could not run")
        for _ in range(3):
            victim.kill()
            time.sleep(0.3)  # A service manager waits too.
            victim.start()
        expect(leader, "member-restarts", victim, "3 restarts")


@both_ways()
def a_slow_disk_behind_a_load_balancer() -> None:
    cluster = sick_cluster(members=hosts())
    for member in cluster.members:
        member.flags.append(f"--advertise-client-urls={member.url.partition(':')[0]}://127.0.0.1:{free_port()}")
    balancer = reach_securely(Server())
    command = [ETCD, "gateway", "start", f"--endpoints={cluster.endpoints}", f"--listen-addr=127.0.0.1:{balancer.port}"]
    with running(cluster) as members, subprocess.Popen(command, stderr=subprocess.DEVNULL) as gateway:
        load = Load(members[:1], writers=1)
        try:
            wait_until(lambda: ctl(balancer, "get", "key", check=False)[0] == 0, "the gateway")
            with host_fault(members[1], "slow-disk"):
                expect(balancer, "slow-disk", members[1], "WAL fsyncs")
        finally:
            load.stop()
            gateway.terminate()


@both_ways()
def fsyncs_of_55_ms() -> None:
    cluster = Deployment(hosts()[:1])
    with slow_disk(Disk(fsync_ms=55, bytes_per_second=1e9, read_ms=0)) as directory:
        cluster.members[0].data_dir = os.path.join(directory, "data")
        with running(cluster) as (server,), repeating(lambda: ctl(server, "put", "key", "value")):
            expect(server, "slow-disk", server, "WAL fsyncs")


@both_ways()
def a_client_with_a_stale_password() -> None:
    with running(sick_cluster(flags=["--bcrypt-cost=4"], members=hosts()[:1])) as (server,):
        add_user(server, "app:new")
        with repeating(lambda: ctl(server, "--user=app:old", "get", "key", check=False)):
            expect(server, "member-warnings", server, "user: app", "--user=root:r")


@both_ways()
def a_cluster_whose_members_have_different_tokens() -> None:
    members = sick_cluster().members
    urls = [f"http://127.0.0.1:{free_port()}" for _ in members]
    try:
        for member, url in zip(members, urls, strict=True):
            member.flags += [f"--initial-cluster-token={member.name}", f"--listen-metrics-urls={url}"]
            member.start(wait=False)
        expect(members[0], "cluster-unreachable", None, "cluster ID mismatch", f"--metrics-urls={','.join(urls)}")
    finally:
        for member in members:
            member.kill()


@both_ways()
def a_client_without_a_free_stream() -> None:
    with running(sick_cluster(flags=["--max-concurrent-streams=8"], members=hosts()[:1])) as (server,), \
            open_channel(server) as channel:
        calls = [channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([b"\x0a\x03\x0a\x01k"])) for _ in range(9)]
        expect(server, "client-errors", server, "--max-concurrent-streams is 8")
        assert not any(call.done() for call in calls)


run()
