"""What dashboards, alerts and scripts see of a cluster: series and log lines with etcd's names."""
import re
import signal
import threading
import time

from harness import contains, ctl, equal, run, test
from cluster import Cluster, status, wait_for_log


def series(member):
    """{name with labels: value}"""
    rows = (line.rsplit(" ", 1) for line in member.get("/metrics")[2].splitlines() if line[:1] != "#")
    return {name: float(value) for name, value in rows}


@test
def each_member_counts_what_it_exchanges_with_each_other():
    cluster = Cluster().start()
    for member in cluster.members:
        ctl(member, "put", "a", "x" * 1000)
    at_start = {member: series(member) for member in cluster.members}  # a member may have campaigned before its peers listened
    time.sleep(5)  # for the first probe, a second before a silent connection is given up
    ids = {member.name: f"{status(member)['id']:x}" for member in cluster.members}
    leader = cluster.leader()
    for member in cluster.members:
        got = series(member)
        own = ids[member.name]
        equal(got["etcd_server_has_leader"], 1)
        equal(got["etcd_server_is_leader"], member is leader)
        equal(got["etcd_server_leader_changes_seen_total"] >= 1, True)
        equal(got["etcd_server_proposals_pending"], 0)
        equal(got["etcd_server_proposals_failed_total"], 0)
        equal(got["etcd_server_proposals_committed_total"] >= 3, True)
        for other in cluster.others(member):
            peer = ids[other.name]
            equal(got[f'etcd_network_active_peers{{Local="{own}",Remote="{peer}"}}'], 1)
            equal(got[f'etcd_network_disconnected_peers_total{{Local="{own}",Remote="{peer}"}}'], 0)
            equal(got[f'etcd_network_peer_sent_bytes_total{{To="{peer}"}}'] > 0, True)
            equal(got[f'etcd_network_peer_received_bytes_total{{From="{peer}"}}'] > 0, True)
            equal(got[f'etcd_network_peer_received_failures_total{{From="{peer}"}}'], 0)
            failures = f'etcd_network_peer_sent_failures_total{{To="{peer}"}}'
            equal(got[failures], at_start[member][failures])
    sent = f'etcd_network_peer_sent_bytes_total{{To="{ids[cluster.others(leader)[0].name]}"}}'
    equal(series(leader)[sent] > 3000, True, "the leader has sent three values of 1,000 bytes")
    cluster.stop()


@test
def elections_are_logged_in_the_words_that_scripts_wait_for():
    cluster = Cluster().start()
    leader = cluster.leader()
    ids = {member.name: f"{status(member)['id']:x}" for member in cluster.members}
    was = ids[leader.name]
    term = status(leader)["term"]  # above 2 after a split vote
    contains(leader.logged(), f"{was} became leader at term {term}")
    for member in cluster.members:
        wait_for_log(member, f"raft.node: {ids[member.name]} elected leader {was} at term {term}")
    changes = {member: series(member)["etcd_server_leader_changes_seen_total"] for member in cluster.members}
    leader.kill()
    successor = cluster.leader()
    for member in cluster.others(leader):
        own = ids[member.name]
        wait_for_log(member, f"elected leader {ids[successor.name]} at term")
        equal(bool(re.search(rf"raft.node: {own} (lost leader {was} at term|changed leader from {was} to)",
                             member.logged())), True)
        wait_for_log(member, f'"lost TCP streaming connection with remote peer","stream-reader-type":"stream Message",'
                             f'"local-member-id":"{own}","remote-peer-id":"{was}"')
        equal(series(member)["etcd_server_leader_changes_seen_total"], changes[member] + 1)
        equal(series(member)[f'etcd_network_active_peers{{Local="{own}",Remote="{was}"}}'], 0)
    cluster.stop()


@test
def a_leader_that_is_held_up_says_so():
    """It stays the leader, as elections take longer here."""
    cluster = Cluster(flags=["--election-timeout", "20000"]).start()
    leader = cluster.leader(seconds=60)
    before = series(leader)["etcd_server_heartbeat_send_failures_total"]
    leader.pause()
    time.sleep(1)
    leader.process.send_signal(signal.SIGCONT)
    wait_for_log(leader, "leader failed to send out heartbeat on time")
    equal(series(leader)["etcd_server_heartbeat_send_failures_total"] >= before + 2, True)
    ctl(leader, "put", "a", "1")  # a new member serves reads once its cluster has committed
    followers = cluster.others(leader)
    for follower in followers:
        follower.pause()
    answers = []
    reader = threading.Thread(target=lambda: answers.append(ctl(leader, "get", "a", "--command-timeout=30s")[0]))
    reader.start()
    wait_for_log(leader, "waiting for ReadIndex response took too long, retrying")
    for follower in followers:
        follower.process.send_signal(signal.SIGCONT)
    reader.join()
    equal(answers, [0])
    equal(series(leader)["etcd_server_slow_read_indexes_total"] >= 1, True)
    cluster.stop()


run()
