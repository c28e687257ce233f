"""The same v2 requests to Debian's etcd 3.4 and to ours: every answer must be the same, byte for byte, but for
times and ids. Random sequences from seeds, and tables."""
import json
import random
import re
from base64 import b64encode
from urllib.parse import quote, urlencode

from harness import IS_SHORT, equal, pick_seed, run, test, wait_until
from v2lib import V2, ours, plain, stock

SEEDS = range(pick_seed(1), pick_seed(1) + (1 if IS_SHORT else 3))
STEPS = 1500
PARTS = ["a", "b", "_h", "dir", "x y", "\u00e9", "q"]
TRUE = ["true", "1", "t", "TRUE"]
BOOLS = ["true", "false", *TRUE, "0", "F", "maybe", ""]
VALUES = ["", "v", "w", "<&>", "\u2028\n\t\"", "long" * 50]


class Pair:
    def __init__(self):
        self.servers = [stock(), ours()]
        for server in self.servers:
            server.start()
        self.clients = [V2(server) for server in self.servers]

    def same(self, what, *request, is_sorted=True, **more):
        got = [plain(client.call(*request, **more), is_sorted) for client in self.clients]
        if got[0][0] == 301:  # We redirect as 3.7 does, so that a write keeps its body.
            got[0] = (307, got[0][1], got[0][2].replace("Moved Permanently", "Temporary Redirect"))
        equal(got[1], got[0], f"{what}: {request}")
        return got[0]

    def same_watch(self, what, key, query):
        for seconds in (0.15, 10):  # a busy server may be silent for a while before an event
            got = [plain(client.watch(key, query, seconds)) for client in self.clients]
            if got[1] == got[0]:
                return
        equal(got[1], got[0], f"{what}: watch {key} {query}")

    def counters(self):
        return [json.loads(client.call("GET", "/v2/stats/store")[2]) for client in self.clients]

    def stop(self):
        for client in self.clients:
            client.close()
        for server in self.servers:
            server.stop()


def random_key(rng):
    return "".join("/" + rng.choice(PARTS) for _ in range(rng.choice([0, 1, 1, 1, 2, 2, 3])))


def random_form(rng, index):
    """Most are sensible, some are not."""
    form = {}
    odds = {"value": (0.6, VALUES), "dir": (0.15, BOOLS[:3]), "ttl": (0.1, ["100", "5000", "", "x", "-1"]),
            "prevExist": (0.15, BOOLS), "prevValue": (0.1, VALUES), "prevIndex": (0.1, ["", "x", str(index), str(index - 1)]),
            "recursive": (0.2, BOOLS[:2]), "refresh": (0.05, BOOLS), "noValueOnSuccess": (0.05, BOOLS),
            "quorum": (0.05, BOOLS), "wait": (0.02, BOOLS[1:]), "sorted": (0.1, BOOLS)}
    for name, (odd, values) in odds.items():
        if rng.random() < odd:
            form[name] = rng.choice(values)
    return form


def sequence(seed):
    rng = random.Random(seed)
    pair = Pair()
    counted = pair.counters()
    headers = {}
    for step in range(STEPS):
        what = f"seed {seed}, step {step}"
        method = rng.choice(["PUT"] * 6 + ["GET"] * 4 + ["DELETE"] * 3 + ["POST"] * 2 + ["HEAD", "PATCH"])
        index = int(headers.get("X-Etcd-Index", 3))
        form = random_form(rng, index)
        if method == "GET" and form.get("wait") in TRUE:
            del form["wait"]  # same_watch() waits
        path = "/v2/keys" + quote(random_key(rng)) + rng.choice(["", "", "", "/"])
        is_sorted = form.get("sorted") in TRUE
        if method in ("PUT", "POST") and rng.random() < 0.8:
            _, headers, _ = pair.same(what, method, path, form)
        else:
            _, headers, _ = pair.same(what, method, path + "?" + urlencode(form), is_sorted=is_sorted)
        if step % 60 == 59:
            pair.same_watch(what, quote(random_key(rng)),
                            f"waitIndex={rng.randint(1, index + 1)}&recursive={rng.choice(['true', 'false'])}")
    wait_until(lambda: not any(now["watchers"] for now in pair.counters()), "both have noticed the end of the last watch")
    grown = [{name: now[name] - then[name] for name in now} for now, then in zip(pair.counters(), counted)]
    equal(grown[1], grown[0], f"seed {seed}: statistics")
    pair.stop()


