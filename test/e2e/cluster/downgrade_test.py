"""Downgrades: the answers of an official etcd 3.7, and what a cluster has to do so that members of the
minor version below may take over."""
import re
import time
import urllib.request

from harness import ETCD, Server, contains, ctl, equal, in_this_tier, official, run, test, wait_until, which
from cluster import Cluster, Load, same_state

COMMANDS = [
    "validate 3.6", "validate 3.6.0", "validate 3.6.7", "validate 3.6.0-rc1", "validate 3.7", "validate 3.4",
    "validate 3.8", "validate x", "validate 3", "validate v3.6", "validate", "validate 3.6 3.4", "validate 3.6 -w json",
    "validate 3.6 -w fields", "validate 3.6 -w table", "cancel", "cancel 3.6", "enable", "enable 3.4", "enable 3.6",
]
# Once the cluster has gone down, which takes an official one up to 4 s.
LATER = ["validate 3.6", "enable 3.6", "validate 3.4", "enable 3.4", "cancel"]


def comes(what, wanted, seconds=60):
    """Waits until what() has `wanted` in it."""
    end = time.monotonic() + seconds
    while wanted not in (got := what()):
        if time.monotonic() > end:
            raise AssertionError(f"{wanted!r} is not in: {got[-2000:]!r}")
        time.sleep(0.05)


def until_logged(server, line, times):
    wait_until(lambda: server.logged().count(line) >= times, lambda: f"{line!r} is not in its log {times} times:\n{server.logged()[-2000:]}")


def cluster_version(server):
    return server.get("/version")[2]


def answer(server, line):
    """Status, output without ids, and the error."""
    code, out, errors = ctl(server, "downgrade", *line.split(), check=False)
    return code, re.sub(r'"header":{[^}]*}', "", out), re.findall("^Error: .*", errors, re.MULTILINE)


@test
def answers_are_those_of_an_official_etcd():
    told = []
    for binary in (official("3.7") + "/etcd", None):
        server = Server(binary=binary).start()
        comes(lambda: cluster_version(server), '"etcdcluster":"3.7.0"')
        answers = [answer(server, line) for line in COMMANDS]
        comes(lambda: cluster_version(server), '"etcdcluster":"3.6.0"')
        comes(server.logged, "The server is ready to downgrade")
        comes(lambda: cluster_version(server), '"storage":"3.6.0"')
        status = ctl(server, "endpoint", "status", "-w", "json")[1]
        contains(status, '"storageVersion":"3.6.0"')
        contains(status, '"downgradeInfo":{"enabled":true,"targetVersion":"3.6.0"}')
        contains(urllib.request.urlopen(server.peer_url + "/downgrade/enabled").read().decode(), "true")
        contains(server.get("/metrics")[2], 'etcd_cluster_version{cluster_version="3.7"} 0\n')
        contains(server.get("/metrics")[2], 'etcd_cluster_version{cluster_version="3.6"} 1\n')
        server.restart()
        contains(ctl(server, "endpoint", "status")[1], ", 3.6.0, true\n")
        answers += [answer(server, line) for line in LATER]
        comes(lambda: cluster_version(server), '"etcdcluster":"3.7.0"')
        contains(ctl(server, "endpoint", "status")[1], ", , false\n")
        logged = server.logged()
        for line in ("setting up initial cluster version using v3 API", "set initial cluster version",
                     "updated cluster version", "reject downgrade request", "failed to cancel downgrade"):
            contains(logged, line)
        told.append(answers)
        server.stop()
    for line, theirs, ours in zip(COMMANDS + LATER, *told):
        equal(ours, theirs, line)


@test
def members_of_3_5_take_over_one_by_one():
    older = official("3.5") + "/etcd"
    cluster = Cluster().start()
    for member in cluster.members:
        comes(lambda server=member: cluster_version(server), '"etcdcluster":"3.7.0"')
    load = Load(cluster.members, writers=2)
    contains(cluster.ctl("downgrade", "enable", "3.5")[1], "success, cluster version 3.7")
    for member in cluster.members:
        comes(member.logged, "The server is ready to downgrade")
    for member in cluster.members:
        member.stop()
        member.binary = older
        member.start()
    comes(lambda: "".join(member.logged() for member in cluster.members), "the cluster has been downgraded")
    load.stop()
    same_state(cluster.members)
    for member in cluster.members:
        load.check(member)
        comes(lambda server=member: cluster_version(server), '"etcdcluster":"3.5.0"')
    cluster.stop()


