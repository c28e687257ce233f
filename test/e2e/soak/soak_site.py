"""The deployment of one seed: members, proxies and the backup service, and the commands of its operator."""
import contextlib
import json
import os
import re
import signal
import subprocess

from certificates import Authority
from harness import ETCD, ETCDCTL, STOP_SECONDS, scratch
from netns import Network
from soak_journal import Abort, eventually
from soak_member import Member

HOSTS = 11  # five voters, a replica, and the retired machines of one recovery
ROOT_USER = "root:secret"
PROXY, GATEWAY = "127.0.0.1:23790", "127.0.0.1:23791"
BACKUP_METRICS = "127.0.0.1:2390"
# Errors of etcdctl that an election or a busy machine can cause at any time.
TRANSIENT = (r"deadline exceeded|timed out|leader changed|no leader|Unavailable|connection refused|invalid auth token|"
             r"revision of auth store is old")


class Service:
    """A program of ours that must keep running. `command` is a function, because endpoints change."""

    def __init__(self, site, name, command):
        self.name, self.command, self.log = name, command, f"{site.logs}/{name}.log"
        self.process = None

    def start(self):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, signum=signal.SIGTERM):
        if self.process is not None:
            self.process.send_signal(signum)
            self.process.wait(STOP_SECONDS)
            self.process = None

    def exit_reason(self):
        with open(self.log, encoding="utf-8", errors="replace") as log:
            return f"the {self.name} exited with {self.process.returncode}: {log.read()[-400:]}"


