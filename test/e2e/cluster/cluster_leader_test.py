"""What a leader may answer after a pause, leadership for a member that is away, and members that end together."""
import signal
import threading

from harness import ctl, equal, run, test
from cluster import CALL_SECONDS, Cluster, same_state, status, wait_for_log
from pbtiny import Client, message, parse, put_request, range_request


def value_at(member, key: bytes) -> bytes | None:
    client = Client(member)
    code, _, reply = client.call("/etcdserverpb.KV/Range", range_request(key), timeout=CALL_SECONDS)
    client.close()
    rows = [dict(parse(row)) for number, row in parse(reply) if number == 2] if code == "OK" else []
    return rows[0][5] if rows else None


@test
def a_leader_that_was_paused_reads_nothing_old():
    cluster = Cluster().start()
    for number in range(3):
        leader = cluster.leader()
        ctl(leader, "put", "a", f"old{number}")
        leader.pause()
        answers: list[bytes | None] = []
        readers = [threading.Thread(target=lambda: answers.append(value_at(leader, b"a"))) for _ in range(8)]
        for reader in readers:
            reader.start()
        others = cluster.others(leader)
        while not any(status(member).get("leader") == status(member)["id"] for member in others):
            pass
        client = Client(others[0])
        equal(client.call("/etcdserverpb.KV/Put", put_request(b"a", b"new%d" % number), timeout=CALL_SECONDS)[0], "OK")
        client.close()
        leader.process.send_signal(signal.SIGCONT)
        for reader in readers:
            reader.join()
        equal(set(answers) - {None}, {b"new%d" % number})
    same_state(cluster.members)
    cluster.stop()


@test
def leadership_for_a_member_that_is_away_stays_where_it_is():
    cluster = Cluster().start()
    leader = cluster.leader()
    away = cluster.others(leader)[0]
    target = status(away)["id"]
    away.kill()
    client = Client(leader)
    equal(client.maintenance("MoveLeader", message(f1=target)),
          ("UNKNOWN", "etcdserver: request timed out, leader transfer took too long", None))
    client.close()
    ctl(leader, "put", "a", "1")
    equal(cluster.leader().name, leader.name)
    cluster.stop()


@test
def members_end_when_told_so_also_before_there_is_a_cluster():
    cluster = Cluster()
    for member in cluster.members[:1]:
        member.start(wait=False)
        wait_for_log(member, "became pre-candidate")
        equal(member.stop(), -signal.SIGTERM)
    cluster.start()
    for member in cluster.members:
        member.process.send_signal(signal.SIGTERM)
    equal([member.process.wait(60) for member in cluster.members], [-signal.SIGTERM] * 3)


run()
