"""libetcdclient against Go's etcd and ours, beyond client_library_test.py: settings, limits, the forms that call
back, and binaries made with the library's first header. The promises are in test/etcdclient_*.c, built with the
sanitizers."""
import subprocess

from harness import run, test
from client_common import beside, sanitized

PROGRAMS = {
    "etcdclient_cluster": ["leases", "members", "one_member", "snapshots", "users"],
    "etcdclient_cpp": ["cpp"],
    "etcdclient_dispatch": ["callbacks_run_only_where_they_are_dispatched", "closing_tells_the_rest",
                            "a_watch_that_nobody_dispatches_is_held_back", "a_watch_is_closed_by_its_callback",
                            "leases_locks_and_elections_are_dispatched", "closed_from_another_thread"],
    "etcdclient_forms": ["settings", "null_is_refused", "hooks", "max_requests", "filters", "results_are_kept", "timeouts",
                         "whoever_waits_is_canceled", "everything_calls_back", "stm_calls_back"],
    "etcdclient_sessions": ["a_session_is_lost_during_a_slow_callback", "a_release_is_neither_canceled_nor_limited",
                            "endpoints_are_replaced_and_synchronized", "a_lock_is_recursive_for_its_thread_only",
                            "a_holder_learns_that_its_key_was_deleted"],
    "etcdclient_waiting": ["calls_alone_do_not_wake_the_handles_thread", "callbacks_stay_on_the_handles_thread",
                           "other_threads_are_served_beside_a_long_call", "closing_ends_a_long_call"],
}


def check(program, *names):
    def one(server):
        done = subprocess.run([sanitized(program), server.url, *names], capture_output=True, text=True, timeout=120,
                              check=False)
        if done.returncode != 0 or not all(f"ok - {name}\n" in done.stdout for name in names):
            raise AssertionError(f"{server.binary}: status {done.returncode}\n{done.stdout}{done.stderr}")

    beside(one)


def add(program, name):
    def one():
        check(program, name)

    one.__name__ = name
    test(one)


for each, promises in PROGRAMS.items():
    for promise in promises:
        add(each, promise)


@test
def a_program_compiled_with_the_header_of_0_6_runs():
    check("etcdclient_check_0_6")


if __name__ == "__main__":
    run()
