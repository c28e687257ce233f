"""A seeded walk of legitimate operator steps, under writes, with members of etcd.c and of upstream: walk.py SEED

After each step, every running member must take a write, and the cluster must converge (see cluster.py). The steps depend only on
the seed. A walk needs a process of its own, which it moves into a network namespace. walk_test.py runs many."""
import contextlib
import copy
import os
import random
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from harness import BUILD, ETCD, ctl, official, run, scratch, started_servers, test, wait_until
from acked import Load, header_revision, new_keys
from cluster import Cluster, etcdutl, id_of, must
from netns import Host, Network
from pbtiny import delete_request, message, parse, put_request

STEPS = int(os.environ.get("WALK_STEPS") or 20)
HOSTS = 6
PAUSE_SECONDS = 0.1
FLAGS = ["--heartbeat-interval=70", "--election-timeout=700", "--strict-reconfig-check=false", "--bcrypt-cost=4"]
# Variables, because upstream ignores those that it does not know.
SHORT_LOG = {"ETCD_SNAPSHOT_COUNT": "40", "ETCD_SNAPSHOT_CATCHUP_ENTRIES": "10", "ETCD_SNAPSHOT_CATCHUP_BYTES": "1"}
WEIGHTS = {"stop_one": 5, "start_one": 3, "swap": 4, "roll": 3, "restart_all": 3, "elect": 3, "burst": 5, "compact": 2, "replace": 4,
           "grow": 1, "shrink": 1, "move": 1, "restore_all": 2, "restore_one": 2, "force": 2, "take_image": 2, "revert": 3,
           "strip": 2, "inspect": 2, "toggle_auth": 3, "partition": 4}


def puts_and_deletions(writer):
    for step, request in enumerate(new_keys(writer)):
        yield request
        if step % 5 == 0 and writer.writes[-1].answered:
            key, = writer.writes[-1].change
            yield "DeleteRange", delete_request(key), {key: None}


def copy_tree(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)


