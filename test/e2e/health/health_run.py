"""Takes one cluster through one row of the health table, and writes what it saw to a file.

    health_run.py ROW PROGRAMS UPSTREAM FILE

PROGRAMS and UPSTREAM are directories, and the latter may be empty. Each cluster has a process of its own, for its namespaces.
"""
import json
import sys
import threading
import time
from functools import partial
from pathlib import Path

from harness import IS_LONG, WAIT_SECONDS, run, test
from health_rows import FAULTS, ROWS, Site
from health_rules import claims, unhealthy
from health_signals import SCRAPE_SECONDS, alerts, concurrently, get, log_in, put, read_signals, scrape, within

NOTICE_SECONDS = 10  # rule 1
OUTAGE_SCRAPES = 120 // SCRAPE_SECONDS  # rule 4
RECOVERY_SCRAPES = 120 // SCRAPE_SECONDS
QUIET_SECONDS = 5  # A new cluster has then written its versions, and committed its databases.
ELECTION_SECONDS = 30

NAME, PROGRAMS, UPSTREAM, FILE = (sys.argv.pop(1) for _ in range(4))


def repeat(function, seconds, stop):
    def loop():
        due = time.monotonic()
        while not stop.wait(max(0, due - time.monotonic())):
            due = time.monotonic() + seconds
            function()
    threading.Thread(target=loop, daemon=True).start()


def writers(site):
    """The names of the voters at which a put succeeds."""
    return [member.name for member, works in zip(site.voters, concurrently([partial(put, site, member) for member in site.voters])) if works]


def look(site, diagnosers):
    cells, names = concurrently([partial(read_signals, site, UPSTREAM, diagnosers), partial(writers, site)])
    return {"cells": cells, "writers": names}


def stop_one(site, seen):
    """Stops the voter that the cluster needs most: one without the fault. It does not wait, because a hung disk delays an exit."""
    member = (site.bystanders or site.voters)[0]
    member.process.kill()
    seen["survives"] = within(ELECTION_SECONDS, lambda: bool(set(writers(site)) - {member.name}))
    return member


def recover(site, seen):
    def is_ready():
        site.disarm()
        return all(get(member.url, "/health")[0] == 200 for member in site.members)

    def has_recovered():
        seen["recovered"] = look(site, site.users[-1:])
        return not list(unhealthy(site.row, seen["recovered"]))

    for member in set(site.members) - set(site.cluster.running()):
        member.start(wait=False)
    log_in(site)
    within(WAIT_SECONDS, is_ready)
    site.settle()  # It logs in again. A member that has installed a snapshot lacks the earlier tokens.
    within(WAIT_SECONDS, has_recovered, NOTICE_SECONDS)
    site.cluster.check()


def observe(site, seen):
    row, looks, stop = site.row, seen["looks"], threading.Event()
    steps = FAULTS[row.fault](site)
    next(steps)
    site.settle()
    if row.variant == "idle":
        time.sleep(QUIET_SECONDS)
    next(steps)
    if row.variant == "idle":
        time.sleep(NOTICE_SECONDS)
        looks["idle"] = {"cells": read_signals(site, UPSTREAM, is_idle=True)}
    scrapes = []
    site.callback(stop.set)
    for member in site.voters:
        repeat(partial(put, site, member), 2, stop)
    if site.is_ours:
        repeat(lambda: scrapes.append(scrape(site)), SCRAPE_SECONDS, stop)
    time.sleep(NOTICE_SECONDS)
    looks["10 s"] = look(site, site.users)
    seen["exited"] = [member.name for member in site.members if member not in site.cluster.running()]
    if not site.is_ours:
        return

    # The short form assumes that the metrics stay as they are.
    lasts = IS_LONG and not looks["10 s"]["writers"]
    assert within(300, lambda: len(scrapes) > (OUTAGE_SCRAPES if lasts else 1))
    if lasts:
        looks["2 min"] = look(site, site.users)
    stop.set()
    count = 1 + OUTAGE_SCRAPES * (10 if row.fault == "no_free_byte" else 1)
    history = (scrapes + scrapes[-1:] * count)[:count]
    stopped = stop_one(site, seen) if claims(row, looks) and looks["10 s"]["writers"] else None
    if next(steps, True):
        if stopped:
            stopped.kill()
        recover(site, seen)
    history += [scrape(site)] * RECOVERY_SCRAPES
    seen["alerts"], seen["later alerts"] = alerts(history, count - 1, len(history) - 1)


@test
def the_row_runs():
    seen = {"looks": {}}
    with Site(ROWS[NAME], PROGRAMS) as site:
        try:
            observe(site, seen)
        finally:
            Path(FILE).write_text(json.dumps(seen), encoding="utf-8")
            site.cluster.keep_logs(f"health/{NAME}/{Path(FILE).stem}")
    site.cluster.kill()


run()
