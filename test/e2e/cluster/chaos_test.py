"""Three members as processes, each with a network namespace and a disk of its own, while members die and
hang, links are cut, lose packets and are slow, and disks fill up. Clients write down what they see, and
history.py judges it.

One round of a minute; with ETCDC_LONG=1 12 of them. ETCDC_SEED=N repeats the faults of a round: which request
they meet is up to the machine. ETCDC_FAULTS="one_dies packets_are_late" draws from these alone;
ETCDC_THIRD=/path/of/etcd makes another etcd the third member: not one before 3.5.8, which reports the progress
of a watch ahead of its events. What is known of a round that fails is left in build/chaos."""
import os
import random
import signal
import time
from collections.abc import Callable

from harness import ETCD, long_tier, pick_seed, run, test
from cluster import Cluster
from history import Log, Wrong
from mounts import fill, mounted
from netns import Host, Network
from recorder import END, KEYS, PREFIX, Prober, Recorder, Watcher, judge

ROUNDS = 12 if os.environ.get("ETCDC_LONG", "0") not in ("", "0") else 1
FAULT_SECONDS = 45.0  # of a round
CLIENTS = 8
DISK_BYTES = 4 << 30  # of which only what is written takes room on the machine
LEFT_BYTES = 64 * 1024  # on a disk that is full
FILLING_SECONDS, FILLING_BYTES = 4, 1_000_000
RECOVERY_SECONDS = 60  # until every member serves writes again, on however slow a machine

Heal = Callable[[], None]


def host(network: Network, number: int) -> Host:
    """With its data on a file system of its own."""
    disk = mounted(DISK_BYTES, "xfs")
    binary = os.environ.get("ETCDC_THIRD") if number == 2 else None
    return Host(network, number, binary=binary, name=f"m{number + 1}", data_dir=os.path.join(disk, "data"))


class Faults:
    """Each method does some harm and returns what ends it."""

    def __init__(self, network: Network, cluster: Cluster, probers: list[Prober], seed: int) -> None:
        self.network, self.cluster, self.probers = network, cluster, probers
        self.random = random.Random(seed)
        self.next: list[Callable[[], Heal]] = []

    def some(self) -> Host:
        """The leader half of the time."""
        leader: Host = self.cluster.leader()
        return leader if self.random.random() < 0.5 else self.random.choice(self.cluster.others(leader))

    def links(self, host: Host) -> list[int]:
        return [number for number in self.network.hosts if number != host.number]

    def kill(self, hosts: list[Host]) -> Heal:
        for host in hosts:
            host.kill()

        def heal() -> None:
            for host in hosts:
                host.start(wait=False)
        return heal

    def one_dies(self) -> Heal:
        return self.kill([self.some()])

    def two_die(self) -> Heal:
        return self.kill(self.cluster.others(self.some()))

    def all_die(self) -> Heal:
        return self.kill(self.cluster.members)

    def one_hangs(self) -> Heal:
        host = self.some()
        host.process.send_signal(signal.SIGSTOP)
        return lambda: host.process.send_signal(signal.SIGCONT)

    def one_is_alone(self) -> Heal:
        host = self.some()
        self.network.cut_off(host.number, self.network.hosts)
        return self.network.heal

    def one_hears_nobody(self) -> Heal:
        host = self.some()
        for other in self.links(host):
            self.network.lose(other, host.number)
        return self.network.heal

    def nobody_hears_one(self) -> Heal:
        host = self.some()
        for other in self.links(host):
            self.network.lose(host.number, other)
        return self.network.heal

    def two_do_not_meet(self) -> Heal:
        """The third reaches both."""
        one, other = self.random.sample(list(self.network.hosts), 2)
        self.network.lose(one, other)
        self.network.lose(other, one)
        return self.network.heal

    def packets_are_lost(self) -> Heal:
        percent = self.random.randrange(5, 31)
        for one in self.network.hosts:
            for other in self.network.hosts:
                if one != other:
                    self.network.lose(one, other, percent)
        return self.network.heal

    def packets_are_late(self) -> Heal:
        host = self.some()
        for other in self.links(host):
            self.network.delay(host.number, other)
        return self.network.heal

    def a_disk_is_full(self) -> Heal:
        host = self.some()
        filler = fill(os.path.dirname(host.data_dir), LEFT_BYTES)
        end = time.monotonic() + FILLING_SECONDS
        while time.monotonic() < end and self.probers[host.number].put(1, padding=FILLING_BYTES):
            pass

        def heal() -> None:
            """The member looks every second whether there is room, and raises the alarm again until then."""
            os.unlink(filler)
            end = time.monotonic() + RECOVERY_SECONDS
            if host.binary != ETCD and host.process.poll() is not None:  # upstream exits on a full disk
                host.start(wait=False)
            while self.probers[host.number].put(1) == 0:
                if time.monotonic() > end:
                    raise Wrong("the alarm of a full disk does not go away")
                self.cluster.ctl("alarm", "disarm", check=False)
        return heal

    def draw(self) -> Callable[[], Heal]:
        """All of them, in an order of their own, then again."""
        if not self.next:
            every = [self.one_dies, self.two_die, self.all_die, self.one_hangs, self.one_is_alone,
                     self.one_hears_nobody, self.nobody_hears_one, self.two_do_not_meet, self.packets_are_lost,
                     self.packets_are_late, self.a_disk_is_full]
            wanted = os.environ.get("ETCDC_FAULTS", "").split()
            self.next = [fault for fault in every if not wanted or fault.__name__ in wanted]
            self.random.shuffle(self.next)
        return self.next.pop()


