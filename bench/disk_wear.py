"""What a trickle of puts makes the members' devices write, for bench-kubernetes. It needs root and loop devices."""
import base64
import contextlib
import http.client
import json
import os
import random
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from bench_common import cpu_seconds
from cluster import Cluster
from harness import Server, equal
from mounts import mounted, unmount

KEYS = 3000
VALUE_BYTES = 500
RATE = 10  # puts per second
WARM_UP_SECONDS = 8  # The initial keys reach the databases, also at a batch interval of 5 s.
DEVICE_BYTES = 2 << 30


class Subject(NamedTuple):
    put: Callable[[], None]
    mount_points: list[str]
    pids: list[int]


class Wear(NamedTuple):
    """Per put and member. Linux counts a cache flush as a write request."""
    written_bytes: float
    requests: float
    cpu_us: float


@contextlib.contextmanager
def device() -> Iterator[str]:
    point = mounted(DEVICE_BYTES)
    try:
        # Otherwise the kernel fills a new file system's inode tables in the background.
        subprocess.run(["mount", "-o", "remount,noinit_itable", point], check=True)
        yield point
    finally:
        unmount(point)
        Path(point).with_name("image").unlink()


@contextlib.contextmanager
def servers(binary: str, flags: Sequence[str], size: int) -> Iterator[Subject]:
    rng = random.Random(1)

    def put(key: int) -> dict[str, str]:
        return {"key": base64.b64encode(b"/wear/%d" % key).decode(), "value": base64.b64encode(rng.randbytes(VALUE_BYTES)).decode()}

    def call(method: str, body: object) -> None:
        connection.request("POST", f"/v3/kv/{method}", json.dumps(body).encode())
        response = connection.getresponse()
        equal(response.status, 200, response.read())

    with contextlib.ExitStack() as stack:
        points = [stack.enter_context(device()) for _ in range(size)]
        cluster = Cluster(members=[Server(binary, f"{point}/data", name=f"m{number}") for number, point in enumerate(points)], flags=flags)
        stack.callback(cluster.stop)
        connection = http.client.HTTPConnection("127.0.0.1", cluster.start().members[0].port, timeout=60)
        stack.callback(connection.close)
        for first in range(0, KEYS, 100):
            call("txn", {"success": [{"request_put": put(key)} for key in range(first, first + 100)]})
        yield Subject(lambda: call("put", put(rng.randrange(KEYS))), points, [member.process.pid for member in cluster.members])


@contextlib.contextmanager
def bare_log() -> Iterator[Subject]:
    """Syncs each value into blocks that were written before, so that no metadata has to change."""
    with device() as point, open(f"{point}/log", "wb", buffering=0) as file:
        for _ in range(2048):  # One large write would get large folios.
            file.write(bytes(4096))
        file.seek(0)

        def put() -> None:
            file.write(os.urandom(VALUE_BYTES))
            os.fdatasync(file.fileno())
        yield Subject(put, [point], [])


def totals(subject: Subject) -> list[float]:
    """Returns the fields of Wear, summed over the members since their start."""
    devices = [os.stat(point).st_dev for point in subject.mount_points]
    stats = [Path(f"/sys/dev/block/{os.major(one)}:{os.minor(one)}/stat").read_text(encoding="ascii").split() for one in devices]
    return [sum(512 * int(stat[6]) for stat in stats), sum(int(stat[4]) for stat in stats), 1e6 * sum(map(cpu_seconds, subject.pids))]


def measure(subjects: Sequence[Subject], seconds: float) -> list[Wear]:
    """The subjects share no device, so they run side by side."""
    def trickle(count: int) -> None:
        began = time.monotonic()
        for turn in range(count * len(subjects)):
            time.sleep(max(0, began + turn / (RATE * len(subjects)) - time.monotonic()))
            subjects[turn % len(subjects)].put()

    puts = round(seconds * RATE)
    subprocess.run(["sync", "-f", *(point for subject in subjects for point in subject.mount_points)], check=True)
    trickle(WARM_UP_SECONDS * RATE)
    before = [totals(subject) for subject in subjects]
    trickle(puts)
    return [Wear._make((new - old) / puts / len(subject.mount_points) for old, new in zip(first, totals(subject), strict=True))
            for subject, first in zip(subjects, before, strict=True)]
