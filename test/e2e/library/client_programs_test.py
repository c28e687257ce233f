"""Whole programs of libetcdclient while their server is killed, paused and compacted: test/client_registry.c,
client_jobs.cpp and client_loop.c, all at once. ETCDC_LONG=1: ten times each, and under valgrind, too."""
import os
import subprocess
import time

from harness import IS_SHORT, LONG_ONLY, ROOT, Skip, contains, run, scratch, test, which
from client_common import beside, ctl, go_on, hang, installed, sanitized

LONG = os.environ.get("ETCDC_LONG", "0") not in ("", "0")
ROUNDS = 10 if LONG else 1 if IS_SHORT else 3
NAMES = ["registry", "jobs", "loop"]


def compact(server):
    ctl(server, "put", "compact", "x")
    revision = ctl(server, "get", "compact", "-w", "fields")[1].split('"Revision" : ')[1].split("\n")[0]
    ctl(server, "compaction", revision)


def trouble(server):
    """All of it, while the programs run."""
    for i in range(ROUNDS):
        time.sleep(0.3)
        server.kill()
        if i != ROUNDS // 2:
            server.start()
            continue
        server.start()
        compact(server)
    for _ in range(ROUNDS):
        time.sleep(0.3)
        hang(server)
        time.sleep(0.3)
        go_on(server)
    time.sleep(0.3)


def survive(server, commands, env=None):
    running = [subprocess.Popen([*command, server.url], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True, env=env) for command in commands]
    said = [program.stdout.readline() for program in running]
    trouble(server)
    for name, program, first in zip(NAMES, running, said):
        rest = program.communicate("stop\n", timeout=120)[0]
        if program.returncode != 0:
            raise AssertionError(f"{server.binary}: {name}: status {program.returncode}\n{first}{rest}")
        contains(rest, f"ok - {name}\n")
        print("".join(line + "\n" for line in rest.splitlines() if line[0] == "#"), end="", flush=True)


@test
def programs_go_on_through_kills_pauses_and_a_compaction():
    commands = [[sanitized("client_" + name)] for name in NAMES]
    beside(lambda server: survive(server, commands))


def compiled(flags):
    """The programs without sanitizers, which valgrind does not bear."""
    folder = scratch("programs")
    for name in NAMES:
        source = os.path.join(ROOT, "test", "client_" + name + (".cpp" if name == "jobs" else ".c"))
        compiler = ["c++", "-std=c++17"] if name == "jobs" else ["cc"]
        subprocess.run([*compiler, "-g", source, *flags("--cflags", "--libs"), "-pthread", "-o", os.path.join(folder, name)],
                       check=True)
        yield os.path.join(folder, name)


@test
def the_same_under_valgrind():
    if not LONG:
        raise Skip(LONG_ONLY)
    valgrind = [which("valgrind"), "--quiet", "--error-exitcode=99", "--leak-check=full", "--errors-for-leak-kinds=definite"]
    _, env, flags = installed()
    commands = [[*valgrind, program] for program in compiled(flags)]
    beside(lambda server: survive(server, commands, env))


if __name__ == "__main__":
    run()
