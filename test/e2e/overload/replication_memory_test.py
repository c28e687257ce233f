"""A member at 90 % of --max-memory-bytes stays within the documented overshoot while the others accept a flood of writes."""
import signal
import threading
import time
from pathlib import Path

from grpc import RpcError

from harness import IS_SANITIZED, Unsupported, long_tier, memory_within, run, scratch, test, wait_until
from badfs import shim
from cluster import Cluster
from pbtiny import Client, put_request

MIB = 1 << 20
LIMIT = 120 * MIB  # The fault "leak" of test/badfs.c takes 105 MiB of it.
OVERSHOOT = 20 * MIB  # docs/reference/limits.md
FORWARDED = LIMIT // 16  # by each follower, likewise


class Flood(threading.Thread):
    """Keeps 15 MB of puts in flight."""

    def __init__(self, member, value_bytes):
        super().__init__(daemon=True)
        self.client, self.value_bytes, self.written, self.is_over = Client(member), value_bytes, 0, False
        self.start()

    def run(self):
        put, request = self.client.channel.unary_unary("/etcdserverpb.KV/Put"), put_request(b"k", bytes(self.value_bytes))
        while not self.is_over:
            for call in [put.future(request, timeout=30) for _ in range(15_000_000 // self.value_bytes)]:
                try:
                    call.result()
                    self.written += self.value_bytes
                except RpcError:
                    time.sleep(0.005)
        self.client.close()


def flood_the_others(is_leader=False, value_bytes=1_000_000, fault=None):
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    cluster, host = Cluster(flags=[f"--max-memory-bytes={LIMIT}"]), Path(scratch("host"))
    full, *others = cluster.members
    full.flags = [*full.flags, "--sandbox=off"]
    full.env = {"LD_PRELOAD": shim(), "BADFS_HOST": str(host), "ETCDC_FORCE_OFFLOAD": "1"}
    (host / "leak").touch()
    cluster.start().lead(full if is_leader else others[0])
    peak, is_over = [0], threading.Event()

    def sample():
        while not is_over.wait(0.002):
            peak[0] = max(peak[0], int(Path(f"/proc/{full.process.pid}/status").read_text().split("RssAnon:")[1].split()[0]) * 1024)

    def await_writes(megabytes):
        target = sum(flood.written for flood in floods) + megabytes * 1_000_000
        wait_until(lambda: sum(flood.written for flood in floods) >= target, f"{megabytes} MB of writes")

    sampler = threading.Thread(target=sample, daemon=True)
    sampler.start()
    floods = [Flood(member, value_bytes) for member in others]
    try:
        await_writes(30)
        if fault == "pause":
            full.process.send_signal(signal.SIGSTOP)
            await_writes(30)
            full.process.send_signal(signal.SIGCONT)
        elif fault:
            (host / fault).touch()
            await_writes(60)
            (host / fault).unlink()
        await_writes(60)
    finally:
        is_over.set()
        for flood in floods:
            flood.is_over = True
    for thread in sampler, *floods:
        thread.join()
    print(f"# peak {peak[0] // MIB} MiB")
    memory_within(peak[0], LIMIT + OVERSHOOT + is_leader * len(others) * FORWARDED, "the peak")
    cluster.converge()
    cluster.stop()


@test
def a_follower_with_a_slow_disk():
    flood_the_others(fault="slow-disk")


@test
@long_tier
def a_leader():
    flood_the_others(is_leader=True)


@test
@long_tier
def a_follower_with_a_stalled_disk():
    flood_the_others(fault="stalled-disk")


@test
@long_tier
def a_follower_that_was_paused():
    flood_the_others(value_bytes=100_000, fault="pause")


run()
