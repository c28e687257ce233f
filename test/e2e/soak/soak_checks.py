"""Checks of the running deployment, for times without faults unless they say otherwise."""
import itertools
import json
import os
import re
import subprocess
import time
from pathlib import Path

from backups import backup_ctl, read_status, seconds_of, spans
from harness import BUILD, ETCDCTL, IS_SANITIZED, Server, scratch
from soak_journal import Abort, eventually
from soak_site import static_data

DEFENCES = ("etcdc_server_data_inconsistent", "etcdc_server_data_disputed")
# What a process may keep beyond the use of a new one, and may add per second under a steady load.
SPARE_DESCRIPTORS, SPARE_KIB, GROWTH_KIB = 24, 96 << 10, 128
CONNECTIONS_PER_PEER = 4  # two streams and two probes


def check_members(site):
    """Every member runs, serves the operator's latest write, and has the data of the others."""
    site.wait_healthy()
    for member in site.members:
        served = int(site.ctl("get", "marker", "--print-value-only", at=member.url) or 0)
        if served != site.marker:
            raise Abort("data", f"{member.name} ({member.release}) serves the marker {served} instead of {site.marker}")
        metrics = member.metrics()
        for name in filter(metrics.get, DEFENCES):
            raise Abort("defence", f"{member.name} ({member.release}) has set {name}")
        # A fence can end, which clears the metric.
        if alarm := re.search(r'"msg":"(data inconsistency detected[^"]*)', member.logged()):
            raise Abort("defence", f"{member.name} ({member.release}) has logged: {alarm[1]}")
    site.marker += 1
    # The comparison makes a delayed first attempt harmless.
    condition = f'value("marker") = "{site.marker - 1}"' if site.marker > 1 else 'version("marker") = "0"'
    site.ctl("txn", stdin=f"{condition}\n\nput marker {site.marker}\n\n\n")

    def hashes_differ():
        """They may while a compaction is in progress."""
        revision = site.json("get", "marker")["header"]["revision"]
        output, error = site.try_ctl("endpoint", "hashkv", f"--rev={revision}", "-w", "json",
                                     at=",".join(member.url for member in site.members))
        return error or len({entry["HashKV"]["hash"] for entry in json.loads(output)}) > 1 and f"the hashes differ: {output}"
    eventually("data", hashes_differ)


def diagnose(site, seconds):
    """Returns the report of `etcdctl diagnose`, or None if there is none within that time."""
    endpoints = ",".join(member.url for member in site.members)
    try:
        done = subprocess.run([ETCDCTL, *site.access(endpoints), "diagnose", "--duration=1s", "-w", "json"],
                              capture_output=True, text=True, timeout=seconds, check=False)
    except subprocess.TimeoutExpired:
        return None
    return json.loads(done.stdout) if done.stdout else None


def check_diagnosis_of_fault(site, seconds):
    """For a fault that lasts that much longer. Only a diagnosis that has found something takes long, so it is not awaited."""
    report = diagnose(site, seconds)
    site.note(f"diagnose: {report and [finding['rule'] for finding in report['findings']]}")
    if report and report["status"] == "healthy":
        site.journal.report("diagnosis", f"diagnose calls the cluster healthy during a fault: {report}")


def check_diagnosis_of_recovery(site):
    def obstacle():
        report = diagnose(site, 60)
        return (not report or report["status"] == "critical") and f"diagnose reports {report and report['findings']} after the recovery"
    eventually("diagnosis", obstacle)


def contents(site, *flags, at=None):
    """The revision of the store, and its keys with all their fields."""
    response = site.json("get", "", "--from-key", *flags, at=at)
    return response["header"]["revision"], {pair["key"]: pair for pair in response.get("kvs", [])}


def compare_contents(got, wanted, what):
    if different := [key for key in sorted(got.keys() | wanted.keys()) if got.get(key) != wanted.get(key)]:
        raise Abort("data", f"{what} differs in {len(different)} keys, such as {got.get(different[0])!s:.150} instead of "
                            f"{wanted.get(different[0])!s:.150}")


def run_restore(*arguments):
    """Returns the output of `etcdutl snapshot restore`."""
    done = subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Abort("tool", f"the restore fails: {done.stderr[-500:]}")
    return done.stdout


def wait_for_backup(site, revision):
    since = time.time()

    def obstacle():
        site.check_running()
        status = read_status(site.backup_dir) or {}
        if "covered" in status and status["covered"]["revision"] >= revision and seconds_of(status["covered"]) > since:
            return None
        return f"the backup lacks revision {revision}: {status!s:.600}"
    eventually("backup", obstacle)


def unverifiable_gaps(site):
    """Counts the timelines that began because the service had to verify the cluster between a gap and its snapshot."""
    log = Path(site.services["backup"].log).read_text(encoding="utf-8", errors="replace")
    events = re.findall("the backup has a gap|took a snapshot|new backup timeline.*revision is newer than the backup", log)
    return sum("has a gap" in first and "timeline" in second for first, second in itertools.pairwise(events))


