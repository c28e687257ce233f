"""`etcdutl recover` restores the newest data, never makes two clusters, and loses nothing if it is interrupted."""
import itertools
import json
import os
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from harness import BUILD, ETCD, IS_SHORT, WAIT_SECONDS, Server, Unsupported, contains, ctl, equal, long_tier, official, run, scratch, test, wait_until, which
from backups import Backup
from cluster import Cluster, same_state
from conditions import PROFILES, cluster_under
from netns import Host

OFFER = "To accept that, run: "


def settings(server):
    """Writes the server's flags to an environment file."""
    path = Path(server.dir, "settings")
    path.write_text(f'DAEMON_ARGS="{" ".join(Server.command(server)[1:])}"\n', encoding="utf-8")
    return f"--env-file={path}"


def tool(*words, env=None):
    return subprocess.run(words, env=dict(os.environ, PATH=BUILD, **(env or {})), stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          start_new_session=True, timeout=100, check=False)


def recover(server, *words, env=None):
    enter, *options = server.network.inside(server.number) if isinstance(server, Host) else [None]
    return tool(*([which(enter), *options] if enter else []), "etcdutl", "recover", settings(server), *words, env=env)


def succeeds(done):
    equal(done.returncode, 0, done.stdout + done.stderr)
    return done.stdout


def files(server):
    return {path: path.stat().st_mtime_ns for path in Path(server.data_dir).rglob("*") if path.is_file()}


def refused(server, reason, *words):
    """Requires that the command fails and changes nothing, and returns the command that it offers."""
    before = files(server) if server.process.poll() is not None else None
    done = recover(server, *words)
    assert done.returncode in (1, 128), done
    contains(done.stderr, reason)
    equal(before, before and files(server))
    return shlex.split(done.stderr.partition(OFFER)[2])


def header(server):
    return json.loads(ctl(server, "get", "k", "-w", "json")[1])["header"]


def value(server):
    return ctl(server, "get", "k", "--print-value-only")[1].strip()


def saved(server):
    path = os.path.join(scratch("saved"), "s.db")
    ctl(server, "snapshot", "save", path)
    return path


def voters(server):
    return [line.split(", ")[2] for line in ctl(server, "member", "list")[1].splitlines() if line.endswith("false")]


def rejoin(first, *others, env=None):
    for server in others:
        succeeds(recover(server, "--join", env=env))
        server.start()
        wait_until(lambda name=server.name: name in voters(first), f"the promotion of {server.name}")


def started(size=3, flags=(), binaries=None):
    cluster = Cluster(size, flags, binaries).expect_damage().start()
    ctl(cluster.members[0], "put", "k", "old")
    same_state(cluster.members)
    return cluster


@test
def a_lost_majority_becomes_one_new_cluster():
    cluster = started(flags=["--enable-v2", "--bcrypt-cost=4"])
    m1, m2, m3 = cluster.members
    equal(m1.get("/v2/keys/legacy?value=kept", "PUT")[0], 201)
    for words in (["user", "add", "root:pw"], ["auth", "enable"]):
        ctl(m1, *words)
    for member in cluster.members:
        member.ctl_flags = ["--user=root:pw"]
    ctl(m1, "put", "k", "last")
    old = header(m1)
    refused(m1, "has a quorum", "--lost=m2,m3", "--yes")
    m1.kill()
    refused(m1, "has a quorum", "--lost=m2,m3", "--yes")
    m2.kill()
    m3.kill()
    shutil.rmtree(m3.data_dir)
    refused(m2, "no cluster serves", "--join")
    shown = succeeds(recover(m1, "--dry-run"))
    for text in (f"m1 (this host): revision {old['revision']}", "m2: silent", "No backup was compared", "Patroni"):
        contains(shown, text)
    refused(m1, "--lost", "--yes")
    offer = refused(m1, "--lost", "--lost=m2")
    equal(set(offer[-1].removeprefix("--lost=").split(",")), {"m2", "m3"})
    succeeds(tool(*refused(m1, "not confirmed", offer[-1])))
    new = header(m1.start())
    assert old["revision"] + 10**9 <= new["revision"] < 10**14 and new["cluster_id"] != old["cluster_id"], (old, new)
    contains(ctl(m1, "watch", "k", f"--rev={old['revision'] + 1}", check=False)[2], "compacted")
    refused(m1, "has a quorum", "--lost=m2,m3", "--yes")
    refused(m2, "already recovered", "--lost=m1,m3", "--ignore=m1", "--yes")
    refused(m2, "role root", "--join")
    rejoin(m1, m2, m3, env={"ETCDCTL_USER": "root:pw"})
    for member in cluster.members:
        equal((value(member), header(member)["cluster_id"]), ("last", new["cluster_id"]))
        contains(member.get("/v2/keys/legacy?quorum=true")[2], "kept")
    equal([len(list(Path(member.data_dir).glob("before-recovery-*/member/snap/db"))) for member in cluster.members], [1, 1, 0])


