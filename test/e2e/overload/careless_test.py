"""No request stops a member or the gRPC proxy, leaks, or exhausts memory: test/go/load/careless under random faults.

CARELESS_SECONDS is the duration of the load. Each round has a new cluster and the next seed, which bounds the use of the
disk. ETCDC_SEED starts with a given round; it repeats the choices, but not the timing.
"""
import base64
import collections
import contextlib
import json
import math
import os
import random
import re
import shutil
import signal
import subprocess
import threading
import time
from pathlib import Path

from harness import ETCD, ROOT, equal, free_port, long_tier, pick_seed, run, scratch, test, wait_until, which
from cluster import Cluster, same_state
from grpc_proxy import Proxy

SECONDS = int(os.environ.get("CARELESS_SECONDS", 600))
ROUND_SECONDS = 120
SETTLE_SECONDS = 120
MIB = 1 << 20
HAS_ASAN = b"__asan_init" in Path(ETCD).read_bytes()
MEMORY_LIMIT = (256 if HAS_ASAN else 96) * MIB  # ASan's own memory counts against it
OVERSHOOT = 20 * MIB  # docs/reference/limits.md
PASSWORD = "secret"
LOGS = Path(ROOT, "build/test-logs")

FLAGS = [f"--max-memory-bytes={MEMORY_LIMIT}", f"--quota-backend-bytes={1024 * MIB}", "--bcrypt-cost=4", "--max-wals=1",
         "--snapshot-count=500", "--snapshot-catchup-entries=50", "--snapshot-catchup-bytes=1", "--watch-progress-notify-interval=300ms"]
OPTIONAL_FLAGS = ["--apply-ahead=false", "--serve-before-rejoin", "--client-failover=false", "--max-concurrent-streams=50",
                  f"--max-request-bytes-in-flight={8 * MIB}", "--metrics=extensive", "--warning-apply-duration=5ms", "--backend-shrink-delay=1s"]
# Methods that are expensive, or that make the following requests fail, are rare.
WEIGHTS = {"Txn": 600, "Put": 300, "Range": 200, "RangeStream": 60, "DeleteRange": 60, "Watch": 60, "LeaseGrant": 40, "LeaseKeepAlive": 30,
           "Lock": 20, "Campaign": 20, "Proclaim": 20, "AuthDisable": 1, "AuthEnable": 1, "Alarm": 2, "MoveLeader": 2, "Defragment": 1,
           "Downgrade": 3, "Hash": 2, "HashKV": 3, "Snapshot": 2}
USUAL_WEIGHT = 6
NEVER_SUCCEED = {"/etcdserverpb.Cluster/MemberPromote": "no added learner is started"}
# These are 0 without clients.
GAUGES = ("etcd_debugging_mvcc_watcher_total", "etcd_debugging_mvcc_watch_stream_total", "etcd_debugging_mvcc_slow_watcher_total",
          "etcdc_server_request_bytes_in_flight", "etcdc_server_proposal_queue_bytes", "etcdc_server_read_ahead_bytes",
          "etcdc_server_lease_forwards_in_flight", "etcdc_mvcc_retained_bytes", "etcd_server_proposals_pending")


def methods():
    """The rows of methods.def and the health service, as the client takes them."""
    source = Path(ROOT, "src/codec/proto")
    services = dict(re.findall(r'#define (\w+) (".*")', (source / "methods.c").read_text()))
    for row in (source / "methods.def").read_text().split("\nROW(")[1:]:
        macro, arguments = re.search(r"(ETCD|METHOD_SPEC)\(([^)]*)", row).groups()
        service, name, path, *types = (services.get(word, word).strip('"') for word in re.split(r",\s*", arguments))
        request = f"etcdserverpb.{types[0]}request" if macro == "ETCD" else ".".join(types[:2])
        yield {"Path": f"/{service}/{name}", "JSONPath": path.replace("NULL", ""), "Request": request.replace("_", ""),
               "IsBidi": "GRPC_BIDI" in row, "Weight": WEIGHTS.get(name, USUAL_WEIGHT)}
    for name in "Check", "Watch", "List":
        yield {"Path": f"/grpc.health.v1.Health/{name}", "Request": "grpc.health.v1.healthcheckrequest", "Weight": USUAL_WEIGHT}


def build_client():
    """Returns the program, and the part of its plan that all rounds share."""
    directory = Path(scratch("client"))
    subprocess.run([which("go"), "build", "-buildvcs=false", "-trimpath", "-o", directory, "./careless"], cwd=f"{ROOT}/test/go/load",
                   env=os.environ | {"GO111MODULE": "on", "GOFLAGS": "-mod=readonly", "CGO_ENABLED": "0"}, check=True)
    subprocess.run([shutil.which("protoc") or which("protoc-c"), f"-o{directory}/descriptors", "--include_imports",
                    *(f"{name}.proto" for name in ("rpc", "lock", "election", "etcdc", "health"))], cwd=f"{ROOT}/proto", check=True)
    return directory / "careless", {"Methods": list(methods()), "PeerURLs": [f"http://127.0.0.1:{free_port()}" for _ in range(3)],
                                    "Descriptors": base64.b64encode((directory / "descriptors").read_bytes()).decode()}


