"""The profiles, and what a seed chooses from one: a configuration, and a list of faults and operations.

Each choice has a generator of its own, so a new feature or step changes little in the plan of an existing seed."""
import itertools
import random
from collections.abc import Callable
from typing import NamedTuple

from harness import RECENT

SHORT_TOKEN_SECONDS = 3

# The share of the seeds of the profile "soak" that have each feature.
FEATURES = {
    "tls": 0.5, "passwords": 0.6, "jwt": 0.4, "short-tokens": 0.5, "wal-dir": 0.4, "join": 0.4, "io-threads": 0.5,
    "priorities": 0.3, "replica": 0.3, "limits": 0.25, "quotas": 0.3, "compaction": 0.4, "proxy": 0.35, "gateway": 0.2,
    "backup": 0.5, "upstream": 0.2, "previous": 0.15, "cloud-disk": 0.5, "frequent-snapshots": 0.5, "strict-sandbox": 0.3,
    "audit-log": 0.2,
}

# The steps of that profile, and their conditions: a feature, or with "-" its absence.
FAULTS = {
    "kill": (), "pause": (), "starve": (), "vanish": (),
    "partition": ("-size-1",), "one_way_partition": ("-size-1",), "bad_link": ("-size-1",),
    "slow_disk": ("cloud-disk",), "hang_disk": ("cloud-disk",),
}
OPERATIONS = {
    "rolling_restart": (), "restart_services": (), "compact_and_defragment": (), "exceed_space": (), "restore": (),
    "upgrade": ("mixed",), "rotate_password": ("passwords",), "rotate_certificates": ("tls",),
    "change_owner": ("-cloud-disk", "-previous"), "move_leader": ("-size-1",), "replace_disk": ("-size-1",),
    "replace_machine": ("-size-1",), "lose_quorum": ("-size-1",), "expand": ("size-1",),
}
ROUTINE = OPERATIONS.keys() - {"exceed_space", "restore", "lose_quorum"}


def meets(conditions, facts):
    return all(word[1:] not in facts if word[0] == "-" else any(name in facts for name in word.split("|")) for word in conditions)


def faults_and_operations(steps, features, generator):
    """Half of the steps are operations, and the others one or two faults."""
    def draw(purpose):
        return generator(purpose).random()

    facts = features | ({"mixed"} if features & {"upstream", "previous"} else set())
    for number in itertools.count():
        table, count = (OPERATIONS, 1) if draw(f"kind/{number}") < 0.5 else (FAULTS, 1 + (draw(f"two/{number}") < 0.3))
        ranked = sorted((draw(f"{name}/{number}"), name) for name, conditions in table.items() if name in steps and meets(conditions, facts))
        yield (step := tuple(name for _, name in ranked[:count]))
        if step == ("expand",):
            facts.remove("size-1")


def shuffled(steps, features, generator):
    """Each step as often as its weight says, and then all again."""
    deck = [tuple(step.split("+")) for step, count in steps.items() for _ in range(count)]
    for number in itertools.count():
        yield from generator(f"deck/{number}").sample(deck, len(deck))


def weighted_step(steps, choose):
    return tuple(choose.choices(list(steps), list(steps.values()))[0].split("+"))


def recovery_first(steps, features, generator):
    """Independent steps, by weight. Most defenses act only in a cluster that has been recovered, so most seeds begin with that."""
    choose = generator("steps")
    recoveries = {name: weight for name, weight in steps.items() if name in ("restore_all", "restore_one", "force")}
    if choose.random() < 0.6 and recoveries:
        yield weighted_step(recoveries, choose)
    while True:
        yield weighted_step(steps, choose)


class Profile(NamedTuple):
    workload: str  # a class of soak_workloads.py, which has the clients and their checks
    sizes: tuple
    features: dict  # the share of the seeds that have each
    steps: dict  # weights, by the names of functions in soak_faults.py, soak_operations.py or soak_walk.py; a+b are concurrent
    order: Callable  # yields the steps of a seed
    length: int  # steps per seed
    fault_seconds: tuple = (0.5, 1, 2, 3.5)
    settings: tuple = ({},)  # A seed gives one to its members. They are variables, because upstream ignores unknown ones.
    first_releases: tuple = ()  # All members begin with one of them; without any, the features mix the releases.
    upstream: str = "3.7"
    joining_release: str = ""  # replaces the release of every new member

    def step_names(self):
        return set("+".join(self.steps).split("+"))

    def names(self):
        return {*self.features, *self.step_names(), *(f"size-{size}" for size in self.sizes)}


