"""etcdctl check: what it refuses, what datascale prints; perf for its minute only in the long form."""
import os
import re
import subprocess

from harness import ETCDCTL, LONG_ONLY, Server, Skip, equal, run, test, which
from client_common import Running, ctl, servers

LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")


@test
def unknown_loads_and_used_prefixes_are_refused_as_etcdctl_refuses_them():
    for server in servers():
        ctl(server, "put", "used/x", "y")
        for args in (["check", "perf", "--load=huge"], ["check", "datascale", "--load", ""],
                     ["check", "perf", "--prefix=used/"], ["check", "datascale", "--prefix=used/"]):
            ours = ctl(server, *args, check=False)
            equal(ours, ctl(server, *args, check=False, binary=which("etcdctl")), f"{args}")
            equal(ours[0], 3 if "--prefix=used/" in args else 4)


@test
def datascale_measures_and_cleans_up():
    for server in servers():
        out = ctl(server, "check", "datascale", "--auto-compact", "--auto-defrag")[1]
        equal(out.splitlines()[0], "Start data scale check for work load [10000 key-value pairs, 1024 bytes per key-value, "
                                   "50 concurrent clients].")
        equal("\r" in out, False, "a bar is for terminals")
        assert "Compacting with revision 10002\nCompacted with revision 10002\n" in out, out
        endpoint = server.url[7:]
        assert f'Defragmenting "{endpoint}"\nDefragmented "{endpoint}"\n' in out, out
        assert re.search(r"\nPASS: Approximate system memory used : -?\d+\.\d\d MB\.\n$", out), out
        equal(ctl(server, "get", "--prefix", "/etcdctl-check-datascale/", "--keys-only")[1], "")


def on_a_terminal(server, text, *args):
    """What a command draws there until the text has come."""
    ours, its = os.openpty()
    with subprocess.Popen([ETCDCTL, "--endpoints", server.url.replace("http://", ""), *args], stdout=subprocess.DEVNULL,
                          stderr=its) as process:
        os.close(its)
        drawn = ""
        while text not in drawn:
            drawn += os.read(ours, 4096).decode()
        process.kill()
    os.close(ours)
    return drawn


@test
def datascale_shows_on_a_terminal_how_far_it_is():
    drawn = on_a_terminal(Server().start(), "\n", "check", "datascale")
    assert re.search(r"\r 10000 / 10000  100\.00% \d+s\r\n$", drawn), drawn


@test
def the_time_that_is_left_never_grows_while_the_bar_stands():
    drawn = on_a_terminal(Server().start(), " 4 / 60 ", "check", "perf")
    left = {}
    for count, minutes, seconds in re.findall(r"\r (\d+) / 60 +\d+\.\d\d%(?: (\d\d)m(\d\d)s)?(?=\r)", drawn):
        left.setdefault(int(count), []).append(60 * int(minutes) + int(seconds) if minutes else 0)
    equal(set(left.pop(0, [0])), {0}, "before the first second nothing is known")
    for count, times in list(left.items())[:3]:
        equal(times, sorted(times, reverse=True), f"at {count}")
        # The estimate extrapolates from the first redraw of that second, which may be up to 1 s late.
        assert 50 - count <= times[-1] <= times[0] <= (60 - count) * (count + 1) / count, (count, times)
    assert any(len(times) > 2 for times in left.values()), left


@test
def perf_writes_for_a_minute():
    if not LONG:
        raise Skip(LONG_ONLY)
    for server in servers():
        one = Running(server, "check", "perf")
        status = one.process.wait(150)
        out = one.read()
        lines = out.split("\n")
        assert re.search(r"(PASS: Throughput is|FAIL: Throughput too low:) \d+ writes/s\n", out), out
        equal(lines[-2] == "PASS", status == 0)
        equal(ctl(server, "get", "--prefix", "/etcdctl-check-perf/", "--keys-only")[1], "")


if __name__ == "__main__":
    run()
