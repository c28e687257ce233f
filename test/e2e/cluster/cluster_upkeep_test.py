"""What keeps a cluster's data small: the quota and its alarm, and compactions that the leader makes by itself."""
import re
import time

from harness import alarm_comes, contains, ctl, equal, run, test
from cluster import Cluster, same_state, wait_for_log

MIB = 1 << 20


@test
def a_used_up_quota_stops_writes_at_every_member_until_the_alarm_is_disarmed():
    cluster = Cluster(flags=["--quota-backend-bytes", str(8 * MIB)]).start()
    value = "x" * (100 << 10)
    said = ""
    for number in range(200):
        code, _, said = ctl(cluster.members[number % 3], "put", "large", value, check=False)
        if code != 0:
            break
    contains(said, "etcdserver: mvcc: database space exceeded")
    alarm_comes(cluster.members[0])
    for member in cluster.members:
        contains(ctl(member, "put", "small", "1", check=False)[2], "etcdserver: mvcc: database space exceeded")
        equal(member.get("/health")[0], 503)
    revision = re.search(r'"revision":(\d+)', ctl(cluster.members[0], "get", "none", "-w", "json")[1]).group(1)
    cluster.ctl("compact", "--physical", revision)
    for member in cluster.members:  # the command has waited for the rows of one member only
        wait_for_log(member, "finished scheduled compaction")
    cluster.ctl("defrag")
    cluster.ctl("alarm", "disarm")
    for member in cluster.members:
        ctl(member, "put", "small", "1")
    same_state(cluster.members)
    cluster.stop()


def compactions(member):
    return member.logged().count("completed auto periodic compaction")


def compacts(cluster, seconds=60):
    """The one member that does so from now on."""
    before = {member: compactions(member) for member in cluster.members}
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        cluster.ctl("put", "a", "1")
        some = [member for member in cluster.members if compactions(member) > before[member] + 1]
        if some:
            equal(len(some), 1)
            return some[0]
        time.sleep(0.1)
    raise AssertionError("nobody compacts")


@test
def the_leader_compacts_and_the_next_one_goes_on():
    cluster = Cluster(flags=["--auto-compaction-retention", "1s"]).start()
    leader = cluster.leader()
    equal(compacts(cluster).name, leader.name)
    leader.kill()
    equal(compacts(cluster).name, cluster.leader().name)
    cluster.stop()


run()
