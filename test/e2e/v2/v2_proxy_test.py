"""etcd --proxy: a proxy of the v2 API, in front of members of ours. What clients see through it is compared with what they see
through the proxy of Debian's etcd 3.4."""
import http.client
import http.server
import json
import os
import re
import socket
import threading
import time

from harness import ETCD, Server, contains, equal, free_port, run, test, which
from cluster import Cluster
from v2lib import V2, plain, settled

STOCK_FLAGS = ["--logger=zap", "--log-outputs=stderr"]


class Proxy(Server):
    """A proxy that is told the cluster as a member would be."""

    def __init__(self, members, mode="on", ours=True, flags=()):
        cluster = ",".join(f"{member.name}={member.peer_url}" for member in members)
        super().__init__(ETCD if ours else which("etcd"), flags=[*([] if ours else STOCK_FLAGS), *flags])
        self.words = ["--proxy", mode, "--initial-cluster", cluster]

    def command(self):
        return [self.binary, "--data-dir", self.data_dir, "--listen-client-urls", self.url, *self.words, *self.flags]

    def start(self, wait=True):
        super().start(wait=False)
        if wait:
            self.wait_for("v2 proxy started listening on client requests")
        return self

    def wait_for(self, text, seconds=60):
        end = time.monotonic() + seconds
        while text not in self.logged():
            equal(self.process.poll(), None, self.logged()[-2000:])
            if time.monotonic() > end:
                raise AssertionError(f"{text!r} is not logged:\n{self.logged()[-2000:]}")
            time.sleep(0.02)

    def endpoints(self):
        return json.loads(self.get("/v2/config/local/proxy")[2])["endpoints"]


def cluster_of(count):
    return settled(Cluster(size=count, flags=["--enable-v2"]).start())


def answers(proxy, folder):
    """What a client sees of a session; keys of `folder` alone."""
    client = V2(proxy)
    requests = [
        ("PUT", f"/v2/keys/{folder}/a", {"value": "1"}, None),
        ("GET", f"/v2/keys/{folder}/a", None, None),
        ("GET", f"/v2/keys/{folder}/a?quorum=true", None, None),
        ("HEAD", f"/v2/keys/{folder}/a", None, None),
        ("POST", f"/v2/keys/{folder}/queue", {"value": "x y&z"}, None),
        ("GET", f"/v2/keys/{folder}?recursive=true&sorted=true", None, None),
        ("GET", f"/v2/keys/{folder}/none", None, None),
        ("DELETE", f"/v2/keys/{folder}/a", None, None),
        ("PUT", f"/v2/keys/{folder}/big", {"value": "v" * 400000}, None),
        ("GET", f"/v2/keys/{folder}/big", None, None),
        ("GET", "/version", None, None),
        ("GET", "/health", None, None),
        ("GET", "/nothing", None, None),
        ("OPTIONS", "/v2/keys/", None, None),
        ("GET", "/v2/config/local/proxy", None, None),
        ("PUT", "/v2/config/local/proxy", {"a": "b"}, None),
        ("GET", "/v2/members", None, None),
    ]
    told = []
    for request in requests:
        answer = client.call(*request)
        text = json.dumps((request[:2], plain(answer)))
        text = re.sub(r'([Ii]ndex\\*"): ?(\\*"?)\d+', r"\1:N", re.sub(r"/queue/\d+", "/queue/N", text))
        told.append(text.replace(folder, "FOLDER"))
    client.close()
    return told


@test
def clients_see_what_they_see_through_the_stock_proxy():
    cluster = cluster_of(1)
    ours, theirs = Proxy(cluster.members).start(), Proxy(cluster.members, ours=False).start()
    for got, want in zip(answers(ours, "mine"), answers(theirs, "theirs"), strict=True):
        equal(got, want)
    equal(ours.get("/v2/keys/", headers={"Origin": "http://page.example"})[0], 403)
    series = [{line.split("{")[0] for line in proxy.get("/metrics")[2].splitlines() if line.startswith("etcd_proxy_")}
              for proxy in (ours, theirs)]
    equal(series[0], series[1])


@test
def long_polls_and_streams_pass_through():
    cluster = cluster_of(1)
    proxy = Proxy(cluster.members).start()
    client, waiting = V2(proxy), http.client.HTTPConnection("127.0.0.1", proxy.port, timeout=20)
    waiting.request("GET", "/v2/keys/w?wait=true&stream=true&recursive=true")
    answer = waiting.getresponse()  # the head comes before any event
    for number in range(3):
        client.key("PUT", f"/w/{number}", value=str(number))
        equal(json.loads(answer.readline())["node"]["value"], str(number))
    waiting.close()
    cluster.members[0].kill()
    equal(V2(proxy).call("GET", "/v2/keys/w")[::2],
          (502, '{"message":"httpproxy: unable to get response from 1 endpoint(s)"}'))
    equal(V2(proxy).call("GET", "/v2/keys/w")[::2], (503, '{"message":"httpproxy: zero endpoints currently available"}'))


@test
def a_dead_member_is_left_out_and_comes_back():
    cluster = cluster_of(3)
    proxy = Proxy(cluster.members, flags=["--proxy-failure-wait=3000"]).start()
    equal(sorted(proxy.endpoints()), sorted(member.url for member in cluster.members))
    first = proxy.endpoints()[0]
    dead = next(member for member in cluster.members if member.url == first)
    V2(proxy).key("PUT", "/k", value="before")
    dead.kill()
    equal(V2(proxy).key("GET", "/")[0], 200)
    equal(len(proxy.endpoints()), 2)  # before the reads below, whose election may outlast the failure wait
    for number in range(20):
        equal(V2(proxy).key("GET", "/k", "?quorum=true")[0], 200, f"read {number}")
    dead.start()
    end = time.monotonic() + 60
    while len(proxy.endpoints()) < 3 and time.monotonic() < end:
        time.sleep(0.05)
    equal(len(proxy.endpoints()), 3)


