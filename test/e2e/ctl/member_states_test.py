"""`etcdctl top`, `member list --status` and GET /ui/members distinguish down, no leader and not reachable from here."""
import json
import os
import signal

from harness import ETCD, LONG_ONLY, Server, Skip, contains, ctl, equal, free_port, if_official, run, test, wait_until
from cluster import Cluster
from grpc_proxy import Proxy
from ui_session import Ui

# A survey waits this long for a member that hangs.
IMPATIENT = ("--command-timeout=1s", "--dial-timeout=500ms")
IS_LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")


def servers(with_upstream=IS_LONG):
    return [ETCD, *(if_official("3.7") if with_upstream else [])]


def top(server, *flags):
    """The JSON of top, or an empty cluster if top fails."""
    code, out, error = ctl(server, "top", "--interval=100ms", "-w", "json", *IMPATIENT, *flags, check=False)
    return json.loads(out) if code == 0 else {"state": error, "members": []}


def expect(server, ui, state, members, *flags):
    """Waits until both tools report these states, given in the order of names. Returns both responses."""
    seen = {}

    def agrees():
        seen.update(ui=ui.ask("/ui/members")[1])
        if summary(seen["ui"]) != (state, members):
            return False
        seen.update(top=top(server, *flags))
        return summary(seen["top"]) == (state, members)

    def summary(report):
        return report.get("state"), [m["state"] for m in sorted(report.get("members", []), key=lambda m: m["name"])]

    wait_until(agrees, lambda: f"{state} {members} of {server.binary} in {seen}")
    return seen["top"], seen["ui"]


def listed(server, *flags):
    """The lines of `member list --status` without IDs, names and URLs, sorted."""
    return sorted(line.split(", ", 3)[-1] for line in ctl(server, "member", "list", "--status", *flags)[1].splitlines())


def expect_listed_healthy(server, *flags):
    wanted = ["failure tolerance: 1", "follower, 0 behind", "follower, 0 behind", "leader, 0 behind"]
    wait_until(lambda: listed(server, *flags) == wanted, lambda: listed(server, *flags))


class Hidden(Server):
    """A member whose advertised client URL leads elsewhere, as it does behind a forwarded port."""

    def __init__(self, advertised, **options):
        super().__init__(**options)
        self.advertised = advertised

    def command(self):
        return super().command() + ["--advertise-client-urls", self.advertised]


@test
def hidden_members_are_down_only_when_others_confirm_it():
    stranger = Server().start()
    for binary in servers():
        urls = [f"http://127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}", stranger.url]
        cluster = Cluster(members=[Hidden(url, name=f"m{i + 1}", binary=binary) for i, url in enumerate(urls)]).start()
        first, second, third = cluster.members
        with Ui(first.url) as ui:
            _, page = expect(first, ui, "healthy", ["ok", "unreachable", "unreachable"])
            contains(next(m["error"] for m in page["members"] if m["name"] == "m3"), "another cluster responds")
            equal({"another cluster responds", "no answer"} - set(listed(first)), set())
            text = wait_until(lambda: "\ncluster: healthy\n" in (shown := ctl(first, "top", "--once", "--interval=100ms")[1]) and shown,
                              "no finding, not even of a busy machine")
            equal((text.count("not reachable from here:"), "down" in text), (2, False), text)
            second.kill()
            expect(first, ui, "degraded", ["ok", "down", "unreachable"])
            third.kill()
            # From here, this looks the same as a partition that isolates m1.
            _, page = expect(first, ui, "no_leader", ["no_leader", "unreachable", "unreachable"])
            equal(page["isQuorumLost"], False)
        cluster.stop()
    stranger.stop()


