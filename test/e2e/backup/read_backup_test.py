"""--backup of `etcdctl get`, `history`, `export` and `revert`: the answers are those that the cluster gave."""
import json
import os
import random
import signal
import subprocess
import time

from harness import ETCDCTL, Server, binaries, contains, ctl, equal, pick_seed, run, scratch, test
import backup_files
from pbtiny import Client


def etcdctl(*args, server=None):
    """(status, standard output, standard error); nothing is left in the temporary folder."""
    temporary = scratch("temporary")
    endpoints = ["--endpoints", server.url if server else "127.0.0.1:1"]  # nobody is there
    done = subprocess.run([ETCDCTL, *endpoints, *args], capture_output=True, text=True, errors="replace",
                          env=dict(os.environ, TMPDIR=temporary), check=False)
    equal(os.listdir(temporary), [])
    return done.returncode, done.stdout, done.stderr


def filled(server, count=150):
    """A folder with two snapshots and the changes of so many revisions behind each, the last revision of the first
    half, and the last of all."""
    dice = random.Random(pick_seed(11))
    folder = scratch("backup")
    client = Client(server)
    ends = [backup_files.add_snapshot(folder, server)]
    for _ in range(2):
        for _ in range(count):
            backup_files.write_something(client, dice, 0)
        ends.append(backup_files.revision_of(client))
        backup_files.add_changes(folder, server, *ends[-2:])
        backup_files.add_snapshot(folder, server)
    client.close()
    return folder, ends[1], ends[2]


def without_times(history):
    changes = [json.loads(line) for line in history.splitlines()]
    return [{name: value for name, value in change.items() if name != "time"} for change in changes]


@test
def answers_are_those_of_the_cluster():
    for binary in binaries():
        server = Server(binary=binary).start()
        folder, middle, last = filled(server)
        for revision in (70, middle + 1, last - 5):
            for args in (("get", "key07"), ("get", "key1", "--prefix"), ("get", "key30", "--from-key"),
                         ("get", "key05", "key20", "--sort-by=MODIFY"), ("export", "key2", "--details")):
                args += ("--rev", str(revision))
                equal(etcdctl(*args, "--backup", folder), etcdctl(*args, server=server), args)
        changes = 0
        for args in (("history", "key07"), ("history", "key1", "--prefix", "--limit=20"), ("history", "key05", "--diff")):
            args += ("-w", "json")
            got, want = [without_times(said[1]) for said in (etcdctl(*args, "--backup", folder), etcdctl(*args, server=server))]
            equal(got, want, args)
            changes += len(want)
        equal(changes >= 20, True, changes)  # With some seeds, a single key has hardly any.
        equal(etcdctl("get", "", "--prefix", "--backup", folder), etcdctl("get", "", "--prefix", server=server))
        server.stop()


@test
def a_value_comes_back_from_a_backup():
    server = Server().start()
    folder = scratch("backup")
    first = backup_files.add_snapshot(folder, server)
    for value in ("good", "bad"):
        ctl(server, "put", "config", value)
    backup_files.add_changes(folder, server, first, first + 2, cluster=backup_files.cluster_of(server))
    ctl(server, "put", "config", "worse")
    ctl(server, "compact", str(first + 3))
    equal(etcdctl("revert", "config", f"--rev={first + 1}", server=server)[0], 1)
    equal(etcdctl("revert", "config", f"--rev={first + 1}", "--backup", folder, server=server), (0, "OK\n", ""))
    equal(ctl(server, "get", "config", "--print-value-only")[1], "good\n")
    status, _, said = etcdctl("revert", "other", f"--rev={first + 1}", "--backup", folder, server=server)
    equal((status, said), (1, f"Error: other did not exist at revision {first + 1}\n"))
    status, _, said = etcdctl("get", "config", f"--rev={first + 3}", "--backup", folder)
    equal((status, f"newer than the backup, which ends with revision {first + 2};" in said), (1, True), said)
    server.stop()


@test
def a_write_refuses_a_time_that_the_backup_does_not_cover():
    server, folder = Server().start(), scratch("backup")
    now = backup_files.now_ms() // 1000
    backup_files.add_snapshot(folder, server, ms=(now - 100) * 1000)
    ctl(server, "put", "k", "old")
    backup_files.write_file(folder, 1, 2, backup_files.changes(backup_files.events(server, 1, 2)),
                            times=((now - 61) * 1000, (now - 60) * 1000), cluster=backup_files.cluster_of(server))
    for value in ("missed", "after the gap"):
        ctl(server, "put", "k", value)
    backup_files.add_snapshot(folder, server, ms=(now - 57) * 1000)
    ctl(server, "put", "k", "newest")
    in_gap = ("k", f"--at=@{now - 58}", "--backup", folder)
    for args, parts in ((in_gap, ("in a gap", "revision 2 at", "revision 4 at")),
                        (("k", "--at=10s", "--backup", folder), ("after the end of the backup: the backup ends at revision 4", "revision 5"))):
        status, _, said = etcdctl("revert", *args, server=server)
        equal(status, 1, said)
        for part in parts:
            contains(said, part)
    equal(ctl(server, "get", "k")[1], "k\nnewest\n")
    advice = said.split("use ")[-1].split()[:2]
    equal(etcdctl("revert", "k", *advice, "--backup", folder, server=server)[0], 0)
    equal(ctl(server, "get", "k")[1], "k\nafter the gap\n")
    server.stop()


