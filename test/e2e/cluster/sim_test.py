"""The simulator (sim/world.h): seeds go well, say the same twice, and planted bugs are found.

The short form uses build/asan, and the long form the faster build/sim (`make sim-build`). SIM_FIRST_SEED selects other seeds.
tools/planted-seeds runs the recorded case of each planted bug.
"""
import os
import subprocess

from harness import LONG_ONLY, Skip, built, contains, equal, pick_seed, quick_tier, run, test
from datadir import long_form

TOOL = "tools/sim"
BUILD = "build/sim" if long_form() else "build/asan"
PROGRAM = os.environ.get("SIM_PROGRAM", f"{BUILD}/sim/sim")
SEEDS = int(os.environ.get("SIM_SEEDS", 1000 if long_form() else 14))
FIRST_SEED = os.environ.get("SIM_FIRST_SEED") or str(pick_seed())
BUG_SEEDS = 1000


def require_long_form() -> None:
    if not long_form():
        raise Skip(LONG_ONLY)


def simulate(*arguments: str, **env: str) -> tuple[int, str]:
    built(PROGRAM)
    done = subprocess.run([TOOL, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace", check=False, env=dict(os.environ, SIM_PROGRAM=PROGRAM, **env))
    return done.returncode, done.stdout


@test
@quick_tier
def all_seeds_go_well() -> None:
    status, text = simulate("--seed", FIRST_SEED, "--count", str(SEEDS))
    equal(status, 0, text)
    contains(text, f"{SEEDS} seeds went well, 0 wrong")


@test
def seeds_with_priorities_and_a_replica_go_well() -> None:
    count = 500 if long_form() else 5
    status, text = simulate("--placement", "--seed", FIRST_SEED, "--count", str(count))
    equal(status, 0, text)
    contains(text, f"{count} seeds went well, 0 wrong")


@test
def a_seed_does_the_same_twice() -> None:
    status, text = simulate("--twice", "20" if long_form() else "2")
    equal(status, 0, text)


@test
def bootstraps_go_well() -> None:
    """The unit test has the first 40 seeds."""
    done = subprocess.run([built(f"{BUILD}/test/bootstrap_test"), "there_is_one_cluster"], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, check=False, env=dict(os.environ, SEED="41", SEEDS="8"))
    equal(done.returncode, 0, done.stdout)
    contains(done.stdout, "ok 1 ")


@test
def the_faults_that_aim_at_a_planted_bug_find_it() -> None:
    """A recorded case may be scripted. Random seeds must reach the same bug, or that fault has lost its effect."""
    require_long_form()
    with open("sim/planted-seeds.txt", encoding="utf-8") as records:
        rows = [line.split() for line in records if not line.startswith("#")]
    aims = {bug: simulation.removeprefix("faults=") for bug, simulation, *_ in rows if simulation.startswith("faults=")}
    assert aims
    equal([bug for bug, faults in aims.items() if simulate("--bug", bug, "--count", str(BUG_SEEDS), SIM_FAULTS=faults)[0] != 0], [],
          "bugs that were not found")


run()
