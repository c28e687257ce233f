"""Builds test/badfs.c, which is preloaded into a server: LD_PRELOAD=shim(), BADFS=what fails."""
import functools
import os
import shutil
import subprocess

from harness import ROOT, Skip, equal, scratch


@functools.cache
def shim() -> str:
    compiler = shutil.which("cc") or shutil.which("gcc")
    if compiler is None:
        raise Skip("no C compiler")
    out = os.path.join(scratch("badfs"), "badfs.so")
    done = subprocess.run([compiler, "-shared", "-fPIC", "-O1", "-D_GNU_SOURCE", "-o", out,
                           os.path.join(ROOT, "test/badfs.c"), "-ldl"], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stderr)
    return out
