"""conditions.py imposes what a profile says, and a cluster works under one. Only lower bounds on time are
checked, which a slow machine cannot break."""
import concurrent.futures
import os
import subprocess
import sys
import time

from harness import equal, run, test
from cluster import Load, same_state
from conditions import HOSTS, MBIT, MEMBERS, PROFILES, Link, Profile, bytes_sent, cluster_under, network_under
from slowfs import Disk, drop_cache, slow_disk

DEADLINE_SECONDS = 120

# Answers each line "UP DOWN" with DOWN bytes, after it has read UP bytes.
SERVER = """
import socket
listener = socket.create_server(("", 7000))
print(flush=True)
stream = listener.accept()[0].makefile("rwb")
for line in stream:
    up, down = map(int, line.split())
    stream.read(up)
    stream.write(bytes(down))
    stream.flush()
"""
# Prints the seconds of each exchange.
CLIENT = """
import socket, sys, time
stream = socket.create_connection((sys.argv[1], 7000)).makefile("rwb")
for line in sys.argv[2:]:
    up, down = map(int, line.split())
    began = time.monotonic()
    stream.write(line.encode() + b"\\n" + bytes(up))
    stream.flush()
    assert len(stream.read(down)) == down
    print(time.monotonic() - began)
"""


def at_least(got, bound, what):
    assert got >= bound, f"{what}: {got:.4f}, below {bound:.4f}"


def timed(function, *args):
    began = time.monotonic()
    function(*args)
    return time.monotonic() - began


@test
def a_deleted_file_that_is_still_open_does_not_keep_its_directory_on_a_slow_disk():
    with slow_disk(Disk(0, 1e9, 0)) as point:
        os.mkdir(directory := point + "/member")
        with open(directory + "/file", "wb"):
            os.unlink(directory + "/file")
            os.rmdir(directory)
        equal(os.listdir(point), [])


@test
def a_slow_link_has_its_rtt_and_its_bandwidth_in_both_directions():
    client, size = HOSTS - 1, 500_000
    profile = Profile.uniform(Link(3, 80 * MBIT), PROFILES["edge"].disks[0]).uneven(link=client)
    network, link = network_under(profile), profile.links[client]
    before = bytes_sent([client], [0])
    with subprocess.Popen([*network.inside(0), sys.executable, "-c", SERVER], stdout=subprocess.PIPE) as server:
        try:
            equal(server.stdout.readline(), b"\n")
            out = subprocess.run([*network.inside(client), sys.executable, "-c", CLIENT, network.address(0),
                                  *["0 1"] * 5, f"{size} 1", f"0 {size}"],
                                 stdout=subprocess.PIPE, timeout=DEADLINE_SECONDS, check=True).stdout
        finally:
            server.kill()
    *pings, upload, download = map(float, out.split())
    at_least(min(pings), link.rtt_ms / 1000, "round trip")
    at_least(upload, size / link.bytes_per_second, "upload")
    at_least(download, size / link.bytes_per_second, "download")
    at_least(bytes_sent([client], [0]) - before, size, "bytes counted")


@test
def a_slow_disk_has_its_fsync_latency_shared_throughput_and_read_latency():
    disk, data = Disk(fsync_ms=50, bytes_per_second=4e6, read_ms=100), os.urandom(1_000_000)

    def write(path, content):
        with open(path, "wb", buffering=0) as file:
            file.write(content)
            os.fdatasync(file.fileno())

    def read(path, content):
        with open(path, "rb") as file:
            assert file.read() == content, f"{path} has changed"

    with slow_disk(disk) as directory, concurrent.futures.ThreadPoolExecutor() as pool:
        small, *large = (os.path.join(directory, name) for name in "abc")
        at_least(timed(write, small, b"x"), disk.fsync_ms / 1000, "fsync")
        at_least(timed(lambda: list(pool.map(write, large, [data, data]))), 2 * len(data) / disk.bytes_per_second,
                 "two concurrent writers")
        drop_cache(directory)
        at_least(timed(read, small, b"x"), disk.read_ms / 1000, "uncached read")
        at_least(timed(read, large[0], data), len(data) / disk.bytes_per_second, "large uncached read")
    assert not os.path.ismount(directory)


@test
def a_cluster_at_the_edge_keeps_acknowledged_writes_when_all_members_are_killed():
    profile = PROFILES["edge"]
    with cluster_under(profile) as cluster:
        began, before = time.monotonic(), bytes_sent(range(MEMBERS), range(MEMBERS))
        with Load(cluster.members, writers=MEMBERS) as load:
            load.wait_for_writes(20, DEADLINE_SECONDS)
        # A commit needs a round trip to a follower and an fsync there.
        at_least((time.monotonic() - began) / max(writer.count for writer in load.writers),
                 (profile.links[0].rtt_ms + profile.disks[0].fsync_ms) / 1000, "seconds per put")
        assert bytes_sent(range(MEMBERS), range(MEMBERS)) > before, "the members bypass the links"
        for member in cluster.members:
            member.kill()
            drop_cache(member.data_dir)
        cluster.start()
        same_state(cluster.members, DEADLINE_SECONDS)
        cluster.converge()


if __name__ == "__main__":
    run()
