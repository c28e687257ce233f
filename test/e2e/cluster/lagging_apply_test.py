"""A member whose WAL is slow knows of committed entries that it has not applied. Its responses must still be linearizable."""
import json

from harness import Server, contains, ctl, equal, run, test, which
import failpoints
from cluster import Cluster, same_state, status
from h2raw import Peer, grpc_call
from pbtiny import Client, message, op, parse, put_request, range_request, txn_request

SLOW = 'sleep("700ms")'


def led_by_ours(other=None):
    """Returns the cluster, whose first member leads, and the failpoints of that member."""
    failpoints.need_build()
    points = failpoints.Failpoints()
    leader = Server(failpoints.ETCD, name="m0", env={"GOFAIL_HTTP": f"127.0.0.1:{points.port}"})
    cluster = Cluster(members=[leader, Server(other, name="m1"), Server(other, name="m2")],
                      flags=["--election-timeout=3000", "--bcrypt-cost=4"]).start()
    ctl(cluster.leader(), "move-leader", f"{status(leader)['id']:x}")
    for member in cluster.members:
        ctl(member, "get", "k")
    return cluster, points


def lease_call(member, name, lease):
    return json.loads(member.get(f"/v3/lease/{name}", "POST", data=b'{"ID":%d,"TTL":600}' % lease)[2])


@test
def the_leader_knows_of_leases_that_a_follower_has_granted_or_revoked():
    cluster, points = led_by_ours()
    leader, follower, _ = cluster.members
    for lease in (1, 2, 3):
        lease_call(leader, "grant", lease)
    points.arm("raftBeforeSave", SLOW)
    contains(lease_call(follower, "revoke", 1), "header")
    equal(lease_call(leader, "keepalive", 3)["result"].get("TTL"), "600")
    equal(lease_call(leader, "keepalive", 1)["result"].get("TTL"), None)
    contains(lease_call(follower, "revoke", 2), "header")
    equal(lease_call(leader, "timetolive", 2)["TTL"], "-1")
    lease_call(follower, "grant", 4)
    equal(lease_call(leader, "timetolive", 4)["grantedTTL"], "600")
    cluster.kill()


@test
def a_write_that_waits_for_its_check_keeps_its_place():
    cluster, points = led_by_ours()
    leader, follower, _ = cluster.members
    points.arm("raftBeforeSave", SLOW)
    Client(follower).kv("Put", put_request(b"k", b"0"))
    reads_new = txn_request(success=[op(range=range_request(b"k", rev=2)), op(put=put_request(b"k", b"first"))])
    peer = Peer(leader.port)
    peer.send(grpc_call(1, "/etcdserverpb.KV/Txn", reads_new) + grpc_call(3, "/etcdserverpb.KV/Put", put_request(b"k", b"second")))
    for stream in (1, 3):
        assert peer.ended(stream)
        equal(peer.fields(stream)["grpc-status"], "0")
    equal(ctl(follower, "get", "k")[1], "k\nsecond\n")
    cluster.kill()


@test
def a_write_is_judged_by_the_permissions_that_a_follower_has_acknowledged():
    cluster, points = led_by_ours()
    leader, follower, _ = cluster.members
    for command in ("user add root:r", "user add app:a", "role add app", "user grant-role app app", "auth enable"):
        ctl(leader, *command.split())
    client = Client(leader)
    token = [("token", dict(parse(client.call("/etcdserverpb.Auth/Authenticate", message(f1="app", f2="a"))[2]))[2].decode())]
    points.arm("raftBeforeSave", SLOW)
    for change, verdict in (("grant-permission app write k", ""), ("revoke-permission app k", "etcdserver: permission denied")):
        ctl(follower, "--user=root:r", "role", *change.split())
        first, second = (client.call("/etcdserverpb.KV/Put", put_request(b"k"), token)[1] for _ in range(2))
        contains((verdict, "etcdserver: revision of auth store is old"), first)  # on which clients retry
        equal(second, verdict)
    cluster.kill()


@test
def a_txn_that_a_compaction_overtakes_is_applied_as_upstream_does():
    cluster, points = led_by_ours(which("etcd"))
    leader = cluster.members[0]
    for value in "01":
        ctl(leader, "put", "k", value)
    points.arm("raftBeforeSave", 'sleep("1500ms")')
    reads_old = txn_request(success=[op(range=range_request(b"k", rev=2)), op(put=put_request(b"k", b"written"))])
    peer = Peer(leader.port)
    peer.send(grpc_call(1, "/etcdserverpb.KV/Compact", message(f1=3)) + grpc_call(3, "/etcdserverpb.KV/Txn", reads_old))
    assert peer.ended(3)
    contains(peer.fields(3)["grpc-message"], "the transaction was applied")
    same_state(cluster.members)
    contains(dict(parse(Client(leader).kv("Range", range_request(b"k"))[2]))[2], b"written")
    cluster.kill()


run()
