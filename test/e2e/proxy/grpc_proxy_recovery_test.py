"""`etcd grpc-proxy` after a restore, and when one client's request fails on a stream that others share."""
import os
import queue
import shutil
import signal
import subprocess
from pathlib import Path

import grpc

from harness import ETCDCTL, Server, contains, ctl, equal, run, scratch, test, wait_until
from grpc_proxy import Proxy
from pbtiny import Client, message, parse, put_request, range_request
from watchlib import Stream, progress_request

ETCDUTL = os.path.join(os.path.dirname(ETCDCTL), "etcdutl")


class Renewals:
    def __init__(self, client: Client, metadata=()) -> None:
        self.requests: queue.Queue[bytes | None] = queue.Queue()
        self.call = client.channel.stream_stream("/etcdserverpb.Lease/LeaseKeepAlive")(
            iter(self.requests.get, None), metadata=metadata, timeout=60)

    def send(self, lease: int) -> None:
        self.requests.put(message(f1=lease))

    def receive(self) -> int | str:
        """Returns the lease of the next response, or the name of the stream's error."""
        try:
            return dict(parse(next(self.call)))[2]
        except grpc.RpcError:
            return self.call.code().name


def grant(client: Client, lease: int) -> None:
    equal(client.call("/etcdserverpb.Lease/LeaseGrant", message(f1=600, f2=lease))[0], "OK")


def renewals_received(server: Server, path: str) -> float:
    return sum(float(line.split()[-1]) for line in server.get(path)[2].splitlines()
               if line.startswith("grpc_server_msg_received_total") and "LeaseKeepAlive" in line)


@test
def after_a_restore_new_watches_deliver_old_ones_fail_and_caches_expire() -> None:
    server = Server(flags=["--unsafe-no-fsync"]).start()
    proxy = Proxy([server], "--experimental-leasing-prefix=own/").start()
    client, old = Client(proxy), Stream(proxy)
    snapshot = os.path.join(server.dir, "snapshot.db")

    def values() -> set[bytes]:
        replies = [client.kv("Range", range_request(b"x", serializable=flag))[2] for flag in (False, True)]
        return {dict(parse(dict(parse(reply))[2]))[5] for reply in replies}

    old.create(key=b"k")
    ctl(proxy, "put", "x", "kept")
    ctl(server, "snapshot", "save", snapshot)
    client.put_all([(b"x", b"lost")] * 50)
    equal(values(), {b"lost"})
    wait_until(lambda: old.send(progress_request()) or old.next().revision > 50, "the watch passes the puts")
    server.kill()
    shutil.rmtree(server.data_dir)
    subprocess.run([ETCDUTL, "snapshot", "restore", snapshot, "--bump-revision=0", f"--data-dir={server.data_dir}",
                    f"--initial-cluster=default={server.peer_url}", f"--initial-advertise-peer-urls={server.peer_url}"],
                   check=True, capture_output=True)
    server.start()
    new = Stream(proxy)
    new.create(key=b"k")
    client.put_all([(b"k", b"v")] * 10)
    equal(len(new.events(10)), 10)
    contains(repr(old.next().raw), "restored")
    wait_until(lambda: values() == {b"kept"}, "the caches forget the lost value")
    for one in old, new, client:
        one.close()


@test
def an_oversized_watch_ends_no_other() -> None:
    server = Server().start()
    proxy = Proxy([server]).start()
    good, bad = Stream(proxy), Stream(proxy)
    good.create(key=b"k")
    bad.create(key=b"a", end=b"b" * 3_000_000)
    equal(bad.next().canceled, True)
    ctl(server, "put", "k", "v")
    equal(len(good.next().events), 1)
    good.close()
    bad.close()


@test
def a_denied_renewal_ends_no_other_client() -> None:
    server = Server(flags=["--bcrypt-cost=4"]).start()
    client = Client(Proxy([server]).start())
    grant(client, 1)
    grant(client, 2)
    equal(client.kv("Put", put_request(b"secret", b"v", lease=2))[0], "OK")
    for command in "user add root:pw", "user add app:pw", "auth enable":
        ctl(server, *command.split())
    token = dict(parse(client.call("/etcdserverpb.Auth/Authenticate", message(f1="app", f2="pw"))[2]))[2].decode()
    good, denied = (Renewals(client, [("token", token)]) for _ in range(2))
    for stream, lease, want in (good, 1, 1), (denied, 2, "PERMISSION_DENIED"), (good, 1, 1):
        stream.send(lease)
        equal(stream.receive(), want)
    client.close()


@test
def a_watch_that_resumes_with_an_outdated_jwt_asks_for_a_new_token() -> None:
    secret = Path(scratch("jwt"), "secret")
    secret.write_text("x" * 40)
    server = Server(flags=["--bcrypt-cost=4", f"--auth-token=jwt,priv-key={secret},sign-method=HS256,ttl=10m"]).start()
    proxy = Proxy([server]).start()
    for command in "user add root:pw", "auth enable":
        ctl(server, *command.split())
    client = Client(proxy)
    token = dict(parse(client.call("/etcdserverpb.Auth/Authenticate", message(f1="root", f2="pw"))[2]))[2].decode()
    streams = [Stream(proxy, [("token", token)]) for _ in range(3)]
    for number, stream in enumerate(streams):
        equal(stream.create(key=b"k%d" % number).canceled, False)
    wait_until(lambda: server.metric("etcd_debugging_mvcc_watcher_total") == 3, "the member has the watches")
    ctl(server, "--user=root:pw", "user", "add", "other:pw")
    server.restart()
    for stream in streams:
        equal(stream.next(), None)
        equal(stream.error.details(), "the cluster requires a new auth token")
    client.close()


@test
def a_request_with_a_simple_token_outlasts_role_changes() -> None:
    server = Server(flags=["--bcrypt-cost=4"]).start()
    direct, proxied = Client(server), Client(Proxy([server]).start())
    for command in "user add root:pw", "auth enable":
        ctl(server, *command.split())
    token = [("token", dict(parse(direct.call("/etcdserverpb.Auth/Authenticate", message(f1="root", f2="pw"))[2]))[2].decode())]
    add_role = direct.channel.unary_unary("/etcdserverpb.Auth/RoleAdd")
    put = proxied.channel.unary_unary("/etcdserverpb.KV/Put")
    for number in range(50):
        change = add_role.future(message(f1=f"role{number}"), metadata=token, timeout=60)
        put(put_request(b"k", b"v"), metadata=token, timeout=60)
        change.result()
    contains(ctl(server, "--user=root:pw", "get", "k", "-w", "json")[1], '"version":50')
    direct.close()
    proxied.close()


@test
def a_renewal_is_not_served_by_one_that_was_sent_before_it() -> None:
    """A client counts the TTL from its request, so it would overestimate the lease."""
    server = Server().start()
    proxy = Proxy([server]).start()
    client = Client(proxy)
    grant(client, 1)
    stream = Renewals(client)
    server.pause()
    try:
        for _ in range(5):
            stream.send(1)
        wait_until(lambda: renewals_received(proxy, "/proxy/metrics") == 5, "the proxy has the renewals")
    finally:
        server.process.send_signal(signal.SIGCONT)
    equal([stream.receive() for _ in range(5)], [1] * 5)
    equal(renewals_received(server, "/metrics"), 2)
    client.close()


run()
