"""Patroni (etcd3 section) keeps two PostgreSQL members on one of our servers: the first is elected,
a killed leader is replaced by the other, the old one comes back as a replica, and a server that is
killed and started again disturbs nobody. In `make test-long` only: it takes minutes.
"""
import sys
import time

from harness import Server, run, test
from patroni_node import LEADER, REPLICA, Member, reason_to_skip, wait


@test
def patroni_elects_fails_over_and_outlives_a_restart_of_the_server():
    etcd = Server().start()
    store = f"scope: e2e\netcd3: {{host: '127.0.0.1:{etcd.port}'}}"
    one, two = Member("one", store), Member("two", store)
    try:
        one.start()
        wait(lambda: one.is_running_as(LEADER), 120, "nobody was elected", one)
        two.start()
        wait(lambda: two.is_running_as(REPLICA), 120, "no replica", one, two)
        one.sql("create table t (n int); insert into t values (1)")
        wait(lambda: two.sql("select count(*) from pg_tables where tablename = 't'") == "1", 60, "no replication", two)

        etcd.kill()
        etcd.start()
        time.sleep(5)
        assert one.is_running_as(LEADER), one.log()

        one.kill()
        wait(lambda: two.is_running_as(LEADER), 120, "nobody took over", two)
        assert two.sql("select n from t") == "1"
        two.sql("insert into t values (2)")

        one.start()
        wait(lambda: one.is_running_as(REPLICA), 120, "the old leader did not come back", one, two)
        wait(lambda: one.sql("select sum(n) from t") == "3", 60, "it did not catch up", one, two)
    finally:
        for member in (one, two):
            if member.process is not None and member.process.poll() is None:
                member.kill()
        etcd.stop()


if __name__ == "__main__":
    why_not = reason_to_skip()
    if why_not:
        print(f"1..0 # SKIP {why_not}")
        sys.exit(0)
    run()
