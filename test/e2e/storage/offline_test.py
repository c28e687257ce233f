"""Every offline command on a data directory in every state that a running member leaves.

Each test leaves a member in one state and calls check_commands(), which runs each row of COMMANDS on a copy."""
import glob
import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from harness import (BUILD, ETCD, RECENT, ROOT, WAIT_SECONDS, Server, alarm_comes, contains, ctl, equal, free_port, official, run, scratch,
                     test, wait_until)
from badfs import shim
from cluster import Cluster, wait_for_log
from datadir import db_path, everything, first, hash_kv, must, revision, serving
from mounts import fill, mounted, unmount
from pbtiny import Client, delete_request, message, put_request

ROW_DAMAGE = os.environ.get("ROW_DAMAGE", f"{ROOT}/build/asan/src/storage/row_damage")
MIB = 1 << 20


class Contents(NamedTuple):
    keys: dict[bytes, bytes]
    revision: int
    hash: int


class State(NamedTuple):
    member: Server  # stopped
    acknowledged: Contents
    in_file: Contents  # what the database has without the WAL
    start_flags: tuple[str, ...] = ()  # for a member that lacks a quorum
    is_fenced: bool = False


def contents(member: Server) -> Contents:
    with closing(Client(member)) as client:
        return Contents({first(row, 1): first(row, 5) for row in everything(client)[0]}, revision(client), hash_kv(client)[0])


def populated(member: Server) -> Server:
    """Gives a running member a root user, keys, a compaction and a later history."""
    ctl(member, "user", "add", "root", "--no-password")
    ctl(member, "user", "grant-role", "root", "root")
    with closing(Client(member)) as client:
        client.put_all((b"key/%d" % (number % 20), b"%d" % number * 100) for number in range(50))
        must(client.kv("Compact", message(f1=20, f2=True)))
        must(client.kv("DeleteRange", delete_request(b"key/3")))
    return member


def with_learner(member: Server) -> Server:
    """Populates a single voter. Forcing a new cluster then has a member to remove."""
    ctl(member, "member", "add", "absent", "--learner", f"--peer-urls=http://127.0.0.1:{free_port()}")
    return populated(member)


def stopped(member: Server) -> State:
    held = contents(member)
    member.stop()
    return State(member, held, held)


def etcdutl(*words: str) -> str:
    done = subprocess.run([f"{BUILD}/etcdutl", *words], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, f"{done.args}: {done.stdout}{done.stderr}")
    return done.stdout


def started(state: State, directory: str, wanted: Contents, *flags: str) -> Server:
    member = serving(Server(data_dir=directory, name=state.member.name, flags=flags).start(wait=False))
    equal(contents(member), wanted)
    return member


def check_start(state: State, directory: str, wanted: Contents, *flags: str, is_alone: bool = False) -> None:
    member = started(state, directory, wanted, *flags)
    equal(len(ctl(member, "member", "list")[1].splitlines()), 1 if is_alone or "--force-new-cluster" in flags else 2, "members")
    ctl(member, "alarm", "disarm")
    wait_until(lambda: ctl(member, "put", "afterwards", "1", check=False)[0] == 0, "a write")
    member.kill()


def hashkv(state: State, directory: str) -> None:
    shown = json.loads(etcdutl("hashkv", f"{directory}/member/snap/db", "-w", "json"))
    equal((shown["hashRevision"], shown["hash"]), (state.in_file.revision, state.in_file.hash))
    check_start(state, directory, state.acknowledged, *state.start_flags)  # hashkv opens the file for writing.


def snapshot(state: State, directory: str) -> None:
    shown = json.loads(etcdutl("snapshot", "status", f"{directory}/member/snap/db", "-w", "json"))
    equal((shown["revision"], shown["totalKey"]), (state.in_file.revision, len(state.in_file.keys)))
    etcdutl("snapshot", "restore", f"{directory}/member/snap/db", "--skip-hash-check", "--bump-revision=0", "--data-dir", f"{directory}.restored")
    check_start(state, f"{directory}.restored", state.in_file, is_alone=True)


def verify(_: State, directory: str) -> None:
    etcdutl("verify", "--data-dir", directory)


