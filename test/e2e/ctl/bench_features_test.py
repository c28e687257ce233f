"""bench/bench-features with a few rows of each kind. The figures are not checked, because they depend on the machine."""
import os
import re
import subprocess
import sys

from harness import ROOT, Skip, contains, equal, long_tier, official, run, test


def bench(*arguments: str) -> subprocess.CompletedProcess[str]:
    built = subprocess.run([f"{ROOT}/tools/go-load"], capture_output=True, text=True, check=False)
    if built.returncode == 1:  # Go or its modules are missing.
        raise Skip(built.stderr.strip())
    return subprocess.run([sys.executable, f"{ROOT}/bench/bench-features", "--rounds=1", *arguments],
                          capture_output=True, text=True, check=False, env={**os.environ, "KEYS": "500"})


@test
def each_selected_row_has_the_costs_of_both_sides() -> None:
    official("3.7")
    rows = ["values.gzip-get-64k", "values.watch-64k", "lease.lock-8", "http.get", "tls.rsa-resumed", "files.restore-10", "own.history"]
    done = bench(*rows)
    assert done.returncode in (0, 1), done.stderr  # 1 is a missed target.
    equal(re.findall(r"^\| (\S+) \| [^|]+ \| [\d,]+ \| [\d,]+ \| \d+\.\d\d \|", done.stdout, re.M), rows, done.stdout)


@test
def an_unknown_row_is_an_error() -> None:
    done = bench("own.absent")
    equal(done.returncode, 2, done.stderr)
    contains(done.stderr, "no row has such a name")


run(long_tier)  # CI covers the subject with benchmark and placement.
