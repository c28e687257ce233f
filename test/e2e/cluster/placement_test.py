"""Leader priorities and read replicas with real processes, also among upstream members."""
import json
import os
import re
import shutil
import subprocess

from harness import (BUILD, ETCD, RECENT, ROOT, Server, Skip, built, contains, ctl, equal, in_this_tier, official, run, test,
                     wait_until)
from auth_clients import add_role, add_user, b64, jwt_flag, post
from cluster import Cluster, added, same_state, status, wait_for_log
from grpc_proxy import Proxy
from kubernetes_cluster import Kubernetes, programs
from pbtiny import Client, put_request
from replicas import Replica
from watchlib import Stream, progress_request

FAST = ["--heartbeat-interval=50", "--election-timeout=500", "--unsafe-no-fsync"]
# The replicas of single voters have this: a stalled machine must not make them forget the leader.
PATIENT = ["--election-timeout=20000"]
DAMAGE = os.environ.get("ROW_DAMAGE", os.path.join(ROOT, "build/asan/src/storage/row_damage"))
REPLICA_PREFIX = "7e911ca0"


def hex_id(member):
    return f"{status(member)['id']:x}"


def leads(member):
    state = status(member)
    return state["id"] is not None and state["leader"] == state["id"]


def roles(member):
    """Returns the lines of `member list --status` by name, without ID, URL and lag."""
    rows = [line.split(", ") for line in ctl(member, "member", "list", "--status")[1].splitlines()]
    return {row[1]: ", ".join(row[3:4] + row[5:]) for row in rows if len(row) > 3 and re.fullmatch("[0-9a-f]+", row[0])}


def move_leader(cluster, target):
    def has_moved():
        leader = cluster.leader()
        return ctl(leader, "move-leader", hex_id(target), check=False)[0] == 0 and leads(target)
    wait_until(has_moved, f"{target.name} leads")


def is_refused(replica, *texts):
    replica.start(wait=False)
    replica.process.expect_exit(1)
    equal(replica.process.wait(60), 1)
    for text in texts:
        contains(replica.logged(), text)
    replica.stop()


def error_of(member, *arguments):
    code, _, error = ctl(member, "--command-timeout=50s", "--dial-timeout=50s", *arguments, check=False)
    equal(code, 1, error)
    return error


def stop(*servers):
    for server in servers:
        server.stop()


# ---- priorities ----------------------------------------------------------------------------------


@test
def leadership_moves_to_the_highest_priority_and_respects_move_leader():
    cluster = Cluster(flags=[*FAST, "--move-leader-hold=1h"])
    high, middle, zero = cluster.members
    high.flags.append("--leader-priority=7")
    zero.flags.append("--leader-priority=0")
    for member in (middle, zero):
        member.start(wait=False)
    wait_until(lambda: leads(middle), "m2 leads")
    high.start()
    expected = {"m1": "leader, priority 7", "m2": "follower, priority 1", "m3": "follower, priority 0"}
    wait_until(lambda: roles(middle) == expected, "m1 leads", 180)
    equal(high.metric("etcdc_server_leader_priority"), 7)
    move_leader(cluster, middle)
    high.restart()
    wait_until(lambda: 3000 < high.metric("etcdc_server_leader_priority_hold_seconds") <= 3602, "m1 learns of the hold again")
    contains(ctl(middle, "member", "list", "--status")[1], "leader priorities are suspended for 3")
    cluster.stop()


@test
def an_upstream_voter_disables_priorities_and_replicas():
    for version in in_this_tier("3.5", "3.6", "3.7"):
        cluster = Cluster(binaries=[ETCD, ETCD, os.path.join(official(version), "etcd")], flags=FAST)
        ours, other, upstream = cluster.members
        ours.flags.append("--leader-priority=7")
        cluster.start()
        for member in (ours, other):
            wait_for_log(member, "ignoring --leader-priority")
            wait_until(lambda: member.metric("etcdc_server_leader_priority_disabled") == 1, "the metric")
        contains(ctl(ours, "member", "list", "--status")[1],
                 f"leader priorities are disabled: member {hex_id(upstream)} does not support them")
        is_refused(Replica("r1", [upstream]), "cannot join with --read-replica")
        is_refused(Replica("r1", [ours]), "cannot join with --read-replica", "(m3) does not support read replicas")
        equal(sorted(roles(ours)), ["m1", "m2", "m3"])
        cluster.kill()


# ---- replicas ------------------------------------------------------------------------------------


@test
def kubernetes_uses_a_replica_as_its_only_endpoint():
    programs()
    voter = Server(name="m1").start()
    replica = Replica("r1", [voter], PATIENT).start()
    with Kubernetes(replica, controllers=True) as cluster:
        cluster.kubectl("create", "deployment", "web", "--image=none", "--replicas=3")
        wait_until(lambda: len(cluster.get("pods")["items"]) == 3, "the controllers create three pods", 120)
        replica.kill()
        replica.start()
        wait_until(lambda: cluster.run("scale", "deployment", "web", "--replicas=5").returncode == 0, "a write succeeds", 120)
        wait_until(lambda: len(cluster.get("pods")["items"]) == 5, "the watches have resumed", 120)
        equal(len(ctl(voter, "get", "/registry/pods/default/", "--prefix", "--keys-only")[1].split()), 5)
    equal(roles(voter), {"m1": "leader", "r1": "replica"})
    stop(replica, voter)


