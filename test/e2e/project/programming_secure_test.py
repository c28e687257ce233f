"""The programs of docs/programming on a cluster like that of docs/deployment/three-member-cluster.md: with TLS and
authentication, through expired tokens, rate limits and a rolling restart."""
import contextlib
import itertools
import os
import time
from pathlib import Path

import grpc

from harness import IS_SHORT, WAIT_SECONDS, contains, ctl, equal, long_tier, run, scratch, test, wait_until
from acked import call
from certificates import Authority, SecureServer, openssl
from cluster import Cluster, id_of, must
from guide_programs import LANGUAGES, Program, Site, go_examples
from pbtiny import message, op, parse, range_request, txn_request

TOKEN_TTL = 2  # Tokens expire between two renewals of a session.
SESSION_TTL = 30
PASSWORD = "with:colon"
USUAL_LIMIT = "--requests-per-second=50"

if IS_SHORT:  # An idle grpcio client reads its connection every 5 s, and a member that shuts down waits for it.
    os.environ["GRPC_CLIENT_CHANNEL_BACKUP_POLL_INTERVAL_MS"] = "200"


class Member(SecureServer):
    """The test's own requests have the certificate of root."""

    def __init__(self, authority, shown, root, name):
        super().__init__(authority, shown, client=root, name=name)
        self.peer_url = self.peer_url.replace("http:", "https:")
        self.tls += ["--client-cert-optional", f"--peer-cert-file={shown[0]}", f"--peer-key-file={shown[1]}",
                     f"--peer-trusted-ca-file={authority.ca}", "--peer-client-cert-auth", "--peer-cert-allowed-cn=member"]
        self.ctl_flags = self.credentials()

    def open_channel(self, options, client=None):
        certificate, key = client or self.client
        credentials = grpc.ssl_channel_credentials(*(Path(path).read_bytes() for path in (self.authority.ca, key, certificate)))
        return grpc.secure_channel(f"127.0.0.1:{self.port}", credentials, options)


class SecureSite(Site):
    """The user `app` may use the keys under app/."""

    def __init__(self, tokens="simple", size=3):
        go_examples()
        authority = Authority()
        shown, root = authority.sign("member", "IP:127.0.0.1"), authority.sign("root", use="clientAuth")
        self.certificate = authority.sign("app", use="clientAuth")
        flag = f"--auth-token-ttl={TOKEN_TTL}"
        if tokens == "jwt":
            openssl(authority.dir, "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", "token.key")
            flag = f"--auth-token=jwt,sign-method=ES256,priv-key={authority.dir}/token.key,ttl={TOKEN_TTL}s"
        members = [Member(authority, shown, root, f"m{i + 1}") for i in range(size)]
        super().__init__(Cluster(members=members, flags=[flag, "--bcrypt-cost=4"]).start(), None)
        self.targets = members
        self.logins = {"password": {"CACERT": authority.ca, "USER": "app", "PASSWORD": PASSWORD},
                       "user": {"CACERT": authority.ca, "USER": f"app:{PASSWORD}"},
                       "certificate": {"CACERT": authority.ca, "CERT": self.certificate[0], "KEY": self.certificate[1]}}
        must(members, "Auth/UserAdd", message(f1="app", f2=PASSWORD))
        for words in ("role add app", "role grant-permission app readwrite app/ --prefix", "user grant-role app app",
                      "user add root --no-password", "user grant-role root root", "auth enable"):
            self.ctl(*words.split())

    def ctl(self, *words):
        ctl(self.targets[0], *words)

    def limit(self, *flags):
        self.ctl("limit", "set", "user", "app", *flags)
        self.settle()

    def settle(self):
        """Waits until all members have applied what was committed."""
        for member in self.targets:
            must([member], "KV/Range", range_request(b"app/"))

    def exhaust_rate(self):
        """A large transaction uses up the next 100 s of a limit, at each member."""
        self.limit("--requests-per-second=1")
        for member in self.targets:
            with member.open_channel((), self.certificate) as channel:
                channel.unary_unary("/etcdserverpb.KV/Txn")(txn_request(success=[op(range=range_request(b"app/"))] * 100), timeout=WAIT_SECONDS)

    def remaining(self, lease):
        return dict(parse(must(self.targets, "Lease/LeaseTimeToLive", message(f1=lease))))[3]


