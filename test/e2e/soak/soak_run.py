"""Runs one seed: soak_run.py PLAN CLIENT_PROGRAM alerts|no-alerts DIRECTORY. soak.py starts it in namespaces of its own.

PLAN has the arguments of plan_of() as JSON. The program prints the timeline, and writes the logs, the histories and result.json
to the directory."""
import json
import sys
import traceback
from pathlib import Path

import harness
import soak_faults
import soak_operations
import soak_walk
import soak_workloads
from soak_journal import Abort, Journal
from soak_plan import plan_of, weighted_step
from soak_site import Site


def operation_of(name):
    """Returns None for a fault."""
    return getattr(soak_operations, name, None) or getattr(soak_walk, name, None)


def follow_plan(run, site, plan):
    run.begin()
    for number, step in enumerate(plan.steps):
        choose = plan.generator(f"step/{number}")
        while not soak_walk.is_possible(run, step[0]):
            step = weighted_step(plan.profile.steps, choose)
        step = soak_faults.applicable(site, step)
        site.note(f"step {number + 1}: {' and '.join(step)}")
        site.journal.facts.update(step)
        if operation := operation_of(step[0]):
            operation(run, site, choose)
        elif period := soak_faults.inject(site, step, choose, run.alerts):
            run.masked_periods.append(period)
        run.check_step(step)
        run.steps_done.append(step)
    run.end()


def main(arguments, program, mode, directory):
    plan, journal = plan_of(*json.loads(arguments)), Journal()
    journal.facts |= plan.features
    site = Site(plan, journal, directory)
    run = getattr(soak_workloads, plan.profile.workload)(site, program, checks_alerts=mode == "alerts")
    try:
        follow_plan(run, site, plan)
    except harness.Skip:
        raise
    except Exception as failure:  # pylint: disable=broad-except
        journal.note("the seed cannot continue")
        journal.report(*failure.args if isinstance(failure, Abort) else ("exception", traceback.format_exc()))
        run.abort()
    site.close()
    return {"findings": journal.findings, "facts": sorted(journal.facts), "steps": run.steps_done}


if __name__ == "__main__":
    try:
        result = main(*sys.argv[1:])
    except harness.Skip as why:
        result = {"skip": str(why)}
    Path(sys.argv[-1], "result.json").write_text(json.dumps(result))
    harness.finish(0)
