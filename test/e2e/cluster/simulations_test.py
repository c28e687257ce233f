"""The simulations of operator mistakes (sim/*_test.c) with many new seeds, and a simulated week. The unit tests have their first seeds.

Only with ETCDC_LONG=1, after `make sim-build`.
"""
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

from harness import IS_LONG, LONG_ONLY, Skip, built, equal, pick_seed, run, test

# The test of each simulation, and as many seeds as it runs in a few minutes.
SIMULATIONS = {"bootstrap": ("there_is_one_cluster", 1000), "corruption": ("a_flipped_bit", 1000),
               "identity": ("reused_names", 500), "operator": ("no_automatic_action", 500),
               "replay": ("a_replay_with_any_other_flags", 100), "write_order": ("an_abandoned_write", 500),
               "recovery": ("a_recovered_cluster", 500), "times": ("a_member_gives_the_revision", 200)}


def failure(name: str, part: str = "", seeds: int = 0, **env: str) -> str:
    """Returns the program's output, or "" if it passes."""
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    env |= {"SEED": str(pick_seed()), "SEEDS": str(seeds)} if seeds else {}
    done = subprocess.run([built(f"build/sim/test/{name}_test"), part], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace", check=False, env=os.environ | env)
    return "" if done.returncode == 0 and "ok 1 " in done.stdout else f"{name}: {done.stdout[-3000:]}\n"


@test
def a_week_needs_no_operator() -> None:
    equal(failure("week"), "")


@test
def the_proposal_queue_bounds_its_spare_nodes() -> None:
    """The unit tests run under ASan, where the queue keeps none."""
    equal(failure("queue_order", "a_drained_backlog"), "")


@test
def every_past_of_three_steps_is_safe() -> None:
    equal(failure("pasts", "every_slip", DEPTH="3"), "")


@test
def operator_mistakes_go_well_with_many_seeds() -> None:
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        failures = "".join(pool.map(lambda name: failure(name, *SIMULATIONS[name]), SIMULATIONS))
    assert not failures, failures


run()
