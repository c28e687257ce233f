"""--discovery: members that do not know each other meet at another etcd's v2 keys. The service is Debian's etcd, and what its
own members log is what ours have to log."""
import http.server
import json
import threading
import urllib.parse
import urllib.request

from harness import ETCD, Server, contains, ctl, equal, run, test, which

STOCK_FLAGS = ["--enable-v2", "--logger=zap", "--log-outputs=stderr"]


class Service(Server):
    """The discovery service; each token is a directory of its keys."""

    def __init__(self):
        super().__init__(which("etcd"), flags=STOCK_FLAGS)
        self.start()

    def put(self, key, value):
        data = urllib.parse.urlencode({"value": value}).encode()
        request = urllib.request.Request(f"{self.url}/v2/keys/{key}", method="PUT", data=data)
        urllib.request.urlopen(request, timeout=10).close()

    def token(self, name, size=None):
        if size is not None:
            self.put(f"discovery/{name}/_config/size", size)
        return f"{self.url}/v2/keys/discovery/{name}"


class Member(Server):
    """One that is told nothing but where to ask."""

    def __init__(self, url, name, ours=True, flags=()):
        super().__init__(ETCD if ours else which("etcd"), name=name, flags=[*([] if ours else STOCK_FLAGS), *flags])
        self.discovery = url

    def command(self):
        words = super().command()
        at = words.index("--initial-cluster")
        return words[:at] + ["--discovery", self.discovery] + words[at + 2:]

    def messages(self):
        """What it has logged of discovery, without what differs from one run to the next."""
        lines = []
        for line in self.logged().splitlines():
            entry = json.loads(line) if line.startswith("{") else {}
            message = entry.get("msg", "")
            if entry.get("level") == "warn" and ("discovery" in message or "bootstrap" in message or "valid" in message):
                lines.append([entry.get(key) for key in ("msg", "error", "discovery-token", "name")])
        return lines


def wait_all(members):
    for member in members:
        member.wait_healthy()
    listed = {line.split(", ")[2] for line in ctl(members[0], "member", "list")[1].splitlines()}
    equal(listed, {member.name for member in members})


@test
def three_members_find_each_other_and_need_no_service_later():
    service = Service()
    url = service.token("three", 3)
    members = [Member(url, f"m{i}").start(wait=False) for i in range(3)]
    wait_all(members)
    ctl(members[0], "put", "foo", "bar")
    service.stop()
    members[1].restart()
    equal(ctl(members[1], "get", "foo")[1], "foo\nbar\n")
    equal("discovery token is ignored since cluster already initialized" in members[1].logged(), True)


@test
def ours_and_the_stock_ones_found_a_cluster_together():
    service = Service()
    url = service.token("mixed", 3)
    members = [Member(url, f"m{i}", ours=i != 1).start(wait=False) for i in range(3)]
    wait_all(members)
    ctl(members[2], "put", "foo", "bar")
    equal(ctl(members[1], "get", "foo")[1], "foo\nbar\n")


def refusal(url, ours, name="late", flags=()):
    """A member that does not get in: its exit status and its words."""
    member = Member(url, name, ours, flags)
    member.start(wait=False)
    status = member.process.wait(30)
    return status, member.messages(), member


@test
def who_cannot_join_is_told_so_in_the_words_of_etcd():
    service = Service()
    one = Member(service.token("full", 1), "first").start()
    cases = {
        "full": service.token("full"),
        "no size": service.token("missing"),
        "bad size": service.token("bad", "x"),
        "a size below none": service.token("negative", -1),  # GHSA-9gp7: Go's etcd panicked
        "no such path": f"{service.url}/nothing/here",
        "no etcd": f"{service.url}/version",
    }
    for name, url in cases.items():
        theirs = refusal(url, False, flags=["--discovery-fallback=exit"])
        ours = refusal(url, True)
        equal(ours[:2], theirs[:2], name)
        equal(theirs[0], 1)
    one.stop()


