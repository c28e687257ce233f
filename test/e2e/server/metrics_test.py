"""/metrics beside an official etcd 3.5, 3.6 and 3.7 after the same little load: names, types, help texts, and what is
counted. Dashboards and alerts are written for those names."""
import functools
import re
import subprocess
from pathlib import Path

from harness import ETCD, ROOT, Server, ctl, equal, if_official, in_this_tier, official, run, test, wait_until, which
from cluster import added, status
from pbtiny import Client, compare, delete_request, message, op, put_request, range_request, txn_request

QUICK = ["--heartbeat-interval=20", "--election-timeout=200"]
# What 3.6 has and 3.5 lacks.
SINCE_36 = {"etcd_network_known_peers", "etcd_server_range_duration_seconds", "process_network_receive_bytes_total",
            "process_network_transmit_bytes_total"}
# What 3.7 has beyond that.
SEND_LOOP = "etcd_debugging_server_watch_send_loop_"
SINCE_37 = {"etcd_server_request_duration_seconds", f"{SEND_LOOP}control_stream_duration_seconds",
            f"{SEND_LOOP}progress_duration_seconds", f"{SEND_LOOP}watch_stream_duration_seconds",
            f"{SEND_LOOP}watch_stream_duration_per_event_seconds"}
SAME = ("etcd_debugging_mvcc_keys_total", "etcd_debugging_mvcc_total_put_size_in_bytes", "etcd_mvcc_put_total",
        "etcd_mvcc_delete_total", "etcd_mvcc_txn_total", "etcd_debugging_mvcc_current_revision",
        "etcd_debugging_mvcc_compact_revision", "etcd_debugging_mvcc_db_compaction_keys_total",
        "etcd_mvcc_hash_duration_seconds_count", "etcd_mvcc_hash_rev_duration_seconds_count",
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count", "etcd_debugging_auth_revision",
        "etcd_network_client_grpc_received_bytes_total")


def is_listed_as_missing(name):
    """The manual's table has shell patterns."""
    table = Path(ROOT, "docs/operations/monitoring.md").read_text().split("These series are missing:\n\n")[1].split("\n\n")[0]
    patterns = [pattern for row in table.splitlines() for pattern in re.findall("`(.*?)`", row.split("|")[1])]
    return any(re.fullmatch(pattern.translate(str.maketrans("{,}", "(|)")).replace("*", ".*"), name) for pattern in patterns)


def load(server):
    client = Client(server)
    for i in range(20):
        client.kv("Put", put_request(b"k%d" % (i % 10), b"value"))
    client.kv("Put", put_request(b"k1", b"again", prev=True))
    client.kv("DeleteRange", delete_request(b"k1", b"k3"))
    client.kv("DeleteRange", delete_request(b"nothing"))
    client.kv("DeleteRange", delete_request(b"k9", prev=True))
    one, two = op(put=put_request(b"t", b"1")), op(put=put_request(b"u", b"1"))
    client.kv("Txn", txn_request(success=[one]))
    client.kv("Txn", txn_request(success=[one, two, op(delete=delete_request(b"k0"))]))
    client.kv("Txn", txn_request([compare(0, 0, b"t", 2)], success=[one]))
    client.kv("Txn", txn_request(success=[op(range=range_request(b"t"))]))
    client.kv("Txn", txn_request(success=[op(range=range_request(b"t")), op(range=range_request(b"u"))]))
    client.kv("Compact", message(f1=10, f2=True))
    client.maintenance("Hash")
    client.maintenance("HashKV")
    client.close()


def read(server):
    """{name: (type, help)} and {series: value}"""
    families, values = {}, {}
    for line in server.get("/metrics")[2].splitlines():
        if line.startswith("# HELP "):
            _, _, name, text = line.split(" ", 3)
            families[name] = text
        elif line.startswith("# TYPE "):
            _, _, name, kind = line.split(" ", 3)
            families[name] = (kind, families[name])
        else:
            series, value = line.rsplit(" ", 1)
            values[series] = float(value)
    return families, values


