"""A WebSocket client without a library."""
import socket
import struct


class Socket:
    """A WebSocket by hand, so that what is refused can be sent too."""

    def __init__(self, server, path, fields=(), key="dGhlIHNhbXBsZSBub25jZQ==", receive_buffer=0):
        self.sock = socket.socket()
        self.sock.settimeout(20)
        if receive_buffer:  # A fixed size: otherwise the kernel grows it to many megabytes.
            self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        self.sock.connect(("127.0.0.1", server.port))
        lines = [f"GET {path} HTTP/1.1", "Host: localhost", "Connection: keep-alive, Upgrade", "Upgrade: WebSocket",
                 "Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {key}", *fields]
        self.sock.sendall(("\r\n".join(lines) + "\r\n\r\n").encode())
        self.file = self.sock.makefile("rb")
        self.head = []
        self.pongs = []
        while True:
            line = self.file.readline().decode().strip()
            if not line:
                break
            self.head.append(line)

    def send(self, text, opcode=1):
        data = text.encode()
        if len(data) < 126:
            length = bytes([0x80 | len(data)])
        elif len(data) < 65536:
            length = bytes([0x80 | 126]) + struct.pack(">H", len(data))
        else:
            length = bytes([0x80 | 127]) + struct.pack(">Q", len(data))
        self.sock.sendall(bytes([0x80 | opcode]) + length + b"\0\0\0\0" + data)

    def receive(self):
        first, length = self.file.read(2)
        if length == 126:
            length = struct.unpack(">H", self.file.read(2))[0]
        elif length == 127:
            length = struct.unpack(">Q", self.file.read(8))[0]
        return first & 15, self.file.read(length).decode("latin-1")

    def message(self, on_frame=lambda received: None):
        """A whole message, put together from its frames, and how many they were."""
        whole, frames = b"", 0
        while True:
            first, length = self.file.read(2)
            if length >= 126:
                length = int.from_bytes(self.file.read(2 if length == 126 else 8), "big")
            data = self.file.read(length)
            if first & 15 == 10:  # a pong may come between
                self.pongs.append(data)
                continue
            frames += 1
            assert first & 15 == (1 if frames == 1 else 0), (frames, first)
            whole += data
            on_frame(len(whole))
            if first & 128:
                return whole.decode(), frames

    def close(self):
        self.file.close()
        self.sock.close()
