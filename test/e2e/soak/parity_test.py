"""The plans and the verdict of `make parity`, which itself is a long job."""
from harness import equal, run, test
from parity_compare import CRASH, Observations, findings, kind_of, kind_of_event, kind_of_repeat
from parity_plan import CLIENTV3, FAULTS, OTHER_CLIENTS, Plan


def saw(what, route="all"):
    seen = Observations()
    seen.add("jetcd", route, what)
    return seen


@test
def a_kind_counts_if_it_repeats_or_is_grave_and_the_reference_never_shows_it():
    nothing, lease, write = Observations(), saw("lost lease"), saw("repeated write")
    for references, candidates, count in (([nothing], [lease, lease], 1), ([nothing], [lease, nothing], 0), ([nothing, lease], [lease], 0),
                                          ([nothing], [nothing, write], 1), ([write], [write], 0), ([lease], [nothing], 0),
                                          ([lease], [saw("lost lease", "one")], 1), ([nothing], [saw(CRASH)], 1), ([saw(CRASH)], [lease], 0)):
        equal(len(findings(references, candidates)), count)


@test
def only_the_event_that_clientv3_repeats_on_resuming_is_excused_by_a_watch_that_the_reference_ends():
    def event(client="clientv3-3.5", watch="idle plain watch", has_start=False, is_first=True, version=2):
        return saw(kind_of_event(client, watch, has_start, is_first, version, previous=2))
    ended = saw("idle plain watch ended")
    equal(findings([ended, ended], [event()]), [])
    equal(len(findings([ended, Observations()], [event()])), 1)
    for other in ({"client": "jetcd"}, {"watch": "busy plain watch"}, {"has_start": True}, {"is_first": False}, {"version": 1}, {"version": 4}):
        equal(len(findings([ended, ended], [event(**other)])), 1)


@test
def one_repeated_write_fails_unless_node_had_it_in_flight_at_a_kill_or_a_timeout():
    def count(client="node", put=(4, 7), kills=((1, 2), (5, 6))):
        return len(findings([Observations()] * 2, [saw(kind_of_repeat(client, put, kills)), Observations()]))
    equal([count(), count(put=(4, 5.5)), count(put=(5.5, 7))], [0, 0, 0])
    equal([count(client="jetcd"), count(kills=()), count(put=(3, 4)), count(put=(7, 8))], [1, 1, 1, 1])
    equal([count(put=(10, 17)), count(put=(10, 16.9)), count(client="jetcd", put=(10, 17))], [0, 1, 1])


@test
def a_count_must_be_clearly_higher_in_every_round():
    for field, limit in (("counts", 23), ("attempts", 22)):
        def runs(*values):
            return [Observations(**{field: {"x": value}}) for value in values]
        equal([len(findings(runs(0, 10), runs(99, value))) for value in (limit, limit + 1)], [0, 1])


@test
def errors_of_the_server_are_not_merged_with_those_of_the_transport():
    texts = ("context deadline exceeded", "desc = etcdserver: request timed out", "connection reset", "there is no connection available")
    equal(len(set(map(kind_of, texts))), len(texts))
    equal(kind_of("dial tcp 10.0.0.1:2379: connection refused"), kind_of("unexpected EOF"))


@test
def consecutive_seeds_give_each_client_each_fault():
    met = {(plan.fault, session.client) for plan in map(Plan, range(7, 7 + len(FAULTS) * len(OTHER_CLIENTS))) for session in plan.sessions}
    equal(met, {(fault, client) for fault in FAULTS for client in CLIENTV3 + OTHER_CLIENTS})


run()