@test
@long_tier
def a_member_that_hangs_is_silent_and_a_join_that_cannot_finish_says_so():
    m1, m2, m3 = started().members
    m1.kill()
    m2.process.send_signal(signal.SIGSTOP)
    m3.kill()
    contains(succeeds(recover(m1, "--dry-run")), "m2: silent")
    refused(m1, "--lost", "--lost=m3", "--yes")
    m2.kill()
    succeeds(recover(m1, "--lost=m2,m3", "--yes"))
    m1.start()
    ctl(m1, "member", "add", "--learner", "other", "--peer-urls=http://127.0.0.1:1")  # the only learner that is allowed
    done = recover(m2, "--join")
    assert done.returncode != 0, done
    contains(done.stderr, "learner")
    equal(len(list(Path(m2.data_dir).glob("**/member/snap/db"))), 1, "the old data is kept")
    m1.stop()


@test
def a_newer_source_is_used_or_named():
    upstream = f"{official('3.7')}/etcd"
    cluster = started(5, binaries=[ETCD, upstream, ETCD, ETCD, ETCD])
    m1, m2, m3, *lost = cluster.members
    older = saved(m1)
    m1.stop()
    ctl(m3, "put", "k", "newer")
    newer = saved(m3)
    ctl(m3, "put", "k", "newest")
    equal(value(m2), "newest")
    for member in (m3, *lost):
        member.kill()
    silent = "--lost=m3,m4,m5"
    wait_until(lambda: m2.metric("etcd_server_has_leader") == 0, "the loss of the leader")
    contains(succeeds(recover(m1, f"--backup={older}", "--dry-run")), "continues from this host's data")
    report = json.loads(succeeds(recover(m1, f"--backup={newer}", "--dry-run", "-w", "json")))["report"]
    for text in ("m2: revision 4, running", "backup: revision 3", "It lacks writes that m2 has, up to revision 4."):
        assert text in report, report
    refused(m1, "none of the sources", silent, "--ignore=m22", "--yes")
    refused(m1, "--lost names m2", f"{silent},m2", "--ignore=m2", "--yes")
    succeeds(tool(*refused(m1, "that of m2", f"--backup={newer}", silent, "--yes")))
    equal(value(m1.start()), "newer")
    m1.stop()
    m2.stop()
    contains(succeeds(recover(m1, f"--backup={older}", "--yes")), "continues from this host's data")
    succeeds(recover(m1, f"--backup={older}", "--ignore=m1", f"{silent},m2", "--yes"))
    equal(value(m1.start()), "old")
    m1.stop()
    succeeds(recover(m2, f"{silent},m1", "--yes"))
    m2.binary = ETCD
    equal(value(m2.start()), "newest")


@test
def a_point_in_time_needs_the_newer_data_to_be_passed_over():
    server = Server(name="m1").start()
    with Backup(server.url) as backup:
        backup.wait_current()
        for text in ("good", "bad"):
            ctl(server, "put", "k", text)
        backup.wait_current()
        backup.stop()
    server.stop()
    seen = 0
    for _ in range(2):  # The backup knows nothing of the first recovery.
        succeeds(tool(*refused(server, "that of m1", f"--backup={backup.folder}", "--to-revision=2", "--yes")))
        equal(value(server.start()), "good")
        assert header(server)["revision"] >= seen + 10**9
        ctl(server, "put", "k", "bad")
        seen = header(server)["revision"]
        server.stop()
    database = Path(server.data_dir, "member/snap/db")
    database.write_bytes(bytes(database.stat().st_size))
    refused(server, "nothing to restore", "--yes")
    succeeds(tool(*refused(server, "that of m1", f"--backup={backup.folder}", "--yes")))
    equal(value(server.start()), "bad")


