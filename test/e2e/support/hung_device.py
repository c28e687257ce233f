"""A real file system whose block device can hang, as a cloud volume does.

The device is a loop device whose image lies on another file system, which is frozen. So the page cache and the journal
decide which calls wait. Delaying system calls cannot show that."""
import atexit
import os
import subprocess
from pathlib import Path

from harness import Unsupported, equal, scratch, which
from mounts import mounted

# Thaws when its input ends, and so also after a SIGKILL of the test. A process that waits for the device cannot be killed.
FREEZER = 'trap "" HUP INT PIPE TERM; fsfreeze --freeze "$0" || exit; echo frozen; read -r _; fsfreeze --unfreeze "$0"'


class HungDevice:
    """Mounted at `path` with default options, in this process's own mount namespace. XFS needs at least 300 MiB.

    Its blocks are in memory. Call resume() before you wait for the exit of a process that uses it."""

    def __init__(self, kind: str = "ext4", mib: int = 512) -> None:
        which("fsfreeze")
        self._freezer: subprocess.Popen[bytes] | None = None
        self._points = [mounted(2 * mib << 20, "tmpfs")]
        atexit.register(self.close)
        self._outer = self._stack("ext4", 2 * mib)
        self.path = self._stack(kind, mib)

    def _stack(self, kind: str, mib: int) -> str:
        image, point = Path(self._points[-1], "image"), scratch(kind)
        image.touch()
        os.truncate(image, mib << 20)
        layout = ["-T", "default"] if kind == "ext4" else []  # A small ext4 would get blocks of 1 KiB.
        subprocess.run([which(f"mkfs.{kind}"), "-q", *layout, image], check=True)
        done = subprocess.run(["mount", "-o", "loop", image, point], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Unsupported(f"mount -o loop: {done.stderr.strip()}")
        self._points.append(point)
        return point

    def __enter__(self) -> "HungDevice":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def hang(self) -> None:
        """The device's next write hangs until resume(), and so does every request that is queued after it."""
        if self._freezer is None:
            self._freezer = subprocess.Popen(["sh", "-c", FREEZER, self._outer], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                             start_new_session=True)
            assert self._freezer.stdout and self._freezer.stdout.readline(), "fsfreeze failed"

    def resume(self) -> None:
        """Does nothing unless the device hangs."""
        freezer, self._freezer = self._freezer, None
        if freezer is not None:
            freezer.communicate(b"\n")
            equal(freezer.returncode, 0, "fsfreeze")

    def close(self) -> None:
        """Resumes and unmounts. The memory is freed when the last user has exited."""
        self.resume()
        while self._points:
            subprocess.run(["umount", "--lazy", self._points.pop()], capture_output=True, check=False)
