"""Log outputs that stall, files that are pipes or hang, interrupted system calls, and a small address space."""
import fcntl
import glob
import gzip
import json
import os
import re
import signal
import socket
import subprocess
import threading
import time

from harness import ETCD, IS_SANITIZED, Server, contains, ctl, equal, free_port, if_official, run, scratch, test, wait_until, which
from certificates import Authority, SecureServer, openssl
from cluster import wait_for_log

SERVERS = [ETCD, *if_official("3.7")]
AUTHORITY = Authority()
SHOWN = AUTHORITY.sign("server", "IP:127.0.0.1")


def read(path):
    with open(path, "rb") as file:
        return file.read()


def small_fifo(path):
    """Returns the read end of a new FIFO that holds 4 KiB."""
    os.mkfifo(path)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    fcntl.fcntl(reader, fcntl.F_SETPIPE_SZ, 4096)
    return reader


def read_until(reader, text):
    got = bytearray()

    def has_text():
        try:
            while chunk := os.read(reader, 1 << 16):
                got.extend(chunk)
                time.sleep(0.0002)
        except BlockingIOError:
            pass
        return text in got and got.endswith(b"\n")
    wait_until(has_text, f"{text} is not logged")
    return got.decode()


def dropped(server):
    return float(re.search(r"^etcdc_log_lines_dropped_total (\S+)", server.get("/metrics")[2], re.M)[1])


def log_long_line(server):
    """At debug level the server logs the path of each request."""
    equal(server.get("/" + "x" * 30000)[0], 404)


# Upstream etcd blocks on a stalled log output, so the tests for that run only against ours.
@test
def a_stalled_log_drops_and_counts_lines():
    for output in "stderr", "file":
        server = Server(flags=["--log-level", "debug"])
        fifo = os.path.join(server.dir, "fifo")
        reader = small_fifo(fifo)
        if output == "file":
            server.flags += ["--log-outputs", fifo]
        else:
            server.log = fifo
            server.logged = lambda: ""
        server.start()
        wait_until(lambda: log_long_line(server) or dropped(server) > 0, "no line is dropped")
        ctl(server, "put", "key", "value")
        count = dropped(server)
        lines = [json.loads(line) for line in read_until(reader, b"dropped-lines").splitlines()]
        assert count <= sum(line.get("dropped-lines", 0) for line in lines) <= dropped(server)
        log_long_line(server)
        if output == "stderr":
            equal(server.stop(), -signal.SIGTERM, "exit with a stalled log")
        else:
            server.kill()
        os.close(reader)


@test
def a_fatal_line_follows_the_queued_lines():
    with socket.create_server(("127.0.0.1", free_port())) as taken:
        for binary in SERVERS:
            server = Server(binary=binary, flags=["--listen-client-urls", f"http://127.0.0.1:{taken.getsockname()[1]}"])
            reader, writer = os.pipe()
            fcntl.fcntl(reader, fcntl.F_SETPIPE_SZ, 4096)
            process = subprocess.Popen(server.command(), stderr=writer, cwd=server.dir)
            os.close(writer)
            with open(reader, "rb") as log:
                last = json.loads(log.read().splitlines()[-1])
            equal((process.wait(30), last["level"]), (1, "fatal"), binary)


@test
def a_proxy_serves_while_its_log_is_stalled():
    server = Server().start()
    for command in "gateway", "grpc-proxy":
        reader, writer = os.pipe()
        fcntl.fcntl(reader, fcntl.F_SETPIPE_SZ, 4096)
        os.write(writer, b"\n" * 4096)
        address = f"127.0.0.1:{free_port()}"
        proxy = subprocess.Popen([ETCD, command, "start", "--endpoints", f"127.0.0.1:{server.port}", "--listen-addr", address],
                                 stderr=writer, cwd=server.dir)
        try:
            client = Server()
            client.url = address
            wait_until(lambda: ctl(client, "put", "key", command, check=False)[0] == 0, f"{command} does not serve")
        finally:
            proxy.kill()
            proxy.wait()
            os.close(reader)
            os.close(writer)
    server.stop()


@test
def rotated_logs_are_compressed():
    for binary in SERVERS:
        directory = scratch("logs")
        old = [f"{directory}/etcd-2020-01-0{day}T00-00-00.000.log" for day in (1, 2, 3)]
        for path in old[0] + ".gz", old[1], old[1] + ".gz", f"{directory}/etcd.log":
            with open(path, "wb") as file:
                file.write(b"earlier\n" * (131000 if path.endswith("etcd.log") else 1))
        server = Server(binary=binary, flags=["--log-outputs", f"{directory}/etcd.log", "--enable-log-rotation",
                                              "--log-rotation-config-json", '{"maxsize":1,"maxbackups":2,"compress":true}']).start()

        def is_swept():
            names = sorted(glob.glob(f"{directory}/etcd-*"))
            return len(names) == 2 and names[0] == old[1] + ".gz" and names[1].endswith(".gz")
        wait_until(is_swept, f"{binary} does not compress")
        older, newer = (gzip.decompress(read(path)) for path in sorted(glob.glob(f"{directory}/etcd-*")))
        equal(older, b"earlier\n")
        assert newer.startswith(b"earlier\n" * 131000)
        server.stop()


