"""Clients of the v2 API as they are: python3-etcd with its locks and users, and those that wait, leave, or do not
read."""
import http.client
import json
import threading
import time

from harness import Skip, equal, run, test
from v2lib import V2, ours

try:
    import etcd
    import etcd.auth
except ImportError:
    etcd = None


def client_of(server, **more):
    if etcd is None:
        raise Skip("python3-etcd is not installed")
    return etcd.Client(host="127.0.0.1", port=server.port, allow_reconnect=False, **more)


@test
def python_etcd_reads_writes_and_waits():
    server = ours().start()
    client = client_of(server)
    client.write("/nodes/n1", 1)
    client.write("/nodes/n2", 2, ttl=100)
    equal(sorted((leaf.key, leaf.value) for leaf in client.read("/nodes", recursive=True).leaves),
          [("/nodes/n1", "1"), ("/nodes/n2", "2")])
    equal(client.write("/queue", "job", append=True).key[:7], "/queue/")
    client.test_and_set("/nodes/n1", 3, 1)
    result = client.read("/nodes/n1")
    result.value = "4"
    equal(client.update(result).value, "4")
    for refused, call in ((etcd.EtcdCompareFailed, lambda: client.test_and_set("/nodes/n1", 3, 1)),
                          (etcd.EtcdKeyNotFound, lambda: client.read("/none")),
                          (etcd.EtcdNotFile, lambda: client.write("/nodes", 1)),
                          (etcd.EtcdAlreadyExist, lambda: client.write("/nodes/n1", 1, prevExist=False))):
        try:
            call()
            raise AssertionError(f"{refused} did not come")
        except refused:
            pass
    equal(client.watch("/nodes/n1", index=result.modifiedIndex + 1, timeout=5).value, "4")
    client.delete("/nodes", recursive=True)
    equal(client.machines, [server.url])
    equal([member["name"] for member in client.members.values()], ["default"])
    equal(client.stats["state"], "StateLeader")
    equal(client.store_stats["deleteSuccess"], 1)
    server.stop()


@test
def python_etcd_locks_keep_others_out():
    server = ours().start()
    order = []

    def work(name):
        lock = etcd.Lock(client_of(server), "job")
        lock.acquire(blocking=True, lock_ttl=20)
        order.append(f"{name} in")
        time.sleep(0.05)
        order.append(f"{name} out")
        lock.release()

    client_of(server)
    workers = [threading.Thread(target=work, args=(name,)) for name in "abc"]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join(30)
    equal(len(order), 6)
    equal([step[0] for step in order[0::2]], [step[0] for step in order[1::2]])
    server.stop()


@test
def python_etcd_manages_users():
    server = ours().start()
    client = client_of(server)
    root = etcd.auth.EtcdUser(client, "root")
    root.password = "rootpw"
    root.write()
    role = etcd.auth.EtcdRole(client, "reader")
    role.grant("/app/*", "R")
    role.write()
    ada = etcd.auth.EtcdUser(client, "ada")
    ada.password = "pw"
    ada.roles = ["reader"]
    ada.write()
    etcd.auth.Auth(client).active = True
    equal(etcd.auth.Auth(client).active, True)
    as_root = client_of(server, username="root", password="rootpw")
    equal(as_root.write("/app/a", "1").value, "1")
    equal([user["user"] for user in etcd.auth.EtcdUser(as_root, "ada").names], ["ada", "root"])
    as_ada = client_of(server, username="ada", password="pw")
    equal(as_ada.read("/app/a").value, "1")
    try:
        as_ada.write("/app/a", "2")
        raise AssertionError("a reader may write")
    except etcd.EtcdInsufficientPermissions:
        pass
    server.stop()


def watchers(client):
    return json.loads(client.call("GET", "/v2/stats/store")[2])["watchers"]


def until(what, wanted, seconds=60):
    end = time.monotonic() + seconds
    while (got := what()) != wanted:
        if time.monotonic() > end:
            raise AssertionError(f"got {got!r}, want {wanted!r}")
        time.sleep(0.02)


@test
def what_would_harm_others_is_refused():
    server = ours().start()
    client = V2(server)
    for wanted, answer in (
            (210, client.key("PUT", "/a" * 4100, value="x")),  # more than Go can read back
            (300, client.key("PUT", "/large", value="x" * 2000000)),
            (106, client.key("PUT", "/0/members/1/attributes", value="x"))):  # ends a Go member
        equal(json.loads(answer[1])["errorCode"], wanted)
    equal(client.key("PUT", "/a" * 3900, value="deep")[0], 201)
    equal(client.key("DELETE", "/a", "?recursive=true")[0], 200)
    server.stop()


@test
def a_waiting_client_that_leaves_is_forgotten():
    server = ours().start()
    client = V2(server)
    waiting = []
    for number in range(200):
        connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=20)
        connection.request("GET", f"/v2/keys/w{number % 50}?wait=true")
        waiting.append((connection, connection.getresponse()))
    equal(watchers(client), 200)
    for connection, answer in waiting[:150]:
        answer.close()
        connection.close()
    until(lambda: watchers(client), 50)
    for number in range(50):
        client.key("PUT", f"/w{number}", value="x")
    for _, answer in waiting[150:]:
        equal(json.loads(answer.read())["action"], "set")
    equal(watchers(client), 0)
    server.stop()


@test
def a_stop_does_not_wait_for_who_waits():
    server = ours().start()
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=20)
    connection.request("GET", "/v2/keys/w?wait=true&stream=true")
    answer = connection.getresponse()
    began = time.monotonic()
    server.stop()
    equal(answer.read(), b"")
    if time.monotonic() - began > 4:
        raise AssertionError("the stop took as long as it gives calls in progress")


@test
def a_stream_that_is_not_read_is_ended():
    server = ours().start()
    client = V2(server)
    connection = http.client.HTTPConnection("127.0.0.1", server.port, timeout=20)
    connection.request("GET", "/v2/keys/w?wait=true&stream=true")
    answer = connection.getresponse()
    value = "x" * 100000
    for _ in range(400):
        client.key("PUT", "/w", value=value)
        if watchers(client) == 0:
            break
    equal(watchers(client), 0)
    events = answer.read().splitlines()
    equal(json.loads(events[0])["node"]["value"], value)
    server.stop()


run()
