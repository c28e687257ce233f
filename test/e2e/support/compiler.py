"""Compiles the C programs and libraries that tests bring along. A test that plays a user of libetcdclient calls `cc` instead."""
import functools
import shlex
import subprocess

from harness import ROOT, which


@functools.cache
def c_compiler() -> tuple[str, ...]:
    """Returns the command of the compiler that builds etcd.c, set to C23."""
    program, *arguments = shlex.split(subprocess.check_output([f"{ROOT}/tools/compiler"], text=True))
    return which(program), *arguments, "-std=gnu23"
