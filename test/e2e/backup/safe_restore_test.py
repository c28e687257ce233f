"""A restore that succeeds has the requested data, a revision that no client has seen, and IDs that no old machine has."""
import glob
import json
import os
import shlex
import shutil
import subprocess
import time

from harness import BUILD, Server, contains, ctl, equal, if_official, run, scratch, test
import backup_files
from backups import Backup, Clock, flip_byte
from cluster import Cluster, added, id_of

OFFER = "To accept that, run: "


def tool(*words, env=None):
    return subprocess.run(words, env=dict(os.environ, PATH=BUILD, **(env or {})), capture_output=True, text=True, check=False)


def restore(server, *words, members=None, env=None, program="etcdutl"):
    """Restores to a new data directory of a stopped server. The path needs quotes in a shell."""
    server.data_dir = os.path.join(scratch("restored"), "the operator's data")
    cluster = ",".join(f"{member.name}={member.peer_url}" for member in members or [server])
    return tool(program, "snapshot", "restore", "--data-dir", server.data_dir, "--name", server.name, "--initial-cluster", cluster,
                "--initial-advertise-peer-urls", server.peer_url, *words, env=env)


def succeeds(done):
    equal(done.returncode, 0, done.stderr)
    return done.stdout


def accept(done):
    """Requires that a command has failed with an offer, and runs the offered one."""
    equal((done.returncode in (1, 2), done.stdout.partition(",")[0] in ("", '{"outcome":"failed"')), (True, True), done.stderr)  # grep fails with 2.
    last = done.stderr.splitlines()[-1]
    assert last.startswith(OFFER), done.stderr
    return tool(*shlex.split(last.removeprefix(OFFER)))


def header(server):
    return json.loads(ctl(server, "get", "k", "-w", "json")[1])["header"]


def value(server):
    return ctl(server, "get", "k", "--print-value-only")[1].strip()


def saved(server):
    path = os.path.join(scratch("saved"), "s.db")
    ctl(server, "snapshot", "save", path)
    return path


def backup_with_a_gap():
    """Returns a directory and a time. Revision N sets k to N; 2 to 4 and 7 to 8 are recorded, N * 10 s after that time."""
    server, folder = Server().start(), scratch("backup")
    began = backup_files.now_ms() // 1000 - 1000
    for revision in range(2, 9):
        ctl(server, "put", "k", str(revision))
        at = (began + 10 * revision) * 1000
        if revision in (2, 7):
            backup_files.add_snapshot(folder, server, ms=at)
        elif revision in (3, 4, 8):
            records = backup_files.changes(backup_files.events(server, revision - 1, revision))
            backup_files.write_file(folder, revision - 1, revision, records, times=(at - 1000, at))
    server.stop()
    return folder, began


@test
def a_state_that_the_backup_lacks_fails_and_the_offer_gives_the_nearest():
    folder, began = backup_with_a_gap()
    server = Server()
    # The requested revision or seconds, the revision that it gives, and whether that is what was asked for.
    for kind, target, revision, is_exact in (("rev", 1, 2, False), ("rev", 3, 3, True), ("rev", 6, 4, False), ("rev", 9, 8, False),
                                             ("at", 5, 2, False), ("at", 35, 3, True), ("at", 40, 4, True), ("at", 41, 4, False),
                                             ("at", 69, 4, False), ("at", 70, 7, True), ("at", 80, 8, True), ("at", 81, 8, False)):
        wanted = str(target) if kind == "rev" else f"@{began + target}"
        finish = (lambda done: done) if is_exact else accept
        done = restore(server, "--from", folder, "--to-revision" if kind == "rev" else "--to-time", wanted)
        equal(os.path.exists(server.data_dir), is_exact, f"{kind} {target}")
        contains(succeeds(finish(done)), f"Restored revision {revision}", f"{kind} {target}")
        equal(succeeds(finish(tool("etcdctl", "get", f"--{kind}", wanted, "--backup", folder, "-w", "simple", "--", "k"))), f"k\n{revision}\n")
    equal(value(server.start()), "8")
    for command, result in (("export", "k"), "8"), (("grep", "8"), "k"), (("du",), "k"), (("history", "k", "--since=7"), "update"):
        contains(succeeds(accept(tool("etcdctl", *command, f"--backup={folder}", "--at=now"))), result, command)
    done = tool("etcdctl", "--user", "root:secret", "get", "k", "--backup", folder, "--rev=9")
    equal(("--user=root " in done.stderr, "secret" in done.stderr), (True, False), done.stderr)
    server = Server(flags=[f"--restore-from={folder}", "--restore-to-time=now"])
    for mode in ["--check-config"], []:
        contains(tool(*server.command(), *mode).stderr, "use --restore-to-revision=8 --restore-timeline=0 ")


