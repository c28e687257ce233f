"""backup: a copy of a member's directory, v2 keys and all, from which --force-new-cluster founds a new cluster."""
import os
import shutil
import subprocess

from harness import BUILD, ETCDCTL, Server, contains, ctl, equal, long_tier, run, scratch, test, which

UTL = os.path.join(BUILD, "etcdutl")


def v2(server, *words):
    done = subprocess.run([which("etcdctl"), "--endpoints", server.url, *words], capture_output=True, text=True,
                          timeout=60, env=os.environ | {"ETCDCTL_API": "2"}, check=False)
    equal(done.returncode, 0, done.stderr)
    return done.stdout


def fill(snapshot_count):
    """A stopped Go member with keys of both APIs, some of them behind its last .snap file."""
    server = Server(which("etcd"), flags=["--enable-v2", f"--snapshot-count={snapshot_count}"]).start()
    for i in range(15):
        v2(server, "set", f"/dir/old{i}", f"old {i}")
        ctl(server, "put", f"new{i}", f"new {i}")
    equal(server.stop() in (0, -15), True)
    return server


def serve_copy(folder, wal_dir=None):
    """The stock etcd on the copy, which then is a cluster of one."""
    flags = ["--enable-v2", "--force-new-cluster"] + (["--wal-dir", wal_dir] if wal_dir else [])
    return Server(which("etcd"), data_dir=folder, flags=flags).start()


def back_up(program, words, env=None):
    done = subprocess.run([program, "backup", *words], capture_output=True, text=True, timeout=60,
                          env=os.environ | (env or {}), check=False)
    return done.returncode, done.stderr


@test
def keys_of_both_apis_are_in_the_copy():
    for snapshot_count in (10, 10000):
        source = fill(snapshot_count)
        folder = os.path.join(scratch("copy"), "data")
        equal(back_up(UTL, ["--data-dir", source.data_dir, "--backup-dir", folder])[0], 0)
        copy = serve_copy(folder)
        for i in range(15):
            equal(v2(copy, "get", f"/dir/old{i}"), f"old {i}\n")
            equal(ctl(copy, "get", f"new{i}", "--print-value-only")[1], f"new {i}\n")
        equal(len(v2(copy, "member", "list").splitlines()), 1)
        v2(copy, "set", "/dir/more", "1")
        copy.restart()
        equal(v2(copy, "get", "/dir/more"), "1\n")
        copy.stop()


@test
@long_tier
def a_copy_by_etcd_3_4_of_our_directory_has_every_key():
    """Its log has the entries behind the snapshot before the snapshot's record. Taken while the member serves.

    3.4 leaves v3 entries out and counts the commit index down by them: it must have counted each of them."""
    for snapshot_count, puts in ((1, 0), (7, 0), (1, 1), (1, 2), (1000, 0)):
        source = Server(flags=["--enable-v2", f"--snapshot-count={snapshot_count}"]).start()
        for i in range(15):
            v2(source, "set", f"/dir/old{i}", f"old {i}")
        for i in range(puts):
            ctl(source, "put", f"new{i}", "1")
        folder = os.path.join(scratch("copy"), "data")
        equal(back_up(which("etcdctl"), ["--data-dir", source.data_dir, "--backup-dir", folder], {"ETCDCTL_API": "2"})[0], 0)
        source.stop()
        judged = serve_copy(shutil.copytree(folder, folder + ".judged"))
        for i in range(15):
            equal(v2(judged, "get", f"/dir/old{i}"), f"old {i}\n")
        judged.stop()
        copy = Server(data_dir=folder, flags=["--enable-v2", "--force-new-cluster"])
        copy.peer_url = source.peer_url  # as with default URLs: the copy still lists the source, under this URL
        copy.start()
        for i in range(15):
            equal(v2(copy, "get", f"/dir/old{i}"), f"old {i}\n")
        v2(copy, "set", "/dir/more", "1")
        copy.restart()
        equal(v2(copy, "get", "/dir/more"), "1\n")
        members = v2(copy, "member", "list").splitlines()
        equal(len(members), 1)
        contains(members[0], f"peerURLs={source.peer_url} ")
        copy.stop()


@test
def the_v2_command_leaves_the_database_out_unless_asked():
    source = fill(10)
    for words, want in (([], ""), (["--with-v3"], "new 7\n")):
        folder, log = scratch("copy"), os.path.join(scratch("wal"), "wal")
        equal(back_up(ETCDCTL, ["--data-dir", source.data_dir, "--backup-dir", folder, "--backup-wal-dir", log, *words],
                      {"ETCDCTL_API": "2"})[0], 0)
        copy = serve_copy(folder, log)
        equal(v2(copy, "get", "/dir/old7"), "old 7\n")
        equal(ctl(copy, "get", "new7", "--print-value-only")[1], want)
        copy.stop()


@test
def what_cannot_be_copied_is_said():
    source = fill(10)
    folder = scratch("copy")
    equal(back_up(UTL, ["--data-dir", source.data_dir]), (1, 'Error: required flag(s) "backup-dir" not set\n\n'))
    equal(back_up(UTL, ["--data-dir", folder, "--backup-dir", os.path.join(folder, "x")])[0], 1)
    source.start()
    code, errors = back_up(UTL, ["--data-dir", source.data_dir, "--backup-dir", folder])
    equal(code, 1)
    contains(errors, "is in use")
    code, errors = back_up(UTL, ["--data-dir", source.data_dir, "--backup-dir", os.path.join(folder, "y"), "--with-v3=false"])
    equal(code, 0, errors)
    source.stop()


run()
