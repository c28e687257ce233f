"""The drivers of grpcio and the JSON gateway for `make parity`. test/e2e/soak/parity_clients.py defines the protocol."""
import base64
import contextlib
import copy
import json
import os
import sys
import threading
import time
import urllib.error
import urllib.request

import grpc
from pbtiny import message, parse, put_request, range_request
from watchlib import create_request

DEADLINE = int(sys.argv[2])


def dig(data, *numbers):
    for number in numbers:
        data = dict(parse(data))[number]
    return data


class Grpcio:
    def __init__(self, endpoints):
        options = [("grpc.lb_policy_name", "round_robin"), ("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        self.channel, self.metadata = grpc.insecure_channel("ipv4:" + endpoints.replace("http://", ""), options), []

    def call(self, method, request, timeout=DEADLINE):
        return self.channel.unary_unary(f"/etcdserverpb.{method}")(request, timeout, self.metadata)

    def log_in(self, password):
        self.metadata = [("token", dig(self.call("Auth/Authenticate", message(f1="root", f2=password)), 2).decode())]

    def put(self, key, size):
        self.call("KV/Put", put_request(key, b"v" * int(size)))

    def get(self, key, consistency):
        return dig(self.call("KV/Range", range_request(key, serializable=consistency == "serializable")), 2, 4)

    def lease(self, ttl):
        return dig(self.call("Lease/LeaseGrant", message(f1=int(ttl))), 2)

    def renew(self, lease):
        self.call("Lease/LeaseKeepAlive", message(f1=lease), 1)

    def watch(self, key, start):
        def requests():
            yield create_request(key, start=start)
            threading.Event().wait()
        for response in self.channel.stream_stream("/etcdserverpb.Watch/Watch")(requests(), metadata=self.metadata):
            fields = parse(response)
            if 4 in dict(fields):
                raise ValueError(f"canceled {dict(fields).get(6, b'').decode()}")
            yield 3 in dict(fields), [dig(event, 2, 4) for number, event in fields if number == 11]


class Gateway:
    """After a failure it uses the next endpoint, as Patroni does."""

    def __init__(self, endpoints):
        self.endpoints, self.current, self.headers = endpoints.split(","), 0, {}

    @staticmethod
    def encoded(text):
        return base64.b64encode(text.encode()).decode()

    def post(self, path, body, timeout=DEADLINE):
        used = self.current
        try:
            request = urllib.request.Request(f"{self.endpoints[used]}/v3/{path}", json.dumps(body).encode(), self.headers)
            return urllib.request.urlopen(request, timeout=timeout)
        except OSError as error:
            self.current = (used + 1) % len(self.endpoints)
            raise ValueError(error.read().decode()) if isinstance(error, urllib.error.HTTPError) else error

    def log_in(self, password):
        self.headers["Authorization"] = json.load(self.post("auth/authenticate", {"name": "root", "password": password}))["token"]

    def put(self, key, size):
        self.post("kv/put", {"key": self.encoded(key), "value": self.encoded("v" * int(size))}).read()

    def get(self, key, consistency):
        body = {"key": self.encoded(key), "serializable": consistency == "serializable"}
        return json.load(self.post("kv/range", body))["kvs"][0]["version"]

    def lease(self, ttl):
        return json.load(self.post("lease/grant", {"TTL": ttl}))["ID"]

    def renew(self, lease):
        self.post("lease/keepalive", {"ID": lease}, 1).read()

    def watch(self, key, start):
        for line in self.post("watch", {"create_request": {"key": self.encoded(key), "start_revision": start}}, None):
            result = json.loads(line).get("result")
            if result is None or result.get("canceled"):
                raise ValueError(f"canceled {result.get('cancel_reason', '')}" if result else line.decode())
            yield result.get("created"), [event["kv"]["version"] for event in result.get("events", ())]


def keep_alive(session, lease):
    """A Gateway must be a copy. Otherwise a failed renewal, which is not counted, would move the counted calls to another endpoint."""
    while True:
        time.sleep(1)
        with contextlib.suppress(Exception):  # Only the loss of the lease counts.
            session.renew(lease)


def run(report, verb, name, *words):
    if verb == "open":
        session = SESSIONS[name] = {"grpcio": Grpcio, "json": Gateway}[sys.argv[1]](words[0])
        session.password = words[1]
        return session.log_in(session.password) if session.password != "-" else None
    session = SESSIONS[name]
    if verb == "watch":
        for is_created, versions in session.watch(words[0], int(words[1])):
            for text in [f"event {version}" for version in versions] or ["created" if is_created else "empty"]:
                report(text)
        raise ValueError("closed")
    try:
        value = getattr(session, verb)(*words)
    except (grpc.RpcError, ValueError) as error:
        if "invalid auth token" not in str(error):
            raise
        session.log_in(session.password)
        value = getattr(session, verb)(*words)
    if verb == "lease":
        threading.Thread(target=keep_alive, args=(copy.copy(session) if isinstance(session, Gateway) else session, value)).start()
    return value


def serve(number, *words):
    def report(text):
        os.write(1, f"{number} {' '.join(text.split())[:1000]}\n".encode())
    try:
        report(f"ok {run(report, *words) or 0}")
    except grpc.RpcError as error:
        report(f"error {error.code().name} {error.details()}")
    except Exception as error:  # pylint: disable=broad-except
        report(f"error {error!r}")


SESSIONS = {}
for command in sys.stdin:
    threading.Thread(target=serve, args=command.split()).start()
os._exit(0)