def post(member, path, token="", **body):
    """The response of a JSON call; empty if the member is unreachable."""
    try:
        return json.loads(member.get(f"/v3/{path}", "POST", {"Authorization": token} if token else {}, json.dumps(body).encode())[2])
    except (OSError, ValueError):
        return {}


def is_healthy(member):
    """The client can raise an alarm of an undefined type over gRPC, which it cannot clear over JSON."""
    try:
        return member.get("/health?exclude=UNKNOWN")[0] == 200
    except OSError:
        return False


def add_users(member):
    def ensure(path, **body):
        wait_until(lambda: re.search("header|already exists", str(post(member, f"auth/{path}", **body))), path)

    for name in "root", "app":
        ensure("user/add", name=name, password=PASSWORD)
        ensure("role/add", name=name)
        ensure("user/grant", user=name, role=name)
    ensure("role/grant", name="app", perm={"permType": "READWRITE", "key": base64.b64encode(b"k/").decode(), "range_end": base64.b64encode(b"k0").decode()})


def accepts_writes(member):
    """Removes the client's last alarms and disables authentication, and then tries a put."""
    token = post(member, "auth/authenticate", name="root", password=PASSWORD).get("token")
    for alarm in post(member, "maintenance/alarm", token).get("alarms", []):
        post(member, "maintenance/alarm", token, action="DEACTIVATE", **alarm)
    post(member, "auth/disable", token)
    return "header" in post(member, "kv/put", key="eA==")


def descriptors(server, ports):
    """Open files and sockets, except WAL segments and those connections of the cluster whose number varies."""
    own = set()
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        words = line.split()
        local, remote = (int(word[-4:], 16) for word in words[1:3])
        if local == server.peer_port or remote in ports:
            own.add(f"socket:[{words[9]}]")
    found = []
    for link in Path(f"/proc/{server.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            found.append(os.readlink(link))
    return [name for name in found if name not in own and not name.endswith((".wal", ".tmp")) and not name.startswith(("anon_inode:", "pipe:"))]


def leftovers(server, ports=(), baseline=None):
    """What the server still holds for clients."""
    found = collections.Counter()
    if baseline and len(names := descriptors(server, ports)) > len(baseline):
        found["descriptors"] = f"{names}, at first {baseline}"
    for name, labels, value in re.findall(r"^(\w+)(\S*) (\S+)$", server.get("/metrics")[2], re.M):
        if name in GAUGES:
            found[name] += float(value)
        elif sign := {"grpc_server_started_total": 1, "grpc_server_handled_total": -1}.get(name):
            found["calls of " + re.search(r'grpc_method="(\w+)', labels)[1]] += sign * float(value)
    assert isinstance(server, Proxy) or set(GAUGES) <= set(found), "a gauge has been renamed"
    return {name: value for name, value in found.items() if value}


def memory(server):
    """What counts against the limit; 0 while the server is down."""
    try:
        match = re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())
    except OSError:
        return 0
    return int(match[1]) * 1024 if match else 0


def track_memory(servers, peaks, is_over):
    while not is_over.wait(0.01):
        for server in servers:
            peaks[server.name] = max(peaks.get(server.name, (0,)), (memory(server), time.strftime("%T")))


def supervise(servers, seconds):
    """Waits, and fails as soon as a server has exited."""
    end = time.monotonic() + seconds
    while True:
        equal([server.name for server in servers if server.process.poll() is not None], [], "servers that have exited")
        if time.monotonic() >= end:
            return
        time.sleep(0.05)


def stop(server, signum=signal.SIGTERM):
    status = server.stop(signum)
    assert status in (0, -signum), f"{server.name} exited with {status}"


def inject_fault(rng, servers):
    """Returns when it is over. A member that has missed a second of the load needs a snapshot."""
    signum = rng.choice([signal.SIGKILL, signal.SIGTERM, signal.SIGSTOP])
    victims = rng.sample(servers, rng.choice([1, 1, 1, 2]))
    for server in victims:
        if signum == signal.SIGSTOP:
            server.process.send_signal(signum)
        else:
            stop(server, signum)
    supervise([server for server in servers if server not in victims], rng.choice([0.3, 1.5, 4]))
    for server in victims:
        if signum == signal.SIGSTOP:
            server.process.send_signal(signal.SIGCONT)
        else:
            server.start(wait=False)
    return signum.name


