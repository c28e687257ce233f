"""--join: a machine without data becomes a member with one line, and again after its data are gone. On hosts of a network
of their own, which find out their addresses, and on loopback; at ours and at Go's etcds."""
import os
import re
import shutil
import signal
import subprocess
import time
from typing import Any

from harness import (BUILD, ETCD, ETCDCTL, ROOT, Server, Skip, contains, ctl, equal, long_tier, official, run, scratch, test,
                     wait_until, which)
from certificates import Authority
from cluster import Load, added, same_state, wait_for_log
from docs_session import Shell, sessions
from netns import Host, Network

VOTER_SECONDS = 90  # a change waits until connections are 5 s old, and the machine may be busy
HOSTS = 4

try:
    NETWORK: Network | None = Network(HOSTS)
except Skip as unavailable:
    NETWORK, WHY = None, str(unavailable)


def network() -> Network:
    if NETWORK is None:
        raise Skip(WHY)
    return NETWORK


def founder(number: int = 0, **options: Any) -> Host:
    return Host(network(), number, name=f"m{number + 1}", **options)


class Joiner(Host):
    """A host that is told nothing but where the cluster is."""

    def __init__(self, number: int, at: Server, flags: tuple[str, ...] = ()) -> None:
        super().__init__(network(), number, name=f"m{number + 1}")
        self.words = [f"--join={at.url}", *flags]

    def command(self) -> list[str]:
        return self.network.inside(self.number) + [ETCD, "--name", self.name, "--data-dir", self.data_dir, *self.words]


class Local(Server):
    """The same on loopback, where ports tell members apart."""

    def __init__(self, name: str, at: Server, flags: tuple[str, ...] = ()) -> None:
        super().__init__(name=name)
        self.words = [f"--join={at.url}", *flags]

    def command(self) -> list[str]:
        return [ETCD, "--name", self.name, "--data-dir", self.data_dir, "--listen-client-urls", self.url, "--listen-peer-urls",
                self.peer_url, *self.words]


def members(server: Server, *flags: str) -> dict[str, list[str]]:
    """name -> id, state, name, peer URL, client URL, is learner"""
    rows = [line.split(", ") for line in ctl(server, "member", "list", *flags)[1].splitlines()]
    return {row[2]: row for row in rows}


def wait_for_voters(server: Server, names: list[str], *flags: str) -> dict[str, list[str]]:
    end = time.monotonic() + VOTER_SECONDS
    while True:
        found = members(server, *flags)
        if sorted(found) == names and all(row[5] == "false" for row in found.values()):
            return found
        assert time.monotonic() < end, found
        time.sleep(0.2)


def ends(member: Server, *sentences: str) -> None:
    """It refuses to start, and says why."""
    member.start(wait=False)
    try:
        equal(member.process.wait(30), 1)
    except subprocess.TimeoutExpired:
        raise AssertionError(member.logged()[-3000:]) from None
    for sentence in sentences:
        contains(member.logged(), sentence)


def stop(*servers: Server) -> None:
    for server in servers:
        server.stop()


def has_the_data(member: Server) -> None:
    """A member refuses reads until it has applied its own promotion."""
    member.wait_healthy()
    wait_until(lambda: member.metric("etcd_server_is_learner") == 0, f"{member.name} is a voter")
    equal(ctl(member, "get", "a", "--print-value-only")[1], "1\n")


def one_becomes_three(first: Server, joiners: list[Any]) -> None:
    ctl(first, "put", "a", "1")
    for member in joiners:
        member.start(wait=False)
    wait_for_voters(first, sorted([first.name, *(member.name for member in joiners)]))
    for member in joiners:
        has_the_data(member)


def joins_again(first: Server, member: Server) -> None:
    """A restart is an ordinary one; without its data the host joins by the same line."""
    before = wait_for_voters(first, sorted(members(first)))
    member.restart(signal.SIGKILL)
    equal(members(first), before)
    member.kill()
    shutil.rmtree(member.data_dir)
    member.start(wait=False)
    end = time.monotonic() + VOTER_SECONDS
    while wait_for_voters(first, sorted(before))[member.name][0] == before[member.name][0]:
        assert time.monotonic() < end, member.logged()[-3000:]
        time.sleep(0.2)
    has_the_data(member)