class Application:
    """All programs of one language. The lock and the election have a second contender, which waits."""

    def __init__(self, site, language, login):
        self.site, self.language, self.login = site, language, login
        self.prefix = f"app/{language}-{login}/"
        self.file = str(Path(scratch("fenced"), "file"))
        self.events = ["RESET"]
        self.increments = 0
        self.reader = self.start("connect", self.prefix + "counter")
        self.writer = self.start("cas")
        self.watcher = self.start("watch", self.prefix + "config/")
        self.instance = self.start("register", self.prefix + "services/", "own:80")
        self.holder = self.start("lock", self.prefix + "lock", self.file)
        self.leader = self.start("election", self.prefix + "election", "ann")
        self.waiter = self.candidate = None

    def start(self, name, *args):
        scheme = "https://" if self.login == "password" else ""
        return Program(self.site, self.language, name, *args, settings=self.site.logins[self.login], scheme=scheme)

    def contend(self):
        self.watcher.prints("RESET")
        self.instance.prints("registered; instances: own:80")
        self.holder.until(self.holder.lines, "the lock")
        self.leader.prints("leading")
        self.waiter = self.start("lock", self.prefix + "lock", self.file)
        self.candidate = self.start("election", self.prefix + "election", "bob")

    def session_keys(self):
        return [pair for name in ("services/", "lock/", "election/") for pair in self.site.get(self.prefix + name)]

    def give_work(self):
        """A watcher that lists again, instead of resuming, misses the first of the two values."""
        self.increments += 1
        self.writer.send(f"increment {self.prefix}counter {self.increments}")
        for value in (f"{self.increments}a", f"{self.increments}b"):
            self.site.put(self.prefix + "config/key", value)
            self.events.append(f"PUT {self.prefix}config/key {value}")

    def finishes_work(self):
        self.writer.until(lambda: self.writer.lines() == ["done"] * self.increments, "all increments")
        equal(self.site.get(self.prefix + "counter")[0].value, str(self.increments), self.writer.title)
        self.watcher.prints(self.events[-1])
        equal(self.watcher.lines(), self.events, self.watcher.title)
        self.reader.prints(str(self.increments))

    def hands_over(self):
        """A program that exits with a stale token still revokes its lease, long before that would expire."""
        equal(self.waiter.lines(), [], self.waiter.title)
        equal(self.candidate.lines(), ["campaigning"], self.candidate.title)
        equal(self.leader.lines().count("campaigning"), 1, self.leader.title)
        equal(len(self.instance.lines()), 1, self.instance.title)
        _, _, waiting, _, campaigning = self.session_keys()
        self.holder.process.stdin.close()
        self.leader.process.terminate()
        self.instance.process.terminate()
        yield
        for program in (self.holder, self.leader, self.instance):
            program.exits(0)
        wait_until(lambda: self.session_keys() == [waiting, campaigning], f"the revocations under {self.prefix}", SESSION_TTL / 2)
        self.waiter.prints(f"locked with token {waiting.create_revision}")
        self.candidate.prints("leading")


def rejections(program):
    return program.err.read_text().count("limit exceeded")


def are_rejected(programs):
    for program, before in [(program, rejections(program)) for program in programs]:
        program.until(lambda program=program, before=before: rejections(program) > before, "a rejection")


