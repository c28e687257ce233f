"""Members are added, promoted, replaced and removed while the cluster runs; one that was away for long gets
the leader's database."""
import json
import os
import re
import shutil
import subprocess
import threading
import time

from harness import (BUILD, RECENT, STOP_SECONDS, Server, contains, ctl, equal, free_port, long_tier, official, run, test,
                     wait_until)
from cluster import Cluster, Load, added, same_state, status, wait_for_log
from pbtiny import Client, put_request
from peer_gate import PeerGate
from watchlib import Stream

NOBODY = f"http://127.0.0.1:{free_port()}"  # where no member ever answers
SHORT_LOG = ["--snapshot-count", "10", "--snapshot-catchup-entries", "5"]
LAX = "--strict-reconfig-check=false"  # else a change waits until new connections are 5 s old


def refused(server, *args):
    """What etcdctl says when the cluster does not want it."""
    code, out, err = ctl(server, *args, check=False)
    equal((code, out), (1, ""), f"{args} {err}")
    return err.splitlines()[-1].removeprefix("Error: ")


def member_id(server):
    return f"{status(server)['id']:x}"


def grown(flags=()):
    """Three members, of which the first was alone."""
    cluster = Cluster()
    for member in cluster.members:
        member.flags = list(flags)
    first, *others = cluster.members
    first.start()
    for member in others:
        added(first, member).start()
    return cluster


def ended(server):
    """Its status, when it ends by itself."""
    return server.process.wait(STOP_SECONDS)


@test
def a_peer_url_can_be_added_again_within_a_second_of_its_removal():
    server, ids = Server().start(), set()
    for _ in range(5):
        added_id = re.search(r"^Member +(\w+) added", ctl(server, "member", "add", "m", "--learner", "--peer-urls", NOBODY)[1], re.M)[1]
        ctl(server, "member", "remove", added_id)
        ids.add(added_id)
    equal(len(ids), 5)
    server.stop()


@test
def a_lone_member_grows_to_three():
    cluster = grown()
    load = Load(cluster.members, writers=3)
    listed = [line.split(", ") for line in ctl(cluster.members[2], "member", "list")[1].splitlines()]
    equal(sorted((row[1], row[2], row[5]) for row in listed), [("started", f"m{i}", "false") for i in (1, 2, 3)])
    cluster.members[0].kill()
    ctl(cluster.members[1], "put", "two", "suffice")
    cluster.members[0].start()
    load.stop()
    load.check(cluster.members[0])
    same_state(cluster.members)


@test
def a_learner_is_promoted_through_a_follower():
    cluster = grown([LAX])
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    learner = added(follower, Server(name="learner", flags=[LAX]), "--learner")
    number = next(line.split(",")[0] for line in ctl(leader, "member", "list")[1].splitlines() if "unstarted" in line)
    equal(refused(follower, "member", "promote", number),
          "etcdserver: can only promote a learner member which is in sync with leader")
    equal(refused(follower, "member", "add", "other", "--learner", "--peer-urls", NOBODY),
          "etcdserver: too many learner members in cluster")
    learner.start(wait=False)
    ctl(leader, "put", "a", "1")
    wait_until(lambda: ctl(learner, "get", "a", "--consistency=s", check=False)[1] == "a\n1\n", lambda: learner.logged()[-3000:])
    for args in (["get", "a"], ["put", "a", "2"], ["del", "a"], ["member", "list"]):
        equal(refused(learner, *args), "etcdserver: rpc not supported for learner", args)
    ctl(learner, "endpoint", "status")
    contains(ctl(learner, "defrag")[1], "Finished defragmenting")  # or it would raise NOSPACE again after a repair
    contains(ctl(follower, "member", "promote", number)[1], f"Member {number:>16} promoted in cluster ")
    equal(refused(follower, "member", "promote", number), "etcdserver: can only promote a learner member")
    promoted = status(leader)["applied"]
    wait_until(lambda: status(learner)["applied"] >= promoted, "the learner applies its promotion")
    learner.wait_healthy()
    ctl(learner, "put", "a", "2")
    same_state(cluster.members + [learner])


