"""Members find each other by the addresses that people give them: by name, by address, or not at all after the first
start."""
import http.server
import json
import os
import re
import subprocess
import threading
import time

from harness import ETCD, Server, contains, ctl, equal, if_official, long_tier, official, run, scratch, test
from certificates import Authority
from cluster import Cluster, added, same_state, wait_for_log
from nameserver import DOMAIN, POINTERS, enter, name_hosts

enter()
LAX = "--strict-reconfig-check=false"


class Given(Server):
    """`own` is what it is told of its own peer URL, `shown` what --initial-cluster has; None: the flag is not given."""

    def __init__(self, name: str, binary: str | None = None, flags: tuple[str, ...] = ()) -> None:
        super().__init__(name=name, binary=binary, flags=flags)
        self.own: str | None = self.peer_url
        self.extra = list(flags)

    def command(self) -> list[str]:
        words = super().command()
        at = words.index("--initial-advertise-peer-urls")
        return words[:at] + ([] if self.own is None else ["--initial-advertise-peer-urls", self.own]) + words[at + 2:]


def grown(binary: str | None) -> Cluster:
    """Three that were restarted without --initial-advertise-peer-urls, as that is for the first start."""
    cluster = Cluster(members=[Given(f"m{i}", binary) for i in range(3)], flags=[LAX]).start()
    for member in cluster.members:
        member.stop()
        member.own = None
    return cluster.start()


def joins(cluster: Cluster, binary: str | None) -> None:
    """A fourth, which is told nothing about its own URL either, follows and is followed."""
    joined = added(cluster.members[0], Given("new", binary, flags=(LAX,)))
    joined.own = None
    joined.start()
    ctl(joined, "put", "joined", "yes")
    same_state([*cluster.members, joined])
    cluster.members.append(joined)
    cluster.stop()


@test
def a_member_joins_others_that_no_longer_say_where_they_are():
    joins(grown(None), None)


@test
def ours_joins_members_of_3_7_that_no_longer_say_where_they_are():
    joins(grown(official("3.7") + "/etcd"), None)


@test
@long_tier
def a_member_of_3_7_joins_ours_that_no_longer_say_where_they_are():
    joins(grown(None), official("3.7") + "/etcd")


@test
@long_tier
def a_member_killed_while_it_joins_goes_on():
    """It has a log by then, so that it does not ask for the list of members any more."""
    cluster = grown(official("3.7") + "/etcd")
    joined = added(cluster.members[0], Given("new", flags=(LAX,)))
    for member in cluster.members:
        member.process.send_signal(19)  # SIGSTOP: nothing comes
    cluster.members[0].process.send_signal(18)  # but the list of members
    joined.start(wait=False)
    wait_for_log(joined, "starting local member")
    joined.kill()
    for member in cluster.members:
        member.process.send_signal(18)
    joined.start()
    same_state([*cluster.members, joined])
    cluster.stop()
    joined.stop()


def puts_again(member: Server) -> None:
    """Go's members drop proposals while they elect, and say so after 7 s."""
    end = time.monotonic() + 60
    while ctl(member, "put", "met", "yes", check=False)[0] != 0:
        assert time.monotonic() < end, member.logged()[-3000:]


@test
def a_member_that_was_away_finds_others_that_it_has_never_met():
    """All whom it knows are replaced meanwhile, and the new ones do not say where they are."""
    go = official("3.7") + "/etcd"
    cluster = Cluster(members=[Given("away"), Given("old1"), Given("old2")], flags=[LAX]).start()
    away, *old = cluster.members
    while "not_decided" in away.get("/version")[2]:  # none joins without a version of the cluster
        time.sleep(0.1)
    away.stop()
    running = old
    for i, leaving in enumerate(old):
        new = added(running[0], Given(f"new{i}", go, flags=(LAX,)))
        new.own = None
        new.start()
        running = [one for one in running if one is not leaving] + [new]
        listed = [line.split(", ") for line in ctl(new, "member", "list")[1].splitlines()]
        leaving.process.expect_exit(0)  # it may learn of its removal before it is stopped
        ctl(new, "member", "remove", next(row[0] for row in listed if row[2] == leaving.name))
        leaving.stop()
        puts_again(running[0])
    away.start()
    same_state([away, *running])
    for member in [away, *running]:
        member.stop()


