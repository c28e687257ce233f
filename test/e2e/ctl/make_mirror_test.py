"""etcdctl make-mirror: one cluster's keys in another one, as the official etcdctl copies them, and what
it does beyond that: going on where it stopped, whatever happened meanwhile."""
import json
import os
import signal
import subprocess
import time

from harness import ETCDCTL, Server, Skip, contains, ctl, equal, official, run, scratch, skipped_part, test

WAIT_SECONDS = 60
CHECKPOINT = "mirror/checkpoint"


class Mirror:
    """One make-mirror between two servers."""

    def __init__(self, source, target, *flags, binary=ETCDCTL):
        self.log = open(os.path.join(scratch("mirror"), "log"), "a+", encoding="utf-8")
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}
        self.process = subprocess.Popen(
            [binary, "--endpoints", address(source), "make-mirror", *flags, address(target)],
            stdout=self.log, stderr=self.log, env=environment)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        self.log.close()

    def said(self):
        self.log.seek(0)
        return self.log.read()

    def ended(self):
        """(exit status, what it printed)."""
        status = self.process.wait(WAIT_SECONDS)
        return status, self.said()


def address(server):
    return server.url.replace("http://", "")


def pair():
    return Server().start(), Server().start()


def keys(server, prefix=""):
    """{key: value}, without checkpoints."""
    lines = ctl(server, "get", "--prefix", prefix)[1].split("\n")
    return {k: v for k, v in zip(lines[0::2], lines[1::2]) if not k.startswith(CHECKPOINT)}


def revision_of(server, key):
    return json.loads(ctl(server, "get", key, "-w", "json")[1])["kvs"][0]["mod_revision"]


def revision(server):
    return json.loads(ctl(server, "get", "x", "-w", "json")[1])["header"]["revision"]


def until(what, wanted, mirror=None):
    """Waits until what() gives that."""
    end = time.monotonic() + WAIT_SECONDS
    while (got := what()) != wanted:
        if time.monotonic() > end:
            raise AssertionError(f"got:  {got!r:.500}\nwant: {wanted!r:.500}\n{mirror.said() if mirror else ''}")
        time.sleep(0.05)


def fill(server, count=2500):
    """More than one page and more than one transaction."""
    for first in range(0, count, 100):
        ctl(server, "txn", stdin="\n" + "".join(f"put a/{i:05} {i}\n" for i in range(first, first + 100)) + "\n\n")
    ctl(server, "put", "b", "")


# ---- as etcdctl ------------------------------------------------------------------------------------------


@test
def keys_changes_and_deletions_are_copied():
    source, target = pair()
    fill(source)
    ctl(target, "put", "own", "stays")
    with Mirror(source, target) as mirror:
        until(lambda: len(keys(target)), 2502, mirror)
        ctl(source, "put", "a/00001", "changed")
        ctl(source, "txn", stdin="\nput c 1\ndel a/00002\n\n\n")
        ctl(source, "del", "a/01", "--prefix")  # 1000 deletions of one revision
        until(lambda: keys(target), dict(keys(source), own="stays"), mirror)


@test
def prefixes_are_mapped_as_by_the_official_one():
    source, target = pair()
    for key in "foo/a", "foo/b", "fop", "x":
        ctl(source, "put", key, key)
    cases = [((), ["foo/a", "foo/b", "fop", "x"]),
             (("--prefix=foo",), ["foo/a", "foo/b"]),
             (("--prefix=foo/", "--dest-prefix=bar/"), ["bar/a", "bar/b"]),
             (("--prefix=foo/", "--no-dest-prefix"), ["a", "b"]),
             (("--dest-prefix=all/",), ["all/foo/a", "all/foo/b", "all/fop", "all/x"])]
    try:
        binaries = [ETCDCTL, os.path.join(official("3.7"), "etcdctl")]
    except Skip as why:
        skipped_part("upstream's make-mirror", why)
        binaries = [ETCDCTL]
    for binary in binaries:
        for flags, wanted in cases:
            ctl(target, "del", "--prefix", "")
            with Mirror(source, target, *flags, binary=binary) as mirror:
                until(lambda: sorted(keys(target)), wanted, mirror)


@test
def a_revision_begins_with_its_changes():
    source, target = pair()
    ctl(source, "put", "k/old", "1")
    start = revision(source) + 1
    ctl(source, "put", "k/new", "2")
    with Mirror(source, target, "--prefix=k/", f"--rev={start}") as mirror:
        until(lambda: keys(target), {"k/new": "2"}, mirror)
    ctl(source, "compaction", str(start))
    with Mirror(source, target, "--rev=2") as mirror:
        status, text = mirror.ended()
    equal(status, 1)
    contains(text, "Error: etcdserver: mvcc: required revision has been compacted\n")


