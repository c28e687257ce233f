"""Fixed seeds of the soak, and wrong histories that its checks must reject."""
import functools
import time
from datetime import datetime, timezone
from pathlib import Path

from harness import IS_LONG, equal, run, scratch, test
import soak_faults
import soak_history
from soak import prepare, run_seed
from soak_clients import LIBRARY_ENV
from soak_history import Record
from soak_leaders import Lifetime, excused_renewals, other_leaders
from soak_plan import PROFILES, plan_of
from soak_run import operation_of

KEY = "app/register/0"


@functools.cache
def client():
    return prepare(PROFILES["soak"], features=())


def put(at, value, revision=0, error=""):
    return Record("c", "w", "put", at, at + 1, key=KEY, value=value, revision=revision, succeeded=not error, error=error)


def pair(value, revision):
    return {"key": KEY, "value": value, "revision": revision, "version": 1}


def get(at, value, revision):
    return Record("c", "w", "get", at, at + 1, key=KEY, revision=revision, pairs=[pair(value, revision)])


def watch(*events):
    return [Record("c", "w", "watch", 0, 0, compared=2), *(Record("c", "w", "events", 0, 20, pairs=[pair(*event)]) for event in events)]


def held(first, last):
    return Record("c", "w", "held", 0, 1, key="lock", compared=first, revision=last)


@test
def each_check_tells_a_wrong_history_from_a_right_one():
    registers = functools.partial(soak_history.check_registers, program=client(), env=LIBRARY_ENV)
    written, timeout = [put(0, "a", 2), put(2, "b", 3)], "DeadlineExceeded: context deadline exceeded"
    for check, right, wrong in (
            (registers, [get(4, "b", 3)], [get(4, "a", 2)]),
            (registers, [put(4, "c", error=timeout), get(6, "b", 3), get(8, "c", 4)], [put(4, "c", error=timeout), get(6, "c", 4), get(8, "b", 3)]),
            (registers, [put(4, "c", 4)._replace(op="swap", compared=3)], [put(4, "c", 4)._replace(op="swap", compared=2)]),
            (soak_history.check_revisions, [get(2.5, "a", 2)], [get(4, "a", 2)]),
            (soak_history.check_writes, [get(4, "b", 3)], [get(4, "b", 4)]),
            (soak_history.check_writes, [put(4, "c", error=timeout), get(6, "c", 4)], [put(4, "c", error="quota exceeded"), get(6, "c", 4)]),
            (soak_history.check_watches, watch(("a", 2)), watch(("b", 3))),
            (soak_history.check_watches, watch(("a", 2), ("b", 3)), watch(("a", 2), ("b", 3), ("b", 3))),
            (soak_history.check_locks, [held(4, 5), held(6, 7)], [held(4, 6), held(5, 7)])):
        equal(list(check(written + right)), [], right)
        equal(len(list(check(written + wrong))), 1, wrong)


@test
def an_error_needs_its_cause():
    rejected = Record("clientv3-one-1", "w", "renew", 1, 2, error="Unauthenticated: etcdserver: invalid auth token")
    dropped = put(0, "a", error="Unknown: raft proposal dropped")
    for record, facts, starts, count in (
            (rejected, set(), [1.5], 0), (rejected, set(), [0.5, 2.5], 1), (rejected, {"jwt"}, [1.5], 1),
            (rejected._replace(client="library-one-2"), set(), [1.5], 1), (rejected._replace(op="put"), set(), [1.5], 1),
            (rejected, {"short-tokens"}, [], 1), (rejected._replace(done=3.5), {"short-tokens"}, [], 0),
            (rejected._replace(done=3.5), set(), [], 1), (dropped, {"upstream"}, [], 0), (dropped, set(), [], 1)):
        equal(len(list(soak_history.unexplained_errors([record], facts, starts))), count, (record, facts, starts))
    lock = rejected._replace(op="lock", call=11, done=12, timeout=5)
    for record, facts, snapshots, count in ((rejected, set(), [1.5], 0), (rejected, set(), [0.5, 2.5], 1), (rejected, {"jwt"}, [1.5], 1),
                                            (lock, set(), [7], 0), (lock, set(), [5, 13], 1)):
        equal(len(list(soak_history.unexplained_errors([record], facts, [], snapshots))), count, (record, facts, snapshots))


@test
def a_stale_renewal_needs_a_leader_of_another_release():
    def line(moment, role):
        stamp = datetime.fromtimestamp(moment + time.time() - time.monotonic(), timezone.utc)
        return f'{{"ts":"{stamp:%FT%T.%fZ}","msg":"1a became {role} at term 2"}}\n'
    log = Path(scratch("log"), "m1.log")
    log.write_text("".join(line(*each) for each in ((10, "leader"), (20, "follower"), (30, "leader"), (50, "leader"), (70, "leader"))))
    periods = list(other_leaders([Lifetime("upstream", log, 0, 40), Lifetime("current", log, 45, 60), Lifetime("previous", log, 65)]))
    stale = "a revoked lease was renewed"
    for call, done, text, count in ((5, 6, stale, 0), (8, 11, stale, 1), (19, 24, stale, 1), (25, 26, stale, 0), (35, 36, stale, 1),
                                    (41, 42, stale, 0), (55, 56, stale, 0), (75, 76, stale, 1), (15, 16, "put finds no lease", 0)):
        records = [Record("c", "w", "renew", call, done), Record("c", "w", "violation", done, done, key="lease", value=text)]
        equal(len(list(excused_renewals(records, periods))), count, (call, done, text))


@test
def each_step_of_a_profile_is_either_a_fault_or_an_operation():
    names = set().union(*(profile.step_names() for profile in PROFILES.values()))
    equal([name for name in names if hasattr(soak_faults, name) == bool(operation_of(name))], [])


def passes(seed, steps, subjects):
    plan = plan_of("soak", seed, steps)
    assert set(subjects.split()) <= plan.features.union(*plan.steps), f"choose a new seed for {subjects}; this is {plan}"
    outcome = run_seed(plan, client(), checks_alerts=IS_LONG)
    assert not outcome.failures, str(outcome)
    print("# " + str(outcome).replace("\n", "\n# "), flush=True)


@test
def recoveries_with_signed_tokens_and_io_threads():
    passes(1, 5, "jwt io-threads lose_quorum restore vanish partition")


@test
def a_full_database_and_two_failed_members_behind_a_proxy():
    passes(7, 2, "tls proxy wal-dir exceed_space kill partition")


@test
def five_joined_members_with_a_replica_and_a_backup():
    passes(9, 3, "size-5 join replica backup limits passwords slow_disk starve")


if __name__ == "__main__":
    run()