@test
def rotation_creates_the_directory_and_keeps_the_mode():
    for binary in SERVERS:
        path = f"{scratch('logs')}/new/etcd.log"
        server = Server(binary=binary, flags=["--log-outputs", path, "--enable-log-rotation", "--log-rotation-config-json",
                                              '{"maxsize":1,"maxage":-1,"maxbackups":99999999}']).start()
        server.stop()
        with open(path, "ab") as file:
            file.write(b"earlier\n" * ((2**20 - 1000 - os.path.getsize(path)) // 8))
        os.chmod(path, 0o640)
        server.start().stop()
        equal((len(os.listdir(os.path.dirname(path))), os.stat(path).st_mode & 0o777), (2, 0o640), binary)


@test
def the_member_outlives_the_reader_of_a_log_fifo():
    server = Server(flags=["--log-level", "debug"])
    fifo = os.path.join(server.dir, "fifo")
    reader = small_fifo(fifo)
    server.flags += ["--log-outputs", fifo]
    server.start()
    os.close(reader)
    for _ in range(20):
        log_long_line(server)
    equal(ctl(server, "put", "k", "v")[1], "OK\n")
    server.stop()


def fed_once(content):
    """Returns the path of a FIFO that delivers the content to its first reader."""
    path = os.path.join(scratch("fifo"), "fifo")
    os.mkfifo(path)

    def feed():
        with open(path, "wb") as fifo:
            fifo.write(content)
    threading.Thread(target=feed, daemon=True).start()
    return path


@test
def the_configuration_and_jwt_keys_may_be_pipes():
    keys = scratch("keys")
    openssl(keys, "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "private")
    openssl(keys, "ec", "-in", "private", "-pubout", "-out", "public")
    for binary in SERVERS:
        server = Server(binary=binary)
        words = server.command()[1:]
        settings = {flag[2:]: value for flag, value in zip(words[::2], words[1::2])}
        settings["auth-token"] = f"jwt,sign-method=ES256,priv-key={fed_once(read(keys + '/private'))},pub-key={fed_once(read(keys + '/public'))}"
        settings["bcrypt-cost"] = 4
        command = [binary, "--config-file", fed_once(json.dumps(settings).encode())]
        server.command = lambda: command
        server.start()
        for step in ["user", "add", "root:secret"], ["user", "grant-role", "root", "root"], ["auth", "enable"]:
            ctl(server, *step)
        equal(ctl(server, "--user", "root:secret", "put", "key", "value")[1], "OK\n")
        server.stop()


# Upstream etcd reads these files several times, and so blocks on a pipe that is fed once.
@test
def certificates_keys_cas_and_crls_may_be_pipes():
    revoked = AUTHORITY.sign("banned")
    cert, key, ca, crl = (fed_once(read(path)) for path in (*SHOWN, AUTHORITY.ca, AUTHORITY.revoke("banned")))
    server = SecureServer(AUTHORITY, (cert, key), client=SHOWN)
    server.tls += ["--trusted-ca-file", ca, "--client-crl-file", crl]
    server.start()
    for _ in range(2):
        piped = ["--cert", fed_once(read(SHOWN[0])), "--key", fed_once(read(SHOWN[1])), "--cacert", fed_once(read(AUTHORITY.ca))]
        equal(ctl(server, *piped, "put", "key", "value")[1], "OK\n")
    assert "keeping the last usable" not in server.logged()
    server.client = revoked
    subprocess.run(["curl", "-sm20", *server.credentials(), f"{server.url}/version"], capture_output=True, check=False)
    wait_for_log(server, " revoked")
    server.stop()


@test
def a_certificate_file_that_hangs_blocks_no_handshake_and_no_exit():
    cert, key = AUTHORITY.sign("hanging", "IP:127.0.0.1")
    server = SecureServer(AUTHORITY, (cert, key)).start()
    os.mkfifo(cert + ".fifo")  # opening it blocks, as on a file system that hangs
    os.rename(cert + ".fifo", cert)
    for _ in range(3):
        equal(server.get("/version")[0], 200)
    contains(server.logged(), "TLS files timed out")
    equal(server.stop(), -signal.SIGTERM)


INTERRUPTER = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <string.h>
/* Every other call fails, if its path is in the data directory. */
#define INTERRUPT(type, name, failure)                                                      \
    type name(const char *path, void *second) {                                             \
        static __thread unsigned count;                                                     \
        if (strstr(path, "/data") && ++count % 2) { errno = EINTR; return failure; }        \
        return ((type (*)(const char *, void *))dlsym(RTLD_NEXT, #name))(path, second);     \
    }
INTERRUPT(int, mkdir, -1) INTERRUPT(int, rmdir, -1) INTERRUPT(int, rename, -1) INTERRUPT(int, unlink, -1)
INTERRUPT(int, chmod, -1) INTERRUPT(int, stat64, -1) INTERRUPT(void *, opendir, 0)
"""


# Go makes system calls without libc, so a preloaded library cannot reach upstream etcd.
@test
def interrupted_file_system_calls_are_repeated():
    library = os.path.join(scratch("library"), "interrupt.so")
    subprocess.run([which("cc"), "-w", "-shared", "-fPIC", "-o", library, "-x", "c", "-"], input=INTERRUPTER.encode(), check=True)
    server = Server(env={"LD_PRELOAD": library}).start()
    ctl(server, "put", "key", "value")
    ctl(server, "defrag", "--command-timeout", "30s")
    server.restart()
    equal(ctl(server, "get", "key", "--print-value-only")[1], "value\n")
    server.stop()
    assert "interrupted system call" not in server.logged()


# Upstream etcd maps 10 GiB or fails. A sanitizer needs terabytes of address space, so it runs without the limit.
@test
def a_member_runs_in_4_gb_of_address_space():
    server = Server()
    command = [*([] if IS_SANITIZED else [which("prlimit"), "--as=4000000000"]), *server.command()]
    server.command = lambda: command
    server.start()
    for i in range(4):
        ctl(server, "put", f"key{i}", stdin="x" * 1000000)
    ctl(server, "defrag", "--command-timeout", "30s")
    server.restart()
    equal(ctl(server, "get", "key3", "--print-value-only")[1], "x" * 1000000 + "\n")
    server.stop()


run()
