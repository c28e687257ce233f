"""A green run can be trusted: tools/run-tests and the harness are given made-up test programs, and must report each
lost write, crash and unexpected exit, retry nothing, and account for every skip."""
import contextlib
import io
import os
import re
import runpy
import shutil
import subprocess
import sys
import textwrap
import unittest.mock

from harness import BUILD, ROOT, contains, equal, run, scratch, test, which

RUNNER = runpy.run_path(f"{ROOT}/tools/run-tests")
HEAD = """import os, signal, subprocess, threading, time
from harness import *


def until_dead(server):
    while server.process.poll() is None:
        time.sleep(0.01)


def siblings():
    return len(subprocess.check_output(["pgrep", "-P", str(os.getppid())]).split()) - 1


"""


def outcome(body, is_test=True, seed="", flags=(), names=("made_up",), **env):
    """(exit status, output) of the runner in a tree whose programs all have this body."""
    tree = scratch("tree")
    for path in "tools/run-tests", "test/e2e/support/harness.py":
        os.makedirs(os.path.dirname(f"{tree}/{path}"))
        shutil.copy(f"{ROOT}/{path}", f"{tree}/{path}")
    body = textwrap.dedent(body)
    if is_test:
        body = f"@test\ndef it():\n{textwrap.indent(body, '    ')}\nrun()\n"
    for name in names:
        with open(f"{tree}/test/e2e/support/{name}_test.py", "w", encoding="utf-8") as program:
            program.write(HEAD + body)
    done = subprocess.run([sys.executable, f"{tree}/tools/run-tests", "e2e", *flags], capture_output=True, text=True, check=False,
                          env=dict(os.environ, ETCDC_BUILD=BUILD, ETCDC_SEED=seed, ETCDC_LONG="", ETCDC_SHORT="",
                                   ETCDC_UPSTREAM="3.7", TMPDIR=tree) | env)
    return done.returncode, done.stdout + done.stderr


def is_red(body, reason, **options):
    status, output = outcome(body, **options)
    equal(status, 1, output)
    contains(output, reason)
    assert re.fullmatch(r"\d+ passed, [1-9]\d* failed, \d+ skipped", output.splitlines()[-1]), output


def is_green(body, **options):
    status, output = outcome(body, **options)
    equal(status, 0, output)
    return output


@test
def exits_that_a_test_asks_for_are_green():
    is_green("""
        server = Server().start()
        server.restart()
        server.restart(signal.SIGKILL)
        equal(ctl(server, "no-such-command", check=False)[0], 1)
        equal(Server(flags=["--no-such-flag"]).start(wait=False).process.wait(30), 2)
        server.process.expect_exit(-signal.SIGABRT)
        os.kill(server.process.pid, signal.SIGABRT)
        until_dead(server)
    """)


@test
def a_failure_on_the_first_run_is_red():
    is_red("""
        is_first_run = not os.path.exists("seen")
        open("seen", "w").close()
        assert not is_first_run, "a write was lost"
    """, "a write was lost")


@test
def a_failure_in_another_thread_is_red():
    is_red("""
        thread = threading.Thread(target=equal, args=(1, 2, "a write was lost"))
        thread.start()
        thread.join()
    """, "a write was lost")


@test
def a_crash_is_red_however_the_test_continues():
    crash = "server = Server().start()\nos.kill(server.process.pid, signal.SIGABRT)\nserver.process.wait()\n"
    for then in "", "server.restart()", "raise Skip('no tool')":
        is_red(crash + then, "crashed with SIGABRT")
    is_red(crash + "print('1..1\\nok 1 - prints its own TAP')", "crashed with SIGABRT", is_test=False)
    is_red("subprocess.run(['sh', '-c', 'sh -c \\'kill -SEGV $$\\'; exit $?'])", "crashed with SIGSEGV")


@test
def an_exit_that_nobody_asked_for_is_red():
    is_red("""
        server = Server(data_dir="/dev/null/data").start(wait=False)
        until_dead(server)
        server.stop()
    """, "exited with status 1, which the test did not ask for")
    is_red("""
        server = Server().start()
        os.kill(server.process.pid, signal.SIGKILL)  # as the OOM killer does
        until_dead(server)
        server.restart()
    """, "exited with status -9")
    is_red("""
        with subprocess.Popen(["etcd", "--no-such-flag"], env={"PATH": BUILD}, stderr=subprocess.DEVNULL):
            pass
    """, "exited with status 2")


