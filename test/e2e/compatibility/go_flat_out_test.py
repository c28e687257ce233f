"""Go's clientv3 at full speed. A call that fails on our server and not on Go's is a call lost.

test/go/load makes the calls, and repeats them on Go's server if any has failed. Skipped where Go or its modules cannot be had.
"""
import json
import os
import re
import subprocess

from harness import BUILD, ROOT, Skip, ctl, equal, long_tier, official, run, test
from cluster import Cluster

GO_ETCD = "3.7"
USER = ["-user", "root", "-password", "secret"]


def program(client: str = "") -> str:
    """The load generator, with Go's clientv3 of today or with the named one."""
    done = subprocess.run([f"{ROOT}/tools/go-load", *client.split()], capture_output=True, text=True, check=False)
    if done.returncode == 1:  # no Go, or no modules
        raise Skip(done.stderr.strip())
    equal(done.returncode, 0, done.stderr)
    return done.stdout.strip()


def calls(binary: str | None, load: list[str], members: int = 1, has_users: bool = False) -> dict[str, dict]:
    """What became of each kind of call at a new cluster."""
    cluster = Cluster(members, binaries=[binary] * members).start()
    if has_users:
        for command in ("user add root:secret", "user grant-role root root", "auth enable"):
            ctl(cluster.members[0], *command.split())
    done = subprocess.run([load[0], "-endpoints", cluster.endpoints, *load[1:]], capture_output=True, text=True, check=False)
    cluster.stop()
    assert done.returncode == 0, done.stderr
    return {line["call"]: line for line in map(json.loads, done.stdout.splitlines())}


def show(name: str, results: dict[str, dict]) -> None:
    for call, result in results.items():
        print(f"# {call}, {name}: {result['calls']} calls, mean {result['mean_ms']} ms, slowest {result['slowest_ms']} ms, "
              f"errors {result['errors']}", flush=True)


def compare(load: list[str], members: int = 1, has_users: bool = False, may_time_out: bool = False) -> int:
    """No call fails with an error that Go's server does not give as well. Returns how many failed on ours.
    may_time_out: the deadline is so short that the machine's load decides how many calls exceed it."""
    go_etcd = os.path.join(official(GO_ETCD), "etcd")
    ours = calls(None, load, members, has_users)
    show("ours", ours)
    assert all(line["calls"] > 0 for line in ours.values()), ours
    errors = {call: {error: count for error, count in line["errors"].items()
                     if not (may_time_out and re.search("deadline ?exceeded", error, re.I))} for call, line in ours.items()}
    failed = sum(line["failed"] for line in ours.values())
    if not any(errors.values()) and not any(line["dials"] for line in ours.values()):
        return failed  # no result of Go's server could fail the test
    go = calls(go_etcd, load, members, has_users)
    show("Go's", go)
    lost = {call: {error: count for error, count in found.items() if error not in go[call]["errors"]}
            for call, found in errors.items()}
    assert not any(lost.values()), f"lost: {lost}"
    closed = {call: line["dials"] for call, line in ours.items() if line["dials"] > 0 and go[call]["dials"] == 0}
    assert not closed, f"connections were closed and made again: {closed}"
    return failed


@test
@long_tier
def gets_in_a_row_on_one_connection():
    compare([program(), "get"])


@test
def puts_beside_gets_on_one_connection():
    compare([program(), "put"])


@test
@long_tier
def renewals_one_by_one_from_eight_goroutines():
    compare([program(), "keepalive"])


@test
def short_watches_from_eight_goroutines():
    compare([program(), "watch"])


@test
@long_tier
def large_reads_from_a_hundred_connections():
    compare([program(), "-timeout", "60s", "read"])


@test
@long_tier
def large_streams_and_snapshots():
    compare([program(), "-timeout", "60s", "stream", "snapshot"])


@test
def large_reads_that_meet_their_deadline():
    compare([program(), "-timeout", "300ms", "read"], may_time_out=True)


@test
@long_tier
def large_reads_that_meet_their_deadline_with_an_older_client():
    compare([program("grpc-1.64"), "-timeout", "300ms", "read"], may_time_out=True)


@test
@long_tier
def a_hundred_and_fifty_logins_at_once():
    compare([program(), *USER, "-timeout", "120s", "login"], has_users=True)


@test
@long_tier
def streams_right_after_a_login_at_another_member():
    failed = compare([program(), *USER, "-seconds", "6", "-workers", "8", "session"], members=3, has_users=True)
    equal(failed, 0, "Go's etcd may fail, too")


@test
@long_tier
def our_client_at_full_speed_against_gos_server():
    """Go's server measures the line with a PING for nearly each request."""
    cluster = Cluster(1, binaries=[os.path.join(official(GO_ETCD), "etcd")]).start()
    done = subprocess.run([f"{BUILD}/benchmark", "--endpoints", cluster.endpoints, "--conns", "1", "--clients", "1", "--total", "15000",
                           "range", "foo"], capture_output=True, text=True, check=False)
    cluster.stop()
    print(f"# {re.search(r'Requests/sec:.*', done.stdout).group()}")
    assert done.returncode == 0 and "Error distribution" not in done.stdout, done.stdout + done.stderr


run()
