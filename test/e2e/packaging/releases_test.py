"""Builds and tests this checkout on a fresh system of each other release: only with ETCDC_LONG=1, and from the
network. Debian 12 is covered by minimal_system_test.py."""
from harness import contains, run, test
from fresh_system import FreshSystem

# The programs at their core; others need servers and clients that not every release has.
CORE = ("server", "etcdctl", "cluster", "kill")


@test
def it_builds_and_works_on_Debian_13() -> None:
    system = FreshSystem("trixie")
    system.run("make deps-test release asan")
    # A machine that builds one system and tests another is slow.
    system.run("meson test -C build/asan --no-rebuild --print-errorlogs --suite unit --timeout-multiplier 4")
    for name in CORE:
        contains(system.run(f"tools/run-tests e2e {name}"), " 0 failed")


run()
