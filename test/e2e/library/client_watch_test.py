"""etcdctl watch: ours beside Debian's, on the same server at the same time, so that their outputs
have to be the same byte for byte; then what is ours alone, and a restart of the server."""
import base64
import signal
import time

from harness import Server, contains, equal, long_tier, run, test, wait_until, which
from client_common import Running, both, ctl, servers


def as_3_4(text):
    """Debian's etcdctl does not know the newest member of a response, which 3.7 prints."""
    return text.replace(',"CancelReason":""', "")


def await_watchers(server, count):
    wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == count,
               lambda: f"{count} watchers, not {server.metric('etcd_debugging_mvcc_watcher_total')}")


def compare(server, args, change, end, env=None):
    """Both watch while change() runs; `end` is what both must have printed at last."""
    await_watchers(server, 0)
    pair = both(server, *args, env=env)
    try:
        await_watchers(server, 2)
        change()
        for one in pair:
            one.until(end)
        # A response may take several writes.
        wait_until(lambda: as_3_4(pair[0].read()) == pair[1].read(), lambda: f"watch {args}: {[one.read() for one in pair]}")
    finally:
        for one in pair:
            one.stop()
    equal(pair[0].errors(), pair[1].errors(), f"watch {args}: standard error")


@test
def formats_and_flags_are_those_of_etcdctl():
    for server in servers():
        def change():
            ctl(server, "put", "w1", "v1")
            ctl(server, "put", "w1", "v 2")
            ctl(server, "put", "w2", "other")
            ctl(server, "del", "w1")
            ctl(server, "put", "w3", "last-one")
            ctl(server, "put", "w1", last)

        for number, (args, end) in enumerate((
                (["watch", "w1"], "{text}"),
                (["watch", "w1", "--prev-kv"], "{text}"),
                (["watch", "w", "--prefix"], "w1\n{text}"),
                (["watch", "w1", "w3"], "{text}"),
                (["watch", "w1", "--rev=1"], "{text}"),
                (["watch", "w", "--prefix", "--rev", "2", "--prev-kv"], "w1\n{text}"),
                (["--hex", "watch", "w1"], "{hex}"),
                (["-w", "json", "watch", "w1"], "{base64}"),
                (["-w", "json", "watch", "w1", "--prev-kv"], "{base64}"),
                (["-w", "fields", "watch", "w1", "--prev-kv"], "{text}"),
                (["-w", "protobuf", "watch", "w1"], "{text}"),
                (["watch", "w1", "--", "sh", "-c", "env | grep ^ETCD_WATCH | sort"], '{text}"'),
                (["watch", "w", "--prefix", "--", "sh", "-c", "echo $ETCD_WATCH_KEY"], '{text}\n"w1"'))):
            last = f"last-{number:02}"  # unique, so that neither history nor a previous value passes for the last event
            compare(server, args, change, end.format(text=last, hex="".join(f"\\x{byte:x}" for byte in last.encode()),
                                                     base64=base64.b64encode(last.encode()).decode()))


@test
def key_and_range_may_come_from_the_environment():
    for server in servers():
        def change():
            ctl(server, "put", "e1", "x")
            ctl(server, "put", "e2", "y")
            ctl(server, "put", "e3", "z")
            ctl(server, "put", "e1", "last")

        compare(server, ["watch"], change, "last", env={"ETCDCTL_WATCH_KEY": "e1"})
        compare(server, ["watch"], change, "last",
                env={"ETCDCTL_WATCH_KEY": "e1", "ETCDCTL_WATCH_RANGE_END": "e3"})
        compare(server, ["watch", "--", "echo", "hello"], change, "last\nhello", env={"ETCDCTL_WATCH_KEY": "e1"})


@test
def wrong_arguments_are_refused_as_etcdctl_refuses_them():
    server = Server(binary=which("etcd")).start()
    cases = (([], None), (["a", "--"], None), (["a", "b", "--prefix"], None), (["--", "echo"], None),
             (["a"], {"ETCDCTL_WATCH_KEY": "k"}), (["a", "--", "echo"], {"ETCDCTL_WATCH_KEY": "k"}),
             ([], {"ETCDCTL_WATCH_RANGE_END": "k"}))
    for args, env in cases:
        ours = ctl(server, "watch", *args, env=env, check=False)
        theirs = ctl(server, "watch", *args, env=env, check=False, binary=which("etcdctl"))
        equal(ours, theirs, f"watch {args} {env}")
        equal(ours[0], 128)
    server.stop()


@test
def a_compacted_start_is_said_in_every_format():
    for server in servers():
        for i in range(4):
            ctl(server, "put", "foo", str(i))
        ctl(server, "compaction", "4")
        for args in (["watch", "foo", "--rev=2"], ["-w", "json", "watch", "foo", "--rev=2"],
                    
                     ["-w", "table", "watch", "foo", "--rev=2"]):
            status, out, err = ctl(server, *args, check=False)
            theirs = ctl(server, *args, check=False, binary=which("etcdctl"))
            equal((status, as_3_4(out), err), theirs, f"{args}")
        # 3.6 does not print a revision of 0 any more.
        contains(ctl(server, "-w", "fields", "watch", "foo", "--rev=2", check=False)[1], '\n"RaftTerm" : 2\n')
        equal(ctl(server, "watch", "foo", "--rev=2", check=False),
              (5, "", "watch was canceled (etcdserver: mvcc: required revision has been compacted)\n"
                      "Error: watch is canceled by the server\n"))


