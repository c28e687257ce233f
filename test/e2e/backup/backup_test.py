"""etcdctl backup: every acknowledged change is in a file, whatever happens to the service, the members, the disk
or the command that gets the files."""
import json
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.request
from concurrent import futures

import grpc

from harness import ETCDCTL, ROOT, Server, binaries, contains, ctl, equal, free_port, run, scratch, test, which
from acked import hash_kv
from backups import HASH, LEASE, WAIT_SECONDS, Backup, backup_ctl, changes, check_complete, fill_up, records, spans
from certificates import Authority, SecureServer
from cluster import Cluster, Load
from mounts import mounted
from pbtiny import Client, message, parse


def address(server):
    return server.url.replace("http://", "")


def revision(server):
    return json.loads(ctl(server, "get", "x", "-w", "json")[1])["header"]["revision"]


def write_some(server):
    """Of each kind: transactions, deletions, leases."""
    lease = ctl(server, "lease", "grant", "600")[1].split()[1]
    ctl(server, "put", "a", "1")
    ctl(server, "put", "leased", "x", "--lease", lease)
    ctl(server, "txn", stdin="\nput b 1\nput c 2\ndel a\n\n\n")
    ctl(server, "del", "b", "d", "--range")
    ctl(server, "put", "empty", "")
    return int(lease, 16)


@test
def each_change_is_in_a_file_soon():
    for binary in binaries():
        server = Server(binary=binary).start()
        ctl(server, "put", "before", "1")
        with Backup(address(server)) as backup:
            backup.wait(lambda: len(backup.snapshots()), 1)
            lease = write_some(server)
            last = revision(server)
            backup.wait(lambda: backup.last(), last)

            def leases(paths):
                return [record[LEASE] for path in paths for record in records(path) if LEASE in record]

            def has_lease():
                """A TTL that arrives late goes into the next file."""
                if backup.read_change_files(leases):
                    return True
                ctl(server, "put", "leased", "x", "--lease", f"{lease:x}")
                return False
            backup.wait(has_lease)
            last = revision(server)
            backup.wait_current()
            equal(backup.stop(), 0)
            check_complete(backup, server)
            subprocess.run(["gzip", "-t", *backup.change_files()], check=True)
            equal(leases(backup.change_files()), [{1: lease, 2: 600}], binary)
            equal([span[1:] for span in spans(backup.folder)], [(2, last)])
            backup_ctl("status", backup.folder)
        server.stop()


@test
def the_hash_of_the_cluster_is_noted():
    server = Server().start()
    ctl(server, "put", "a", "1")
    with Backup(address(server), "--snapshot-interval=500ms") as backup:
        def hashes():
            ctl(server, "put", "a", "2")  # a hash goes into the next change file
            return backup.read_change_files(lambda paths: [record[HASH] for path in paths for record in records(path) if HASH in record])
        backup.wait(lambda: bool(hashes()))
        client = Client(server)
        for fields in hashes():
            equal(fields.get(3), hash_kv(client, fields[1])[0])
        client.close()
    server.stop()


def advances(backup, revisions):
    """Waits until the files have that many more revisions."""
    target = backup.last() + revisions
    backup.wait(lambda: backup.last() >= target)


@test
def killed_under_load_it_goes_on_where_it_was():
    server = Server().start()
    backup = Backup(address(server), "--snapshot-interval=300ms")
    with backup:
        backup.wait_current()
    load = Load([server], 4)
    for _ in range(8):
        with backup:
            advances(backup, 130)
    with backup:
        load.stop()
        backup.wait_current()
        equal(backup.stop(), 0)
    assert check_complete(backup, server) > 1000
    equal([name for name in os.listdir(backup.folder) if name.endswith(".part")], [])
    equal([span[1:] for span in spans(backup.folder)], [(1, revision(server))])
    server.stop()


@test
def members_and_leaders_may_die():
    cluster = Cluster().start()
    load = Load(cluster.members, 4)
    with Backup(cluster.endpoints, "--snapshot-interval=1s") as backup:
        backup.wait_current()
        for step in range(4):
            member = cluster.leader() if step % 2 == 0 else cluster.members[step % 3]
            member.restart(signal.SIGKILL if step < 2 else signal.SIGTERM)
            advances(backup, 50)
        load.stop()
        backup.wait(lambda: backup.wait_current()["covered"]["revision"] == revision(cluster.members[0]))
        equal(backup.stop(), 0)
        check_complete(backup, cluster.members[0])
        equal(len(spans(backup.folder)), 1, backup.said())
    cluster.stop()


