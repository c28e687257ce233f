"""`etcdutl force-new-cluster`, `etcdctl endpoint compare`, and `etcd --check-config` for a service."""
import subprocess
from pathlib import Path

from harness import BUILD, ETCD, Server, contains, ctl, equal, free_port, official, run, scratch, test, wait_until
from cluster import Cluster, added, same_state

ROOT = "--user=root:secret"


def outcome(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    return done.returncode, done.stdout, done.stderr


def fails(result, reason):
    assert result[0] != 0 and "agree" not in result[1], result
    contains(result[2], reason)


def force(server, *flags):
    return outcome(f"{BUILD}/etcdutl", "force-new-cluster", f"--data-dir={server.data_dir}", *flags)


def compare(server, *flags):
    return ctl(server, *flags, "endpoint", "compare", check=False)


@test
def forcing_keeps_the_old_data_and_suits_upstream():
    cluster = Cluster(flags=["--snapshot-count=5"]).start()
    survivor, other, _ = cluster.members
    ctl(survivor, "put", "a", "1")
    fails(force(survivor), "is running")
    cluster.kill()
    fails(force(survivor, f"--wal-dir={survivor.dir}"), "has no WAL")
    fails(force(survivor, f"--copy-dir={other.data_dir}"), "nothing was changed")
    assert Path(other.data_dir, "member/snap/db").exists()
    segment, = Path(survivor.data_dir).glob("member/wal/*.wal")
    torn = segment.read_bytes()[:1 << 20].rstrip(b"\0")
    torn += bytes(-len(torn) % 8) + b"\x40" + bytes(7) + b"\x08"
    segment.write_bytes(torn)
    elsewhere = Path(scratch("copy"), "data")
    for flags, removals in ((["--dry-run"], 2), ([], 2), ([f"--copy-dir={elsewhere}"], 0)):
        status, text, _ = force(survivor, *flags)
        equal((status, text.count("Removing member"), other.peer_url in text), (0, removals, removals > 0), text)
    copy, = Path(survivor.data_dir).glob("before-force-*")
    equal((copy / "member/wal" / segment.name).read_bytes() == torn, True, "the copy is untouched")
    for survivor.binary in (f"{official('3.7')}/etcd", ETCD):
        equal(ctl(survivor.start(), "put", "a", "1", "--prev-kv")[1], "OK\na\n1\n")
        contains(ctl(survivor, "get", "a", "--rev=2", check=False)[2], "compacted")
        survivor.stop()
    survivor.data_dir = str(elsewhere)
    equal(ctl(survivor.start(), "get", "a")[1], "a\n1\n")
    survivor.stop()
    survivor.data_dir = str(copy)
    cluster.start()
    contains(compare(other)[1], "voters: 3")


@test
def a_comparison_reads_an_upstream_learner_and_fails_without_evidence():
    voter, learner = Server(name="a", flags=["--bcrypt-cost=4"]).start(), Server(f"{official('3.7')}/etcd", name="b")
    for part in range(3):  # More than the first page.
        ctl(voter, "txn", stdin="\n" + "".join(f"put k{part}-{n} value-{part}-{n}.\n" for n in range(100)) + "\n\n")
    added(voter, learner, "--learner").start(wait=False)
    ctl(voter, "user", "add", "root:secret")
    ctl(voter, "auth", "enable")
    wait_until(lambda: "voters: 1, learners: 1" in compare(voter, ROOT)[1], lambda: compare(voter, ROOT)[2])
    fails(compare(voter), "user name is empty")
    learner.stop()
    fails(compare(voter, ROOT, "--command-timeout=2s"), "(b)")
    database = Path(learner.data_dir, "member/snap/db")
    database.write_bytes(database.read_bytes().replace(b"value-2-77.", b"VALUE-2-77."))
    learner.start(wait=False)
    wait_until(lambda: 'in the key "k2-77"' in compare(voter, ROOT)[2], lambda: compare(voter, ROOT)[2])


@test
def a_comparison_notices_another_cluster_and_a_url_that_leads_to_another_member():
    cluster = Cluster(2).start()
    first, second = cluster.members
    fails(compare(first, f"--endpoints={Server().start().url}"), "is not a member of the cluster")
    second.flags = [*second.flags, f"--advertise-client-urls={first.url}"]
    second.restart()
    same_state(cluster.members)
    fails(compare(first), "another server responds")


@test
def a_comparison_notices_two_leaders_with_the_same_data():
    cluster = Cluster().expect_damage().start()
    first, _, last = cluster.members
    last.stop()
    last.flags = [*last.flags, "--force-new-cluster", f"--listen-peer-urls=http://127.0.0.1:{free_port()}"]
    last.start()
    fails(compare(first), "its leader is")


@test
def a_check_reads_the_environment_file_and_prints_one_for_upstream():
    server = Server(flags=["--force-new-cluster"]).start()
    contains(ctl(server, "diagnose", check=False)[1], "--force-new-cluster is set")
    path = Path(scratch("service"), "etcd")
    path.write_text(f"""ETCD_NAME=old\nETCD_NAME="a b"\nETCD_FORCE_NEW_CLUSTER=true\nGOGC=50
DAEMON_ARGS="--data-dir '{server.data_dir}' --max-txn-ops=7 --scrub-interval=1h"\n""")
    check = (ETCD, "--check-config", f"--env-file={path}")
    contains(outcome(*check)[1], "valid.\nWarning: --force-new-cluster")
    equal({line for line in outcome(*check, "--print-upstream-env")[1].splitlines() if "_URLS=" not in line},
          {'ETCD_NAME="a b"', f"ETCD_DATA_DIR={server.data_dir}", "ETCD_MAX_TXN_OPS=7", "GOGC=50",
           "# Left out: ETCD_FORCE_NEW_CLUSTER", "# Left out: --scrub-interval"})
    fails(outcome(ETCD, f"--env-file={path}"), "need --check-config")
    for text, reason in (("ETCD_DATA_DIR=/missing\n", "has no WAL"), ("#\\\nETCD_NAME=a\n", "line 2 of")):
        path.write_text(text)
        fails(outcome(*check, "--print-upstream-env"), reason)


run()
