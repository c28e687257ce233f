"""A network for several members on one machine, whose links can be cut, lose packets and be slow.

This process moves into a network namespace of its own, where its clients are; each host has another one,
on a bridge between them. All of it ends with the process, and the machine's own network is not touched.

    10.99.0.254  this process       10.99.0.1, .2, ...  the hosts

Faults between hosts do not affect clients, which still reach every host. Kernels without netem
cannot hold packets back, so a slow link leads through this process (class Detour)."""
import ctypes
import fcntl
import heapq
import os
import random
import re
import select
import shutil
import struct
import subprocess
import threading
import time
from collections.abc import Iterable
from typing import Any

from harness import Server, Skip, Unsupported

CLONE_NEWNS, CLONE_NEWNET = 0x00020000, 0x40000000
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
CLIENTS = 253  # this process, as a source of Network.lose()
NEEDED = ("ip", "nft", "nsenter", "mount")


def _run(*command: str, stdin: str | None = None) -> None:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Unsupported(f"{' '.join(command)}: {done.stderr.strip()}")


def _leave_the_machine() -> None:
    """Own namespaces for this thread and all that it starts from here on."""
    if os.geteuid() != 0:
        raise Unsupported("not root: cannot make network namespaces")
    absent = [program for program in NEEDED if shutil.which(program) is None]
    if absent:
        raise Skip(f"not installed: {' '.join(absent)}")
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise Unsupported(f"unshare: {os.strerror(ctypes.get_errno())}")
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "*"  # An inherited proxy is unreachable from here.
    _run("mount", "--make-rprivate", "/")
    os.makedirs("/run/netns", exist_ok=True)
    _run("mount", "-t", "tmpfs", "tmpfs", "/run/netns")


class Detour(threading.Thread):
    """The way of packets that come late: out of one host's tun device, and after a while into the other's.
    They overtake each other, as the time is drawn for each."""

    FLAGS = IFF_TUN | IFF_NO_PI
    HEADER = 0  # bytes that these flags put before the IP header

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.devices: dict[bytes, int] = {}  # by address
        self.low_ms, self.high_ms = 20.0, 60.0

    def add(self, name: str, address: str) -> None:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), self.FLAGS))
        self.devices[bytes(map(int, address.split(".")))] = device

    def due(self, packet: bytes) -> float | None:
        """When a packet that is sent now arrives, on the monotonic clock; None if it is dropped."""
        return time.monotonic() + random.uniform(self.low_ms, self.high_ms) / 1000

    def run(self) -> None:
        late: list[tuple[float, int, bytes]] = []  # due, number, packet
        number = 0
        poll = select.poll()
        for device in self.devices.values():
            poll.register(device, select.POLLIN)
        while True:
            wait = None if not late else max(0.0, (late[0][0] - time.monotonic()) * 1000)
            for device, _ in poll.poll(wait):
                packet = os.read(device, 65536 + self.HEADER)
                number += 1
                if packet[self.HEADER] >> 4 == 4 and (due := self.due(packet)) is not None:
                    heapq.heappush(late, (due, number, packet))
            while late and late[0][0] <= time.monotonic():
                packet = heapq.heappop(late)[2]
                target = self.devices.get(packet[self.HEADER + 16:self.HEADER + 20])
                if target is not None:
                    try:
                        os.write(target, packet)
                    except OSError:
                        pass  # the queue is full: packets may be lost


class Network:
    """Hosts 0, 1, ... Raises Unsupported."""

    def __init__(self, size: int, detour: Detour | None = None) -> None:
        _leave_the_machine()
        _run("ip", "link", "set", "lo", "up")
        _run("ip", "link", "add", "bridge", "type", "bridge")
        _run("ip", "addr", "add", "10.99.0.254/24", "dev", "bridge")
        _run("ip", "link", "set", "bridge", "up")
        self.hosts = range(size)
        self.slow: set[tuple[int, int]] = set()
        self.detour = detour or Detour()
        for host in self.hosts:
            self._add(host)
        self.detour.start()

    def _add(self, host: int) -> None:
        name = f"h{host + 1}"
        _run("ip", "netns", "add", name)
        _run("ip", "link", "add", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", name)
        _run("ip", "link", "set", f"to-{name}", "master", "bridge", "up")
        self.detour.add(f"tun-{name}", self.address(host))
        _run("ip", "link", "set", f"tun-{name}", "netns", name)
        for line in ("link set lo up", f"addr add {self.address(host)}/24 dev eth0", "link set eth0 up",
                     f"link set tun-{name} up"):
            _run("ip", "-n", name, *line.split())
        _run(*self.inside(host), "nft", "-f", "-",
             stdin="table ip links { chain input { type filter hook input priority 0; }; }")

    def address(self, host: int) -> str:
        return f"10.99.0.{host + 1}"

    def inside(self, host: int) -> list[str]:
        """What to write in front of a command that is to run there; the process stays the same one."""
        return ["nsenter", f"--net=/run/netns/h{host + 1}", "--"]

    def lose(self, source: int, target: int, percent: int = 100) -> None:
        """So many of the packets from `source` to `target` do not arrive; the way back stays as it is."""
        some = "" if percent == 100 else f"numgen random mod 100 < {percent} "
        _run(*self.inside(target), "nft", "-f", "-",
             stdin=f"add rule ip links input ip saddr {self.address(source)} {some}counter drop")

    def dropped(self, target: int) -> int:
        """The number of packets that `target` has lost since the last heal()."""
        rules = subprocess.check_output([*self.inside(target), "nft", "list", "chain", "ip", "links", "input"], text=True)
        return sum(map(int, re.findall(r"packets (\d+)", rules)))

    def delay(self, one: int, other: int) -> None:
        """Packets between the two take the detour: by default they are late and out of order."""
        for source, target in ((one, other), (other, one)):
            self.slow.add((source, target))
            _run("ip", "-n", f"h{source + 1}", "route", "replace", f"{self.address(target)}/32",
                 "dev", f"tun-h{source + 1}", "src", self.address(source))

    def cut_off(self, host: int, others: Iterable[int]) -> None:
        """Nothing goes between it and those."""
        for other in others:
            if other != host:
                self.lose(host, other)
                self.lose(other, host)

    def heal(self) -> None:
        for host in self.hosts:
            _run(*self.inside(host), "nft", "flush", "chain", "ip", "links", "input")
        for source, target in self.slow:
            _run("ip", "-n", f"h{source + 1}", "route", "del", f"{self.address(target)}/32")
        self.slow.clear()


class Host(Server):
    """A member at an address of the network."""

    def __init__(self, network: Network, number: int, **options: Any) -> None:
        super().__init__(**options)
        self.network, self.number = network, number
        self.url = f"http://{network.address(number)}:2379"
        self.peer_url = f"http://{network.address(number)}:2380"

    def command(self) -> list[str]:
        return self.network.inside(self.number) + list(super().command())
