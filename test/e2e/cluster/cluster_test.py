"""Three members as processes, on real sockets and disks."""
import signal
import time

from harness import contains, ctl, equal, quick_tier, run, test
from cluster import Cluster, Load, same_state, status
from pbtiny import Client, message


@test
def what_is_written_through_one_member_is_read_through_the_others():
    cluster = Cluster().start()
    one, two, three = cluster.members
    ctl(one, "put", "a", "1")
    equal(ctl(two, "get", "a")[1], "a\n1\n")
    ctl(three, "put", "a", "2")
    for member in cluster.members:
        equal(ctl(member, "get", "a")[1], "a\n2\n")
    listed = ctl(two, "member", "list")[1]
    for member in cluster.members:
        contains(listed, f"started, {member.name}, {member.peer_url}, {member.url}, false")
    same_state(cluster.members)
    equal(cluster.stop(), [-signal.SIGTERM] * 3)


@test
def a_leader_killed_under_load_takes_nothing_acknowledged_along():
    cluster = Cluster().start()
    load = Load(cluster.members)
    for _ in range(2):
        time.sleep(1)
        leader = cluster.leader()
        leader.kill()
        time.sleep(3)
        cluster.leader()
        leader.start()
    time.sleep(1)
    load.stop()
    same_state(cluster.members)
    cluster.converge()
    print(f"# {load.count()} puts, {len(load.failures())} failures, longest pause "
          f"{max(writer.longest for writer in load.writers):.2f} s")
    cluster.stop()


@test
def a_leader_that_stops_hands_over_and_the_clients_of_others_see_no_error():
    cluster = Cluster().start()
    leader = cluster.leader()
    load = Load(cluster.others(leader))
    time.sleep(0.5)
    equal(leader.stop(), -signal.SIGTERM)
    contains(leader.logged(), '"msg":"leadership transfer finished"')
    time.sleep(0.5)
    cluster.leader()
    load.stop()
    equal(load.failures(), [])
    longest = max(writer.longest for writer in load.writers)
    print(f"# {load.count()} puts, longest pause {longest:.3f} s")
    leader.start()
    same_state(cluster.members)
    load.check(leader)
    cluster.stop()


def move_leader(at, target):
    client = Client(at)
    got = client.maintenance("MoveLeader", message(f1=target))
    client.close()
    return got


@test
def leadership_moves_when_asked():
    cluster = Cluster().start()
    leader = cluster.leader()
    follower = cluster.others(leader)[0]
    target = status(follower)["id"]
    equal(move_leader(follower, target), ("FAILED_PRECONDITION", "etcdserver: not leader", None))
    equal(move_leader(leader, 0xabc), ("FAILED_PRECONDITION", "etcdserver: bad leader transferee", None))
    equal(move_leader(leader, target), ("OK", "", b""))
    equal(cluster.leader().name, follower.name)
    equal(move_leader(follower, target), ("OK", "", b""))  # it leads already
    cluster.stop()


@test
def each_member_restarts_from_its_directory():
    cluster = Cluster().start()
    ctl(cluster.members[0], "put", "a", "1")
    equal(cluster.stop(), [-signal.SIGTERM] * 3)
    cluster.start()
    for member in cluster.members:
        equal(ctl(member, "get", "a")[1], "a\n1\n")
    same_state(cluster.members)
    cluster.stop()


run(quick_tier)
