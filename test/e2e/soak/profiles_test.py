"""The profiles of soak_plan.py besides "soak": a sample of each, and with ETCDC_LONG=1 many new seeds."""
from concurrent.futures import ThreadPoolExecutor

from harness import IS_LONG, equal, long_tier, pick_seed, run, test
from soak import prepare, run_seed
from soak_plan import PROFILES, plan_of


def passes(name, count, steps=None, jobs=1):
    client = prepare(PROFILES[name], PROFILES[name].features)
    plans, failed = [plan_of(name, pick_seed() + number, steps) for number in range(count)], []
    with ThreadPoolExecutor(jobs) as pool:
        for outcome in pool.map(lambda plan: run_seed(plan, client), plans):
            print("# " + str(outcome).replace("\n", "\n# "), flush=True)
            failed += [outcome.plan.seed] * bool(outcome.failures)
    equal(failed, [], "the seeds that failed")


@test
def chaos_leaves_one_store_to_the_clients():
    passes("chaos", 12 if IS_LONG else 1)


@test
def five_members_that_change_are_one_store_to_their_clients():
    passes("five_members", 1, steps=135 if IS_LONG else None)


@test
def a_walk_of_operator_steps_loses_no_write_and_gets_no_member_accused():
    passes("walk", 40 if IS_LONG else 2, jobs=4)


run(long_tier)  # CI covers the subject with the soak test, sim, releases and pasts.
