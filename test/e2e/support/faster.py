"""A TCP relay that lets a test act between two requests of one command."""
import contextlib
import socket
import threading
import types
from collections.abc import Callable

from harness import Server


class Faster:
    """Calls `act` before it forwards a request that contains `marker`."""

    def __init__(self, server: Server, marker: str, act: Callable[[], object]) -> None:
        self.server, self.marker, self.act = server, marker.encode(), act
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            try:
                client = self.listener.accept()[0]
            except OSError:
                return
            there = socket.create_connection(("127.0.0.1", int(self.server.url.rsplit(":", 1)[1])))
            threading.Thread(target=self.carry, args=(client, there, True), daemon=True).start()
            threading.Thread(target=self.carry, args=(there, client, False), daemon=True).start()

    def carry(self, source: socket.socket, target: socket.socket, is_request: bool) -> None:
        try:
            while data := source.recv(65536):
                if is_request and self.marker in data:
                    self.act()
                target.sendall(data)
        except OSError:
            pass  # one side has gone
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def __enter__(self) -> types.SimpleNamespace:
        return types.SimpleNamespace(url=self.url)

    def __exit__(self, *_: object) -> None:
        self.listener.close()
