"""A member starts on a disk that is full, or fills up afterwards."""
import os
import subprocess
from pathlib import Path

from harness import Server, ctl, equal, run, test, wait_until
from mounts import fill, mounted, unmount

MIB = 1 << 20


def stopped_member(kind):
    """Returns it with its mount point and its WAL segment, which holds 3 MB."""
    point = mounted(400 * MIB, kind)
    server = Server(data_dir=f"{point}/data", flags=["--heartbeat-interval=10", "--election-timeout=100"]).start()
    for _ in range(3):
        ctl(server, "put", "large", stdin="x" * 1_000_000)
    ctl(server, "put", "k", "v")
    equal(server.stop() in (0, -15), True)
    return server, point, next(Path(server.data_dir, "member/wal").glob("*.wal"))


def start_and_read(server):
    server.start(wait=False)  # With NOSPACE it is not healthy.
    wait_until(lambda: server.process.poll() is not None or ctl(server, "get", "k", check=False)[1] == "k\nv\n", "a read")
    equal(server.process.poll(), None, server.logged()[-1000:])


def tear(segment):
    """Appends the length of a record without its contents."""
    with open(segment, "r+b") as file:
        while frame := int.from_bytes(file.read(8), "little"):
            file.seek((frame & 0xffffffff) + (frame >> 56 & 7), os.SEEK_CUR)
        file.seek(-8, os.SEEK_CUR)
        file.write((4096).to_bytes(8, "little"))


@test
def unfinished_files_make_room_for_the_repair_of_the_wal():
    server, point, segment = stopped_member("xfs")  # On ext4, root could use the reserved blocks.
    for name in "snap/tmp1.snap.db", "snap/db.tmp.defrag", "wal/0.tmp":
        tear(segment)
        os.rename(fill(point, MIB), f"{server.data_dir}/member/{name}")
        start_and_read(server)
        server.stop()
        os.unlink(f"{segment}.broken")
    unmount(point)


@test
def a_sparse_copy_of_the_wal_gets_its_space_back_and_keeps_it():
    server, point, segment = stopped_member("xfs")
    size = segment.stat().st_size
    for is_sparse, free, is_whole in (True, None, True), (False, 0, True), (True, 30 * MIB, False):
        if is_sparse:
            Path(point, "filler").unlink(missing_ok=True)
            subprocess.run(["cp", "--sparse=always", "--reflink=never", segment, f"{point}/copy"], check=True)
            os.truncate(segment, 0)  # XFS would free a deleted file later.
            os.rename(f"{point}/copy", segment)
        if free is not None:
            fill(point, free)
        start_and_read(server)
        info = segment.stat()
        equal((info.st_blocks * 512 >= info.st_size, info.st_size == size), (True, is_whole), f"with {free} bytes free")
        server.stop()
    unmount(point)


run()
