"""v2 directories with so many keys that the server lists, saves and removes them in steps."""
import http.client
import json
import os
import shutil
import signal
import threading

from harness import ETCD, Server, equal, long_tier, run, scratch, test, which
from v2lib import V2, plain

KEYS = 4000
WRITERS = 8
FLAGS = ["--enable-v2", "--snapshot-count=1500"]
BIG = "/v2/keys/big"


def fill(server: Server) -> None:
    """Files and directories, some hidden and some with a time to live, 1 MB in all."""
    def write(first: int) -> None:
        client = V2(server)
        for i in range(first, KEYS, WRITERS):
            form = {"value": f"<{i}>" + "\u00e9" * 100} | ({"ttl": "5000"} if i % 7 == 0 else {})
            status, text = client.key("PUT", f"/big/{'_h/' if i % 50 == 3 else ''}d{i % 3}/k{i}" if i % 5 == 0 else f"/big/k{i}", **form)
            equal(status, 201, text)
        client.close()

    writers = [threading.Thread(target=write, args=(first,)) for first in range(WRITERS)]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()


@test
def a_large_directory_reads_the_same_from_etcd_3_4() -> None:
    """Which is started on a copy of ours, so that both have the same indexes."""
    server = Server(flags=FLAGS).start()
    fill(server)
    server.stop()
    copy = os.path.join(scratch("copy"), "data")
    shutil.copytree(server.data_dir, copy)
    stock = Server(which("etcd"), data_dir=copy, flags=FLAGS)
    clients = [V2(one.start()) for one in (stock, server)]
    for method, query in (("GET", "?recursive=true&sorted=true"), ("GET", "?recursive=true"), ("GET", "?sorted=true"),
                          ("GET", "?recursive=true&sorted=true&quorum=true"), ("HEAD", "?recursive=true"),
                          ("DELETE", "?recursive=true"), ("GET", "?recursive=true")):
        theirs, ours = (plain(client.call(method, BIG + query), is_sorted="sorted" in query) for client in clients)
        equal(ours[:2], theirs[:2], f"{method} {query}")
        if ours[2] != theirs[2]:
            raise AssertionError(f"{method} {query}: {len(ours[2])} bytes differ from {len(theirs[2])}")
    for client in clients:
        client.close()
    stock.stop()
    server.stop()


@test
def a_listing_is_of_one_moment_while_others_write() -> None:
    """A writer sets the first key, then the last, to the same number."""
    server = Server(ETCD, flags=FLAGS).start()
    fill(server)
    is_over = threading.Event()

    def write() -> None:
        client = V2(server)
        number = 0
        while not is_over.is_set():
            number += 1
            client.key("PUT", "/big/first", value=str(number))
            client.key("PUT", "/big/last", value=str(number))
        client.close()

    client = V2(server)
    for key in ("first", "last"):
        client.key("PUT", f"/big/{key}", value="0")
    writer = threading.Thread(target=write)
    writer.start()
    try:
        for turn in range(20):
            _, headers, text = client.call("GET", f"{BIG}?recursive={'true' if turn % 2 else 'false'}")
            nodes = json.loads(text)["node"]["nodes"]
            values = {node["key"]: int(node["value"]) for node in nodes if node["key"] in ("/big/first", "/big/last")}
            equal(values["/big/first"] - values["/big/last"] in (0, 1), True, str(values))
            equal(max(node["modifiedIndex"] for node in nodes) <= int(headers["X-Etcd-Index"]), True, f"turn {turn}")
            hurried = http.client.HTTPConnection("127.0.0.1", server.port, timeout=20)
            hurried.request("GET", f"{BIG}?recursive=true")
            hurried.getresponse().read(100)
            hurried.close()
    finally:
        is_over.set()
        writer.join()
    client.close()
    equal(server.stop(), -signal.SIGTERM)


run(long_tier)  # CI covers the subject with the other programs of v2.