@test
def a_member_that_joins_by_snapshot_waits_for_no_timeout():
    """Its first entry is usually part of the snapshot. With this election timeout, it would propose another only after 105 s."""
    first = Server(name="m0", flags=["--snapshot-count=8", "--snapshot-catchup-entries=1"]).start()
    for _ in range(8):
        equal(ctl(first, "put", "large", stdin="v" * 1000000)[0], 0)
    wait_until(lambda: "compacted Raft logs" in first.logged(), "the compaction of the log")
    for number in range(1, 4):
        replica = Local(f"m{number}", first, ("--read-replica", "--election-timeout=50000")).start(wait=False)
        wait_until(lambda: "ready to serve client requests" in replica.logged(), "readiness")
        contains(replica.logged(), "applied snapshot")
        replica.stop()
    first.stop()


@test
def one_host_becomes_three_and_an_emptied_one_joins_again() -> None:
    first = founder().start()
    joiners = [Joiner(number, first) for number in (1, 2)]
    one_becomes_three(first, joiners)
    equal(members(first)["m3"][3:5], ["http://10.99.0.3:2380", "http://10.99.0.3:2379"])
    joins_again(first, joiners[1])
    stop(first, *joiners)
    for member in (first, *joiners):  # all at once, as after a power cut: nobody is there to be asked
        member.start(wait=False)
    for member in (first, *joiners):
        member.wait_healthy()
    stop(first, *joiners)


@test
def members_keep_their_address_without_join_and_after_a_restore() -> None:
    first = founder().start()
    second = Joiner(1, first)
    one_becomes_three(first, [second])
    backup = os.path.join(scratch("backup"), "backup.db")
    ctl(first, "snapshot", "save", backup)
    joining, second.words = second.words, []
    second.restart()
    has_the_data(second)
    for member in (second, first):
        member.kill()
        shutil.rmtree(member.data_dir)
        subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", backup, "--name", member.name, "--data-dir", member.data_dir,
                        "--initial-cluster", f"m1={first.peer_url},m2={second.peer_url}", "--initial-advertise-peer-urls",
                        member.peer_url], check=True, capture_output=True)
    ends(second, f"this member's peer URL is {second.peer_url}, but it would listen on localhost only")
    second.words = joining
    first.flags = [f"--join={second.url}"]  # in addition to --initial-cluster
    for member in (first, second):
        member.start(wait=False)
    has_the_data(second)
    equal(members(first)["m2"][3:5], [second.peer_url, second.url])
    for member in (first, second):
        wait_until(lambda member=member: member.metric("etcdc_server_failure_tolerance") ==
                   member.metric("etcd_server_is_leader") - 1, "0 on the leader, and -1 on the follower")
    # Without its disk, the first host must not bootstrap again while the other one is silent.
    stop(second, first)
    shutil.rmtree(first.data_dir)
    logged = len(first.logged())
    first.start(wait=False)
    wait_until(lambda: "--join takes precedence" in first.logged()[logged:], first.logged)
    equal(os.path.exists(os.path.join(first.data_dir, "member/wal")), False)
    first.stop()


@test
def a_joined_member_changes_its_address() -> None:
    first = founder().start()
    second = Joiner(1, first)
    one_becomes_three(first, [second])
    joining = second.words
    # First the old address stays on the host, then it is gone.
    for address, gone in (("10.99.0.102", None), ("10.99.0.103", "10.99.0.102")):
        second.url, second.peer_url = f"http://{address}:2379", f"http://{address}:2380"
        ctl(first, "member", "update", members(first)["m2"][0], f"--peer-urls={second.peer_url}")
        second.stop()
        for change in [("add", f"{address}/32")] + ([("del", f"{gone}/32")] if gone else []):
            subprocess.run([*network().inside(1), "ip", "addr", *change, "dev", "eth0"], check=True)
        for second.words in ([*joining, f"--initial-advertise-peer-urls={second.peer_url}"], joining):
            second.restart()
            has_the_data(second)
            equal(members(second)["m2"][3:5], [second.peer_url, second.url])
    stop(first, second)
    subprocess.run([*network().inside(1), "ip", "addr", "del", "10.99.0.103/32", "dev", "eth0"], check=True)


