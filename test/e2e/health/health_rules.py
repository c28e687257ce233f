"""The oracle of the health table. It judges what health_run.py has seen of a row, with etcd.c and with upstream.

1. Once a fault has lasted 10 s, no check passes that fails with upstream, except liveness, which passes while a member serves.
2. A check passes only on positive evidence. On a healthy cluster, it passes without a login too.
3. If the check between restarts passes, a cluster of three voters stays writable when any member stops.
4. If writes fail for two minutes, a critical alert fires and `diagnose` says critical.
5. Disks that are all slow, but commit, fail no check that upstream passes.

Each rule yields (what is wrong, the cell or None).
"""
import collections
import re

from health_rows import ALARMS, DISABLING, FSYNC_MS
from health_signals import GATE, LIVENESS, READ, STOCK, Cell

SUMMARIES = ("diagnose", "top")  # They may warn of a busy machine, and of faults in the last 15 minutes.
PRESENCE = ("/version", "gRPC default")  # They claim only that a member serves some requests.
IGNORING_NOSPACE = ("/readyz", "gRPC readyz", "/health?exclude=NOSPACE")
READINESS = (*IGNORING_NOSPACE, "/health", "gRPC health", "endpoint health", STOCK)
UPSTREAM_NAMES = {"gRPC readyz": "/readyz", "gRPC health": "/health", STOCK: "endpoint health"}


def cells(look):
    return [Cell(*cell) for cell in look["cells"]]


def upstream_verdicts(look, cell, *other_ways):
    """It is empty if upstream has no such signal."""
    return [one.passes for one in cells(look) if one.signal == UPSTREAM_NAMES.get(cell.signal, cell.signal) and
            one.member == cell.member and one.way in (cell.way, *other_ways)]


def claims(row, looks):
    """The cells that say that a member may stop. The tolerance cannot know of a hung disk before a write, and is not about alarms."""
    return [(when, cell) for when, look in looks.items() for cell in cells(look) if cell.passes and len(row.voters) >= 3 and
            (cell.signal == GATE or (cell.signal == "failure tolerance" and when != "idle" and row.fault not in ALARMS))]


def unhealthy(row, look):
    """Yields what must not be seen in a healthy cluster."""
    if look.get("writers", row.voters) != row.voters:
        yield f"puts succeed only at {look['writers']}", None
    for cell in cells(look):
        if cell.signal in SUMMARIES:
            is_wrong = cell.text.startswith("critical")
        elif cell.signal in ("Status", "failure tolerance") and row.variant != "idle" and cell.way != "root":
            is_wrong = False  # They need a permission.
        elif cell.signal == GATE and row.variant != "idle" and not cell.way:
            is_wrong = False  # The member list needs a login, as with upstream.
        elif cell.signal == "failure tolerance":
            is_wrong = cell.passes != (len(row.voters) == 3)
        elif row.variant == "learner" and (cell.member == "m4" or cell.signal == GATE):
            is_wrong = not cell.passes and cell.signal in LIVENESS  # A learner is not ready, as with upstream.
        else:
            is_wrong = not cell.passes
        if is_wrong:
            yield "fails in a healthy cluster", cell


def truth(row, look):
    """The row has reached its state, and a fault of a minority leaves the others alone."""
    if row.fault in ALARMS or (row.fault in DISABLING and not row.spared):
        if look["writers"]:
            yield f"puts succeed at {look['writers']}", None
    elif row.spared or row.fault in FSYNC_MS:
        if failing := (set(row.voters) if row.fault in ("stalled", *FSYNC_MS) else row.spared) - set(look["writers"]):
            yield f"puts fail at {sorted(failing)}", None
        yield from (("fails at a healthy member", cell) for cell in cells(look) if cell.member in row.spared and cell.signal in READINESS and not cell.passes)