@test
def a_sanitizer_report_is_red_even_if_status_and_output_are_discarded():
    source = os.path.join(scratch("overflow"), "overflow.c")
    with open(source, "w", encoding="ascii") as file:
        file.write("#include <stdlib.h>\nint main(void) { volatile char *p = malloc(1); return p[1]; }\n")
    subprocess.run([which("cc"), "-fsanitize=address", "-o", source[:-2], source], check=True)
    is_red(f"subprocess.run('{source[:-2]} 2>/dev/null | cat', shell=True)", "heap-buffer-overflow")


@test
def a_program_cleans_up_but_does_not_finalize_the_interpreter() -> None:
    """A destructor stands for the threads of grpcio, which crash only rarely."""
    path = scratch("removed-at-exit")
    is_green(f"""
        atexit.register(os.rmdir, {path!r})
        sys.bomb = type("Bomb", (), dict(__del__=staticmethod(os.abort)))()
    """)
    assert not os.path.exists(path)
    is_red("test(lambda: None)\ntry:\n    run()\nfinally:\n    1 / 0", "exited with status 1", is_test=False)


@test
def a_program_that_stops_early_or_has_no_tests_is_red():
    is_red("os._exit(0)", "a planned test did not run")
    is_red("run()", "the program has no tests", is_test=False)
    is_red("built('/no/such/program')", "is not built")


@test
def skips_are_grouped_by_reason():
    output = is_green("""
        for name in "one", "two":
            def skips():
                which("no-such-tool")
            test(skips)
        test(lambda: skipped_part("a comparison", "no upstream"))
        run()
    """, is_test=False)
    equal(output.splitlines()[-3:], ["skipped 2: no-such-tool is not installed (made_up)", "skipped 1: no upstream (made_up)",
                                     "1 passed, 0 failed, 3 skipped"])


@test
def a_strict_run_accepts_only_the_expected_skips():
    passes = "test(lambda: None)\n"
    for skip in "which('no-such-tool')", "skipped_part('a comparison', 'no-such-tool is not installed')":
        is_red(f"{passes}test(lambda: {skip})\nrun()", "unexpected skip: no-such-tool", is_test=False, flags=["--strict"])
    for skip in "raise Unsupported('no FUSE')", "official('3.5')":
        output = is_green(f"{passes}@test\ndef it():\n    {skip}\nrun()", is_test=False, flags=["--strict"])
        equal(output.splitlines()[-1], "1 passed, 0 failed, 1 skipped")


@test
def the_total_adds_both_tiers_and_a_tier_that_did_not_finish_is_red():
    tree = scratch("tree")
    os.makedirs(f"{tree}/tools")
    os.makedirs(f"{tree}/build/test-logs")
    shutil.copy(f"{ROOT}/tools/run-tests", f"{tree}/tools")
    for tier, counts, want in (("quick", "[5, 0, 0]", (1, "5 passed, 1 failed, 0 skipped")),
                               ("full", "[7, 0, 2]", (0, "12 passed, 0 failed, 2 skipped")),
                               ("quick", "[4, 1, 0]", (1, "11 passed, 1 failed, 2 skipped"))):
        with open(f"{tree}/build/test-logs/{tier}.counts", "w", encoding="ascii") as file:
            file.write(counts)
        done = subprocess.run([sys.executable, f"{tree}/tools/run-tests", "total"], capture_output=True, text=True, check=False)
        equal((done.returncode, done.stdout.splitlines()[-1]), want)


@test
def a_seed_is_printed_and_accepted():
    assert re.search(r"ETCDC_SEED=\d+", is_green("pick_seed()"))
    contains(is_green("equal((pick_seed(), pick_seed(3)), (77, 77))", seed="77"), "ETCDC_SEED=77")


@test
def seeds_are_constant_except_in_the_long_tier() -> None:
    def drawn(**options: str) -> tuple[str, ...]:
        output = outcome("raise AssertionError(f'drew {pick_seed()} {pick_seed(3)} {random.getrandbits(64)}')", **options)[1]
        return re.findall(r"drew (\d+) (\d+) (\d+)", output)[0]
    equal(drawn(), ("1", "3", drawn()[2]))
    first, second = drawn(ETCDC_LONG="1"), drawn(ETCDC_LONG="1")
    equal(set(first) & set(second), set())
    equal(drawn(seed=first[0]), first)