@test
@long_tier
def members_on_one_machine_join_over_loopback() -> None:
    first = Server(name="m1").start()
    joiners = [Local(name, first) for name in ("m2", "m3")]
    one_becomes_three(first, joiners)
    joins_again(first, joiners[0])
    taken = Local("m4", first)
    taken.peer_url = first.peer_url
    ends(taken, "address already in use")
    other = Local("m4", first, ("--initial-advertise-peer-urls", first.peer_url))
    ends(other, "does not listen at that URL", "etcdctl member remove")
    equal(sorted(members(first)), ["m1", "m2", "m3"])
    stop(first, *joiners)


@test
def tls_and_users() -> None:
    authority = Authority()
    cert, key = authority.sign("server", "IP:127.0.0.1")
    files = ("--cert-file", cert, "--key-file", key, "--trusted-ca-file", authority.ca, "--client-cert-auth",
             "--peer-cert-file", cert, "--peer-key-file", key, "--peer-trusted-ca-file", authority.ca, "--peer-client-cert-auth")
    first = Server(name="m1", flags=files)
    first.url, first.peer_url = first.url.replace("http:", "https:"), first.peer_url.replace("http:", "https:")
    first.start(wait=False)
    flags = ("--cacert", authority.ca, "--cert", cert, "--key", key, "--user", "root:secretpw")
    end = time.monotonic() + 30
    while ctl(first, "put", "a", "1", *flags[:6], check=False)[0] != 0:
        assert time.monotonic() < end, first.logged()[-3000:]
    for words in ("user add root:secretpw", "user grant-role root root", "auth enable"):
        ctl(first, *words.split(), *flags[:6])
    second = Local("m2", first, files)
    second.url, second.peer_url = second.url.replace("http:", "https:"), second.peer_url.replace("http:", "https:")
    ends(second, "--join-user takes a user with the role root")
    bare = Local("m3", first, ("--join-cert", cert, "--join-key", key, "--join-cacert", authority.ca))
    ends(bare, "uses peer TLS: also specify --peer-cert-file")
    second.words += ["--join-user=root"]
    second.env = {"ETCD_JOIN_PASSWORD": "secretpw"}
    second.start(wait=False)
    wait_for_voters(first, ["m1", "m2"], *flags)
    with open(f"/proc/{second.process.pid}/cmdline", encoding="utf-8") as words:
        equal("secretpw" in words.read(), False)
    equal("secretpw" in second.logged(), False)
    stop(second, first)


def joins_go(binary: str) -> None:
    """A lone member of Go's becomes three of ours, and clients that try again notice nothing."""
    first = Server(binary=binary, name="m1").start()
    joiners = [Local(name, first) for name in ("m2", "m3")]
    load = Load([first, *joiners], 3, at=0)
    one_becomes_three(first, joiners)
    joins_again(first, joiners[1])
    first.stop()
    first.binary = ETCD
    first.start()
    wait_for_voters(first, ["m1", "m2", "m3"])
    load.wait_for_writes(2)
    load.stop()
    load.check(first)
    same_state([first, *joiners])
    stop(*joiners, first)


@test
def members_join_go_3_7() -> None:
    joins_go(official("3.7") + "/etcd")


@test
def members_join_go_3_6() -> None:
    joins_go(official("3.6") + "/etcd")


@test
def members_join_go_3_5() -> None:
    joins_go(official("3.5") + "/etcd")


@test
@long_tier
def members_join_go_3_4() -> None:
    joins_go(which("etcd"))


@test
@long_tier
def learners_are_promoted_and_a_dead_voter_is_replaced() -> None:
    flags = ("--auto-promote", "--dead-member-timeout=8s", "--cluster-size=3")
    first = Server(name="m1", flags=flags).start()
    second = added(first, Server(name="m2", flags=flags), "--learner").start(wait=False)
    wait_for_voters(first, ["m1", "m2"])
    third, fourth = (Local(name, first, flags) for name in ("m3", "m4"))
    third.start(wait=False)
    wait_for_voters(first, ["m1", "m2", "m3"])
    third.kill()
    time.sleep(12)
    equal(sorted(members(first)), ["m1", "m2", "m3"])  # nobody is there in its place
    fourth.start(wait=False)
    wait_for_voters(first, ["m1", "m2", "m4"])
    third.start(wait=False)
    equal(third.process.wait(30), 0)
    contains(third.logged(), "the member has been permanently removed from the cluster")
    stop(first, second, fourth)


