"""Watch with stock clients, and recorded histories under load (watch_history.py)."""
import os
import subprocess
import threading
import time

os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")

from harness import ETCD, Server, Skip, contains, equal, long_tier, memory_within, pick_seed, quick_tier, reference, run, test, wait_until, which  # noqa: E402
from pbtiny import Client, delete_request, put_request  # noqa: E402
from watch_history import FLAGS, LONG, SMALL_WINDOW, check_metrics, history  # noqa: E402
from watchlib import Stream, create_request, progress_request  # noqa: E402


def lone(events_wanted, kills, seed):
    """A history of one server that is killed."""
    server = Server(flags=FLAGS).start()

    def fail(_number):
        server.kill()
        server.start()

    checked = history(events_wanted, kills, seed, server, fail)
    check_metrics(server)
    server.stop()
    return checked


@test
@long_tier
@quick_tier
def histories_under_load_compaction_kills_and_slow_readers():
    if LONG:
        total = 0
        seed = pick_seed(1)
        while total < 1000000:
            total += lone(150000, 3, seed)
            seed += 1
        print(f"# {total} events in all", flush=True)
    else:
        lone(50000, 2, pick_seed(1))


# ---- stock clients ------------------------------------------------------------------------------

def etcdctl(server, *args, stdin=None):
    return subprocess.Popen([which("/usr/bin/etcdctl"), "--endpoints", server.url.replace("http://", "")] + list(args),
                            env=dict(os.environ, ETCDCTL_API="3"), stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                            stdin=stdin)


def session(server, args, writes, lines, stdin=None):
    """What etcdctl prints, until it has printed so many lines."""
    process = etcdctl(server, "watch", *args, stdin=subprocess.PIPE if stdin else None)
    try:
        if stdin:
            process.stdin.write(stdin)
            process.stdin.flush()
        client = Client(server)
        wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") >= max(1, (stdin or b"").count(b"\n")),
                   f"no watcher: {args} {server.binary}", 20)
        for method, request in writes:
            client.kv(method, request)
        client.close()
        got = []
        reader = threading.Thread(target=lambda: got.extend(process.stdout.readline() for _ in range(lines)), daemon=True)
        reader.start()
        reader.join(20)
        assert len(got) == lines, got
        return b"".join(got).decode(errors="backslashreplace")
    finally:
        process.kill()
        process.wait()
        while server.metric("etcd_debugging_mvcc_watcher_total") > 0:
            time.sleep(0.02)


@test
def debians_etcdctl_prints_the_same_of_both():
    writes = [("Put", put_request(b"a/1", b"one")), ("Put", put_request(b"a/1", b"two")),
              ("Put", put_request(b"a/2", b"\xff")), ("DeleteRange", delete_request(b"a/", b"a0"))]
    scripts = [
        (["a/1"], writes, 8, None), (["--prefix", "a/"], writes, 14, None), (["--prefix", "--prev-kv", "a/"], writes, 18, None),
        (["a/1", "a/2", "--prev-kv"], writes, 12, None),
        (["--rev", "2", "a/1"], [], 8, None), (["--rev", "3", "--prefix", "a/", "--prev-kv"], [], 12, None),
        (["--hex", "a/2"], writes, 5, None), (["-i"], writes, 8, b"watch a/1\n"),
        (["-i"], writes[2:], 5, b"watch a/2\nwatch --prefix b/\n"),
    ]
    outputs = []
    for binary in (which("/usr/bin/etcd"), None):
        server = Server(binary=binary).start()
        outputs.append([session(server, *script) for script in scripts])
        server.stop()
    for script, stock, ours in zip(scripts, *outputs):
        equal(ours, stock, str(script[0]))
    contains(outputs[1][0], "PUT\na/1\none\n")


@test
@quick_tier
def python3_etcd3_watches():
    try:
        import etcd3
    except ImportError as why:
        raise Skip(f"python3-etcd3 is not installed: {why}")
    server = Server().start()
    client = etcd3.client(host="127.0.0.1", port=server.port)
    events, cancel = client.watch_prefix("/p/", prev_kv=True)
    one, cancel_one = client.watch("/p/1", start_revision=1)
    client.put("/p/1", "a")
    client.put("/p/1", "b")
    client.delete("/p/1")
    got = [next(events) for _ in range(3)]
    equal([(type(e).__name__, e.key, e.value, e.prev_value) for e in got],
          [("PutEvent", b"/p/1", b"a", b""), ("PutEvent", b"/p/1", b"b", b"a"), ("DeleteEvent", b"/p/1", b"", b"b")])
    equal([next(one).value for _ in range(3)], [b"a", b"b", b""])
    cancel()
    cancel_one()
    told = []
    client.add_watch_callback("/q", told.append)
    client.put("/q", "1")
    end = time.monotonic() + 60
    while not told and time.monotonic() < end:
        time.sleep(0.02)
    assert told
    server.stop()


