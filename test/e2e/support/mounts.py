"""Small file systems of a test's own, to be filled up or taken away. They end with the test."""
import atexit
import ctypes
import errno
import functools
import os
import subprocess
import time

from harness import Skip, Unsupported, scratch

CLONE_NEWNS = 0x00020000

_mounted: list[str] = []


@functools.cache
def own_mounts() -> None:
    """What is mounted from here on is seen by this process alone, and by what it starts: in a copy of the
    machine's mounts, which other tests make too, a file system would live on after it is unmounted here."""
    if os.geteuid() == 0 and ctypes.CDLL(None).unshare(CLONE_NEWNS) == 0:
        subprocess.run(["mount", "--make-rprivate", "/"], check=False)



def mounted(size: int, kind: str = "ext4") -> str:
    """An empty file system of that size in a file or a tmpfs, mounted: its path. Or Skip with the reason."""
    if os.geteuid() != 0:
        raise Unsupported("not root: cannot mount")
    own_mounts()
    folder = scratch("disk")
    image, point = os.path.join(folder, "image"), os.path.join(folder, "point")
    os.mkdir(point)
    commands = [["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", point]]
    if kind != "tmpfs":
        with open(image, "wb") as file:
            file.truncate(size)
        commands = [[f"mkfs.{kind}", "-q", image], ["mount", "-o", "loop", image, point]]
    for command in commands:
        try:
            done = subprocess.run(command, capture_output=True, text=True, check=False)
        except FileNotFoundError:
            raise Skip(f"{command[0]} is not installed") from None
        if done.returncode != 0:
            raise Unsupported(f"{' '.join(command[:-2])}: {done.stderr.strip()}")
    _mounted.append(point)
    return point


def unmount(point: str) -> None:
    for _ in range(50):
        if subprocess.run(["umount", point], capture_output=True, check=False).returncode == 0:
            _mounted.remove(point)
            return
        time.sleep(0.1)
    raise AssertionError(f"{point} is still in use")


def fill(point: str, leave: int) -> str:
    """A file that takes all but `leave` bytes; returns its path.

    It grows in steps, because a running server can take some of the space that statvfs() has just reported."""
    path = os.path.join(point, "filler")
    with open(path, "ab") as file:
        for step in (8 << 20, 1 << 20, 64 << 10, 4 << 10):
            while (room := os.statvfs(point)).f_bavail * room.f_frsize >= leave + step:
                try:
                    os.posix_fallocate(file.fileno(), os.path.getsize(path), step)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    break
    return path


def _clean() -> None:
    for point in list(_mounted):
        subprocess.run(["umount", "-l", point], capture_output=True, check=False)


atexit.register(_clean)
