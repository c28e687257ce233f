"""--audit-log: every change, login and refusal of a mixed load is there once, with the right user and without secrets.
`etcdctl history` finds out of it who made each change."""
import base64
from collections import Counter
import gzip
import json
import os
import re
import signal
import subprocess
import threading
import time
import urllib.request

from harness import BUILD, Server, contains, ctl, equal, run, scratch, test, wait_until
from certificates import Authority, SecureServer
from cluster import Cluster
import grpc
from mounts import mounted
from pbtiny import delete_request, message, op, parse, put_request, txn_request

SECRETS = ("hunter2", "geheim", "the value", "dGhlIHZhbHVl")


def lines(path, count=None):
    """The events that are there, or as soon as there are `count`."""
    end = time.monotonic() + 60
    while True:
        with open(path, encoding="utf-8") as file:
            text = file.read()
        whole = text if count is None else text[:text.rfind("\n") + 1]  # a running server may be writing the last line
        events = [json.loads(line) for line in whole.splitlines() if line]
        if count is None or len(events) >= count or time.monotonic() > end:
            for secret in SECRETS:
                equal(secret in text, False, secret)
            return events


def brief(event):
    return event["msg"], event.get("user", ""), event.get("request", ""), event.get("error", "")


@test
def changes_logins_and_refusals_are_there_once():
    path = f"{scratch('audit')}/audit.json"
    server = Server(flags=["--audit-log", path, "--enable-v2"]).start()
    ctl(server, "put", "a", "the value")
    ctl(server, "get", "a")
    ctl(server, "user", "add", "root:hunter2")
    ctl(server, "user", "grant-role", "root", "root")
    ctl(server, "user", "add", "ann:geheim")
    ctl(server, "role", "add", "reader")
    ctl(server, "role", "grant-permission", "reader", "read", "app/", "--prefix")
    ctl(server, "auth", "enable")
    ctl(server, "--user", "ann:geheim", "get", "a", check=False)
    ctl(server, "--user", "ann:geheim", "watch", "a", check=False)
    ctl(server, "--user", "ann:wrong", "get", "a", check=False)
    ctl(server, "--user", "root:hunter2", "del", "a")
    request = urllib.request.Request(f"{server.url}/v3/kv/put", b'{"key":"YQ==","value":"dGhlIHZhbHVl"}', {"Authorization": "no token"})
    try:
        urllib.request.urlopen(request, timeout=10)
    except OSError as refused:
        contains(str(refused), "401")
    server.stop()
    events = lines(path)
    equal([brief(event) for event in events], [
        ("Put", "", 'put:<key:"a" value_size:9 >', ""),
        ("UserAdd", "", 'name:"root"', ""),
        ("UserGrantRole", "", 'user:"root" role:"root"', ""),
        ("UserAdd", "", 'name:"ann"', ""),
        ("RoleAdd", "", 'name:"reader"', ""),
        ("RoleGrantPermission", "", 'name:"reader" perm:<key:"app/" range_end:"app0" >', ""),
        ("AuthEnable", "", "", ""),
        ("Authenticate", "", 'name:"ann"', ""),
        ("Range", "ann", 'key:"a"', "etcdserver: permission denied"),
        ("Authenticate", "", 'name:"ann"', ""),
        ("Watch", "ann", 'key:"a"', "rpc error: code = PermissionDenied desc = etcdserver: permission denied"),
        ("Authenticate", "", 'name:"ann"', "etcdserver: authentication failed, invalid user ID or password"),
        ("Authenticate", "", 'name:"root"', ""),
        ("DeleteRange", "root", 'delete_range:<key:"a" >', ""),
        ("Put", "", 'put:<key:"a" value_size:9 >', "etcdserver: invalid auth token"),
    ])
    equal([event["revision"] for event in events if event["msg"] in ("Put", "DeleteRange") and "error" not in event], [2, 3])