@test
def a_cluster_with_a_member_of_the_version_below_says_that_version():
    cluster = Cluster().start()
    for member in cluster.members:
        comes(lambda server=member: cluster_version(server), '"etcdcluster":"3.7.0"')
    cluster.ctl("downgrade", "enable", "3.6.0")
    for member in cluster.members:
        comes(lambda server=member: cluster_version(server), '"etcdcluster":"3.6.0"')
        comes(member.logged, "The server is ready to downgrade")
    first = cluster.members[0]
    first.stop()
    first.binary = official("3.6") + "/etcd"
    first.start()
    comes(lambda: cluster_version(first), '"etcdcluster":"3.6.0"')
    for member in cluster.members:
        equal(cluster_version(member).count('"etcdcluster":"3.6.0"'), 1)
        contains(member.get("/metrics")[2], 'etcd_cluster_version{cluster_version="3.6"} 1\n')
    for member in cluster.members[1:]:
        equal('"to":"3.4"' in member.logged() or '"cluster-version":"3.4"' in member.logged(), False)
    cluster.ctl("put", "a", "1")

    # Without it the way back to 3.4 is open again.
    first.stop()
    saved = [member.logged().count("saved snapshot to disk") for member in cluster.members]
    first.binary = ETCD
    first.start()
    for member, before in zip(cluster.members, saved):
        until_logged(member, "saved snapshot to disk", before + 1)
    cluster.ctl("downgrade", "cancel")
    for member, before in zip(cluster.members, saved):
        until_logged(member, "saved snapshot to disk", before + 2)
    cluster.stop()
    for member in cluster.members:
        member.binary = which("etcd")
    cluster.start()
    equal(ctl(first, "get", "a")[1], "a\n1\n")
    contains(cluster_version(first), '"etcdserver":"3.4.')
    cluster.stop()


@test
def any_etcd_from_3_4_on_takes_over_what_a_newer_one_has_left_to_ours():
    for newer in in_this_tier("3.7", "3.5"):
        server = Server(binary=official(newer) + "/etcd").start()
        comes(lambda server=server: cluster_version(server), f'"etcdcluster":"{newer}.0"')
        ctl(server, "put", "a", "1")
        ctl(server, "lease", "grant", "1000")
        server.stop()
        server.binary = ETCD
        server.start()
        until_logged(server, "now records version 3.4", 1)
        comes(lambda server=server: cluster_version(server), '"etcdcluster":"3.7.0"')
        server.stop()
        for binary in (which("etcd"), *(official(version) + "/etcd" for version in in_this_tier("3.5", "3.7"))):
            server.binary = binary
            server.start()
            equal(ctl(server, "get", "a")[1], "a\n1\n")
            server.stop()


@test
def a_new_member_of_3_5_joins():
    first = Server(name="first").start()
    second = Server(binary=official("3.5") + "/etcd", name="second")
    ctl(first, "put", "a", "1")
    ctl(first, "downgrade", "enable", "3.5")
    comes(lambda: cluster_version(first), '"etcdcluster":"3.5.0"')  # or the older member refuses to join
    ctl(first, "member", "add", "second", "--learner", "--peer-urls", second.peer_url)
    second.flags = ["--initial-cluster", f"first={first.peer_url},second={second.peer_url}",
                    "--initial-cluster-state", "existing"]
    second.start(wait=False)
    comes(lambda: ctl(second, "get", "a", "--consistency=s", check=False)[1], "a\n1\n")
    second.stop()
    first.stop()


@test
def a_directory_of_an_etcd_goes_to_the_version_below_through_ours():
    for newer, older in (("3.7", "3.6"), ("3.6", "3.5")):
        server = Server(binary=official(newer) + "/etcd").start()
        comes(lambda server=server: cluster_version(server), f'"etcdcluster":"{newer}.0"')
        ctl(server, "put", "a", "1")
        server.stop()
        server.binary = Server().binary
        server.start()
        ctl(server, "downgrade", "enable", older)
        comes(server.logged, "The server is ready to downgrade")
        server.stop()
        server.binary = official(older) + "/etcd"
        server.start()
        equal(ctl(server, "get", "a")[1], "a\n1\n")
        server.stop()


run()
