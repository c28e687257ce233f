"""The recipe for an external etcd in docs/deployment/kubeadm.md, on the cluster of three-member-cluster.md.

The hosts share one directory for /etc. This program takes the place of the packages and systemd, which
systemd_test.py covers."""
import functools
import os
import re
import ssl
import types
import urllib.request
from pathlib import Path

from harness import Server, contains, equal, long_tier, run, test, wait_until
from alone import be_alone, need_to_be_alone
from docs_session import sessions
from guides import Guide
from kubernetes_cluster import Kubernetes, programs

ADDRESSES = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


class Host(Server):
    def command(self):
        """The URLs are explicit only because this machine has the addresses of all hosts."""
        client, peer = (f"https://{self.name}:{port}" for port in (2379, 2380))
        return [self.binary, f"--name={self.name}", f"--data-dir={self.data_dir}", f"--listen-client-urls={client}",
                f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}",
                f"--listen-metrics-urls={self.url}", "--bcrypt-cost=4"]


class Deployment(Guide):
    """The result of both pages."""

    def __init__(self):
        need_to_be_alone()
        super().__init__("kubeadm.md")
        self.hosts = [Host(name=address) for address in ADDRESSES]
        self.env.update(ETCDCTL_COMMAND_TIMEOUT="60s", ETCDCTL_DIAL_TIMEOUT="60s")
        os.makedirs(f"{self.dir}/etc/default")
        for program in ("useradd", "chown"):
            self.provide(program, "")
        self.provide("ssh", 'shift; exec "$@"')
        self.provide("scp", 'for last; do :; done; to=${last#*:}; shift\n'
                            'while [ $# -gt 1 ]; do [ "$1" -ef "$to/$1" ] || cp "$1" "$to" || exit; shift; done')
        self.text = self.text.replace("/etc/", f"{self.dir}/etc/")
        self.type(Guide("three-member-cluster.md").text.replace("/etc/", f"{self.dir}/etc/") + self.text)
        self.endpoints = ",".join(re.findall(r"- (https:\S+)", self.yaml()))
        self.files = dict(re.findall(r"(\w+)File: (\S+)", self.yaml()))

    def type(self, text):
        Path(self.dir, "state").touch()
        for machine, command, lines in sessions(text):
            if "apt-get install" in command:
                self.start(self.hosts)
            elif command == "systemctl restart etcd":
                for host in self.hosts:
                    self.start([host])
            elif machine:
                script = "\n".join([command, *(lines if "<<" in command else [])])
                self.run(f'. ./state\n{script}\n{{ export -p; echo "cd $PWD"; }} >{self.dir}/state')

    def start(self, hosts):
        for host in hosts:
            host.stop()
            host.env = dict(line.split("=", 1) for line in Path(self.dir, "etc/default/etcd").read_text().split())
            host.start(wait=False)
        for host in self.hosts:
            wait_until(lambda host=host: "ready to serve client requests" in host.logged(), host.logged)
            host.wait_healthy()

    def responds(self, port, *pair):
        context = ssl.create_default_context(cafile=self.files["ca"])
        if pair:
            context.load_cert_chain(*pair)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        try:
            with opener.open(f"https://{ADDRESSES[0]}:{port}/version", timeout=60):
                return True
        except OSError:
            return False

    def etcdctl(self, words):
        """Runs it with the credentials of the API server."""
        return self.run(f"etcdctl --endpoints={self.endpoints} --cacert={self.files['ca']} --cert={self.files['cert']} "
                        f"--key={self.files['key']} {words}")


deployment = functools.cache(Deployment)


@test
def only_a_client_with_a_certificate_of_the_ca_connects():
    cluster = deployment()
    cluster.etcdctl("put /registry/probe value")
    cluster.etcdctl("compact 2")
    cluster.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kube-apiserver-etcd-client -keyout other.key -out other.pem")
    api_server = cluster.files["cert"], cluster.files["key"]
    equal(cluster.responds(2379, *api_server), True, "kubeadm's preflight check")
    equal(cluster.responds(2379), False, "no certificate")
    equal(cluster.responds(2379, f"{cluster.dir}/other.pem", f"{cluster.dir}/other.key"), False, "another CA")
    equal(cluster.responds(2380, *api_server), False, "a client as a peer")


@test
def a_real_api_server_stores_secrets_and_an_empty_host_rejoins():
    programs()
    cluster = deployment()
    files = cluster.files
    flags = ["--etcd-cafile", files["ca"], "--etcd-certfile", files["cert"], "--etcd-keyfile", files["key"]]
    with Kubernetes(types.SimpleNamespace(url=cluster.endpoints), flags=flags) as kubernetes:
        kubernetes.kubectl("create", "secret", "generic", "password", "--from-literal=text=hello")
        contains(cluster.etcdctl("get /registry/secrets/ --prefix --keys-only"), "/default/password")
        cluster.hosts[2].data_dir += ".empty"
        cluster.start(cluster.hosts[2:])
        wait_until(lambda: kubernetes.run("get", "secret", "password").returncode == 0, "the Secret")


be_alone(ADDRESSES)
run(long_tier)  # CI covers the subject with runbook, packages, tls and docs.
