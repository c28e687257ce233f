"""`etcdctl ui` as a program, and a browser's session with it."""
import base64
import http.client
import json
import os
import select
import signal
import ssl
import subprocess
import time
from typing import Any, Self
from urllib.parse import urlsplit

from harness import ETCDCTL

START_SECONDS = 60
SESSION_HEADER = "X-Etcdctl-Session"


class Ui:
    """`etcdctl ui` for these endpoints; `with` ends it. ask() is in the session that its address began."""

    def __init__(self, endpoints: str, *flags: str, ca: str | None = None, opens_session: bool = True, env: dict[str, str] | None = None) -> None:
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_") and k not in ("DISPLAY", "WAYLAND_DISPLAY")}
        self.process = subprocess.Popen([ETCDCTL, "--endpoints", endpoints, "ui", *flags], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                        env=environment | (env or {}))
        assert self.process.stdout is not None
        ready, _, _ = select.select([self.process.stdout], [], [], START_SECONDS)
        self.address = self.process.stdout.readline().decode().strip() if ready else ""
        if not self.address:
            raise AssertionError(f"no address: {self.stop()}")
        self.url = urlsplit(self.address)
        self.ca = ca
        self.session: dict[str, str] = {}  # the header that authorizes a request
        if opens_session:
            status, fields, _ = self.raw("GET", f"/?{self.url.query}", {})
            assert status == 200, status
            self.session = {SESSION_HEADER: fields[SESSION_HEADER]}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> tuple[int, str]:
        """As Ctrl-C does; (exit status, what it wrote on standard error)."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGINT)
        try:
            _, errors = self.process.communicate(timeout=60)
        except subprocess.TimeoutExpired:
            self.process.kill()
            _, errors = self.process.communicate()
            raise AssertionError(f"etcdctl ui did not end: {errors.decode()}") from None
        return self.process.returncode, errors.decode()

    def connect(self) -> http.client.HTTPConnection:
        assert self.url.hostname is not None
        if self.url.scheme == "https":
            context = ssl.create_default_context(cafile=self.ca)
            return http.client.HTTPSConnection(self.url.hostname, self.url.port, timeout=60, context=context)
        return http.client.HTTPConnection(self.url.hostname, self.url.port, timeout=60)

    def raw(self, method: str, path: str, headers: dict[str, str], body: str | None = None) -> tuple[int, http.client.HTTPMessage, str]:
        """(status, fields, body), with these fields and no others."""
        connection = self.connect()
        connection.request(method, path, body, headers)
        answer = connection.getresponse()
        text = answer.read().decode()
        connection.close()
        return answer.status, answer.headers, text

    def get(self, path: str, **headers: str) -> tuple[int, http.client.HTTPMessage, str]:
        return self.raw("GET", path, {**self.session, **{name.replace("_", "-"): value for name, value in headers.items()}})

    def ask(self, path: str, message: dict[str, Any] | None = None) -> tuple[int, Any]:
        """(status, JSON): GET, or POST of a message."""
        if message is None:
            status, _, text = self.get(path)
        else:
            status, _, text = self.raw("POST", path, self.session, json.dumps(message))
        return status, json.loads(text)

    def lines(self, path: str, message: dict[str, Any], count: int, seconds: float = 60) -> list[Any]:
        """The first lines of a stream."""
        connection = self.connect()
        connection.request("POST", path, json.dumps(message), self.session)
        answer = connection.getresponse()
        end = time.monotonic() + seconds
        got = []
        while len(got) < count and time.monotonic() < end:
            got.append(json.loads(answer.readline()))
        connection.close()
        return got


def b64(text: str | bytes) -> str:
    return base64.b64encode(text.encode() if isinstance(text, str) else text).decode()
