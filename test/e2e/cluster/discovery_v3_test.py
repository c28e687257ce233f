"""--discovery-endpoints: members that do not know each other meet at another etcd's keys. The official 3.6 is the judge:
its members and ours found a cluster together, and it refuses what ours refuses."""
import time

from harness import RECENT, Server, contains, ctl, equal, if_official, official, run, test

PREFIX = "/_etcd/registry"


class Member(Server):
    """One that is told nothing but where to ask."""

    def __init__(self, service: Server, token: str, name: str, binary: str | None = None, flags: tuple[str, ...] = ()) -> None:
        super().__init__(binary, name=name)
        self.asks = ["--discovery-endpoints", service.url, "--discovery-token", token, *flags]

    def command(self) -> list[str]:
        words = super().command()
        at = words.index("--initial-cluster")
        return words[:at] + self.asks + words[at + 2:]


def wanted(service: Server, token: str, size: str) -> str:
    ctl(service, "put", f"{PREFIX}/{token}/_config/size", size)
    return token


def found(members: list[Member]) -> None:
    for member in members:
        member.start(wait=False)
        time.sleep(0.1)  # so that some have to wait
    for member in members:
        member.wait_healthy()
    names = {line.split(", ")[2] for line in ctl(members[0], "member", "list")[1].splitlines()}
    equal(names, {member.name for member in members})
    ctl(members[0], "put", "a", "1")
    equal(ctl(members[-1], "get", "a", "--print-value-only")[1], "1\n")


@test
def three_members_find_each_other_and_need_no_service_later():
    service = Server().start()
    members = [Member(service, wanted(service, "three", "3"), f"m{i}") for i in range(3)]
    found(members)
    service.stop()
    members[1].restart()
    equal(ctl(members[1], "get", "a", "--print-value-only")[1], "1\n")
    for member in members:
        member.stop()


@test
def ours_and_the_official_ones_found_a_cluster_together():
    go = official(RECENT) + "/etcd"
    service = Server(binary=go).start()
    token = wanted(service, "mixed", "3")
    members = [Member(service, token, "m0"), Member(service, token, "m1", go), Member(service, token, "m2")]
    found(members)
    for late in (None, go):
        one = Member(service, token, "late", late).start(wait=False)
        equal(one.process.wait(20) != 0, True)
        contains(one.logged(), "discovery: cluster is full")
    for member in members:
        member.stop()


@test
def what_the_service_lacks_is_said():
    service = Server().start()
    for token, size, why in (("none", None, "discovery: size key not found"), ("odd", "many", "discovery: size key is bad"),
                             ("zero", "0", "discovery: size key is bad")):
        if size is not None:
            wanted(service, token, size)
        for binary in (None, *if_official(RECENT)):
            one = Member(service, token, "one", binary).start(wait=False)
            equal(one.process.wait(20) != 0, True)
            contains(one.logged(), why)


@test
def a_service_with_users_takes_their_names():
    service = Server().start()
    token = wanted(service, "users", "1")
    for words in ("user add root:rootpw", "user grant-role root root", "auth enable"):
        ctl(service, *words.split(" "))
    found([Member(service, token, "m0", flags=("--discovery-user", "root:rootpw"))])


run()