def check_backup(site):
    """The backup restores the present state, and has started a timeline only where it had to."""
    revision, wanted = contents(site)
    wait_for_backup(site, revision)
    if len(timelines := {span[0] for span in spans(site.backup_dir)}) > 1 + site.recoveries + unverifiable_gaps(site):
        site.journal.report("backup", f"it has {len(timelines)} timelines after {site.recoveries} recoveries")
    status, output, errors = backup_ctl("verify", site.backup_dir, check=False)
    may_have_gap = site.journal.facts & {"compaction", "compact_and_defragment", "exceed_space"}
    # Compaction can also remove the writes that show the descent of a new timeline.
    expected = r"(.*(revisions \d+ to \d+ are missing|choose the one to restore with --timeline)\n)+"
    if status != 0 and not (may_have_gap and re.fullmatch(expected, output)):
        site.journal.report("backup", f"verify fails: {(output + errors)[-500:]}")
    copy = Server()
    run_restore("--from", site.backup_dir, f"--to-revision={revision}", f"--timeline={read_status(site.backup_dir)['timeline']}",
                "--bump-revision=0", f"--data-dir={copy.data_dir}",
                f"--initial-cluster=default={copy.peer_url}", f"--initial-advertise-peer-urls={copy.peer_url}")
    copy.start()
    compare_contents(contents(site, f"--rev={revision}", at=copy.url)[1], wanted, f"the backup of revision {revision}")
    copy.kill()


def check_tools(site):
    """Each tool finishes with the right result. Only the errors of an election or a timeout get another attempt."""
    def tool(*arguments, is_right=lambda output: True, repeats_on="has been compacted", **options):
        try:
            if not is_right(output := site.ctl(*arguments, repeats_on=repeats_on, **options)):
                site.journal.report("tool", f"etcdctl {arguments[0]} has a wrong result: {output[:300]}")
        except Abort as failure:
            site.journal.report(*failure.args)

    def exported(output):
        return {entry["key"]: entry["value"] for entry in json.loads(output)}

    entry = site.single_endpoint()
    tool("lock", "tool-lock", "echo", "held", at=entry, is_right=lambda output: "held" in output)
    tool("history", "marker", at=entry, is_right=lambda output: str(site.marker) in output,
         repeats_on="has been compacted|compacted while it was read")
    site.ctl("del", "data/01", "--prefix")
    # Earlier deletions may be compacted. The export shows whether all keys are back.
    tool("undelete", "data/01", "--prefix", "--accept-partial", repeats_on="compacted while it was read")
    tool("export", "data/", at=entry, is_right=lambda output: exported(output) == static_data())
    tool("grep", "-l", "value 123", "data/", is_right=lambda output: output == "data/123\n")
    tool("du", is_right=lambda output: re.search(r"^(?=.*data/).*\b400\b", output, re.M))
    source = site.members[-1]
    tool("snapshot", "save", scratch("snapshot") + "/db", at=source.url, repeats_on="has been compacted")


def descriptors_of(site, role, pid):
    """Without the idle connections of upstream members, whose HTTP pool keeps one for each concurrent request of a burst."""
    count = len(os.listdir(f"/proc/{pid}/fd"))
    for peer in site.members:
        if role == "member" and peer.release == "upstream":
            incoming = subprocess.check_output(["nsenter", f"--target={pid}", "--net", "ss", "-Htn", "state", "established",
                                                f"sport = :2380 and dst {peer.address}"]).splitlines()
            count -= len(incoming[CONNECTIONS_PER_PEER:])
    return count


def usage(site, clients):
    """{(role, name): (descriptors, KiB of heap)} for the processes of this build."""
    processes = [("member", member) for member in site.members if member.release == "current"]
    processes += list(site.services.items()) + [("library", client) for client in clients.running if "library" in client.name]
    site.check_running()
    return {(role, each.name): (descriptors_of(site, role, each.process.pid),
                                int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{each.process.pid}/status").read_text())[1]))
            for role, each in processes}


def check_resources(site, clients, baseline):
    """Memory and descriptors return to near the usage() before the faults, and stop growing."""
    growing = {}

    def obstacle():
        before = usage(site, clients)
        time.sleep(2)
        excess = []
        for (role, name), (descriptors, kib) in usage(site, clients).items():
            new = [used for (other, _), used in baseline.items() if other == role]
            if new and descriptors > max(used[0] for used in new) + SPARE_DESCRIPTORS:
                excess.append(f"{name} has {descriptors} descriptors, and began with at most {max(used[0] for used in new)}")
            if new and not IS_SANITIZED and kib > max(used[1] for used in new) + SPARE_KIB:
                excess.append(f"{name} keeps {kib} KiB")
            growing[name] = growing.get(name, not IS_SANITIZED) and kib - before[role, name][1] > 2 * GROWTH_KIB
        return "; ".join(excess + [f"the memory of {name} keeps growing" for name in growing if growing[name]])
    eventually("resources", obstacle)