class Round:
    """One cluster, from its founding to the verdict."""

    def __init__(self, network: Network, seed: int) -> None:
        self.seed = seed
        self.began = time.monotonic()
        self.said: list[str] = []
        self.members = [host(network, number) for number in network.hosts]
        self.cluster = Cluster(members=self.members, flags=["--snapshot-count", str(10 ** (2 + seed % 3))]).start()
        self.probers = [Prober(member) for member in self.members]
        self.faults = Faults(network, self.cluster, self.probers, seed)
        self.recorders = [Recorder(self.members, number, seed) for number in range(CLIENTS)]
        self.recorders += [Recorder([member], CLIENTS + member.number, seed, is_reader=True) for member in self.members]
        self.watchers = [Watcher(self.members, number, PREFIX, END) for number in range(3)]
        self.watchers.append(Watcher(self.members, 0, KEYS[3], KEYS[5]))

    def say(self, text: str) -> None:
        self.said.append(f"{time.monotonic() - self.began:7.2f}  {text}")

    def harm(self) -> tuple[float, str]:
        """Faults, one after the other; returns after which of them writes took longest to succeed again."""
        slowest = (0.0, "")
        end = time.monotonic() + FAULT_SECONDS
        while time.monotonic() < end:
            fault = self.faults.draw()
            self.say(fault.__name__)
            heal = fault()
            time.sleep(self.faults.random.uniform(0.5, 3.5))
            heal()
            self.say("healed")
            healed = time.monotonic()
            for prober in self.probers:
                prober.wait(RECOVERY_SECONDS)
            took = time.monotonic() - healed
            self.say(f"every member serves writes after {took:.2f} s")
            slowest = max(slowest, (took, fault.__name__))
            time.sleep(self.faults.random.uniform(0, 0.5))
        return slowest

    def judge(self) -> Log:
        revision, log = judge(self.members, self.recorders, self.probers, self.watchers)
        self.say(f"over, at revision {revision}")
        return log

    def keep(self) -> os.PathLike:
        operations = [operation for source in (*self.recorders, *self.probers) for operation in source.operations]
        return self.cluster.keep_logs(f"chaos/{self.seed}", faults=self.said, operations=operations)

    def run(self) -> None:
        for thread in (*self.recorders, *self.watchers):
            thread.start()
        slowest = self.harm()
        log = self.judge()
        operations = sum(len(recorder.operations) for recorder in self.recorders)
        unanswered = sum(not operation.revision or operation.ended > 1e9 for recorder in self.recorders
                         for operation in recorder.operations)
        watches = sum(len(watcher.watched) for watcher in self.watchers)
        print(f"# seed {self.seed}: {len(self.said) // 3} faults, {operations} operations, {unanswered} without an "
              f"answer, {len(log.changes)} revisions, {watches} watches; writes again after {slowest[0]:.2f} s at most "
              f"({slowest[1]})", flush=True)
        if os.environ.get("ETCDC_SEED"):
            print("".join(f"# {line}\n" for line in self.said), end="", flush=True)
            self.keep()
        self.cluster.stop()


@test
def a_cluster_under_faults_is_one_store_to_its_clients() -> None:
    network = Network(3)
    seed = pick_seed()
    for number in range(ROUNDS):
        this = Round(network, seed + number)
        try:
            this.run()
        except BaseException:
            network.heal()
            print(f"# ETCDC_SEED={this.seed}; see {this.keep()}", flush=True)
            raise


run(long_tier)  # CI covers the subject with the soak test and sim.
