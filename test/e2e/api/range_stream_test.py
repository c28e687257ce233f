"""KV.RangeStream: the parts of a reply are the reply of a Range, and official 3.7 clients and servers agree."""
import random
import threading

import grpc
from harness import Server, contains, ctl, equal, official, pick_seed, run, test
from pbtiny import Client, op, parse, put_request, range_request, txn_request, without_identity

KEYS = 6000
ours = Server().start()
client = Client(ours)
LARGE = 1_400_000


def fill(server: Server) -> None:
    """Rows of all sizes: empty values, and some that are larger than a message of the stream."""
    rng = random.Random(pick_seed(7))
    there = Client(server)
    for start in range(0, KEYS, 100):
        equal(there.kv("Txn", txn_request(success=[
            op(put=put_request(b"k%05d" % i, bytes([65 + i % 26]) * rng.choice((0, 10, 300, 3000))))
            for i in range(start, start + 100)]))[0], "OK")
    for i in (17, 18, 4000):
        equal(there.kv("Put", put_request(b"k%05d" % i, b"L" * LARGE))[0], "OK")
    equal(there.kv("DeleteRange", range_request(b"k00100", b"k00110"))[0], "OK")


def parts(there: Client, request: bytes) -> list[bytes]:
    call = there.channel.unary_stream("/etcdserverpb.KV/RangeStream")(request, timeout=30)
    return [dict(parse(part))[1] for part in call]


def refusal(there: Client, request: bytes) -> tuple[str, str]:
    try:
        parts(there, request)
    except grpc.RpcError as error:
        return error.code().name, error.details()
    return "OK", ""


REQUESTS = {
    "all": range_request(b"k", b"l"),
    "keys": range_request(b"k", b"l", keys_only=True),
    "count": range_request(b"k", b"l", count_only=True),
    "limit": range_request(b"k", b"l", limit=4100),
    "the past": range_request(b"k", b"l", rev=40),
    "one": range_request(b"k00017"),
    "none": range_request(b"x", b"y"),
    "ascending": range_request(b"k0001", b"k0002", order=1),
    "no order": range_request(b"k0001", b"k0002", target=4),
    "no order, large": range_request(b"k", b"l", target=4),
}
REFUSED = {
    "descending": range_request(b"k", b"l", order=2),
    "by version": range_request(b"k", b"l", order=1, target=1),
    "filter": range_request(b"k", b"l", min_mod=2),
    "no key": range_request(),
    "odd order": range_request(b"k", order=9),
    "future": range_request(b"k", b"l", rev=1 << 40),
}


@test
def the_parts_make_the_reply_of_a_range():
    fill(ours)
    for name, request in REQUESTS.items():
        got = parts(client, request)
        equal([1 in dict(parse(part)) for part in got], [False] * (len(got) - 1) + [True], name + ": headers")
        whole = client.kv("Range", request)[2]
        equal(sorted(parse(b"".join(got))), sorted(parse(whole)), name)
        equal([row for field, row in parse(b"".join(got)) if field == 2],
              [row for field, row in parse(whole) if field == 2], name + ": order")
        equal(max(len(part) for part in got) < 2 * LARGE + 200_000, True, name + ": size")
        equal(len(got) > 10, name in ("all", "limit", "the past", "no order, large"), name + ": number")


@test
def official_3_7_says_the_same():
    theirs = Server(binary=official("3.7") + "/etcd").start()
    fill(theirs)
    there = Client(theirs)
    for name, request in REQUESTS.items():
        if name == "no order, large":
            continue  # an etcd sorts each of its messages by itself
        got, want = (parse(without_identity(b"".join(parts(one, request)))) for one in (client, there))
        equal(sorted(got) == sorted(want), True, name)
        equal([row for field, row in got if field == 2] == [row for field, row in want if field == 2], True, name)
    for name, request in REFUSED.items():
        equal(refusal(client, request), refusal(there, request), name)
    for words in (("get", "k0001", "--prefix"), ("get", "k", "--prefix", "--keys-only", "--limit=4000"),
                  ("get", "k", "--prefix", "--order=DESCEND"), ("get", "nothing")):
        want_said = ctl(theirs, *words, "--stream", binary=official("3.7") + "/etcdctl", check=False)[:2]
        for server, binary in ((ours, official("3.7") + "/etcdctl"), (ours, None), (theirs, None)):
            equal(ctl(server, *words, "--stream", binary=binary, check=False)[:2] == want_said, True, " ".join(words))
    theirs.stop()


@test
def writes_meanwhile_do_not_show():
    request = range_request(b"k", b"l")
    want = sorted(parse(without_identity(client.kv("Range", request)[2])))
    stop = threading.Event()

    def write() -> None:
        other = Client(ours)
        while not stop.is_set():
            equal(other.kv("Put", put_request(b"k%05d" % random.randrange(KEYS), b"new"))[0], "OK")

    call = client.channel.unary_stream("/etcdserverpb.KV/RangeStream")(request, timeout=30)
    got = [dict(parse(next(call)))[1]]
    writer = threading.Thread(target=write)
    writer.start()
    got += [dict(parse(part))[1] for part in call]
    stop.set()
    writer.join()
    equal(sorted(parse(without_identity(b"".join(got)))) == want, True)


@test
def a_stream_that_is_left_holds_nothing_back():
    for _ in range(20):
        call = client.channel.unary_stream("/etcdserverpb.KV/RangeStream")(range_request(b"k", b"l"), timeout=30)
        next(call)
        call.cancel()
    revision = dict(parse(dict(parse(client.kv("Range", range_request(b"k"))[2]))[1]))[3]
    ctl(ours, "compact", "--physical", str(revision))
    contains(refusal(client, range_request(b"k", b"l", rev=40))[1], "required revision has been compacted")


@test
def a_stream_outlives_the_compaction_of_its_revision():
    """Upstream fails the next message."""
    request = range_request(b"k", b"l")
    want = [row for field, row in parse(client.kv("Range", request)[2]) if field == 2]
    call = Client(ours).channel.unary_stream("/etcdserverpb.KV/RangeStream")(request, timeout=60)
    got = [dict(parse(next(call)))[1]]
    deleted = client.kv("DeleteRange", range_request(b"k05", b"l"))[2]
    ctl(ours, "compact", "--physical", str(dict(parse(dict(parse(deleted))[1]))[3]))
    got += [dict(parse(part))[1] for part in call]
    equal([row for part in got for field, row in parse(part) if field == 2] == want, True)


@test
def a_stream_takes_the_right_to_read():
    server = Server().start()
    for words in ("put k v", "user add root:root", "user grant-role root root", "auth enable"):
        ctl(server, *words.split(" "))
    equal(refusal(Client(server), range_request(b"k")), ("INVALID_ARGUMENT", "etcdserver: user name is empty"))
    server.stop()


run()
