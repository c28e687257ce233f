"""The servers of earlier releases, for long tests. $ETCDC_PREVIOUS and $ETCDC_0_3 can name directories that have them."""
import functools
import os
import subprocess

from harness import LONG_ONLY, ROOT, Skip, scratch

COMMIT = "3acd4199"


@functools.cache
def built(commit, variable):
    if variable in os.environ:
        return os.environ[variable] + "/etcd"
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)
    source = scratch("previous")
    subprocess.run(["sh", "-ec", f'git clone -q "$0" .; git checkout -q {commit}; make main-programs', ROOT],
                   cwd=source, stdout=subprocess.DEVNULL, check=True)
    return source + "/build/release/etcd"


def release_0_2():
    return built(COMMIT, "ETCDC_PREVIOUS")


def release_0_3():
    return built("8bfd7119", "ETCDC_0_3")
