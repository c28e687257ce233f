"""The server of the previous release, for long tests. $ETCDC_PREVIOUS can name a directory that has it."""
import fcntl
import functools
import os
import subprocess

from harness import LONG_ONLY, ROOT, Skip, scratch

COMMIT = "1bcbb99c"
VERSION = "0.6.0"
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "etcdc-releases")


@functools.cache
def previous_server() -> str:
    if "ETCDC_PREVIOUS" in os.environ:
        return os.environ["ETCDC_PREVIOUS"] + "/etcd"
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)
    programs = f"{CACHE}/{COMMIT}"
    os.makedirs(CACHE, exist_ok=True)
    with open(f"{programs}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.isdir(programs):
            script = (f'git clone -q "$0" .; git checkout -q {COMMIT}; make main-programs; cd build/release; '
                      'install -D -t "$1.new" etcd etcdctl etcdutl; mv "$1.new" "$1"')
            subprocess.run(["sh", "-ec", script, ROOT, programs], cwd=scratch("previous"), stdout=subprocess.DEVNULL, check=True)
    return programs + "/etcd"
