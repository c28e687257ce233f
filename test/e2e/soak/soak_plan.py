"""What a seed chooses: a configuration, and a list of faults and operations.

Each choice has a generator of its own, so a new feature or step changes little in the plan of an existing seed."""
import itertools
import random
from typing import NamedTuple

SHORT_TOKEN_SECONDS = 3
STEPS_PER_SEED = 5

# The share of the seeds that have each feature.
FEATURES = {
    "tls": 0.5, "passwords": 0.6, "jwt": 0.4, "short-tokens": 0.5, "wal-dir": 0.4, "join": 0.4, "io-threads": 0.5,
    "priorities": 0.3, "replica": 0.3, "limits": 0.25, "quotas": 0.3, "compaction": 0.4, "proxy": 0.35, "gateway": 0.2,
    "backup": 0.5, "upstream": 0.2, "previous": 0.15, "cloud-disk": 0.5, "frequent-snapshots": 0.5, "strict-sandbox": 0.3,
    "audit-log": 0.2,
}

# The conditions of each step: a feature, or with "-" its absence. A step is the function of its name in soak_faults.py or
# soak_operations.py.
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
NAMES = {*FEATURES, *FAULTS, *OPERATIONS, "size-1", "size-3", "size-5"}


class Plan(NamedTuple):
    seed: int
    size: int
    features: frozenset
    steps: tuple  # each is one operation, or one or two concurrent faults

    def generator(self, purpose):
        return random.Random(f"{self.seed}/{purpose}")

    def __str__(self):
        return f"seed {self.seed}: {' '.join(sorted(self.features))}; {', '.join('+'.join(step) for step in self.steps)}"


def meets(conditions, facts):
    return all(word[1:] not in facts if word[0] == "-" else any(name in facts for name in word.split("|")) for word in conditions)


def plan_of(seed, length=STEPS_PER_SEED):
    def draw(purpose):
        return random.Random(f"{seed}/{purpose}").random()

    size = (1, 3, 3, 3, 3, 5)[int(draw("size") * 6)]
    features = {name for name, share in FEATURES.items() if draw(name) < share} | {f"size-{size}"}
    if "passwords" not in features:
        features -= {"jwt", "short-tokens"}
    if "upstream" in features:
        features -= {"replica"}  # which requires that all members run etcd.c
    facts = features | ({"mixed"} if features & {"upstream", "previous"} else set())
    steps = []
    for number in range(length):
        table, count = (OPERATIONS, 1) if draw(f"kind/{number}") < 0.5 else (FAULTS, 1 + (draw(f"two/{number}") < 0.3))
        ranked = sorted((draw(f"{name}/{number}"), name) for name, conditions in table.items() if meets(conditions, facts))
        steps.append(tuple(name for _, name in ranked[:count]))
        if steps[-1] == ("expand",):
            facts.remove("size-1")
    return Plan(seed, size, frozenset(features), tuple(steps))


def pairs(features, steps):
    """The features that meet each other, or a step, in one run."""
    return set(itertools.combinations(sorted(features), 2)) | set(itertools.product(features, itertools.chain(*steps)))


def possible_pairs():
    return set().union(*(pairs(plan.features, plan.steps) for plan in (plan_of(seed, 12) for seed in range(1000))))
