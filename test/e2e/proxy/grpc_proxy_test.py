"""`etcd grpc-proxy start`: stock clients, and watches that lose nothing while proxies and members die."""
import json
import os
import re
import subprocess
import time

from harness import ETCD, ETCDCTL, RECENT, Server, Skip, contains, ctl, equal, free_port, long_tier, official, run, test, wait_until
from certificates import Authority, SecureServer
from cluster import Cluster, added, status
from grpc_proxy import Proxy
from pbtiny import Client, message, parse, put_request
from recorder import END, KEYS, PREFIX, Prober, Recorder, Watcher, judge
from watch_history import FLAGS, LONG, history
from watchlib import NODELETE, NOPUT, Stream, cancel_request, progress_request

FAULT_SECONDS = 12.0


def metric(server: Server, name: str, path: str = "/metrics") -> float:
    """The sum of its series."""
    return sum(float(line.rsplit(" ", 1)[1]) for line in server.get(path)[2].splitlines()
               if re.match(re.escape(name) + r"(\{|$| )", line))


def until(what, seconds: float = 60) -> None:
    wait_until(what, "it does not come to pass", seconds)


@test
def the_official_etcdctl_works_as_at_a_server() -> None:
    theirs = official(RECENT) + "/etcdctl"
    server = Server().start()
    proxy = Proxy([server]).start()

    def say(*args: str, **options) -> str:
        return ctl(proxy, *args, binary=theirs, **options)[1]

    equal(say("put", "a", "1"), "OK\n")
    equal(say("get", "a"), "a\n1\n")
    equal(say("txn", stdin='value("a") = "1"\n\nput b 2\n\n\n'), "SUCCESS\n\nOK\n")
    equal(say("del", "a", "--prev-kv"), "1\na\n1\n")
    lease = say("lease", "grant", "100").split()[1]
    equal(say("lease", "keep-alive", "--once", lease), f"lease {lease} keepalived with TTL(100)\n")
    contains(say("lease", "timetolive", lease), "granted with TTL(100s)")
    equal(say("lock", "door", "echo", "in"), "in\n")
    equal(say("compaction", "3"), "compacted revision 3\n")
    contains(ctl(proxy, "get", "a", "--rev=1", binary=theirs, check=False)[2], "required revision has been compacted")
    contains(say("endpoint", "status"), "3.7.5")
    contains(ctl(proxy, "endpoint", "health", binary=theirs)[1], "is healthy")
    path = os.path.join(server.dir, "backup.db")
    contains(say("snapshot", "save", path), "Snapshot saved")
    equal(json.loads(proxy.get("/health")[2]), {"health": "true", "reason": ""})
    equal(proxy.get("/version")[2], server.get("/version")[2])
    assert metric(proxy, "etcd_mvcc_put_total") > 0
    proxy.stop()
    server.stop()


@test
def our_own_services_are_forwarded_but_none_that_would_leave_the_namespace() -> None:
    server = Server().start()
    proxy = Proxy([server], "--namespace=app/").start()
    ctl(server, "put", "k", "outside")
    ctl(proxy, "put", "k", "inside")
    until(lambda: ctl(proxy, "get", "k", "--at", "1s", check=False)[1] == "k\ninside\n")
    contains(ctl(proxy, "get", "k", "--stream", check=False)[2], "Unimplemented")
    proxy.stop()
    server.stop()


@test
def python3_etcd3_works_as_at_a_server() -> None:
    # The client's generated messages are older than the protobuf runtime that Debian ships with them.
    os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
    try:
        import etcd3  # pylint: disable=import-outside-toplevel
    except ImportError as why:
        raise Skip(f"python3-etcd3 is not installed: {why}") from why
    server = Server().start()
    proxy = Proxy([server]).start()
    client = etcd3.client(host="127.0.0.1", port=proxy.port)
    client.put("p/1", "one")
    events, cancel = client.watch_prefix("p/")
    client.put("p/2", "two")
    equal(client.replace("p/1", "one", "uno"), True)
    equal([(event.key, event.value) for event in (next(events), next(events))], [(b"p/2", b"two"), (b"p/1", b"uno")])
    cancel()
    equal([value for value, _ in client.get_prefix("p/")], [b"uno", b"two"])
    lease = client.lease(30)
    equal([answer.TTL for answer in lease.refresh()], [30])
    with client.lock("door", ttl=60) as lock:
        equal(lock.is_acquired(), True)
    equal([member.client_urls[0] for member in client.members], [f"127.0.0.1:{proxy.port}"])
    proxy.stop()
    server.stop()


