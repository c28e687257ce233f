"""Runs $WALKS walks (walk.py) from the seed $ETCDC_SEED on, $WALK_JOBS at a time. A failed walk leaves its logs in build/walks."""
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from harness import E2E, IS_LONG, equal, long_tier, official, pick_seed, run, test
from netns import Network

WALKS = int(os.environ.get("WALKS") or (40 if IS_LONG else 2))
JOBS = int(os.environ.get("WALK_JOBS") or 4)


def fails(seed):
    done = subprocess.run([sys.executable, f"{E2E}/cluster/walk.py", str(seed)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, check=False)
    print("".join(f"# walk {seed}: {line.removeprefix('# ')}\n" for line in done.stdout.splitlines()[1:]), end="", flush=True)
    return done.returncode != 0 or "# SKIP" in done.stdout


@test
def legitimate_operator_steps_lose_no_write_and_get_no_member_accused():
    official("3.7")
    Network(1)  # Both raise Skip if a walk cannot run here.
    seeds = range(pick_seed(), pick_seed() + WALKS)
    with ThreadPoolExecutor(JOBS) as pool:
        equal([seed for seed, has_failed in zip(seeds, pool.map(fails, seeds)) if has_failed], [], "the seeds that failed")


run(long_tier)  # CI covers the subject with the soak test, releases and pasts.