@test
def a_client_uses_a_replica_as_its_only_endpoint():
    voter = Server(name="m1", flags=["--auto-promote"]).start()
    ctl(voter, "put", "k", "0")
    replica = Replica("r1", [voter], PATIENT).start()
    equal(roles(replica), {"m1": "leader", "r1": "replica"})
    equal(hex_id(replica)[:8], REPLICA_PREFIX)
    for path in ("/health", "/livez", "/readyz"):
        equal(replica.get(path)[0], 200, path)
    ctl(replica, "endpoint", "health", "--cluster")
    stream = Stream(replica, metadata=[("hasleader", "true")])
    equal(stream.create(key=b"k").created, True)
    ctl(voter, "put", "k", "1")
    equal(ctl(replica, "get", "k", "--print-value-only")[1], "1\n")
    contains(ctl(replica, "txn", stdin='value("k") = "1"\n\nput k 2\n\n\n')[1], "SUCCESS")
    equal([event.value for event in stream.events(2)], [b"1", b"2"])
    stream.send(progress_request())
    equal(stream.next().revision, 4)
    stream.close()
    lease = ctl(replica, "lease", "grant", "600")[1].split()[1]
    contains(ctl(replica, "lease", "keep-alive", "--once", lease)[1], "TTL(600)")
    contains(ctl(replica, "lease", "timetolive", lease)[1], "granted with TTL(600s)")
    ctl(replica, "lease", "revoke", lease)
    equal(ctl(replica, "lock", "mutex", "echo", "locked")[1], "locked\n")
    ctl(replica, "compact", "4", "--physical")
    equal(post(replica, "/v3/kv/range", key=b64("k"))["kvs"][0]["value"], b64("2"))
    for member in (voter, replica):
        contains(error_of(member, "member", "promote", hex_id(replica)), "a read replica cannot be promoted")
    contains(error_of(voter, "move-leader", hex_id(replica)), "bad leader transferee")
    contains(error_of(voter, "downgrade", "enable", "3.6"), "cannot downgrade a cluster that has read replicas")
    proxy = Proxy([replica], "--endpoints-auto-sync-interval=20ms").start()
    lists = 'grpc_server_started_total{grpc_method="MemberList",grpc_service="etcdserverpb.Cluster",grpc_type="unary"}'
    before = replica.metric(lists)
    wait_until(lambda: replica.metric(lists) > before + 5, "the proxy stays with the replica")
    proxy.stop()
    replica.flags.remove("--read-replica")
    stop(replica, voter)
    voter.start()
    replica.start()
    wait_for_log(replica, "still a read replica")
    equal(roles(replica), {"m1": "leader", "r1": "replica"})
    equal(replica.metric("etcdc_server_is_read_replica"), 1)
    wait_until(lambda: voter.metric("etcdc_server_read_replicas") == 1, "the voter counts the replica")
    same_state([voter, replica])
    stop(replica, voter)


@test
def tokens_work_at_a_replica():
    for flags in ([], [jwt_flag()]):
        voter = Server(name="m1", flags=["--bcrypt-cost=4", *flags]).start()
        add_role(voter, "writer", "a")
        add_user(voter, "root", "root")
        add_user(voter, "ann", "writer")
        post(voter, "/v3/auth/enable")
        replica = Replica("r1", [voter], [*PATIENT, "--join-user=root:rootpw", *flags]).start()
        for issuer, server in ((replica, replica), (voter, replica), (replica, voter)):
            token = post(issuer, "/v3/auth/authenticate", name="ann", password="annpw")["token"]
            post(server, "/v3/kv/put", token, key=b64("a1"))
            equal(post(server, "/v3/kv/range", token, key=b64("a1"))["count"], "1")
        contains(error_of(replica, "--user=ann:annpw", "get", "b"), "permission denied")
        stop(replica, voter)


@test
def the_requests_of_kubernetes_succeed_at_a_replica():
    done = subprocess.run([f"{ROOT}/tools/go-load"], capture_output=True, text=True, check=False)
    if done.returncode == 1:
        raise Skip(done.stderr.strip())
    equal(done.returncode, 0, done.stderr)
    voter = Server(name="m1").start()
    replica = Replica("r1", [voter], PATIENT).start()
    done = subprocess.run([done.stdout.strip(), f"-endpoints=127.0.0.1:{replica.port}", "-timeout=60s", "-nodes=200", "-pods=200",
                             "-seconds=1", "-write-rate=200", "-list-every=200ms", "-compact-every=400ms", "-event-ttl=10m",
                             "k8s-create", "k8s-pods", "k8s-list", "k8s-mix"], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stderr)
    calls = [json.loads(line) for line in done.stdout.splitlines()]
    equal({"create", "update", "event", "page"} - {call["call"] for call in calls}, set())
    equal([call for call in calls if call["failed"] > 0], [])
    same_state([voter, replica])
    stop(replica, voter)


