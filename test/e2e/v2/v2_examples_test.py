"""examples/v2 say what they promise, on Debian's etcd and on ours."""
import os
import subprocess

from harness import ROOT, equal, run, scratch, test
from v2lib import ours, stock


def output(name: str) -> list[str]:
    """What the script prints at both servers. It complains of nothing, and leaves no key behind."""
    printed = []
    for server in (stock().start(), ours().start()):
        done = subprocess.run([os.path.join(ROOT, "examples/v2", name)], capture_output=True, text=True, timeout=60, check=False,
                              env=dict(os.environ, ETCD=server.url, TMPDIR=scratch("example")))
        equal((done.returncode, done.stderr), (0, ""), done.stdout)
        equal('"nodes":[{"key":"/examples' in server.get("/v2/keys/")[2], False)
        printed.append(done.stdout)
        server.stop()
    return printed


@test
def a_lock_keeps_a_counter_right() -> None:
    equal(output("lock.sh"), ["The counter is 5 after 5 increments.\n"] * 2)


@test
def a_queue_gives_each_job_once() -> None:
    equal(output("queue.sh"), ["Taken, each once:\n" + "".join(f"job-{n}\n" for n in range(1, 7))] * 2)


@test
def services_register_are_discovered_and_vanish() -> None:
    equal(output("register.sh"), ["Instances:\n10.0.0.1:80\n10.0.0.2:80\n"
                                  "Instance one dies: expire /services/web/one\n10.0.0.2:80\n"] * 2)


run()