@test
def the_backup_of_another_cluster_does_not_replace_the_data():
    other, server = Server(name="other").start(), Server(name="m1").start()
    for text in "123":
        ctl(other, "put", "k", text)
    ctl(server, "put", "k", "mine")
    foreign = saved(other)
    other.stop()
    server.stop()
    equal(refused(server, "that of m1", f"--backup={foreign}", "--lost=other", "--yes")[-1], "--ignore=m1")


@test
def incomplete_settings_are_completed_from_the_data_or_refused():
    server = Server(name="m1").start()
    ctl(server, "put", "k", "old")
    server.stop()
    snapshot, path = Path(server.data_dir, "member/snap/db"), Path(server.dir, "settings")
    ports = f"ETCD_NAME=m1\nETCD_LISTEN_PEER_URLS={server.peer_url}\nETCD_LISTEN_CLIENT_URLS={server.url}\nETCD_ADVERTISE_CLIENT_URLS={server.url}\n"
    for line, reasons in ((f"export ETCD_DATA_DIR={server.data_dir}", ["not NAME=VALUE", "m1.etcd is relative"]),
                          (f"ETCD_DATA_DIR={server.dir}/none\nETCD_NAME=new", ["ETCD_INITIAL_ADVERTISE_PEER_URLS"])):
        path.write_text(f"{ports}{line}\n", encoding="utf-8")
        done = tool("etcdutl", "recover", f"--env-file={path}", f"--backup={snapshot}", "--skip-hash-check", "--yes")
        equal((done.returncode, [reason for reason in reasons if reason not in done.stderr]), (1, []), done.stderr)
    assert not Path(server.dir, "none").exists()
    path.write_text(f"{ports}ETCD_DATA_DIR={server.data_dir}\n", encoding="utf-8")
    succeeds(tool("etcdutl", "recover", f"--env-file={path}", "--yes"))
    contains(ctl(server.start(), "member", "list")[1], server.peer_url)


@test
def uncommitted_entries_count_only_if_the_backup_has_the_same():
    for is_same in (True, False):
        cluster = started(flags=["--election-timeout=4000"])  # The leader has to outlast its followers.
        leader = cluster.leader()
        others = cluster.others(leader)
        for member in others:
            member.pause()
        writes = [subprocess.Popen([f"{BUILD}/etcdctl", f"--endpoints={leader.url}", "put", "k", "tail"], stderr=subprocess.DEVNULL)
                  for _ in "12"]
        wait_until(lambda data=Path(leader.data_dir): any(path.read_bytes().count(b"tail") >= 2 for path in data.glob("member/wal/*.wal")),
                   "both entries in the WAL")
        cluster.kill()
        equal([write.wait(WAIT_SECONDS) for write in writes], [1, 1])
        for member in others:
            member.flags.pop()
            member.start(wait=False)
        ctl(others[0], "put", "k", "tail" if is_same else "acknowledged")
        snapshot = saved(others[0])
        cluster.kill()
        shown = succeeds(recover(leader, f"--backup={snapshot}", "--lost=m1,m2,m3", "--yes"))
        contains(shown, "Restored revision 4" if is_same else "Restored revision 3")
        equal(value(leader.start()), "tail" if is_same else "acknowledged")
        leader.stop()