@test
def a_full_or_corrupt_replica_raises_no_alarm():
    checks = "--corrupt-check-time=200ms"
    voter = Server(name="m1", flags=[checks]).start()
    ctl(voter, "put", "a", "sound")
    replica = Replica("r1", [voter], [*PATIENT, checks, "--quota-backend-bytes=200000", "--on-inconsistency=resync"]).start()
    client = Client(voter)
    # The warning comes earlier, when a large put would not fit but a small one still does.
    wait_until(lambda: client.kv("Put", put_request(b"large", b"x" * 100000))[0] == "OK" and
               "database space exceeded" in ctl(replica, "endpoint", "status")[1], "the replica exceeds its quota")
    client.close()
    contains(error_of(replica, "put", "b", "1"), "database space exceeded")
    wait_for_log(replica, "exceeds --quota-backend-bytes")
    replica.stop()
    subprocess.run([built(DAMAGE), os.path.join(replica.data_dir, "member/snap/db"), "sound", "wrong"], check=True)
    replica.start(wait=False)
    wait_for_log(replica, "data inconsistency detected on this read replica")
    wait_for_log(replica, "resynchronized the database from the leader")
    equal(ctl(replica, "get", "a", "--print-value-only")[1], "sound\n")
    equal("CORRUPT" in voter.logged() or "NOSPACE" in voter.logged(), False)
    equal(ctl(voter, "alarm", "list")[1], "")
    ctl(voter, "put", "b", "1")
    stop(replica, voter)


@test
def replicas_do_not_count_as_learners_and_upstream_can_join_after_them():
    """Upstream would reject the learner's addition if it replayed the Raft log, and then miss a voter."""
    voter = Server(name="m1", flags=["--strict-reconfig-check=false"]).start()
    replica = Replica("r1", [voter], PATIENT).start()
    learner = added(voter, Server(name="m2"), "--learner")
    wait_for_log(voter, "saved snapshot to disk")
    learner.start(wait=False)
    contains(error_of(voter, "member", "add", "m3", "--learner", "--peer-urls=http://127.0.0.1:1"), "too many learner")
    wait_until(lambda: roles(voter).get("m2") == "learner", "m2 has started")
    contains(error_of(learner, "put", "a", "1"), "rpc not supported for learner")
    wait_until(lambda: ctl(voter, "member", "promote", hex_id(learner), check=False)[0] == 0, "m2 is promoted")
    member_id = hex_id(replica)
    replica.stop()
    ctl(voter, "member", "remove", member_id)
    upstream = added(voter, Server(name="m3", binary=os.path.join(official("3.7"), "etcd")), "--learner").start(wait=False)
    wait_for_log(upstream, "published local member")
    equal("Validation on configuration change failed" in upstream.logged(), False)
    contains(upstream.logged(), "applied snapshot")
    upstream.kill()
    stop(learner, voter)


@test
def an_upstream_leader_cannot_promote_a_replica():
    voter = Server(name="m1").start()
    replica = Replica("r1", [voter], FAST).start()
    member_id = hex_id(replica)
    ctl(voter, "put", "a", "1")
    voter.stop()
    voter.binary = os.path.join(official(RECENT), "etcd")
    voter.start()
    wait_for_log(replica, "without support for read replicas")
    wait_until(lambda: replica.metric("etcd_server_has_leader") == 0, "the replica has no leader")
    contains(error_of(voter, "member", "promote", member_id), "in sync with leader")
    ctl(voter, "put", "a", "2")
    voter.stop()
    voter.binary = ETCD
    voter.start()
    replica.wait_healthy()
    equal(roles(voter), {"m1": "leader", "r1": "replica"})
    same_state([voter, replica])
    stop(replica, voter)


@test
def a_restore_has_no_replicas_and_a_replica_can_force_a_new_cluster():
    voter = Server(name="m1").start()
    ctl(voter, "put", "a", "1")
    replica = Replica("r1", [voter], PATIENT).start()
    snapshot = os.path.join(replica.dir, "snapshot.db")
    ctl(replica, "snapshot", "save", snapshot)
    stop(replica, voter)
    shutil.rmtree(voter.data_dir)
    subprocess.run([os.path.join(BUILD, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", voter.data_dir, "--name=m1",
                    f"--initial-cluster=m1={voter.peer_url}", f"--initial-advertise-peer-urls={voter.peer_url}"],
                   capture_output=True, check=True)
    voter.start()
    equal(roles(voter), {"m1": "leader"})
    voter.stop()
    replica.flags = ["--force-new-cluster", f"--initial-advertise-peer-urls={replica.peer_url}", f"--initial-cluster=r1={replica.peer_url}"]
    replica.start()
    equal(roles(replica), {"r1": "leader"})
    wait_until(lambda: replica.metric("etcdc_server_is_read_replica") == 0, "r1 is a voter")
    ctl(replica, "put", "b", "1")
    equal(ctl(replica, "get", "a", "--print-value-only")[1], "1\n")
    replica.stop()


run()