@test
def flags_are_refused_as_by_etcd() -> None:
    theirs = official(RECENT) + "/etcd"
    own = [f"--{name}=127.0.0.1:{free_port()}" for name in ("endpoints", "listen-addr", "advertise-client-url")]
    for flags in (["--resolver-prefix=x"], ["--resolver-ttl=5"], ["--tls-min-version=TLS1"],
                  ["--resolver-prefix=x", "--resolver-ttl=5", "--advertise-client-url="],
                  ["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], ["--auto-tls", "--self-signed-cert-validity=0"],
                  ["--tls-min-version=TLS1.3", "--listen-cipher-suites=TLS_AES_128_GCM_SHA256"]):
        ended = [subprocess.run([binary, "grpc-proxy", "start", *own, *flags], capture_output=True, text=True, timeout=20,
                                check=False) for binary in (theirs, ETCD)]
        equal((ended[1].returncode, ended[1].stderr), (ended[0].returncode, ended[0].stderr), str(flags))


@test
def many_watchers_of_one_range_cost_the_server_one_watch() -> None:
    server = Server().start()
    proxy = Proxy([server]).start()
    ctl(proxy, "put", "k/0", "old")
    stream = Stream(proxy)
    for number in range(1000):
        created = stream.create(key=b"k/", end=b"k0")
        equal((created.id, created.created, created.revision), (number, True, 2))
    equal(metric(server, "etcd_debugging_mvcc_watcher_total"), 1)
    ctl(proxy, "put", "k/1", "new")
    told = [stream.next() for _ in range(1000)]
    equal(sorted(response.id for response in told), list(range(1000)))
    assert all([event.mod for event in response.events] == [3] for response in told)
    stream.close()
    until(lambda: metric(server, "etcd_debugging_mvcc_watcher_total") == 0)

    # Each has its own start, filters and previous values. One that comes late joins the others with the next event.
    first = Stream(proxy)
    first.create(key=b"k/", end=b"k0")
    late, puts, deletes = Stream(proxy), Stream(proxy), Stream(proxy)
    late.create(key=b"k/", end=b"k0", start=2, prev=True)
    puts.create(key=b"k/", end=b"k0", filters=(NODELETE,), id=7)
    deletes.create(key=b"k/", end=b"k0", filters=(NOPUT,))
    equal([(event.mod, event.prev is None) for event in late.events(2)], [(2, True), (3, True)])
    ctl(proxy, "put", "k/1", "newer")
    ctl(proxy, "del", "k/1")
    equal([(event.mod, event.prev is None) for event in first.events(2)], [(4, True), (5, True)])
    equal([(event.mod, event.prev is None) for event in late.events(2)], [(4, False), (5, False)])
    equal([event.mod for event in puts.events(1)], [4])
    equal([event.mod for event in deletes.events(1)], [5])
    until(lambda: metric(server, "etcd_debugging_mvcc_watcher_total") == 1)
    puts.send(progress_request())
    note = puts.next()
    equal((note.id, note.revision, note.events), (-1, 5, []))
    puts.send(cancel_request(7))
    equal((answer := puts.next()).canceled and answer.id, 7)
    ctl(proxy, "put", "k/1", "newest")
    puts.silent()
    for stream in (first, late, puts, deletes):
        stream.close()
    proxy.stop()
    server.stop()


@test
def serializable_reads_are_answered_once_for_many() -> None:
    server = Server().start()
    theirs = Proxy([server], binary=official(RECENT) + "/etcd").start()
    proxy = Proxy([server]).start()

    def read(at: Server, key: bytes = b"c/1", **more) -> list[bytes]:
        reply = clients[at].call("/etcdserverpb.KV/Range", message(f1=key, f7=1, **more))
        equal(reply[0], "OK")
        return [dict(parse(row))[5] for number, row in parse(reply[2]) if number == 2]

    clients = {one: Client(one) for one in (theirs, proxy)}
    ctl(server, "put", "c/1", "a")
    for one in (theirs, proxy):
        before = metric(server, "grpc_server_handled_total", "/metrics")
        for _ in range(50):
            equal(read(one), [b"a"])
        assert metric(server, "grpc_server_handled_total", "/metrics") - before < 40
        assert metric(one, "etcd_grpc_proxy_cache_hits_total", "/proxy/metrics") > 0
    # Whatever changes a key through the proxy, its next reader sees it.
    for change, value in ((("put", "c/1", "b"), [b"b"]), (("del", "c/", "--prefix"), []), (("put", "c/1", "c"), [b"c"])):
        ctl(proxy, *change)
        equal(read(proxy), value)
    ctl(proxy, "txn", stdin='mod("c/1") > "0"\n\nput c/1 d\n\n\n')
    equal(read(proxy), [b"d"])
    lease = ctl(proxy, "lease", "grant", "100")[1].split()[1]
    ctl(proxy, "put", "c/1", "e", "--lease", lease)
    equal(read(proxy), [b"e"])
    ctl(proxy, "lease", "revoke", lease)
    equal(read(proxy), [])
    # What changes elsewhere is seen soon, where Go's proxy goes on with what it has.
    ctl(server, "put", "c/1", "f")
    until(lambda: read(proxy) == [b"f"])
    # A revision that is compacted away is told as by the server.
    equal(read(proxy, f4=2), [b"a"])
    ctl(proxy, "compaction", "3")
    reply = clients[proxy].call("/etcdserverpb.KV/Range", message(f1=b"c/1", f4=2, f7=1))
    equal(reply[:2], ("OUT_OF_RANGE", "etcdserver: mvcc: required revision has been compacted"))
    for one in (theirs, proxy, server):
        one.stop()


@test
@long_tier
def histories_are_right_while_members_and_proxies_die() -> None:
    cluster = Cluster(flags=["--snapshot-count=1000"]).start()
    proxies = [Proxy(cluster.members).start() for _ in range(2)]
    probers = [Prober(member) for member in cluster.members]
    recorders = [Recorder(proxies, number, 1) for number in range(6)]
    watchers = [Watcher(proxies, number, PREFIX, END) for number in range(6)] + [Watcher(proxies, 0, KEYS[3], KEYS[5])]
    for client in (*recorders, *watchers):
        client.start()
    end = time.monotonic() + FAULT_SECONDS
    turn = 0
    while time.monotonic() < end or turn < 4 or metric(cluster.members[0], "etcd_debugging_mvcc_current_revision") < 600:
        assert time.monotonic() < end + 120, "too few writes"
        victim = [cluster.leader(), proxies[0], cluster.others(cluster.leader())[0], proxies[1]][turn % 4]
        turn += 1
        victim.kill()
        time.sleep(0.5)
        victim.start()
        time.sleep(0.5)
        for prober in probers:
            prober.wait(60)
    _, log = judge(cluster.members, recorders, probers, watchers)
    assert turn >= 4 and len(log.events) > 500, (turn, len(log.events))
    for proxy in proxies:
        proxy.stop()
    cluster.stop()


@test
@long_tier
def watches_lose_nothing_under_load_while_proxy_server_and_leader_die() -> None:
    """With ETCDC_LONG=1 a million events."""
    cluster = Cluster(flags=FLAGS).start()
    proxy = Proxy(cluster.members).start()

    def fail(number: int) -> None:
        victim = [proxy, cluster.leader(), cluster.others(cluster.leader())[0]][number % 3]
        victim.kill()
        victim.start()

    total = 0
    for seed in range(100):
        total += history(200000 if LONG else 10000, 6 if LONG else 3, seed, proxy, fail)
        if not LONG or total >= 1000000:
            break
        proxy.stop()
        cluster.stop()
        cluster = Cluster(flags=FLAGS).start()
        proxy = Proxy(cluster.members).start()
    print(f"# {total} events in all", flush=True)
    proxy.stop()
    cluster.stop()


@test
@long_tier
def a_client_does_not_notice_that_members_die() -> None:
    cluster = Cluster().start()
    proxy = Proxy(cluster.members).start()
    stream = Stream(proxy)
    stream.create(key=b"n")
    client = Client(proxy)
    lease = dict(parse(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=600))[2]))[2]
    renewals = client.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")
    for number in range(3):
        gone = cluster.leader()
        gone.kill()
        equal(client.call("/etcdserverpb.KV/Put", put_request(b"n", b"%d" % number), timeout=60)[0], "OK")
        equal([event.value for event in stream.events(1)], [b"%d" % number])
        equal(dict(parse(next(renewals(iter([message(f1=lease)]), timeout=60)))).get(3), 600)
        gone.start()
        until(lambda: proxy.logged().count("reconnected to an endpoint") > number)
    equal(proxy.logged().count("cannot reach an endpoint"), 3)
    stream.close()
    client.close()
    proxy.stop()
    cluster.stop()