@test
def changes_that_would_cost_the_quorum_are_refused():
    cluster = Cluster().start()
    leader = cluster.leader()
    end = time.monotonic() + 60
    while (why := refused(leader, "member", "add", "x", "--peer-urls", leader.peer_url)) != \
            "etcdserver: Peer URLs already exists":
        equal(why, "etcdserver: unhealthy cluster")  # while connections are young
        assert time.monotonic() < end
        time.sleep(0.2)
    for args in (["remove", "12"], ["promote", "12"], ["update", "12", "--peer-urls", NOBODY]):
        equal(refused(leader, "member", *args), "etcdserver: member not found", args)
    down, other = cluster.others(leader)
    numbers = {member: member_id(member) for member in cluster.members}
    down.kill()
    equal(refused(leader, "member", "add", "x", "--peer-urls", NOBODY), "etcdserver: unhealthy cluster")
    equal(refused(leader, "member", "remove", numbers[other]), "etcdserver: unhealthy cluster")
    ctl(leader, "member", "remove", numbers[down])
    down.start(wait=False)  # it has not heard of it
    equal(ended(down), 0)
    contains(down.logged(), "the member has been permanently removed from the cluster")
    same_state([leader, other])


@test
def the_older_name_of_the_most_learners_counts():
    server = Server(env={"ETCD_EXPERIMENTAL_MAX_LEARNERS": "2"}).start()
    for port in (1, 2):
        ctl(server, "member", "add", f"l{port}", "--learner", "--peer-urls", f"http://127.0.0.1:{port}")
    equal(refused(server, "member", "add", "l3", "--learner", "--peer-urls", "http://127.0.0.1:3"),
          "etcdserver: too many learner members in cluster")
    server.stop()


def removes_the_leader(at):
    cluster = Cluster(flags=[LAX]).start()
    leader = cluster.leader()
    others = cluster.others(leader)
    load = Load(others, writers=3)
    ctl(at(leader, others), "member", "remove", member_id(leader))
    equal(ended(leader), 0)
    load.stop()
    equal(load.failures(), [])
    contains(leader.logged(), "the member has been permanently removed from the cluster")
    ctl(others[0], "put", "a", "1")
    leader.start(wait=False)
    equal(ended(leader), 0)
    equal(len(ctl(others[0], "member", "list")[1].splitlines()), 2)
    same_state(others)


@test
def a_removed_leader_ends_and_cannot_come_back():
    removes_the_leader(lambda leader, others: leader)
    removes_the_leader(lambda leader, others: others[0])


@test
def a_member_confirms_its_own_removal_without_the_log_entry():
    cluster = Cluster(flags=[LAX])
    gate = PeerGate(cluster)
    leader = cluster.start().leader()
    victim, other = cluster.others(leader)
    number = member_id(victim)
    gate.without_log = number
    contains(ctl(victim, "member", "remove", number)[1], f"Member {number:>16} removed from cluster ")
    equal(ended(victim), 0)
    same_state([leader, other])


@test
def a_removed_member_sends_its_clients_away_at_once():
    cluster = Cluster(flags=[LAX]).start()
    victim, other = cluster.others(cluster.leader())
    client = Client(victim)
    equal(client.kv("Put", put_request(b"a", b"1"))[0], "OK")  # it is connected before the removal
    said = []
    put = threading.Thread(target=lambda: said.extend(until_refused(client)))
    put.start()
    ctl(other, "member", "remove", member_id(victim))
    put.join()
    equal(said[0], "UNAVAILABLE")
    contains(("etcdserver: server stopped", "there is no connection available"), said[1])  # forwarded, or not
    equal(ended(victim), 0)


def until_refused(client):
    """Puts, and says how one fails."""
    while True:
        code, details, _ = client.kv("Put", put_request(b"a", b"1"))
        if code != "OK":
            return code, details


@test
def a_member_with_a_lost_disk_is_replaced():
    cluster = Cluster(flags=[LAX, *SHORT_LOG]).start()
    lost, *others = cluster.members
    for _ in range(40):
        ctl(others[0], "put", "a", "1")
    number = member_id(lost)
    lost.kill()
    shutil.rmtree(lost.data_dir)
    ctl(others[0], "member", "remove", number)
    added(others[0], lost).start()
    assert member_id(lost) != number
    contains(lost.logged(), "applied snapshot")  # the log does not begin with the first entry any more
    equal(ctl(lost, "get", "a")[1], "a\n1\n")
    same_state(cluster.members)


def write_much(at, mib=45):
    """By default, more than the 32 MiB of entries that are kept for a member that is away."""
    client = Client(at)
    for number in range(mib):
        client.put_all([(b"large/%d" % (number % 5), os.urandom(1 << 20)), (b"small", b"%d" % number)])
    client.close()


