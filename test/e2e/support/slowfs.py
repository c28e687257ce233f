"""Builds and mounts test/slowfs.c, a FUSE file system with the latency and throughput of a given disk."""
import contextlib
import functools
import mmap
import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from typing import NamedTuple

from harness import ROOT, START_SECONDS, STOP_SECONDS, Skip, Unsupported, equal, scratch, which
from compiler import c_compiler
from mounts import own_mounts


class Disk(NamedTuple):
    fsync_ms: float
    bytes_per_second: float
    read_ms: float  # of a read that misses the page cache

    def slower(self, factor: float) -> "Disk":
        return Disk(self.fsync_ms * factor, self.bytes_per_second / factor, self.read_ms * factor)


class Stall:
    """Slows down the fsyncs of a mounted disk: `struct stall` of test/slowfs.c."""

    def __init__(self) -> None:
        self.path = os.path.join(scratch("stall"), "stall")
        with open(self.path, "w+b") as file:
            file.truncate(16)
            self._fields = memoryview(mmap.mmap(file.fileno(), 16)).cast("q")

    def set(self, delay_ms: int) -> None:
        self._fields[0] = delay_ms

    def delayed(self) -> int:
        return self._fields[1]


@functools.cache
def fuse_program(name: str) -> str:
    """Builds test/NAME.c. Skips if this process cannot mount a FUSE file system."""
    if os.geteuid() != 0:
        raise Unsupported("not root: cannot mount")
    probe = subprocess.run([which("unshare"), "--mount", "true"], capture_output=True, text=True, check=False)
    if probe.returncode != 0:
        raise Unsupported(probe.stderr.strip())
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError as error:
        raise Unsupported(f"no FUSE: /dev/fuse: {error.strerror}") from None
    flags = subprocess.run([which("pkg-config"), "--cflags", "--libs", "fuse3"], capture_output=True, text=True, check=False)
    if flags.returncode != 0:
        raise Skip("libfuse3-dev is not installed")
    program = os.path.join(scratch(name), name)
    done = subprocess.run([*c_compiler(), "-O1", "-D_GNU_SOURCE", "-o", program, os.path.join(ROOT, f"test/{name}.c"),
                           *flags.stdout.split()], capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stderr)
    return program


@contextlib.contextmanager
def slow_disk(disk: Disk, stall: Stall | None = None) -> Iterator[str]:
    """An empty directory on such a disk, in this process's own mount namespace. Close its files before leaving."""
    program = fuse_program("slowfs")
    own_mounts()
    backing, point = scratch("backing"), scratch("slow")
    daemon = subprocess.Popen([program, backing, point, f"{disk.fsync_ms * 1000:.0f}", f"{disk.bytes_per_second:.0f}",
                               f"{disk.read_ms * 1000:.0f}", *([stall.path] if stall else [])])
    try:
        end = time.monotonic() + START_SECONDS
        while not os.path.ismount(point):
            assert daemon.poll() is None and time.monotonic() < end, f"slowfs did not mount {point}"
            time.sleep(0.01)
        try:
            yield point
        finally:
            subprocess.run(["umount", "--lazy", point], check=True)
    finally:
        daemon.kill()
        daemon.wait(STOP_SECONDS)
        shutil.rmtree(backing)


def drop_cache(directory: str) -> None:
    """Evicts the files below the directory from the page cache, as a reboot would. Mapped pages stay."""
    for parent, _, names in os.walk(directory):
        for name in names:
            with open(os.path.join(parent, name), "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