@test
def an_empty_cluster_with_the_old_id_does_not_get_the_survivor():
    cluster = started()
    m1, m2, m3 = cluster.members
    cluster.kill()
    for member in (m2, m3):
        shutil.rmtree(member.data_dir)
        member.start(wait=False)
    m2.wait_healthy()
    refused(m1, "may be empty", "--join")
    m2.stop()
    m3.stop()
    succeeds(recover(m1, "--lost=m2,m3", "--yes"))
    m1.start()
    for _ in range(2):
        succeeds(recover(m2, "--join"))
    m1.stop()
    m2.start(wait=False)
    m3.start(wait=False)
    wait_until(lambda: "starting local member" in m2.logged().rpartition("Running: ")[2], m2.logged)
    assert ctl(m2, "--command-timeout=3s", "put", "k", "second cluster", check=False)[0] != 0
    m3.stop()
    m1.start()
    wait_until(lambda: "m2" in voters(m1), "the promotion of m2")
    equal(value(m2), "old")


@test
def a_configuration_file_gives_the_directories_and_their_owner():
    if os.geteuid() != 0:
        raise Unsupported("changing the owner needs root")
    server = Server(name="m1")
    server.flags = [f"--wal-dir={server.dir}/wal"]
    ctl(server.start(), "put", "k", "old")
    server.kill()
    subprocess.run(["chown", "-R", "4711:4712", server.dir], check=True)
    Path(server.dir, "etcd.yaml").write_text(json.dumps({
        "name": "m1", "data-dir": server.data_dir, "wal-dir": f"{server.dir}/wal/", "listen-peer-urls": server.peer_url,
        "initial-advertise-peer-urls": server.peer_url, "listen-client-urls": server.url, "advertise-client-urls": server.url,
        "a-key-that-the-server-ignores": 1}), encoding="utf-8")
    succeeds(tool("etcdutl", "recover", f"--config-file={server.dir}/etcd.yaml", "--yes"))
    owners = {(path.stat().st_uid, path.stat().st_gid) for name in ("data", "wal") for path in Path(server.dir, name).rglob("*")}
    equal(owners, {(4711, 4712)})
    equal(value(server.start()), "old")
    server.stop()
    (old,) = Path(server.data_dir).glob("before-recovery-*")
    server.data_dir, server.flags = str(old), []
    equal((value(server.start()), header(server)["revision"]), ("old", 2))


@test
def an_interrupted_run_leaves_the_old_data_the_new_or_a_mark():
    server = Server(name="m1")
    server.flags = [f"--wal-dir={server.dir}/wal"]
    server.start()
    states = set()
    for calls, action in itertools.product(["/^rename"] if IS_SHORT else ["/^rename", "/^unlink", "/^mkdir", "fsync"], ["signal=KILL", "error=EIO"]):
        for number in itertools.count(1):
            text = f"{calls}-{action}-{number}"
            ctl(server, "put", "k", text)
            revision = header(server)["revision"]
            server.kill()
            trace = Path(server.dir, "trace")
            with subprocess.Popen([which("strace"), f"-o{trace}", f"-etrace={calls}", f"-einject={calls}:{action}:when={number}",
                                   "--", f"{BUILD}/etcdutl", "recover", settings(server), "--yes"],
                                  env=dict(os.environ, ASAN_OPTIONS="detect_leaks=0"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
                process.expect_exit(0, 1, -signal.SIGKILL)
                status = process.wait(WAIT_SECONDS)
            if Path(server.data_dir, "proxy").exists():
                states.add("marked")
                contains(tool(*server.command()).stderr, "run that command again")
                contains(recover(server, "--yes").stderr, "was interrupted")
            equal(value(server.start()), text)
            is_new = header(server)["revision"] > revision
            states.add("new" if is_new else "old")
            assert status == -signal.SIGKILL or is_new == (status == 0), (text, status)
            if status == 0 and "INJECTED" not in trace.read_text(encoding="utf-8"):
                break
    equal(states, {"old", "marked", "new"})


@test
@long_tier
def a_cluster_across_regions_is_recovered():
    """The process cannot leave the network's namespace again, so this test is the last."""
    with cluster_under(PROFILES["cross-region"]) as cluster:
        m1, m2, m3 = cluster.expect_damage().members
        ctl(m1, "put", "k", "old")
        m1.kill()
        refused(m1, "has a quorum", "--lost=m2,m3", "--yes")
        m2.kill()
        m3.kill()
        succeeds(recover(m1, "--lost=m2,m3", "--yes"))
        rejoin(m1.start(), m2, m3)
        equal([value(member) for member in cluster.members], ["old"] * 3)


run()