@test
def endpoints_follow_the_members() -> None:
    lax = "--strict-reconfig-check=false"  # else a change waits until new connections are 5 s old
    first = Server(name="first", flags=[lax]).start()
    proxy = Proxy([first], "--endpoints-auto-sync-interval=100ms", "--debug").start()
    stream = Stream(proxy)
    stream.create(key=b"n")
    second = added(first, Server(name="second", flags=[lax])).start()
    until(lambda: f'"endpoints":["{first.url}","{second.url}"]' in proxy.logged()
          or f'"endpoints":["{second.url}","{first.url}"]' in proxy.logged())
    updates = [line for line in proxy.logged().splitlines() if '"msg":"Resolver state updated"' in line]
    contains(updates[-1], second.url[7:])
    contains(updates[-1], '"level":"info"')
    ctl(proxy, "member", "remove", f"{status(first)['id']:x}")
    first.process.wait(60)
    until(lambda: f'"endpoints":["{second.url}"]' in proxy.logged())
    ctl(proxy, "put", "n", "1")
    equal([event.value for event in stream.events(1)], [b"1"])
    equal(json.loads(proxy.get("/version")[2])["etcdserver"], "3.7.5")  # said by the member that is left
    # A question without an answer changes nothing.
    second.kill()
    until(lambda: "Auto sync endpoints failed." in proxy.logged())
    second.start()
    ctl(proxy, "put", "n", "2")
    equal([event.value for event in stream.events(1)], [b"2"])
    stream.close()
    proxy.stop()
    second.stop()


