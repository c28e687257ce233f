"""A minimal Debian system with only git and make, and a clean clone of this checkout in /src. Needs root, the
network and ETCDC_LONG=1."""
import os
import subprocess

from datadir import long_form
from harness import LONG_ONLY, ROOT, Skip, Unsupported, scratch, which

PRISTINE = os.path.join(ROOT, "build/releases")  # what debootstrap made; tests work on copies
LOGS = os.path.join(ROOT, "build/test-logs")


def pristine(release: str) -> str:
    root = f"{PRISTINE}/{release}-minimal"
    if not os.path.isdir(root):
        subprocess.run(["rm", "-rf", f"{root}.new"], check=True)
        os.makedirs(PRISTINE, exist_ok=True)
        done = subprocess.run([which("debootstrap"), "--variant=minbase", "--include=git,make,ca-certificates", release,
                               f"{root}.new"], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Skip(f"debootstrap cannot install {release}: {done.stdout[-300:]}")
        os.rename(f"{root}.new", root)
    return root


class FreshSystem:
    def __init__(self, release: str) -> None:
        if not long_form():
            raise Skip(LONG_ONLY)
        if os.geteuid() != 0:
            raise Unsupported("not root: cannot mount")
        self.root = os.path.join(scratch(release), "root")
        self.log = os.path.join(LOGS, f"{release}.out")
        os.makedirs(LOGS, exist_ok=True)
        subprocess.run(["cp", "-a", pristine(release), self.root], check=True)
        # It reaches package mirrors as this host does.
        subprocess.run(["cp", "/etc/resolv.conf", "/etc/hosts", f"{self.root}/etc/"], check=True)
        # Debian's installer and container images enable security updates, and debootstrap does not. Debian 12 has clang-22 only there.
        with open(f"{self.root}/etc/apt/sources.list", "a", encoding="ascii") as sources:
            sources.write(f"deb http://deb.debian.org/debian-security {release}-security main\n")
        subprocess.run(["git", "clone", "-q", "--dissociate", ROOT, f"{self.root}/src"], check=True)

    def start(self, command: str) -> subprocess.Popen:
        """Runs a shell command in /src, with its output in self.log. The mounts vanish with the namespace.
        Unlike chroot, pivot_root lets tests create namespaces of their own."""
        script = """
mount --bind "$0" "$0"
for place in proc dev sys; do mount --rbind /$place "$0/$place"; done
cd "$0"
pivot_root . mnt
umount --lazy /mnt
cd /src
exec env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -ec "$1"
"""
        with open(self.log, "wb") as log:
            return subprocess.Popen(["unshare", "--mount", "--propagation=private", "sh", "-ec", script, self.root, command],
                                    stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def output(self) -> str:
        with open(self.log, encoding="utf-8", errors="replace") as log:
            return log.read()

    def run(self, command: str) -> str:
        status = self.start(command).wait()
        assert status == 0, f"{command}: status {status}; all output is in {self.log}\n{self.output()[-6000:]}"
        return self.output()
