"""An `etcd grpc-proxy` in front of servers."""
from collections.abc import Sequence
from typing import Protocol

from harness import ETCD, Server


class Reachable(Protocol):
    url: str


class Proxy(Server):
    """Is asked like a server, and killed and started again like one."""

    def __init__(self, servers: Sequence[Reachable], *flags: str, binary: str = ETCD) -> None:
        super().__init__(binary=binary, name="proxy", flags=flags)
        self.endpoints = ",".join(server.url.replace("http://", "") for server in servers)

    def command(self) -> list[str]:
        own = f"127.0.0.1:{self.port}"  # Go's proxy connects to what it advertises
        return [self.binary, "grpc-proxy", "start", f"--listen-addr={own}", f"--advertise-client-url={own}",
                f"--endpoints={self.endpoints}", *self.flags]