# Otherwise a change of membership is refused while a member is down or has just connected.
ANY_CHANGE = {"ETCD_STRICT_RECONFIG_CHECK": "false"}
FAST = ANY_CHANGE | {"ETCD_HEARTBEAT_INTERVAL": "70", "ETCD_ELECTION_TIMEOUT": "700"}
SHORT_LOG = {"ETCD_SNAPSHOT_COUNT": "40", "ETCD_SNAPSHOT_CATCHUP_ENTRIES": "10", "ETCD_SNAPSHOT_CATCHUP_BYTES": "1"}

PROFILES = {
    "soak": Profile("Libraries", (1, 3, 3, 3, 3, 5), FEATURES, dict.fromkeys([*FAULTS, *OPERATIONS], 1), faults_and_operations, 5,
                    fault_seconds=(1, 3, 6, 10)),
    "chaos": Profile(
        "Recorders", (3,), {"own-disk": 1},
        {"kill": 1, "kill+kill": 1, "kill+kill+kill": 1, "pause": 1, "partition": 1, "one_way_partition": 2, "bad_link": 1,
         "lossy_network": 1, "slow_links": 1, "full_disk": 1}, shuffled, 11,
        settings=tuple({"ETCD_SNAPSHOT_COUNT": count} for count in ("100", "1000", "10000"))),
    "five_members": Profile(
        "Recorders", (5,), {"upstream": 1},
        {"replace": 2, "replace_disk": 1, "add_and_remove_learner": 1, "switch_release": 2, "kill+kill": 1,
         "kill+kill+kill+kill+kill": 1, "partition_of_two": 1}, shuffled, 9,
        settings=(ANY_CHANGE | {"ETCD_SNAPSHOT_COUNT": "200", "ETCD_SNAPSHOT_CATCHUP_ENTRIES": "50"},),
        first_releases=("current",), upstream=RECENT, joining_release="current"),  # Upstream 3.6 refuses to join a cluster of 3.7.
    "walk": Profile(
        "OneWriter", (1, 3), {"upstream": 1},
        {"stop_one": 5, "start_one": 3, "restart_one": 4, "roll": 3, "restart_all": 3, "elect": 3, "burst": 5, "compact": 2,
         "replace": 4, "grow": 1, "shrink": 1, "move": 1, "restore_all": 2, "restore_one": 2, "force": 2, "take_image": 2, "revert": 3,
         "strip": 2, "inspect": 2, "toggle_auth": 3, "isolate": 2, "bad_link": 1, "one_way_partition": 1}, recovery_first, 20,
        settings=(FAST, *[FAST | SHORT_LOG] * 3), first_releases=("current", "upstream")),
}


class Plan(NamedTuple):
    name: str  # of the profile
    seed: int
    only: tuple  # If it is not empty, the planned steps are among these.
    size: int = 0
    features: frozenset = frozenset()
    steps: tuple = ()  # each is one operation, or concurrent faults

    @property
    def profile(self):
        return PROFILES[self.name]

    def generator(self, purpose):
        return random.Random(f"{self.seed}/{purpose}")

    def __str__(self):
        return f"{self.name} seed {self.seed}: {' '.join(sorted(self.features))}; {', '.join('+'.join(step) for step in self.steps)}"


def plan_of(name, seed, length=None, only=()):
    """With `only`, a plan has no steps if its features allow none of them."""
    plan = Plan(name, seed, tuple(only))
    profile, generator = plan.profile, plan.generator
    size = profile.sizes[int(generator("size").random() * len(profile.sizes))]
    features = {feature for feature, share in profile.features.items() if generator(feature).random() < share} | {f"size-{size}"}
    if "passwords" not in features:
        features -= {"jwt", "short-tokens"}
    if "upstream" in features:
        features -= {"replica"}  # which requires that all members run etcd.c
    length = profile.length if length is None else length
    allowed = {step: weight for step, weight in profile.steps.items() if not only or set(step.split("+")) <= set(only)}
    drawn = itertools.islice(profile.order(allowed, features, generator), 100 * length)
    steps = itertools.islice(filter(None, drawn), length)
    return plan._replace(size=size, features=frozenset(features), steps=tuple(steps))


def pairs(features, steps):
    """The features that meet each other, or a step, in one run."""
    return set(itertools.combinations(sorted(features), 2)) | set(itertools.product(features, itertools.chain(*steps)))


def possible_pairs(name):
    return set().union(*(pairs(plan.features, plan.steps) for plan in (plan_of(name, seed, 12) for seed in range(1000))))
