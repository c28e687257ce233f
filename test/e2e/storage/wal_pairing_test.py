"""A WAL and a database that do not belong together stop the start, and no file changes."""
import glob
import os
import shutil
import subprocess
import zlib
from pathlib import Path

from harness import BUILD, ETCD, ETCDCTL, RECENT, Server, contains, ctl, equal, official, run, scratch, test, wait_until, which

ETCDUTL = os.path.join(BUILD, "etcdutl")
NOT_FROM_RESTORE = "the database is newly restored, but the WAL is not from that restore"


class Member(Server):
    """A member with a separate WAL directory."""

    def __init__(self, *flags, **more):
        super().__init__(flags=["--heartbeat-interval=20", "--election-timeout=200", *flags], **more)
        self.wal = f"{self.dir}/wal"
        self.snapshot = f"{self.dir}/snapshot.db"

    def command(self):
        return super().command() + ([f"--wal-dir={self.wal}"] if self.wal else [])

    def live(self):
        """Runs, and changes the key after a snapshot of it."""
        self.start()
        ctl(self, "put", "key", "good")
        ctl(self, "snapshot", "save", self.snapshot)
        ctl(self, "put", "key", "bad")
        self.stop()
        return self

    def restore(self, *flags, tool=ETCDUTL, source=None):
        self.data_dir = f"{scratch('restored')}/data"
        subprocess.run([tool, "snapshot", "restore", source or self.snapshot, f"--data-dir={self.data_dir}",
                        f"--initial-cluster=default={self.peer_url}", f"--initial-advertise-peer-urls={self.peer_url}", *flags],
                       capture_output=True, check=True)

    def use_restored_wal(self):
        shutil.rmtree(self.wal)
        os.rename(f"{self.data_dir}/member/wal", self.wal)

    def files(self):
        """The records of a WAL segment are all in its first megabyte."""
        found = {}
        for root in filter(None, (self.data_dir, self.wal)):
            for path in filter(Path.is_file, Path(root).rglob("*")):
                with path.open("rb") as file:
                    found[path] = path.stat().st_size, zlib.crc32(file.read(1 << 20))
        return found

    def refuses(self, evidence, *flags):
        before, usual = self.files(), self.flags
        self.flags = [*usual, *flags]
        Path(self.log).write_bytes(b"")
        self.start(wait=False).process.expect_exit(1)
        wait_until(lambda: self.process.poll() is not None or "restarting local member" in self.logged(), self.logged)
        equal(self.kill(), 1, "the start is refused")
        contains(self.logged().splitlines()[-1], evidence)
        equal(self.files(), before, "the files")
        self.flags = usual

    def serves(self, value):
        equal(ctl(self.start(), "get", "key", "--print-value-only")[1], f"{value}\n")
        self.stop()


def restore_beside_the_old_wal(tool, *flags, binary=ETCD):
    member = Member(*flags, binary=binary).live()
    member.binary = ETCD
    for token in ("etcd-cluster", "another"):
        member.restore(f"--initial-cluster-token={token}", tool=tool)
        member.refuses(f"{NOT_FROM_RESTORE}; the restore wrote its WAL to member/wal")
    member.use_restored_wal()
    member.serves("good")


@test
def the_old_wal_is_not_replayed_onto_a_restore():
    restore_beside_the_old_wal(ETCDUTL)


@test
def nor_is_one_with_snapshot_records():
    restore_beside_the_old_wal(ETCDUTL, "--snapshot-count=1")


@test
def nor_after_a_restore_by_upstream():
    restore_beside_the_old_wal(f"{official(RECENT)}/etcdutl", binary=f"{official(RECENT)}/etcd")


@test
def nor_after_a_restore_by_3_4_which_keeps_the_old_members():
    restore_beside_the_old_wal(which("etcdctl"), binary=which("etcd"))


@test
def nor_after_a_restore_of_a_continuous_backup():
    member, backup = Member().start(), scratch("backup")
    ctl(member, "put", "key", "good")
    with subprocess.Popen([ETCDCTL, f"--endpoints={member.url}", "backup", "run", "--to", backup],
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as service:
        try:
            wait_until(lambda: glob.glob(f"{backup}/*.db"), "the first snapshot")
        finally:
            service.terminate()
    member.stop()
    member.restore(source=f"--from={backup}")
    member.refuses(NOT_FROM_RESTORE)
    member.use_restored_wal()
    member.serves("good")


@test
def no_flag_lets_a_restore_start_without_its_wal():
    member = Member().live()
    member.restore()
    usual = member.command
    member.command = lambda: [word for word in usual() if word not in ("--initial-cluster", f"default={member.peer_url}")]
    for evidence in (NOT_FROM_RESTORE, "or in member/wal"):
        member.refuses(evidence, "--force-new-cluster")
        member.refuses(evidence, f"--join={member.url}")
        shutil.rmtree(member.wal)
    member.wal = None
    member.serves("good")


@test
def the_old_wal_is_refused_after_a_trial_without_wal_dir():
    member = Member().live()
    member.restore()
    old, member.wal = member.wal, None
    member.serves("good")
    member.wal = old
    member.refuses("has run with a restored WAL")
    member.use_restored_wal()
    member.serves("good")


@test
def the_wal_of_an_earlier_restore_is_refused():
    member = Member().live()
    member.restore()
    member.use_restored_wal()
    member.live()
    member.restore()
    member.refuses("the WAL has been in use")
    member.restore("--initial-cluster-token=another", f"--wal-dir={member.dir}/elsewhere")
    member.refuses("of another cluster")


@test
def a_restored_wal_needs_its_database():
    member = Member().live()
    old = member.data_dir
    member.restore()
    member.use_restored_wal()
    member.data_dir = scratch("empty")
    member.refuses("lacks the restored data")
    member.data_dir = old
    Path(old, "member/rolled-back").touch()
    member.refuses("the WAL is from a restore at entry 1", "--force-new-cluster")


@test
def a_crash_before_the_first_commit_of_a_restored_database_loses_nothing():
    member = Member().live()
    member.restore()
    member.use_restored_wal()
    image = shutil.copytree(member.data_dir, f"{member.dir}/image")
    member.live()
    member.data_dir = image
    member.serves("bad")


@test
def the_wal_of_another_history_with_the_same_ids_is_refused():
    member = Member().live()
    first = member.data_dir
    member.data_dir, member.wal = scratch("data"), scratch("wal")
    member.start().stop()
    member.live()
    member.data_dir = first
    member.refuses("has term 2 in the database")


@test
def the_wal_of_another_member_is_refused():
    one, two = members = [Member("--election-timeout=1000", name=name) for name in ("one", "two")]
    for member in members:
        member.flags += ["--initial-cluster", f"one={one.peer_url},two={two.peer_url}"]
        member.start(wait=False)
    for member in members:
        member.wait_healthy()
    one.stop()
    two.kill()
    one.wal = two.wal
    one.refuses("--name and the peer URL are those of member")


run()
