"""Five members that do not stay the same: they are added, promoted, removed, wiped, killed, cut off, and run by Go's
etcd for a while. Clients write down what they see, and history.py judges it; in the end all members have the same.

One chapter of a minute, with ETCDC_LONG=1 twelve, all with one cluster: each begins with an empty store. ETCDC_SEED=N
repeats the events; ETCDC_EVENTS="one_is_wiped two_die" draws from these alone. What is known of a chapter that fails is
left in build/five."""
import os
import random
import shutil
import time
from collections.abc import Callable

from harness import ETCD, RECENT, Skip, ctl, equal, long_tier, official, pick_seed, run, skipped_part, test
from acked import header_revision
from cluster import Cluster, added, must, status
from netns import Host, Network
from pbtiny import delete_request
from recorder import END, KEYS, PREFIX, Prober, Recorder, Watcher, judge

CHAPTERS = 12 if os.environ.get("ETCDC_LONG", "0") not in ("", "0") else 1
CHAPTER_SECONDS = 50.0
SIZE = 5
CLIENTS = 8
RECOVERY_SECONDS = 60  # until every member serves writes again, on however slow a machine
# Changes are refused while a member's connections are young; the log is short, so that who comes gets the database.
FLAGS = ["--strict-reconfig-check=false", "--snapshot-count", "200", "--snapshot-catchup-entries", "50"]


