"""A read replica on loopback, for tests and benchmarks."""
from collections.abc import Sequence

from harness import Server


class Replica(Server):
    def __init__(self, name: str, voters: Sequence[Server], flags: Sequence[str] = ()) -> None:
        super().__init__(name=name, flags=["--join=" + ",".join(voter.url for voter in voters), "--read-replica", *flags])

    def command(self) -> list[str]:
        return [self.binary, "--name", self.name, "--data-dir", self.data_dir, "--listen-client-urls", self.url,
                "--advertise-client-urls", self.url, "--listen-peer-urls", self.peer_url, *self.flags]