@test
def the_newest_state_needs_its_files_and_its_users():
    server = Server().start()
    with Backup(server.url) as backup:
        backup.wait_current()
        ctl(server, "put", "k", "2")
        backup.wait_current()
        ctl(server, "user", "add", "added", "--no-password")
        backup.wait(lambda: len(backup.snapshots()), 2)
        backup.wait_current()
        ctl(server, "put", "k", "3")
        backup.wait_current()
        backup.stop()
    server.stop()
    snapshot, changes = (os.path.basename(paths[-1]) for paths in (backup.snapshots(), backup.change_files()))

    def copy_without(*names):
        return str(shutil.copytree(backup.folder, f"{scratch('copy')}/backup", ignore=shutil.ignore_patterns(*names)))
    corrupt = copy_without("status.json", changes)
    flip_byte(f"{corrupt}/{snapshot}", 0.5)
    # Each directory has other evidence: the status, the change files, or the file itself.
    for folder, target, state in ((copy_without(snapshot, changes), ["--to-revision=2"], "2"),
                                  (copy_without(snapshot, "status.json"), ["--to-revision=2"], "2"),
                                  (copy_without(snapshot, "status.json"), [], "3"), (corrupt, [], "2")):
        done = restore(server, "--from", folder, *target)
        contains(done.stderr, "--accept-older-users")
        succeeds(accept(done))
        equal((value(server.start()), ctl(server, "user", "list")[1]), (state, ""))
        server.stop()
        equal(succeeds(tool("etcdctl", "get", "k", "--backup", folder, *(["--rev=2"] if target else []))), f"k\n{state}\n")
        succeeds(restore(server, "--from", folder, "--to-revision=1"))
    first_start = Server(flags=[f"--restore-from={corrupt}"])
    contains(tool(*first_start.command()).stderr, "add --restore-accept-older-users")
    first_start.flags.append("--restore-accept-older-users")
    equal(value(first_start.start()), "2")
    first_start.stop()
    lost, broken = copy_without(changes), copy_without("status.json")
    flip_byte(f"{broken}/{changes}", 0.5)
    for folder in lost, broken:
        contains(succeeds(accept(restore(server, "--from", folder))), "Restored revision 2")
        equal(succeeds(accept(tool("etcdctl", "get", "k", "--backup", folder))), "k\n2\n")
        equal(len(succeeds(accept(tool("etcdctl", "history", "k", "--backup", folder, "-w", "json"))).splitlines()), 1)
    succeeds(restore(server, "--from", backup.folder))
    equal((value(server.start()), ctl(server, "user", "list")[1]), ("3", "added\n"))
    server.stop()


@test
def a_revision_of_two_timelines_is_refused():
    folder = scratch("backup")
    for number in "12":
        server = Server().start()
        ctl(server, "put", "k", number)
        shutil.move(saved(server), f"{folder}/000000000002_2026-01-0{number}T000000Z_2026010{number}000000-abcdef.db")
        server.stop()
    done = tool("etcdctl", "get", "k", "--backup", folder, "--rev=2")
    equal((done.returncode, done.stderr.count("--timeline=2026")), (1, 2), done.stderr)
    equal(succeeds(tool("etcdctl", "get", "k", "--backup", folder, "--rev=2", "--timeline=20260101000000-abcdef")), "k\n1\n")
    succeeds(restore(server, "--from", folder, "--timeline=20260101000000-abcdef"))
    ctl(server.start(), "put", "k", "3")
    shutil.move(saved(server), f"{folder}/{header(server)['revision']}_2026-01-03T000000Z_20260103000000-abcdef.db")
    server.stop()
    equal(succeeds(accept(tool("etcdctl", "get", "k", "--backup", folder, "--rev=3"))), "k\n2\n", "The nearest state is before the jump.")


