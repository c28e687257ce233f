"""The soak's deployment with one given etcd binary and only upstream's flags, and the faults that the soak lacks."""
import contextlib
import os
import random
import time
from pathlib import Path

import soak_faults
from mounts import fill, mounted
from soak_member import Member
from soak_site import PROXY, Service, Site

SIZE = 3
DISK_BYTES = 400 << 20
# As in docs/operations/client-failover.md.
HAPROXY = f"""listen etcd
    bind {PROXY}
    mode tcp
    timeout connect 1s
    timeout client 1h
    timeout server 1h
    option httpchk GET /readyz
    default-server check port 2381 inter 1s fall 3 rise 1 on-marked-down shutdown-sessions
"""
# It opens a connection for each call.
NGINX = """daemon off; master_process off; pid nginx.pid;
events {{ worker_connections 4000; }}
http {{
    access_log off;
    upstream etcd {{ {servers} }}
    server {{ listen {address} http2; location / {{ grpc_pass etcd; grpc_read_timeout 1h; client_body_timeout 1h; }} }}
}}
"""


class PlainMember(Member):
    def __init__(self, site, number):
        super().__init__(site, number, f"m{number + 1}", "current")
        if not site.has("cloud-disk"):
            self.disk = mounted(DISK_BYTES, "tmpfs")  # The machine's own disk would add faults.
            self.data_dir = f"{self.disk}/data"

    def command(self):
        patience = ["--election-timeout=2500"] * (self.site.plan.fault == "starve")  # An election would end that fault.
        return [*self.network.inside(self.number), self.site.binary, *self._common_flags(), *self.cluster_flags, *patience]

    def kill(self):
        began = time.monotonic()
        super().kill()
        self.site.kills.append((began, time.monotonic()))

    def series(self):
        """All metrics, with their labels."""
        lines = (line.rpartition(" ") for line in self._fetch("/metrics").splitlines() if line[0] != "#")
        return {name: float(value) for name, _, value in lines}


class PlainSite(Site):
    """After start(), the first member is the victim of the fault, and the last one is hit only if all are."""

    def __init__(self, plan, journal, logs, binary):
        super().__init__(plan, journal, logs, SIZE)
        self.binary = binary
        self.kills = []  # the intervals of time in which a member was killed
        self.flood_bytes = 0  # While it is not 0, clients put values of this size at full speed.
        self.services = {plan.proxy: Service(self, plan.proxy, self._route_command)}

    def _route_command(self):
        addresses = [f"{member.address}:2379" for member in self.members]
        random.shuffle(addresses)  # Unseeded, so that each round sends other clients to the faulty member.
        if self.plan.proxy == "haproxy":
            path = Path(self.logs, "haproxy.cfg")
            path.write_text(HAPROXY + "".join(f"    server {address} {address}\n" for address in addresses))
            return ["/usr/sbin/haproxy", "-db", "-n", "2000", "-f", path]
        if self.plan.proxy == "nginx":
            Path(self.logs, "nginx.conf").write_text(NGINX.format(address=PROXY, servers=" ".join(f"server {address};" for address in addresses)))
            return ["/usr/sbin/nginx", "-e", "stderr", "-p", self.logs, "-c", "nginx.conf"]
        own = [f"--data-dir={self.backup_dir}"] if self.plan.proxy == "grpc-proxy" else ["--retry-delay=1s"]
        return [self.binary, self.plan.proxy, "start", f"--listen-addr={PROXY}", f"--endpoints={','.join(addresses)}", *own]

    def endpoints_of(self, route):
        return {"one": self.members[0].url, "all": self.endpoints(), "bystander": self.members[-1].url}.get(route, f"http://{PROXY}")

    def start(self):
        self.members = [PlainMember(self, number) for number in range(SIZE)]
        self.configure(state="new")
        for member in self.members:
            member.start()
        self.wait_healthy()
        if self.has("passwords"):
            self._enable_authentication()
        leader = self.leader()
        self.members.sort(key=lambda member: (member is leader) != self.plan.hits_leader)
        self.restart_services()

    def fault(self):
        function = globals().get(self.plan.fault) or getattr(soak_faults, self.plan.fault)
        return function(self, self.members[0], self.plan.generator("fault"))


@contextlib.contextmanager
def restart_under_load(site, member, choose):
    """Two graceful restarts. The victim is the second, and stays down for the fault's time."""
    for each in (site.members[1], member):
        site.flood_bytes = 10
        time.sleep(1)
        each.process.terminate()
        time.sleep(0.3)
        site.flood_bytes = 0
        each.process.wait(60)
        each.accept_exit()
        if each is not member:
            each.start()
            site.wait_healthy()
    yield lambda: not member.is_running()
    member.start()


@contextlib.contextmanager
def lose_quorum(site, member, choose):
    with soak_faults.kill(site, site.members[1], choose), soak_faults.kill(site, site.members[2], choose) as has_effect:
        yield has_effect


@contextlib.contextmanager
def split(site, member, choose):
    with soak_faults.partition(site, site.members[1], choose), soak_faults.partition(site, member, choose) as has_effect:
        yield has_effect


@contextlib.contextmanager
def restart_cut_off(site, member, choose):
    member.kill()
    with soak_faults.partition(site, member, choose) as has_effect:
        member.start()
        yield has_effect


@contextlib.contextmanager
def starve(site, member, choose):
    """The member runs every 0.4 s, for less than a round trip to its peers."""
    def let_run():
        time.sleep(0.04)
        for _ in range(100):  # On a busy machine, the member may still be waiting for a CPU.
            if soak_faults.state_of(member.process) != "R":
                break
            time.sleep(0.005)
    site.network.detour.low_ms = site.network.detour.high_ms = 90
    for other in site.members[1:]:
        site.network.delay(member.number, other.number)
    with soak_faults.starve(site, member, choose, periods=[0.36], let_run=let_run) as has_effect:
        yield has_effect
    site.network.heal()


@contextlib.contextmanager
def slow_disks(site, member, choose):
    delay_ms = choose.choice((300, 2000, 2000))
    for each in site.members:
        each.stall.set(delay_ms)
    yield member.stall.delayed
    for each in site.members:
        each.stall.set(0)


@contextlib.contextmanager
def full_disk(site, member, choose):
    filler = fill(member.disk, 0)
    site.flood_bytes = 200_000
    time.sleep(1)
    site.flood_bytes = 0
    yield lambda: os.path.exists(filler)
    os.unlink(filler)
    for _ in range(3):  # A member raises the alarm again until it has noticed the space.
        time.sleep(1)
        if not member.is_running():
            member.accept_exit()
            member.start()
        site.try_ctl("alarm", "disarm", at=site.members[-1].url)
