"""etcdctl finds its server as people write the address, behind a dead address, and without standard descriptors."""
import os
import socket
import subprocess

from harness import ETCDCTL, Server, Unsupported, equal, run, scratch, test, which
from client_common import ctl


@test
def endpoints_are_taken_as_people_write_them():
    server = Server().start()
    ctl(server, "put", "a", "1")
    plain = server.url[7:]

    def get(binary, *flags, **env):
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}
        done = subprocess.run([binary, *flags, "get", "a"], env=dict(environment, ETCDCTL_API="3", **env), timeout=20,
                              capture_output=True, text=True, check=False)
        equal(done.stdout, "a\n1\n", f"{binary} {flags} {env}: {done.stderr}")

    for text in (f"{plain},", f",{plain}", f"HTTP://{plain}", f"Http://{plain}/", f"http://{plain}/path",
                 f" {plain} , {plain}", plain.replace("127.0.0.1", "LOCALHOST")):
        for binary in (ETCDCTL, which("etcdctl")):
            get(binary, f"--endpoints={text}")
            get(binary, ETCDCTL_ENDPOINTS=text)
    get(ETCDCTL, f"--endpoints={plain}", "--insecure-skip-tls-verify")
    server.stop()


@test
def closed_standard_descriptors_change_nothing_else():
    server = Server().start()
    ctl(server, "put", "a", "1")
    said = []
    for binary in (ETCDCTL, which("etcdctl")):
        for closed in ("<&-", ">&-", "2>&-", "<&- 2>&-", "<&- >&- 2>&-"):
            for words in ("get a", "put b", "txn"):
                done = subprocess.run(["sh", "-c", f'"$0" --endpoints={server.url} {words} {closed}', binary], timeout=20,
                                      env=dict(os.environ, ETCDCTL_API="3"), stdin=subprocess.DEVNULL, capture_output=True, check=False)
                said.append((closed, words, done.returncode, done.stdout))
    equal(said[:len(said) // 2], said[len(said) // 2:])
    server.stop()


@test
def a_name_whose_first_address_is_dead_costs_a_moment():
    """The system tries 127.0.0.1 first; there nobody takes connections any more, and the server is the other one."""
    if os.geteuid() != 0:
        raise Unsupported("not root: cannot give a name two addresses")
    server = Server()
    server.url = f"http://127.0.0.2:{server.port}"
    server.start()
    with socket.create_server(("127.0.0.1", server.port), backlog=0):
        waiting = [socket.socket() for _ in range(3)]
        for one in waiting:  # more than the backlog holds: later ones get no answer at all
            one.setblocking(False)
            one.connect_ex(("127.0.0.1", server.port))
        hosts = os.path.join(scratch("hosts"), "hosts")
        with open(hosts, "w", encoding="ascii") as file:
            file.write("127.0.0.1 twofold.test\n127.0.0.2 twofold.test\n")
        script = f'mount --bind {hosts} /etc/hosts && "$0" --endpoints=twofold.test:{server.port} put a 1'
        done = subprocess.run(["unshare", "-m", "sh", "-c", script, ETCDCTL], capture_output=True, text=True, timeout=20, check=False)
        if "mount" in done.stderr or "unshare" in done.stderr:
            raise Unsupported(done.stderr.strip())
        equal((done.returncode, done.stdout), (0, "OK\n"), done.stderr)
        for one in waiting:
            one.close()
    server.stop()


if __name__ == "__main__":
    run()
