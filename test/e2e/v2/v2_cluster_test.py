"""v2 keys beside Go's etcds: a directory that changes hands, and clusters of both kinds in which every member
gives the same answers with the same indexes."""
import glob
import json
import os
import re
import subprocess
import threading
import time

from harness import BUILD, ETCD, RECENT, Server, contains, ctl, equal, official, run, scratch, test, wait_until, which
from cluster import Cluster, status
from v2lib import V2, plain

SNAPSHOT_COUNT = 10


def everything(server):
    client = V2(server)
    answer = client.call("GET", "/v2/keys/?recursive=true&sorted=true")
    client.close()
    return plain(answer)


@test
def a_directory_with_v2_keys_goes_to_etcd_3_4_and_back():
    stock = which("etcd")
    server = Server(data_dir=os.path.join(scratch("estate"), "data"),
                    flags=[f"--snapshot-count={SNAPSHOT_COUNT}", "--enable-v2"])
    seen = None
    for turn, binary in enumerate((stock, ETCD, stock, ETCD, ETCD, stock)):
        server.binary = binary
        server.start()
        client = V2(server)
        if seen is not None:
            got = everything(server)
            # Each start publishes the member again, which takes an index.
            equal((got[0], got[2]), (seen[0], seen[2]), f"turn {turn}: keys of the one before")
        for number in range(2 * SNAPSHOT_COUNT + 3):
            client.key("PUT", f"/turn{turn}/k{number % 7}", value=f"{number}")
        client.key("PUT", f"/turn{turn}/ttl", value="x", ttl="5000")
        client.key("POST", "/queue", value=str(turn))
        client.key("DELETE", f"/turn{turn}/k3")
        seen = everything(server)
        client.close()
        if binary == ETCD:
            server.kill()
        else:
            server.stop()
        if not glob.glob(os.path.join(server.data_dir, "member/snap/*.snap")):
            raise AssertionError("no snapshot was made, so none changed hands")


def same_at_all(cluster, seconds=60):
    """As soon as all have applied the same."""
    end = time.monotonic() + seconds
    while True:
        states = [everything(member) for member in cluster.members]
        if all(state == states[0] for state in states):
            return states[0]
        if time.monotonic() > end:
            raise AssertionError("members differ:\n" + "\n".join(map(str, states)))
        time.sleep(0.05)


def shape(value):
    """The names of all fields; ids are one name, and rates are there only while there is traffic."""
    if not isinstance(value, dict):
        return None
    return {"id" if re.fullmatch("[0-9a-f]{12,16}", name) else name: shape(inner) for name, inner in value.items()
            if "Rate" not in name}


def statistics(leader, follower):
    """What both say of themselves, and the leader of its followers."""
    equal(leader.get("/v2/stats/leader")[0], 200)
    equal(follower.get("/v2/stats/leader")[::2], (403, '{"message":"not current leader"}'))
    own = [json.loads(member.get("/v2/stats/self")[2]) for member in (leader, follower)]
    equal([one["state"] for one in own], ["StateLeader", "StateFollower"])
    equal(own[1]["leaderInfo"]["leader"], own[0]["id"])
    assert own[0]["sendAppendRequestCnt"] > 0 and own[1]["recvAppendRequestCnt"] > 0, own
    return [shape(one) for one in own] + [shape(json.loads(leader.get("/v2/stats/leader")[2]))]


@test
def a_mixed_cluster_with_3_4_serves_v2_from_all_members():
    stock = which("etcd")
    cluster = Cluster(binaries=[stock, ETCD, ETCD], flags=["--enable-v2", f"--snapshot-count={SNAPSHOT_COUNT}"]).start()
    shapes = []
    for leader in (0, 1):
        target = json.loads(ctl(cluster.members[leader], "endpoint", "status", "-w=json")[1])[0]["Status"]["header"]["member_id"]
        if cluster.leader() is not cluster.members[leader]:
            ctl(cluster.leader(), "move-leader", f"{target:x}")
        for number in range(30):
            client = V2(cluster.members[number % 3])
            equal(client.key("PUT", f"/k{number % 5}", value=str(number))[0] in (200, 201), True)
            equal(client.key("POST", "/queue", value=str(number))[0], 201)
            client.close()
        client = V2(cluster.members[2])
        index = json.loads(client.key("PUT", "/gone", value="soon", ttl="1")[1])["node"]["modifiedIndex"]
        equal(json.loads(client.watch("/gone", f"waitIndex={index + 1}", 60)[2])["action"], "expire")
        client.close()
        same_at_all(cluster)
        shapes.append(statistics(cluster.members[leader], cluster.members[1 - leader]))
    equal(shapes[1], shapes[0], "statistics")
    late = cluster.members[2]
    late.kill()
    client = V2(cluster.members[0])
    for number in range(10 * SNAPSHOT_COUNT):
        client.key("PUT", "/while/away", value=str(number))
    client.close()
    late.start()
    same_at_all(cluster)
    cluster.stop()


