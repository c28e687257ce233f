"""Behaviour that scripts and service managers rely on. Each test also runs against upstream 3.7."""
import glob
import json
import os
import socket
import subprocess

from harness import ETCD, ETCDCTL, ROOT, Server, contains, ctl, equal, free_port, if_official, run, scratch, test, which
from datadir import db_path, rows

SERVERS = [ETCD] + if_official("3.7")
CLIENTS = [ETCDCTL] + if_official("3.7", "etcdctl")


@test
def hex_changes_only_the_json_of_member_commands():
    server = Server().start()
    ctl(server, "put", "ab", "cd")
    lease = ctl(server, "lease", "grant", "500")[1].split()[1]
    member = ctl(server, "member", "list")[1].split(",")[0]
    for binary in CLIENTS:
        def shown(*words, stdin=None):
            return json.loads(ctl(server, *words, "-w", "json", binary=binary, stdin=stdin)[1])

        equal(shown("get", "ab", "--hex"), shown("get", "ab"))
        equal(shown("txn", "--hex", stdin="\nget ab\n\n\n"), shown("txn", stdin="\nget ab\n\n\n"))
        equal(shown("lease", "list", "--hex")["leases"], [{"id": int(lease, 16)}])
        equal(shown("endpoint", "status", "--hex")[0]["Status"]["leader"], int(member, 16))
        equal(shown("member", "list", "--hex")["members"][0]["ID"], member)
        equal(shown("member", "update", member, "--peer-urls", server.peer_url, "--hex")["header"]["member_id"], member)
    equal(json.loads(ctl(server, "get", "ab", "-w", "json-hex")[1])["kvs"][0]["key"], "6162")
    server.stop()


@test
def the_root_role_shows_the_full_range_despite_grants():
    for binary in SERVERS:
        server = Server(binary).start()
        ctl(server, "role", "add", "root")
        ctl(server, "role", "grant-permission", "root", "read", "a")
        equal(ctl(server, "role", "get", "root")[1], "Role root\nKV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>\n")
        equal(json.loads(ctl(server, "role", "get", "root", "-w", "json")[1])["perm"], [{"permType": 2, "range_end": "AA=="}])
        server.stop()


def refusal(server):
    """Returns the output of a server that must not start."""
    done = subprocess.run(server.command(), capture_output=True, text=True, timeout=60, check=False)
    equal(done.returncode, 1, done.stderr)
    return done.stderr


@test
def an_https_metrics_url_without_a_certificate_is_named():
    for binary in SERVERS:
        server = Server(binary, flags=["--listen-metrics-urls", f"https://127.0.0.1:{free_port()}"])
        contains(refusal(server), "must be provided for metrics secure url")


@test
def readiness_is_sent_to_path_and_abstract_sockets():
    for binary in SERVERS:
        for name in (f"{scratch('notify')}/s", f"@etcdc-notify-{free_port()}"):
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
                manager.bind("\0" + name[1:] if name[0] == "@" else name)
                manager.settimeout(60)
                server = Server(binary, env={"NOTIFY_SOCKET": name}).start()
                equal(manager.recv(100), b"READY=1")
                server.stop()


@test
def a_failed_readiness_notification_is_logged():
    server = Server(env={"NOTIFY_SOCKET": f"{scratch('notify')}/missing"}).start()
    ctl(server, "put", "a", "b")
    server.stop()
    contains(server.logged(), "failed to notify systemd for readiness")


def remove_snap_files(server):
    paths = glob.glob(f"{server.data_dir}/member/snap/*.snap")
    assert paths, "the member has written no snapshot"
    for path in paths:
        os.remove(path)


def write_until_snapshot(server):
    """Writes keys until a new .snap file exists, and then until its WAL record must be durable."""
    before = server.logged().count("saved snapshot to disk")
    for _ in range(2000):
        ctl(server, "put", "filler", "x")
        if server.logged().count("saved snapshot to disk") > before + 1:
            return
    raise AssertionError("the member writes no snapshots")


def add_learner(server):
    words = ("member", "add", "learner", "--learner", "--peer-urls", f"http://127.0.0.1:{free_port()}", "-w", "json")
    return f"{json.loads(ctl(server, *words)[1])['member']['ID']:x}"


