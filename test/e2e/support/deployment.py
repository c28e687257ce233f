"""Runs a test on plain members, and again in the recommended deployment: with TLS on all ports, and with passwords."""
import collections
import functools
import ssl
from collections.abc import Callable, Sequence
from typing import Any

import grpc

from harness import Server, ctl, long_tier, test
from certificates import Authority, SecureServer
from cluster import Cluster
from pbtiny import message, parse

ROOT_LOGIN = "--user=root:r"
NAMES = "IP:127.0.0.1,IP:10.99.0.1,IP:10.99.0.2,IP:10.99.0.3"
_CallDetails = collections.namedtuple("_CallDetails", "method timeout metadata credentials")
_state = {"is_secure": False}


def is_secure() -> bool:
    return _state["is_secure"]


def both_ways(is_long: bool = True) -> Callable[[Callable[[], None]], None]:
    """Replaces @test. Unless `is_long`, `make test-full` runs the secure way."""
    def register(function: Callable[[], None]) -> None:
        for suffix, wanted in (("in_plain", False), ("with_tls_and_passwords", True)):
            def one_way(wanted: bool = wanted) -> None:
                _state["is_secure"] = wanted
                try:
                    certificate()  # Concurrent scenarios would each create one.
                    function()
                finally:
                    _state["is_secure"] = False
            one_way.__name__ = f"{function.__name__}_{suffix}"
            test(long_tier(one_way) if is_long or not wanted else one_way)
    return register


@functools.cache
def authority() -> Authority:
    return Authority(days=365)


@functools.cache
def certificate() -> tuple[str, str]:
    """As in the guide, all members share it."""
    return authority().sign("member", NAMES)


def h2_context() -> ssl.SSLContext | None:
    """For h2raw.Peer."""
    if not is_secure():
        return None
    context = ssl.create_default_context(cafile=authority().ca)
    context.check_hostname = False
    context.set_alpn_protocols(["h2"])
    return context


class _RootChannels(grpc.UnaryUnaryClientInterceptor, grpc.StreamStreamClientInterceptor):
    """Opens channels to one member, on which a call without metadata is root's."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.tokens: dict[int, str] = {}  # by process, because a restart invalidates a token

    def open(self, options: Sequence[tuple[str, int]]) -> grpc.Channel:
        with open(self.server.authority.ca, "rb") as ca:
            channel = grpc.secure_channel(self.server.url.removeprefix("https://"), grpc.ssl_channel_credentials(ca.read()), options)
        if self.server.process.pid not in self.tokens:
            login = channel.unary_unary("/etcdserverpb.Auth/Authenticate").future(message(f1=b"root", f2=b"r"), timeout=10)
            if login.exception() is None:  # Otherwise the caller's own request shows the failure.
                self.tokens[self.server.process.pid] = dict(parse(login.result()))[2].decode()
        return grpc.intercept_channel(channel, self)

    def intercept_unary_unary(self, continuation: Callable[..., Any], details: Any, request: Any) -> Any:
        token = self.tokens.get(self.server.process.pid)
        metadata = details.metadata or ([("token", token)] if token else [])
        return continuation(_CallDetails(details.method, details.timeout, metadata, None), request)

    intercept_stream_stream = intercept_unary_unary


def reach_securely(server: Server) -> Server:
    """In a secure test, makes ctl(), get() and the gRPC clients use TLS and root's password."""
    if is_secure():
        if not isinstance(server, SecureServer):
            server.url = server.url.replace("http:", "https:")
            server.authority, server.client = authority(), None
            server.get = functools.partial(SecureServer.get, server)
        server.ctl_flags = [f"--cacert={server.authority.ca}", ROOT_LOGIN]
        server.open_channel = _RootChannels(server).open
    return server


def enable_authentication(server: Server) -> None:
    for words in ("user add root:r", "user grant-role root root", "auth enable"):
        ctl(server, *words.split())


class Deployment(Cluster):
    """A cluster of the current test's kind. A PeerGate reads the peers' requests, so it needs `has_peer_tls` off."""

    def __init__(self, members: list[Server], flags: Sequence[str] = (), has_peer_tls: bool = True) -> None:
        if is_secure():
            shown, key = certificate()
            flags = [f"--cert-file={shown}", f"--key-file={key}", "--bcrypt-cost=4", *flags]
            if has_peer_tls:
                flags += [f"--peer-cert-file={shown}", f"--peer-key-file={key}", f"--peer-trusted-ca-file={authority().ca}",
                          "--peer-client-cert-auth"]
                for member in members:
                    member.peer_url = member.peer_url.replace("http:", "https:")
        super().__init__(flags=flags, members=[reach_securely(member) for member in members])

    def start(self) -> "Deployment":
        super().start()
        if is_secure():
            enable_authentication(self.members[0])
        return self