def moves_and_grows(binary: str | None, restarts: bool) -> None:
    """A lone member that began with default URLs is given a real one, and a second joins it."""
    first = Given("first", binary, flags=(LAX,))
    first.flags += ["--initial-cluster", "first=http://localhost:2380"]
    first.own = None
    first.start()
    number = ctl(first, "member", "list")[1].split(",")[0]
    ctl(first, "member", "update", number, "--peer-urls", first.peer_url)
    if restarts:
        first.restart()
    second = added(first, Given("second", flags=(LAX,))).start()
    ctl(second, "put", "two", "suffice")
    same_state([first, second])
    first.stop()
    second.stop()


@test
def a_lone_member_with_default_urls_moves_and_gets_company():
    for restarts in (False, True):
        moves_and_grows(None, restarts)
        moves_and_grows(official("3.7") + "/etcd", restarts)


def spellings(port: int) -> list[tuple[str, str]]:
    """(own URL, URL in --initial-cluster) of one place."""
    hosts = [("127.0.0.1", f"m.{DOMAIN}"), (f"m.{DOMAIN}", "127.0.0.1"), ("m", f"m.{DOMAIN}"), ("[::1]", "[0::1]")]
    return [(f"http://{own}:{port}", f"http://{shown}:{port}") for own, shown in hosts]


@test
def names_and_addresses_of_one_place_are_the_same_at_the_first_start():
    for binary in (*if_official("3.7"), None):
        for own, shown in spellings(0):
            server = Given("m", binary)
            server.own = own.replace(":0", f":{server.peer_port}")
            server.flags += ["--initial-cluster", "m=" + re.sub(":0$", f":{server.peer_port}", shown),
                             "--listen-peer-urls", f"http://127.0.0.1:{server.peer_port}"]
            server.start()
            contains(ctl(server, "member", "list")[1], shown.rpartition(":")[0])
            server.stop()


@test
def another_place_is_refused_at_the_first_start():
    for binary in (*if_official("3.7"), None):
        server = Given("m", binary)
        server.own = f"http://127.0.0.2:{server.peer_port}"
        server.flags += ["--initial-cluster", f"m=http://m.{DOMAIN}:{server.peer_port}"]
        server.start(wait=False)
        equal(server.process.wait(30), 1)
        contains(server.logged(), "--initial-cluster has m=http://m.")
        contains(server.logged(), "but missing from --initial-advertise-peer-urls=http://127.0.0.2:")


@test
def members_are_joined_by_other_names_than_theirs():
    for binaries in ((None, None), (official("3.7") + "/etcd", None), (None, official("3.7") + "/etcd")):
        first, second = (Given(f"m{i}", binary, flags=(LAX,)) for i, binary in enumerate(binaries))
        first.start()
        added(first, second)
        at = second.flags.index("--initial-cluster") + 1
        second.flags[at] = second.flags[at].replace("127.0.0.1", f"m.{DOMAIN}")
        second.start()
        ctl(second, "put", "by", "name")
        same_state([first, second])
        first.stop()
        second.stop()


@test
def a_snapshot_is_restored_under_another_spelling():
    server = Server().start()
    ctl(server, "put", "kept", "yes")
    snapshot = os.path.join(scratch("snapshot"), "db")
    ctl(server, "snapshot", "save", snapshot)
    server.stop()
    for binary in (*if_official("3.7", "etcdutl"), os.path.join(os.path.dirname(ETCD), "etcdutl")):
        for own, shown in spellings(2380):
            folder = os.path.join(scratch("restored"), "data")
            said = subprocess.run([binary, "snapshot", "restore", snapshot, "--data-dir", folder, "--name", "m",
                                   "--initial-cluster", f"m={shown}", "--initial-advertise-peer-urls", own],
                                  capture_output=True, text=True, timeout=60, check=False)
            equal(said.returncode, 0, (binary, own, shown, said.stderr[-2000:]))


