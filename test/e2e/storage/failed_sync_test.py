"""A disk that refuses writes for a while, and is well again.

A file system lies in an image on a tmpfs that is full, and the image has holes where the log's next
records go: these blocks cannot be written, fdatasync fails, and Linux marks the pages as clean. They can
still be read from the page cache, and never reach the disk. A member that starts again must not build on
them: what it acknowledges after that has to be there when the cache is gone, as after a reboot. Needs
root and loop devices."""
import atexit
import errno
import glob
import os
import re
import subprocess
import time

from harness import Server, Unsupported, contains, equal, run, scratch, test, which
from datadir import first, must, note
from mounts import own_mounts
from pbtiny import Client, put_request, range_request

MIB = 1 << 20
IMAGE_BYTES = 320 * MIB
BLOCK = 4096
GOOD_BLOCKS = 32  # of the log: these can be written
FLAGS = ["--snapshot-count", "100000", "--log-level", "warn"]
_mounted = []


def must_run(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Unsupported(f"{' '.join(command)}: {done.stderr.strip()}")


def mount(point, *arguments):
    must_run("mount", *arguments, point)
    _mounted.append(point)


def unmount(point):
    for _ in range(100):
        if subprocess.run(["umount", point], capture_output=True, check=False).returncode == 0:
            _mounted.remove(point)
            return
        time.sleep(0.05)
    raise AssertionError(f"{point} is still in use")


def clean():
    for point in reversed(_mounted):
        subprocess.run(["umount", "-l", point], capture_output=True, check=False)


own_mounts()
atexit.register(clean)  # runs before the harness removes the scratch directory


def write_by_blocks(point):
    """A loop device takes a request that was written in part for a success, so none may be longer than
    a block."""
    with open("/proc/self/mounts", encoding="utf-8") as mounts:
        device = next(line.split()[0] for line in mounts if line.split()[1] == point)
    with open(f"/sys/block/{os.path.basename(device)}/queue/max_sectors_kb", "w", encoding="ascii") as limit:
        limit.write(str(BLOCK // 1024))


def fill(path):
    """Takes every page that is left."""
    with open(path, "wb", buffering=0) as file:
        for size in (MIB, 4096):
            try:
                while True:
                    file.write(b"f" * size)
            except OSError:
                pass


def punch(image, path):
    """Takes the memory behind the blocks of a file, but for its first ones, out of the image."""
    listed = subprocess.run(["filefrag", "-e", f"-b{BLOCK}", path], capture_output=True, text=True, check=True).stdout
    extents = re.findall(r"^ *[0-9]+: *([0-9]+)\.\. *[0-9]+: *([0-9]+)\.\. *[0-9]+: *([0-9]+):", listed, re.M)
    equal(len(extents) > 0, True, listed)
    for extent in extents:
        logical, physical, length = (int(number) for number in extent)
        skip = max(0, min(length, GOOD_BLOCKS - logical))
        if length > skip:
            must_run("fallocate", "--punch-hole", "--offset", str((physical + skip) * BLOCK),
                     "--length", str((length - skip) * BLOCK), image)


def puts_until_it_ends(server, size):
    """{key: value} of what was acknowledged."""
    client = Client(server)
    acked = {}
    for number in range(3000):
        key, value = b"first/%d" % (number % 50), b"%d." % number + os.urandom(size)
        if client.kv("Put", put_request(key, value))[0] != "OK":
            client.close()
            return acked, key
        acked[key] = value
    raise AssertionError("the disk never refused a write")


def holds(server, acked, but=None):
    client = Client(server)
    lost = [key for key, value in acked.items() if key != but and
            first(first(must(client.kv("Range", range_request(key=key))), 2, b""), 5, b"") != value]
    client.close()
    equal(lost, [], "acknowledged and lost")


def is_readable(path):
    try:
        with open(path, "rb") as file:
            file.read()
    except OSError as error:
        equal(error.errno, errno.EIO)
        return False
    return True


def refuses_and_recovers(kind, make):
    if os.geteuid() != 0:
        raise Unsupported("not root: cannot mount")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    which("filefrag")
    which(make[0])
    folder = scratch("failed-sync")
    below, point = os.path.join(folder, "below"), os.path.join(folder, "point")
    os.mkdir(below)
    os.mkdir(point)
    mount(below, "-t", "tmpfs", "-o", f"size={IMAGE_BYTES + 8 * MIB}", "tmpfs")
    image, filler = os.path.join(below, "image"), os.path.join(below, "filler")
    with open(image, "wb") as file:
        file.truncate(IMAGE_BYTES)
    must_run(*make, image)
    must_run("fallocate", "--length", str(IMAGE_BYTES), image)  # also what mkfs has left out
    mount(point, "-o", "loop", image)
    write_by_blocks(point)
    server = Server(data_dir=os.path.join(point, "data"), flags=FLAGS).start()
    client = Client(server)
    for number in range(20):
        must(client.kv("Put", put_request(b"first/%d" % number, b"v")))
    client.close()
    os.sync()
    segment = glob.glob(os.path.join(server.data_dir, "member/wal/*.wal"))[0]
    punch(image, segment)
    fill(filler)
    acked, unsure = puts_until_it_ends(server, 30000)
    equal(server.process.wait(20), 1, server.logged()[-1000:])
    contains(server.fatal_line(), "fdatasync")
    server.stop()
    os.unlink(filler)  # the disk is well again; the page cache is as it was
    server.start(wait=False)
    try:
        server.wait_healthy()
    except AssertionError:
        # Once the cache is dropped, ext4 in recent kernels returns EIO to every reader of the blocks that it
        # failed to write. The member must not take that for the end of its WAL: it names the remedy, which works.
        equal(server.process.returncode, 1)
        equal(is_readable(segment), False, server.logged()[-1000:])
        contains(server.logged().strip().splitlines()[-1], "input/output error; repair the disk, mount its file system again")
        unmount(point)
        mount(point, "-o", "loop", image)
        server.start()
    holds(server, acked, unsure)
    client = Client(server)
    for number in range(30):
        key, value = b"second/%d" % number, os.urandom(3000)
        must(client.kv("Put", put_request(key, value)))
        acked[key] = value
    client.close()
    server.kill()
    unmount(point)  # with it goes the cache, as in a reboot
    mount(point, "-o", "loop", image)
    server.start()
    holds(server, acked, unsure)
    equal(server.stop(), -15)
    unmount(point)
    unmount(below)
    note(f"{kind}: {len(acked)} keys, acknowledged before and after a failed sync, are there")


@test
def what_is_acknowledged_after_a_failed_sync_survives_a_reboot_on_ext4():
    refuses_and_recovers("ext4", ["mkfs.ext4", "-q", "-F", "-b", str(BLOCK)])


@test
def what_is_acknowledged_after_a_failed_sync_survives_a_reboot_on_xfs():
    refuses_and_recovers("xfs", ["mkfs.xfs", "-q", "-f"])


run()
