"""The sessions with curl that tutorials of the v2 API teach, with their exact outputs, at Debian's etcd 3.4 and at
ours, alone and as one of three."""
import re
import threading
import time

from harness import equal, run, test, wait_until
from cluster import Cluster
from v2lib import V2, ours, settled, stock


class Session:
    """Outputs have $1 for the first index after the session's begin, and so on."""

    def __init__(self, server):
        self.client = V2(server)
        self.base = self.client.index()
        self.began = time.monotonic()

    def text(self, want):
        return re.sub(r"\$(\d+)", lambda match: str(self.base + int(match[1])), want)

    def do(self, status, want, method, key, query="", **form):
        got = self.client.key(method, key, query, **form)
        plain = re.sub(r'"expiration":"[^"]*"', '"expiration":"T"', got[1])
        # A TTL has counted down by no more than the session has taken.
        wanted = iter(re.findall(r'"ttl":(\d+)', want))
        taken = time.monotonic() - self.began

        def undo_countdown(found):
            ttl = int(next(wanted, -1))
            return f'"ttl":{ttl}' if 0 <= ttl - int(found[1]) <= taken else found[0]

        plain = re.sub(r'"ttl":(\d+)', undo_countdown, plain)
        equal((got[0], plain), (status, self.text(want) + "\n"), f"{method} {key}{query} {form}")

    def behind(self, key, query, action):
        """What a client that waits gets of `action`."""
        got = []
        thread = threading.Thread(target=lambda: got.append(self.client.watch(key, query, 5)[2]))
        thread.start()
        wait_until(lambda: '"watchers":1' in self.client.call("GET", "/v2/stats/store")[2], "the watch")
        action()
        thread.join()
        return got[0]


def keys(s):
    s.do(201, '{"action":"set","node":{"key":"/message","value":"Hello","modifiedIndex":$1,"createdIndex":$1}}',
         "PUT", "/message", value="Hello")
    s.do(200, '{"action":"get","node":{"key":"/message","value":"Hello","modifiedIndex":$1,"createdIndex":$1}}',
         "GET", "/message")
    s.do(200, '{"action":"set","node":{"key":"/message","value":"Hello etcd","modifiedIndex":$2,"createdIndex":$2},'
         '"prevNode":{"key":"/message","value":"Hello","modifiedIndex":$1,"createdIndex":$1}}',
         "PUT", "/message", value="Hello etcd")
    s.do(200, '{"action":"delete","node":{"key":"/message","modifiedIndex":$3,"createdIndex":$2},'
         '"prevNode":{"key":"/message","value":"Hello etcd","modifiedIndex":$2,"createdIndex":$2}}', "DELETE", "/message")
    s.do(404, '{"errorCode":100,"message":"Key not found","cause":"/message","index":$3}', "GET", "/message")
    s.do(201, r'{"action":"set","node":{"key":"/afile","value":"Hello\nWorld\n","modifiedIndex":$4,"createdIndex":$4}}',
         "PUT", "/afile", value="Hello\nWorld\n")
    s.do(200, r'{"action":"get","node":{"key":"/afile","value":"Hello\nWorld\n","modifiedIndex":$4,"createdIndex":$4}}',
         "GET", "/afile", "?quorum=true")