@test
def the_destination_has_its_own_users():
    source, target = pair()
    ctl(source, "put", "k", "1")
    ctl(target, "user", "add", "root:secret")
    ctl(target, "user", "grant-role", "root", "root")
    ctl(target, "auth", "enable")
    for flags in ["--dest-user=root:secret"], ["--dest-user=root", "--dest-password=secret"]:
        with Mirror(source, target, *flags) as mirror:
            until(lambda: ctl(target, "--user=root:secret", "get", "k")[1], "k\n1\n", mirror)
        ctl(target, "--user=root:secret", "del", "k")
    with Mirror(source, target) as mirror:
        equal(mirror.ended()[0], 1)
        contains(mirror.said(), "Error: etcdserver: user name is empty\n")
    with Mirror(source, target, "--dest-user=root:wrong") as mirror:
        equal(mirror.ended()[0], 2)


@test
def wrong_command_lines_are_refused():
    server = Server().start()
    both = ["make-mirror", "--no-dest-prefix", "--dest-prefix=x", address(server)]
    for args, status, sentence in [
            (["make-mirror"], 128, "Error: make-mirror takes one destination argument\n"),
            (both, 128, "Error: `--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one\n")]:
        got = ctl(server, *args, check=False)
        equal(got[0], status)
        contains(got[2], sentence)


# ---- with a checkpoint -----------------------------------------------------------------------------------


def await_checkpoint(source, target, mirror):
    """The checkpoint of a full copy may be written after its last keys."""
    until(lambda: json.loads(ctl(target, "get", CHECKPOINT, "--print-value-only")[1] or "{}").get("revision"),
          revision(source), mirror)


def with_checkpoint(source, target, *flags):
    return Mirror(source, target, f"--checkpoint={CHECKPOINT}", *flags)


@test
def a_checkpoint_goes_on_where_the_mirror_stopped():
    source, target = pair()
    fill(source, 300)
    with with_checkpoint(source, target) as mirror:
        until(lambda: keys(target), keys(source), mirror)
        await_checkpoint(source, target, mirror)
    untouched = revision_of(target, "a/00005")
    ctl(source, "put", "a/00001", "changed")
    ctl(source, "del", "a/00002")
    with with_checkpoint(source, target) as mirror:
        until(lambda: keys(target), keys(source), mirror)
    equal(revision_of(target, "a/00005"), untouched, "only changes are written")


@test
def after_a_compaction_everything_is_copied_again():
    source, target = pair()
    fill(source, 300)
    with with_checkpoint(source, target) as mirror:
        until(lambda: keys(target), keys(source), mirror)
        await_checkpoint(source, target, mirror)
    ctl(source, "del", "a/0010", "--prefix")
    ctl(source, "put", "z", "last")
    ctl(source, "compaction", str(revision(source)))
    ctl(target, "put", "0/first", "of nobody")
    ctl(target, "put", "zz", "of nobody")
    with with_checkpoint(source, target, "--prune") as mirror:
        until(lambda: keys(target), keys(source), mirror)
        contains(mirror.said(), "copying all keys")
        ctl(source, "put", "z", "and on")
        until(lambda: keys(target), keys(source), mirror)


@test
def a_copy_that_stops_while_it_prunes_is_not_taken_for_complete():
    source, target = pair()
    fill(source, 200)
    with with_checkpoint(source, target) as mirror:
        until(lambda: keys(target), keys(source), mirror)
        await_checkpoint(source, target, mirror)
    ctl(source, "del", "a/", "--prefix")
    ctl(source, "put", "b", "new")
    ctl(source, "compaction", str(revision(source)))
    first_write = revision(target) + 1
    with with_checkpoint(source, target, "--prune") as mirror:
        until(lambda: (keys(target), "copy" in ctl(target, "get", CHECKPOINT)[1]), (keys(source), False), mirror)
    # Return to a state as after the copy's first transaction, which has only deletions.
    ctl(target, "put", CHECKPOINT, ctl(target, "get", CHECKPOINT, f"--rev={first_write}", "--print-value-only")[1].strip())
    ctl(target, "put", "a/00199", "199")
    with with_checkpoint(source, target) as mirror:
        contains(mirror.ended()[1], "such as a/00199")
    with with_checkpoint(source, target, "--prune") as mirror:
        until(lambda: keys(target), keys(source), mirror)


@test
def a_compacted_first_revision_is_an_error_with_a_checkpoint_too():
    source, target = pair()
    for value in "abc":
        ctl(source, "put", "k", value)
    ctl(source, "compaction", str(revision(source)))
    with with_checkpoint(source, target, "--rev=2") as mirror:
        status, said = mirror.ended()
    contains(said, "compacted")
    equal((status, keys(target)), (1, {}))


