"""An entry keeps its effect when it is replayed, caught up on or sent to a new member, also after a migration.
mixed_random_test.py covers clusters whose members are all up."""
import time

from harness import ETCD, RECENT, Server, contains, ctl, equal, official, run, test, wait_until, which
from cluster import Cluster, added, status, wait_for_log
from pbtiny import Client, message, op, parse, put_request, range_request, txn_request
from peer_gate import PeerGate
from previous_release import previous_server

FLAGS = ["--bcrypt-cost=4", "--strict-reconfig-check=false"]
UNCOMMITTED = "--backend-batch-interval=1h"  # a killed member replays its entries
ROOT = "--user=root:r"
DENIED = "etcdserver: permission denied"


def enable_auth(server):
    for command in ("user add root:r", "user add app:a", "role add app", "user grant-role app app",
                    "role grant-permission app read app", "role grant-permission app readwrite app --prefix", "auth enable"):
        ctl(server, *command.split())


def txn_as_app(server, *operations):
    """Returns the error message, or ""."""
    client = Client(server)
    token = dict(parse(client.call("/etcdserverpb.Auth/Authenticate", message(f1="app", f2="a"))[2]))[2].decode()
    before = status(server, [("token", token)])
    error = client.call("/etcdserverpb.KV/Txn", txn_request(success=operations), [("token", token)])[1]
    if error and server.binary == ETCD:
        client.call("/etcdserverpb.KV/Range", range_request(b"app"), [("token", token)])
        equal(status(server, [("token", token)])["index"], before["index"], "a refused write leaves no entry")
    client.close()
    return error


def nested_put(key):
    """Debian's etcd 3.4 checks no permission for it."""
    return op(txn=txn_request(success=[op(put=put_request(key, b"v"))]))


def keys_of(server):
    return ctl(server, ROOT, "get", "", "--prefix", "--keys-only")[1].split()


def narrow_grant(server):
    """A member of ours fails exactly if the role can still write."""
    failed = ctl(server, ROOT, "role", "grant-permission", "app", "read", "app", "--prefix", check=False)[0] != 0
    can_write = "[app, apq)" in role_at(server).split("KV Write:")[1]
    equal(failed, can_write and server.binary == ETCD)


def migrate(server, binary=ETCD):
    server.stop()
    server.binary = binary
    return server.start()


@test
def the_wal_of_a_killed_upstream_server_is_replayed_by_its_rules():
    for binary, operation in ((which("etcd"), nested_put(b"b")), (official(RECENT) + "/etcd", op(put=put_request(b"app/b")))):
        server = Server(binary, flags=[*FLAGS, UNCOMMITTED]).start()
        enable_auth(server)
        narrow_grant(server)
        equal(txn_as_app(server, op(put=put_request(b"app/a")), operation), "")
        written = keys_of(server)
        server.kill()
        equal(keys_of(migrate(server)), written)
        wait_for_log(server, "no member runs upstream etcd")
        narrow_grant(server)
        for refused in (op(put=put_request(b"app/c")), nested_put(b"c")):
            equal(txn_as_app(server, refused), DENIED)
        server.kill()
        equal(txn_as_app(server.start(), op(put=put_request(b"app/c"))), DENIED)
        server.stop()


@test
def members_that_lag_crash_or_join_during_a_migration_agree():
    cluster = Cluster(binaries=[which("etcd")] * 3, flags=FLAGS).start()
    first, second, last = cluster.members
    enable_auth(last)
    first.stop()
    last.wait_healthy()
    equal(txn_as_app(last, nested_put(b"missed")), "")
    first.flags.append(UNCOMMITTED)
    equal(keys_of(migrate(first)), ["missed"])
    equal(txn_as_app(last, nested_put(b"replayed")), "")
    equal(keys_of(first), ["missed", "replayed"])
    first.kill()
    for member in (second, last):
        member.stop()
        member.binary = ETCD
    cluster.start()
    for member in cluster.members:
        wait_for_log(member, "no member runs upstream etcd")
        wait_for_log(member, "compacted Raft logs")
    cluster.members.append(added(last, Server(name="new"), ROOT).start())
    for member in cluster.members:
        equal(keys_of(member), ["missed", "replayed"], member.name)
    cluster.stop()


