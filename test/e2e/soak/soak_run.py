"""Runs one seed: soak_run.py SEED STEPS CLIENT_PROGRAM alerts|no-alerts DIRECTORY. soak.py starts it in namespaces of its own.

It prints the timeline, and writes the logs, the histories and result.json to the directory."""
import json
import signal
import sys
import traceback
from pathlib import Path

import harness
import soak_faults
import soak_history
import soak_operations
from soak_alerts import Alerts
from soak_checks import check_backup, check_diagnosis_of_recovery, check_members, check_resources, check_tools, usage
from soak_clients import LIBRARY_ENV, Clients
from soak_journal import Abort, Journal
from soak_leaders import excused_renewals, other_leaders
from soak_plan import FAULTS, ROUTINE, plan_of
from soak_site import Site
from soak_tokens import received_snapshots


class Run:
    """A disaster recovery ends one history of the clients, and begins another."""

    def __init__(self, plan, program, directory, checks_alerts):
        self.plan, self.program, self.journal = plan, program, Journal()
        self.journal.facts |= plan.features
        self.site = Site(plan, self.journal, directory)
        self.clients = Clients(self.site, program)
        self.alerts = Alerts(self.site) if checks_alerts else None
        self.baseline = {}
        self.masked_periods = []
        self.steps_done = []

    def begin_history(self):
        self.site.ctl("del", "app/", "--prefix")
        self.clients.start()
        self.clients.wait_for_progress()

    def measure_baseline(self):
        self.clients.wait_for_progress()
        self.baseline = usage(self.site, self.clients)

    def end_history(self):
        self.journal.note("check progress and resources")
        self.clients.wait_for_progress()
        check_resources(self.site, self.clients, self.baseline)
        self.journal.note("check the tools and the backup")
        check_tools(self.site)
        if self.site.has("backup"):
            check_backup(self.site)
        self.check_history()

    def check_history(self, signum=None):
        self.journal.note("check the history")
        self.clients.stop(signum=signum)
        journal, clients = self.journal, self.clients.take_stopped()
        records = [record for client in clients for record in client.read()]
        for check, texts in (("once", soak_history.check_writes(records)), ("linearizable", soak_history.check_revisions(records)),
                             ("linearizable", soak_history.check_registers(records, self.program, LIBRARY_ENV)),
                             ("watch", soak_history.check_watches(records)), ("lock", soak_history.check_locks(records))):
            for text in texts:
                journal.report(check, text)
        excused = list(excused_renewals(records, list(other_leaders(journal.lifetimes))))
        for record in records:
            if record.op == "violation" and record in excused:
                journal.note(f"{record.who}: {record.value} under a leader of another release, at {journal.when(record.done)}")
            elif record.op == "violation":
                journal.report(record.key, f"{record.who}: {record.value}, at {journal.when(record.done)}")
            elif record.error.startswith(("DeadlineExceeded", "Unavailable")) and "-all-" in record.client and record.timeout > 1:
                if any(began < record.call and record.done < ended for began, ended in self.masked_periods):
                    journal.report("availability", f"{record.who}: {record.op} fails beside a healthy majority, at {journal.when(record.done)}")
        starts, snapshots = [life.began for life in journal.lifetimes], list(received_snapshots(journal.lifetimes))
        for record in soak_history.unexplained_errors(records, journal.facts, starts, snapshots):
            journal.report("error", f"{record.who}: {record.op}: {record.error}, at {journal.when(record.done)}")
        journal.note(f"{sum(record.timeout > 0 for record in records)} calls, {sum(bool(record.error) for record in records)} errors")

    def follow_plan(self):
        self.site.start()
        if self.alerts:
            self.alerts.start()
        check_members(self.site)
        self.begin_history()
        self.measure_baseline()
        if self.alerts:
            self.alerts.follow_membership()
        for number, step in enumerate(self.plan.steps):
            step = soak_faults.applicable(self.site, step)
            self.journal.note(f"step {number + 1}: {' and '.join(step)}")
            self.journal.facts.update(step)
            choose = self.plan.generator(f"step/{number}")
            if step[0] not in FAULTS:
                getattr(soak_operations, step[0])(self, self.site, choose)
            elif period := soak_faults.inject(self.site, step, choose, self.alerts):
                self.masked_periods.append(period)
            check_members(self.site)
            self.clients.wait_for_progress()
            check_diagnosis_of_recovery(self.site)
            if self.alerts:
                self.alerts.check_quiet(is_routine=step[0] in ROUTINE)
            self.steps_done.append(step)
        self.end_history()
        if self.alerts and self.site.has("backup") and self.plan.generator("dead backup").random() < 0.5:
            self.alerts.check_dead_backup()
        check_members(self.site)


def main(seed, steps, program, mode, directory):
    run = Run(plan_of(int(seed), int(steps)), program, directory, checks_alerts=mode == "alerts")
    try:
        run.follow_plan()
    except harness.Skip:
        raise
    except Exception as failure:  # pylint: disable=broad-except
        run.journal.note("the seed cannot continue")
        run.journal.report(*failure.args if isinstance(failure, Abort) else ("exception", traceback.format_exc()))
        run.check_history(signal.SIGKILL)
    run.site.close()
    return {"findings": run.journal.findings, "facts": sorted(run.journal.facts), "steps": run.steps_done}


if __name__ == "__main__":
    try:
        result = main(*sys.argv[1:])
    except harness.Skip as why:
        result = {"skip": str(why)}
    Path(sys.argv[-1], "result.json").write_text(json.dumps(result))