@test
def a_mirror_without_a_checkpoint_stops_when_its_source_is_replaced():
    source, target = pair()
    ctl(source, "put", "k", "original")
    with Mirror(source, target) as mirror:
        until(lambda: keys(target), {"k": "original"}, mirror)
        ctl(source, "put", "k", "watched")
        until(lambda: keys(target), {"k": "watched"}, mirror)
        source.stop()
        source.data_dir, source.flags = f"{source.dir}/other", ["--initial-cluster-token=other"]
        source.start()
        for _ in range(4):
            ctl(source, "put", "k", "of another cluster")
        status, said = mirror.ended()
    contains(said, "restored or replaced")
    equal((status, keys(target)), (1, {"k": "watched"}))


@test
def a_source_with_another_history_does_not_overwrite_the_destination():
    source, target = pair()
    fill(source, 10)
    wanted = keys(source)

    def rebuild(name, *flags):
        source.stop()
        source.data_dir, source.flags = f"{source.dir}/{name}", list(flags)
        source.start()

    def expect_refusal(mirror):
        status, said = mirror.ended()
        contains(said, "restored or replaced")
        equal((status, keys(target)), (1, wanted))

    with with_checkpoint(source, target, "--prune") as mirror:
        await_checkpoint(source, target, mirror)
        last = revision(source)
        rebuild("other", "--initial-cluster-token=other")
        while revision(source) <= last:
            ctl(source, "put", "a/00001", "of another cluster")
        expect_refusal(mirror)
    with with_checkpoint(source, target, "--prune") as mirror:
        expect_refusal(mirror)
    rebuild("empty")  # the original flags give the original cluster ID
    with with_checkpoint(source, target, "--prune") as mirror:
        expect_refusal(mirror)
    ctl(target, "del", CHECKPOINT)
    with with_checkpoint(source, target, "--prune") as mirror:
        until(lambda: keys(target), {}, mirror)


@test
def what_others_write_does_not_cost_a_copy():
    source, target = Server(flags=["--experimental-watch-progress-notify-interval=200ms"]).start(), Server().start()
    ctl(source, "put", "k/1", "1")
    with with_checkpoint(source, target, "--prefix=k/") as mirror:
        until(lambda: keys(target), {"k/1": "1"}, mirror)
        for number in range(10):
            ctl(source, "put", "other", str(number))
        await_checkpoint(source, target, mirror)
    ctl(source, "compaction", str(revision(source)))
    untouched = revision_of(target, "k/1")
    ctl(source, "put", "k/2", "2")
    with with_checkpoint(source, target, "--prefix=k/") as mirror:
        until(lambda: keys(target), {"k/1": "1", "k/2": "2"}, mirror)
    equal(revision_of(target, "k/1"), untouched)


@test
def either_side_may_restart():
    source, target = pair()
    with with_checkpoint(source, target) as mirror:
        for number, server in enumerate([source, target, source, target]):
            ctl(source, "put", "k", f"before {number}")
            server.kill()
            if server is target:
                ctl(source, "put", "while", f"it was away {number}")
            server.start()
            ctl(source, "put", "k", f"after {number}")
            until(lambda: keys(target), keys(source), mirror)
        equal(mirror.process.poll(), None, mirror.said())


@test
def one_mirror_stands_by_for_another():
    source, target = pair()
    ctl(source, "put", "k", "1")
    with with_checkpoint(source, target) as first, with_checkpoint(source, target) as second:
        for number in range(20):
            ctl(source, "put", "k", str(number))
            ctl(source, "put", f"k{number}", "")
        until(lambda: keys(target), keys(source), first)
        first.process.kill()
        ctl(source, "put", "k", "last")
        until(lambda: keys(target), keys(source), second)
        equal(second.process.poll(), None, second.said())
    with with_checkpoint(source, target, "--prefix=k") as mirror:
        contains(mirror.ended()[1], "other prefixes")


# ---- leases ----------------------------------------------------------------------------------------------


@test
def leases_are_copied_and_live_as_long_as_the_originals():
    source, target = pair()
    lease = ctl(source, "lease", "grant", "600")[1].split()[1]
    short = ctl(source, "lease", "grant", "600")[1].split()[1]
    ctl(source, "put", "long", "1", "--lease", lease)
    ctl(source, "put", "short", "1", "--lease", short)
    with with_checkpoint(source, target, "--leases") as mirror:
        until(lambda: keys(target), {"long": "1", "short": "1"}, mirror)
        contains(ctl(target, "lease", "timetolive", lease, "--keys")[1], "attached keys([long])")
        ctl(source, "lease", "revoke", short)
        until(lambda: keys(target), {"long": "1"}, mirror)
    ctl(target, "lease", "revoke", lease)  # as if it had run out without the mirror
    equal(keys(target), {})
    with with_checkpoint(source, target, "--leases") as mirror:
        until(lambda: keys(target), {"long": "1"}, mirror)
        contains(ctl(target, "lease", "timetolive", lease, "--keys")[1], "attached keys([long])")


run()