def run_round(seed, seconds, program, plan):
    """Returns the client's counts."""
    rng = random.Random(seed)
    cluster = Cluster(flags=FLAGS + rng.sample(OPTIONAL_FLAGS, 2))
    members, proxy = cluster.members, Proxy(cluster.members)
    servers = [*members, proxy]
    for server in servers:
        server.env = {"ETCDC_CHECK_LEAKS": "1", "LSAN_OPTIONS": "",
                      "ASAN_OPTIONS": os.environ["ASAN_OPTIONS"] + ":quarantine_size_mb=32:malloc_context_size=8"}
    members[0].env["ETCDC_FORCE_OFFLOAD"] = "1"
    ports = {port for member in members for port in (member.port, member.peer_port)}
    plan_file = Path(proxy.dir, "plan.json")
    plan_file.write_text(json.dumps(plan | {"Seed": seed, "IsHeavy": seed % 3 == 0,
                                            "Members": cluster.endpoints.split(","), "Proxy": f"127.0.0.1:{proxy.port}"}))
    peaks, faults, is_over, began = {}, collections.Counter(), threading.Event(), time.monotonic()

    def settle(condition, what):
        wait_until(lambda: supervise(servers, 0.2) or condition(), what, SETTLE_SECONDS)

    def expect_idle(server, *more):
        settle(lambda: not leftovers(server, *more), lambda: f"{server.name} releases {leftovers(server, *more)}")

    try:
        add_users(cluster.start().leader())
        baselines = {member: descriptors(member, ports) for member in members}
        baselines[proxy] = descriptors(proxy.start(), ports)
        threading.Thread(target=track_memory, args=(servers, peaks, is_over), daemon=True).start()
        with subprocess.Popen([program, plan_file], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
            end = time.monotonic() + seconds
            supervise(servers, 5)
            while time.monotonic() < end - 20:  # A restart would hide the leaks before it.
                injected = time.monotonic()
                faults[inject_fault(rng, servers)] += 1
                while time.monotonic() < end and not all(map(is_healthy, members)):
                    supervise(servers, 0.2)
                # However slow the host, the cluster is whole for most of the time.
                supervise(servers, min(end - time.monotonic(), 2 * (time.monotonic() - injected) + rng.uniform(0, 4)))
            supervise(servers, end - time.monotonic())
            counts = json.loads(client.communicate()[0])
        for member in members:
            if HAS_ASAN and memory(member) > 0.75 * MEMORY_LIMIT:  # ASan may keep it, so that the member rejects the checks.
                stop(member)
                member.start(wait=False)
        for member in members:
            settle(lambda member=member: accepts_writes(member), f"{member.name} accepts writes")
        expect_idle(proxy, ports, baselines[proxy])
        for member in members:
            settle(lambda member=member: member.metric(GAUGES[0]) <= 1, "the proxy cancels all watchers but its own")
        stop(servers.pop())
        for member in members:
            expect_idle(member, ports, baselines[member])
            # Freed memory counts until the member returns it to the system, and reads are rejected before writes.
            settle(lambda member=member: "header" in post(member, "kv/range", key="eA=="), f"{member.name} serves reads")
        same_state(members, SETTLE_SECONDS)
        for member in members:
            stop(member)
            # A member repairs itself, so the final hashes alone would miss this.
            equal(re.findall(r".*inconsistency detected.*", member.logged())[:1], [], member.name)
            faults["snapshots installed"] += member.logged().count('"applied snapshot"')
            faults["overload warnings"] += member.logged().count('"rejecting requests: ')
        print(f"# seed {seed}: {sum(counts['sent'].get(method['Path'], 0) for method in plan['Methods'])} requests, {dict(faults)}, peak MiB",
              {name: peak // MIB for name, (peak, _) in peaks.items()}, flush=True)
        for member in members:
            peak, when = peaks[member.name]
            assert HAS_ASAN or peak <= MEMORY_LIMIT + OVERSHOOT, f"{member.name} used {peak // MIB} MiB at {when}"
    except Exception:
        LOGS.mkdir(parents=True, exist_ok=True)
        for server in *members, proxy:
            if server.process:
                shutil.copy(server.log, LOGS / f"careless-{seed}-{server.name}.log")
        print(f"# ETCDC_SEED={seed} failed after {time.monotonic() - began:.0f} s; see {LOGS}/careless-{seed}-*", flush=True)
        raise
    finally:
        is_over.set()
    for server in *members, proxy:
        shutil.rmtree(server.dir)
    return counts


@test
def no_request_stops_a_server_or_leaks_or_exhausts_its_memory():
    program, plan = build_client()
    totals = collections.defaultdict(collections.Counter)
    rounds = math.ceil(SECONDS / ROUND_SECONDS)
    for seed in range(pick_seed(), pick_seed() + rounds):
        for table, counts in run_round(seed, SECONDS / rounds, program, plan).items():
            totals[table].update(counts)
    names = [*(method["Path"] for method in plan["Methods"]), "gRPC", "proxy", "JSON", "WebSocket", "user root", "user app", "user none", "bulk load"]
    print(f"# {'':45} messages  successful calls")
    for name in names:
        print(f"# {name:45}{totals['sent'][name]:9}{totals['ok'][name]:9}  {NEVER_SUCCEED.get(name, '')}")
    for text, count in totals["errors"].most_common(15):
        print(f"# {count:9} gRPC errors: {text!r}")
    equal([name for name in names if not totals["sent" if name in NEVER_SUCCEED else "ok"][name]], [], "never sent, or never successful")


run(long_tier)  # CI covers the subject with half_done, hostile_grpc and memory.
