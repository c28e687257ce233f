"""Runs a container's command line without a container engine.

The process gets a network namespace of netns.py, and a read-only root directory with only our programs, the system's
libraries and its volumes. Like the image, that has no shell. Names resolve through one hosts file, also in the test."""
import os
import shlex
import shutil
import subprocess
from pathlib import Path

from harness import BUILD, Server, scratch
from netns import Network


class Engine:
    """Addresses and names for containers. It moves this process into new namespaces, so create it before any thread."""

    def __init__(self, size: int) -> None:
        self.network = Network(size)
        self.hosts = Path(scratch("names"), "hosts")
        self.hosts.touch(0o644)
        self.publish([])
        subprocess.run(["mount", "--bind", self.hosts, "/etc/hosts"], check=True)

    def publish(self, records: list[tuple[str, str]]) -> None:
        """Replaces all records, which are pairs of an address and a name."""
        text = "".join(f"{address} {name}\n" for address, name in [("127.0.0.1", "localhost"), *records])
        if self.hosts.read_text(encoding="ascii") != text:
            with open(self.hosts, "r+", encoding="ascii") as file:  # A bind mount would not follow a rename.
                file.write(text)
                file.truncate()


class Container(Server):
    """`mounts` maps a path in the container to a directory and whether it is read-only."""

    def __init__(self, engine: Engine, host: int, words: list[str], variables: dict[str, str],
                 mounts: dict[str, tuple[str, bool]], user: str = "0:0") -> None:
        super().__init__()
        self.words = words
        self.address = engine.network.address(host)
        self.url = f"http://{self.address}:2379"
        root = Path(self.dir, "root")
        libraries = {path: (path, True) for path in ("/usr/lib", "/lib", "/lib64") if os.path.isdir(path)}
        mounts = {**libraries, "/usr/local/bin": (os.path.abspath(BUILD), True), **mounts}
        for path in ("/etc", "/proc", "/dev", *mounts):
            (root / path[1:]).mkdir(parents=True, exist_ok=True)
        (root / "etc/hosts").touch()
        (root / "etc/host.conf").write_text("multi on\n", encoding="ascii")
        (root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\n", encoding="ascii")
        steps = [["mount", "-o", "bind,ro", str(root), str(root)], ["mount", "--bind", str(engine.hosts), f"{root}/etc/hosts"]]
        steps += [["mount", "--rbind", path, f"{root}{path}"] for path in ("/proc", "/dev")]
        steps += [["mount", "-o", "bind,ro" if is_read_only else "bind", source, f"{root}{path}"]
                  for path, (source, is_read_only) in mounts.items()]
        self.prefix = [*engine.network.inside(host), "unshare", "-m", "sh", "-ec", "; ".join(map(shlex.join, steps)) + '; exec "$@"', "-",
                       "setpriv", "--no-new-privs", "--bounding-set=-all,+sys_chroot,+setuid,+setgid",
                       "env", "-i", "PATH=/usr/local/bin", *(f"{name}={value}" for name, value in variables.items()),
                       str(shutil.which("chroot")), f"--userspec={user}", str(root)]

    def command(self) -> list[str]:
        return self.prefix + self.words

    def exec_script(self) -> str:
        """Returns a shell command that runs its arguments with this container's address, volumes and variables."""
        return f'exec {shlex.join(self.prefix)} "$@"'
