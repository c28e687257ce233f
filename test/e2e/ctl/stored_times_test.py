"""Times of revisions: `etcdctl get --at`, and the times that `etcdctl history` shows and takes. etcd.c knows them; in
front of Go's etcd, 3.4 and 3.7, the commands say what to use instead."""
import datetime
import json
import re
import shutil
import signal
import subprocess
import time

from harness import BUILD, ETCDCTL, Server, binaries, contains, ctl, equal, run, test, wait_until
from backups import Clock
from cluster import Cluster

STEP = 1.2  # seconds: a server notes one point a second


def iso(seconds: float) -> str:
    when = datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc)
    return when.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def put(server: Server, key: str, value: str) -> str:
    """Returns the time at which it was there, and waits until other writes have a time of their own."""
    ctl(server, "put", key, value)
    written = iso(time.time() + 0.001)
    time.sleep(STEP)
    return written


def value_at(server: Server, key: str, when: str) -> str:
    return ctl(server, "get", key, "--print-value-only", "--at", when)[1].strip()


def refused(server: Server, *args: str) -> str:
    status, _, error = ctl(server, *args, check=False)
    assert status != 0, args
    return error


def oldest(server: Server) -> str:
    """The oldest time that can be read, as the command names it."""
    sentence = refused(server, "get", "a", "--at", "2020-01-01")
    match = re.search(r"the oldest time available is '([^']+)'", sentence)
    assert match, sentence
    return match.group(1)


@test
def get_reads_the_store_as_of_a_time() -> None:
    server = Server().start()
    time.sleep(STEP)
    times = [put(server, "a", value) for value in ("one", "two", "three")]
    ctl(server, "del", "a")
    time.sleep(STEP)
    equal([value_at(server, "a", when) for when in times], ["one", "two", "three"])
    equal(value_at(server, "a", "0s"), "")
    equal(value_at(server, "a", oldest(server)), "")
    contains(refused(server, "get", "a", "--at", "soon"), "use '10 minutes ago', 1.5h,")
    for words in (["get", "a", "--at"], ["export", "--at"], ["history", "a", "--since"]):
        contains(refused(server, *words, ""), "the time must not be empty")
    contains(refused(server, "top", "--interval", "0s"), "greater than zero")
    contains(refused(server, "top", "--interval", "-1d"), "must not be negative")
    contains(refused(server, "get", "a", "--at", "2120-01-01"), "is in the future")
    contains(refused(server, "get", "a", "--at", "1s", "--rev", "2"), "are mutually exclusive")
    server.stop()


@test
def history_shows_and_takes_times() -> None:
    server = Server().start()
    first, second = put(server, "a", "one"), put(server, "a", "two")
    lines = ctl(server, "history", "a", "-w", "json")[1].splitlines()
    for line, when in zip(lines, (first, second), strict=True):
        shown = json.loads(line)["time"]
        assert shown <= when and shown[:16] >= iso(time.time() - 60)[:16], (shown, when)
    simple = ctl(server, "history", "a", env={"TZ": "UTC"})[1].splitlines()
    contains(simple[0], "REVISION  TIME                       CHANGE")
    contains(simple[1], json.loads(lines[0])["time"][:19].replace("T", " ") + "+00:00  create")
    since = ctl(server, "history", "a", "--since", first, "-w", "json")[1]
    equal([json.loads(line)["value"] for line in since.splitlines()], ["two"])
    contains(refused(server, "history", "a", "--since", "-3"), "is not a valid time")
    server.stop()


@test
def times_outlive_kills_and_end_with_compaction() -> None:
    server = Server().start()
    first, second = put(server, "a", "one"), put(server, "a", "two")
    server.kill()
    server.start()
    third = put(server, "a", "three")
    equal([value_at(server, "a", when) for when in (first, second, third)], ["one", "two", "three"])
    ctl(server, "compaction", "3")
    contains(refused(server, "get", "a", "--at", first), "oldest time")
    equal(value_at(server, "a", oldest(server)), "two")
    equal(value_at(server, "a", second), "two")
    server.stop()


@test
def another_clusters_times_are_not_believed() -> None:
    one = Server(flags=["--initial-cluster-token", "one"]).start()
    old = put(one, "a", "one")
    one.stop()
    other = Server(flags=["--initial-cluster-token", "other"]).start()
    for value in ("x", "y", "z"):
        ctl(other, "put", "a", value)
    other.stop()
    shutil.copy(f"{one.data_dir}/member/times", f"{other.data_dir}/member/times")
    other.start()
    contains(refused(other, "get", "a", "--at", old), "oldest time")
    equal(value_at(other, "a", "0s"), "z")
    other.stop()