def defrag(state: State, directory: str) -> None:
    etcdutl("defrag", "--data-dir", directory)
    assert os.path.getsize(f"{directory}/member/snap/db") < os.path.getsize(db_path(state.member))
    check_start(state, directory, state.acknowledged, *state.start_flags)


def backup(state: State, directory: str) -> None:
    etcdutl("backup", "--data-dir", directory, "--backup-dir", f"{directory}.backup")
    check_start(state, f"{directory}.backup", state.acknowledged, "--force-new-cluster")


def migrate(state: State, directory: str) -> None:
    etcdutl("migrate", "--data-dir", directory, "--target-version", "3.6", "--force")
    equal(json.loads(etcdutl("snapshot", "status", f"{directory}/member/snap/db", "-w", "json"))["version"], "3.6.0")
    check_start(state, directory, state.acknowledged, *state.start_flags)


def reset_root_password(state: State, directory: str) -> None:
    Path(f"{directory}.password").write_text("new", encoding="ascii")
    etcdutl("reset-root-password", "--data-dir", directory, "--password-file", f"{directory}.password")
    member = started(state, directory, state.acknowledged, *state.start_flags)
    ctl(member, "auth", "enable")
    wait_until(lambda: ctl(member, "--user=root:new", "get", "key/1", check=False)[0] == 0, "a login with the new password")
    member.kill()


def replace_member(state: State, directory: str, *words: str) -> None:
    if state.is_fenced:
        done = subprocess.run([f"{BUILD}/etcdutl", *words], capture_output=True, text=True)
        equal((done.returncode, "--accept-partial" in done.stderr, glob.glob(f"{directory}/before-*")), (1, True, []), done.stderr)
        words = (*words, "--accept-partial")
    etcdutl(*words, "--dry-run")
    contains(etcdutl(*words), f"Restored revision {state.acknowledged.revision}.")
    member = Server(data_dir=directory, name=state.member.name).start()
    equal(contents(member).keys, state.acknowledged.keys)
    assert contents(member).revision > state.acknowledged.revision + 10**9
    equal(len(ctl(member, "member", "list")[1].splitlines()), 1)
    member.kill()


def force_new_cluster(state: State, directory: str) -> None:
    replace_member(state, directory, "force-new-cluster", "--data-dir", directory)


def recover(state: State, directory: str) -> None:
    settings = Path(f"{directory}.settings")
    settings.write_text(f'DAEMON_ARGS="{" ".join(Server(data_dir=directory, name=state.member.name).command()[1:])}"', encoding="utf-8")
    lost = re.findall(r"--lost=\S+", etcdutl("recover", f"--env-file={settings}", "--dry-run", "--accept-partial"))
    replace_member(state, directory, "recover", f"--env-file={settings}", *lost, "--yes")


def force_flag(state: State, directory: str) -> None:
    check_start(state, directory, state.acknowledged, "--force-new-cluster")


COMMANDS: dict[str, Callable[[State, str], None]] = {
    "backup": backup, "defrag": defrag, "force-new-cluster": force_new_cluster, "hashkv": hashkv, "migrate": migrate,
    "recover": recover, "reset-root-password": reset_root_password, "snapshot": snapshot, "verify": verify, "etcd --force-new-cluster": force_flag,
}


def check_commands(state: State) -> None:
    failures = []
    for name, check in COMMANDS.items():
        directory = f"{scratch('offline')}/data"
        subprocess.run(["cp", "-a", "--sparse=always", state.member.data_dir, directory], check=True)
        try:
            check(state, directory)
        except AssertionError as failure:
            failures.append(f"{name}: {str(failure)[-1500:]}")
    assert not failures, "\n".join(failures)


@test
def the_table_has_every_command():
    listed = set(re.findall(r"^  ([a-z][a-z-]+) +[A-Z]", etcdutl("--help"), re.M))
    equal(listed - {"completion", "help", "version"}, set(COMMANDS) - {"etcd --force-new-cluster"})


