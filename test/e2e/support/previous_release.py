"""The servers of earlier releases, for long tests. $ETCDC_PREVIOUS, $ETCDC_0_3 and $ETCDC_0_4 can name directories that have them."""
import fcntl
import functools
import os
import subprocess

from harness import LONG_ONLY, ROOT, Skip, scratch

COMMIT = "3acd4199"
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "etcdc-releases")


@functools.cache
def built(commit, variable):
    if variable in os.environ:
        return os.environ[variable] + "/etcd"
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)
    programs = f"{CACHE}/{commit}"
    os.makedirs(CACHE, exist_ok=True)
    with open(f"{programs}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.isdir(programs):
            script = (f'git clone -q "$0" .; git checkout -q {commit}; make main-programs; cd build/release; '
                      'install -D -t "$1.new" etcd etcdctl etcdutl; mv "$1.new" "$1"')
            subprocess.run(["sh", "-ec", script, ROOT, programs], cwd=scratch("previous"), stdout=subprocess.DEVNULL, check=True)
    return programs + "/etcd"


def release_0_2():
    return built(COMMIT, "ETCDC_PREVIOUS")


def release_0_3():
    return built("8bfd7119", "ETCDC_0_3")


def release_0_4():
    return built("ae52bad7", "ETCDC_0_4")
