"""One machine with a member, and the flags that the features of a seed give it."""
import functools
import json
import os
import signal
import subprocess
import time
import urllib.request
from pathlib import Path

from harness import ETCD, official, scratch
from mounts import mounted
from netns import Host
from previous_release import previous_server
from slowfs import Disk, Stall, slow_disk
from soak_leaders import Lifetime
from soak_plan import SHORT_TOKEN_SECONDS

CLOUD_DISK = Disk(fsync_ms=2, bytes_per_second=125e6, read_ms=1)
SMALL_QUOTA_BYTES = 32 << 20
OWN_DISK_BYTES = 4 << 30  # a sparse file


@functools.cache
def program(release, upstream="3.7"):
    if release == "upstream":
        return os.environ.get("ETCDC_THIRD") or official(upstream) + "/etcd"
    return previous_server() if release == "previous" else ETCD


class Member(Host):
    """`release` is "current", "previous" or "upstream"."""

    def __init__(self, site, number, name, release, is_replica=False):
        super().__init__(site.network, number, name=name)
        self.site, self.release, self.is_replica = site, release, is_replica
        self.address = site.network.address(number)
        self.url, self.peer_url = (f"{site.scheme}://{self.address}:{port}" for port in (2379, 2380))
        self.instance = f"{self.address}:2379"  # its label in Prometheus
        self.log = f"{site.logs}/{name}.log"
        self.lifetime = None
        self.stall = Stall()
        if site.has("cloud-disk"):
            self.disk = site.cleanup.enter_context(slow_disk(CLOUD_DISK, self.stall))
        else:
            self.disk = mounted(OWN_DISK_BYTES, "xfs") if site.has("own-disk") else scratch("disk")
        self.data_dir = f"{self.disk}/data"
        self.wal_dir = f"{self.disk}/wal" if site.has("wal-dir") else None
        self.certificate = f"{self.dir}/member.pem"
        self.cluster_flags, self.join_flags = [], []  # set by Site.configure(); a retired machine keeps its old ones
        self.env = {"ETCDC_FORCE_OFFLOAD": "1"} if site.has("io-threads") else {}
        if site.has("tls"):
            self.issue_certificate()

    @property
    def root_password(self):
        """For the clients of acked.py."""
        return self.site.passwords.get("root")

    def issue_certificate(self):
        """Replaces the certificate and its key, which share one file. Returns the certificate."""
        texts = [Path(path).read_text() for path in self.site.authority.sign(self.name, f"IP:{self.address},IP:127.0.0.1")]
        Path(self.certificate + ".new").write_text("".join(texts))
        os.replace(self.certificate + ".new", self.certificate)
        return texts[0]

    def _common_flags(self):
        site = self.site
        token_seconds = SHORT_TOKEN_SECONDS if site.has("short-tokens") else 300
        yield from (f"--name={self.name}", f"--data-dir={self.data_dir}", f"--listen-metrics-urls=http://{self.address}:2381",
                    f"--listen-client-urls={self.url}", f"--advertise-client-urls={self.url}", "--bcrypt-cost=4",
                    f"--listen-peer-urls={self.peer_url}", f"--initial-advertise-peer-urls={self.peer_url}")
        if site.has("tls"):
            for side in ("--", "--peer-"):
                yield from (f"{side}cert-file={self.certificate}", f"{side}key-file={self.certificate}",
                            f"{side}trusted-ca-file={site.authority.ca}", f"{side}client-cert-auth")
        if site.has("jwt"):
            yield f"--auth-token=jwt,sign-method=ES256,priv-key={site.token_key},ttl={token_seconds}s"
        else:
            yield f"--auth-token-ttl={token_seconds}"
        if self.wal_dir:
            yield f"--wal-dir={self.wal_dir}"
        if site.has("compaction"):
            yield "--auto-compaction-retention=10s"
        if site.has("frequent-snapshots"):
            yield from ("--snapshot-count=100", "--snapshot-catchup-entries=50")
        if ("exceed_space",) in site.plan.steps:
            yield f"--quota-backend-bytes={SMALL_QUOTA_BYTES}"

    def _own_flags(self):
        site = self.site
        yield from self.join_flags
        if "io-threads" in site.plan.profile.features:
            yield f"--io-threads={2 if site.has('io-threads') else 0}"
        if site.has("priorities") and not self.is_replica:
            yield f"--leader-priority={site.plan.generator('priority/' + self.name).randrange(3)}"
        if site.has("frequent-snapshots"):
            yield "--snapshot-catchup-bytes=0"
        if site.has("strict-sandbox"):
            yield "--sandbox=strict"
        if site.has("audit-log"):
            yield f"--audit-log={self.dir}/audit.log"

    def command(self):
        own = () if self.release == "upstream" else self._own_flags()
        self.binary = program(self.release, self.site.plan.profile.upstream)
        return [*self.network.inside(self.number), self.binary, *self._common_flags(), *self.cluster_flags, *own, *self.flags]

    def start(self, *flags):
        """The flags apply to this start alone."""
        self.flags = flags
        self.site.journal.facts.add(self.release)  # ETCDC_SOAK_RELEASE can add one that the plan lacks
        self.site.note(" ".join((f"start {self.name} ({self.release}, {self.address})", *flags)))
        self.lifetime = Lifetime(self.release, self.log, time.monotonic())
        self.site.journal.lifetimes.append(self.lifetime)
        super().start(wait=False)
        self.process.expect_exit(0, 1, 2)  # the soak judges these itself

    def stop(self, signum=signal.SIGTERM):
        if self.is_running():
            self.site.note(f"{signum.name} to {self.name}")
        elif self.process is not None and self in self.site.members:
            self.site.journal.report("stopped", self.exit_reason())
        self._terminate(signum)

    def accept_exit(self):
        """Stops a member that was allowed to exit by itself."""
        if self.process is not None:
            self.site.note(f"SIGKILL to {self.name}" if self.is_running() else self.exit_reason())
        self._terminate(signal.SIGKILL)

    def _terminate(self, signum):
        super().stop(signum)
        if self.process is not None:
            self.lifetime.ended = time.monotonic()
        self.process = None

    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def exit_reason(self):
        lines = self.logged().splitlines()[-100:]
        serious = [line for line in lines if '"level":"fatal"' in line or line.startswith("panic:")] or lines
        return f"{self.name} ({self.release}) exited with {self.process.returncode}: {serious[-1].rpartition('msg')[2][:400]}"

    def erase(self, keeps_wal=False):
        assert not self.is_running()
        subprocess.run(["rm", "-rf", self.data_dir, *([self.wal_dir] if self.wal_dir and not keeps_wal else [])], check=True)

    def _fetch(self, path):
        """The body of a response from the metrics port, or an empty text."""
        try:
            with urllib.request.urlopen(f"http://{self.address}:2381{path}", timeout=10) as response:
                return response.read().decode()
        except OSError:
            return ""

    def metrics(self):
        """The series without labels; none if the member does not respond."""
        lines = (line.split() for line in self._fetch("/metrics").splitlines() if line[0] != "#" and "{" not in line)
        return {name: float(value) for name, value in lines}

    def is_healthy(self, despite=""):
        return json.loads(self._fetch(f"/health?exclude={despite}") or "{}").get("health") == "true"
