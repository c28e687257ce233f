"""A cluster under production conditions, for any end-to-end test or benchmark and any etcd binary.

    with cluster_under(PROFILES["edge"]) as cluster:
        subprocess.run([*cluster.on_client(0), ETCDCTL, "--endpoints", cluster.endpoints, "put", "k", "v"])

Three members and two client hosts each have a network namespace (netns.py) and a link; each member has a disk
(slowfs.py). The calling process reaches the members directly, so health checks and observations are neither
slowed nor counted. Latencies are lower bounds and rates upper bounds: a busy machine only makes things slower.
bench/README.md describes the model. Raises Skip without root or FUSE."""
import collections
import contextlib
import fcntl
import functools
import itertools
import os
import socket
import subprocess
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from cluster import Cluster
from netns import Detour, Host, Network
from slowfs import Disk, slow_disk

MEMBERS, CLIENTS = 3, 2  # hosts are numbered in this order
HOSTS = MEMBERS + CLIENTS
MBIT, MB = 1e6 / 8, 1e6
# A link drops packets that would queue for longer, like a router with a full buffer.
QUEUE_SECONDS = 0.1
IFF_VNET_HDR, TUNSETOFFLOAD, TUN_F_CSUM, TUN_F_TSO4 = 0x4000, 0x400454D0, 0x01, 0x02


class Link(NamedTuple):
    """A host's connection to the network. Between two hosts the larger RTT applies."""
    rtt_ms: float
    bytes_per_second: float  # in each direction, shared by all of the host's connections

    def slower(self, factor: float) -> "Link":
        return Link(self.rtt_ms * factor, self.bytes_per_second / factor)


class Profile(NamedTuple):
    links: tuple[Link, ...]  # by host
    disks: tuple[Disk, ...]  # by member

    @staticmethod
    def uniform(link: Link, disk: Disk) -> "Profile":
        return Profile((link,) * HOSTS, (disk,) * MEMBERS)

    def uneven(self, link: int | None = None, disk: int | None = None) -> "Profile":
        """The same with the link of one host, the disk of one member, or both, ten times slower."""
        return Profile(tuple(each.slower(10) if host == link else each for host, each in enumerate(self.links)),
                       tuple(each.slower(10) if host == disk else each for host, each in enumerate(self.disks)))


_CLOUD_DISK = Disk(fsync_ms=2, bytes_per_second=125 * MB, read_ms=1)
_CLOUD_ZONES = Profile.uniform(Link(2, 1000 * MBIT), _CLOUD_DISK)
PROFILES = {
    "cloud-zones": _CLOUD_ZONES,
    "cross-region": Profile.uniform(Link(100, 100 * MBIT), _CLOUD_DISK),
    "edge": Profile.uniform(Link(10, 20 * MBIT), Disk(fsync_ms=25, bytes_per_second=20 * MB, read_ms=5)),
    "uneven-member": _CLOUD_ZONES.uneven(link=MEMBERS - 1, disk=MEMBERS - 1),  # a follower
    "uneven-disk": _CLOUD_ZONES.uneven(disk=0),  # the leader's
    "uneven-client": _CLOUD_ZONES.uneven(link=HOSTS - 1),
}


class Shaper(Detour):
    """Delays each packet by its time on the sender's and the receiver's link, plus half the RTT.

    Packets keep their order. The devices use TCP segmentation offload, so that one read carries up to 64 KB and a
    Python thread can fill 1 Gbit/s."""

    FLAGS = Detour.FLAGS | IFF_VNET_HDR
    HEADER = 10  # struct virtio_net_hdr

    def __init__(self) -> None:
        super().__init__()
        self.hosts: dict[bytes, int] = {}  # by address
        self.links: Sequence[Link] = _CLOUD_ZONES.links  # replaced as a whole by other threads
        self.sent: collections.Counter[tuple[int, int]] = collections.Counter()  # bytes by source and target
        self.uplink_idle_at, self.downlink_idle_at = [0.0] * HOSTS, [0.0] * HOSTS

    def add(self, name: str, address: str) -> None:
        super().add(name, address)
        packed = socket.inet_aton(address)
        self.hosts[packed] = len(self.hosts)
        fcntl.ioctl(self.devices[packed], TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)

    def due(self, packet: bytes) -> float | None:
        source, target = (self.hosts.get(packet[self.HEADER + at:self.HEADER + at + 4]) for at in (12, 16))
        if source is None or target is None:
            return None
        size, now = len(packet) - self.HEADER, time.monotonic()
        self.sent[source, target] += size
        up, down = max(now, self.uplink_idle_at[source]), max(now, self.downlink_idle_at[target])
        if max(up, down) - now > QUEUE_SECONDS:
            return None
        sender, receiver = self.links[source], self.links[target]
        up = self.uplink_idle_at[source] = up + size / sender.bytes_per_second
        down = self.downlink_idle_at[target] = down + size / receiver.bytes_per_second
        return max(up, down) + max(sender.rtt_ms, receiver.rtt_ms) / 2000


@functools.cache
def _network() -> tuple[Network, Shaper]:
    """One for the process, which cannot leave the namespaces again; they disappear when it exits."""
    shaper = Shaper()
    network = Network(HOSTS, shaper)
    for host in network.hosts:
        # The device's queue must hold a burst while the shaper's thread waits for a processor.
        subprocess.run([*network.inside(host), "ip", "link", "set", f"tun-h{host + 1}", "txqueuelen", "10000"], check=True)
    for one, other in itertools.combinations(network.hosts, 2):
        network.delay(one, other)
    return network, shaper


def network_under(profile: Profile) -> Network:
    """The process's network, with the profile's links from now on."""
    network, shaper = _network()
    shaper.links = profile.links
    return network


def bytes_sent(sources: Sequence[int], targets: Sequence[int]) -> int:
    """IP bytes between these hosts since the process began, retransmissions included."""
    sent = _network()[1].sent
    return sum(sent[pair] for pair in itertools.product(sources, targets))


class SlowCluster(Cluster):
    def __init__(self, network: Network, directories: Sequence[str], binary: str | None, flags: Sequence[str]) -> None:
        super().__init__(flags=flags, members=[
            Host(network, host, name=f"m{host + 1}", binary=binary, data_dir=os.path.join(directory, "data"))
            for host, directory in enumerate(directories)])
        self.network = network

    def on_client(self, number: int) -> list[str]:
        """The prefix of a command that is to run on this client host."""
        return self.network.inside(MEMBERS + number)


@contextlib.contextmanager
def cluster_under(profile: Profile, binary: str | None = None, flags: Sequence[str] = ()) -> Iterator[SlowCluster]:
    """A healthy cluster whose first member leads; one at a time. Members that still run at the end are killed."""
    network = network_under(profile)
    with contextlib.ExitStack() as stack:
        cluster = SlowCluster(network, [stack.enter_context(slow_disk(disk)) for disk in profile.disks], binary, flags)
        for member in cluster.members:
            stack.callback(member.kill)
        cluster.start().lead(cluster.members[0])
        yield cluster