@test
def a_restored_backup_has_no_times_from_before() -> None:
    one = Server().start()
    old = put(one, "a", "one")
    ctl(one, "snapshot", "save", f"{one.dir}/backup")
    one.stop()
    other = Server()
    subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", f"{one.dir}/backup", "--data-dir", other.data_dir, "--initial-cluster",
                    f"default={other.peer_url}", "--initial-advertise-peer-urls", other.peer_url],
                   check=True, capture_output=True)
    other.start()
    contains(refused(other, "get", "a", "--at", old), "oldest time")
    equal(value_at(other, "a", "0s"), "one")
    other.stop()


@test
def a_forced_member_does_not_answer_for_its_outage() -> None:
    cluster = Cluster(3).start()
    there = cluster.leader()
    forced = cluster.others(there)[0]
    first = put(there, "a", "one")
    time.sleep(STEP)
    forced.stop()
    time.sleep(STEP)  # Times have a precision of one step.
    missed = put(there, "a", "two")
    cluster.stop()
    for forced.flags in (["--force-new-cluster"], []):
        forced.start()
        equal(value_at(forced, "a", first), "one")
        contains(refused(forced, "revert", "a", "--at", missed), "has no history between")
        forced.stop()


@test
def a_member_that_was_down_or_paused_says_so_and_the_others_are_used() -> None:
    cluster = Cluster(5).start()
    there = cluster.leader()
    down, paused = cluster.others(there)[:2]
    put(there, "a", "one")
    first = iso(time.time())  # Every follower has applied the write by now.
    time.sleep(2)
    down.stop()
    paused.pause()
    missed = put(there, "a", "two")
    time.sleep(2 * STEP)
    ctl(there, "put", "a", "three")
    paused.process.send_signal(signal.SIGCONT)
    urls = ",".join(member.url for member in (paused, down, there))

    def through_all(*args: str) -> str:
        return subprocess.run([ETCDCTL, "--endpoints", urls, *args], check=True, capture_output=True, text=True).stdout
    equal(through_all("get", "a", "--at", missed), "a\ntwo\n")
    down.start()
    for member in (down, paused):
        equal(value_at(member, "a", first), "one")
        contains(refused(member, "revert", "a", "--at", missed), "was down or lagging")
        equal("time" in json.loads(ctl(member, "history", "a", "-w", "json")[1].splitlines()[1]), False)
    assert first < json.loads(through_all("history", "a", "-w", "json").splitlines()[1])["time"] <= missed
    through_all("revert", "a", "--at", missed)
    equal(ctl(there, "get", "a")[1], "a\ntwo\n")
    cluster.stop()


@test
def users_may_ask_for_times() -> None:
    server = Server().start()
    first = put(server, "mine", "one")
    put(server, "mine", "two")
    for words in ("user add root:r", "user grant-role root root", "role add reader",
                  "role grant-permission reader read mine", "user add ann:a", "user grant-role ann reader", "auth enable"):
        ctl(server, *words.split())
    equal(ctl(server, "--user", "ann:a", "get", "mine", "--at", first)[1], "mine\none\n")
    contains(refused(server, "get", "mine", "--at", first), "user name is empty")
    server.stop()


@test
def gos_etcd_needs_revisions() -> None:
    for binary in list(binaries())[1:]:
        server = Server(binary=binary).start()
        ctl(server, "put", "a", "one")
        equal(refused(server, "get", "a", "--at", "1m"),
              "Error: cannot look up a time, because this server records no timestamps for revisions: use --rev, or --backup\n")
        contains(refused(server, "history", "a", "--since", "1m"), "use --since with a revision")
        contains(ctl(server, "history", "a")[1], "REVISION  CHANGE  VERSION")
        server.stop()


@test
def a_clock_that_is_still_wrong_gives_an_error_or_a_note():
    clock = Clock()
    for offset in (-3600, 3600):
        clock.set(offset)
        server = Server(env=clock.env).start()
        ctl(server, "put", "a", "1")
        contains(refused(server, "revert", "a", "--at", "1s"), "Note: The clock of")
        contains(ctl(server, "history", "a")[2], "Note: The clock of")
        server.stop()
    clock.set(-10)
    server = Server(env=clock.env).start()
    ctl(server, "put", "a", "1")
    wait_until(lambda: "The likeliest result is --rev=2" in refused(server, "get", "a", "--at", "11s"), "an offer")
    server.stop()


run()
