"""Members and the clients of test/go/load, all with mutual TLS, for bench-kubernetes and bench-large."""
import os
import subprocess
from collections.abc import Sequence

from bench_common import ROOT
from certificates import Authority, SecureServer


def database(member: SecureServer) -> str:
    """Returns the path of the member's database file."""
    return os.path.join(member.data_dir, "member/snap/db")


class Site:
    """One CA, with one certificate for all members and one for all clients."""

    def __init__(self) -> None:
        self.program = subprocess.run([f"{ROOT}/tools/go-load"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
        self.authority = Authority()
        self.certificate = self.authority.sign("member", "IP:127.0.0.1")
        self.client = self.authority.sign("apiserver")

    def member(self, binary: str, number: int, data_dir: str | None = None) -> SecureServer:
        """The member is not started. Its WAL is outside of the data directory, which may be on a slow disk."""
        member = SecureServer(self.authority, self.certificate, self.client, binary=binary, name=f"m{number}", data_dir=data_dir)
        member.peer_url = member.peer_url.replace("http:", "https:")
        member.tls += ["--peer-cert-file", self.certificate[0], "--peer-key-file", self.certificate[1],
                       "--peer-client-cert-auth", "--peer-trusted-ca-file", self.authority.ca,
                       "--wal-dir", os.path.join(member.dir, "wal")]
        return member

    def load_command(self, members: Sequence[SecureServer], case: str, flags: Sequence[str]) -> list[str]:
        """Returns the command line of one of the k8s cases."""
        return [self.program, "-endpoints", ",".join(f"127.0.0.1:{member.port}" for member in members),
                "-cacert", self.authority.ca, "-cert", self.client[0], "-key", self.client[1], *flags, f"k8s-{case}"]