@test
def a_backup_of_another_cluster_changes_keys_only_on_request():
    server, folder = Server().start(), scratch("backup")
    backup_files.add_snapshot(folder, server)
    for words in ("put a old", "put b v1", "del b", "put b v2", "del b", "put a new"):
        ctl(server, *words.split())
    backup_files.add_changes(folder, server, 1, 4)
    revert = ("revert", "a", "--rev=2", "--backup", folder)
    for words in (revert, (*revert, "--dry-run"), ("undelete", "b", "--backup", folder)):
        status, _, said = etcdctl(*words, server=server)
        equal((status, "--other-cluster" in said, ctl(server, "get", "", "--prefix")[1]), (1, True, "a\nnew\n"), said)
        contains(said, "the backup is from cluster 4d,")
    equal(etcdctl("undelete", "b", "--backup", folder, "--other-cluster", server=server)[0], 0)
    equal(etcdctl(*revert, "--other-cluster", server=server), (0, "OK\n", ""))
    equal(ctl(server, "get", "a")[1], "a\nold\n")
    for words in ("user add root:r", "user grant-role root root", "user add reader:r", "role add reader", "user grant-role reader reader",
                  "role grant-permission reader read b --prefix", "auth enable"):
        ctl(server, *words.split())
    ctl(server, "--user=root:r", "del", "b")
    now = backup_files.now_ms()
    timed = scratch("timed")
    ctl(server, "--user=root:r", "put", "b", "v3")
    ctl(server, "--user=root:r", "snapshot", "save", f"{timed}/000000000011_{backup_files.stamp(now - 2000)}_20260101000000-abcdef.db")
    ctl(server, "--user=root:r", "put", "b", "v4")
    said = etcdctl("--user=reader:r", "revert", "b", "--prefix", f"--at=@{now // 1000 - 2}", "--backup", timed, server=server)[2]
    contains(said, "with --rev=11 --timeline=20260101000000-abcdef instead of --at")
    server.stop()


@test
def times_are_those_of_the_backup():
    server = Server().start()
    folder = scratch("backup")
    now = backup_files.now_ms() // 1000 * 1000
    first = backup_files.add_snapshot(folder, server, ms=now - 100000)
    records = []
    for number in range(1, 6):
        ctl(server, "put", "k", str(number))
        records += backup_files.changes(backup_files.events(server, first + number - 1, first + number))
        records.append(backup_files.point(first + number, now - 60000 + 1000 * number))
    backup_files.write_file(folder, first, first + 5, records, times=(now - 60000, now - 55000))
    ctl(server, "put", "k", "newest")
    backup_files.write_file(folder, first + 5, first + 6,
                            backup_files.changes(backup_files.events(server, first + 5, first + 6)),
                            times=(now - 55000, now - 54000), has_end_time=False)
    server.stop()
    equal(etcdctl("get", "k", "--at", f"@{now // 1000 - 57}", "--backup", folder)[1], "k\n3\n")
    _, out, _ = etcdctl("history", "k", "-w", "json", "--backup", folder)
    seconds = [time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(now / 1000 - 60 + number)) for number in range(1, 7)]
    equal([json.loads(line)["time"] for line in out.splitlines()], seconds)
    status, _, said = etcdctl("get", "k", "--at", "1h", "--backup", folder)
    equal(status, 1)
    contains(said, "older than")


@test
def an_interrupt_leaves_no_temporary_folder():
    server = Server().start()
    folder, _, _ = filled(server, count=20)
    server.stop()
    for pause in (0, 0.01, 0.02, 0.05):
        temporary = scratch("temporary")
        process = subprocess.Popen([ETCDCTL, "history", "", "--prefix", "--backup", folder], stdout=subprocess.DEVNULL,
                                   env=dict(os.environ, TMPDIR=temporary))
        while not os.listdir(temporary) and process.poll() is None:
            pass
        time.sleep(pause)
        process.send_signal(signal.SIGINT)
        # The signal kills a process that has already cleaned up and is exiting.
        status = process.wait(60)
        equal(status in (0, 128 + signal.SIGINT, -signal.SIGINT), True, status)
        equal(os.listdir(temporary), [])


@test
def no_signal_leaves_data_in_the_temporary_folder():
    server, folder = Server().start(), scratch("backup")
    ctl(server, "put", "k", "a password")
    backup_files.add_snapshot(folder, server)
    server.stop()

    def sizes(temporary):
        return [os.lstat(f"{path}/{name}").st_size for path, _, names in os.walk(temporary) for name in names]
    for signum in (signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGKILL):
        temporary = scratch("temporary")
        with subprocess.Popen([ETCDCTL, "ui", "--listen=127.0.0.1:0", "--backup", folder], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, env=dict(os.environ, TMPDIR=temporary),
                              preexec_fn=lambda: [signal.signal(one, signal.SIG_DFL) for one in (signal.SIGHUP, signal.SIGQUIT)]) as process:
            next(line for line in process.stdout if "http://" in line)
            equal(set(sizes(temporary)), {0})
            process.send_signal(signum)
            equal(process.wait(60), -signum if signum == signal.SIGKILL else 128 + signum)
        equal(set(sizes(temporary)), {0} if signum == signal.SIGKILL else set())


run()