def time_to_live(s):
    s.do(201, '{"action":"set","node":{"key":"/foo","value":"bar","expiration":"T","ttl":5,"modifiedIndex":$1,'
         '"createdIndex":$1}}', "PUT", "/foo", value="bar", ttl=5)
    s.do(200, '{"action":"update","node":{"key":"/foo","value":"bar","expiration":"T","ttl":30,"modifiedIndex":$2,'
         '"createdIndex":$1},"prevNode":{"key":"/foo","value":"bar","expiration":"T","ttl":5,"modifiedIndex":$1,'
         '"createdIndex":$1}}', "PUT", "/foo", value="bar", ttl=30, prevExist="true")
    s.do(200, '{"action":"update","node":{"key":"/foo","value":"bar","expiration":"T","ttl":1,"modifiedIndex":$3,'
         '"createdIndex":$1},"prevNode":{"key":"/foo","value":"bar","expiration":"T","ttl":30,"modifiedIndex":$2,'
         '"createdIndex":$1}}', "PUT", "/foo", ttl=1, refresh="true", prevExist="true")
    got = s.client.watch("/foo", s.text("waitIndex=$4"), 60)[2]
    equal(re.sub(r'"expiration":"[^"]*"', '"expiration":"T"', got),
          s.text('{"action":"expire","node":{"key":"/foo","modifiedIndex":$4,"createdIndex":$1},"prevNode":{"key":"/foo",'
                 '"value":"bar","expiration":"T","modifiedIndex":$3,"createdIndex":$1}}\n'))
    s.do(404, '{"errorCode":100,"message":"Key not found","cause":"/foo","index":$4}', "GET", "/foo")
    s.do(201, '{"action":"set","node":{"key":"/dir","dir":true,"expiration":"T","ttl":30,"modifiedIndex":$5,'
         '"createdIndex":$5}}', "PUT", "/dir", ttl=30, dir="true")
    s.do(200, '{"action":"update","node":{"key":"/dir","dir":true,"expiration":"T","ttl":20,"modifiedIndex":$6,'
         '"createdIndex":$5},"prevNode":{"key":"/dir","dir":true,"expiration":"T","ttl":30,"modifiedIndex":$5,'
         '"createdIndex":$5}}', "PUT", "/dir", ttl=20, dir="true", prevExist="true")


def watching(s):
    event = s.behind("/foo", "", lambda: s.client.key("PUT", "/foo", value="bar"))
    equal(event, s.text('{"action":"set","node":{"key":"/foo","value":"bar","modifiedIndex":$1,"createdIndex":$1}}\n'))
    equal(s.client.watch("/foo", s.text("waitIndex=$1"), 5)[2], event)
    event = s.behind("/box", "recursive=true", lambda: s.client.key("PUT", "/box/key", value=" dd"))
    equal(event, s.text('{"action":"set","node":{"key":"/box/key","value":" dd","modifiedIndex":$2,"createdIndex":$2}}\n'))

    def three():
        for value in "abc":
            s.client.key("PUT", "/box/" + value, value=value)
    events = s.behind("/box", "recursive=true&stream=true", three)
    equal([line[10:13] for line in events.splitlines()], ["\"se", "\"se", "\"se", ""])
    for number in range(1100):
        s.client.key("PUT", "/flood", value=number)
    status, headers, text = s.client.watch("/foo", s.text("waitIndex=$1"), 5)
    index = s.base + 5 + 1100
    equal((status, headers["X-Etcd-Index"]), (400, str(index)))
    equal(text, '{"errorCode":401,"message":"The event in requested index is outdated and cleared","cause":"the requested '
          f'history has been cleared [{index - 999}/{s.base + 1}]","index":{index}}}\n')


