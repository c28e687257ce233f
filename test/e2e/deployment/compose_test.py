"""deploy/compose and its guide: the services' command lines run as processes, and `etcd gateway` publishes their ports."""
import functools
import json
import re
import shutil
import subprocess
from pathlib import Path

import yaml

from harness import ETCD, ROOT, contains, ctl, equal, run, scratch, test, wait_until
from containers import Container, Engine
from guides import Guide
from kubernetes_cluster import Component, conda_programs

FILE = Path(ROOT, "deploy/compose/compose.yaml")
SERVICES = yaml.safe_load(FILE.read_text())["services"]
COMPOSE = "5.5.1"


@test
def compose_accepts_the_file():
    directory = conda_programs(f"docker-compose-{COMPOSE}", [f"docker-compose={COMPOSE}"], ["docker-compose"])
    done = subprocess.run([f"{directory}/docker-compose", "-f", FILE, "config", "--format=json"], capture_output=True, text=True,
                          env={"HOME": scratch("home"), "ETCD_IMAGE": "own:1"}, check=False)
    equal((done.returncode, done.stderr), (0, ""))
    equal({name: (service["image"], service["command"]) for name, service in json.loads(done.stdout)["services"].items()},
          {name: ("own:1", service["command"]) for name, service in SERVICES.items()})


@test
def only_client_ports_are_published_and_only_on_loopback():
    for service in SERVICES.values():
        port, = service["ports"]
        assert re.fullmatch(r"127\.0\.0\.1:\d+:2379", port), port


def passes_health_check(container, service):
    kind, *words = service["healthcheck"]["test"]
    equal(kind, "CMD")
    return subprocess.run(container.prefix + words, capture_output=True, check=False).returncode == 0


@test
def three_members_serve_the_host_and_survive_a_lost_volume_and_a_restart():
    engine = Engine(len(SERVICES))
    volumes = functools.cache(scratch)
    containers, gateways = {}, []
    for host, (name, service) in enumerate(SERVICES.items()):
        mounts = {path: (volumes(volume), False) for volume, path in (entry.split(":") for entry in service["volumes"])}
        containers[name] = Container(engine, host, service["command"], service["environment"], mounts)
        published, _, port = service["ports"][0].rpartition(":")
        gateways.append(Component(ETCD, flags=["gateway", "start", f"--listen-addr={published}",
                                               f"--endpoints={containers[name].address}:{port}"]).start(wait=False))
    engine.publish([(container.address, name) for name, container in containers.items()])

    def up(*names):
        for name in names:
            containers[name].start(wait=False)
        for name in names:
            wait_until(lambda: passes_health_check(containers[name], SERVICES[name]), containers[name].logged)
        wait_until(lambda: "failure tolerance: 1" in ctl(containers["etcd1"], "member", "list", "--status", check=False)[1], "three voters")

    up(*containers)
    guide = Guide("compose.md")
    guide.provide("docker", f'[ "$1 $2 $3" = "compose exec etcd1" ] || exit; shift 3; {containers["etcd1"].exec_script()}')
    contains(guide.follow("A local cluster with Docker Compose"), "etcd3, http://etcd3:2379")

    containers["etcd1"].kill()
    shutil.rmtree(f"{volumes('etcd1')}/data")
    up("etcd1")
    for container in containers.values():
        container.stop()
    up(*containers)
    for container in containers.values():
        equal(ctl(container, "get", "greeting")[1], "greeting\nhello\n")
    for process in (*gateways, *containers.values()):
        process.stop()


run()
