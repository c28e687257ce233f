"""The simulator (sim/world.h): seeds go well, say the same twice, and planted bugs are found.

Needs its own build (`make sim-build`, build/sim); says so where there is none.
"""
import os
import re
import subprocess

from harness import built, contains, equal, run, test
from datadir import long_form

TOOL = "tools/sim"
PROGRAM = os.environ.get("SIM_PROGRAM", "build/sim/sim/sim")
WEEK = "build/sim/test/week_test"
SEEDS = 5000 if long_form() else 300
# Found within a few seeds each; the long form looks for all of them.
QUICK_BUGS = ["skip_sync", "replay_twice", "followers_check_less", "compact_one_less",
              "unbounded_inflight", "unbounded_log", "hold_not_shared", "replica_reads_stale"]
# These are looked for in seeds that all have priorities and a replica.
PLACEMENT_BUGS = ["priority_no_backoff", "priority_ignores_links", "hold_not_shared", "replica_reads_stale", "replica_promoted"]
# The seeded simulations sim/NAME_test.c find these planted bugs, and report each with this text.
SIMULATION_BUGS = {
    "bootstrap": {"silence_is_empty": "different clusters", "plan_unconfirmed": "different clusters",
                  "rollback_ignored": "does not become whole"},
    "corruption": {"rewrite_unverified": "a wrong", "read_trusts_check": "a client got a wrong value",
                   "snapshot_unverified": "corrupt"},
    "identity": {"replace_unproven": "has lost its voter", "replace_heard": "has lost its voter",
                 "join_taken_name": "has added itself", "join_ignores_list": "the other cluster",
                 "join_ignores_token": "the other cluster"},
    "operator": {"silence_agrees": "was replaced on the word of", "digest_decides": "although all data is equal",
                 "dispute_hidden": "all of them report health", "replaced_not_kept": "has destroyed keys",
                 "fenced_never_leads": "elect no usable leader", "fork_serves": "from another history",
                 "any_leader_is_right": "has exited as diverged"},
    "replay": {"learner_limit_local": "members at entry", "replay_ignores_database": "members at entry",
               "checkpoint_not_stored": "leases at entry", "checkpoint_reset_not_stored": "leases at entry",
               "checkpoint_overtaken": "too early"},
    "write_order": {"stale_served_late": "was applied after write", "forward_unstamped": "was applied after write"},
}
BUG_SEEDS = 2000


def simulate(*arguments: str) -> tuple[int, str]:
    built(PROGRAM)
    done = subprocess.run([TOOL, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace", check=False)
    return done.returncode, done.stdout


def planted() -> list[str]:
    with open("src/base/planted.h", encoding="utf-8") as header:
        return re.findall(r"^ +X\((\w+), \"", header.read(), re.M)


@test
def all_seeds_go_well() -> None:
    status, text = simulate("--count", str(SEEDS))
    equal(status, 0, text)
    contains(text, f"{SEEDS} seeds went well, 0 wrong")


@test
def seeds_with_priorities_and_a_replica_go_well() -> None:
    count = 5000 if long_form() else 50
    status, text = simulate("--placement", "--count", str(count))
    equal(status, 0, text)
    contains(text, f"{count} seeds went well, 0 wrong")


@test
def a_seed_does_the_same_twice() -> None:
    status, text = simulate("--twice", "20" if long_form() else "8")
    equal(status, 0, text)


@test
def a_day_needs_no_hand_the_long_form_a_week() -> None:
    """sim/week_test.c."""
    done = subprocess.run([built(WEEK)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    equal(done.returncode, 0, done.stdout)


@test
def planted_bugs_are_found() -> None:
    missed = []
    elsewhere = {bug for bugs in SIMULATION_BUGS.values() for bug in bugs}
    for bug in [bug for bug in planted() if bug not in elsewhere] if long_form() else QUICK_BUGS:
        status, text = simulate("--bug", bug, "--count", str(BUG_SEEDS), *(["--placement"] if bug in PLACEMENT_BUGS else []))
        print(f"# {text.strip()}", flush=True)
        if status != 0:
            missed.append(bug)
    equal(missed, [], "planted bugs that were not found")


def check_simulation(name: str, test_name: str, seeds: int, quick_bugs: list[str]) -> None:
    """Runs `seeds` seeds of one test of sim/NAME_test.c, whose default seeds are among the unit tests, and plants bugs."""
    def output(**variables: str) -> str:
        done = subprocess.run([built(f"build/sim/test/{name}_test"), test_name], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, check=False, env=dict(os.environ, **variables))
        equal(done.returncode, 0, done.stdout)
        return done.stdout

    if seeds > 0:
        contains(output(SEEDS=str(seeds)), "ok 1 ")
    for bug in SIMULATION_BUGS[name] if long_form() else quick_bugs:
        contains(output(SIM_BUG=bug, SEEDS=str(BUG_SEEDS)), SIMULATION_BUGS[name][bug])


@test
def bootstraps_go_well_and_their_planted_bugs_are_found() -> None:
    check_simulation("bootstrap", "there_is_one_cluster", 5000 if long_form() else 100, ["silence_is_empty"])


@test
def flipped_bits_do_not_spread_and_their_planted_bugs_are_found() -> None:
    check_simulation("corruption", "a_flipped_bit", 5000 if long_form() else 0, list(SIMULATION_BUGS["corruption"]))


@test
def reused_addresses_go_well_and_their_planted_bugs_are_found() -> None:
    check_simulation("identity", "reused_names", 5000 if long_form() else 0, ["replace_heard", "join_ignores_list"])


@test
def restores_and_disk_images_go_well_and_their_planted_bugs_are_found() -> None:
    check_simulation("operator", "no_automatic_action", 5000 if long_form() else 0, ["replaced_not_kept", "fork_serves"])


@test
def replays_give_the_same_state_and_their_planted_bugs_are_found() -> None:
    check_simulation("replay", "a_replay_with_any_other_flags", 500 if long_form() else 0,
                     ["learner_limit_local", "replay_ignores_database", "checkpoint_reset_not_stored"])


@test
def writes_keep_their_order_and_their_planted_bugs_are_found() -> None:
    check_simulation("write_order", "an_abandoned_write", 500 if long_form() else 0, list(SIMULATION_BUGS["write_order"]))


run()
