"""etcdutl migrate marks a member's files for another version of etcd: the same refusals and the same
marks as the official etcdutl, whose servers then start on them."""
import json
import os
import shutil
import subprocess
import time

from harness import BUILD, Server, contains, ctl, equal, official, run, scratch, test

ETCDUTL = os.path.join(BUILD, "etcdutl")


def utl(binary, *args):
    done = subprocess.run([binary, *args], capture_output=True, text=True, timeout=60, check=False)
    errors = [line for line in done.stderr.splitlines() if line.startswith("Error: ")]
    return done.returncode, errors


def marked(data_dir):
    done = subprocess.run([ETCDUTL, "snapshot", "status", f"{data_dir}/member/snap/db", "-w", "json"],
                          capture_output=True, text=True, check=True)
    return json.loads(done.stdout)["version"]


def stopped_member():
    server = Server().start()
    ctl(server, "put", "k", "v")
    server.stop()
    return server


@test
def marks_and_refusals_are_those_of_the_official_one():
    theirs = os.path.join(official("3.7"), "etcdutl")
    data_dir = stopped_member().data_dir
    copy = os.path.join(scratch("copy"), "data")
    shutil.copytree(data_dir, copy)
    for target in ["3.6", "3.6", "3.7", "3.5", "3.5", "3.4", "3.8", "4.0", "3", "3.x", "3.7.0", "3.7", "3.6"]:
        args = ["migrate", "--target-version", target, "--data-dir"]
        equal(utl(ETCDUTL, *args, data_dir), utl(theirs, *args, copy), target)
        equal(marked(data_dir), marked(copy), target)
    for target in "3.9", "3.6", "3.5":
        args = ["migrate", "--force", "--target-version", target, "--data-dir"]
        equal(utl(ETCDUTL, *args, data_dir), utl(theirs, *args, copy), target)
        equal(marked(data_dir), marked(copy), target)
    equal(utl(ETCDUTL, "migrate")[1], utl(theirs, "migrate")[1][:1])


@test
def the_outcome_is_logged_with_the_messages_of_upstream():
    data_dir = stopped_member().data_dir
    for target, message in [("3.6", 'updated storage version\t{"new-storage-version": "3.6.0"}'),
                            ("3.6", 'storage version up-to-date\t{"storage-version": "3.6"}'),
                            ("3.8", 'forcefully set storage version\t{"storage-version": "3.8"}'),
                            ("3.5", "forcefully cleared storage version")]:
        done = subprocess.run([ETCDUTL, "migrate", "--force", "--data-dir", data_dir, "--target-version", target],
                              capture_output=True, text=True, timeout=60, check=True)
        contains(done.stderr, message)


@test
def an_older_official_server_starts_on_migrated_files():
    member = stopped_member()
    equal(utl(ETCDUTL, "migrate", "--data-dir", member.data_dir, "--target-version", "3.7"), (0, []))
    equal(utl(ETCDUTL, "migrate", "--data-dir", member.data_dir, "--target-version", "3.6"), (0, []))
    equal(marked(member.data_dir), "3.6.0")
    member.binary = os.path.join(official("3.6"), "etcd")
    member.start()
    equal(ctl(member, "get", "k", "--print-value-only")[1], "v\n")


@test
def a_database_in_use_is_awaited_for_the_timeout():
    server = Server().start()
    args = ["migrate", "--data-dir", server.data_dir, "--target-version", "3.5"]
    status, errors = utl(ETCDUTL, *args, "--timeout", "100ms")
    equal(status, 1)
    contains(errors[0], "is in use")
    waiting = subprocess.Popen([ETCDUTL, *args, "--timeout", "0"], stderr=subprocess.DEVNULL)
    time.sleep(0.2)
    equal(waiting.poll(), None)
    server.stop()
    equal(waiting.wait(30), 0)
    equal(utl(ETCDUTL, "defrag", "--data-dir", server.data_dir), (0, []))


run()
