"""Without --max-memory-bytes, the cgroup's limit bounds requests and buffers, but neither keys nor health checks."""
import contextlib
import os
from pathlib import Path

from harness import IS_SANITIZED, Server, Unsupported, contains, ctl, equal, long_tier, memory_within, run, scratch, test, wait_until
from h2raw import PREFACE, Peer, grpc_call, settings
from pbtiny import Client, op, put_request, range_request, txn_request

MIB = 1 << 20
LIMIT = 128 * MIB
DERIVED = "bounding requests and buffers by the cgroup's memory limit"


def in_mock(limit, flags=(), env=None):
    """Returns a server whose cgroup has a parent with this limit. Nothing enforces it."""
    root = Path(scratch("cgroup"))
    for name, text in (("proc/self/cgroup", "0::/pod/etcd"), ("sys/fs/cgroup/pod/memory.max", limit), ("sys/fs/cgroup/pod/etcd/memory.max", "max")):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    server = Server(flags=[f"--sandbox-read-paths={root}", "--unsafe-no-fsync", *flags], env={"ETCDC_CGROUP_ROOT": str(root), **(env or {})})
    server.root = root
    return server


def require_measurable_memory():
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")


def memory(server):
    return int(Path(f"/proc/{server.process.pid}/status").read_text().split("RssAnon:")[1].split()[0]) * 1024


def flood(server, count=200):
    """Sends concurrent puts of 1 MB over ten connections. Returns the peak of memory that was seen, and the errors."""
    clients = [Client(server) for _ in range(10)]
    request = put_request(b"large", bytes(1_000_000))
    calls = [clients[i % 10].channel.unary_unary("/etcdserverpb.KV/Put").future(request, timeout=120) for i in range(count)]
    peak, errors = 0, set()
    for call in calls:
        peak = max(peak, memory(server))
        if call.exception():
            errors.add(call.details())
    for client in clients:
        client.close()
    for error in errors:
        contains(error, "the cgroup's memory limit is")
    return peak, errors


def fill_index(server, size):
    client = Client(server)
    for batch in range(size // 200_000):
        puts = [op(put=put_request(b"%06d/%01993d" % (batch, i))) for i in range(100)]
        equal(client.kv("Txn", txn_request(success=puts))[:2], ("OK", ""), f"batch {batch}")
    client.close()


def assert_healthy(server):
    ctl(server, "endpoint", "health")
    for path in "/health", "/livez", "/readyz":
        equal(server.get(path)[0], 200, path)


@test
def a_limit_is_derived_unless_one_is_set_or_the_cgroup_is_tiny():
    for limit, flags, env, is_derived in ((LIMIT, [], {}, True), (LIMIT - 4096, [], {}, False), (LIMIT, ["--max-memory-bytes=0"], {}, False),
                                          (LIMIT, [], {"ETCD_MAX_MEMORY_BYTES": "0"}, False), (LIMIT, ["--max-memory-bytes=4GiB"], {}, False)):
        server = in_mock(limit, flags, env).start()
        server.stop()
        equal(DERIVED in server.logged(), is_derived, f"{limit} {flags} {env}")
    for setting in "", "max-memory-bytes: 0":
        server = in_mock(LIMIT)
        config = Path(server.dir, "etcd.yaml")
        config.write_text(f"data-dir: {server.data_dir}\nsandbox-read-paths: {server.root}\n{setting}\n"
                          f"listen-client-urls: {server.url}\nadvertise-client-urls: {server.url}\n"
                          f"listen-peer-urls: {server.peer_url}\ninitial-advertise-peer-urls: {server.peer_url}\n"
                          f"initial-cluster: default={server.peer_url}\n")
        server.command = lambda server=server, config=config: [server.binary, f"--config-file={config}"]
        server.start().stop()
        equal(DERIVED in server.logged(), not setting, setting)


@test
def requests_stay_within_the_cgroup_and_the_member_stays_healthy():
    require_measurable_memory()
    server = in_mock(LIMIT).start()
    memory_within(flood(server)[0], LIMIT, "concurrent puts")
    client = Client(server)
    equal(client.kv("Put", put_request(b"value", bytes(60_000)))[0], "OK")
    unread = b"".join(grpc_call(2 * i + 1, "/etcdserverpb.KV/Range", range_request(b"value", serializable=True)) for i in range(100))
    with contextlib.ExitStack() as stack:
        while client.kv("Range", range_request(b"value"))[0] == "OK":
            memory_within(memory(server), LIMIT, "unread responses")
            peer = Peer(server.port, PREFACE + settings((4, 0)))
            stack.callback(peer.close)
            peer.send(unread)
        assert_healthy(server)
    wait_until(lambda: client.kv("Range", range_request(b"value"))[0] == "OK", "the recovery")
    server.stop()


@test
def an_index_of_any_size_causes_no_refusal():
    require_measurable_memory()
    server = in_mock(LIMIT).start()
    fill_index(server, LIMIT * 9 // 10)
    ctl(server, "lease", "grant", "60")
    equal(len(ctl(server, "get", "--prefix", "000000/", "--keys-only")[1].split()), 100)
    assert_healthy(server)
    equal(server.metric('etcdc_server_refused_total{limit="memory"}'), 0)
    server.stop()


@contextlib.contextmanager
def real_cgroup(limit):
    """Creates a child of the test's own cgroup, and changes no other."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    parent, setting = (f"/sys/fs/cgroup/memory{own['memory']}", "memory.limit_in_bytes") if "memory" in own else (f"/sys/fs/cgroup{own['']}", "memory.max")
    cgroup = Path(parent, f"etcdc-{os.getpid()}")
    try:
        cgroup.mkdir()
    except OSError as error:
        raise Unsupported(f"cannot create a cgroup: {error}") from error
    try:
        if not (cgroup / setting).exists():
            raise Unsupported("the memory controller is not delegated")
        (cgroup / setting).write_text(str(limit))
        yield cgroup
    finally:
        cgroup.rmdir()


@test
@long_tier
def the_kernel_does_not_kill_a_flooded_member_in_a_real_cgroup():
    require_measurable_memory()
    for limit in LIMIT, 2 * LIMIT:
        with real_cgroup(limit) as cgroup:
            server = Server(env={"ETCDC_CGROUP_ROOT": ""})
            command = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', cgroup, *server.command()]
            server.command = lambda command=command: command
            try:
                server.start()
                for index in 0, limit // 2:
                    fill_index(server, index)
                    peak, errors = flood(server, 400)
                    print(f"# {limit // MIB} MiB with an index of {index // MIB} MiB: peak {peak // MIB} MiB, {len(errors)} different errors")
                    assert_healthy(server)
                equal(server.metric("etcdc_host_memory_limit_bytes"), limit)
            finally:
                server.kill()


run()
