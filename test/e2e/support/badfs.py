"""Builds test/badfs.c, which is preloaded into a server: LD_PRELOAD=shim(), BADFS=what fails."""
import functools
import os
import subprocess

from harness import ROOT, equal, scratch
from compiler import c_compiler


@functools.cache
def shim() -> str:
    out = os.path.join(scratch("badfs"), "badfs.so")
    done = subprocess.run([*c_compiler(), "-shared", "-fPIC", "-O1", "-D_GNU_SOURCE", "-o", out,
                           os.path.join(ROOT, "test/badfs.c"), "-ldl"], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stderr)
    return out