@test
def a_cluster_that_is_away_is_waited_for():
    server = Server().start()
    ctl(server, "put", "a", "1")
    server.stop()
    with Backup(address(server)) as backup:
        backup.wait(lambda: "the cluster does not respond" in backup.said())
        server.start()
        backup.wait(lambda: len(backup.snapshots()), 1)
        server.kill()
        server.start()
        ctl(server, "put", "a", "2")
        backup.wait(lambda: backup.last(), 3)
        check_complete(backup, server)
    server.stop()


@test
def a_compaction_that_overtakes_it_makes_a_gap_with_a_name():
    for binary in binaries():
        server = Server(binary=binary).start()
        backup = Backup(address(server))
        with backup:
            backup.wait(lambda: len(backup.snapshots()), 1)
            ctl(server, "put", "a", "1")
            backup.wait(lambda: backup.last(), 2)
            backup.stop()
        for i in range(10):
            ctl(server, "put", "a", str(i))
        ctl(server, "compaction", "10")
        with backup:
            backup.wait(lambda: len(backup.snapshots()), 2)
            ctl(server, "put", "b", "1")
            backup.wait(lambda: backup.last(), 13)
            contains(backup.said(), '"first-missing-revision":3')
            contains(backup_ctl("list", backup.folder)[1], "missing: revisions 3 to 11")
            backup.wait_current()
            contains(backup_ctl("status", backup.folder)[1], "revisions 3 to 11")
            equal([span[1:] for span in spans(backup.folder)], [(1, 2), (12, 13)])
            history = ctl(server, "history", "a", "--backup", backup.folder, "-w", "json", "--accept-partial")
            contains(history[2], "the backup lacks revisions 3 to 11")
            equal({2, 12} <= {json.loads(line).get("revision") for line in history[1].splitlines()}, True, history[1])
        server.stop()


@test
def only_real_gaps_have_names():
    folder = scratch("names")
    for name in ("100_2026-01-01T000000Z.db", "200_2026-01-01T010000Z.db",  # kept of older times
                 "300_2026-01-01T020000Z.db", "301-400_2026-01-01T020100Z.changes.gz", "500_2026-01-01T030000Z.db",
                 "600_2026-01-01T040000Z.db", "601-700_2026-01-01T040100Z.changes.gz"):
        open(f"{folder}/{name}", "w", encoding="utf-8").close()
    listed = json.loads(backup_ctl("list", folder, "-w", "json")[1])["spans"]
    equal([(span["from"]["revision"], span["to"]["revision"], span.get("missing_behind")) for span in listed],
          [(100, 100, None), (200, 200, None), (300, 400, {"first": 401, "last": 499}),
           (500, 500, {"first": 501, "last": 599}), (600, 700, None)])


@test
def the_command_gets_each_file_in_order_until_it_succeeds():
    server = Server().start()
    away = scratch("a way's 'end")
    block = os.path.join(away, "block")
    quoted = away.replace("'", "'\\''")
    command = f"test ! -e '{quoted}/block' && echo {{name}} >>'{quoted}/names' && cp {{}} '{quoted}'/{{name}}"
    backup = Backup(address(server), "--exec", command, folder=scratch("it's") + "/x y")
    with backup:
        backup.wait(lambda: len(backup.snapshots()), 1)
        ctl(server, "put", "a", "1")
        backup.wait_current("uploaded")
        equal(len(os.listdir(away)), 3)  # names, a snapshot and a change file
        open(block, "w", encoding="utf-8").close()
        ctl(server, "put", "a", "2")
        backup.wait(lambda: "--exec failed" in backup.said())
        for i in range(10):
            ctl(server, "put", "a", str(i))
        os.remove(block)
        copies = Backup("", folder=away)
        backup.wait_current("uploaded")
        equal(copies.last(), 13)
        check_complete(copies, server)
        backup.stop()
    with open(f"{away}/names", encoding="utf-8") as file:
        names = file.read().split()
    equal(names, sorted(names))
    equal(len(names), len(set(names)))
    with backup:
        ctl(server, "put", "a", "end")
        backup.wait(lambda: copies.last(), 14)
    with open(f"{away}/names", encoding="utf-8") as file:
        equal(len(file.read().split()), len(names) + 1)
    server.stop()


