"""Hosts for packaged_hosts.Site on which nothing is imitated: each boots Debian's systemd in its own namespaces, and has
apt, dpkg and sshd. Needs root and cgroup2; the first use of a release needs the network."""
import fcntl
import functools
import hashlib
import itertools
import os
import shutil
import subprocess
from pathlib import Path

from harness import Unsupported, scratch, wait_until
from fresh_system import PRISTINE, pristine
from machine import QUIET, ours
from packaged_hosts import Host, Site

PACKAGES = "systemd-sysv, dbus, procps, openssl, curl, openssh-server, openssh-client, strace, age, rclone"
# Debian's etcd stays in apt's cache, so that hosts install it without a network.
PREPARE = """
export DEBIAN_FRONTEND=noninteractive
mount -t proc proc /proc
printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
apt-get update
apt-get satisfy -y --no-install-recommends "$0"
apt-get install -y --download-only etcd-server etcd-client
rm /usr/sbin/policy-rc.d
systemctl mask apt-daily.timer apt-daily-upgrade.timer
mkdir -p -m 700 /root/.ssh; cd /root/.ssh
ssh-keygen -q -t ed25519 -N '' -f id_ed25519; cp id_ed25519.pub authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >known_hosts
: >/etc/machine-id; : >/etc/resolv.conf
"""
# systemd cannot change the real host, because /dev is its own, and /sys and /proc/sys are read-only.
BOOT = """
cd "$0"
mount -t tmpfs tmpfs .; cd "$0"; mkdir upper work root
mount -t overlay -o "lowerdir=$1,upperdir=upper,workdir=work" overlay root; cd root
echo "$2" >etc/hostname; echo '127.0.0.1 localhost' >etc/hosts; hostname "$2"
mount -t proc proc proc; mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys; mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do cp -a /dev/$device dev; done
mkdir dev/pts; mount -t devpts -o ptmxmode=666 devpts dev/pts; ln -s pts/ptmx dev/ptmx
pivot_root . mnt; umount --lazy /mnt
exec env -i container=other setpriv --bounding-set=-sys_module,-sys_time,-sys_rawio,-syslog,-audit_read,-audit_control /lib/systemd/systemd
"""
numbers = itertools.count()


@functools.cache
def system(release: str) -> str:
    """Returns a root directory with all that our packages and the manual need."""
    needs = ", ".join([PACKAGES, *(subprocess.check_output(["dpkg-deb", "-f", deb, "Depends"], text=True).strip()
                                   for deb in ours("etcd.c-server", "etcd.c-client"))])
    root = f"{PRISTINE}/{release}-systemd-{hashlib.sha256((needs + PREPARE).encode()).hexdigest()[:8]}"
    os.makedirs(PRISTINE, exist_ok=True)
    with open(f"{PRISTINE}/{release}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.isdir(root):
            subprocess.run(["rm", "-rf", f"{root}.new"], check=True)
            subprocess.run(["cp", "-a", pristine(release), f"{root}.new"], check=True)
            subprocess.run(["cp", "/etc/resolv.conf", "/etc/hosts", f"{root}.new/etc/"], check=True)
            done = subprocess.run(["unshare", "--mount", "chroot", f"{root}.new", "sh", "-ec", PREPARE, needs], env=QUIET,
                                  stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
            os.rename(f"{root}.new", root)
    return root


def new_cgroup() -> Path:
    """systemd takes over the cgroup in which it starts."""
    mounts = subprocess.run(["findmnt", "-nt", "cgroup2", "-o", "TARGET"], capture_output=True, text=True, check=False).stdout.split()
    if not mounts:
        raise Unsupported("cgroup2 is not mounted")
    own, = (line[3:] for line in Path("/proc/self/cgroup").read_text(encoding="ascii").splitlines() if line.startswith("0::"))
    cgroup = Path(mounts[0] + own, f"etcdc-{os.getpid()}-{next(numbers)}")
    try:
        cgroup.mkdir()
    except OSError as error:
        raise Unsupported(f"cannot create a cgroup: {error}") from error
    return cgroup


class BootedHost(Host):
    """It has our packages in /root, and no etcd installed."""

    def __init__(self, release: str, site: Site, name: str) -> None:
        super().__init__(site, name)
        self.cgroup = new_cgroup()
        self.outer = subprocess.Popen(
            ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', self.cgroup, *self.on_network, "setpriv", "--pdeathsig=KILL",
             "unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child", "sh", "-ec", BOOT, scratch(name), system(release), name],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        self.init = ""
        try:
            wait_until(self.has_booted, f"systemd on {name}")
            for deb in ours("etcd.c-server", "etcd.c-client"):
                shutil.copy(deb, self.path("root"))
            self.open_shell()
        except BaseException:
            self.close()
            raise

    def has_booted(self) -> bool:
        assert self.outer.poll() is None, f"the boot of {self.name} has failed"
        self.init = Path(f"/proc/{self.outer.pid}/task/{self.outer.pid}/children").read_text(encoding="ascii").strip()
        # Until it runs systemd, the process may still have the real host's root directory.
        return (bool(self.init) and Path(f"/proc/{self.init}/comm").read_text(encoding="ascii") == "systemd\n" and
                self.ask("systemctl", "is-system-running") in ("running", "degraded"))

    def inside(self) -> list[str]:
        return ["nsenter", "--all", f"--target={self.init}"]

    def path(self, name: str) -> Path:
        return Path(f"/proc/{self.init}/root", name.lstrip("/"))

    def ask(self, *command: str) -> str:
        """Returns the output of a command whose status does not matter."""
        return subprocess.run([*self.inside(), *command], env=QUIET, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False).stdout.strip()

    def pid(self, unit: str = "etcd") -> int:
        """Returns 0 if the service does not run."""
        return int(self.ask("systemctl", "show", "--value", "-p", "MainPID", unit))

    def is_running(self) -> bool:
        return self.pid() != 0

    def tail(self) -> str:
        return "\n".join(line[:400] for line in self.ask("journalctl", "-u", "etcd", "-u", "etcd-backup", "-o", "cat", "-n", "12").splitlines())

    def kill(self) -> None:
        self.output("systemctl kill --signal=KILL etcd; systemctl stop etcd")

    def failures(self) -> list[str]:
        """systemd restarts a service that fails, which would hide the failure from a test."""
        exits = self.ask("journalctl", "-u", "etcd", "-u", "etcd-backup", "-o", "cat", "-g", "Main process exited")
        return [f"{self.name}: {line}" for line in exits.splitlines() if "status=9/KILL" not in line]

    def close(self) -> None:
        self.outer.kill()
        self.outer.wait()
        wait_until(lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text(), f"the end of {self.name}")
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)


def booted(release: str) -> Site:
    """Call system() first, because a site leaves the real host's network."""
    return Site(new_host=functools.partial(BootedHost, release))
