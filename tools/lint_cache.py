"""Runs linters, and remembers which inputs they have accepted: for tools/clang-check, tools/lint-go and tools/lint-new.

A success is an empty file in ${XDG_CACHE_HOME:-~/.cache}/etcdc-lint. Its name is a digest of the linter's version, its
command line, and the names and contents of the files that it reads. Paths are relative, so checkouts share results.
A failure is never stored.
"""
import contextlib
import functools
import hashlib
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "etcdc-lint")
UNUSED_SECONDS_MAX = 30 * 86400


class Check(NamedTuple):
    """One run of a linter."""
    command: list[str]
    inputs: list[str]  # every file that it reads; empty if they are unknown, and then it always runs
    settings: str = ""  # anything else that the result depends on
    directory: str = "."
    env: dict[str, str] = {}  # added to the environment


class Source(NamedTuple):
    """How a build compiles one file."""
    command: str
    inputs: list[str]  # the file and all its headers; empty if it has not been compiled


def tree_files() -> list[str]:
    """The files of the tree, also those not committed yet."""
    listed = subprocess.run(["git", "-c", "safe.directory=*", "ls-files", "--cached", "--others", "--exclude-standard"],
                            capture_output=True, text=True, check=True).stdout
    return sorted(path for path in set(listed.splitlines()) if os.path.isfile(path) and not os.path.islink(path))


def sources(build: str) -> dict[str, Source]:
    """The sources of an up-to-date build, by their paths. A file that is part of several programs appears once."""
    @functools.cache
    def from_root(path: str) -> str:
        return os.path.normpath(os.path.join(build, path)).removeprefix(os.getcwd() + "/")

    listing = subprocess.run(["ninja", "-C", build, "-t", "deps"], capture_output=True, text=True, check=True).stdout
    inputs = {}
    for record in listing.split("\n\n"):
        head, *paths = record.split("\n    ")
        if head.endswith("(VALID)"):
            inputs[head.partition(": #deps")[0]] = sorted({from_root(path) for path in paths})
    with open(os.path.join(build, "compile_commands.json"), encoding="utf-8") as database:
        return {from_root(entry["file"]): Source(entry["command"], inputs.get(entry["output"], []))
                for entry in reversed(json.load(database))}


@functools.cache
def version(program: str) -> list[str]:
    lines = subprocess.run([program, "version" if program == "go" else "--version"], capture_output=True, text=True,
                           check=True).stdout.splitlines()
    return [line for line in lines if "Host CPU" not in line]


@functools.cache
def file_digest(path: str, modified_ns: int) -> str:
    return hashlib.sha256(Path(path).read_bytes()).hexdigest()


def entry_of(check: Check) -> Path | None:
    """The file that records the success of this check, or None if its inputs are unknown."""
    try:
        digests = [(path, file_digest(path, os.stat(path).st_mtime_ns)) for path in check.inputs]
    except FileNotFoundError:
        return None
    key = repr((version(check.command[0]), check.command, check.settings, check.env, digests)).replace(os.getcwd() + "/", "")
    return CACHE / hashlib.sha256(key.encode()).hexdigest() if digests else None


def run_check(check: Check) -> str:
    """Returns "cached", "passed" or "failed", and prints the output of a failure."""
    entry = entry_of(check)
    is_cached = entry is not None and entry.exists()
    if not is_cached:
        done = subprocess.run(check.command, cwd=check.directory, env=os.environ | check.env, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
        if done.returncode != 0:
            if check.directory != ".":
                print(f"In {check.directory}:")
            print(done.stdout or f"{' '.join(check.command)}: exit status {done.returncode}", flush=True)
            return "failed"
    # An input may have been edited while the linter ran.
    if entry is not None and (is_cached or entry == entry_of(check)):
        with contextlib.suppress(OSError):  # a read-only cache only costs time
            CACHE.mkdir(parents=True, exist_ok=True)
            entry.touch()
    return "cached" if is_cached else "passed"


def run_checks(checks: list[Check], jobs: int | None = None) -> bool:
    """Runs the checks of one linter, by default on all CPUs, and returns false if any fails. A missing linter is reported as a skip."""
    if not checks:
        return True
    linter = checks[0].command[0]
    try:
        version(linter)
    except FileNotFoundError:
        print(f"skipped: {linter} is not installed")
        return True
    with ThreadPoolExecutor(jobs or os.process_cpu_count()) as pool:
        results = list(pool.map(run_check, checks))
    print(f"{Path(linter).name}: {len(checks)} checks, {results.count('cached')} cached, {results.count('failed')} failed", flush=True)
    return "failed" not in results


def remove_unused() -> None:
    for entry in CACHE.glob("*"):
        with contextlib.suppress(OSError):  # another checkout may remove it first
            if entry.stat().st_mtime < time.time() - UNUSED_SECONDS_MAX:
                entry.unlink()
