"""libetcdclient while servers pause, restart and drain their connections: test/etcdclient_outage.c has
the promises; here it gets a server, Go's and ours, and what it asks to be done to it. It is built with
the sanitizers."""
from harness import equal, free_port, release_port, run, test, wait_until
from client_common import beside, check
from goaway_proxy import GoawayProxy

NAMES = ["giving_up_while_the_server_pauses", "releasing_while_the_server_pauses",
         "releasing_while_the_server_restarts", "the_same_session_locks_again_after_an_outage",
         "a_waiting_claim_ends_with_its_lease", "closing_a_session_ends_its_pending_claims",
         "an_idle_watch_survives_a_compaction", "timeouts_hold_without_a_server", "a_session_that_was_given_up_leaves_no_lease",
         "a_forked_child_is_told_and_the_parent_goes_on", "what_calls_back_is_closed_at_any_time",
         "an_async_request_needs_no_callback", "closed_standard_descriptors_stay_free_of_sockets"]


def add(name):
    def one():
        beside(lambda server: check(server, name))

    one.__name__ = name
    test(one)


for each in NAMES:
    add(each)


@test
def a_connection_that_gets_goaway_is_replaced_at_once_and_lives_on_for_its_streams():
    def one(server):
        port = free_port()
        proxy = GoawayProxy(port, server.port, 40)
        check(server, "nothing_is_lost_when_connections_drain", f"127.0.0.1:{port}")
        assert proxy.goaways >= 500 // 40, proxy.goaways
        equal(proxy.connections - proxy.goaways in (0, 1), True)
        proxy.close()
        release_port(port)

    beside(one)


@test
def an_idle_connection_is_not_pinged_and_one_with_a_watch_as_often_as_etcd_allows():
    """Through a proxy that counts."""

    def one(server):
        port = free_port()
        proxy = GoawayProxy(port, server.port, 1 << 30)
        check(server, "pings_come_only_with_open_streams", f"127.0.0.1:{port}", {
            "no pings": lambda: equal(proxy.pings, 0),
            "two pings": lambda: equal(wait_until(lambda: proxy.pings >= 2 and proxy.pings, "the second ping"), 2),
        })
        equal(proxy.connections, 1, "the server has ended the connection")
        proxy.close()
        release_port(port)

    beside(one)


if __name__ == "__main__":
    run()