def random_requests_of(seed):
    def function():
        sequence(seed)
    function.__name__ = f"random_requests_of_seed_{seed}"
    test(function)


for number in SEEDS:
    random_requests_of(number)


@test
def odd_requests():
    pair = Pair()
    table = [
        ("PUT", "/v2/keys/a", "value=%zz"), ("PUT", "/v2/keys/a", "value=a;b=c"), ("GET", "/v2/keys/a?x=%z", None),
        ("PUT", "/v2/keys/a", b"value=\xff\xfe"), ("GET", "/v2/keys/a", None), ("PUT", "/v2/keys/nul%00key", "value=%00"),
        ("GET", "/v2/keys/nul%00key", None), ("PUT", "/v2/keys/a?value=query", "value=body"), ("GET", "/v2/keysfoo", None),
        ("PUT", "/v2/keys/a?value=query", None), ("DELETE", "/v2/keys/a", "prevValue=no"), ("GET", "/v2/keys//a", None),
        ("GET", "/v2/nosuch", None), ("GET", "/v2/", None), ("GET", "/v2/stats/nosuch", None), ("PUT", "/v2/stats/store", ""),
        ("PUT", "/v2/keys/t", "value=v&ttl=18446744073709551616"), ("PUT", "/v2/keys/t", "value=v&ttl=9223372036"),
        ("PUT", "/v2/keys/a/../b", "value=v"), ("POST", "/v2/keys/", "value=v"), ("POST", "/v2/keys/t", "value=v"),
        ("PUT", "/v2/keys/d", "dir=true&value=lost"), ("PUT", "/v2/keys/d", "dir=true&prevExist=true&ttl=100"),
        ("PUT", "/v2/keys/d?prevExist=false", "dir=true"), ("DELETE", "/v2/keys/d?dir=true", None),
        ("PUT", "/v2/members", ""), ("DELETE", "/v2/members", None), ("GET", "/v2/members/x", None), ("POST", "/v2/members", "{}"),
        ("PATCH", "/v2/members", None), ("PUT", "/v2/members/zz", "{}"), ("POST", "/v2/machines", ""),
        ("PUT", "/v2/keys/over", "value=v&ttl=18446744073709551615"),  # at once: the time wraps around
    ]
    for request in table:
        pair.same("table", *request)
    json_type = {"Content-Type": "application/json"}
    for body in ('{"peerURLs":[]}', "{", '{"peerURLs":["http://a/b"]}', '{"peerURLs":["x"]}'):
        answers = [client.call("POST", "/v2/members", body, json_type)[0] for client in pair.clients]
        equal(answers[1], answers[0], body)
    pair.stop()