def survive(tokens, logins, hold_seconds=0):
    with contextlib.closing(SecureSite(tokens)) as site:
        site.exhaust_rate()
        applications = [Application(site, language, login) for language in LANGUAGES for login in logins]

        def give_work():
            for application in applications:
                application.give_work()

        def finish_work():
            for application in applications:
                application.finishes_work()

        def session_keys():
            return [pair for application in applications for pair in application.session_keys()]

        are_rejected(program for one in applications for program in (one.reader, one.watcher, one.instance, one.holder, one.leader))
        # The second contenders can join their queues, but not watch them.
        site.limit(USUAL_LIMIT, "--watchers=0")
        for application in applications:
            application.contend()
        wait_until(lambda: len(session_keys()) == 5 * len(applications), lambda: [program.describe() for program in site.programs])
        held = session_keys()
        give_work()
        are_rejected(one.watcher for one in applications)
        site.limit(USUAL_LIMIT)
        finish_work()

        # Each change makes a JWT stale, and a simple token invalid.
        for _ in range(5):
            give_work()
            must(site.targets, "Auth/UserChangePassword", message(f1="app", f2=PASSWORD))
        finish_work()

        # In a rolling restart, every watch has to resume, and the limit rejects it.
        site.limit(USUAL_LIMIT, "--watchers=0")
        for member in site.targets:
            give_work()
            member.restart()
        site.limit("--requests-per-second=0")
        # The time counts from here, because a waiter of libetcdclient leaves its queue after about a minute of rejections.
        limit_ends = time.monotonic() + hold_seconds
        give_work()
        are_rejected(program for one in applications for program in (one.reader, one.writer, one.leader))

        # A new leader resets all TTLs, so only a later increase shows a renewal.
        lowest = {pair.lease: site.remaining(pair.lease) for pair in held}

        def are_renewed():
            time.sleep(0.5)
            for lease, before in list(lowest.items()):
                lowest[lease] = site.remaining(lease)
                if lowest[lease] > before:
                    del lowest[lease]
            return not lowest
        wait_until(are_renewed, lambda: f"renewals of {[pair.key for pair in held if pair.lease in lowest]}", SESSION_TTL)
        time.sleep(max(0, limit_ends - time.monotonic()))
        site.limit(USUAL_LIMIT)
        finish_work()
        equal(session_keys(), held)

        must(site.targets, "Auth/UserChangePassword", message(f1="app", f2=PASSWORD))
        for _ in itertools.zip_longest(*(application.hands_over() for application in applications)):
            pass
    site.cluster.stop()


@test
def sessions_survive_with_simple_tokens():
    survive("simple", ["password"])


@test
@long_tier
def sessions_survive_with_jwt():
    survive("jwt", ["user"])


@test
@long_tier
def sessions_survive_with_certificates_and_a_limit_that_outlasts_their_ttl():
    survive("jwt", ["certificate", "password"], hold_seconds=SESSION_TTL + 5)


@test
def every_login_works_and_real_errors_end_a_program():
    with contextlib.closing(SecureSite("jwt", size=1)) as site:
        def writers(*logins):
            return [Program(site, language, "cas", settings=settings) for language in LANGUAGES for settings in logins]

        def write(programs, name):
            for number, program in enumerate(programs):
                program.send(f"create app/{name}/{number} value")

        def fail(programs, name, text):
            write(programs, name)
            for program in programs:
                program.exits(1)
                contains(program.err.read_text(), text, program.title)

        programs = writers(*site.logins.values())
        watchers = [Program(site, language, "watch", "app/1/", settings=site.logins["certificate"]) for language in LANGUAGES]
        # An https endpoint alone must turn on TLS, and the system does not trust the test's CA.
        distrusting = [Program(site, language, "cas", settings={"USER": f"app:{PASSWORD}"}, scheme="https://") for language in LANGUAGES]
        for count, change in enumerate((lambda: None, lambda: site.ctl("role", "add", "other"), lambda: time.sleep(TOKEN_TTL + 1)), 1):
            change()
            write(programs, count)
            for program in programs:
                program.until(lambda program=program, count=count: program.lines() == ["created"] * count, "a write")

        site.ctl("quota", "set", "app/full/", "--max-keys=0")
        fail(programs[0::3], "full", "quota exceeded")
        must(site.targets, "Auth/UserChangePassword", message(f1="app", f2="another"))
        fail(programs[1::3], "denied", "authentication failed")
        fail(writers({"CACERT": site.logins["user"]["CACERT"]}), "anonymous", "user name is empty")
        member, = site.targets
        equal(call(member, "Maintenance/Alarm", message(f1=1, f2=id_of(member), f3=1))[0], "OK")
        fail(programs[2::3], "nospace", "database space exceeded")
        site.ctl("alarm", "disarm")
        site.ctl("user", "revoke-role", "app", "app")
        site.put("app/1/secret", "value")  # A watch is checked at its next event.
        for program in watchers:
            program.exits(1)
            contains(program.err.read_text(), "permission denied", program.title)
        for program in distrusting:
            program.until(lambda program=program: "certificate" in program.err.read_text().lower(), "a failed handshake")
    site.cluster.stop()


if __name__ == "__main__":
    run()