def scrape(binary):
    server = Server(binary=binary).start()
    load(server)
    found = read(server)
    server.stop()
    return found


def labels(values):
    """{series: names of its labels}"""
    found = {}
    for series in values:
        found.setdefault(series.partition("{")[0], set()).update(re.findall(r'(\w+)="', series))
    return found


def compared(version):
    """Names, types, help texts and labels are those of that version, unless listed as missing. Returns all that was read."""
    theirs, their_values = scrape(official(version) + "/etcd")
    ours, our_values = scrape(ETCD)
    missing = [name for name in theirs if name not in ours]
    equal([name for name in missing if not is_listed_as_missing(name)], [], "missing")
    equal([(name, ours[name], theirs[name]) for name in ours if name in theirs and ours[name] != theirs[name]], [])
    names = labels(our_values), labels(their_values)
    equal([(s, names[0][s], names[1][s]) for s in names[0] if names[0][s] != names[1].get(s, names[0][s])], [], "labels")
    return theirs, their_values, ours, our_values


@test
def every_series_of_3_5_is_there_or_known_to_be_missing():
    theirs, _, ours, _ = compared("3.5")
    equal({name for name in ours if name not in theirs and not name.startswith("etcdc_")}, SINCE_36 | SINCE_37)


@test
def every_series_of_3_6_is_there_or_known_to_be_missing():
    compared("3.6")


@test
def every_series_of_etcd_is_there_under_its_name_and_counts_the_same():
    theirs, their_values, ours, our_values = compared("3.7")
    equal([name for name in ours if name not in theirs and not name.startswith("etcdc_")], [], "under etcd's prefix")
    equal({name: our_values[name] for name in SAME}, {name: their_values[name] for name in SAME})
    bounds = [{s for s in values if "_bucket{le=" in s} for values in (our_values, their_values)]
    shared = {s.split("_bucket")[0] for s in bounds[0]} & {s.split("_bucket")[0] for s in bounds[1]}
    equal([s for s in bounds[0] ^ bounds[1] if s.split("_bucket")[0] in shared], [], "buckets")


def series_of(server, prefix):
    return {series: value for series, value in read(server)[1].items() if series.startswith(prefix)}


def raise_alarm(server, member, kind):
    client = Client(server)
    equal(client.call("/etcdserverpb.Maintenance/Alarm", message(f1=1, f2=member, f3=kind))[0], "OK")
    client.close()


@test
def alarms_are_exported_while_they_are_active():
    name = "etcd_debugging_server_alarms"
    series = [f'{name}{{alarm_type="NOSPACE",server_id="ab"}}', f'{name}{{alarm_type="CORRUPT",server_id="cd"}}']
    for binary in (*if_official("3.7"), ETCD):
        server = Server(binary=binary, flags=QUICK).start()
        equal(series_of(server, name), {}, binary)
        raise_alarm(server, 0xab, 1)
        raise_alarm(server, 0xcd, 2)
        equal(series_of(server, name), dict.fromkeys(series, 1), binary)
        ctl(server, "alarm", "disarm")
        equal(series_of(server, name), dict.fromkeys(series, 0), binary)
        # The manual describes the following differences.
        raise_alarm(server, 0xab, 1)
        raise_alarm(server, 0xab, 1)
        values = [server.metric(series[0])]
        server.stop()
        server.start(wait=False)
        ctl(server, "alarm", "list")
        values.append(series_of(server, name).get(series[0]))
        ctl(server, "alarm", "disarm")
        equal([*values, server.metric(series[0])], [1, 1, 0] if binary == ETCD else [2, None, -1], binary)
        server.stop()