def gets_the_database(binaries=None):
    """The first member, from a leader that is the second."""
    cluster = Cluster(binaries=binaries, flags=SHORT_LOG).start()
    away, leader, _ = cluster.members
    if cluster.leader() is not leader:
        ctl(cluster.leader(), "move-leader", member_id(leader))
    ctl(away, "put", "before", "x")
    away.kill()
    write_much(leader)
    away.start()
    same_state(cluster.members)
    wait_for_log(leader, "sent database snapshot")
    wait_for_log(away, "applied snapshot")
    away.restart()
    ctl(away, "put", "after", "x")
    same_state(cluster.members)


@test
def a_member_that_was_away_for_long_gets_the_database():
    gets_the_database()


@test
@long_tier
def a_member_killed_while_it_takes_the_database_over_has_it_in_the_end():
    cluster = Cluster(flags=[*SHORT_LOG, "--snapshot-catchup-bytes=0"]).start()
    leader = cluster.leader()
    victim = cluster.others(leader)[0]
    for moment in ("peer became active", "received and saved database snapshot", "applying snapshot",
                   "applied snapshot"):
        victim.kill()
        write_much(leader, 20)
        logged = len(victim.logged())
        victim.start(wait=False)
        end = time.monotonic() + 60
        while moment not in victim.logged()[logged:]:
            assert time.monotonic() < end, f"no {moment!r} in:\n{victim.logged()[logged:][-3000:]}"
        victim.kill()
        victim.start()
        same_state(cluster.members)
        for _ in range(30):  # the leader keeps its Raft log until a compaction finds that the follower has caught up
            ctl(victim, "put", "caught-up", "1")


@test
def watches_and_leases_outlast_the_arrival_of_the_database():
    cluster = Cluster(flags=SHORT_LOG)
    gate = PeerGate(cluster)
    leader = cluster.start().leader()
    alone = cluster.others(leader)[0]
    lease = ctl(leader, "lease", "grant", "1000")[1].split()[1]
    watch = Stream(alone)  # etcdctl's ends when there is no leader
    watch.create(key=b"small")
    ctl(alone, "put", "small", "first", "--lease", lease)
    gate.cut(alone)
    write_much(leader)
    gate.join()
    wait_for_log(alone, "applied snapshot")
    ctl(alone, "put", "small", "last", "--lease", lease)
    equal([event.value for event in watch.events(47)], [b"first", *(b"%d" % i for i in range(45)), b"last"])
    ctl(alone, "lease", "revoke", lease)
    equal([event.is_delete for event in watch.events(1)], [True])
    watch.close()
    same_state(cluster.members)


def breaks_off(binary):
    """On its way to a member of that program; returns what its sender and it log."""
    cluster = Cluster(binaries=[None, None, binary], flags=SHORT_LOG)
    gate = PeerGate(cluster)
    cluster.start()
    leader, _, alone = cluster.members
    if cluster.leader() is not leader:
        ctl(cluster.leader(), "move-leader", member_id(leader))
    gate.cut(alone)
    write_much(leader)
    gate.breaks_at = 24 << 20
    gate.join()
    wait_for_log(alone, '"msg":"applied snapshot"')
    ctl(leader, "put", "after", "x")  # only this raises what Go's member says is applied
    same_state(cluster.members)
    equal(gate.breaks_at, 0)
    return leader.logged()


@test
@long_tier
def a_database_that_breaks_off_on_its_way_goes_on_where_it_was():
    contains(breaks_off(None), '"msg":"resuming a database snapshot transfer"')


@test
@long_tier
def a_database_that_breaks_off_on_its_way_to_an_upstream_member_is_sent_anew():
    contains(breaks_off(official(RECENT) + "/etcd"), '"msg":"failed to send database snapshot"')


@test
def a_member_moves_to_another_port():
    cluster = Cluster(flags=[LAX]).start()
    mover, *others = cluster.members
    number = member_id(mover)
    mover.peer_port = free_port()
    mover.peer_url = f"http://127.0.0.1:{mover.peer_port}"
    ctl(others[0], "member", "update", number, "--peer-urls", mover.peer_url)
    mover.restart()
    others[0].kill()
    cluster.leader()  # it may have been the one
    ctl(mover, "put", "two", "suffice")
    equal(member_id(mover), number)
    others[0].start()
    same_state(cluster.members)


@test
def upstream_members_and_ours_send_each_other_the_database():
    go = official(RECENT) + "/etcd"
    gets_the_database([None, go, None])
    gets_the_database([go, None, None])


