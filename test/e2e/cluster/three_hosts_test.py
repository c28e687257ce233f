"""Types docs/deployment/three-member-cluster.md on three machines: each has a root directory and an address of its own, and gets the packages of
`make deb`. Then one loses its disk and joins again, and certificates expire."""
import os
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import ROOT, run, scratch, test
from docs_session import Shell, sessions
from machine import QUIET, Machine, make_packages, ours
from netns import Network

NAMES = ("m1", "m2", "m3")


class Host(Shell):
    """A shell of root's on a machine."""
    command_seconds = 200

    def __init__(self, network, number, shared):
        self.machine = Machine()
        self.machine.inside = network.inside(number)
        self.machine.name = NAMES[number]
        super().__init__(self.machine.path("root"))
        for deb in ours("etcd.c-server", "etcd.c-client"):
            shutil.copy(deb, self.folder)
        for package in ("etcd-server", "etcd-client"):
            self.machine.run("dpkg", "--purge", package)
        shutil.rmtree(self.machine.path("etc/etcd"), ignore_errors=True)
        self.machine.run("userdel", "etcd", check=False)
        os.makedirs(self.machine.path("hosts"))
        subprocess.run(["mount", "--bind", shared, self.machine.path("hosts")], check=True)
        # In the place of OpenSSH's, which would need its server on the others.
        self.machine.write("usr/sbin/scp", """#!/bin/sh
shift # -q
for last; do :; done
while [ $# -gt 1 ]; do cp -p "$1" "/hosts/${last#root@}"; shift; done
""".replace("${last#root@}", "$(echo \"${last#root@}\" | tr -d :)"), 0o755)

    def start(self, command, stdout):
        script = f". /root/.state; set -a\n{command}\n{{ export -p; echo \"cd '$PWD'\"; }} >/root/.state"
        return subprocess.Popen([*self.machine.inside, "chroot", self.machine.root, "bash", "-c", f"cd; {script}"], env=QUIET,
                                stdin=subprocess.PIPE, stdout=stdout, stderr=subprocess.STDOUT, start_new_session=True)

    def type(self, command, lines):
        """What is shown as of "some seconds later" may take longer on a busy machine."""
        end = time.monotonic() + 90
        while True:
            try:
                super().type(command, lines)
                break
            except AssertionError as difference:
                # A joined member is ready while it is still a learner.
                is_early = any(text in str(difference) for text in ("failure tolerance", "not supported for learner"))
                if not is_early or time.monotonic() > end:
                    raise
                time.sleep(1)


def type_page(hosts, page):
    with open(f"{ROOT}/{page}", encoding="utf-8") as file:
        text = file.read().replace("10.0.0.", "10.99.0.")
    for name, command, lines in sessions(text):
        for host in hosts.values() if name == "each" else [hosts[name]]:
            host.type(command, lines)
        if "apt-get install" in command:  # systemd starts the services, and none is ready before all run.
            with ThreadPoolExecutor(len(hosts)) as pool:
                list(pool.map(lambda host: host.machine.start(), hosts.values()))


def expire(hosts):
    """The certificate of all three ends in a second."""
    settings = """[ca]\ndefault_ca=d\n[d]\ndatabase=index\ndefault_md=sha256\npolicy=p\nserial=next\nx509_extensions=x
[p]\ncommonName=supplied\n[x]\nsubjectAltName=$ENV::NAMES\n"""
    hosts["m1"].machine.write("etc/etcd/brief.cnf", settings)
    hosts["m1"].type("""cd /etc/etcd; touch index; openssl req -new -key member.key -subj /CN=member -out brief.csr
export NAMES=$(sed 's/.*=//' names)
openssl ca -batch -config brief.cnf -keyfile ca.key -cert ca.pem -create_serial -outdir . -notext \\
    -startdate 20200101000000Z -enddate $(date -u -d '+1 second' +%Y%m%d%H%M%SZ) -in brief.csr -out member.pem 2>/dev/null; echo signed""", ["signed"])
    hosts["m1"].type("for host in 10.99.0.2 10.99.0.3; do scp -q member.pem root@$host:/etc/etcd; done; sleep 2; echo over", ["over"])
    hosts["m1"].type("etcdctl --user root:top-secret endpoint health 2>&1 | grep -c 'is unhealthy'", ["3"])


@test
def three_empty_hosts_become_a_cluster():
    network = Network(len(NAMES))
    shared = scratch("hosts")
    hosts = {name: Host(network, number, shared) for number, name in enumerate(NAMES)}
    ids = {}
    for number, host in enumerate(hosts.values()):
        host.ids = ids
        os.makedirs(host.machine.path("etc/etcd"))
        folder = f"{shared}/{network.address(number)}/etc/etcd"
        os.makedirs(folder)
        subprocess.run(["mount", "--bind", folder, host.machine.path("etc/etcd")], check=True)
    type_page(hosts, "docs/deployment/three-member-cluster.md")
    m1, m3 = hosts["m1"], hosts["m3"]
    # m3 gets a new disk, and keeps its settings.
    m3.machine.service.kill()
    m3.machine.service.wait()
    shutil.rmtree(m3.machine.path("var/lib/etcd/default"))
    m3.machine.start()
    m3.type("export ETCDCTL_CACERT=/etc/etcd/ca.pem ETCDCTL_ENDPOINTS=https://10.99.0.3:2379", [])
    m3.type("etcdctl --user root:top-secret get greeting", ["greeting", "hello"])
    m1.type("etcdctl --user root:top-secret endpoint health --cluster 2>&1 | grep -c 'is healthy'", ["3"])
    expire(hosts)
    for _ in range(2):
        type_page(hosts, "docs/operations/runbooks/certificate-rotation.md")
    for host in hosts.values():
        host.machine.stop()


if __name__ == "__main__":
    if shutil.which("dh") is None:
        print("1..0 # SKIP debhelper is not installed")
        sys.exit(0)
    make_packages()
    run()