@test
def no_restore_of_ours_reuses_a_revision():
    server, folder = Server().start(), scratch("backup")
    ctl(server, "put", "k", "saved")
    backup_files.add_snapshot(folder, server)
    (snapshot,) = glob.glob(f"{folder}/*.db")
    for source, is_first_start in 2 * [(folder, False), (snapshot, False), (folder, True), (snapshot, True)]:
        ctl(server, "put", "k", "lost")
        seen = header(server)
        server.stop()
        server.flags = [f"--restore-from={source}"] if is_first_start else []
        server.data_dir = os.path.join(scratch("empty"), "data")
        if not is_first_start:
            succeeds(restore(server, "--from", source))
        now = header(server.start())
        assert seen["revision"] < now["revision"] < 10**14 and seen["cluster_id"] != now["cluster_id"], (source, seen, now)
        equal(value(server), "saved")
        code, out, err = ctl(server, "watch", "k", f"--rev={seen['revision'] + 1}", check=False)
        equal((code != 0, "compacted" in err), (True, True), out + err)
    ahead = saved(server)
    server.stop()
    server.flags = []
    clock = Clock()
    for offset in -86400, 60, 62:  # The revision of this snapshot plus its margin is ahead of each clock.
        clock.set(offset)
        succeeds(restore(server, "--from", ahead, env=clock.env))
        seen, now = now, header(server.start())
        assert seen["revision"] + 9000 < now["revision"] < 10**14, (seen, now)
        server.stop()
    for binary in if_official("3.7"):
        server.binary = binary
        ctl(server.start(), "put", "k", "upstream")
        equal(header(server)["revision"], now["revision"] + 1)
        server.stop()
    succeeds(restore(server, snapshot))
    equal(header(server.start())["revision"], 2 + 10**9)
    contains(ctl(server, "watch", "k", "--rev=3", check=False)[2], "compacted")
    server.stop()
    for keeps in "--bump-revision=0", "--mark-compacted=false":
        contains(restore(server, snapshot, keeps).stderr, "keeps revision 2")
    equal(header(server.start())["revision"], 2)
    server.stop()


@test
def a_store_with_16_digits_keeps_rising():
    server = Server().start()
    snapshot = saved(server)
    for words in ([snapshot, f"--bump-revision={time.time_ns() // 1000 - 2 * 10**9}", "--mark-compacted"], None, None):
        seen = header(server)["revision"]
        server.stop()
        succeeds(restore(server, *(words or ["--from", snapshot])))
        ctl(server.start(), "put", "k", "v")
        assert max(seen, 10**15) < header(server)["revision"] < 2**53
        snapshot = saved(server) if words else snapshot
    server.stop()
    succeeds(restore(server, snapshot, f"--bump-revision={2**53}", "--mark-compacted"))
    snapshot = saved(server.start())
    server.stop()
    contains(restore(server, "--from", snapshot).stderr, "2^53")
    equal(os.path.exists(server.data_dir), False)


@test
def the_printed_arguments_repeat_the_revision():
    server, folder = Server().start(), scratch("backup")
    ctl(server, "put", "k", "saved")
    backup_files.add_snapshot(folder, server)
    server.stop()
    for source in folder, *glob.glob(f"{folder}/*.db"):
        cluster = Cluster(2)
        first, second = cluster.members
        printed = shlex.split(succeeds(restore(first, "--from", source, members=cluster.members)).splitlines()[-1])
        succeeds(restore(second, "--from", source, *printed))
        cluster.start()
        assert header(first)["revision"] == header(second)["revision"] > 2
        cluster.stop()


@test
def a_restore_never_repeats_the_ids_of_its_snapshot():
    cluster = Cluster(2).start()
    first, second = cluster.members
    for number in "12":
        ctl(first, "put", "k", number)
    seen = set()
    for round_ in range(3):  # The later rounds restore a restored cluster, at the same revision.
        ids = {header(first)["cluster_id"], id_of(first), id_of(second)}
        equal(ids & seen, set(), f"round {round_}")
        seen |= ids
        snapshots = [saved(first)]
        if round_ == 0:  # It changes no revision, so the hosts must still agree.
            ctl(first, "lease", "grant", "600")
        snapshots.append(saved(second))
        cluster.expect_damage().stop()
        for member, snapshot in zip(cluster.members, snapshots):
            succeeds(restore(member, snapshot, "--bump-revision=0", members=cluster.members))
        cluster.start()
        equal((value(first), header(second)["revision"]), ("2", 3))
    cluster.stop()


@test
def restores_that_differ_in_revision_differ_in_ids():
    server = Server(flags=["--strict-reconfig-check=false"]).start()
    former = Server(name="former")
    original = header(server)
    before = saved(server)
    ctl(server, "put", "k", "v")
    after = saved(server)
    added(server, former).start()
    server.process.expect_exit(0)
    ctl(server, "member", "remove", f"{original['member_id']:x}")
    server.stop()
    removed = saved(former)  # It lists the original member only as removed.
    former.stop()

    def cluster_id(*words, program="etcdutl"):
        succeeds(restore(server, *words, program=program))
        found = header(server.start())["cluster_id"]
        server.stop()
        return found
    for token in "etcd-cluster", "new":
        token = f"--initial-cluster-token={token}"
        equal(cluster_id(after, token), cluster_id(after, token, "--bump-revision=1000000000", "--mark-compacted"))
        found = [cluster_id(source, token, *words) for source in (before, after) for words in ([], ["--bump-revision=0"])]
        found += [cluster_id(after, token, program=program) for program in if_official("3.7", "etcdutl")]
        equal(len(set(found)), len(found))
        assert original["cluster_id"] not in found[:4]
    assert cluster_id(removed) != original["cluster_id"]


run()