@test
def shrunk():
    member = with_learner(Server(flags=["--backend-shrink-delay=200ms"]).start())
    with closing(Client(member)) as client:
        client.put_all((b"large/%d" % number, bytes(MIB // 4)) for number in range(70))
        must(client.kv("DeleteRange", delete_request(b"large/", b"large0")))
        must(client.kv("Put", put_request(b"last", b"1")))
        must(client.kv("Compact", message(f1=revision(client), f2=True)))
        must(client.kv("Put", put_request(b"last", b"2")))
    wait_until(lambda: member.metric("etcd_mvcc_db_total_size_in_bytes") < 4 * MIB, "a smaller database")
    check_commands(stopped(member))


@test
def killed_with_writes_that_only_the_wal_has():
    member = with_learner(Server(flags=["--backend-batch-interval=1h"]).start())
    in_file = contents(member)
    ctl(member.restart(), "put", "late", "1")
    with closing(Client(member)) as client:
        keys = {first(row, 1): first(row, 5) for row in everything(client)[0]}
    member.kill()  # A hash would commit the write, so a copy supplies it.
    copy = Server()
    subprocess.run(["cp", "-a", "--sparse=always", member.data_dir, copy.data_dir], check=True)
    check_commands(State(member, Contents(keys, in_file.revision + 1, stopped(copy.start()).acknowledged.hash), in_file))


@test
def the_file_of_a_killed_member_lacks_only_its_last_writes():
    """At the default interval of 100 ms, it lacks two or three. The rest of the allowance is for a busy host."""
    member = Server().start()
    with closing(Client(member)) as client:
        for number in range(80):
            time.sleep(0.05)
            must(client.kv("Put", put_request(b"%d" % number, b"1")))
    member.kill()
    kept = json.loads(etcdutl("snapshot", "status", db_path(member), "-w", "json"))["totalKey"]
    assert kept >= 40, f"the file has {kept} of 80 keys"


@test
def over_its_quota():
    member = with_learner(Server(flags=[f"--quota-backend-bytes={MIB}"]).start())
    wait_until(lambda: ctl(member, "put", "large", stdin="x" * 200_000, check=False)[0] != 0, "a rejected write")
    alarm_comes(member)
    check_commands(stopped(member))


@test
def stopped_on_a_full_disk():
    point = mounted(100 * MIB, "tmpfs")
    member = with_learner(Server(data_dir=f"{point}/data").start())
    fill(point, 0)
    wait_until(lambda: ctl(member, "put", "large", stdin="x" * 200_000, check=False)[0] != 0, "a rejected write")
    alarm_comes(member)
    check_commands(stopped(member))
    unmount(point)


@test
def killed_during_a_defragmentation():
    member = with_learner(Server(env={"LD_PRELOAD": shim(), "BADFS": "fdatasync:db.tmp.defrag:1:0"}).start())
    held = contents(member)
    member.process.expect_exit(-9)
    ctl(member, "defrag", check=False)
    equal(member.process.wait(WAIT_SECONDS), -9)
    assert glob.glob(f"{db_path(member)}.tmp.*")
    check_commands(State(member, held, held))


@test
def fenced():
    cluster = Cluster().expect_damage().start()
    leader = populated(cluster.leader())
    member = cluster.others(leader)[0]
    ctl(leader, "put", "sound", "1")
    keys = contents(member).keys
    member.stop()
    subprocess.run([ROW_DAMAGE, db_path(member), "sound", "wrong"], check=True)
    member.start()
    ctl(leader, "put", "sound", "2")
    wait_for_log(member, "this member differs from the majority")
    contains(ctl(member, "get", "sound", "--consistency=s", check=False)[2], "Error")
    with closing(Client(member)) as client:
        held = Contents(keys | {b"wrong": b"1", b"sound": b"2"}, contents(leader).revision, hash_kv(client)[0])
    member.stop()
    cluster.kill()
    check_commands(State(member, held, held, ("--force-new-cluster",), is_fenced=True))


@test
def migrated_from_upstream():
    member = with_learner(Server(binary=f"{official(RECENT)}/etcd").start())
    member.stop()
    member.binary = ETCD
    ctl(member.start(), "put", "migrated", "1")
    check_commands(stopped(member))


run()
