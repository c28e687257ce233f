"""/metrics beside an official etcd 3.5, 3.6 and 3.7 after the same little load: names, types, help texts, and what is
counted. Dashboards and alerts are written for those names."""
import re

from harness import ETCD, Server, equal, official, run, test
from pbtiny import Client, compare, delete_request, message, op, put_request, range_request, txn_request

# What a real one has and this one lacks, with the reason; docs/operations/monitoring.md has the same list.
NOT_OURS = {
    r"go_|etcd_server_go_version$": "no Go runtime",
    r"etcd_debugging_store_": "no v2 API",
    r"etcd_server_feature_enabled$": "gates of Go's code",
    r"etcd_debugging_disk_backend_commit_(rebalance|spill|write)_duration_seconds$": "stages of bbolt's commit",
    r"etcd_debugging_snap_save_marshalling_duration_seconds$": "a .snap file is encoded while it is written",
    r"etcd_debugging_mvcc_range_total$": "3.5's name of etcd_mvcc_range_total, gone in 3.6",
}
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


def scrape(binary):
    """{name: (type, help)} and {series: value}"""
    server = Server(binary=binary).start()
    load(server)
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
    server.stop()
    return families, values


def labels(values):
    """{series: names of its labels}"""
    found = {}
    for series in values:
        found.setdefault(series.partition("{")[0], set()).update(re.findall(r'(\w+)="', series))
    return found


def compared(version):
    """Names, types, help texts and labels are those of that version, but for NOT_OURS. Returns all that was read."""
    theirs, their_values = scrape(official(version) + "/etcd")
    ours, our_values = scrape(ETCD)
    missing = [name for name in theirs if name not in ours]
    equal([name for name in missing if not any(re.match(known, name) for known in NOT_OURS)], [], "missing")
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


run()
