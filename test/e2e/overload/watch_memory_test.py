"""A watch whose events exceed --max-memory-bytes ends with an error that its client reports, and not as a compaction."""
import os
import subprocess

from harness import ETCDCTL, IS_SANITIZED, RECENT, Server, Unsupported, contains, equal, official, run, test, wait_until
from grpc_proxy import Proxy
from pbtiny import Client, delete_request, put_request
from watchlib import Stream

REASON = "memory is short for the prev_kv values of one revision"


@test
def every_client_reports_the_cause_at_a_member_and_behind_the_proxy() -> None:
    if IS_SANITIZED:
        raise Unsupported("a sanitizer's own memory exceeds the limit")
    go_etcdctl = os.path.join(official(RECENT), "etcdctl")
    server = Server(flags=["--max-memory-bytes=64MiB", "--unsafe-no-fsync"]).start()
    proxy = Proxy([server]).start()
    client = Client(server)
    for i in range(160):
        wait_until(lambda: client.kv("Put", put_request(b"k/%d" % i, bytes(500_000)))[0] == "OK", "the put")
    tools = []
    for target in server, proxy:
        for program in go_etcdctl, ETCDCTL:
            tools.append(subprocess.Popen([program, f"--endpoints={target.url}", "watch", "--prev-kv", "k/", f"k0{len(tools)}"],
                                          stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
    streams = [Stream(target) for target in (server, proxy)]
    for stream in streams:
        stream.create(key=b"k/", end=b"k0", prev=True)
        stream.create(key=b"other")
    wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 8, "the watches")

    equal(client.kv("DeleteRange", delete_request(b"k/", b"k0"))[0], "OK")
    for tool in tools:
        contains(tool.communicate(timeout=60)[1], REASON)
    for stream in streams:
        response = stream.next()
        contains(response.reason, REASON)
        equal((response.id, response.canceled, response.compact_revision), (0, True, 0))
    wait_until(lambda: client.kv("Put", put_request(b"other", b"v"))[0] == "OK", "the put")
    for stream in streams:
        equal(stream.events(1)[0].key, b"other")
        stream.close()
    client.close()
    proxy.stop()
    server.stop()


run()
