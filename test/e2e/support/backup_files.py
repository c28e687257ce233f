"""Writes the files of a backup (docs/internals/formats/backup.md) from a server's answers, step by step, so that a test
knows what is in each of them."""
import datetime
import gzip
import json
import os
import subprocess
import time

import grpc
from harness import BUILD, ctl, equal
from pbtiny import delete_request, field, message, parse, put_request, varint

TIMEOUT_SECONDS = 60
CLUSTER = 77


def stamp(ms):
    return datetime.datetime.fromtimestamp(ms // 1000, datetime.timezone.utc).strftime("%Y-%m-%dT%H%M%SZ")


def now_ms():
    return int(time.time() * 1000)


def add_snapshot(folder, server, ms=None):
    """Saves a snapshot and returns its revision."""
    path = os.path.join(folder, "new.part")
    ctl(server, "snapshot", "save", path)
    status = subprocess.run([f"{BUILD}/etcdutl", "snapshot", "status", path, "-w", "json"], capture_output=True, check=True)
    revision = max(json.loads(status.stdout)["revision"], 1)  # an empty store has 1
    os.rename(path, os.path.join(folder, f"{revision:012}_{stamp(ms or now_ms())}.db"))
    return revision


def events(server, after, last):
    """[(revision, is_delete, KeyValue as the server sends it)] of the revisions behind `after`, up to `last`."""
    found = []
    create = message(f1=message(f1=b"\0", f2=b"\0", f3=after + 1))
    with grpc.insecure_channel(server.url.replace("http://", ""), options=[("grpc.max_receive_message_length", -1)]) as channel:
        answers = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([create]), timeout=TIMEOUT_SECONDS)
        while not found or found[-1][0] < last:
            for event in [value for number, value in parse(next(answers)) if number == 11]:
                event = dict(parse(event))
                found.append((dict(parse(event[2]))[3], event.get(1, 0) == 1, event[2]))
        answers.cancel()
    return [event for event in found if event[0] <= last]


def changes(found):
    """Records of events: a deletion's row has the key only."""
    records, revision, sub = [], 0, 0
    for main, is_delete, kv in found:
        sub = sub + 1 if main == revision else 0
        revision = main
        row = field(1, dict(parse(kv))[1]) if is_delete else kv
        records.append(change(main, row, sub, is_delete))
    return records


def change(revision, row, sub=0, is_delete=False):
    return message(f3=message(f1=revision, f2=sub, f3=is_delete, f4=row))


def point(revision, ms):
    return message(f4=message(f1=ms, f2=revision))


def lease(lease_id, ttl):
    return message(f5=message(f1=lease_id, f2=ttl))


def kv_hash(revision, compact_revision, value):
    return message(f6=message(f1=revision, f2=compact_revision, f3=value))


def write_file(folder, after, last, records, times=None, cluster=CLUSTER, has_end_time=True):
    """A change file of these records. `times`: of the first and the last revision, in ms. Returns its path.
    Without `has_end_time` only its name has the last one: the cluster may have been farther."""
    begin, end = times or (now_ms(), now_ms())
    count = sum(1 for record in records if parse(record)[0][0] == 3)
    records = ([message(f1=message(f1=1, f2=cluster, f3=after, f4=begin))] + records +
               [message(f2=message(f1=last, f2=end if has_end_time else 0, f3=count))])
    path = os.path.join(folder, f"{after + 1:012}-{last:012}_{stamp(end)}.changes.gz")
    with gzip.open(path, "wb") as file:
        file.write(b"".join(varint(len(record)) + record for record in records))
    return path


def add_changes(folder, server, after, last, extra=(), cluster=CLUSTER):
    return write_file(folder, after, last, changes(events(server, after, last)) + list(extra), cluster=cluster)


def cluster_of(server):
    return json.loads(ctl(server, "get", "x", "-w", "json")[1])["header"]["cluster_id"]


# ---- servers -----------------------------------------------------------------------------------

def hash_kv(client, revision):
    """(hash, compact revision), as HashKV answers."""
    code, why, reply = client.maintenance("HashKV", message(f1=revision))
    equal((code, why), ("OK", ""))
    reply = dict(parse(reply))
    return reply.get(2, 0), reply.get(3, 0)


def write_something(client, dice, lease):
    """One revision with one or more changes."""
    keys = [f"key{dice.randrange(40):02}".encode() for _ in range(3)]
    kind = dice.randrange(6)
    if kind < 3:
        client.kv("Put", put_request(keys[0], os.urandom(dice.randrange(300)), lease=lease if kind == 2 else 0))
    elif kind == 3:
        client.kv("DeleteRange", delete_request(min(keys), max(keys) + b"0"))
    else:
        puts = [field(3, field(2, put_request(key, b"txn"))) for key in sorted(set(keys))]
        delete = field(3, field(3, delete_request(b"gone")))
        client.kv("Txn", b"".join(puts) + delete)


def revision_of(client):
    return dict(parse(dict(parse(client.kv("Range", field(1, b"x"))[2]))[1]))[3]
