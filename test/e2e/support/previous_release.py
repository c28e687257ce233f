"""The server of etcd.c 0.2, for long tests. $ETCDC_PREVIOUS can name a directory that has it already."""
import functools
import os
import subprocess

from harness import LONG_ONLY, ROOT, Skip, scratch

COMMIT = "3acd4199"


@functools.cache
def release_0_2():
    if "ETCDC_PREVIOUS" in os.environ:
        return os.environ["ETCDC_PREVIOUS"] + "/etcd"
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)
    source = scratch("previous")
    subprocess.run(["sh", "-ec", f'git clone -q "$0" .; git checkout -q {COMMIT}; make main-programs', ROOT],
                   cwd=source, stdout=subprocess.DEVNULL, check=True)
    return source + "/build/release/etcd"
