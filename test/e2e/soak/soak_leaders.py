"""Tells from the members' logs when upstream etcd or the previous release was the leader.

Such a leader responds to renewals from its own state, even if it lags or has a successor."""
import dataclasses
import math
import re
import time
from datetime import datetime
from pathlib import Path

STALE_RENEWALS = ("a revoked lease was renewed", "renew finds no lease")
ROLE_CHANGE = re.compile(r'"ts":"([^"]+)".*"msg":"\w+ became (leader|follower) at term')
# The lease manager learns of a demotion after Raft has logged it.
DEMOTION_SECONDS = 1


@dataclasses.dataclass
class Lifetime:
    """One process of a member. All processes of that member append to `log`."""
    release: str
    log: str
    began: float  # seconds on the monotonic clock
    ended: float = math.inf


def other_leaders(lifetimes):
    """Yields (began, ended) for each period in which a process of another release considered itself the leader."""
    offset = time.time() - time.monotonic()
    for life in lifetimes:
        if life.release == "current":
            continue
        since = None
        for stamp, role in ROLE_CHANGE.findall(Path(life.log).read_text(encoding="utf-8", errors="replace")):
            moment = datetime.fromisoformat(stamp).timestamp() - offset
            if not life.began <= moment <= life.ended:
                continue
            if since is not None:
                yield since, min(moment + DEMOTION_SECONDS, life.ended)
            since = moment if role == "leader" else None
        if since is not None:
            yield since, life.ended


def excused_renewals(records, periods):
    """Yields the violations by renewals that were in progress during one of the periods."""
    renewals = {}
    for record in records:
        if record.op == "renew":
            renewals[record.who] = record
        elif record.op == "violation" and record.value.startswith(STALE_RENEWALS):
            renewal = renewals[record.who]
            if any(began <= renewal.done and renewal.call <= ended for began, ended in periods):
                yield record