@test
def what_was_sent_can_be_deleted():
    server = Server().start()
    away = scratch("away")
    with Backup(address(server), "--exec", f"cp {{}} {away}/{{name}}", "--delete-sent") as backup:
        backup.wait(lambda: len(backup.snapshots()), 1)
        for i in range(5):
            ctl(server, "put", "a", str(i))
            backup.wait(backup.last, i + 2)
        copies = Backup("", folder=away)
        backup.wait_current("uploaded")
        check_complete(copies, server)
        backup.wait(lambda: len(backup.change_files()), 1)
    server.stop()


@test
def old_files_go():
    server = Server().start()
    with Backup(address(server), "--snapshot-interval=200ms", "--keep=2s", "--keep-hourly=0", "--keep-daily=0") as backup:
        backup.wait_current()
        load = Load([server], 1)
        backup.wait(lambda: bool(backup.change_files()))
        recorded = backup.last()
        backup.wait(lambda: all(int(os.path.basename(path)[:12]) > recorded for path in backup.snapshots() + backup.change_files()))
        load.stop()
        backup.wait_current()
        backup.stop()  # or retention deletes files while they are read
        check_complete(backup, server)
    server.stop()


@test
def users_and_certificates():
    authority = Authority()
    cert, key = authority.sign("server", "IP:127.0.0.1")
    server = Server(flags=["--cert-file", cert, "--key-file", key])
    server.url = server.url.replace("http://", "https://")
    server.start(wait=False)
    secure = ["--endpoints", server.url, "--cacert", authority.ca]

    def secure_ctl(*args, stdin=None):
        return ctl(server, *secure, *args, stdin=stdin)

    end = time.monotonic() + WAIT_SECONDS
    while ctl(server, *secure, "endpoint", "health", check=False)[0] != 0:
        assert time.monotonic() < end, server.logged()[-2000:]
    secure_ctl("user", "add", "root:secret")
    secure_ctl("auth", "enable")
    with Backup(server.url, "--cacert", authority.ca, "--user", "root:wrong") as backup:
        equal(backup.process.wait(WAIT_SECONDS), 1)
        contains(backup.said(), "authentication failed")
    with Backup(server.url, "--cacert", authority.ca, "--user", "root:secret", "--snapshot-interval=1s") as backup:
        backup.wait_current()
        # A new password invalidates the service's token.
        secure_ctl("--user", "root:secret", "user", "passwd", "root", "--interactive=false", stdin="secret\n")
        secure_ctl("--user", "root:secret", "put", "a", "1")
        backup.wait(lambda: any(os.path.basename(path).startswith(f"{2:012}_") for path in backup.snapshots()))
        backup.wait(lambda: len(backup.change_files()), 1)
    server.stop()


@test
def the_user_counts_and_not_the_common_name_also_when_authentication_is_enabled_later():
    authority = Authority()
    server = SecureServer(authority, authority.sign("server", "IP:127.0.0.1"), authority.sign("nobody")).start()
    as_root = [*server.credentials(), "--user", "root:secret"]

    def is_recorded(backup, key):
        ctl(server, *as_root, "put", key, "1")
        revision = json.loads(ctl(server, *as_root, "get", key, "-w", "json")[1])["header"]["revision"]
        return backup.wait_current()["covered"]["revision"] == revision
    with Backup(server.url, *as_root) as backup:
        assert is_recorded(backup, "before")
        ctl(server, *as_root, "user", "add", "root:secret")
        ctl(server, *as_root, "auth", "enable")
        assert is_recorded(backup, "after")
    with Backup(server.url, *as_root) as backup:
        assert is_recorded(backup, "fresh")
    with Backup(server.url, *server.credentials(), "--user", "root:wrong") as backup:
        equal(backup.process.wait(WAIT_SECONDS), 1)
        contains(backup.said(), "authentication failed")
    server.stop()


@test
def a_directory_belongs_to_one_service_and_another_cluster_starts_a_timeline():
    server, stranger = Server().start(), Server().start()
    ctl(server, "put", "a", "1")
    with Backup(address(server)) as backup:
        first = backup.wait_current()["timeline"]
        other = Backup(address(server), folder=backup.folder).start()
        equal(other.process.wait(WAIT_SECONDS), 1)
        contains(other.said(), "already writing")
    with Backup(address(stranger), folder=backup.folder) as other:
        second = other.wait_current()["timeline"]
        contains(other.said(), "the cluster ID has changed")
    equal(spans(backup.folder), [(first, 2, 2), (second, 1, 1)])
    stranger.stop()
    server.stop()