@test
def every_repetition_counts_and_runs_under_load() -> None:
    status, output = outcome("""
        assert siblings() >= len(os.sched_getaffinity(0)), "no load"
        with open("runs", "ab") as runs:
            runs.write(b"x")
            assert runs.tell() != 2, "a write was lost"
    """, flags=["--repeat", "3", "made_up"])
    summary = output.partition("\nfailed: made_up #2: it\n")[2].splitlines()
    equal((status, summary[-2:]), (1, ["    # AssertionError: a write was lost", "2 passed, 1 failed, 0 skipped"]), output)
    equal(outcome("pass", flags=["--repeat", "0"]), (1, "tools/run-tests: --repeat must be at least 1\n"))


@test
def an_exclusive_program_runs_last_and_alone() -> None:
    for flags in [], ["--repeat", "1"]:
        output = is_green("""
            if "shared" in sys.argv[0]:
                open(f"{os.getpid()}.began", "w").close()
                wait_until(lambda: len(glob.glob("*.began")) == 2, "the other shared program")
            else:
                equal((len(glob.glob("*.began")), siblings()), (2, 0))
        """, names=(RUNNER["EXCLUSIVE"][0], "shared_1", "shared_2"), flags=flags)
        equal(output.splitlines()[-1], "3 passed, 0 failed, 0 skipped")


@test
def a_test_of_the_long_tier_runs_unless_it_is_reported_as_skipped_or_another_is_selected() -> None:
    body = "test(lambda: None)\n@test\n@long_tier\ndef it():\n    equal(1, 2, 'it ran')\nrun()"
    is_red(body, "it ran", is_test=False)
    equal(is_green(body, is_test=False, flags=["--strict"], ETCDC_SHORT="1").splitlines()[-1], "1 passed, 0 failed, 1 skipped")
    equal(is_green(body, is_test=False, flags=["made_up:lambda"]).splitlines()[-1], "1 passed, 0 failed, 0 skipped")


@test
def a_mark_decides_the_tier_of_a_test_or_of_a_whole_program() -> None:
    marks = {"a": "@quick_tier", "a_2": "", "a_3": "@long_tier", "a_4": "@quick_tier\n@long_tier"}
    body = "".join(f"@test\n{mark}\ndef {name}():\n    equal(1, 2)\n" for name, mark in marks.items())
    for mark, selection, wanted in (("", ":--tier=quick", "a, a 4"), ("quick_tier", ":--tier=quick", "a, a 2, a 3, a 4"),
                                    ("", "", "a, a 2"), ("long_tier", "", "")):
        output = outcome(f"{body}run({mark})", is_test=False, flags=[f"made_up{selection}"], ETCDC_SHORT="" if selection else "1")[1]
        equal(", ".join(re.findall("^failed: made_up: (.*)", output, re.M)), wanted, output)


@test
def a_list_with_an_unknown_name_is_noticed() -> None:
    lists = RUNNER["unknown_names"].__globals__
    for name in "SEEDS_IN_CI", "CORPUS_STRIDES_IN_CI", "SANITIZED_IN_FULL", "THREADED_IN_FULL", "EXCLUSIVE", "LONGEST", "NOT_COVERED":
        with unittest.mock.patch.dict(lists, {name: [*lists[name], "renamed"]}):
            equal(RUNNER["unknown_names"](), {"renamed"}, name)


@test
def ci_runs_or_reports_every_program() -> None:
    def programs(jobs: list) -> set[tuple[str, str]]:
        return {(job.name, job.command[0]) for job in jobs}
    every = RUNNER["meson_jobs"]() + [RUNNER["e2e_job"](name) for name in RUNNER["PATHS"]]
    left_out = {name for name, _ in programs(every) - programs(RUNNER["quick_jobs"]() + RUNNER["full_jobs"]())}
    equal(left_out, {result.name for result in RUNNER["left_to_long"]() if not result.name.startswith("unit ")})
    subjects = {name: os.path.dirname(path) for name, path in RUNNER["PATHS"].items()}
    equal({subject for name, subject in subjects.items() if name not in left_out}, set(subjects.values()))


@test
def the_summary_lists_the_twenty_slowest_programs() -> None:
    results = [RUNNER["Result"](f"p{seconds}", "1..1\nok 1", 0, seconds) for seconds in range(25)]
    with contextlib.redirect_stdout(io.StringIO()) as output:
        RUNNER["print_times"](results)
    equal(re.findall(r"^slow program: .* p(\d+)$", output.getvalue(), re.M), [str(seconds) for seconds in range(24, 4, -1)])


run()
