"""A name server of a test's own, at port 53 of a network namespace, with an /etc/resolv.conf and an /etc/hosts of a
mount namespace. A test program calls enter() before anything else."""
import os
import shutil
import socket
import struct
import sys
import threading

from harness import scratch

HERE = "ETCDC_TEST_DNS"
DOMAIN = "example.org"
# service: [(priority, weight, port, host)]
SERVICES: dict[str, list[tuple[int, int, int, str]]] = {}
# address: its names
POINTERS: dict[str, list[str]] = {}
# Queries for names with one of these suffixes get no response, and are recorded as (name, type).
SILENT: set[str] = set()
IGNORED: list[tuple[str, int]] = []


def enter() -> None:
    """Goes on in the namespaces, where names below DOMAIN lead to 127.0.0.1 and are found without it, too."""
    if HERE not in os.environ:
        if os.getuid() != 0 or not shutil.which("unshare"):
            print("1..0 # SKIP unsupported on this host: needs root and unshare, for a DNS server at port 53")
            raise SystemExit(0)
        os.environ[HERE] = "yes"
        os.environ["NO_PROXY"] = os.environ["no_proxy"] = "*"  # An inherited proxy is unreachable from there.
        script = ("ip link set lo up && printf 'nameserver 127.0.0.1\\nsearch " + DOMAIN + "\\n' >\"$0/resolv.conf\" && "
                  "printf '127.0.0.1 localhost\\n::1 localhost\\n' >\"$0/hosts\" && "
                  "mount --bind \"$0/resolv.conf\" /etc/resolv.conf && mount --bind \"$0/hosts\" /etc/hosts && exec \"$@\"")
        os.execvp("unshare", ["unshare", "-nm", "sh", "-c", script, scratch("names"), sys.executable,
                              os.path.abspath(sys.argv[0]), *sys.argv[1:]])
    _serve()


def name_hosts(*lines: str) -> None:
    """What /etc/hosts has from here on."""
    with open("/etc/hosts", "w", encoding="utf-8") as hosts:
        hosts.write("".join(line + "\n" for line in lines))


def _label(name: str) -> bytes:
    return b"".join(bytes([len(part)]) + part.encode() for part in name.strip(".").split(".")) + b"\0"


def _answer(query: bytes) -> bytes | None:
    at, parts = 12, []
    while query[at]:
        parts.append(query[at + 1:at + 1 + query[at]].decode())
        at += 1 + query[at]
    name, (kind, _) = ".".join(parts).lower(), struct.unpack(">HH", query[at + 1:at + 5])
    if name.endswith(tuple(SILENT)):
        IGNORED.append((name, kind))
        return None
    records = []
    if kind == 33:
        records = [struct.pack(">HHH", *one[:3]) + _label(one[3]) for one in SERVICES.get(name, [])]
    elif kind == 1 and name.endswith("." + DOMAIN):
        records = [socket.inet_aton("127.0.0.1")]
    elif kind == 12:
        records = [_label(one) for one in POINTERS.get(".".join(reversed(name.split(".")[:4])), [])]
    code = 0 if records or name.endswith("." + DOMAIN) and not name.startswith("_") else 3
    head = query[:2] + struct.pack(">HHHHH", 0x8180 | code, 1, len(records), 0, 0)
    body = b"".join(b"\xc0\x0c" + struct.pack(">HHIH", kind, 1, 60, len(data)) + data for data in records)
    return head + query[12:at + 5] + body


def _serve() -> None:
    sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    sock.bind(("127.0.0.1", 53))

    def work() -> None:
        while True:
            query, who = sock.recvfrom(4096)
            if response := _answer(query):
                sock.sendto(response, who)

    threading.Thread(target=work, daemon=True).start()