@test
def keys_have_a_prefix_and_users_their_rights() -> None:
    server = Server().start()
    proxy = Proxy([server], "--namespace=in/").start()
    ctl(server, "put", "out", "1")
    stream = Stream(proxy)
    stream.create(key=b"\0", end=b"\0", prev=True)
    ctl(proxy, "put", "a", "1")
    equal(ctl(proxy, "txn", stdin='value("a") = "1"\n\nput b 2\nget a\n\n\n')[1], "SUCCESS\n\nOK\n\na\n1\n")
    equal(ctl(proxy, "get", "", "--from-key", "--keys-only")[1].split(), ["a", "b"])
    equal(ctl(server, "get", "", "--from-key", "--keys-only")[1].split(), ["in/a", "in/b", "out"])
    equal([event.key for event in stream.events(2)], [b"a", b"b"])
    stream.close()
    for command in ("user add root:r", "role add reader", "role grant-permission reader read in/a", "user add u:u",
                    "user grant-role u reader", "auth enable"):
        ctl(proxy, *command.split())
    equal(ctl(proxy, "--user=u:u", "get", "a")[1], "a\n1\n")
    contains(ctl(proxy, "--user=u:u", "put", "a", "2", check=False)[2], "permission denied")
    contains(ctl(proxy, "get", "a", check=False)[2], "user name is empty")
    client = Client(proxy)
    token = dict(parse(client.call("/etcdserverpb.Auth/Authenticate", message(f1=b"u", f2=b"u"))[2]))[2].decode()
    stream = Stream(proxy, metadata=(("token", token),))
    equal(stream.create(key=b"a").canceled, False)
    denied = stream.create(key=b"b")
    equal((denied.created, denied.canceled, denied.id), (True, True, -1))
    contains(denied.reason, "permission denied")
    ctl(proxy, "--user=root:r", "put", "a", "3")
    equal([event.value for event in stream.events(1)], [b"3"])
    stream.close()
    client.close()
    until(lambda: metric(server, "etcd_debugging_mvcc_watcher_total") == 0)
    # Tokens end with the member that gave them: clients log in again, and their watches go on.
    with subprocess.Popen([ETCDCTL, f"--endpoints=127.0.0.1:{proxy.port}", "--user=u:u", "watch", "a"],
                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as watching:
        until(lambda: metric(server, "etcd_debugging_mvcc_watcher_total") == 1)
        server.restart()
        ctl(proxy, "--user=root:r", "put", "a", "4")
        equal([watching.stdout.readline() for _ in range(3)], ["PUT\n", "a\n", "4\n"])
        watching.terminate()
    proxy.stop()
    server.stop()


@test
def a_proxy_that_advertises_no_url_lists_the_members() -> None:
    server = Server().start()
    proxy = Proxy([server], "--advertise-client-url=").start()
    equal(ctl(proxy, "member", "list")[1], ctl(server, "member", "list")[1])
    proxy.stop()
    server.stop()


@test
def proxies_register_and_speak_tls_on_both_sides() -> None:
    authority = Authority()
    server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1")).start()
    cert, key = authority.sign("proxy", "IP:127.0.0.1")
    shared = ["--cacert", authority.ca, "--resolver-prefix=proxies", "--resolver-ttl=5"]
    proxies = [Proxy([], *shared, "--cert-file", cert, "--key-file", key) for _ in range(2)]
    for proxy in proxies:
        proxy.endpoints = server.url
        proxy.flags.append(f"--advertise-client-url=127.0.0.1:{proxy.port}")
        proxy.start(wait=False)

    def listed() -> list[str]:
        url = f"https://127.0.0.1:{proxies[0].port}"
        rows = ctl(proxies[0], "--endpoints", url, "--cacert", authority.ca, "member", "list", check=False)[1]
        return sorted(line.split(", ")[4] for line in rows.splitlines())

    until(lambda: listed() == sorted(f"127.0.0.1:{proxy.port}" for proxy in proxies))
    proxies[1].kill()
    until(lambda: len(listed()) == 1)
    proxies[0].stop()
    named = Proxy([server], "--cacert", authority.ca, "--cert", cert, "--key", key)
    ended = subprocess.run(named.command(), capture_output=True, text=True, timeout=20, check=False)
    equal(ended.returncode, 1)
    contains(ended.stderr, "cert has non empty Common Name (proxy)")
    server.stop()


run()