@test
def a_proxy_knows_its_cluster_after_a_restart():
    cluster = cluster_of(1)
    for ours in (True, False):
        proxy = Proxy(cluster.members, ours=ours).start()
        path = os.path.join(proxy.data_dir, "proxy", "cluster")
        with open(path, encoding="utf-8") as file:
            equal(file.read(), json.dumps({"PeerURLs": [cluster.members[0].peer_url]}, separators=(",", ":")))
        proxy.stop()
        proxy.words = ["--proxy", "on", "--initial-cluster", "gone=http://127.0.0.1:1"]
        proxy.binary = which("etcd") if ours else ETCD  # each takes over the other's directory
        proxy.flags = STOCK_FLAGS if ours else []
        os.unlink(proxy.log)
        proxy.start()
        equal(V2(proxy).key("GET", "/")[0], 200)
        proxy.stop()


@test
def a_readonly_proxy_passes_on_reads_alone():
    cluster = cluster_of(1)
    told = []
    for ours in (True, False):
        proxy = Proxy(cluster.members, mode="readonly", ours=ours).start()
        client = V2(proxy)
        told.append([client.call(method, "/v2/keys/r", {"value": "1"} if method == "PUT" else None)[::2]
                     for method in ("PUT", "DELETE", "HEAD", "OPTIONS")] + [client.key("GET", "/")[0]])
    equal(told[0], told[1])
    equal(told[0][-1], 200)


@test
def a_member_that_advertises_the_proxy_itself_is_left_out():
    port = free_port()
    member = Server(flags=["--enable-v2", "--advertise-client-urls", f"http://127.0.0.1:{port}"]).start()
    proxy = Proxy([member])
    proxy.port, proxy.url = port, f"http://127.0.0.1:{port}"
    proxy.start()
    equal(V2(proxy).key("GET", "/")[0], 502)
    contains(proxy.logged(), "proxy itself")


@test
def the_body_of_a_response_that_reports_a_loop_is_not_collected():
    class Member(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            self.wfile.write(b"HTTP/1.1 508 Loop Detected\r\n\r\nthis body never ends")

    mock = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Member)
    threading.Thread(target=mock.serve_forever, daemon=True).start()
    member = Server(flags=["--enable-v2", "--advertise-client-urls", f"http://127.0.0.1:{mock.server_port}"]).start()
    equal(Proxy([member]).start().get("/v2/keys/a")[0], 502)


@test
def a_write_is_not_sent_to_a_second_member():
    """A member that takes a request and breaks off may have done it."""
    cluster = cluster_of(1)
    real = cluster.members[0]
    mute = socket.create_server(("127.0.0.1", 0))
    seen = []

    def take():
        while True:
            connection, _ = mute.accept()
            seen.append(connection.recv(65536).split(b" ")[0])
            connection.close()

    threading.Thread(target=take, daemon=True).start()
    real.flags += ["--advertise-client-urls", f"{real.url},http://127.0.0.1:{mute.getsockname()[1]}"]
    real.restart()
    proxy = Proxy([real], flags=["--proxy-failure-wait=1", "--proxy-refresh-interval=200"]).start()
    status = set()
    end = time.monotonic() + 60
    while (not {b"POST", b"GET"} <= set(seen) or status < {201, 502}) and time.monotonic() < end:
        status.add(V2(proxy).key("POST", "/once", value="x")[0])
        equal(V2(proxy).key("GET", "/once")[0] in (200, 404), True)
        time.sleep(0.05)
    equal(status, {201, 502})


@test
def writes_share_a_connection_and_are_not_repeated_when_it_breaks():
    seen = []

    class Member(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_DELETE(self):
            seen.append((self.path, self.client_address))
            self.close_connection = self.path.endswith("/break")
            if not self.close_connection:
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")

    mock = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Member)
    threading.Thread(target=mock.serve_forever, daemon=True).start()
    member = Server(flags=["--enable-v2", "--advertise-client-urls", f"http://127.0.0.1:{mock.server_port}"]).start()
    client = V2(Proxy([member]).start())
    paths = ["/v2/keys/" + key for key in ("a", "b", "break", "c", "d")]
    equal([client.call("DELETE", path)[0] for path in paths], [200, 200, 502, 200, 200])
    equal([path for path, _ in seen], paths)
    equal(len({address for _, address in seen}), 2)


@test
def surplus_members_of_a_discovery_token_become_proxies():
    service = Server(which("etcd"), flags=["--enable-v2", *STOCK_FLAGS]).start()
    V2(service).key("PUT", "/discovery/t/_config/size", value="1")
    url = f"{service.url}/v2/keys/discovery/t"
    flags = ["--enable-v2"]

    class Found(Server):
        def command(self):
            words = super().command()
            at = words.index("--initial-cluster")
            return words[:at] + ["--discovery", url] + words[at + 2:]

    member = Found(name="first", flags=flags).start()
    V2(member).key("PUT", "/k", value="v")
    surplus = Found(name="second", flags=flags).start()
    equal(json.loads(V2(surplus).key("GET", "/k")[1])["node"]["value"], "v")
    contains(surplus.logged(), "discovery cluster is full, falling back to proxy")
    contains(surplus.logged(), "--discovery-fallback=exit")
    equal(os.listdir(surplus.data_dir), ["proxy"])
    service.stop()
    surplus.restart()
    equal(json.loads(V2(surplus).key("GET", "/k")[1])["node"]["value"], "v")
    equal(surplus.stop(), -15)


run()