class Site:
    def __init__(self, plan, journal, logs, hosts=HOSTS):
        self.plan, self.journal, self.note, self.logs = plan, journal, journal.note, logs
        self.network = Network(hosts)
        self.cleanup = contextlib.ExitStack()
        self.scheme = "https" if self.has("tls") else "http"
        self.authority = Authority(days=365)
        self.client_certificate = self.authority.sign("client", subject="/O=clients")  # a proxy must have no common name
        self.token_key = self.authority.sign("token")[1]
        self.cluster_token = "etcd-cluster"
        self.passwords = {}  # by user; empty until clients log in
        self.members, self.retired = [], []
        self.machines = []  # all that new_member() has returned
        self.usual_release = None  # what the operator installs, if the profile has first_releases
        self.releases = ["current"] + [release for release in ("upstream", "previous") if self.has(release)]
        self.backup_dir = scratch("backup")
        commands = {"gateway": self._gateway_command, "proxy": self._proxy_command, "backup": self._backup_command}
        self.services = {name: Service(self, name, command) for name, command in commands.items() if self.has(name)}
        self.recoveries = 0
        self.symptoms = []  # for each present fault, the alerts of which it must raise one if it lasts
        self.marker = 0  # the operator's latest write, which every member must serve

    def has(self, feature):
        return feature in self.plan.features

    def voters(self):
        return [member for member in self.members if not member.is_replica]

    def running(self):
        """Includes a member that has exited by itself, which check_running() reports."""
        return [member for member in self.members if member.process is not None]

    def stopped(self):
        return [member for member in self.members if member.process is None]

    def endpoints(self):
        return ",".join(member.url for member in self.voters())

    def single_endpoint(self):
        """For clients that know one address. A gateway stands before the members, and a proxy before either."""
        if self.has("proxy"):
            return f"http://{PROXY}"
        return f"{self.scheme}://{GATEWAY}" if self.has("gateway") else self.members[-1].url

    def _gateway_command(self):
        return [ETCD, "gateway", "start", f"--listen-addr={GATEWAY}", "--retry-delay=5s",
                "--endpoints=" + ",".join(member.url for member in self.members)]

    def _proxy_command(self):
        endpoints = f"{self.scheme}://{GATEWAY}" if self.has("gateway") else ",".join(member.url for member in self.members)
        return [ETCD, "grpc-proxy", "start", f"--listen-addr={PROXY}", f"--advertise-client-url={PROXY}",
                *self.access(endpoints, user=None)]

    def _backup_command(self):
        return [ETCDCTL, *self.access(self.endpoints()), "backup", "run", "--to", self.backup_dir, "--flush-interval=250ms",
                "--snapshot-interval=20s", f"--listen-metrics={BACKUP_METRICS}"]

    def access(self, endpoints, user="root"):
        """The flags with which any of the clients connects."""
        flags = [f"--endpoints={endpoints}"]
        if endpoints.startswith("https"):
            flags += [f"--cacert={self.authority.ca}", f"--cert={self.client_certificate[0]}", f"--key={self.client_certificate[1]}"]
        if self.passwords and user:
            flags.append(f"--user={ROOT_USER}" if user == "root" else f"--user={user}:{self.passwords[user]}")
        return flags

    def try_ctl(self, *arguments, at=None, stdin=""):
        """Runs etcdctl as root. Returns its output, and its error or an empty text."""
        endpoints = at or ",".join(member.url for member in self.voters() if member.is_running())
        try:
            done = subprocess.run([ETCDCTL, *self.access(endpoints), "--command-timeout=15s", "--dial-timeout=10s", *map(str, arguments)],
                                  input=stdin, capture_output=True, text=True, errors="replace", timeout=120, check=False)
        except subprocess.TimeoutExpired:
            raise Abort("progress", f"etcdctl {arguments[0]} hangs") from None
        errors = [line for line in done.stderr.splitlines() if not line.startswith('{"level"')]
        return done.stdout, (" ".join(errors) or done.stdout or "no message")[-500:] if done.returncode else ""

    def ctl(self, *arguments, repeats_on="limit exceeded", done_on="$^", **options):
        """Repeats a command after transient errors, as an operator does. `done_on` matches the error of a repetition that
        was not necessary. Returns the output."""
        output = ""

        def obstacle():
            nonlocal output
            self.check_running()
            output, error = self.try_ctl(*arguments, **options)
            if not error or re.search(done_on, error):
                return None
            text = f"etcdctl {' '.join(map(str, arguments[:2]))} fails: {error}"
            if not re.search(f"{TRANSIENT}|{repeats_on}", error):
                raise Abort("tool", text)
            return text
        eventually("progress", obstacle)
        return output

    def json(self, *arguments, **options):
        return json.loads(self.ctl(*arguments, "-w", "json", **options))

    def check_running(self):
        for each in (*self.members, *self.services.values()):
            if each.process is not None and each.process.poll() is not None:
                each.process.expect_exit(1)  # or the harness reports it again, where no expected failure can match
                reason, each.process = each.exit_reason(), None
                raise Abort("stopped", reason)

    def wait_healthy(self, *members):
        def obstacle():
            self.check_running()
            return next((f"{member.name} ({member.release}) is not healthy" for member in members or self.members
                         if not member.is_healthy()), None)
        eventually("progress", obstacle)

    def leader(self):
        found = []

        def obstacle():
            found.extend(member for member in self.voters() if member.metrics().get("etcd_server_is_leader"))
            return None if found else "there is no leader"
        eventually("progress", obstacle)
        return found[0]

    def listed(self, member):
        """Its entry in the member list, or None."""
        return next((entry for entry in self.json("member", "list")["members"] if entry["peerURLs"] == [member.peer_url]), None)

    def id_of(self, member):
        return f"{self.listed(member)['ID']:x}"

    def new_member(self, release="current", is_replica=False):
        """A machine that is not part of the cluster yet. If no address is free, it takes that of the oldest retired one."""
        if len(self.members) + len(self.retired) == HOSTS:
            self.retired.pop(0).kill()
        number = min(set(range(HOSTS)) - {member.number for member in self.members + self.retired})
        member = Member(self, number, f"{'r' if is_replica else 'm'}{len(self.machines) + 1}", release, is_replica)
        member.env |= self.plan.generator("settings").choice(self.plan.profile.settings)
        self.machines.append(member)
        return member

    def initial_cluster(self, members):
        return ["--initial-cluster=" + ",".join(f"{member.name}={member.peer_url}" for member in members),
                f"--initial-cluster-token={self.cluster_token}"]

    def configure(self, *newcomers, state="existing"):
        """Writes the present membership into the settings of the members, for their next start."""
        members = self.members + list(newcomers)
        voters = [member for member in members if not member.is_replica]
        # At the bootstrap, root's join password would enable authentication before the data is imported.
        join = ["--join=" + ",".join(member.url for member in voters)] + [f"--join-user={ROOT_USER}"] * (self.has("passwords") and state != "new")
        # Upstream etcd cannot take part in a bootstrap with --join.
        joins = self.has("join") and not (state == "new" and self.has("upstream"))
        for member in members:
            member.cluster_flags = self.initial_cluster(members) + [f"--initial-cluster-state={state}"]
            member.join_flags = [*join, f"--cluster-size={len(voters)}"] if joins else []
            if member.is_replica:
                member.cluster_flags, member.join_flags = [], [*join, "--read-replica"]

    def restart_services(self, signum=signal.SIGTERM):
        for service in self.services.values():
            service.stop(signum)
        for service in self.services.values():
            service.start()

    def add_replica(self):
        if self.has("replica"):
            replica = self.new_member(is_replica=True)
            self.members.append(replica)
            self.configure()
            replica.start()
            self.wait_healthy(replica)

    def start(self, data=None):
        choose = self.plan.generator("releases")
        releases = self.releases[::-1] + [choose.choice(self.releases) for _ in range(self.plan.size)]
        releases = releases[:self.plan.size]
        choose.shuffle(releases)
        if self.plan.profile.first_releases:
            self.usual_release = choose.choice(self.plan.profile.first_releases)
            releases = [self.usual_release] * self.plan.size
        if "ETCDC_THIRD" in os.environ and self.plan.size >= 3:
            releases[2] = "upstream"
        for release in releases:
            self.members.append(self.new_member(os.environ.get("ETCDC_SOAK_RELEASE", release)))
        self.configure(state="new")
        for member in self.members:
            member.start()
        self.wait_healthy()
        self.configure()
        if data:
            self.ctl("import", "--encoding=text", stdin=json.dumps([{"key": key, "value": value} for key, value in data.items()]))
        if self.has("passwords"):
            self._enable_authentication()
        self.add_replica()
        enforces_rules = any(member.release != "upstream" for member in self.members)  # otherwise etcdctl refuses to set one
        if self.has("limits") and enforces_rules:
            self.ctl("limit", "set", "default", "--requests-per-second=300", "--read-bytes-per-second=2000000", "--accept-partial")
        if self.has("quotas") and enforces_rules:
            self.ctl("quota", "set", "app/register/", "--max-bytes=50000", "--accept-partial")  # half of the large values exceed it
        self.restart_services()

    def _enable_authentication(self):
        passwords = {"all": "first", "one": "first"}  # the users of the clients with all endpoints, and with one
        commands = [f"user add {ROOT_USER}", "user grant-role root root", "role add app",
                    "role grant-permission app readwrite app/ --prefix"]
        for user, password in passwords.items():
            commands += [f"user add {user}:{password}", f"user grant-role {user} app"]
        for command in (*commands, "auth enable"):
            self.ctl(*command.split(), done_on="already exists|user name is empty")
        self.passwords = passwords

    def close(self):
        for service in self.services.values():
            service.stop(signal.SIGKILL)
        for member in self.members + self.retired:
            member.stall.set(0)
            member.kill()
        self.cleanup.close()


def static_data():
    """Keys that no client changes, for the tools and the restores: 4 MB."""
    return {f"data/{number:03}": f"value {number:03} " * 1000 for number in range(400)}
