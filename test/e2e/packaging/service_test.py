"""The server as a service: what it tells systemd, and how it behaves as process 1 of a container."""
import json
import os
import signal
import socket
import subprocess
import time

from harness import ETCD, Server, Unsupported, contains, equal, run, scratch, test

JOURNAL = r"""
import os, socket, struct, subprocess, sys
os.makedirs("/run/systemd/journal")
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
    journal.bind("/run/systemd/journal/socket")
    journal.settimeout(30)
    server = subprocess.Popen(sys.argv[1:], stderr=subprocess.DEVNULL)
    try:
        while True:
            data, files, _, _ = socket.recv_fds(journal, 1 << 20, 1)
            if files:
                with open(files[0], "rb") as long:
                    long.seek(0)
                    data = long.read()
            # A field is NAME=value and a newline, or its name, a newline, the length in 8 bytes and the value.
            fields = {}
            while data:
                line, _, data = data.partition(b"\n")
                name, equals, value = line.partition(b"=")
                if not equals:
                    length, = struct.unpack("<Q", data[:8])
                    value, data = data[8:8 + length], data[9 + length:]
                fields[name.decode()] = value.decode()
            print(fields["PRIORITY"], fields["SYSLOG_IDENTIFIER"], fields["MESSAGE"], flush=True)
            if "ready to serve client requests" in fields["MESSAGE"]:
                break
    finally:
        server.terminate()
        server.wait()
"""


@test
def systemd_hears_when_clients_are_served():
    for form in ("path", "abstract"):
        name = os.path.join(scratch("notify"), "socket")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(name if form == "path" else "\0" + name)
            manager.settimeout(30)
            server = Server(env={"NOTIFY_SOCKET": name if form == "path" else "@" + name}).start(wait=False)
            equal(manager.recv(100), b"READY=1")
            equal(server.get("/health")[0], 200)
            server.stop()


@test
def the_journal_gets_the_log_with_priorities():
    folder = scratch("journal")
    if subprocess.run(["unshare", "-m", "mount", "-t", "tmpfs", "none", folder], capture_output=True,
                      check=False).returncode:
        raise Unsupported("needs the right to mount")
    server = Server()
    settings = {"name": "default", "data-dir": server.data_dir, "log-outputs": ["systemd/journal"],
                "listen-client-urls": server.url, "advertise-client-urls": server.url,
                "listen-peer-urls": server.peer_url, "initial-advertise-peer-urls": server.peer_url,
                "initial-cluster": f"default={server.peer_url}",
                # The start says all settings, in a line that is longer than a datagram may be by default.
                "cors": ",".join(f"http://{i}.{'a' * 400}.example.org:80" for i in range(1000))}
    with open(f"{folder}/etcd.yaml", "w", encoding="utf-8") as file:
        json.dump(settings, file)
    done = subprocess.run(["unshare", "-m", "sh", "-c", 'mount -t tmpfs none /run && exec "$@"', "sh", "/usr/bin/python3",
                           "-c", JOURNAL, ETCD, "--config-file", "etcd.yaml"],
                          capture_output=True, text=True, cwd=folder, timeout=60, check=False)
    equal(done.returncode, 0, done.stderr)
    contains(done.stdout, "6 etcd {")
    contains(done.stdout, "4 etcd {")
    equal(max(map(len, done.stdout.splitlines())) > 400000, True, "the long line comes whole")


class Init(Server):
    """A server that is process 1 of a process namespace."""

    def command(self):
        return ["unshare", "--pid", "--fork", "--mount-proc"] + super().command()

    def pid(self):
        """Its number outside."""
        with open(f"/proc/{self.process.pid}/task/{self.process.pid}/children", encoding="ascii") as children:
            return int(children.read())

    def orphan(self):
        """Leaves it a process whose parent has ended, and that ends at once as well."""
        subprocess.run(["nsenter", "-t", str(self.pid()), "-p", "-m", "sh", "-c", "(sleep 0.01 &)"], check=True)


def need_process_namespaces():
    if subprocess.run(["unshare", "--pid", "--fork", "--mount-proc", "true"], capture_output=True, check=False).returncode:
        raise Unsupported("needs the right to make process namespaces")


@test
def process_1_leaves_no_zombies_and_stops_with_status_0():
    need_process_namespaces()
    for signum in (signal.SIGTERM, signal.SIGINT):
        server = Init().start()
        server.orphan()
        children = f"/proc/{server.pid()}/task/{server.pid()}/children"
        end = time.monotonic() + 60
        while (left := open(children, encoding="ascii").read()) and time.monotonic() < end:
            time.sleep(0.01)
        equal(left, "", "children that nobody waits for")
        os.kill(server.pid(), signum)
        equal(server.process.wait(30), 0)
        contains(server.logged(), "closed etcd server")


@test
def process_1_keeps_the_status_of_a_start_that_fails():
    need_process_namespaces()
    place = scratch("status")
    for flag in ("--nosuch", "--election-timeout=1"):
        alone = [subprocess.run(prefix + [ETCD, flag], cwd=place, capture_output=True, check=False).returncode
                 for prefix in ([], ["unshare", "--pid", "--fork", "--mount-proc"])]
        equal(alone[0], alone[1])
        equal(alone[0] != 0, True)


run()