def directories(s):
    s.do(201, '{"action":"create","node":{"key":"/queue/' + f"{s.base + 1:020}" + '","value":"Job1","modifiedIndex":$1,'
         '"createdIndex":$1}}', "POST", "/queue", value="Job1")
    s.client.key("POST", "/queue", value="Job2")
    s.do(200, '{"action":"get","node":{"key":"/queue","dir":true,"nodes":[{"key":"/queue/' + f"{s.base + 1:020}" +
         '","value":"Job1","modifiedIndex":$1,"createdIndex":$1},{"key":"/queue/' + f"{s.base + 2:020}" +
         '","value":"Job2","modifiedIndex":$2,"createdIndex":$2}],"modifiedIndex":$1,"createdIndex":$1}}',
         "GET", "/queue", "?recursive=true&sorted=true")
    s.do(201, '{"action":"set","node":{"key":"/dir","dir":true,"modifiedIndex":$3,"createdIndex":$3}}',
         "PUT", "/dir", dir="true")
    s.do(201, '{"action":"set","node":{"key":"/foo_dir/foo","value":"bar","modifiedIndex":$4,"createdIndex":$4}}',
         "PUT", "/foo_dir/foo", value="bar")
    s.client.key("PUT", "/_message", value="Hello hidden world")
    s.do(200, '{"action":"get","node":{"dir":true,"nodes":[{"key":"/dir","dir":true,"modifiedIndex":$3,"createdIndex":$3},'
         '{"key":"/foo_dir","dir":true,"modifiedIndex":$4,"createdIndex":$4},{"key":"/queue","dir":true,'
         '"modifiedIndex":$1,"createdIndex":$1}]}}', "GET", "/", "?sorted=true")
    s.do(200, '{"action":"get","node":{"key":"/_message","value":"Hello hidden world","modifiedIndex":$5,"createdIndex":$5}}',
         "GET", "/_message")
    s.do(200, '{"action":"delete","node":{"key":"/dir","dir":true,"modifiedIndex":$6,"createdIndex":$3},'
         '"prevNode":{"key":"/dir","dir":true,"modifiedIndex":$3,"createdIndex":$3}}', "DELETE", "/dir", "?dir=true")
    s.do(403, '{"errorCode":108,"message":"Directory not empty","cause":"/foo_dir","index":$6}',
         "DELETE", "/foo_dir", "?dir=true")
    s.do(200, '{"action":"delete","node":{"key":"/foo_dir","dir":true,"modifiedIndex":$7,"createdIndex":$4},'
         '"prevNode":{"key":"/foo_dir","dir":true,"modifiedIndex":$4,"createdIndex":$4}}',
         "DELETE", "/foo_dir", "?recursive=true")


def comparing(s):
    s.do(201, '{"action":"set","node":{"key":"/foo","value":"one","modifiedIndex":$1,"createdIndex":$1}}',
         "PUT", "/foo", value="one")
    s.do(412, '{"errorCode":105,"message":"Key already exists","cause":"/foo","index":$1}',
         "PUT", "/foo", "?prevExist=false", value="three")
    s.do(412, '{"errorCode":101,"message":"Compare failed","cause":"[two != one]","index":$1}',
         "PUT", "/foo", "?prevValue=two", value="three")
    s.do(200, '{"action":"compareAndSwap","node":{"key":"/foo","value":"two","modifiedIndex":$2,"createdIndex":$1},'
         '"prevNode":{"key":"/foo","value":"one","modifiedIndex":$1,"createdIndex":$1}}',
         "PUT", "/foo", "?prevValue=one", value="two")
    s.do(412, '{"errorCode":101,"message":"Compare failed","cause":"[one != two]","index":$2}',
         "DELETE", "/foo", "?prevValue=one")
    s.do(412, '{"errorCode":101,"message":"Compare failed","cause":"[1 != $2]","index":$2}', "DELETE", "/foo", "?prevIndex=1")
    s.do(200, '{"action":"compareAndDelete","node":{"key":"/foo","modifiedIndex":$3,"createdIndex":$1},'
         '"prevNode":{"key":"/foo","value":"two","modifiedIndex":$2,"createdIndex":$1}}',
         "DELETE", "/foo", "?prevValue=two")


def all_at(server):
    """Each session begins with an empty tree."""
    for session in (keys, time_to_live, watching, directories, comparing):
        session(Session(server))
        cleaner = V2(server)
        for key in ("afile", "message", "dir", "foo", "box", "flood", "queue", "_message"):
            cleaner.key("DELETE", f"/{key}", "?recursive=true")
        cleaner.close()


@test
def at_etcd_3_4():
    server = stock().start()
    all_at(server)
    server.stop()


@test
def at_one_member():
    server = ours().start()
    all_at(server)
    server.stop()


@test
def at_a_follower_of_three():
    cluster = settled(Cluster(flags=["--enable-v2"]).start())
    all_at(cluster.others(than=cluster.leader())[0])
    cluster.stop()


run()
