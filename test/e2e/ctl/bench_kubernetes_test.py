"""bench/bench-kubernetes and bench-large at a small scale. Their client checks the length of every list and that every watch is complete."""
import os
import re
import subprocess
import sys

from harness import ROOT, Skip, Unsupported, contains, equal, long_tier, run, test


def bench(*arguments):
    built = subprocess.run([f"{ROOT}/tools/go-load"], capture_output=True, text=True, check=False)
    if built.returncode == 1:  # Go or its modules are missing.
        raise Skip(built.stderr.strip())
    done = subprocess.run([sys.executable, f"{ROOT}/bench/bench-kubernetes", "--server=ours", "--objects=600", *arguments],
                          capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)
    contains(done.stdout, "## Failed requests\n\nNone.")
    return done.stdout


@test
def each_workload_reports_the_cpu_of_the_event_loop():
    report = bench("leases", "pods", "list", "keys", "--passes=1")
    equal(len(re.findall(r"^\| [^|]+ \| etcd\.c[^|]* \| [^|]*loop \d", report, re.M)), 4, report)
    equal(len(re.findall(r"^\| [^|]+ \| floor \|[ |]+\d", report, re.M)), 2, report)


@test
def the_cold_workload_evicts_the_database_and_reads_it():
    report = bench("cold", "--objects=200")
    if skipped := re.search(r"was skipped: (.*)\.", report):
        raise Unsupported(skipped[1])
    assert re.search(r"^\| etcd\.c[^|]* \| [\d,]+ \|", report, re.M), report


@test
@long_tier
def a_long_batch_interval_saves_over_half_of_the_disk_writes():
    report = bench("wear", "--seconds=20", "--flags=")
    if skipped := re.search(r"was skipped: (.*)\.", report):
        raise Unsupported(skipped[1])
    for size in 1, 3:
        default, tuned = map(int, re.findall(rf"^\| etcd\.c[^|]* \| {size} \| (\d+)", report.replace(",", ""), re.M))
        assert 4096 < tuned < default / 2, report


@test
def no_request_of_the_mix_fails_on_three_members():
    # A stalled machine must neither cause an election nor expire an event's lease.
    report = bench("everyday", "mix", "--seconds=3", "--list-every=0.3", "--compact-every=1", "--event-ttl=600",
                   "--flags=--election-timeout=5000")
    contains(report, "| failed requests | 0 |")
    assert re.search(r"\| CPU per read and update[^|]*\| [1-9]", report), report
    assert re.search(r"\| writes per second \| [1-9]", report), report


@test
@long_tier
def each_job_of_the_large_benchmark_completes():
    if os.geteuid() != 0:
        raise Unsupported("not root: cannot evict a member's pages")
    done = subprocess.run([f"{ROOT}/bench/bench-large", "etcd.c:1:0.02"], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stderr)
    equal(len(re.findall(r"^\| etcd\.c, 1 × ", done.stdout, re.M)), 12, done.stdout)
    done = subprocess.run([f"{ROOT}/bench/bench-large", "etcd.c:3:1000000"], capture_output=True, text=True, check=False)
    contains(done.stderr, "the stores need")


run(long_tier)  # CI covers the subject with benchmark and placement.
