"""The health table: every signal (health_signals.py) in every state (health_rows.py) obeys five rules (health_rules.py).

$HEALTH_ROWS selects rows by patterns, as in "stalled-*-idle dead-*", and $HEALTH_JOBS rows run concurrently.
Each row leaves its cells and server logs in build/health.
"""
import fnmatch
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import BUILD, E2E, IS_LONG, IS_SHORT, ROOT, equal, official, run, skipped_part, test, which
from health_rows import ROWS
from health_rules import violations

SAMPLE = "stalled-followers-busy" + ("" if IS_SHORT else " dead-followers-busy stalled-follower-idle")
PATTERNS = (os.environ.get("HEALTH_ROWS") or ("*" if IS_LONG else SAMPLE)).split()
JOBS = int(os.environ.get("HEALTH_JOBS") or 16)
_starting = threading.Lock()


def observe(row, programs, upstream):
    """Returns what health_run.py saw, and its output if it failed."""
    path = Path(ROOT, "build/health", row.name, "ours.json" if programs == BUILD else "upstream.json")
    path.parent.mkdir(parents=True, exist_ok=True)
    with _starting:
        time.sleep(1)  # Rows that start together would also need the CPUs together.
    done = subprocess.run([sys.executable, f"{E2E}/health/health_run.py", row.name, programs, upstream, path],
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if skip := re.search("# SKIP (.*)", done.stdout):
        skipped_part(f"the rows {row.fault}", skip[1])
    seen = json.loads(path.read_text(encoding="utf-8")) if path.exists() else {"looks": {}}
    return seen, [f"{path.stem} exited with {done.returncode}", *done.stdout.splitlines()] if done.returncode != 0 else []


def fails(row, upstream):
    shutil.rmtree(Path(ROOT, "build/health", row.name), ignore_errors=True)
    ours, lines = observe(row, BUILD, upstream)
    theirs, errors = observe(row, upstream, upstream) if upstream and row.is_comparable else ({"looks": {}}, [])
    lines += errors + violations(row, ours, theirs)
    print("".join(f"# {row.name}: {line}\n" for line in lines or ["passed" if ours["looks"] else "skipped"]), end="", flush=True)
    return bool(lines)


@test
def every_signal_tells_the_truth_in_every_state():
    which("promtool")
    upstream = "" if IS_SHORT else official("3.7")
    equal([pattern for pattern in PATTERNS if not fnmatch.filter(ROWS, pattern)], [], f"unknown rows; there are {' '.join(ROWS)}")
    rows = list({name: ROWS[name] for pattern in PATTERNS for name in fnmatch.filter(ROWS, pattern)}.values())
    with ThreadPoolExecutor(JOBS) as pool:
        equal([row.name for row, has_failed in zip(rows, pool.map(lambda row: fails(row, upstream), rows)) if has_failed], [], "the rows that failed")


run()