AUTH = [
    ("GET", "/enable", None), ("GET", "/users", None), ("GET", "/roles", None), ("GET", "/users/ada", None),
    ("PUT", "/enable", None), ("DELETE", "/enable", None), ("PUT", "/users/ada", '{"user":"ada"}'),
    ("PUT", "/users/ada", '{"user":"bob","password":"x"}'), ("PUT", "/users/ada", "{"),
    ("PUT", "/users/ada", '{"user":"ada","password":"pw"}'), ("GET", "/users/ada", None),
    ("PUT", "/users/ada", '{"user":"ada"}'), ("PUT", "/users/ada", '{"user":"ada"}'),
    ("PUT", "/users/ada", '{"user":"ada","password":"pw","roles":["r"]}'),
    ("PUT", "/users/eve", '{"user":"eve","password":"pw","roles":["r","r"]}'),
    ("PUT", "/users/eve", '{"user":"eve","grant":["s"],"roles":["x"]}'),
    ("PUT", "/users/eve", '{"user":"eve","grant":["r"]}'), ("PUT", "/users/eve", '{"user":"eve","revoke":["t"]}'),
    ("PUT", "/users/none", '{"user":"none","grant":["r"]}'), ("GET", "/users/eve", None), ("GET", "/users", None),
    ("PUT", "/roles/r", '{"role":"r","permissions":{"kv":{"read":["/app/*"],"write":["/app/mine"]}}}'),
    ("PUT", "/roles/r", '{"role":"r","permissions":{"kv":{"read":["/app/*"]}}}'), ("GET", "/roles/r", None),
    ("PUT", "/roles/r", '{"role":"r","grant":{"kv":{"read":["/b"],"write":null}}}'),
    ("PUT", "/roles/r", '{"role":"r","grant":{"kv":{"read":["/b"]}}}'),
    ("PUT", "/roles/r", '{"role":"r","revoke":{"kv":{"read":["/b","/c"]}}}'),
    ("PUT", "/roles/r", '{"role":"r","revoke":{"kv":{"read":["/c"]}}}'),
    ("PUT", "/roles/r", '{"role":"s"}'), ("PUT", "/roles/root", '{"role":"root"}'), ("DELETE", "/roles/root", None),
    ("DELETE", "/roles/none", None), ("GET", "/roles/none", None), ("GET", "/roles", None), ("GET", "/roles/r/x", None),
    ("POST", "/roles", None), ("POST", "/users/ada", None), ("POST", "/enable", None), ("DELETE", "/users/none", None),
    ("PUT", "/users/ada", '{"user":"ada","grant":["r"]}'), ("GET", "/users/ada", None), ("GET", "/users", None),
    ("PUT", "/users/root", '{"user":"root","password":"rootpw"}'), ("GET", "/users/root", None), ("GET", "/nosuch", None),
    ("PUT", "/enable", None), ("GET", "/enable", None), ("PUT", "/enable", None), ("GET", "/users", None),
    ("DELETE", "/enable", None),
]


@test
def users_roles_and_rights():
    pair = Pair()
    for method, path, body in AUTH:
        pair.same("auth", method, "/v2/auth" + path, body)

    def basic(login):
        return {"Authorization": "Basic " + b64encode(login.encode()).decode()}

    pair.same("root", "GET", "/v2/auth/users", headers=basic("root:rootpw"))
    pair.same("guest keeps out", "PUT", "/v2/auth/roles/guest", '{"role":"guest","revoke":{"kv":{"write":["/*"]}}}',
              basic("root:rootpw"))
    people = [{}, basic("root:rootpw"), basic("ada:pw"), basic("ada:no"), basic("nobody:pw"), {"Authorization": "Basic !"}]
    for who in people:
        for method, path in (("PUT", "/app/mine"), ("PUT", "/other"), ("GET", "/app/mine"), ("GET", "/app?recursive=true"),
                             ("GET", "/other"), ("DELETE", "/app/mine?recursive=true")):
            pair.same(f"as {who}", method, "/v2/keys" + path, "value=v" if method == "PUT" else None, who)
        pair.same(f"as {who}", "DELETE", "/v2/members/1", headers=who)
        pair.same(f"as {who}", "DELETE", "/v2/auth/users/root", headers=who)
    pair.same("off", "DELETE", "/v2/auth/enable", headers=basic("root:rootpw"))
    pair.same("open again", "GET", "/v2/keys/other")
    pair.stop()


@test
def streams_and_expiry():
    """What goes comes to who waits, also what expires, with the same index everywhere."""
    pair = Pair()
    # The one that expires comes last: no other change may get its index.
    for key, form in (("/s/a", "value=1"), ("/s/_h", "value=3"), ("/s/b", "value=2&ttl=0")):
        pair.same("put", "PUT", "/v2/keys" + key, form)
    for client in pair.clients:
        status, _, text = client.watch("/s/b", "waitIndex=7", 60)
        equal((status, re.findall(r'"action":"(\w+)"', text)), (200, ["expire"]))
    pair.same("gone", "GET", "/v2/keys/s?recursive=true&sorted=true")
    pair.same_watch("history", "/s", "waitIndex=4&recursive=true&stream=true")
    pair.same_watch("nothing", "/s/none", "waitIndex=4")
    pair.stop()


run()