@test
def an_id_and_a_name_are_taken_once():
    service = Service()
    answers = []
    for ours in (False, True):
        url = service.token(f"again{ours}", 2)
        lone = Member(url, "same", ours, ["--discovery-fallback=exit"]).start(wait=False)
        while "found peers from discovery server; waiting for more" not in lone.logged():
            equal(lone.process.poll(), None)
        lone.kill()
        lone.start(wait=False)  # its directory is still empty
        duplicate_id = lone.process.wait(30)
        other = refusal(url, ours, "same", ["--discovery-fallback=exit"])
        answers.append((json.dumps(lone.messages() + other[1]).replace(url, "TOKEN"), duplicate_id, other[0]))
    equal(answers[1], answers[0])


@test
def who_joins_a_running_cluster_needs_no_discovery():
    for ours in (False, True):
        member = Member("http://127.0.0.1:1/v2/keys/x", "late", ours, ["--initial-cluster-state", "existing"])
        member.start(wait=False)
        equal(member.process.wait(30), 1)
        contains(member.logged(), "discovery URL should not be set when joining existing initial cluster")


@test
def a_service_that_is_away_is_asked_again():
    service = Service()
    url = service.token("away", 1)
    service.stop()
    member = Member(url, "patient").start(wait=False)
    while "retry connecting to discovery service" not in member.logged():
        equal(member.process.poll(), None)
    service.start()
    wait_all([member])


@test
def a_proxy_is_asked_in_the_place_of_the_service():
    service = Service()
    url = service.token("proxied", 1)
    asked = []

    class Proxy(http.server.BaseHTTPRequestHandler):
        def pass_on(self):
            asked.append(self.path)
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            request = urllib.request.Request(self.path, method=self.command, data=body or None)
            with urllib.request.urlopen(request, timeout=10) as answer:
                self.send_response(answer.status)
                self.send_header("X-Etcd-Index", answer.headers["X-Etcd-Index"])
                self.end_headers()
                self.wfile.write(answer.read())

        do_GET = do_PUT = pass_on

        def log_message(self, format, *args):  # pylint: disable=redefined-builtin
            pass

    proxy = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()
    member = Member(url, "behind", flags=["--discovery-proxy", f"127.0.0.1:{proxy.server_port}"]).start()
    wait_all([member])
    equal(asked[0].split("?")[0], f"{url}/_config/size")
    proxy.shutdown()


@test
def a_member_of_ours_is_the_service():
    flags = ["--enable-v2", "--enable-discovery-service"]
    service = Server(flags=flags).start()
    status, _, url = service.get("/new?size=3")
    equal(status, 200)
    equal(url.startswith(f"{service.url}/v2/keys/_etcd/registry/"), True, url)
    members = [Member(url, f"m{i}", ours=i != 1).start(wait=False) for i in range(3)]
    wait_all(members)
    status, words, _ = refusal(url, True)
    equal((status, words[0][1]), (1, "failed to join discovery cluster (discovery: cluster is full)"))
    token = json.loads(service.get(f"{url[len(service.url):]}?recursive=true")[2])["node"]
    equal(0 < token["ttl"] <= 7 * 24 * 3600, True)
    equal(len(token["nodes"]), 3)  # and a hidden one
    equal(json.loads(service.get(f"{service.get('/new')[2][len(service.url):]}/_config/size")[2])["node"]["value"], "3")


@test
def the_service_refuses_what_makes_no_cluster():
    service = Server(flags=["--enable-v2", "--enable-discovery-service", "--unsafe-no-fsync"]).start()
    for size, why in (("x", 'strconv.Atoi: parsing "x": invalid syntax'), ("0", "the cluster size must be between 1 and 64"),
                      ("-3", "the cluster size must be between 1 and 64"), ("65", "the cluster size must be between 1 and 64")):
        equal(service.get(f"/new?size={size}")[::2], (400, why + "\n"))
    for _ in range(1000):
        equal(service.get("/new?size=1")[0], 200)
    equal(service.get("/new?size=1")[::2],
          (400, "Unable to generate token: the limit of 1000 discovery tokens is reached; each expires after 7 days\n"))
    service.flags = ["--enable-v2"]
    equal(service.restart().get("/new")[0], 404)


run()
