"""A snapshot has no compacted values, and `snapshot status` verifies all of its bytes."""
import gzip
import os
import pathlib
import subprocess

from harness import BUILD, ETCD, ETCDCTL, Server, contains, ctl, equal, if_official, run, scratch, test, wait_until
from backups import Backup

ETCDUTL = os.path.join(BUILD, "etcdutl")
SECRET = "compacted-secret"
SECRETS = 8


def delete_secrets(server):
    """Returns the revision whose compaction removes them."""
    for i in range(SECRETS):
        ctl(server, "put", f"secret/{i}", stdin=SECRET * 3**i)
    ctl(server, "snapshot", "save", f"{server.dir}/flush.db")  # The secrets reach the database file.
    ctl(server, "del", "secret/", "--prefix")
    ctl(server, "put", "kept", "value")
    return str(SECRETS + 3)


def saved(server):
    path = pathlib.Path(scratch("saved"), "s.db")
    ctl(server, "snapshot", "save", str(path))
    return path


def secrets_in(data):
    assert b"kept" in data, "not an uncompressed database"
    return data.count(SECRET.encode())


@test
def free_pages_reach_neither_a_snapshot_nor_a_backup():
    for writer in [ETCD, *if_official("3.7")]:
        server = Server(binary=writer).start()
        ctl(server, "compaction", "--physical", delete_secrets(server))
        server.stop()
        assert secrets_in(pathlib.Path(server.data_dir, "member/snap/db").read_bytes()) > 0
        server.binary = ETCD
        path = saved(server.start())
        equal(secrets_in(path.read_bytes()), 0)
        with Backup(server.url) as backup:
            wait_until(backup.snapshots, "a snapshot")
            equal(secrets_in(pathlib.Path(backup.snapshots()[0]).read_bytes()), 0)
        restored = Server(binary=writer)
        subprocess.run([os.path.join(os.path.dirname(writer), "etcdutl"), "snapshot", "restore", path, "--data-dir", restored.data_dir,
                        f"--initial-cluster=default={restored.peer_url}", f"--initial-advertise-peer-urls={restored.peer_url}"],
                       check=True, capture_output=True)
        equal(ctl(restored.start(), "get", "", "--prefix")[1], "kept\nvalue\n")


@test
def a_snapshot_waits_for_a_compaction_in_progress():
    server = Server(flags=["--compaction-batch-limit=2", "--compaction-sleep-interval=50ms"]).start()
    ctl(server, "compaction", delete_secrets(server))
    equal(secrets_in(saved(server).read_bytes()), 0)


@test
def a_long_compaction_does_not_prevent_a_snapshot():
    server = Server(flags=["--compaction-batch-limit=1", "--compaction-sleep-interval=10m"]).start()
    ctl(server, "compaction", delete_secrets(server))
    equal(ctl(server, "snapshot", "save", f"{server.dir}/canceled.db", "--command-timeout=200ms", check=False)[0], 5)
    saved(server)
    wait_until(lambda: "the snapshot may contain compacted values" in server.logged(), "the warning")


@test
def the_status_verifies_the_trailing_hash_if_there_is_one():
    path = saved(Server().start())
    whole = path.read_bytes()
    unused = 2000  # No checksum of the database covers the tail of a meta page.
    cases = ((whole, None), (whole[:-32], None),
             (whole[:unused] + b"x" + whole[unused + 1:], "is corrupt: expected sha256"),
             (whole[:-32] + bytes(32), "is corrupt: expected sha256"),
             (whole[:-1], "is truncated within its hash"), (whole + b"\n", "has trailing data"))
    for data, error in cases:
        for program, contents in ((ETCDUTL, data), (ETCDUTL, gzip.compress(data)), (ETCDCTL, data)):
            path.write_bytes(contents)
            done = subprocess.run([program, "snapshot", "status", path], capture_output=True, text=True, check=False)
            equal((done.returncode, bool(done.stdout)), (1, False) if error else (0, True), done.stderr)
            contains(done.stderr, error or "")


run()
