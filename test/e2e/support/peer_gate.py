"""Cuts one member of a cluster off from the others, as a broken network does, while clients reach all of them.

Each member listens on its own peer port and advertises one of the gate, which passes bytes on. Who calls says
so in the field X-Server-From of the first request; connections from or to a member that is cut off are closed.
"""
import re
import socket
import threading
import time

from cluster import Cluster, status
from harness import free_port, wait_until

LINK_HEARTBEAT = b"1\r\n\0\r\n"  # of the MsgApp stream, as an HTTP chunk


class PeerGate:
    """Stands before the members of a cluster that has not been started."""

    def __init__(self, cluster: Cluster) -> None:
        self.lock = threading.Lock()
        self.links: list[tuple[set[str], list[socket.socket]]] = []
        self.cut_off: set[str] = set()  # ids and names
        self.without_log = ""  # the id of a member that gets no entries, but all other messages
        self.keeps_log_stream = False  # Otherwise its silent stream of entries times out after 5 s.
        self.log_streams: list[str] = []  # the reader's id for each stream of entries that a member has accepted
        self.breaks_at = 0  # bytes: the next request that is as long breaks off there; 0: none does
        self.refuses_snapshots = False
        self.probe_delays: dict[str, float] = {}  # seconds by name: probes of the round trip reach it this late
        ports = {member.name: free_port() for member in cluster.members}
        founders = ",".join(f"{name}=http://127.0.0.1:{port}" for name, port in ports.items())
        for member in cluster.members:
            port = ports[member.name]
            member.flags += ["--initial-cluster", founders,
                             "--initial-advertise-peer-urls", f"http://127.0.0.1:{port}"]
            listener = socket.create_server(("127.0.0.1", port))
            threading.Thread(target=self._accept, args=(listener, member.name, member.peer_port), daemon=True).start()

    def cut(self, member, metadata=()) -> None:
        """Returns when the member knows no leader."""
        number = status(member, metadata)["id"]
        self.cut_off = {member.name, f"{number:x}"}
        self.disconnect(self.cut_off)
        wait_until(lambda: not status(member, metadata)["leader"], f"{member.name} loses its leader")

    def disconnect(self, member: set[str]) -> None:
        """Closes the open connections of the member with this name and id."""
        with self.lock:
            for ends, sockets in self.links:
                if ends & member:
                    for one in sockets:
                        _end(one)

    def join(self) -> None:
        self.cut_off = set()

    def delay_probe(self, name: str, piece: bytes) -> None:
        """For each piece of a request: a probe can reuse a connection that began with another request."""
        if name in self.probe_delays and piece.startswith(b"GET /raft/probing"):
            time.sleep(self.probe_delays[name])

    def _accept(self, listener: socket.socket, name: str, port: int) -> None:
        while True:
            caller, _ = listener.accept()
            threading.Thread(target=self._pass, args=(caller, name, port), daemon=True).start()

    def _pass(self, caller: socket.socket, name: str, port: int) -> None:
        head = b""
        try:
            while b"\r\n\r\n" not in head and (more := caller.recv(65536)):
                head += more
            source = re.search(rb"(?i)\r\nX-Server-From: *(\w+)", head)
            ends = {name, source.group(1).decode() if source else ""}
            with self.lock:
                if ends & self.cut_off or (self.refuses_snapshots and b" /raft/snapshot" in head):
                    caller.close()
                    return
                member = socket.create_connection(("127.0.0.1", port))
                self.links.append((ends, [caller, member]))
            self.delay_probe(name, head)
            member.sendall(head)
        except OSError:
            caller.close()
            return
        reader = source.group(1).decode() if source and b"/raft/stream/msgapp" in head else ""
        threading.Thread(target=self._answer, args=(member, caller, reader), daemon=True).start()
        _pump(caller, member, self, name)

    def _answer(self, member: socket.socket, caller: socket.socket, reader: str) -> None:
        """`reader`: the id of the member whose entries these are; empty: something else comes."""
        try:
            while piece := member.recv(65536):
                if reader and piece.startswith(b"HTTP/1.1 200"):
                    self.log_streams.append(reader)
                if not reader or reader != self.without_log:
                    caller.sendall(piece)
                elif self.keeps_log_stream:
                    caller.sendall(LINK_HEARTBEAT)
        except OSError:
            pass
        _end(member)
        _end(caller)


def _pump(source: socket.socket, target: socket.socket, gate: PeerGate, name: str) -> None:
    passed = 0
    try:
        while piece := source.recv(65536):
            gate.delay_probe(name, piece)
            target.sendall(piece)
            passed += len(piece)
            if 0 < gate.breaks_at <= passed:
                gate.breaks_at = 0
                break
    except OSError:
        pass
    _end(source)
    _end(target)


def _end(one: socket.socket) -> None:
    try:
        one.shutdown(socket.SHUT_RDWR)
    except OSError:
        pass
