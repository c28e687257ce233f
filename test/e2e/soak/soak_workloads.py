"""The clients of each profile, and the checks of what they have seen.

The driver calls begin() once the members serve, check_step() after each step, and then end(), or abort() after a failure."""
import contextlib
import signal
from pathlib import Path

import soak_history
import soak_walk
from acked import Load, header_revision, new_keys
from cluster import Cluster, must
from pbtiny import delete_request, put_request, range_request
from recorder import END, KEYS, PREFIX, Prober, Recorder, Watcher, judge
from soak_alerts import Alerts
from soak_checks import check_backup, check_diagnosis_of_recovery, check_members, check_resources, check_tools, usage
from soak_clients import LIBRARY_ENV, Clients
from soak_journal import PATIENCE_SECONDS, eventually
from soak_leaders import excused_renewals, other_leaders
from soak_plan import ROUTINE
from soak_site import ROOT_USER, static_data
from soak_tokens import received_snapshots

RECORDING_WRITERS = 8
STEPS_PER_HISTORY = 12  # bounds the memory and the time of the check


class Workload:
    def __init__(self, site, program, checks_alerts):
        self.site, self.plan, self.journal, self.program = site, site.plan, site.journal, program
        self.checks_alerts, self.alerts = checks_alerts, None
        self.masked_periods = []  # in which clients with all endpoints must not notice a fault
        self.image = None  # see soak_walk.take_image()
        self.steps_done = []

    def start_cluster(self):
        """Returns the members as a Cluster, which follows the membership and also checks the logs of former members."""
        self.site.start()
        cluster = Cluster(members=self.site.members)
        cluster.outsiders = self.site.machines
        return cluster


class Libraries(Workload):
    """The workloads of test/go/soak, on clientv3 and libetcdclient. A disaster recovery ends one history, and begins another."""

    def begin(self):
        self.clients = Clients(self.site, self.program)
        self.alerts = Alerts(self.site) if self.checks_alerts else None
        self.site.start(static_data())
        if self.alerts:
            self.alerts.start()
        check_members(self.site)
        self.begin_history()
        self.measure_baseline()
        if self.alerts:
            self.alerts.follow_membership()

    def check_step(self, step):
        check_members(self.site)
        self.clients.wait_for_progress()
        check_diagnosis_of_recovery(self.site)
        if self.alerts:
            self.alerts.check_quiet(is_routine=step[0] in ROUTINE)

    def end(self):
        self.end_history()
        if self.alerts and self.site.has("backup") and self.plan.generator("dead backup").random() < 0.5:
            self.alerts.check_dead_backup()
        check_members(self.site)

    def abort(self):
        self.check_history(signal.SIGKILL)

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


class Recorders(Workload):
    """The clients of recorder.py, which make every write. So history.py can check each response and event at its revision."""
    recorders, probers = (), {}

    def begin(self):
        self.cluster = self.start_cluster()
        self.begin_history()

    def check_step(self, step):
        self.settle()
        if len(self.steps_done) % STEPS_PER_HISTORY == STEPS_PER_HISTORY - 1:
            self.end_history()
            self.begin_history()

    def end(self):
        self.end_history()
        soak_walk.halt(self.site, self.site.members)

    def abort(self):
        operations = (operation for source in (*self.recorders, *self.probers.values()) for operation in list(source.operations))
        Path(self.site.logs, "operations").write_text("".join(f"{operation}\n" for operation in operations), encoding="utf-8")

    def begin_history(self):
        members, seed = self.site.members, self.plan.seed + len(self.steps_done)
        self.empty_at = header_revision(must(members, "KV/DeleteRange", delete_request(b"\0", b"\0")))
        for member in members:
            must([member], "KV/Range", range_request(PREFIX))  # A serializable read must not see the previous history.
        self.readers = [Recorder([member], RECORDING_WRITERS + number, seed, is_reader=True) for number, member in enumerate(members)]
        self.recorders = [Recorder(members, number, seed) for number in range(RECORDING_WRITERS)] + self.readers
        self.watchers = [Watcher(members, number, *keys) for number, keys in enumerate([(PREFIX, END)] * 3 + [(KEYS[3], KEYS[5])])]
        self.probers = {}
        for watcher in self.watchers:
            watcher.reached = self.empty_at
        for thread in (*self.recorders, *self.watchers):
            thread.start()

    def end_history(self):
        self.journal.note("check the history")
        self.prober(first := self.site.members[0])
        probers = sorted(self.probers.values(), key=lambda prober: prober.member is not first)  # The first makes the last write.
        log = judge(self.site.members, self.recorders, probers, self.watchers, self.empty_at)[1]
        self.cluster.check_logs()
        self.journal.note(f"{sum(len(recorder.operations) for recorder in self.recorders)} calls, {len(log.changes)} revisions")

    def prober(self, member):
        return self.probers.setdefault(member, Prober(member))

    def settle(self):
        """Every member accepts writes, and has a reader of its own."""
        for reader, member in zip(self.readers, self.site.members):
            reader.members = [member]
        for member in self.site.members:
            self.site.check_running()
            self.prober(member).wait(PATIENCE_SECONDS)


def _puts_and_deletions(writer):
    for step, request in enumerate(new_keys(writer)):
        yield request
        if step % 5 == 0 and writer.writes[-1].answered:
            key, = writer.writes[-1].change
            yield "DeleteRange", delete_request(key), {key: None}


class OneWriter(Workload):
    """One slow writer of acked.py, whose acknowledged writes every member must have, also after a recovery."""
    load, has_auth = None, False

    def begin(self):
        site = self.site
        self.cluster = self.start_cluster()
        site.ctl("user", "add", ROOT_USER, done_on="already exists")
        site.ctl("user", "grant-role", "root", "root")
        site.passwords = dict([ROOT_USER.split(":")])
        self.load = Load(site.members, 1, workload=_puts_and_deletions, pause=0.1, stay=10, timeout=2)
        self.writer, = self.load.writers
        soak_walk.grow_to_three(self, site)

    def check_step(self, step):
        self.settle()

    def end(self):
        site = self.site
        for member in site.stopped():
            soak_walk.launch(site, member)
        self.load.stop()
        self.settle()

        def obstacle():
            output = "".join(site.try_ctl("endpoint", "compare", at=site.members[0].url))
            return None if f"voters: {len(site.members)}, learners: 0" in output else f"endpoint compare prints: {output}"
        eventually("data", obstacle)
        self.journal.note(f"{self.load.count()} acknowledged writes")

    def abort(self):
        if self.load:
            self.load.stop()

    def settle(self):
        """Every running member accepts a write, has all acknowledged ones and the hash of the others, and has logged no inconsistency."""
        self.site.check_running()
        for member in self.site.running():
            must([member], "KV/Put", put_request(b"settled", member.name))
        self.load.wait_for_writes()
        self.cluster.converge()

    @contextlib.contextmanager
    def without_writes(self):
        """A recovery loses the writes after its backup by design, so there are none."""
        self.load.stop()
        self.settle()
        yield
        self.load.start()