@test
def an_upstream_member_that_joins_later_gets_the_same_roles():
    ours = Server(flags=FLAGS).start()
    enable_auth(ours)
    narrow_grant(ours)
    wait_for_log(ours, "compacted Raft logs")
    theirs = added(ours, Server(official("3.7") + "/etcd", name="new"), ROOT).start()
    equal(txn_as_app(theirs, op(put=put_request(b"app/a"))), DENIED)
    theirs.kill()
    ours.kill()


def role_at(server):
    return ctl(server, ROOT, "role", "get", "app")[1]


@test
def a_new_member_that_meets_no_upstream_member_gets_the_same_roles():
    cluster = Cluster(binaries=[ETCD, ETCD, which("etcd")], flags=FLAGS).start()
    *ours, theirs = cluster.members
    enable_auth(theirs)
    narrow_grant(theirs)
    theirs.stop()
    for member in ours:
        wait_for_log(member, "compacted Raft logs")
        member.wait_healthy()
    cluster.members.append(added(ours[0], Server(name="new"), ROOT).start())
    equal(role_at(cluster.members[-1]), role_at(ours[0]))
    cluster.stop()


def grant_at_a_new_member(absent):
    """Returns the role after a repeated grant at a member that has never met the third one."""
    cluster = Cluster(binaries=[ETCD, ETCD, absent], flags=FLAGS).start()
    first, _, third = cluster.members
    enable_auth(third)
    third.stop()
    first.wait_healthy()
    new = added(first, Server(name="new"), ROOT).start()
    wait_for_log(new, "stream-writer-type")  # a peer has identified itself
    narrow_grant(new)
    role = role_at(new)
    equal(role_at(third.start()), role)
    for member in (*cluster.members, new):
        member.kill()
    return role


@test
def a_new_member_follows_an_upstream_member_that_is_down():
    kept = grant_at_a_new_member(which("etcd"))
    assert grant_at_a_new_member(ETCD) != kept, "without upstream members, a grant replaces the permission"


@test
def an_upgrade_with_a_member_down_keeps_our_rules():
    cluster = Cluster(binaries=[previous_server()] * 3, flags=FLAGS).start()
    first, _, third = cluster.members
    enable_auth(first)
    third.stop()
    migrate(first)
    time.sleep(0.5)  # in which the other peer identifies itself
    narrow_grant(first)
    equal(txn_as_app(first, op(put=put_request(b"app/a"))), DENIED)
    cluster.stop()


@test
def a_member_that_has_missed_a_rollback_follows_it():
    cluster = Cluster(flags=FLAGS)
    gate = PeerGate(cluster)
    first, cut_off, third = cluster.start().members
    gate.cut(cut_off)
    enable_auth(migrate(third, which("etcd")))
    third.stop()
    gate.join()
    for member in (first, cut_off):
        member.wait_healthy()
    time.sleep(0.5)  # in which it must not conclude that all members run etcd.c
    narrow_grant(cut_off)
    equal(role_at(third.start()), role_at(cut_off))
    cluster.kill()


@test
def a_difference_is_reported_under_an_upstream_leader():
    """Upstream 3.4 splits itself: only the member that proposes a Txn checks the revisions that it reads."""
    cluster = Cluster(binaries=[ETCD, which("etcd"), which("etcd")]).expect_damage().start()
    ours, proposer, other = cluster.members
    ctl(cluster.leader(), "move-leader", f"{status(proposer)['id']:x}")
    proposer.wait_healthy()
    split = txn_request(success=[op(range=range_request(b"k", rev=9)), op(put=put_request(b"k"))])
    contains(Client(proposer).kv("Txn", split)[1], "future revision")
    wait_until(lambda: ours.metric("etcdc_server_data_disputed") == 1, "the difference is reported")
    code, out, err = ctl(ours, "endpoint", "health", check=False)
    equal(code, 1)
    contains(out + err, f"differs from the upstream member {status(other)['id']:x}")
    ctl(ours, "put", "still", "served")
    ctl(proposer, "member", "remove", f"{status(other)['id']:x}")
    wait_until(lambda: ours.metric("etcdc_server_data_disputed") == 0, "the report ends")
    cluster.stop()


run()