@test
def who_joins_without_its_own_name_is_told_so():
    first = Server(name="first").start()
    said = []
    for binary in (official("3.7") + "/etcd", None):
        lost = Server(name="lost", binary=binary, flags=["--initial-cluster", f"first={first.peer_url}",
                                                         "--initial-cluster-state", "existing"]).start(wait=False)
        equal(lost.process.wait(30), 1)
        said.append([json.loads(line)["error"] for line in lost.logged().splitlines() if "discovery failed" in line])
    equal(said[0], ["couldn't find local name \"lost\" in the initial cluster configuration"])
    equal(said[1], said[0])
    first.stop()


def refusal(version: str, *flags: str) -> str:
    """What a member says that is to join, as a learner, a cluster of such a version."""
    joiner = Server(name="new", flags=flags)
    members: list[dict[str, object]] = [{"id": 2, "peerURLs": [joiner.peer_url], "isLearner": True}]

    class Member(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:  # pylint: disable=invalid-name
            body = json.dumps(members if self.path == "/members" else {"etcdcluster": version}).encode()
            self.send_response(200)
            self.send_header("X-Etcd-Cluster-ID", "cafe")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:  # pylint: disable=redefined-builtin
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Member) as there:
        threading.Thread(target=there.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{there.server_port}"
        members.append({"id": 1, "name": "old", "peerURLs": [url]})
        joiner.flags += ["--initial-cluster", f"old={url},new={joiner.peer_url}", "--initial-cluster-state", "existing"]
        joiner.start(wait=False)
        assert joiner.process is not None
        equal(joiner.process.wait(20), 1)
        there.shutdown()
    return str(json.loads(joiner.logged().splitlines()[-1])["error"])


@test
def a_newer_cluster_and_one_with_too_many_learners_are_not_joined():
    equal(refusal("3.8.0"), "incompatible with current running cluster")
    equal(refusal("3.7.0", "--max-learners", "0"), "membership: too many learner members in cluster")


@test
def a_member_that_answers_has_its_own_client_urls():
    cluster = Cluster()
    for member in cluster.members:
        member.start(wait=False)
    for member in cluster.members:
        listed = json.loads(ctl(member, "member", "list", "-w", "json")[1])["members"]
        equal([one.get("clientURLs") for one in listed if one.get("name") == member.name], [[member.url]])
    cluster.stop()


def secure(binaries: tuple[str | None, ...]) -> Cluster:
    """Members whose certificates are for names below DOMAIN, and who connect from an address."""
    authority = Authority()
    shown = authority.sign("server", f"DNS:*.{DOMAIN}")
    members = [Given(f"m{i}", binary) for i, binary in enumerate(binaries)]
    for i, member in enumerate(members):
        member.peer_url = member.own = f"https://m{i}.{DOMAIN}:{member.peer_port}"
    cluster = Cluster(members=members, flags=["--peer-cert-file", shown[0], "--peer-key-file", shown[1],
                                              "--peer-trusted-ca-file", authority.ca, "--peer-client-cert-auth"])
    for member in members:
        member.flags += ["--listen-peer-urls", f"https://127.0.0.1:{member.peer_port}"]
    return cluster


@test
def a_certificate_for_any_name_of_an_address_is_good():
    go = official("3.7") + "/etcd"
    others = ["a.elsewhere.test", "b.elsewhere.test", f"c.{DOMAIN}"]
    for lines, names in (([f"127.0.0.1 {' '.join(others)}"], []), ([f"127.0.0.1 {one}" for one in others], []), ([], others)):
        name_hosts(*lines)
        POINTERS["127.0.0.1"] = names
        cluster = secure((go, None)).start()
        ctl(cluster.members[1], "put", "by", "any name")
        same_state(cluster.members)
        cluster.stop()
    POINTERS["127.0.0.1"] = others[:2]
    cluster = secure((None, None))
    for member in cluster.members:
        member.start(wait=False)
    wait_for_log(cluster.members[0], "names in its certificate")
    cluster.stop()


run()
