"""docs/deployment/migration.md: a forced copy of a member serves its data, and reaches nothing of the original."""
import os
import select
import socket

from harness import Server, Unsupported, contains, ctl, equal, free_port, run, test, wait_until
from guides import Guide


@test
def a_forced_copy_does_not_dial_the_other_members():
    guide = Guide("migration.md")
    if guide.attempt("unshare --net true").returncode != 0:
        raise Unsupported("needs a network namespace, for port 2379")
    port = free_port()
    original = Server(data_dir=f"{guide.dir}/copy.etcd", flags=["--snapshot-count=1"]).start()
    ctl(original, "put", "greeting", "hello")
    ctl(original, "member", "add", "other", "--learner", f"--peer-urls=http://127.0.0.1:{port}")
    # At startup, a member dials those of its last snapshot.
    saved = original.logged().count("saved snapshot")
    wait_until(lambda: ctl(original, "put", "a", "1") and original.logged().count("saved snapshot") > saved + 1, original.logged)
    original.stop()
    guide.env["ETCD_WAL_DIR"] = f"{guide.dir}/production"
    with socket.create_server(("127.0.0.1", port)) as peer:
        contains(guide.follow("Run a copy in isolation"), "greeting")
        equal(select.select([peer], [], [], 0)[0], [], "connections")
    equal(os.path.exists(guide.env["ETCD_WAL_DIR"]), False)


run()
