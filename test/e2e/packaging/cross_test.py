"""Builds for other machines and runs the unit tests there, under qemu: arm64, and s390x for its byte order. Then a server of
that machine and one of this machine use the same directory. Only with ETCDC_LONG=1."""
import os
import subprocess

from harness import ETCD, LONG_ONLY, ROOT, Server, Skip, ctl, equal, run, test, which

MACHINES = {"arm64": "aarch64", "s390x": "s390x"}
# What reads and writes files and messages. Tests with threads and clocks take too long under qemu.
UNITS = ("bytes", "bolt", "pbwire", "pb", "json", "raftpb", "wal", "snap", "mvcc", "keyindex", "member")


def build(arch: str) -> str:
    """The folder of a build with tests."""
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)
    which(f"qemu-{MACHINES[arch]}-static")
    which(f"{MACHINES[arch]}-linux-gnu-ld")
    which("clang-22")
    subprocess.run([f"{ROOT}/tools/sysroot", arch], check=True)
    place, root = f"{ROOT}/build/cross-{arch}", f"{ROOT}/build/sysroot-{arch}"
    if not os.path.exists(f"{place}/build.ninja"):
        subprocess.run(["meson", "setup", place, "--cross-file", f"{root}/meson.ini", "--cross-file", f"{root}/qemu.ini",
                        "-Dbuildtype=debug", "-Doptimization=1", "-Dbenches=false"], cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
    subprocess.run(["ninja", "-C", place], check=True, stdout=subprocess.DEVNULL)
    return place


def works_on(arch: str) -> None:
    place = build(arch)
    done = subprocess.run(["meson", "test", "-C", place, "--no-rebuild", "--timeout-multiplier=20", *UNITS], capture_output=True,
                          text=True, check=False)
    equal(done.returncode, 0, done.stdout[-3000:])
    there = Server(binary=f"{place}/etcd")
    own = there.command
    there.command = lambda: [f"qemu-{MACHINES[arch]}-static", "-L", f"{ROOT}/build/sysroot-{arch}", *own()]
    there.start()
    ctl(there, "put", "a", "1")
    there.stop()
    here = Server(binary=ETCD, data_dir=there.data_dir).start()
    equal(ctl(here, "get", "a", "--print-value-only")[1], "1\n")
    ctl(here, "put", "b", "2")
    here.stop()
    there.start()
    equal(ctl(there, "get", "b", "--print-value-only")[1], "2\n")
    there.stop()


for machine in MACHINES:
    def on_a_machine(arch: str = machine) -> None:
        works_on(arch)
    on_a_machine.__name__ = f"it_works_on_{machine}"
    test(on_a_machine)


if __name__ == "__main__":
    run()