class Story:
    """The cluster, and what happens to it."""

    def __init__(self, network: Network, seed: int) -> None:
        self.network, self.random, self.began = network, random.Random(seed), time.monotonic()
        self.said: list[str] = []
        self.next: list[Callable[[], None]] = []
        self.count = SIZE  # of all members that there ever were
        self.spare = SIZE  # the number of the host that has none
        # One list for all who look at it: its elements change.
        self.members = [Host(network, number, name=f"m{number + 1}") for number in range(SIZE)]
        self.cluster = Cluster(members=self.members, flags=FLAGS).start()
        self.go = self.go_binary()

    def go_binary(self) -> str | None:
        try:
            return official(RECENT) + "/etcd"
        except Skip as why:
            skipped_part("upstream members", why)
            return None

    def say(self, text: str) -> None:
        self.said.append(f"{time.monotonic() - self.began:7.2f}  {text}")

    # ---- events: each ends with five members that run and vote --------------------------------------

    def some(self) -> Host:
        """The leader, a third of the time."""
        leader: Host = self.cluster.leader()
        return leader if self.random.random() < 0.33 else self.random.choice(self.cluster.others(leader))

    def another(self, than: Host) -> Host:
        return self.random.choice(self.cluster.others(than))

    def remove(self, member: Host, at: Host) -> None:
        self.patiently(at, "member", "remove", f"{status(member)['id'] or self.id_of(member, at):x}")

    def id_of(self, member: Host, at: Host) -> int:
        rows = [line.split(", ") for line in ctl(at, "member", "list")[1].splitlines()]
        return int(next(row[0] for row in rows if row[3] == member.peer_url), 16)

    def patiently(self, at: Host, *command: str) -> None:
        """Again while there is no leader, or a learner is behind."""
        end = time.monotonic() + RECOVERY_SECONDS
        while True:
            code, _, why = ctl(at, *command, check=False)
            if code == 0 or "member not found" in why:  # the answer to the first try was lost
                return
            if time.monotonic() > end:
                raise AssertionError(f"{command}: {why}")
            time.sleep(0.2)

    def join(self, number: int, at: Host) -> Host:
        """A new member there, which first learns, then votes."""
        self.count += 1
        new = Host(self.network, number, name=f"m{self.count}", flags=list(FLAGS))
        added(at, new, "--learner", seconds=RECOVERY_SECONDS).start(wait=False)
        while not status(new).get("applied"):
            time.sleep(0.05)
        self.patiently(at, "member", "promote", f"{status(new)['id']:x}")
        return new

    def one_is_replaced(self) -> None:
        """A sixth joins, and another one goes."""
        old = self.some()
        at = self.another(old)
        new = self.join(self.spare, at)
        self.members.append(new)
        self.remove(old, at)
        self.members.remove(old)
        equal(old.process.wait(RECOVERY_SECONDS), 0, "how a removed member ends")
        self.spare = old.number

    def one_is_wiped(self) -> None:
        """Its disk is new, and it comes back at the same address."""
        old = self.some()
        at = self.another(old)
        old.kill()
        shutil.rmtree(old.data_dir)
        self.remove(old, at)
        self.members.remove(old)
        self.members.append(self.join(old.number, at))

    def a_learner_comes_and_goes(self) -> None:
        at = self.some()
        self.count += 1
        learner = Host(self.network, self.spare, name=f"m{self.count}", flags=list(FLAGS))
        added(at, learner, "--learner", seconds=RECOVERY_SECONDS).start(wait=False)
        while not status(learner).get("applied"):
            time.sleep(0.05)
        self.remove(learner, at)
        equal(learner.process.wait(RECOVERY_SECONDS), 0, "how a removed learner ends")

    def two_die(self) -> None:
        victims = self.random.sample(self.members, 2)
        for victim in victims:
            victim.kill()
        time.sleep(self.random.uniform(0.5, 3))
        for victim in victims:
            victim.start(wait=False)

    def all_die(self) -> None:
        self.cluster.kill()
        self.cluster.start(wait=False)

    def two_are_cut_off(self) -> None:
        first = self.some()
        second = self.another(first)
        for member in (first, second):
            self.network.cut_off(member.number, (other.number for other in self.members if other not in (first, second)))
        time.sleep(self.random.uniform(1, 4))
        self.network.heal()

    def one_changes_hands(self) -> None:
        """From ours to Go's etcd, or back."""
        member = self.some()
        member.stop()
        member.binary = self.go if member.binary == ETCD and self.go else ETCD
        member.start(wait=False)

    def draw(self) -> Callable[[], None]:
        """All of them, in an order of their own, then again."""
        if not self.next:
            every = [self.one_is_replaced, self.one_is_wiped, self.a_learner_comes_and_goes, self.two_die, self.all_die,
                     self.two_are_cut_off, self.one_changes_hands, self.one_changes_hands]
            wanted = os.environ.get("ETCDC_EVENTS", "").split()
            self.next = [event for event in every if not wanted or event.__name__ in wanted]
            self.random.shuffle(self.next)
        return self.next.pop()

    # ---- chapters ------------------------------------------------------------------------------------

    def empty(self) -> int:
        """Deletes all keys; returns the revision behind which a history begins with nothing."""
        return header_revision(must(self.members, "KV/DeleteRange", delete_request(b"\0", b"\0")))

    def chapter(self, number: int, seed: int) -> None:
        behind = self.empty()
        recorders = [Recorder(self.members, client, seed, is_reader=client >= CLIENTS) for client in range(CLIENTS + 2)]
        watchers = [Watcher(self.members, place, first, end) for place, (first, end)
                    in enumerate([(PREFIX, END), (PREFIX, END), (KEYS[3], KEYS[5])])]
        probers: dict[str, Prober] = {}
        for watcher in watchers:
            watcher.reached = behind
        for thread in (*recorders, *watchers):
            thread.start()
        end = time.monotonic() + CHAPTER_SECONDS
        events = 0
        try:
            while time.monotonic() < end or events == 0:
                event = self.draw()
                self.say(event.__name__)
                event()
                events += 1
                for member in self.members:
                    probers.setdefault(member.name, Prober(member)).wait(RECOVERY_SECONDS)
                self.say("every member serves writes")
            last = probers.pop(self.members[0].name)
            revision, log = judge(self.members, recorders, [last, *probers.values()], watchers, behind)
        except BaseException:
            kept = self.cluster.keep_logs("five", story=self.said, operations=[one for source in recorders for one in source.operations])
            print(f"# ETCDC_SEED={seed}; see {kept}", flush=True)
            raise
        operations = sum(len(recorder.operations) for recorder in recorders)
        kinds = sum(member.binary != ETCD for member in self.members)
        print(f"# chapter {number}: {events} events, {operations} operations, {len(log.changes)} revisions up to {revision}; "
              f"{kinds} of {len(self.members)} members are Go's", flush=True)


@test
def five_members_that_change_are_one_store_to_their_clients() -> None:
    network = Network(SIZE + 1)
    seed = pick_seed()
    story = Story(network, seed)
    for number in range(1, CHAPTERS + 1):
        story.chapter(number, seed + number)
    story.cluster.stop()


run(long_tier)  # CI covers the subject with the soak test and sim.