@test
def a_full_disk_holds_it_up_and_loses_nothing():
    server = Server().start()
    point = mounted(16 << 20)
    backup = Backup(address(server), folder=f"{point}/backup")
    backup.log = server.dir + "/backup.log"
    with backup:
        backup.wait_current()
        filler = fill_up(point)
        for _ in range(5):
            ctl(server, "put", "a", stdin=os.urandom(50000).hex())
        backup.wait(lambda: bool(re.search(r"changes\.gz.*o space left", backup.said())))
        contains(backup_ctl("status", backup.folder, "--older-than=1s", check=False)[1], "current to")
        os.remove(filler)
        backup.wait(lambda: backup.last(), 6)
        check_complete(backup, server)
        backup.stop()
    server.stop()


@test
def metrics_tell_how_current_it_is():
    server = Server().start()
    port = free_port()
    with Backup(address(server), f"--listen-metrics=127.0.0.1:{port}") as backup:
        def covered():
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=WAIT_SECONDS) as answer:
                values = dict(line.split() for line in answer.read().decode().splitlines() if line[0] != "#")
            return float(values["etcdc_backup_covered_time_seconds"])
        backup.wait(lambda: len(backup.snapshots()), 1)
        for _ in range(2):  # the time advances although nothing is written
            since = time.time()
            backup.wait(lambda: since < covered() <= time.time())
    server.stop()


class Forgetful(grpc.GenericRpcHandler):
    """A cluster of revision 5 whose watches leave out revisions 3 and 4, the first time or always."""

    def __init__(self, snapshot, is_always):
        self.snapshot, self.is_always, self.starts = snapshot, is_always, []

    def service(self, details):
        calls = {"/etcdserverpb.KV/Range": grpc.unary_unary_rpc_method_handler(self.range),
                 "/etcdserverpb.Maintenance/Snapshot": grpc.unary_stream_rpc_method_handler(self.save),
                 "/etcdserverpb.Watch/Watch": grpc.stream_stream_rpc_method_handler(self.watch)}
        return calls.get(details.method)

    @staticmethod
    def row(revision):
        return message(f1=b"k", f2=2, f3=revision, f4=revision - 1)

    def range(self, request, _):
        """Without HashKV, the service compares the keys."""
        fields = dict(parse(request))
        return message(f1=message(f1=7, f3=5), f2=self.row(fields[4]) if 2 in fields else None)

    def save(self, *_):
        yield message(f2=self.snapshot)

    def watch(self, requests, _):
        for request in requests:
            create = dict(parse(dict(parse(request)).get(1, b"")))
            if not create:
                continue
            self.starts.append(create[3])
            yield message(f1=message(f3=5), f3=True)
            leaves_out = (3, 4) if self.is_always or len(self.starts) == 1 else ()
            kvs = [self.row(i) for i in range(create[3], 6) if i not in leaves_out]
            if kvs:
                yield message(f1=message(f3=5), f11=[message(f2=kv) for kv in kvs])


@test
def revisions_that_a_server_leaves_out_are_asked_for_again():
    server = Server().start()
    ctl(server, "snapshot", "save", f"{server.dir}/db")
    server.stop()
    with open(f"{server.dir}/db", "rb") as file:
        snapshot = file.read()
    for is_always in False, True:
        forgetful = Forgetful(snapshot, is_always)
        fake = grpc.server(futures.ThreadPoolExecutor(8), handlers=[forgetful])
        port = fake.add_insecure_port("127.0.0.1:0")
        fake.start()
        folder = scratch("backup")
        shutil.copy(f"{server.dir}/db", f"{folder}/000000000001_2026-01-01T000000Z.db")
        with Backup(f"127.0.0.1:{port}", folder=folder) as backup:
            if is_always:
                backup.wait(lambda: '"first-missing-revision":3' in backup.said())
                backup.wait(lambda: forgetful.starts[:3], [2, 3, 6])
            else:
                backup.wait(lambda: backup.last(), 5)
                equal(forgetful.starts, [2, 3])
                equal([int.from_bytes(key[:8], "big") for key in changes(backup.change_files())], [2, 3, 4, 5])
            contains(backup.said(), "skipped revisions")
        fake.stop(None)


@test
def the_service_of_the_package_is_sound():
    unit = f"{scratch('unit')}/etcd-backup.service"
    with open(f"{ROOT}/debian/etcd.c-client.etcd-backup.service", encoding="utf-8") as source, open(unit, "w", encoding="utf-8") as out:
        out.write(source.read().replace("/usr/bin/etcdctl", os.path.abspath(ETCDCTL)))
    done = subprocess.run([which("systemd-analyze"), "verify", unit], capture_output=True, text=True, check=False)
    equal((done.returncode, done.stderr), (0, ""))


run()
