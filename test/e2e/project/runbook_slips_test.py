"""Types the runbooks for recovery, rollback and the trial with each numbered step skipped, and with each repeated.

A run either reaches the page's goal, or stops at a command that fails. Then every host still has the data that it had."""
import contextlib
import re
import signal

from harness import equal, long_tier, run, test
from docs_session import sessions
from packaged_hosts import FOUNDERS, RUNBOOKS, read, section
from runbook_sites import ROWS, check, earlier_state, page, prepare_learner, recommended, runs_ours, upstream, upstream_programs


def variants(text):
    """Yields a title, the commands before the slip, and those from there on."""
    steps = [commands for part in re.split(r"^\*\*\d\. ", text, flags=re.M) if (commands := sessions(part))]
    assert len(steps) >= 3
    for at, step in enumerate(steps):
        for slip, repeats in (("skipped", 0), ("repeated", 1)):
            yield f"{slip} `{step[0][1][:40]}`", sum(steps[:at], []) + step * repeats, step * repeats + sum(steps[at + 1:], [])


def first_failure(site, commands):
    """Only the exit status counts, because an operator may not read the output, except to copy an ID from it."""
    for name, command, lines in commands:
        for shown, real in site.ids.items():
            command = command.replace(shown, real)
        for host in FOUNDERS if name == "each" else [name]:
            try:
                output = site[host].output("\n".join([command, *lines]) if "<<" in command else command)
                site[host].matches(lines, output.splitlines())
            except AssertionError as error:
                return " ".join(str(error).split())
    return None


def holders(site):
    """The hosts with the rows in a database that the runbook has not brought there."""
    return {name for name in FOUNDERS for path in site[name].path("var/lib/etcd").glob("default/**/member/snap/db")
            if b"row/%d" % (ROWS - 1) in path.read_bytes()}


def try_slips(text, incident):
    """`incident` yields the site, and a function that checks the goal."""
    for title, correct, rest in variants(text):
        with contextlib.contextmanager(incident)() as (site, check_goal):
            for host in site.values():
                host.output("sed -i 's/SECONDS + 120/SECONDS + 20/' /root/etcd-shell; . /root/etcd-shell")
            had_data = holders(site)
            assert had_data
            equal(first_failure(site, correct), None, "a failure before the slip")
            failure = first_failure(site, rest)
            print(f"# {title}: " + (f"stops: {failure[:300]}" if failure else "ends"), flush=True)
            if failure:
                equal(had_data - holders(site), set(), "hosts that have lost their data")
                for service in (one for host in site.values() for one in (host.backup, host.etcd)):
                    with contextlib.suppress(AssertionError):  # A service may be what has failed.
                        service.stop(signal.SIGKILL)
            else:
                check_goal()


def check_when_joined(site):
    """The skipped step may be the one that waits for the members."""
    site["m1"].output("wait_for 'voters: 3' etcdctl endpoint compare")
    check(site)


@test
def a_restore():
    def incident():
        with recommended(with_wal=["m1", "m3"]) as site:
            site["m1"].output("ETCDCTL_ENDPOINTS=https://10.99.0.1:2379 etcdctl snapshot save /root/earlier.db")
            site["m1"].output("etcdctl del greeting; etcdctl del row/0")
            yield site, lambda: check_when_joined(site)
    try_slips(earlier_state(section(RUNBOOKS + "quorum-loss.md")).replace("--backup /root/etcd-backup", "--backup /root/earlier.db"), incident)


@test
def a_lost_quorum():
    def incident():
        with recommended(with_wal=["m1"]) as site:
            site["m2"].lose_data()
            site["m3"].kill()
            yield site, lambda: check_when_joined(site)
    try_slips(section(RUNBOOKS + "quorum-loss.md"), incident)


@test
def a_lost_password():
    def incident():
        with recommended() as site:
            yield site, lambda: site["m2"].output("ETCDCTL_USER=root:new-secret etcdctl endpoint compare")
    try_slips(page("lost-root-password.md"), incident)


@test
def a_rollback():
    def incident():
        with recommended() as site:
            site.upstream = upstream_programs("3.7")
            yield site, lambda: (check(site), equal(runs_ours(site["m1"]), False))
    try_slips(section(RUNBOOKS + "migrate-from-upstream.md", "Roll back"), incident)


@test
def a_trial():
    def incident():
        with upstream("3.7") as site:
            prepare_learner(site)
            site["m1"].install("etcd.c-client")
            yield site, lambda: site["m1"].output("etcdctl endpoint compare | grep 'voters: 3'")
    try_slips(read("getting-started/try-as-a-learner.md"), incident)


run(long_tier)  # CI covers the subject with runbook and recovery_tools.
