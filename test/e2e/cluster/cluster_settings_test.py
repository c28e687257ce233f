"""Settings that matter only where several members elect a leader and share leases."""
import os
import time

from harness import LONG_ONLY, Skip, ctl, equal, run, test, wait_until
from cluster import Cluster, same_state, status
from peer_gate import PeerGate


def term_after_a_cut(*flags: str) -> int:
    """By how much the term has grown when a follower is back that has campaigned alone."""
    cluster = Cluster(flags=flags)
    gate = PeerGate(cluster)
    leader = cluster.start().leader()
    term = status(leader)["term"]
    alone = cluster.others(leader)[0]
    campaigns = alone.logged().count("candidate at term")
    gate.cut(alone)
    wait_until(lambda: alone.logged().count("candidate at term") > campaigns, "a campaign")
    gate.join()
    while not status(alone).get("leader"):
        time.sleep(0.02)
    ctl(alone, "put", "back", "1")
    same_state(cluster.members)
    grown = status(cluster.leader())["term"] - term
    cluster.stop()
    return grown


@test
def a_member_that_was_cut_off_disturbs_only_without_pre_vote():
    equal(term_after_a_cut(), 0)
    equal(term_after_a_cut("--pre-vote=false") > 0, True)


@test
def a_checkpointed_lease_keeps_its_rest_under_the_next_leader():
    """Without a checkpoint the whole time would begin anew. Checkpoints are made every five minutes."""
    if os.environ.get("ETCDC_LONG", "0") in ("", "0"):
        raise Skip(LONG_ONLY)
    cluster = Cluster(flags=["--experimental-enable-lease-checkpoint",
                             "--experimental-enable-lease-checkpoint-persist"]).start()
    lease = cluster.ctl("lease", "grant", "1000")[1].split()[1]
    time.sleep(302)
    cluster.leader().kill()
    cluster.leader()
    rest = int(cluster.ctl("lease", "timetolive", lease)[1].split("remaining(")[1].split("s)")[0])
    equal(rest in range(680, 703), True, f"{rest} s are left")
    cluster.stop()


run()
