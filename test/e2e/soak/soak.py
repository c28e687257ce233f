"""Runs seeds of a profile on real clusters, and lists the pairs of features that have not met yet. See test/e2e/soak/README.md."""
import argparse
import collections
import concurrent.futures
import itertools
import json
import os
import random
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from harness import ROOT, Skip, Unsupported, scratch
from soak_clients import build_client
from soak_expected import known_fault
from soak_member import program
from soak_plan import PROFILES, Plan, meets, pairs, plan_of, possible_pairs

OUTPUT = Path(ROOT, "build/soak")
# No process of a seed outlives its PID namespace.
ISOLATED = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
SECONDS_PER_STEP = 150


def logs_of(plan):
    return OUTPUT / f"{plan.name}-{plan.seed}-{os.getpid()}"


class Outcome(NamedTuple):
    plan: Plan
    steps_done: list
    failures: list
    known: set
    seconds: float

    def __str__(self):
        lines = [f"{'FAILED' if self.failures else 'passed'} in {self.seconds:.0f} s, {self.plan}"]
        lines += [f"  known fault: {name}" for name in sorted(self.known)]
        if len(self.steps_done) < len(self.plan.steps):
            lines.append(f"  it completed only {len(self.steps_done)} of {len(self.plan.steps)} steps")
        if self.failures:
            directory = logs_of(self.plan)
            alike = collections.defaultdict(list)
            for text in self.failures:
                alike[re.sub(r"[\da-f]*\d[\da-f]*", "", text)].append(text)
            lines += [f"  {line}" for line in (directory / "timeline").read_text().splitlines()]
            lines += [f"  finding: {texts[0]}" + (f" (and {len(texts) - 1} like it)" if texts[1:] else "") for texts in alike.values()]
            only = f" ONLY='{' '.join(self.plan.only)}'" if self.plan.only else ""
            lines.append(f"  logs: {directory}; to repeat: make soak P={self.plan.name} SEED={self.plan.seed} STEPS={len(self.plan.steps)}{only}")
        return "\n".join(lines)


def prepare(profile, features):
    """Builds what the seeds need, because they have no network. Returns the client program, if the profile has one."""
    if (probe := subprocess.run([*ISOLATED, "true"], capture_output=True, text=True, check=False)).returncode != 0:
        raise Unsupported(probe.stderr)
    if "upstream" in features:
        program("upstream", profile.upstream)
    if "previous" in features:
        os.environ["ETCDC_PREVIOUS"] = os.path.dirname(program("previous"))
    return build_client(scratch("client")) if profile.workload == "Libraries" else ""


def run_seed(plan, client, keeps_logs=False, checks_alerts=True):
    directory, temporary, began = logs_of(plan), scratch("seed"), time.monotonic()
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    arguments = json.dumps([plan.name, plan.seed, len(plan.steps), plan.only])
    command = [*ISOLATED, sys.executable, Path(__file__).with_name("soak_run.py"), arguments, client,
               "alerts" if checks_alerts else "no-alerts", directory]
    with open(directory / "timeline", "wb") as timeline:
        try:
            status = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=timeline, stderr=timeline, check=False,
                                    env=dict(os.environ, TMPDIR=temporary), timeout=SECONDS_PER_STEP * (len(plan.steps) + 1)).returncode
        except subprocess.TimeoutExpired:
            status = "a timeout"
    shutil.rmtree(temporary, ignore_errors=True)
    path = directory / "result.json"
    result = json.loads(path.read_text()) if path.exists() else {"findings": [], "facts": [], "steps": []}
    if "skip" in result:
        raise Skip(result["skip"])
    verdicts = [(known_fault(finding, result["facts"]), ": ".join(finding)) for finding in result["findings"]]
    failures = [text for name, text in verdicts if not name] + [f"the run ended with {status}; see its timeline"] * (status != 0)
    if not failures and not keeps_logs:
        shutil.rmtree(directory)
    plan = plan._replace(steps=(*map(tuple, result["steps"]), *plan.steps[len(result["steps"]):]))  # A run replaces impossible steps.
    return Outcome(plan, result["steps"], failures, {name for name, _ in verdicts if name}, time.monotonic() - began)


def describe_unmet(name, met):
    possible = possible_pairs(name) | met
    unmet = sorted(possible - met)
    lines = [f"{len(met)} of {len(possible)} pairs have met" + ("; these have not:" if unmet else "")]
    lines += [f"  {one}: {' '.join(other for _, other in group)}" for one, group in itertools.groupby(unmet, lambda pair: pair[0])]
    return "\n".join(lines)


def duration(text):
    number, unit = re.fullmatch(r"(.*?)([smh]?)", text).groups()
    return float("inf" if text == "forever" else number) * {"m": 60, "h": 3600}.get(unit, 1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", nargs="*", type=int, help="run these and keep their logs, instead of new ones")
    parser.add_argument("--profile", choices=PROFILES, default="soak")
    parser.add_argument("--time", type=duration, default="5m", help="start new seeds for so long: 90, 20m, 8h or forever")
    parser.add_argument("--steps", type=int, help="faults and operations per seed")
    parser.add_argument("--jobs", type=int, default=2, help="concurrent seeds")
    parser.add_argument("--with", dest="conditions", default="", help="choose new seeds by features and steps: 'jwt restore -upstream'")
    parser.add_argument("--only", default="", help="leave out all other steps: 'kill pause'")
    options = parser.parse_args()
    profile, conditions, only = PROFILES[options.profile], options.conditions.split(), options.only.split()
    names = profile.names()
    if unknown := {word.removeprefix("-") for word in conditions} - names:
        parser.error(f"no feature or step is named {min(unknown)}; there are: {' '.join(sorted(names))}")
    if unknown := set(only) - profile.step_names():
        parser.error(f"no step is named {min(unknown)}; there are: {' '.join(sorted(profile.step_names()))}")
    os.environ["ETCDC_LONG"] = "1"  # allows building the previous release
    client = prepare(profile, set().union(*(plan_of(options.profile, seed).features for seed in options.seeds)) or
                     {name for name in names if f"-{name}" not in conditions})
    seeds = iter(options.seeds or itertools.count(random.SystemRandom().randrange(10**8)))
    end = time.monotonic() + (float("inf") if options.seeds else options.time)
    ledger, outcomes = OUTPUT / f"{options.profile}.jsonl", []

    def work(_):
        while time.monotonic() < end and (seed := next(seeds, None)) is not None:
            plan = plan_of(options.profile, seed, options.steps, only)
            if (plan.steps or not only) and meets(conditions, plan.features.union(*plan.steps)):
                outcomes.append(outcome := run_seed(plan, client, keeps_logs=bool(options.seeds)))
                print(outcome, flush=True)
                with open(ledger, "a", encoding="ascii") as file:
                    file.write(json.dumps([sorted(plan.features), outcome.steps_done]) + "\n")
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        try:
            list(pool.map(work, range(options.jobs)))
        finally:
            end = 0
    if not outcomes:
        sys.exit("no seed has run")
    if not options.seeds:
        runs = map(json.loads, ledger.read_text().splitlines())
        print(describe_unmet(options.profile, set().union(*(pairs(features, steps) for features, steps in runs if steps))))
    for name, count in collections.Counter(name for outcome in outcomes for name in outcome.known).most_common():
        print(f"known fault in {count} seeds: {name}")
    failed = sum(bool(outcome.failures) for outcome in outcomes)
    print(f"{len(outcomes) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Skip as why:
        sys.exit(f"cannot run the soak: {why}")
