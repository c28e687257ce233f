"""Goes on in a network namespace of its own, where no other program has a port."""
import fcntl
import os
import socket
import struct
import subprocess
import sys

from harness import Unsupported

ALONE = "ETCDC_TEST_ALONE"  # set in the namespace
SIOCSIFFLAGS, SIOCSIFADDR = 0x8914, 0x8916
IFF_UP_RUNNING = 0x41


def be_alone(addresses: list[str]) -> None:
    """Starts this program anew in a network namespace, where the machine allows that. There the loopback
    device has these addresses as well."""
    if ALONE not in os.environ:
        alone = ["unshare"] + (["-n"] if os.getuid() == 0 else ["-rn"])
        if subprocess.run(alone + ["true"], capture_output=True, check=False).returncode == 0:
            os.environ[ALONE] = "yes"
            os.execvp("unshare", alone + [sys.executable] + sys.argv)
        return
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH14x", b"lo", IFF_UP_RUNNING))
        for number, address in enumerate(addresses):
            name = b"lo:%d" % number
            fcntl.ioctl(any_socket, SIOCSIFADDR, struct.pack("16sHH4s8x", name, socket.AF_INET, 0,
                                                             socket.inet_aton(address)))


def need_to_be_alone() -> None:
    """At the start of a test that takes well-known ports."""
    if ALONE not in os.environ:
        raise Unsupported("needs a network namespace, for port 2379")