def grow(binary):
    """A learner receives a snapshot and becomes a voter, after three refused promotions. Returns both members."""
    own = ["--snapshot-catchup-bytes=0"] if binary == ETCD else []
    leader = Server(binary=binary, flags=["--snapshot-count=5", "--snapshot-catchup-entries=1", *own]).start()
    learner = added(leader, Server(binary=binary, name="learner"), "--learner")
    client = Client(leader)
    for _ in range(125):  # Upstream truncates its log every 100 entries.
        client.kv("Put", put_request(b"k", b"v"))
    client.close()
    learner_id = re.search(r"(\w+), unstarted", ctl(leader, "member", "list")[1])[1]
    for member in (learner_id, "1", f"{status(leader)['id']:x}"):
        equal(ctl(leader, "member", "promote", member, check=False)[0], 1)
    learner.start(wait=False)
    wait_until(lambda: status(learner).get("applied") == status(leader)["applied"] and
               "unstarted" not in ctl(leader, "member", "list")[1], "the learner has caught up")
    ctl(leader, "member", "promote", learner_id)
    return leader, learner


@test
def promotions_and_received_snapshots_are_counted():
    name = "etcd_server_learner_promote_"
    reasons = ("etcdserver: can only promote a learner member which is in sync with leader", "membership: ID not found",
               "membership: can only promote a learner member")
    for binary in (*if_official("3.7"), ETCD):
        leader, learner = grow(binary)
        equal(series_of(leader, name), {f"{name}successes": 1} | {f'{name}failures{{Reason="{r}"}}': 1 for r in reasons}, binary)
        equal(series_of(learner, name), {f"{name}successes": 0}, binary)
        for stage in ("fsync", "save_total"):
            equal([m.metric(f"etcd_snap_db_{stage}_duration_seconds_count") > 0 for m in (leader, learner)], [False, True], binary)
        equal(learner.metric("etcd_server_snapshot_apply_in_progress_total"), 0, binary)
        learner.kill()
        leader.kill()


def definitions(server):
    """{name: its line in the format of tools/upstream-metrics}"""
    families, values = read(server)
    names, found = labels(values), {}
    for name, (kind, _) in families.items():
        bounds = {float(re.search(r'\ble="(.*?)"', s)[1]) for s in values if s.startswith(name + "_bucket{")}
        keys = names[name + "_count" if kind == "histogram" else name]
        found[name] = " ".join([name, kind, *sorted(keys), *(f"{bound:g}" for bound in sorted(bounds)[:-1])])
    return found


@functools.cache
def definitions_after_events():
    """Causes each event before which some metric has no series."""
    server = Server(flags=[*QUICK, "--enable-v2"]).start()
    proxy = Server(flags=["--proxy=on", "--initial-cluster", f"m={server.peer_url}"]).start()
    load(server)
    server.get("/readyz")
    ctl(server, "get", "k")
    added(server, Server(name="learner"), "--learner")
    ctl(server, "member", "promote", "1", check=False)
    raise_alarm(server, 1, 1)
    client = Client(server)
    client.call("/etcdserverpb.Watch/Watch", b"\xff\xff")
    client.close()
    found = definitions(server)
    server.stop()
    proxy.get("/v2/keys")
    found |= {name: line for name, line in definitions(proxy).items() if name.startswith("etcd_proxy_")}
    proxy.stop()
    return found


@test
def every_metric_in_upstreams_source_is_exported_or_listed_as_missing():
    for version in in_this_tier("3.5", "3.6", "3.7"):
        official(version)  # skips the test if the modules are unavailable
        lines = subprocess.check_output([which("python3.15"), f"{ROOT}/tools/upstream-metrics", version], text=True).splitlines()
        assert len(lines) > 100, lines
        ours = definitions_after_events()
        wanted = {line.split()[0]: None if is_listed_as_missing(line.split()[0]) else line for line in lines}
        equal([(ours.get(name), line) for name, line in wanted.items() if ours.get(name) != line], [], version)


run()