def session(server, binary):
    """What an etcdctl prints while members come and go, without what chance decides: ids, hence the order of
    members, and ports."""
    shown = []
    for options in ([], ["-w", "json"], ["-w", "json", "--hex"], ["-w", "fields"], ["-w", "table"]):
        for learner in ([], ["--learner"]):
            urls = sorted(f"http://127.0.0.1:{free_port()}" for _ in range(3))
            before = {row["ID"] for row in members(server)}
            said = [ctl(server, *options, "member", "add", 'n"w', "--peer-urls", f"{urls[1]},{urls[0]}", *learner,
                        binary=binary, check=False)]
            number, = {row["ID"] for row in members(server)} - before
            said.append(ctl(server, *options, "member", "update", f"{number:x}", "--peer-urls", urls[2],
                            binary=binary, check=False))
            said.append(ctl(server, *options, "member", "remove", f"{number:x}", binary=binary, check=False))
            for code, text, err in said:
                for what, word in [(f"{number:16x}", "<id>"), (f"{number:x}", "<id>"), (str(number), "<id>"), *zip(urls, "abc")]:
                    text = text.replace(what, word)
                errors = [line for line in err.splitlines() if not line.startswith('{"level"')]
                shown.append((options, code, sorted(re.split(r'[,\n{}\[\]"]', text)), errors))
    return shown


def members(server):
    return json.loads(ctl(server, "member", "list", "-w", "json")[1])["members"]


@test
def etcdctl_prints_what_the_official_one_prints():
    theirs = official("3.7") + "/etcdctl"
    server = Cluster(flags=[LAX]).start().leader()
    for got, want in zip(session(server, None), session(server, theirs), strict=True):
        equal(got, want)


@test
def peer_urls_are_stored_as_go_prints_them():
    for binary in (None, official("3.7") + "/etcd"):
        server = Server(binary=binary).start()
        status, _, body = server.get("/v3/cluster/member/add", "POST",
                                     data=json.dumps({"peerURLs": ["http://127.0.0.1:7 ", " HTTP://127.0.0.1:6"]}).encode())
        equal((status, json.loads(body)["member"]["peerURLs"]), (200, ["http://127.0.0.1:6", "http://127.0.0.1:7"]))
        server.stop()


@test
def a_learner_that_is_left_alone_is_forced_to_be_a_cluster():
    first = Server(name="first").start()
    learner = added(first, Server(name="learner"), "--learner").start()
    ctl(first, "put", "a", "kept")
    wait_until(lambda: status(learner).get("applied") == status(first).get("applied"), lambda: learner.logged()[-3000:])
    first.stop()
    learner.stop()
    learner.flags.append("--force-new-cluster")
    learner.start()
    equal(ctl(learner, "get", "a", "--print-value-only")[1], "kept\n")
    listed = json.loads(ctl(learner, "member", "list", "-w", "json")[1])["members"]
    equal([(one["name"], one["peerURLs"], one.get("isLearner", False)) for one in listed],
          [("learner", [learner.peer_url], False)])
    learner.stop()


@test
def a_removed_member_that_is_forced_serves_or_names_a_remedy_that_works():
    for knows in (True, False):
        cluster = Cluster(3, flags=[LAX]).expect_damage().start()
        leader = cluster.leader()
        removed = cluster.others(leader)[0]
        member_id = status(removed)["id"]
        ctl(removed, "put", "a", "kept")
        if not knows:
            removed.stop()
        ctl(leader, "member", "remove", f"{member_id:x}")
        if knows:
            equal(removed.process.wait(STOP_SECONDS), 0)
        removed.flags, logged = ["--force-new-cluster"], len(removed.logged())
        try:
            removed.start()  # The others still run, and tell it that it was removed.
        except AssertionError:
            equal((knows, removed.process.returncode), (True, 1), removed.logged()[-3000:])
            removed.data_dir += "-new"
            remedy = re.search("`(etcdutl .*) NEW`", removed.logged()[logged:])[1].split()
            subprocess.run([f"{BUILD}/{remedy[0]}", *remedy[1:], removed.data_dir], capture_output=True, check=True)
            removed.start()
        for removed.flags in (["--force-new-cluster"], []):
            removed.restart()
            time.sleep(1.2)  # A removed member exits after a second.
            equal(ctl(removed, "get", "a", "--print-value-only")[1], "kept\n")
            ctl(removed, "put", "b", "accepted")
        assert "must be removed" not in removed.logged()[logged:]
        cluster.stop()


run()