@test
def a_directory_without_snap_files_and_first_wal_segment_starts():
    server = Server(flags=["--snapshot-count=5"]).start()
    ctl(server, "member", "remove", add_learner(server))
    while len(glob.glob(f"{server.data_dir}/member/wal/*.wal")) < 2:
        ctl(server, "put", "big", stdin="x" * 1400000)
    write_until_snapshot(server)
    # These changes follow the last snapshot, so the database's membership is ahead of it.
    server.flags = []
    server.restart()
    ctl(server, "member", "remove", add_learner(server))
    add_learner(server)
    ctl(server, "put", "last", "value")
    members = ctl(server, "member", "list")[1]
    last_index = json.loads(ctl(server, "endpoint", "status", "-w", "json")[1])[0]["Status"]["raftIndex"]
    server.stop()
    remove_snap_files(server)
    os.remove(min(glob.glob(f"{server.data_dir}/member/wal/*.wal")))

    server.flags = ["--enable-v2"]
    contains(refusal(server), "keys of the v2 API would be lost")
    server.flags = []

    # The WAL contradicts the membership in the database of another cluster.
    other = Server().start()
    for _ in range(last_index):
        equal(other.get("/v3/kv/put", method="POST", data=b'{"key":"YQ=="}')[0], 200)
    other.stop()
    database = f"{server.data_dir}/member/snap/db"
    os.rename(database, f"{server.dir}/db")
    os.rename(f"{other.data_dir}/member/snap/db", database)
    contains(refusal(server), "cannot be recovered from the database instead: the database and the WAL are inconsistent: the WAL lists member")
    os.replace(f"{server.dir}/db", database)

    for binary in [ETCD] + SERVERS:
        server.binary = binary
        server.start()
        equal(ctl(server, "member", "list")[1], members)
        equal(ctl(server, "get", "last", "--print-value-only")[1], "value\n")
        ctl(server, "put", "last", "value")
        server.kill()

    # A member without .snap files can also become a new cluster, and then writes them again.
    for path in glob.glob(f"{server.data_dir}/member/snap/*.snap"):
        os.remove(path)
    server.binary, server.flags = ETCD, ["--force-new-cluster", "--snapshot-count=5"]
    write_until_snapshot(server.start())
    server.flags = ["--enable-v2"]
    equal(len(ctl(server.restart(), "member", "list")[1].splitlines()), 1)
    server.stop()


@test
def former_members_of_a_restore_by_3_4_do_not_reach_upstream():
    old = Server(binary=which("etcd"), flags=["--initial-cluster-token=former"]).start()
    ctl(old, "put", "a", "kept")
    snapshot = f"{old.dir}/snapshot.db"
    ctl(old, "snapshot", "save", snapshot, binary=which("etcdctl"))
    old.stop()
    server = Server(binary=which("etcd"))
    ctl(old, "snapshot", "restore", snapshot, "--data-dir", server.data_dir, f"--initial-cluster=default={server.peer_url}",
        f"--initial-advertise-peer-urls={server.peer_url}", binary=which("etcdctl"))
    server.start().stop()
    equal(len(rows(db_path(server), "members")), 2, "3.4 keeps the former member")
    for server.binary in SERVERS:
        server.start()
        equal(len(ctl(server, "member", "list")[1].splitlines()), 1)
        equal(ctl(server, "get", "a", "--print-value-only")[1], "kept\n")
        server.stop()
        equal(len(rows(db_path(server), "members")), 1)


@test
def a_member_that_3_4_has_just_added_is_no_former_member():
    server = Server(binary=which("etcd")).start()
    ctl(server, "put", "a", "kept")
    ctl(server, "member", "add", "new", "--learner", "--peer-urls=http://127.0.0.1:1")
    server.stop()
    server.binary = SERVERS[0]
    equal(len(ctl(server.start(), "member", "list")[1].splitlines()), 2)
    server.stop()
    assert "deleting a former member" not in server.logged()


@test
def a_complete_wal_restores_v2_keys_without_snap_files():
    server = Server(flags=["--snapshot-count=5", "--enable-v2"]).start()
    equal(server.get("/v2/keys/a?value=kept", method="PUT")[0], 201)
    write_until_snapshot(server)
    server.stop()
    remove_snap_files(server)
    contains(server.start().get("/v2/keys/a?quorum=true")[2], '"value":"kept"')
    server.stop()


@test
def the_version_names_a_commit_of_this_repository():
    shown = subprocess.run([ETCD, "--version"], capture_output=True, text=True, check=True).stdout
    sha = shown.splitlines()[1].removeprefix("Git SHA: ")
    if os.path.exists(f"{ROOT}/.git"):
        subprocess.run(["git", "-C", ROOT, "-c", "safe.directory=*", "cat-file", "-e", f"{sha}^{{commit}}"], check=True)
    else:
        equal(sha, os.environ.get("ETCDC_GIT_SHA", "Not provided"))


run()
