"""The simulator (sim/world.h): seeds go well, say the same twice, and planted bugs are found.

The short form uses build/asan, and the long form the faster build/sim (`make sim-build`). SIM_FIRST_SEED selects other seeds.
tools/planted-seeds runs the recorded case of each planted bug.
"""
import os
import subprocess

from harness import LONG_ONLY, Skip, built, contains, equal, run, test
from datadir import long_form

TOOL = "tools/sim"
BUILD = "build/sim" if long_form() else "build/asan"
PROGRAM = os.environ.get("SIM_PROGRAM", f"{BUILD}/sim/sim")
WEEK = "build/sim/test/week_test"
SEEDS = int(os.environ.get("SIM_SEEDS", 5000 if long_form() else 14))
FIRST_SEED = os.environ.get("SIM_FIRST_SEED", "1")
# The seeded simulations sim/NAME_test.c, whose default seeds are among the unit tests: their test, and its seeds in the long form.
SIMULATIONS = {"bootstrap": ("there_is_one_cluster", 5000), "corruption": ("a_flipped_bit", 5000),
               "identity": ("reused_names", 5000), "operator": ("no_automatic_action", 5000),
               "replay": ("a_replay_with_any_other_flags", 500), "write_order": ("an_abandoned_write", 500),
               "recovery": ("a_recovered_cluster", 5000), "times": ("a_member_gives_the_revision", 500)}
BUG_SEEDS = 2000


def require_long_form() -> None:
    if not long_form():
        raise Skip(LONG_ONLY)


def simulate(*arguments: str) -> tuple[int, str]:
    built(PROGRAM)
    done = subprocess.run([TOOL, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace", check=False, env=dict(os.environ, SIM_PROGRAM=PROGRAM))
    return done.returncode, done.stdout


@test
def all_seeds_go_well() -> None:
    status, text = simulate("--seed", FIRST_SEED, "--count", str(SEEDS))
    equal(status, 0, text)
    contains(text, f"{SEEDS} seeds went well, 0 wrong")


@test
def seeds_with_priorities_and_a_replica_go_well() -> None:
    count = 5000 if long_form() else 5
    status, text = simulate("--placement", "--seed", FIRST_SEED, "--count", str(count))
    equal(status, 0, text)
    contains(text, f"{count} seeds went well, 0 wrong")


@test
def a_seed_does_the_same_twice() -> None:
    status, text = simulate("--twice", "20" if long_form() else "2")
    equal(status, 0, text)


@test
def a_week_needs_no_operator() -> None:
    """sim/week_test.c, which is too slow for a build with sanitizers."""
    require_long_form()
    done = subprocess.run([built(WEEK)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    equal(done.returncode, 0, done.stdout)


def check_simulation(name: str, seeds: int, first: str = FIRST_SEED) -> None:
    done = subprocess.run([built(f"{BUILD}/test/{name}_test"), SIMULATIONS[name][0]], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False, env=dict(os.environ, SEED=first, SEEDS=str(seeds)))
    equal(done.returncode, 0, done.stdout)
    contains(done.stdout, "ok 1 ")


@test
def bootstraps_go_well() -> None:
    """The unit test has the first 40 seeds."""
    check_simulation("bootstrap", 8, first="41")


@test
def the_proposal_queue_bounds_its_spare_nodes() -> None:
    """The unit tests run under ASan, where the queue keeps none."""
    require_long_form()
    done = subprocess.run([built("build/sim/test/queue_order_test"), "a_drained_backlog"], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False)
    equal(done.returncode, 0, done.stdout)
    contains(done.stdout, "ok 1 - queue_order: a_drained_backlog")


@test
def operator_mistakes_go_well_with_many_seeds() -> None:
    require_long_form()
    for name, (_, seeds) in SIMULATIONS.items():
        check_simulation(name, seeds)


@test
def planted_bugs_are_found_without_choosing_the_faults() -> None:
    """A recorded case may be scripted. Ordinary seeds must reach the same bugs, or they would miss real ones."""
    require_long_form()
    with open("sim/planted-seeds.txt", encoding="utf-8") as records:
        rows = [line.split() for line in records if not line.startswith("#")]
    bugs = [bug for bug, simulation, *_ in rows
            if not bug.startswith("raft:") and simulation.partition("=")[0] in ("world", "healthy", "faults", "raft")]
    equal([bug for bug in bugs if simulate("--bug", bug, "--count", str(BUG_SEEDS))[0] != 0], [], "bugs that were not found")


run()