@test
def a_program_that_fails_ends_the_watch():
    for server in servers():
        for program in (["sh", "-c", "exit 3"], ["no-such-program-here"], ["sh", "-c", "kill -9 $$"]):
            await_watchers(server, 0)
            pair = both(server, "watch", "p", "--", *program)
            await_watchers(server, 2)
            ctl(server, "put", "p", "x")
            for one in pair:
                equal(one.wait(), 1)
            equal(pair[0].errors(), pair[1].errors())
            equal(pair[0].read(), pair[1].read())


@test
def interactive_runs_several_watches_and_refuses_what_it_does_not_know():
    for server in servers():
        ctl(server, "put", "i1", "before")
        pair = both(server, "watch", "-i", pipe=True)
        lines = ("watch i1 --rev 1\n", "nonsense\n", "watch\n", "\n", "watch a b --prefix\n",
                 "watch i2 --prev-kv -- sh -c \"echo ran $ETCD_WATCH_KEY\"\n", "watch \"i 3\"\n")
        for one in pair:
            for line in lines:
                one.type(line)
            one.until("before")
            one.until("mutually", name="err")
        await_watchers(server, 6)
        ctl(server, "put", "i2", "two")
        for one in pair:
            one.until("ran \"i2\"")
        ctl(server, "put", "i 3", "three")
        for one in pair:
            one.until("three")
        for one in pair:
            one.process.stdin.close()
            equal(one.wait(), 3)
        equal(pair[0].read(), pair[1].read())
        # 3.4 begins the last sentence with a capital letter, 3.6 does not.
        equal(pair[0].errors(), pair[1].errors().replace("Error reading", "error reading"))
        contains(pair[0].read("err"), "Error: error reading watch request line: EOF\n")


@test
def interactive_looks_less_closely_at_a_line_with_a_program():
    server = Server(binary=which("etcd")).start()
    for env, watches, hits, lines in (
            ({}, 1, 1, ("watch -- x y", "watch --prefix -- x", "watch a b c -- echo hit")),
            ({"ETCDCTL_WATCH_KEY": "b"}, 3, 4, ("watch -- echo hit", "watch c -- echo hit", "watch a -- echo hit",
                                                "watch --prefix c -- x", "watch c d -- echo hit"))):
        pair = both(server, "watch", "-i", pipe=True, env=env)
        for one in pair:
            for line in lines:
                one.type(line + "\n")
            one.until("Invalid command watch --prefix", name="err")
            one.until("watch was canceled" if env else "bad number", name="err")
        await_watchers(server, 2 * watches)
        for key in ("a", "b", "bb", "c"):
            ctl(server, "put", key, "x")
        for one in pair:
            wait_until(lambda: one.read().count("hit\n") >= hits, one.read)
        for one in pair:
            one.process.stdin.close()
            equal(one.wait(), 3)
        await_watchers(server, 0)
        # Several watches are told of one put, in an order that nobody promises.
        equal(sorted(pair[0].read().split("\n")), sorted(pair[1].read().split("\n")))
        # Upstream ignores the surplus arguments silently.
        equal(sorted(line for line in pair[0].errors().split("\n") if not line.startswith("Warning: ignoring")),
              sorted(pair[1].errors().replace("Error reading", "error reading").split("\n")))
    server.stop()


@test
def interactive_ends_when_a_watch_line_is_wrong():
    server = Server(binary=which("etcd")).start()
    for line in ("watch a --", "watch --nosuch a", "watch --prefix"):
        ours = ctl(server, "watch", "-i", stdin=line + "\n", check=False)
        theirs = ctl(server, "watch", "-i", stdin=line + "\n", check=False, binary=which("etcdctl"))
        equal((ours[0], ours[2]), (theirs[0], theirs[2]), line)
        equal(ours[0], 128)
    server.stop()


@test
def progress_is_printed_when_asked_for():
    for server in servers():
        one = Running(server, "watch", "-i", pipe=True)
        one.type("watch p1\n")
        await_watchers(server, 1)
        ctl(server, "put", "other", "x")
        revision = 2
        one.type("progress\n")
        one.until(f"progress notify: {revision}\n")
        one.stop(signal.SIGKILL)


@test
def progress_comes_by_itself_with_the_flag():
    for server in servers(flags=["--experimental-watch-progress-notify-interval=200ms"]):
        one = Running(server, "watch", "p1", "--progress-notify")
        one.until("progress notify: 1\n")
        one.stop()


@test
@long_tier
def a_watch_goes_on_over_restarts_without_a_gap_and_without_a_double():
    for server in servers():
        one = Running(server, "watch", "r", "--prefix", "--rev", "1")
        want = ""
        for round_ in range(4):
            for i in range(25):
                ctl(server, "put", f"r{round_}-{i}", "v")
                want += f"PUT\nr{round_}-{i}\nv\n"
            if round_ < 3:
                server.restart(signal.SIGKILL if round_ == 1 else signal.SIGTERM)
        one.until("r3-24\nv\n")
        equal(one.read(), want)
        equal(one.process.poll(), None)
        one.stop()


@test
def a_watch_resumes_behind_what_it_saw_also_when_it_began_now():
    for server in servers():
        one = Running(server, "watch", "n")
        await_watchers(server, 1)
        time.sleep(0.5)  # for the response, which has the revision to resume from
        server.stop()
        server.start()
        ctl(server, "put", "n", "after")
        one.until("after")
        equal(one.read(), "PUT\nn\nafter\n")
        one.stop()


@test
def a_watch_moves_to_another_endpoint():
    first = Server(binary=which("etcd")).start()
    nobody = "127.0.0.1:1"
    one = Running(first, "--endpoints", f"{nobody},{first.url[7:]}", "watch", "m")
    await_watchers(first, 1)
    ctl(first, "put", "m", "found")
    one.until("found")
    one.stop()
    first.stop()


if __name__ == "__main__":
    run()
