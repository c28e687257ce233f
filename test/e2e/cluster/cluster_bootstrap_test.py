"""How a cluster begins: from flags, from a snapshot, and with a member that should not."""
import json
import os
import shutil
import time

from harness import STOP_SECONDS, Server, contains, ctl, equal, free_port, run, scratch, test
from cluster import Cluster, same_state, wait_for_log


def versions(cluster):
    return [json.loads(member.get("/version")[2])["etcdcluster"] for member in cluster.members
            if member.process is not None]


def wait_for_version(cluster, version, seconds=60):
    end = time.monotonic() + seconds
    while set(got := versions(cluster)) != {version}:
        if time.monotonic() > end:
            raise AssertionError(f"versions are {got}, not {version}")
        time.sleep(0.1)


def ends(member):
    """Starts it; what it says when it ends by itself."""
    member.start(wait=False)
    equal(member.process.wait(STOP_SECONDS), 1, member.logged()[-3000:])
    member.stop()
    return member.logged()


@test
def a_member_that_lost_its_data_does_not_vote_again():
    cluster = Cluster().start()
    lost = cluster.members[1]
    ctl(lost, "put", "a", "1")
    member_id = next(line.split(",")[0] for line in ctl(lost, "member", "list")[1].splitlines() if " m2," in line)
    same_state(cluster.members)  # the others know that it has started
    lost.kill()
    shutil.rmtree(lost.data_dir)
    contains(ends(lost), f"member {member_id} has already been bootstrapped")
    equal(os.listdir(os.path.join(lost.data_dir, "member/wal")), [])
    contains(ends(lost), f"member {member_id} has already been bootstrapped")
    equal(ctl(cluster.members[0], "get", "a")[1], "a\n1\n")
    cluster.stop()


@test
def the_version_waits_for_all_members():
    cluster = Cluster()
    late = cluster.members[2]
    for member in cluster.others(late):
        member.start(wait=False)
    for member in cluster.others(late):
        member.wait_healthy()
    wait_for_version(cluster, "3.0.0")
    late.start()
    wait_for_version(cluster, "3.7.0")
    cluster.stop()


@test
def a_restored_snapshot_founds_a_cluster_of_three():
    old = Server().start()
    for number in range(20):
        ctl(old, "put", f"key{number}", str(number))
    snapshot = os.path.join(scratch("snapshot"), "db")
    ctl(old, "snapshot", "save", snapshot)
    old.stop()
    cluster = Cluster(flags=["--initial-cluster-token", "new"])
    cluster.restore(snapshot, "--initial-cluster-token=new").start()
    for member in cluster.members:
        equal(ctl(member, "get", "key7")[1], "key7\n7\n")
        equal(len(ctl(member, "member", "list")[1].splitlines()), 3)
    ctl(cluster.members[1], "put", "after", "1")
    same_state(cluster.members)
    wait_for_version(cluster, "3.7.0")
    cluster.stop()


@test
def members_with_another_token_are_no_cluster():
    cluster = Cluster()
    stranger = cluster.members[2]
    metrics = f"http://127.0.0.1:{free_port()}"
    stranger.flags += ["--initial-cluster-token", "other", "--listen-metrics-urls", metrics]
    for member in cluster.members:
        member.start(wait=False)
    for member in cluster.members[:2]:
        member.wait_healthy()
    wait_for_log(stranger, "cluster ID mismatch")
    stranger.url = metrics  # clients wait until it has met a leader, probes do not
    equal(stranger.get("/health")[0], 503)
    cluster.stop()


@test
def what_does_not_fit_is_refused_in_etcds_words():
    cluster = Cluster()
    first = cluster.members[0]
    founders = first.flags[1]
    for flags, sentence in (
            (["--initial-cluster", founders.replace("m1=", "m4=")],
             'couldn\'t find local name \\"m1\\" in the initial cluster configuration'),
            (["--initial-cluster", founders.replace(str(first.peer_port), "1")],
             "--initial-cluster has m1=http://127.0.0.1:1 but missing from --initial-advertise-peer-urls="),
            (["--initial-cluster", founders.replace(str(cluster.members[1].peer_port), str(cluster.members[2].peer_port))],
             "has duplicate url")):
        first.flags = flags
        contains(ends(first), sentence)


run()
