"""One member of three has a full disk. sim/full_disk_test.c has the other topologies, and space_test.py the file systems."""
import contextlib
import os

from harness import ETCD, ETCDCTL, RECENT, contains, ctl, equal, official, run, test, wait_until
from cluster import Cluster, wait_for_log
from h2raw import Peer, grpc_call
from mounts import fill, mounted, unmount
from pbtiny import Client, put_request, range_request


def expect_close(peer):
    peer.sock.settimeout(60)
    with contextlib.suppress(ConnectionResetError):
        while peer.sock.recv(65536):
            pass


def read(member):
    peer = Peer(member.port)
    peer.send(grpc_call(1, "/etcdserverpb.KV/Range", range_request(b"absent", serializable=True)))
    return peer


def check(others, has_wal_dir):
    full, healthy, third = Cluster(3, [], [ETCD, others, others]).members
    point = mounted(100 << 20, "tmpfs")
    if has_wal_dir:
        full.flags += ["--wal-dir", f"{point}/wal"]
    else:
        full.data_dir = f"{point}/data"
    third.start(wait=False)
    healthy.start()
    full.start()
    connected = read(full)
    assert connected.ended(1)
    filler = fill(point, 0)
    with contextlib.closing(Client(healthy)) as client:
        equal({client.kv("Put", put_request(b"k", 200_000 * b"x"))[0] for _ in range(80)}, {"OK"})
    wait_for_log(full, "the cluster continues without this member")
    expect_close(connected)
    expect_close(read(full))
    contains(full.get("/metrics")[2], 'etcdc_disk_full{directory="WAL"} 1' if has_wal_dir else "etcdc_disk_space_low 1")
    full.kill()
    full.start(wait=False)
    wait_until(lambda: ctl(healthy, "put", "k", "v") and "lack of disk space" in ctl(full, "endpoint", "status", binary=ETCDCTL, check=False)[1],
               "the status of the restarted member")
    os.unlink(filler)
    wait_until(lambda: ctl(full, "get", "k", check=False)[1] == "k\nv\n", "the recovery")
    equal(ctl(full, "alarm", "list")[1], "")
    for member in (full, healthy, third):
        member.kill()
    unmount(point)


@test
def a_full_member_closes_its_connections_restarts_and_catches_up():
    check(ETCD, has_wal_dir=False)


@test
def so_does_one_with_a_full_wal_directory_beside_upstream_members():
    check(official(RECENT) + "/etcd", has_wal_dir=True)


run()
