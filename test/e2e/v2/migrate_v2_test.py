"""etcdctl migrate: v2 keys into the v3 store of a stopped member. Debian's etcdctl 3.4 does the same with a copy of the
directory, and both stores have to be equal."""
import json
import os
import shutil
import signal
import stat
import subprocess

from harness import ETCD, ETCDCTL, Server, contains, ctl, equal, run, scratch, test, which

TRANSFORMER = """#!/usr/bin/python3
import fcntl, json, struct, sys, termios, time
def field(number, value):
    out = b""
    head = number << 3 | (2 if isinstance(value, bytes) else 0)
    for varint in [head] + ([len(value)] if isinstance(value, bytes) else [value]):
        while varint > 127:
            out, varint = out + bytes([varint & 127 | 128]), varint >> 7
        out += bytes([varint])
    return out + (value if isinstance(value, bytes) else b"")
text, decoder = sys.stdin.read(), json.JSONDecoder()
while text:
    node, end = decoder.raw_decode(text)
    text = text[end:]
    if not node.get("dir"):
        row = field(1, b"moved" + node["key"].encode()) + field(2, node["createdIndex"]) + field(3, node["modifiedIndex"])
        row += field(4, 1) + field(5, node["value"].upper().encode())
        sys.stdout.buffer.write(struct.pack("<q", len(row)) + row)
sys.stdout.flush()
# Upstream closes the pipe when the program exits, and drops what it has not read yet.
while any(fcntl.ioctl(1, termios.FIONREAD, bytes(4))):
    time.sleep(0.01)
"""


def fill(snapshot_count, binary=None):
    """A stopped member with v2 keys of all kinds, and none of the v3 API."""
    server = Server(binary or which("etcd"), flags=["--enable-v2", f"--snapshot-count={snapshot_count}"]).start()
    lines = [f"set /dir/{i}/key value {i}" for i in range(20)] + [
        "set /dir/3/key again", "set /top <&>ä", "set /_hidden 1", "set /dir/_hidden/x 1", "set /expires soon --ttl 10000",
        "mkdir /empty", "set /gone 1", "rm /gone", "mk --in-order /queue job", "rm --recursive /dir/7", "set /nothing |"]
    for line in lines:
        words = line.replace("|", "").split(" ")
        words = words if len(words) < 4 or words[0] != "set" or "--ttl" in words else words[:2] + [" ".join(words[2:])]
        done = subprocess.run([which("etcdctl"), "--endpoints", server.url, *words], capture_output=True, text=True,
                              stdin=subprocess.DEVNULL, env=os.environ | {"ETCDCTL_API": "2"}, timeout=30, check=False)
        equal(done.returncode, 0, f"{words} {done.stderr}")
    server.stop()
    return server


def migrate(program, folder, *words):
    done = subprocess.run([program, "migrate", "--data-dir", folder, *words], capture_output=True, text=True, timeout=60,
                          env=os.environ | {"ETCDCTL_API": "3"}, check=False)
    return done.returncode, done.stdout, done.stderr


def contents(source, folder, binary):
    """All v3 keys with their revisions, as a server on this copy has them, and the hash over the rows."""
    source.data_dir, source.binary = folder, binary
    source.start()
    rows = json.loads(ctl(source, "get", "", "--prefix", "-w", "json")[1])
    hashed = json.loads(ctl(source, "endpoint", "hashkv", "-w", "json")[1])[0]["HashKV"]["hash"]
    old = source.get("/v2/keys/top")[2]
    source.stop()
    return rows.get("kvs", []), rows["header"]["revision"], hashed, old


def both(source, *words):
    """The directory after either program has migrated a copy of it."""
    answers = []
    for program in (which("etcdctl"), ETCDCTL):
        folder = os.path.join(scratch("copy"), "data")
        shutil.copytree(source.data_dir, folder)
        code, out, errors = migrate(program, folder, *words)
        equal(code, 0, errors)
        equal([name for name in os.listdir(f"{folder}/member/snap") if "tmp" in name], [])
        answers.append(([line for line in out.splitlines() if line[0] != "{"], folder))  # without theirs for the log
    equal(answers[1][0], answers[0][0])
    return [folder for _, folder in answers]


@test
def the_same_keys_get_the_same_revisions():
    for snapshot_count, words in ((10, []), (10000, []), (10, ["--no-ttl"])):
        source = fill(snapshot_count)
        theirs, ours = both(source, *words)
        want = contents(source, theirs, which("etcd"))
        equal(len(want[0]), 23 - len(words), want[0])
        equal(contents(source, ours, which("etcd")), want)
        equal(contents(source, ours, ETCD), want)


@test
def a_directory_of_ours_is_migrated_alike():
    source = fill(10, ETCD)
    theirs, ours = both(source)
    equal(contents(source, ours, ETCD), contents(source, theirs, ETCD))


@test
def a_directory_without_a_database_gets_one():
    source = fill(10)  # as etcd 2 leaves it
    os.remove(f"{source.data_dir}/member/snap/db")
    theirs, ours = both(source)
    want = contents(source, theirs, which("etcd"))
    equal(len(want[0]), 23)
    equal(contents(source, ours, which("etcd")), want)
    equal(contents(source, ours, ETCD), want)


@test
def a_program_of_the_users_may_change_the_keys():
    source = fill(10)
    program = os.path.join(scratch("program"), "transformer")
    with open(program, "w", encoding="utf-8") as file:
        file.write(TRANSFORMER)
    os.chmod(program, stat.S_IRWXU)
    theirs, ours = both(source, "--transformer", program)
    want = contents(source, theirs, which("etcd"))
    equal(len(want[0]), 23)
    equal(contents(source, ours, which("etcd")), want)
    code, out, errors = migrate(ETCDCTL, source.data_dir, "--transformer", "false")
    equal((code, out), (1, "failed to transform keys\n"))
    contains(errors, "exit status 1")
    with open(program, "w", encoding="utf-8") as file:
        file.write("#!/bin/sh\nkill $PPID\n")
    equal(migrate(ETCDCTL, source.data_dir, "--transformer", program)[0], -signal.SIGTERM)
    equal([name for name in os.listdir(f"{source.data_dir}/member/snap") if name.startswith("tmp")], [])


@test
def what_would_lose_keys_is_refused():
    source = fill(10000)
    source.start()
    contains(migrate(ETCDCTL, source.data_dir)[2], "is in use")
    for i in range(10):
        ctl(source, "put", "new", str(i))
    source.stop()
    code, _, errors = migrate(ETCDCTL, source.data_dir)
    equal(code, 1)
    contains(errors, "the v3 store has already reached revision 11, and the lowest v2 index is")
    source.start()
    equal(ctl(source, "get", "new")[1], "new\n9\n")
    source.stop()
    equal(migrate(ETCDCTL, scratch("empty"))[0], 1)
    equal(migrate(ETCDCTL, "")[2], 'Error: required flag(s) "data-dir" not set\n\n')


@test
def the_current_directory_is_migrated_when_it_is_a_members():
    source = fill(10)
    for binary in (which("etcdctl"), ETCDCTL):
        copy = os.path.join(scratch("here"), "data")
        shutil.copytree(source.data_dir, copy)
        done = subprocess.run([binary, "migrate"], cwd=copy, env={"ETCDCTL_API": "3"}, capture_output=True, text=True, check=False)
        said = [line for line in done.stdout.splitlines() if line[0] != "{"]  # without log lines
        equal((done.returncode, said), (0, ["using default transformer", "finished transforming keys"]), done.stderr)


run()