class Walk(Cluster):
    def __init__(self, seed):
        self.dice, self.story = random.Random(seed), []
        self.upstream, self.network = official("3.7"), Network(HOSTS)
        self.theirs = f"{self.upstream}/etcd"
        self.fleet = self.dice.choice((ETCD, self.theirs))  # what the operator usually installs
        env = SHORT_LOG if self.dice.random() < 0.75 else {}
        self.hosts = [Host(self.network, number, name=f"m{number + 1}", env=env) for number in range(HOSTS)]
        super().__init__(members=self.hosts[:self.dice.choice((1, 3))])
        self.set_members(self.members)
        self.load = Load(self.members, 1, starts=False, workload=puts_and_deletions, pause=PAUSE_SECONDS, stay=10, timeout=2)
        self.writer, = self.load.writers
        self.token, self.has_auth, self.image = "first", False, None

    def note(self, text):
        self.story.append(f"{time.strftime('%T')} {text}")

    def choose(self, *options):
        self.note(f"  {(option := self.dice.choice(options))}")
        return option

    def set_members(self, members):
        self.members[:] = members
        self.outsiders = [host for host in self.hosts if host not in members]

    def up(self):
        """Unlike running(), it includes a member that has exited by itself, which the next call then reports."""
        return [member for member in self.members if member in started_servers()]

    def down(self):
        return [member for member in self.members if member not in self.up()]

    def some(self):
        return self.dice.choice(self.up())

    def shuffled(self):
        return self.dice.sample(self.up(), len(self.up()))

    def program(self):
        return self.dice.choice([self.fleet] * 9 + [ETCD, ETCD, self.theirs])

    def launch(self, member, binary=None, *flags):
        member.binary = binary or member.binary
        founders = ",".join(f"{one.name}={one.peer_url}" for one in self.members)
        member.flags = [*FLAGS, f"--initial-cluster={founders}", f"--initial-cluster-token={self.token}", *flags]
        self.note(f"  start {member.name}: {'etcd.c' if member.binary == ETCD else 'upstream'} {' '.join(flags)}")
        member.start(wait=False)

    def halt(self, members, may_kill=False):
        signum = self.dice.choice([signal.SIGTERM] * 2 + [signal.SIGKILL] * may_kill)
        for member in members:
            self.note(f"  {signum.name} to {member.name}")
            member.process.send_signal(signum)
        for member in members:
            with contextlib.suppress(subprocess.TimeoutExpired):  # Upstream can hang without a quorum, and systemd then kills it.
                member.process.wait(20)
            member.stop(signal.SIGTERM if member.binary == ETCD else signal.SIGKILL)

    def lose(self, members):
        for member in members:
            member.kill()
        for member in members:
            shutil.rmtree(member.data_dir, ignore_errors=True)

    def settle(self):
        for member in self.up():
            must([member], "KV/Put", put_request(b"settled", member.name))
        self.load.wait_for_writes()
        self.converge()

    @contextlib.contextmanager
    def quiet(self):
        """A recovery loses the writes after its backup by design, so there are none."""
        self.load.stop()
        self.settle()
        yield
        self.load.start()

    def listed_id(self, member):
        reply = must(self.up(), "Cluster/MemberList", message(f1=True))
        rows = [dict(parse(row)) for number, row in parse(reply) if number == 2]
        return next(row[1] for row in rows if row[3].decode() == member.peer_url)

    def add(self, host, binary):
        voters = self.up()
        must(voters, "Cluster/MemberAdd", message(f1=host.peer_url, f2=True), done_if="exist")
        self.settle()
        number = self.listed_id(host)
        self.set_members([*self.members, host])
        self.launch(host, binary, "--initial-cluster-state=existing")
        must(voters, "Cluster/MemberPromote", message(f1=number), done_if="can only promote a learner member$")
        self.settle()

    def remove(self, member):
        self.note(f"  remove {member.name}")
        number = self.listed_id(member)
        if member in self.up():
            member.process.expect_exit(0)
        self.set_members(self.others(member))
        must(self.up(), "Cluster/MemberRemove", message(f1=number), done_if="not found")
        self.settle()
        self.lose([member])

    def grow_to_three(self):
        self.settle()
        while len(self.members) < 3:
            self.add(self.outsiders[0], self.fleet)

    def recover(self, members, programs, is_raw=False):
        """Saves a snapshot, or copies a database file; loses all data; and restores these members."""
        source, path = self.some(), f"{scratch('backup')}/db"
        if is_raw:
            self.halt([source])
            shutil.copy(f"{source.data_dir}/member/snap/db", path)
        else:
            Path(path).touch()  # Only a current snapshot replaces a file.
            wait_until(lambda: ctl(source, "snapshot", "save", path, check=False)[0] == 0, "a snapshot")
        self.lose(self.hosts)
        self.set_members(members)
        self.token += self.dice.choice(("", "+"))
        bump = self.choose((), (), ("--bump-revision=100000", "--mark-compacted"))
        self.note(f"  restore from {source.name} with {programs} and the token {self.token}")
        self.restore(path, f"--initial-cluster-token={self.token}", *bump, *["--skip-hash-check"] * is_raw, programs=programs)

    # ---- the steps ---------------------------------------------------------------------------------

    def is_possible(self, step):
        size, spare = len(self.members), len(self.up()) - 1
        return {"stop_one": spare > size // 2, "start_one": self.down(), "grow": size < HOSTS - 1, "move": not self.down(),
                "shrink": size > 3 and spare > (size - 1) // 2, "revert": self.image}.get(step, True)

    def stop_one(self):
        self.halt([self.some()], may_kill=True)

    def start_one(self):
        self.launch(self.dice.choice(self.down()), self.dice.choice((None, self.fleet)))

    def swap(self, member=None, binary=None):
        self.halt([member := member or self.some()])
        self.launch(member, binary or self.dice.choice((ETCD, ETCD, self.theirs)))

    def roll(self):
        self.fleet = self.theirs if self.fleet == ETCD else ETCD
        for member in self.shuffled():
            self.swap(member, self.fleet)
            self.settle()

    def restart_all(self):
        members, binary = self.shuffled(), self.dice.choice((None, None, ETCD, ETCD, self.theirs))
        self.fleet = binary or self.fleet
        self.halt(members, may_kill=not binary)
        for member in members:
            self.launch(member, binary)
            time.sleep(self.dice.choice((0, 0, 0.8)))

    def elect(self):
        """The largest count takes a stopped member's last term out of the history that the others keep."""
        members = self.shuffled()
        for turn in range(self.choose(2, 2, 3, 4, 6, 135 if self.down() else 2)):
            self.lead(members[turn % len(members)])

    def burst(self):
        """With a short log, a member that misses these writes needs a snapshot."""
        self.writer.pause = 0
        self.load.wait_for_writes(110, 300)
        self.writer.pause = PAUSE_SECONDS

    def compact(self):
        revision = header_revision(must(self.up(), "KV/DeleteRange", delete_request(b"settled")))
        must(self.up(), "KV/Compact", message(f1=revision), done_if="compacted")

    def grow(self):
        self.add(self.dice.choice(self.outsiders), self.program())

    def shrink(self):
        self.remove(self.some())

    def replace(self):
        old = self.dice.choice(self.members)
        if self.down() in ([], [old]) and self.dice.random() < 0.5:
            self.remove(old)
            self.add(old, self.program())
        else:
            self.grow()
            self.remove(old)

    def move(self):
        old, new = self.some(), self.dice.choice(self.outsiders)
        number = id_of(old)
        self.halt([old])
        must(self.up(), "Cluster/MemberUpdate", message(f1=number, f2=new.peer_url))
        os.rename(old.data_dir, new.data_dir)
        self.set_members([*self.others(old), new])
        self.launch(new, old.binary)

    def restore_all(self):
        with self.quiet():
            self.recover(self.hosts[:3], self.dice.choice((BUILD, self.upstream)))
            binary = self.members[2].binary = self.program()
            for member in self.members[:self.dice.choice((2, 3, 3))]:
                self.launch(member, binary)

    def restore_one(self):
        """Installers of Kubernetes restore one member with upstream's library, may run it once, and then add the others."""
        member, binary, way = self.some(), self.program(), self.choose("plain", "plain", "raw", "forced", "forced", "embedded")
        with self.quiet():
            self.recover([member], self.upstream, is_raw=way == "raw")
            self.launch(member, self.theirs if way == "embedded" else binary, *["--force-new-cluster"] * (way == "forced"))
        if way == "embedded":
            self.burst()
            self.compact()
        if way in ("forced", "embedded"):
            self.settle()
            self.swap(member, binary)
        self.grow_to_three()

    def force(self):
        member, way = self.some(), self.choose("flag", "flag once", "etcdutl")
        with self.quiet():
            self.settle()  # Forcing drops the entries beyond the stored commit index, which only a later entry updates.
            self.lose(self.others(member))
            self.halt([member], may_kill=True)
            self.set_members([member])
            if way == "etcdutl":
                etcdutl("force-new-cluster", f"--data-dir={member.data_dir}", f"--copy-dir={scratch('force')}/copy")
            self.launch(member, self.program(), *["--force-new-cluster"] * (way != "etcdutl"))
        if way == "flag once":
            self.settle()
            self.swap(member, member.binary)
        self.grow_to_three()

    def take_image(self):
        """Snapshots of all volumes at one moment."""
        with self.quiet():
            up, folder = self.up(), scratch("image")
            self.halt(up if self.choose("stopped", "frozen") == "stopped" else [])
            for member in self.up():
                member.pause()
            for member in self.members:
                copy_tree(member.data_dir, f"{folder}/{member.name}")
            binaries = {member: member.binary for member in self.members}
            self.image = folder, binaries, up, list(map(copy.copy, self.writer.writes)), self.token, self.has_auth
            for member in up:
                if member in self.up():
                    member.process.send_signal(signal.SIGCONT)
                else:
                    self.launch(member)

    def revert(self):
        with self.quiet():
            self.lose(self.hosts)
            folder, binaries, up, writes, self.token, self.has_auth = self.image
            self.writer.writes = list(map(copy.copy, writes))
            self.set_members(list(binaries))
            for member in self.members:
                member.binary = binaries[member]
                copy_tree(f"{folder}/{member.name}", member.data_dir)
            for member in up:
                self.launch(member)

    def strip(self):
        """Keeps only member/snap and member/wal, as a script that was written for upstream does."""
        self.halt(members := self.shuffled()[:self.dice.choice((1, 1, HOSTS))])
        for member in members:
            for path in filter(Path.is_file, Path(member.data_dir, "member").iterdir()):
                path.unlink()
            self.launch(member)

    def inspect(self):
        self.halt([member := self.some()])
        database = f"{member.data_dir}/member/snap/db"
        etcdutl(*self.choose(("defrag", f"--data-dir={member.data_dir}"), ("hashkv", database), ("snapshot", "status", database)),
                programs=self.upstream)
        self.launch(member)

    def toggle_auth(self):
        self.has_auth = not self.has_auth
        must(self.shuffled(), "Auth/AuthEnable" if self.has_auth else "Auth/AuthDisable")

    def partition(self):
        """Cuts a member off from all others or from one, or only drops what it receives."""
        member, *others = self.shuffled()
        self.lead(self.dice.choice((member, others[0])))
        way = self.choose("all links", "all links", "one link", "inbound")
        self.note(f"  of {member.name}")
        for other in others[:1] if way == "one link" else others:
            self.network.lose(other.number, member.number)
            if way != "inbound":
                self.network.lose(member.number, other.number)
        time.sleep(self.dice.uniform(0.5, 3))
        if way == "all links" and self.is_possible("stop_one"):
            self.load.wait_for_writes(5)
        self.network.heal()

    def run(self):
        for member in self.members:
            self.launch(member, self.fleet)
        self.add_root()
        self.load.start()
        self.grow_to_three()
        for number in range(STEPS):
            steps = list(filter(self.is_possible, WEIGHTS))
            if number == 0 and self.dice.random() < 0.6:  # Most defenses act only in a cluster that has been recovered.
                steps = ["restore_all", "restore_one", "force"]
            step, = self.dice.choices(steps, [WEIGHTS[step] for step in steps])
            self.note(step)
            getattr(self, step)()
            self.settle()
        for member in self.down():
            self.launch(member)
        self.load.stop()
        self.settle()

        def compare():
            return "".join(ctl(self.members[0], "endpoint", "compare", check=False)[1:])
        wait_until(lambda: f"voters: {len(self.members)}, learners: 0" in compare(), compare)


@test
def the_walk_converges():
    walk = Walk(SEED)
    try:
        walk.run()
    except Exception:
        print(f"# logs and steps: {walk.keep_logs(f'walks/{SEED}', steps=walk.story)}")
        raise
    finally:
        walk.writer.is_over = True
        walk.kill()
    print(f"# {walk.load.count()} acknowledged writes, {sum(os.times()[:4]):.0f} s of CPU time")


SEED = int(sys.argv.pop())
run()
