"""A proxy that ends its connections as nginx does: after so many requests it sends GOAWAY, serves the
streams that run, and ignores later ones. It passes frames on and understands only their heads."""
import socket
import threading

from h2raw import ACK, GOAWAY, HEADERS, PING, PREFACE, frame, u32


class GoawayProxy:
    """Listens on `port` of loopback, in front of the server on `target` (a port, too)."""

    def __init__(self, port: int, target: int, requests: int) -> None:
        self.target = target
        self.requests = requests
        self.connections = 0
        self.goaways = 0
        self.ignored = 0
        self.pings = 0  # of clients
        self.listener = socket.create_server(("127.0.0.1", port))
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self.listener.close()

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            self.connections += 1
            server = socket.create_connection(("127.0.0.1", self.target))
            for one in (client, server):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            lock = threading.Lock()
            threading.Thread(target=self._upwards, args=(client, server, lock), daemon=True).start()
            threading.Thread(target=self._downwards, args=(server, client, lock), daemon=True).start()

    def _upwards(self, client: socket.socket, server: socket.socket, lock: threading.Lock) -> None:
        """Header blocks of ignored streams never reach the server, and no later ones do: its
        decompression stays right."""
        source = client.makefile("rb")
        count = 0
        last = 0
        try:
            server.sendall(source.read(len(PREFACE)))
            while head := source.read(9):
                body = source.read(int.from_bytes(head[:3], "big"))
                stream = int.from_bytes(head[5:9], "big")
                if last and stream > last:
                    self.ignored += head[3] == HEADERS
                    continue
                self.pings += head[3] == PING and not head[4] & ACK
                server.sendall(head + body)
                count += head[3] == HEADERS
                if count == self.requests and not last:
                    last = stream
                    self.goaways += 1
                    with lock:
                        client.sendall(frame(GOAWAY, 0, 0, u32(last) + u32(0)))
        except OSError:
            pass
        _end(server)

    def _downwards(self, server: socket.socket, client: socket.socket, lock: threading.Lock) -> None:
        source = server.makefile("rb")
        try:
            while head := source.read(9):
                body = source.read(int.from_bytes(head[:3], "big"))
                with lock:
                    client.sendall(head + body)
        except OSError:
            pass
        _end(client)


def _end(end: socket.socket) -> None:
    try:
        end.shutdown(socket.SHUT_RDWR)
    except OSError:
        pass