@test
def every_request_of_a_load_is_there():
    path = f"{scratch('audit')}/audit.json"
    server = Server(flags=["--audit-log", path, "--audit-reads"]).start()
    before = len(lines(path))
    for kind in ("put", "range"):
        command = [f"{BUILD}/benchmark", "--endpoints", server.url.partition("//")[2], "--clients=20", "--conns=4", kind]
        command += ["key0", "--total=5000"] if kind == "range" else ["--total=5000", "--key-size=8"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    events = lines(path, before + 10000)
    equal([sum(event["msg"] == name for event in events) for name in ("Put", "Range")], [5000, 5000])
    server.stop()


def login(server, name, password):
    status, _, answer = server.get("/v3/auth/authenticate", "POST", data=json.dumps({"name": name, "password": password}).encode())
    return json.loads(answer)["token"] if status == 200 else ""


class Client(threading.Thread):
    """Sends requests of all kinds, each about something of its own, and writes down which lines they have to leave."""

    ROUNDS = 20

    def __init__(self, server, number, user, token):
        super().__init__()
        self.server, self.number, self.user, self.token = server, number, user, token
        self.channel = grpc.insecure_channel(server.url.partition("//")[2])
        self.want = Counter()

    def ask(self, method, request, expected):
        """Through gRPC; `expected`: it is done."""
        try:
            self.channel.unary_unary(f"/etcdserverpb.{method}")(request, metadata=[("token", self.token)], timeout=20)
            equal(expected, True, method)
        except grpc.RpcError as refusal:
            equal((expected, refusal.code()), (False, grpc.StatusCode.PERMISSION_DENIED), method)

    def run(self):
        secret = b"the value"
        for number in range(self.ROUNDS):
            name = f"{self.user}/{self.number}-{number}"
            key, lease = name.encode(), 1 + self.number * 1000 + number
            self.ask("KV/Put", put_request(key, secret), True)
            self.ask("KV/Txn", txn_request([], [op(put=put_request(key + b"t", secret)), op(put=put_request(key + b"u", secret))]), True)
            self.ask("KV/DeleteRange", delete_request(key), True)
            self.ask("KV/Put", put_request(b"forbidden" + key, secret), False)
            self.ask("Lease/LeaseGrant", message(f1=600, f2=lease), True)
            self.ask("Lease/LeaseRevoke", message(f1=lease), True)
            body = json.dumps({"key": base64.b64encode(key + b"j").decode(), "value": "dGhlIHZhbHVl"}).encode()
            equal(self.server.get("/v3/kv/put", "POST", {"Authorization": self.token}, body)[0], 200)
            for method, text in (("Put", f'"{name}"'), ("Txn", f'"{name}t"'), ("DeleteRange", f'"{name}"'), ("Put", f'"forbidden{name}"'),
                                 ("LeaseGrant", f"id:{lease} "), ("LeaseRevoke", f"id:{lease} "), ("Put", f'"{name}j"')):
                self.want[method, self.user, text] += 1
        self.channel.close()


@test
def a_mixed_load_of_several_users_is_there_once():
    path = f"{scratch('audit')}/audit.json"
    server = Server(flags=["--audit-log", path]).start()
    passwords = {"root": "hunter2", "ann": "geheim1", "bob": "geheim2"}
    for name, password in passwords.items():
        ctl(server, "user", "add", f"{name}:{password}")
        ctl(server, "role", "add", name)
        ctl(server, "role", "grant-permission", name, "readwrite", f"{name}/", "--prefix")
        ctl(server, "user", "grant-role", name, name)
    ctl(server, "user", "grant-role", "root", "root")
    ctl(server, "auth", "enable")
    before = len(lines(path, 14))
    clients = [Client(server, number, name, login(server, name, passwords[name])) for number, name in enumerate(["ann", "bob"] * 3)]
    equal(login(server, "ann", "geheim-not"), "")
    for client in clients:
        client.start()
    for client in clients:
        client.join()
    server.stop()
    events = lines(path)[before:]
    logins = [event for event in events if event["msg"] == "Authenticate"]
    equal(Counter((event["request"], "error" in event) for event in logins),
          {('name:"ann"', False): 3, ('name:"bob"', False): 3, ('name:"ann"', True): 1})
    got = Counter((event["msg"], event["user"], re.search(r'"[^"]*"|id:\d+ ', event["request"]).group())
                  for event in events if event["msg"] != "Authenticate")
    equal(got, sum((client.want for client in clients), Counter()))
    refused = [event for event in events if "error" in event and event["msg"] == "Put"]
    equal({event["error"] for event in refused}, {"etcdserver: permission denied"})
    changes = [event["revision"] for event in events if "revision" in event]
    equal(sorted(changes), list(range(min(changes), min(changes) + 4 * len(clients) * Client.ROUNDS)))


@test
def a_certificate_names_who_it_was():
    authority = Authority()
    shown = authority.sign("server", "IP:127.0.0.1,DNS:localhost")
    server = SecureServer(authority, shown, client=authority.sign("apiserver", use="clientAuth"), flags=["--audit-log", "audit.json"]).start()
    ctl(server, *server.credentials(), "put", "a", "the value")
    equal(server.get("/v3/kv/put", "POST", data=b'{"key":"Yg=="}')[0], 200)
    ctl(server, *server.credentials(), "user", "add", "root:hunter2")
    ctl(server, *server.credentials(), "user", "grant-role", "root", "root")
    ctl(server, *server.credentials(), "user", "add", "apiserver", "--no-password")
    ctl(server, *server.credentials(), "auth", "enable")
    ctl(server, *server.credentials(), "put", "c", "the value", check=False)
    ctl(server, *server.credentials(), "--user", "root:hunter2", "del", "a")
    server.stop()
    events = [brief(event)[:3] for event in lines(f"{server.dir}/audit.json") if event["msg"] in ("Put", "DeleteRange")]
    equal(events, [("Put", "apiserver", 'put:<key:"a" value_size:9 >'), ("Put", "apiserver", 'put:<key:"b" >'),
                   ("Put", "apiserver", 'put:<key:"c" value_size:9 >'), ("DeleteRange", "root", 'delete_range:<key:"a" >')])


@test
def a_lock_is_there_with_its_key():
    server = Server(flags=["--audit-log", "audit.json"]).start()
    channel = grpc.insecure_channel(server.url.partition("//")[2])
    channel.unary_unary("/etcdserverpb.Lease/LeaseGrant")(message(f1=600, f2=7))
    key = dict(parse(channel.unary_unary("/v3lockpb.Lock/Lock")(message(f1=b"door", f2=7))))[2]
    channel.unary_unary("/v3lockpb.Lock/Unlock")(message(f1=key))
    channel.close()
    server.stop()
    events = lines(f"{server.dir}/audit.json")
    equal([(event["msg"], event.get("revision")) for event in events], [("LeaseGrant", None), ("Lock", 2), ("Unlock", 3)])
    for event in events[1:]:
        contains(event["request"], 'key:"door/7"')


@test
def history_names_who_made_each_change():
    cluster = Cluster(flags=["--audit-log", "audit.json"]).start()
    first, second, third = cluster.members
    for name in ("root", "ann", "bob"):
        ctl(first, "user", "add", f"{name}:geheim")
        ctl(first, "user", "grant-role", name, "root")
    ctl(first, "put", "a", "0")
    ctl(first, "auth", "enable")
    ctl(second, "--user", "ann:geheim", "txn", stdin="\nput a 1\nput b 1\n\n\n")
    ctl(third, "--user", "bob:geheim", "del", "a", "--prefix")
    ctl(first, "--user", "root:geheim", "del", "a", "--prefix")  # nothing is there: no change
    ctl(first, "--user", "root:geheim", "put", "b", "2")
    files = [f"{member.dir}/audit.json" for member in cluster.members]
    equal([len(lines(path, count)) for path, count in zip(files, (12, 2, 2))], [12, 2, 2])
    with open(files[1], "rb") as plain, gzip.open(files[1] + ".1.gz", "wb") as packed:
        packed.write(b"no JSON\n{\"revision\":2}\n" + plain.read() + b'{"revision":3,"user":"nob')
    files[1] += ".1.gz"
    asked = ("--user", "root:geheim", "history", "--prefix", "", "--audit-log")
    changes = [json.loads(line) for line in ctl(first, *asked, *files, "-w", "json")[1].splitlines()]
    equal([(change["revision"], change["key"], change["who"]) for change in changes],
          [(2, "a", "127.0.0.1"), (3, "a", "ann"), (3, "b", "ann"), (4, "a", "bob"), (5, "b", "root")])
    status, out, _ = ctl(first, *asked, files[1], "--audit-log", files[2], check=False)
    table = out.splitlines()
    equal((status, [line.split()[3] for line in table[1:]]), (7, ["?", "ann", "ann", "bob", "?"]))
    equal(len({line.index(column) for line, column in zip(table, ("CHANGE", "create", "update", "create", "delete", "update"))}), 1)
    with open(files[1], "rb") as packed, open(files[1] + ".part", "wb") as part:
        part.write(packed.read()[:-20])
    for bad, why in (("/no/such/file", "no such file"), (files[1] + ".part", "corrupt or truncated")):
        status, _, text = ctl(first, *asked, bad, check=False)
        contains(text, why)
        equal(status != 0, True)
    cluster.stop()


@test
def a_file_that_was_moved_away_is_opened_anew():
    path = f"{scratch('audit')}/audit.json"
    server = Server(flags=["--audit-log", path]).start()
    ctl(server, "put", "a", "1")
    equal(len(lines(path, 1)), 1)
    os.rename(path, path + ".1")
    server.process.send_signal(signal.SIGHUP)
    while "reloading certificates and keys" not in server.logged():
        time.sleep(0.01)
    ctl(server, "put", "b", "1")
    equal([event["request"] for event in lines(path, 1)], ['put:<key:"b" value_size:1 >'])
    equal(len(lines(path + ".1")), 1)
    server.stop()


def await_warning(server):
    """The server warns with the first event after a failed write. Returns the number of puts that this took."""
    puts = []
    wait_until(lambda: "dropped audit" in server.logged() or puts.append(ctl(server, "put", "more", "1")), "the warning")
    return len(puts)


@test
def a_full_disk_costs_lines_and_no_request():
    server = Server(flags=["--audit-log", "/dev/full"]).start()
    for number in range(3):
        ctl(server, "put", f"a{number}", "1")
    await_warning(server)
    server.stop()


@test
def lines_that_a_full_disk_did_not_take_are_counted():
    folder = mounted(2 << 20)
    filler = f"{folder}/filler"
    server = Server(flags=["--audit-log", f"{folder}/audit.json"]).start()
    ctl(server, "put", "first", "1")
    lines(f"{folder}/audit.json", 1)
    with open(filler, "wb", buffering=0) as file:
        try:
            while True:
                file.write(bytes(4096))
        except OSError:
            pass
    subprocess.run([f"{BUILD}/benchmark", "--endpoints", server.url.partition("//")[2], "--clients=20", "--conns=4", "put", "--total=2000"],
                   check=True, stdout=subprocess.DEVNULL)
    later = await_warning(server)
    os.unlink(filler)
    ctl(server, "put", "last", "1")
    server.stop()
    events = lines(f"{folder}/audit.json")
    equal(sum(event["msg"] == "Put" for event in events) + sum(event.get("lines", 0) for event in events), 2002 + later)
    equal([events[0]["request"], events[-1]["request"]], ['put:<key:"first" value_size:1 >', 'put:<key:"last" value_size:1 >'])
    contains(server.logged(), "dropped audit")


@test
def a_file_that_cannot_be_written_is_named():
    path = f"{scratch('audit')}/missing/audit.json"
    server = Server(flags=["--audit-log", path]).start(wait=False)
    equal(server.process.wait(20), 1)
    contains(server.logged(), f'--audit-log: open sink \\"{path}\\": open {path}: no such file or directory')


if __name__ == "__main__":
    run()