@test
def addresses_that_others_cannot_reach_are_refused() -> None:
    first = founder().start()
    ends(Joiner(1, first, ("--initial-advertise-peer-urls=http://127.0.0.1:2380",)),
         "--initial-advertise-peer-urls http://127.0.0.1:2380 is a local-only address", "specify http://10.99.0.2:2380")
    ends(Joiner(1, first, ("--listen-client-urls=http://127.0.0.1:2379",)),
         "--listen-client-urls http://127.0.0.1:2379 is a local-only address", "specify http://10.99.0.2:2379")
    equal(sorted(members(first)), ["m1"])
    replaced = Joiner(1, first, ("--initial-advertise-peer-urls=http://localhost:2380", "--listen-peer-urls=http://0.0.0.0:2380"))
    replaced.start(wait=False)
    equal(wait_for_voters(first, ["m1", "m2"])["m2"][3], "http://10.99.0.2:2380")
    stop(replaced, first)


@test
def a_member_that_only_its_own_host_reaches_is_named() -> None:
    first = founder()
    first.peer_url = "http://127.0.0.1:2380"
    first.start()
    ends(Joiner(1, first), "an existing member has a loopback peer URL", "http://127.0.0.1:2380", "etcdctl member update")
    first.stop()


@test
def clusters_of_one_that_were_meant_as_one_are_noticed() -> None:
    servers = [Server(name=name).start() for name in ("m1", "m2")]
    both = ",".join(server.url for server in servers)
    for words in ("endpoint health", "endpoint status"):
        done = subprocess.run([ETCDCTL, f"--endpoints={both}", *words.split()], capture_output=True, text=True, check=True)
        contains(done.stderr, "different clusters")
        equal("different clusters" in done.stdout, False)
    servers[0].flags = ["--initial-cluster", ",".join(f"{server.name}={server.peer_url}" for server in servers)]
    servers[0].restart()
    wait_for_log(servers[0], "runs as a single-member")
    equal("runs as a single-member" in servers[1].logged(), False)
    stop(*servers)


class Machine(Shell):
    """A host of docs/operations/membership.md, which has a name of its own, too."""

    def __init__(self, number: int, ids: dict[str, str]) -> None:
        super().__init__(scratch("machine"))
        self.name, self.number, self.ids = f"m{number + 1}", number, ids
        with open(self.state, "w", encoding="utf-8") as file:
            file.write(f"export PATH='{BUILD}':$PATH\n")

    def start(self, command: str, stdout: Any) -> Any:
        script = f'hostname {self.name}; . "{self.state}"; set -a\n{command}\nexport -p >"{self.state}"'
        return subprocess.Popen([*network().inside(self.number), "unshare", "--uts", "bash", "-c", script], cwd=self.folder,
                                stdin=subprocess.PIPE, stdout=stdout, stderr=subprocess.STDOUT, start_new_session=True)

    def serve(self, command: str) -> None:
        with open(os.path.join(self.folder, "server.log"), "ab") as log:
            self.server = self.start(f"exec {command}", log)


@test
def what_the_page_says_about_one_that_becomes_three() -> None:
    """Commands of docs/operations/membership.md with a machine's name in front of the prompt."""
    ids: dict[str, str] = {}
    machines = {f"m{number + 1}": Machine(number, ids) for number in range(min(HOSTS, len(network().hosts)))}
    with open(os.path.join(ROOT, "docs/operations/membership.md"), encoding="utf-8") as page:
        typed = [session for session in sessions(page.read()) if session[0]]
    equal(len(typed) > 4, True)
    for name, command, lines in typed:
        command, lines = command.replace("10.0.0.", "10.99.0."), [line.replace("10.0.0.", "10.99.0.") for line in lines]
        end = time.monotonic() + VOTER_SECONDS
        while True:
            try:
                machines[name].type(command, lines)
                break
            except AssertionError:
                if time.monotonic() > end or re.match(r"etcd\b", command):
                    raise
                time.sleep(1)
    for machine in machines.values():
        machine.stop()


run()
