"""A real file system on test/volatile_disk.c, a disk that loses and tears unflushed writes in a power cut."""
import mmap
import os
import random
import subprocess
import time
from pathlib import Path

from harness import STOP_SECONDS, equal, scratch, wait_until, which
from mounts import mounted, unmount
from slowfs import fuse_program

IMAGE_BYTES = 2 << 30  # Sparse. With less than 1 GiB free, files would not be deleted in steps.
FLUSHES, HANG_AT, IS_OFF = range(3)  # struct control


def _succeeds(*command: str | Path) -> bool:
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


class VolatileDisk:
    """Mounted at `point` inside a `with` block. `users` are the processes that a power cut kills."""

    def __init__(self, kind: str) -> None:
        self._program = fuse_program("volatile_disk")
        unmount(mounted(320 << 20, kind))  # Skips on a host without this file system. Later, a failed mount is a failure.
        directory = Path(scratch("volatile"))
        self._image, self._device, self._control_file = directory / "image", directory / "device", directory / "control"
        for path, size in (self._image, IMAGE_BYTES), (self._device, 0), (self._control_file, 24):
            path.touch()
            os.truncate(path, size)
        subprocess.run([which(f"mkfs.{kind}"), "-q", self._image], check=True)
        with open(self._control_file, "r+b") as file:
            self._control = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.kind = kind
        self.point = scratch(kind)
        self.users: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> "VolatileDisk":
        self.power_on()
        return self

    def __exit__(self, *_: object) -> None:
        self.power_off()
        self.detach()
        self._image.unlink()

    def power_on(self) -> None:
        self._control[HANG_AT] = self._control[IS_OFF] = 0
        # A SIGKILL to the test's process group must miss it, because unmounting needs it.
        self._daemon = subprocess.Popen([self._program, self._image, self._device, self._control_file, str(random.getrandbits(31))],
                                        start_new_session=True)
        wait_until(lambda: self._device.stat().st_size > 0, "the disk")
        subprocess.run(["mount", "-t", self.kind, "-o", "loop", self._device, self.point], check=True)

    def power_off(self) -> None:
        """The users are killed first, so that none sees a hanging flush succeed."""
        for process in self.users:
            process.kill()
        self._control[IS_OFF] = 1

    def detach(self) -> None:
        while self.users:
            self.users.pop().wait(STOP_SECONDS)
        wait_until(lambda: _succeeds("umount", self.point), "unmounting the file system")
        wait_until(lambda: _succeeds("umount", self._device), "unmounting the disk")
        equal(self._daemon.wait(STOP_SECONDS), 0)

    def flushes(self) -> int:
        return self._control[FLUSHES]

    def hang(self, nth: int = 1) -> None:
        """The nth flush from now hangs until the power is cut."""
        self._control[HANG_AT] = self.flushes() + nth

    def is_hanging(self) -> bool:
        return 0 < self._control[HANG_AT] <= self.flushes()

    def wait_for_hang(self) -> None:
        """Also returns if the disk is idle."""
        seen = -1
        while seen != self.flushes():
            seen, end = self.flushes(), time.monotonic() + 0.5
            while not self.is_hanging() and time.monotonic() < end:
                time.sleep(0.002)


def cut_power(*disks: VolatileDisk) -> None:
    """Cuts the power of all disks and their users together, and mounts the file systems again."""
    for disk in disks:
        if not disk.is_hanging():
            disk.hang()
    for disk in disks:
        for process in disk.users:
            process.kill()
    for disk in disks:
        disk.power_off()
    for disk in disks:
        disk.detach()
        disk.power_on()
