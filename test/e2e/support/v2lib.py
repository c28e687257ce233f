"""Requests to the v2 API as they go over the wire, and what two servers may answer differently: times, ids and
addresses."""
import http.client
import json
import re
import time
import urllib.parse

from harness import ETCD, Server, which

FIELDS = ("Allow", "Content-Type", "X-Etcd-Cluster-Id", "X-Etcd-Index")
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def stock():
    return Server(binary=which("etcd"), flags=["--enable-v2"])


def ours(**more):
    return Server(binary=ETCD, flags=["--enable-v2"], **more)


class V2:
    """A client with one connection."""

    def __init__(self, server):
        self.server = server
        self.connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)

    def call(self, method, path, body=None, headers=None):
        """(status, headers, text)"""
        if isinstance(body, dict):
            body = urllib.parse.urlencode(body)
        self.connection.request(method, path, body=body, headers=dict(FORM if body is not None else {}, **(headers or {})))
        answer = self.connection.getresponse()
        return answer.status, answer.headers, answer.read().decode("utf-8", "surrogateescape")

    def key(self, method, key, _query="", **form):
        """Status and text for /v2/keys."""
        status, _, text = self.call(method, "/v2/keys" + key + _query, form or None)
        return status, text

    def index(self):
        return int(self.call("GET", "/v2/keys/")[1]["X-Etcd-Index"])

    def watch(self, key, query, seconds):
        """The events that have come by then, or the whole answer if it ended."""
        connection = http.client.HTTPConnection("127.0.0.1", self.server.port, timeout=60)
        connection.request("GET", f"/v2/keys{key}?wait=true&{query}")
        sock = connection.sock
        answer = connection.getresponse()
        sock.settimeout(seconds)
        lines = []
        try:
            while line := answer.readline():
                lines.append(line.decode())
        except TimeoutError:
            lines.append("...")
        connection.close()
        return answer.status, answer.headers, "".join(lines)

    def close(self):
        self.connection.close()


def settled(cluster, seconds=60):
    """When all members have published themselves and the cluster has its version, no index is used up any more
    but by clients."""
    end = time.monotonic() + seconds
    for member in cluster.members:
        while True:
            members = json.loads(member.get("/v2/members")[2])["members"]
            version = json.loads(member.get("/version")[2])["etcdcluster"]
            if all(one["name"] for one in members) and version not in ("not_decided", "3.0.0"):
                break
            if time.monotonic() > end:
                raise AssertionError(f"{members} {version}")
            time.sleep(0.05)
    return cluster


def in_order(node):
    for child in node.get("nodes", ()):
        in_order(child)
    node.get("nodes", []).sort(key=lambda child: child["key"])


def plain(answer, is_sorted=True):
    """What must be equal of an answer."""
    status, headers, text = answer
    if not is_sorted and '"nodes":[' in text:  # Go lists a directory in any order
        parsed = json.loads(text)
        in_order(parsed["node"])
        text = json.dumps(parsed, separators=(",", ":"), ensure_ascii=False)
    text = re.sub(r'"expiration":"[^"]*"', '"expiration":"T"', text)
    text = re.sub(r'"ttl":-?\d+', '"ttl":N', text)
    fields = {name: headers[name] for name in FIELDS if headers[name] is not None}
    if "X-Etcd-Cluster-Id" in fields:
        fields["X-Etcd-Cluster-Id"] = "C"
    return status, fields, text