# ---- notes, slow readers, floods ----------------------------------------------------------------

@test
@quick_tier
def progress_notes_come_at_intervals_to_quiet_watchers_that_asked():
    server = Server(flags=["--watch-progress-notify-interval=200ms"]).start()
    stream = Stream(server)
    stream.create(key=b"b")
    stream.create(key=b"a", progress=True)
    client = Client(server)
    client.kv("Put", put_request(b"unseen"))
    notes = [wait_until(lambda: (note := stream.next()).revision != 1 and note, "a note from after the put") for _ in range(3)]
    equal([(n.id, n.events, n.revision) for n in notes], [(1, [], 2)] * 3)
    stream.close()
    client.close()
    server.stop()


def has_prompt_notes(server):
    stream = Stream(server)
    began = time.monotonic()
    stream.create(key=b"a", progress=True)
    stream.next()
    first = time.monotonic() - began
    assert first > 0.9, f"{server.binary}: {first} s"
    # One that comes later has its first note at the stream's next, not an interval after its own beginning.
    time.sleep(0.5)
    began = time.monotonic()
    stream.create(key=b"b", progress=True)
    ids = sorted(stream.next().id for _ in range(2))
    later = time.monotonic() - began
    stream.close()
    return first < 1.6 and later < 0.9 and ids == [0, 1]


@test
def the_first_progress_note_comes_after_one_interval_of_the_stream():
    flag = "--watch-progress-notify-interval=1s"
    for binary in (reference(), ETCD):
        server = Server(binary=binary, flags=[flag]).start()
        # Load can only delay a note, so one prompt stream proves the upper bounds.
        wait_until(lambda: has_prompt_notes(server), f"{binary}: notes at the intervals of the stream")
        server.stop()


def resident(server):
    with open(f"/proc/{server.process.pid}/status", encoding="ascii") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("RssAnon"))


@test
@long_tier
def one_that_never_reads_costs_little_and_slows_nobody():
    server = Server().start()
    stuck = [Stream(server, reading=False, options=SMALL_WINDOW) for _ in range(10)]
    for stream in stuck:
        stream.send(create_request(b"s/", b"s0", prev=True))
    reader = Stream(server)
    reader.create(key=b"s/", end=b"s0")
    wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 11, "all watchers exist")
    client = Client(server)
    client.put_all((b"s/%d" % (i % 10), b"x" * 5000) for i in range(200))
    before = resident(server)
    client.put_all((b"s/%d" % (i % 10), b"y" * 5000) for i in range(2000))
    reader.events(2200)
    grown = resident(server) - before
    # The store itself has grown by 10 MB of rows; ten watchers that kept a queue would have by 200 MB.
    memory_within(grown, 40000, "kB of growth")
    assert server.metric("etcd_debugging_mvcc_slow_watcher_total") == 10
    assert server.metric("etcdc_watch_lag_revisions") > 1000
    stuck[0].start_reading()
    equal(stuck[0].next().created, True)
    equal([e.mod for e in stuck[0].events(2200)], list(range(2, 2202)))
    for stream in stuck + [reader]:
        stream.close()
    check_metrics(server)
    client.close()
    server.stop()


@test
def a_client_that_asks_and_never_reads_is_not_asked_after():
    """Creates and progress requests by the hundred thousand: their answers are bounded."""
    server = Server().start()
    stream = Stream(server, reading=False, options=SMALL_WINDOW)
    before = resident(server)
    for i in range(100000):
        stream.send(create_request(b"flood/%d" % (i % 1000)) if i % 2 else progress_request())
    time.sleep(3)
    grown = resident(server) - before
    memory_within(grown, 20000, "kB of growth")
    client = Client(server)
    equal(client.kv("Put", put_request(b"flood/1"))[0], "OK")
    stream.close()
    check_after = time.monotonic() + 60
    while server.metric("etcd_debugging_mvcc_watcher_total") > 0:
        assert time.monotonic() < check_after
        time.sleep(0.1)
    client.close()
    server.stop()


@test
@long_tier
def many_watchers_of_one_key_on_one_stream():
    server = Server().start()
    stream = Stream(server)
    for _ in range(5000):
        stream.send(create_request(b"one"))
    for _ in range(5000):
        stream.next()
    client = Client(server)
    for i in range(3):
        client.kv("Put", put_request(b"one", b"%d" % i))
    got = {}
    while sum(len(v) for v in got.values()) < 15000:
        response = stream.next()
        got.setdefault(response.id, []).extend(e.mod for e in response.events)
    assert all(got[i] == [2, 3, 4] for i in range(5000))
    stream.close()
    client.close()
    server.stop()


if __name__ == "__main__":
    run()
