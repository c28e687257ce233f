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
BOOTSTRAP = "build/sim/test/bootstrap_test"
IDENTITY = "build/sim/test/identity_test"
SEEDS = 5000 if long_form() else 300
# Found within a few seeds each; the long form looks for all of them.
QUICK_BUGS = ["skip_sync", "replay_twice", "followers_check_less", "compact_one_less",
              "unbounded_inflight", "unbounded_log", "hold_not_shared", "replica_reads_stale"]
# These are looked for in seeds that all have priorities and a replica.
PLACEMENT_BUGS = ["priority_no_backoff", "priority_ignores_links", "hold_not_shared", "replica_reads_stale", "replica_promoted"]
# sim/bootstrap_test.c finds these, and reports each with this text.
BOOTSTRAP_BUGS = {"silence_is_empty": "different clusters", "plan_unconfirmed": "different clusters",
                  "rollback_ignored": "does not become whole"}
# The same for sim/identity_test.c, which needs only its default seeds.
IDENTITY_BUGS = {"replace_unproven": "has lost its voter", "replace_heard": "has lost its voter",
                 "join_taken_name": "has added itself", "join_ignores_list": "the other cluster",
                 "join_ignores_token": "the other cluster"}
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
    for bug in [bug for bug in planted() if bug not in BOOTSTRAP_BUGS | IDENTITY_BUGS] if long_form() else QUICK_BUGS:
        status, text = simulate("--bug", bug, "--count", str(BUG_SEEDS), *(["--placement"] if bug in PLACEMENT_BUGS else []))
        print(f"# {text.strip()}", flush=True)
        if status != 0:
            missed.append(bug)
    equal(missed, [], "planted bugs that were not found")


def bootstrap(**variables: str) -> str:
    done = subprocess.run([built(BOOTSTRAP)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
                          env=dict(os.environ, **variables))
    equal(done.returncode, 0, done.stdout)
    return done.stdout


@test
def bootstraps_go_well_and_their_planted_bugs_are_found() -> None:
    bootstrap(SEEDS="5000" if long_form() else "100")
    for bug in BOOTSTRAP_BUGS if long_form() else ["silence_is_empty"]:
        contains(bootstrap(SIM_BUG=bug, SEEDS=str(BUG_SEEDS)), BOOTSTRAP_BUGS[bug])


def identity(**variables: str) -> str:
    done = subprocess.run([built(IDENTITY), "reused_names"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          check=False, env=dict(os.environ, **variables))
    equal(done.returncode, 0, done.stdout)
    return done.stdout


@test
def reused_addresses_go_well_and_their_planted_bugs_are_found() -> None:
    if long_form():
        identity(SEEDS="5000")
    for bug in IDENTITY_BUGS if long_form() else ["replace_heard", "join_ignores_list"]:
        contains(identity(SIM_BUG=bug), IDENTITY_BUGS[bug])


run()