@test
def a_healthy_cluster_behind_a_proxy_is_healthy():
    for binary in servers(True):
        cluster = Cluster(binaries=[binary] * 3).start()
        follower = cluster.others(cluster.leader())[0]
        for proxy_binary in servers(True):
            proxy = Proxy(cluster.members, binary=proxy_binary).start()
            with Ui(proxy.url) as ui:
                _, page = expect(proxy, ui, "healthy", ["ok"] * 3)
                equal((page["viaProxy"], page["isComplete"]), (True, binary == proxy_binary == ETCD))
                assert page["leader"] in [m["id"] for m in page["members"]], page
            if binary == proxy_binary == ETCD:
                expect_listed_healthy(proxy)
            else:
                status, _, error = ctl(proxy, "member", "list", "--status", check=False)
                equal((status, "failed members are not shown" in error), (7, True), error)
            proxy.stop()
            proxy = Proxy([follower], binary=proxy_binary).start()
            report = top(proxy, "--command-timeout=30s")
            equal(report["state"], "healthy", str(report))
            equal({m["state"] for m in report["members"]}, {"ok", "unreachable"}, str(report))
            proxy.stop()
        cluster.stop()


@test
def a_denied_status_is_an_error_behind_a_proxy():
    server = Server(flags=["--bcrypt-cost=4"]).start()
    proxy = Proxy([server]).start()
    for words in ("user add root:r", "user grant-role root root", "auth enable"):
        ctl(server, *words.split())
    status, output, error = ctl(proxy, "member", "list", "--status", "--command-timeout=30s", check=False)
    equal((status, output), (1, ""), error)
    contains(error, "user name is empty")
    proxy.stop()
    server.stop()


@test
def the_survivor_has_no_leader_and_is_not_down():
    for binary in servers(True):
        cluster = Cluster(binaries=[binary] * 3).start()
        first, second, third = cluster.members
        proxies = [Proxy([first], binary=one).start() for one in servers()]
        with Ui(first.url) as ui:
            second.kill()
            third.kill()
            report, page = expect(first, ui, "no_leader", ["no_leader", "down", "down"])
            equal((report["quorum_lost"], page["isQuorumLost"], page["leader"]), (True, True, ""))
            equal([m["role"] for m in report["members"]], ["no leader", "down", "down"])
        if binary == ETCD:
            contains(ctl(first, "member", "list", "--status", "--command-timeout=1s", check=False)[2], "use --consistency=s")
        for proxy in proxies:
            equal(top(proxy, "--command-timeout=2s")["state"], "no_leader", f"{binary} behind {proxy.binary}")
            proxy.stop()
        cluster.stop()


@test
def the_survivor_is_recognized_although_no_login_succeeds():
    for binary in servers():
        cluster = Cluster(binaries=[binary] * 3).start()
        first, second, third = cluster.members
        for words in (("user", "add", "root:r"), ("user", "grant-role", "root", "root"), ("user", "add", "app:a"),
                      ("auth", "enable")):
            ctl(first, *words)
        if binary == ETCD:
            expect_listed_healthy(first, "--user=root:r")  # Its own login must not show as lag.
        with Ui(first.url, "--user=app:a") as ui:
            expect(first, ui, "healthy", ["ok"] * 3, "--user=app:a")
            contains(top(first, "--user=app:wrong", "--dial-timeout=30s")["state"], "authentication failed")
            second.kill()
            third.kill()
            wait_until(lambda: ui.ask("/ui/members")[1].get("isQuorumLost"), "the lost quorum")
        with Ui(first.url, "--user=root:r") as ui:
            report, page = expect(first, ui, "no_leader", ["no_leader"], "--user=root:r")
            equal(page["isComplete"], False)
            contains(report["members_note"], "requires authentication")
        cluster.stop()


@test
def a_member_that_hangs_is_down():
    if not IS_LONG:
        raise Skip(LONG_ONLY)
    cluster = Cluster().start()
    first, second, _ = cluster.members
    with Ui(first.url) as ui:
        second.pause()
        try:
            expect(first, ui, "degraded", ["ok", "down", "ok"])
        finally:
            second.process.send_signal(signal.SIGCONT)
        expect(first, ui, "healthy", ["ok"] * 3)
    cluster.stop()


if __name__ == "__main__":
    run()
