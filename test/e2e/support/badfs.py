"""Builds test/badfs.c, which is preloaded into a server: LD_PRELOAD=shim(), BADFS=what fails."""
import os
import shutil
import subprocess

from harness import ROOT, Skip, equal, scratch

_shim: list[str] = []


def shim() -> str:
    if not _shim:
        compiler = shutil.which("cc") or shutil.which("gcc")
        if compiler is None:
            raise Skip("no C compiler")
        out = os.path.join(scratch("badfs"), "badfs.so")
        done = subprocess.run([compiler, "-shared", "-fPIC", "-O1", "-D_GNU_SOURCE", "-o", out,
                               os.path.join(ROOT, "test/badfs.c"), "-ldl"], capture_output=True, text=True, check=False)
        equal(done.returncode, 0, done.stderr)
        _shim.append(out)
    return _shim[0]
