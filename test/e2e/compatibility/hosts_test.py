"""Hosts on which upstream etcd works: small and limited file systems, and unusual IPv6 setups."""
import ctypes
import errno
import os
import socket
import subprocess

from harness import BUILD, ETCD, Server, Unsupported, contains, ctl, equal, free_port, official, run, scratch, test, which
from badfs import shim
from mounts import mounted, unmount
from netns import CLONE_NEWNET
from pbtiny import Client, put_request

MIB = 1 << 20


def write(server, count):
    client = Client(server)
    for number in range(count):
        equal(client.kv("Put", put_request(b"k%d" % (number % 10), b"v" * 100_000))[0], "OK", server.logged()[-2000:])
    client.close()


@test
def a_member_serves_on_a_small_file_system():
    for kind, size in (("tmpfs", 64 * MIB), ("tmpfs", 96 * MIB), ("ext4", 80 * MIB)):
        point = mounted(size, kind)
        server = Server(data_dir=os.path.join(point, "data")).start()
        write(server, 100)  # more than one WAL segment
        server.restart()
        write(server, 10)
        equal(ctl(server, "alarm", "list")[1], "")
        server.stop()
        unmount(point)


@test
def the_wal_does_not_fill_a_small_file_system():
    point = mounted(64 * MIB, "tmpfs")
    server = Server(data_dir=os.path.join(point, "data")).start()
    for revision in range(2, 38):
        ctl(server, "put", "k", stdin="x" * 1_200_000)
        ctl(server, "compact", "--physical", str(revision))
        assert len([name for name in os.listdir(f"{server.data_dir}/member/wal") if name.endswith(".wal")]) <= 4
    equal(ctl(server, "alarm", "list")[1], "")
    server.stop()
    unmount(point)


@test
def data_of_upstream_and_a_restored_snapshot_serve_on_a_small_file_system():
    upstream = os.path.join(official("3.7"), "etcd")
    # Upstream's attempt to preallocate a second WAL segment fills a small file system for a moment, which a
    # concurrent commit does not survive. So the file system shrinks only after upstream has stopped.
    point = mounted(256 * MIB, "tmpfs")
    server = Server(binary=upstream, data_dir=os.path.join(point, "data")).start()
    ctl(server, "put", "old", "1")
    server.stop()
    subprocess.run(["mount", "-o", f"remount,size={64 * MIB}", point], check=True)
    server.binary = ETCD
    server.start()
    write(server, 100)
    snapshot = os.path.join(scratch("snapshot"), "s.db")
    ctl(server, "snapshot", "save", snapshot)
    server.stop()
    unmount(point)
    point = mounted(64 * MIB, "tmpfs")
    server = Server(data_dir=os.path.join(point, "data"))
    subprocess.run([os.path.join(BUILD, "etcdutl"), "snapshot", "restore", snapshot, "--data-dir", server.data_dir,
                    f"--initial-cluster=default={server.peer_url}", f"--initial-advertise-peer-urls={server.peer_url}"],
                   check=True, capture_output=True)
    server.start()
    write(server, 10)
    equal(ctl(server, "get", "old")[1], "old\n1\n")
    server.stop()
    unmount(point)


def failing(call, part, error):
    return {"LD_PRELOAD": shim(), "BADFS": f"{call}:{part}:0:{error}"}


@test
def a_snapshot_is_saved_to_a_limited_file_system():
    server = Server().start()
    # "share$" matches the directory, and not the files in it.
    for call, part, error, status in (("fsync", "share$", errno.EINVAL, 0), ("fsync", "share$", errno.EOPNOTSUPP, 0),
                                      ("open", "share$", errno.EACCES, 0), ("flock", "share/", errno.ENOLCK, 0),
                                      ("mmap", "share/", errno.ENODEV, 0), ("fsync", "share$", errno.EIO, 5),
                                      ("fsync", "share/", errno.EINVAL, 5)):
        share = os.path.join(scratch("limited"), "share")
        os.mkdir(share)
        code, _, errors = ctl(server, "snapshot", "save", f"{share}/s.db", env=failing(call, part, error), check=False)
        contains(errors, f"badfs: {call}")
        equal(code, status, errors)
        if status == 0:
            equal(os.listdir(share), ["s.db"])
            subprocess.run([os.path.join(BUILD, "etcdutl"), "snapshot", "status", f"{share}/s.db"], check=True, capture_output=True)
    server.stop()


@test
def a_file_system_that_lacks_a_feature_is_named_as_unsupported():
    used = Server().start()
    ctl(used, "put", "k", "v")
    used.stop()
    for call, part, error in (("flock", "snap/db", errno.ENOLCK), ("flock", "snap/db", errno.ENOSYS),
                              ("lock", ".wal", errno.EOPNOTSUPP), ("mmap", "snap/db", errno.ENODEV),
                              ("mmap", "snap/db", errno.EINVAL), ("fsync", "member/wal$", errno.EINVAL)):
        for server in (Server(), used):
            server.env = failing(call, part, error)
            equal(server.start(wait=False).process.wait(60), 1)
            last = server.logged().splitlines()[-1]
            equal(("unsupported file system" in last, "repair" in last, "restore" in last), (True, False, False), last)
            server.stop()
    used.env = None
    equal(ctl(used.start(), "get", "k")[1], "k\nv\n")
    used.stop()


def reachable(binary, host):
    """The addresses at which a member responds that listens on `host`."""
    server = Server(binary=binary)
    port = free_port()
    server.flags = [f"--listen-client-urls={server.url},http://{host}:{port}"]
    server.start()
    found = []
    for address in ("127.0.0.1", "127.0.0.2", "fd77::1"):
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            if probe.connect_ex((address, port)) == 0:
                found.append(address)
    server.kill()
    return found


@test
def listeners_cover_the_addresses_of_upstream_on_a_host_without_the_ipv6_loopback():
    """It comes last, because the process stays in the network namespace."""
    upstream, ip = os.path.join(official("3.7"), "etcd"), which("ip")
    if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
        raise Unsupported("cannot make a network namespace")
    for words in ("link set lo up", "addr add fd77::1/128 dev lo nodad", "addr del ::1/128 dev lo"):
        done = subprocess.run([ip, *words.split()], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Unsupported(f"ip {words}: {done.stderr.strip()}")
    for host in ("[::ffff:127.0.0.1]", "0.0.0.0", "[::ffff:0.0.0.0]", "[::]", "[fd77::1]"):
        equal(reachable(ETCD, host), reachable(upstream, host), host)


run()
