"""Clients for the authorization tests: the same call through gRPC, the JSON gateway and WebSocket."""
import base64
import http.client
import json
import os
import queue

import grpc

from harness import Server, equal, scratch
from pbtiny import parse
from raw_websocket import Socket

WAIT_SECONDS = 60
PACKAGES = {"Lock": "v3lockpb", "Election": "v3electionpb", "Timeline": "etcdcpb", "Replicas": "etcdcpb", "Activity": "etcdcpb",
            "Rules": "etcdcpb", "Space": "etcdcpb", "Health": "grpc.health.v1"}
FAST_LOGINS = ["--bcrypt-cost=4"]
EMPTY = "the end"  # the outcome of a stream that ends with neither a message nor an error


def b64(text):
    return base64.b64encode(text.encode()).decode()


def basic(user, password):
    return {"Authorization": "Basic " + b64(f"{user}:{password}")}


def jwt_flag():
    key = os.path.join(scratch("key"), "key")
    with open(key, "w", encoding="ascii") as file:
        file.write("a shared secret for this test alone")
    return f"--auth-token=jwt,sign-method=HS256,priv-key={key},ttl=1h"


def request(url, method, path, headers=None, body=None):
    """The open response. http.client sends exactly these headers and follows no redirect."""
    connection = http.client.HTTPConnection(url.split("//")[1], timeout=WAIT_SECONDS)
    connection.request(method, path, body, {"Connection": "close", **(headers or {})})
    return connection.getresponse()


def post(server: Server, path, token=None, **fields):
    """A gateway request that must succeed."""
    with request(server.url, "POST", path, {"Authorization": token} if token else {}, json.dumps(fields)) as response:
        text = response.read()
    equal(response.status, 200, f"{path}: {text!r}")
    return json.loads(text)


def token_of(server: Server, name):
    return post(server, "/v3/auth/authenticate", name=name, password=name + "pw")["token"]


def add_user(server: Server, name, *roles, token=None):
    post(server, "/v3/auth/user/add", token, name=name, password=name + "pw")
    for role in roles:
        post(server, "/v3/auth/user/grant", token, user=name, role=role)


def add_role(server: Server, name, prefix, token=None):
    """With read and write permission on a prefix."""
    end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    post(server, "/v3/auth/role/add", token, name=name)
    post(server, "/v3/auth/role/grant", token, name=name, perm={"permType": "READWRITE", "key": b64(prefix), "range_end": b64(end)})


def json_outcome(line):
    """OK, or the error message in one JSON response."""
    if not line.strip():
        return EMPTY
    found = json.loads(line)
    error = found.get("error")
    return ((error.get("message") if isinstance(error, dict) else error) or found.get("message") or
            found.get("result", {}).get("cancel_reason") or "OK")


class GrpcCall:
    """A call of any kind, with raw messages. Nothing is read from it but by read()."""

    def __init__(self, channel, method, message, metadata=()):
        self.method = method
        self.requests = queue.Queue()
        self.requests.put(message)
        if method not in ("Watch/Watch", "Lease/LeaseKeepAlive"):
            self.requests.put(None)
        path = f"/{PACKAGES.get(method.split('/')[0], 'etcdserverpb')}.{method}"
        self.call = channel.stream_stream(path)(iter(self.requests.get, None), timeout=WAIT_SECONDS, metadata=metadata)

    def read(self):
        """(OK, the next message), or (why there is none, b"")"""
        try:
            reply = next(self.call, None)
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}", b""
        if reply is None:
            return EMPTY, b""
        reason = dict(parse(reply)).get(6, b"") if self.method == "Watch/Watch" else b""
        return reason.decode() or "OK", reply

    def close(self):
        self.requests.put(None)
        self.call.cancel()


class GatewayCall:
    def __init__(self, url, path, body, headers):
        self.connection = http.client.HTTPConnection(url.split("//")[1], timeout=WAIT_SECONDS)
        self.connection.request("POST", path, body, headers)
        self.response = None

    def read(self):
        self.response = self.response or self.connection.getresponse()
        line = self.response.readline()
        return json_outcome(line), line

    def close(self):
        self.connection.close()


class WebSocketCall:
    def __init__(self, server, path, body, fields):
        self.socket = Socket(server, path, fields)
        self.socket.sock.settimeout(WAIT_SECONDS)
        equal(self.socket.head[0].split()[1], "101")
        self.socket.send(body)

    def read(self):
        opcode, text = self.socket.receive()
        return (EMPTY, b"") if opcode == 8 else (json_outcome(text), text.encode())

    def close(self):
        self.socket.close()


def first(call):
    """The outcome of a call's first response."""
    try:
        return call.read()[0]
    finally:
        call.close()