def rule_1(row, look, theirs):
    readers = {cell.member for cell in cells(look) if cell.signal == READ and cell.passes}
    for cell in cells(look):
        if cell.signal in LIVENESS:
            if not cell.passes and cell.member in look.get("writers", ()):
                yield "fails at a member that serves", cell
        elif cell.signal in PRESENCE and cell.member in readers:
            continue
        elif cell.member in row.spared:
            continue  # Upstream fails there only if it loses the check's own request with its leader.
        elif cell.passes and theirs and row.fault not in ("healthy", *FSYNC_MS):
            # If root passes, upstream has only refused this user.
            if (verdicts := upstream_verdicts(theirs, cell, "root")) and not any(verdicts):
                yield "passes, but fails with upstream", cell


def rule_2(row, look):
    has_nospace = any("NOSPACE" in cell.text for cell in cells(look))
    for cell in cells(look):
        if not cell.passes or cell.signal not in (*READINESS, *SUMMARIES, GATE) or (has_nospace and cell.signal in IGNORING_NOSPACE):
            continue
        if not look["writers"] or (cell.member in row.voters and cell.member not in look["writers"]):
            yield "passes while puts fail", cell
        elif row.fault in DISABLING and (cell.member in row.victims or (not cell.member and row.place != "learner")):
            yield "passes despite the fault", cell


def rule_4(row, look, alerts):
    is_critical = any(alert.startswith("critical") for alert in alerts)
    if not look["writers"]:
        if not is_critical:
            yield f"writes fail, and no critical alert fires: {alerts}", None
        yield from (("is not critical while writes fail", cell) for cell in cells(look) if cell.signal == "diagnose" and not cell.text.startswith("critical"))
    elif is_critical and row.fault in ("healthy", *FSYNC_MS):
        yield f"a critical alert fires without a fault: {alerts}", None
    if row.fault == "no_free_byte" and not re.search("Disk|Space", str(alerts)):
        yield f"no alert names the disk within 20 minutes: {alerts}", None


def rule_5(look, theirs):
    return (("fails, but passes with upstream", cell) for cell in cells(look) if not cell.passes and any(upstream_verdicts(theirs, cell)))


def _judge(row, ours, upstream):
    """A run that has failed halfway lacks its later parts."""
    for when, look in ours["looks"].items():
        theirs = upstream["looks"].get("idle" if when == "idle" else "10 s")
        yield f"rule 1, {when}", rule_1(row, look, theirs)
        if when != "idle":
            yield f"truth, {when}", truth(row, look)
            yield f"rule 2, {when}", rule_2(row, look)
        if row.fault == "healthy":
            yield f"rule 2, {when}", unhealthy(row, look)
        if row.fault in FSYNC_MS and theirs:
            yield f"rule 5, {when}", rule_5(look, theirs)
    if "alerts" not in ours:
        return
    for when, cell in () if ours.get("survives") else claims(row, ours["looks"]):
        yield f"rule 3, {when}", [("passes, but the cluster is not writable without one member", cell)]
    yield "rule 4", rule_4(row, list(ours["looks"].values())[-1], ours["alerts"])
    if "recovered" in ours:
        yield "recovery", unhealthy(row, ours["recovered"])
        yield "recovery", [(f"{alert} still fires after two minutes", None) for alert in ours["later alerts"] if alert.startswith("critical")]


def violations(row, ours, upstream):
    """Returns a line for each rule and signal, with all its violated cells and the output of the first."""
    groups = collections.defaultdict(list)
    for rule, found in _judge(row, ours, upstream):
        for what, cell in found:
            groups[f"{rule}: {cell.signal} {what}" if cell else f"{rule}: {what}"] += [cell] if cell else []
    return [title + (f" [{', '.join(_place(cell) for cell in group)}]: {' '.join(group[0].text.split())[:200]}" if group else "")
            for title, group in groups.items()]


def _place(cell):
    return f"{cell.member} {cell.way}".strip() or "no login"