def falls_behind(cluster, member, write):
    """The member is away until the log of the leader does not reach back to it, and gets a snapshot. Who waits
    there for a key is told of it."""
    got = []
    if cluster.leader() is member:
        raise AssertionError("the leader was to be another")
    member.kill()
    write(cluster.leader())
    member.start()
    same_at_all(cluster)
    thread = threading.Thread(target=lambda: got.append(V2(member).watch("/came", "", 60)[2]))
    thread.start()
    wait_until(lambda: '"watchers":1' in member.get("/v2/stats/store")[2], "the watch")
    V2(cluster.leader()).key("PUT", "/came", value="v")
    thread.join()
    equal(json.loads(got[0])["node"]["value"], "v")
    cluster.stop()


def led_by(kind, binaries, *flags):
    cluster = Cluster(binaries=binaries, flags=["--enable-v2", *flags])
    for member in cluster.members:
        if member.binary == ETCD:
            member.flags.append("--snapshot-catchup-entries=10")
    leader = cluster.start().leader()
    if leader.binary != kind:
        target = next(member for member in cluster.members if member.binary == kind)
        ctl(leader, "move-leader", f"{status(target)['id']:x}")
        equal(cluster.leader().binary, kind)
    return cluster


def pass_limit(leader):
    """Writes until the leader's log begins later: beyond the 32 MiB that ours keep."""
    end = time.monotonic() + 60
    for number in range(5):  # the document is larger than any other message
        V2(leader).key("PUT", f"/while/away{number}", value="x" * 1000000)
    while not re.search(r'"compact-index":[2-9]\d', leader.logged()):
        V2(leader).key("PUT", "/while/away", value="1")
        ctl(leader, "put", "large", stdin="x" * 1000000)
        assert time.monotonic() < end, "the log is never made shorter"


@test
def a_member_of_3_4_gets_the_v2_keys_with_our_snapshot():
    stock = which("etcd")
    cluster = led_by(ETCD, [stock, ETCD, ETCD], "--snapshot-count=20")
    falls_behind(cluster, cluster.members[0], pass_limit)
    contains(cluster.members[0].logged(), "received and saved database snapshot")


@test
def our_member_gets_the_v2_keys_with_our_snapshot():
    cluster = led_by(ETCD, [ETCD] * 3, "--snapshot-count=20")
    away = cluster.others(than=cluster.leader())[0]
    falls_behind(cluster, away, pass_limit)
    contains(away.logged(), "applied snapshot")


@test
def our_member_gets_the_v2_keys_with_a_snapshot_of_3_4():
    stock = which("etcd")
    cluster = led_by(stock, [stock, ETCD, stock], "--snapshot-count=500")

    def write(leader):
        V2(leader).key("PUT", "/while/away", value="1")
        # More than the 5,000 entries that etcd keeps.
        subprocess.run([os.path.join(BUILD, "benchmark"), "--endpoints", leader.url.replace("http://", ""), "--clients=50",
                        "put", "--total=6500"], capture_output=True, check=True)
        V2(leader).key("PUT", "/while/away", value="2")
    falls_behind(cluster, cluster.members[1], write)
    contains(cluster.members[1].logged(), "applied snapshot")


@test
def a_cluster_with_recent_upstream_refuses_v2_writes_and_lives():
    go = official(RECENT) + "/etcd"
    cluster = Cluster(binaries=[ETCD, ETCD, go])
    for member in cluster.members[:2]:
        member.flags.append("--enable-v2")
    cluster.start()
    wait_until(lambda: f'"etcdcluster":"{RECENT}.0"' in cluster.members[0].get("/version")[2], "the version of the third member")
    status, text = V2(cluster.members[0]).key("PUT", "/a", value="b")
    equal(status, 500)
    contains(text, "etcdserver: not capable")
    ctl(cluster.members[2], "put", "a", "b")
    cluster.stop()


run()
