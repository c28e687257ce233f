"""What every end-to-end test needs: a scratch directory, servers on free ports, TAP.

A test program imports this, writes functions that assert, registers them with @test, and ends in
run(). Servers bind to loopback, are waited for through /health, and are stopped by process id, also
when a test fails. Data lives under $TMPDIR or /var/tmp: on a disk, never on tmpfs by choice.

Every child process is supervised (see Process): a crash, a sanitizer report, or an exit of one of our
programs that the test did not ask for fails the test, even if the test itself noticed nothing.
"""
import atexit
import functools
import gc
import glob
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.error
import urllib.request
import weakref
from collections.abc import Callable
from typing import NoReturn

E2E = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
ROOT = os.path.dirname(os.path.dirname(E2E))
# Each directory of test/e2e has a symbolic link to this file. A program imports it before any other module of
# test/e2e, and can then import those of all directories.
sys.path[1:1] = sorted(os.path.dirname(path) for path in glob.glob(os.path.join(E2E, "*", "harness.py")))
BUILD = os.environ.get("ETCDC_BUILD", os.path.join(ROOT, "build/release"))
ETCD = os.path.join(BUILD, "etcd")
ETCDCTL = os.path.join(BUILD, "etcdctl")
START_SECONDS = 60
STOP_SECONDS = 60
WAIT_SECONDS = 60
# Set by tools/run-tests for a build with sanitizers, whose memory use means nothing.
IS_SANITIZED = os.environ.get("ETCDC_SANITIZER", "") != ""
IS_STATIC = os.path.basename(BUILD.rstrip("/")) == "static"
IS_LONG = os.environ.get("ETCDC_LONG", "") not in ("", "0")
# Set by `make test-full`, which leaves out the tests marked @long_tier, and some repetitions of others.
IS_SHORT = os.environ.get("ETCDC_SHORT") == "1"
LONG_ONLY = "long test: make test-long runs it"
# tools/run-tests limits the official upstream etcd to one version, or in `make test` to "none". Unset: all versions.
_ONLY_UPSTREAM = os.environ.get("ETCDC_UPSTREAM", "")
# If false, a test leaves out its parts that need Go or an upstream server, and reports no skip: the next tier runs them.
USES_UPSTREAM = _ONLY_UPSTREAM != "none"
# For a test that works with either of the last two versions. `make test-full` runs it with 3.7, `make test-long` with 3.6.
RECENT = _ONLY_UPSTREAM or "3.6"

IS_TEST = sys.argv[0].endswith("_test.py")
# Members in tests start the I/O threads of a typical server. Benchmarks, which import this module too, keep the real count.
if IS_TEST:
    os.environ.setdefault("ETCDC_CPUS", "8")
    os.environ.setdefault("ETCDC_CGROUP_ROOT", "/nonexistent")  # The memory limit of the test machine bounds no member.

_scratch = tempfile.mkdtemp(prefix="etcdc-e2e-", dir=os.environ.get("TMPDIR", "/var/tmp"))
_servers = []
_abandoned = []  # directories of servers that nothing refers to any more
_tests = []
after_test = {}  # functions by their owners; each runs once when the current test ends, and can fail it
_quick_tier_names = set()
_long_tier_names = set()
_skipped_parts = set()
_status = None  # once finish() has been called

# A shell starts what it puts in the background with SIGINT ignored, and programs started here would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)


class Skip(Exception):
    """Raised by a test that needs a missing outside tool or privilege; never because our own code is broken or
    not built. The summary groups skips by this text, so it names the cause and not the test."""


class Unsupported(Skip):
    """The host denies a privilege or lacks a kernel feature: root, mounts, namespaces, loop devices or FUSE. Unlike a
    missing tool, which CI installs, this does not fail a strict run."""

    def __init__(self, why):
        super().__init__("unsupported on this host: " + " ".join(str(why).split()))


def skipped_part(what, why):
    """Reports that a test continues without one of its parts. The part counts as one skip for the whole program."""
    if what not in _skipped_parts:
        _skipped_parts.add(what)
        print(f"# skipped part: {what}: {why}", flush=True)


def built(path):
    """The path of a program that `make test` builds. Its absence is a failure, not a reason to skip."""
    if not os.access(path, os.X_OK):
        raise AssertionError(f"{path} is not built: run the test through `make e2e`")
    return path


_seeds_printed = set()
# 0: every test uses its constant seed.
_SEED = int(os.environ.get("ETCDC_SEED") or 0) or (random.SystemRandom().randrange(1, 1 << 31) if IS_LONG else 0)
random.seed(_SEED)


def pick_seed(default: int = 1) -> int:
    """The seed of a random test, printed once: $ETCDC_SEED, or else a new one with ETCDC_LONG=1, or else the default."""
    chosen = _SEED or default
    if chosen not in _seeds_printed:
        _seeds_printed.add(chosen)
        print(f"# ETCDC_SEED={chosen}", flush=True)
    return chosen


CRASH_SIGNALS = (signal.SIGABRT, signal.SIGSEGV, signal.SIGBUS, signal.SIGILL, signal.SIGFPE, signal.SIGTRAP, signal.SIGSYS)
STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGKILL)
# Arguments of the etcdctl commands that run until they are stopped: for them even status 0 is a failure.
SERVICE_COMMANDS = ({"backup", "run"}, {"make-mirror"}, {"ui"})
_OUR_DIRECTORIES = tuple(os.path.realpath(path) + "/" for path in (BUILD, os.path.join(ROOT, "build"), _scratch))
# The sandbox lets a server use the directory of these reports, so it holds only the sanitizers' files. Some servers run as other users.
_SANITIZER_DIRECTORY = tempfile.mkdtemp(dir=_scratch)
os.chmod(_SANITIZER_DIRECTORY, 0o1777)
_SANITIZER_LOG = os.path.join(_SANITIZER_DIRECTORY, "sanitizer")
_supervised = []
_thread_failures = []

# Reports go to files, which are found even if the program ran in a shell pipeline or its stderr was discarded.
# Some tests preload a library of their own, ahead of ASan's.
for _name, _options in (("ASAN", "abort_on_error=1:verify_asan_link_order=0"), ("TSAN", "halt_on_error=1:abort_on_error=1"),
                        ("UBSAN", "halt_on_error=1:abort_on_error=1:print_stacktrace=1")):
    os.environ[f"{_name}_OPTIONS"] = f"{os.environ.get(f'{_name}_OPTIONS', '')}:{_options}:log_path={_SANITIZER_LOG}"
# After a fatal error connections are still open. Their buffers are referenced from slabs, which LSan does not scan.
with open(os.path.join(_SANITIZER_DIRECTORY, "lsan.supp"), "w", encoding="ascii") as _suppressions:
    _suppressions.write("leak:h2_mem.c\n")
os.environ["LSAN_OPTIONS"] = f"suppressions={_suppressions.name}:print_suppressions=0"


class Process(subprocess.Popen):
    """Replaces subprocess.Popen, and so also serves subprocess.run(), to judge how our programs exit.

    A test asks for an exit in one of three ways: it sends a stop signal, it waits for the process and so
    receives the status, or it calls expect_exit(). An exit that poll() finds first was not asked for; this
    covers cleanup code such as `if process.poll() is None: process.kill()`. A crash always needs expect_exit()."""

    def __init__(self, args, *more, **options):
        words = [args] if isinstance(args, (str, bytes, os.PathLike)) else list(args)
        self.words = [os.fsdecode(word) for word in words]
        # Our program may follow a wrapper such as nsenter.
        found = shutil.which(self.words[0], path=(options.get("env") or os.environ).get("PATH"))
        programs = [word for word in (found or "", *self.words) if word.startswith("/") and os.path.isfile(word) and
                    os.access(word, os.X_OK) and os.path.realpath(word).startswith(_OUR_DIRECTORIES)]
        self.is_ours = bool(programs)
        self.is_service = (any(os.path.basename(program) == "etcd" for program in programs) or
                           any(command <= set(self.words) for command in SERVICE_COMMANDS))
        self.is_awaited = False
        self.allowed = set()  # exit statuses, as subprocess gives them
        self.output = getattr(options.get("stderr"), "name", None)
        super().__init__(args, *more, **options)
        if self.is_ours or options.get("shell") or {"sh", "bash"} & set(self.words):
            _supervised.append(self)

    def __exit__(self, *error):
        was_awaited = self.is_awaited
        super().__exit__(*error)
        if self.is_service:
            self.is_awaited = was_awaited  # the end of a `with` block waits, but discards the status
        if self in _supervised and self.returncode is not None and self.complaint() is None:
            _supervised.remove(self)  # or it would keep its input and output in memory until the test ends

    def expect_exit(self, *statuses):
        """Declares that the process may exit with one of these statuses; negative ones are signals."""
        self.allowed.update(statuses)

    def send_signal(self, sig):
        if sig in STOP_SIGNALS and self.poll() is None:
            self.expect_exit(0, -sig, 128 + sig, -signal.SIGPIPE)  # the test may close its output before it has exited
            if not self.is_service:
                self.expect_exit(1)  # an interrupted command reports "context canceled"
        super().send_signal(sig)

    def wait(self, timeout=None):
        is_first = self.returncode is None and not self.allowed
        status = super().wait(timeout)
        self.is_awaited |= is_first
        return status

    def complaint(self):
        """Why the exit of this process is a failure, or None."""
        status = self.returncode
        if status in self.allowed:
            return None
        if -status in CRASH_SIGNALS or status - 128 in CRASH_SIGNALS:  # a shell reports a signal as 128 + N
            what = f"crashed with {signal.Signals(-status if status < 0 else status - 128).name}"
        elif self.is_ours and not self.is_awaited and (status != 0 or self.is_service):
            what = f"exited with status {status}, which the test did not ask for"
        else:
            return None
        tail = ""
        if isinstance(self.output, str) and os.path.isfile(self.output):
            with open(self.output, encoding="utf-8", errors="replace") as output:
                tail = "\n" + output.read()[-3000:]
        return f"{' '.join(self.words)[:500]}\n  {what}{tail}"


def _on_thread_exception(failure):
    """Other exceptions are only printed: a thread's client may outlive the server that a test has stopped."""
    if issubclass(failure.exc_type, AssertionError):
        _thread_failures.append("".join(traceback.format_exception(failure.exc_value)))
    else:
        threading.__excepthook__(failure)


subprocess.Popen = Process
threading.excepthook = _on_thread_exception


def _unnoticed_failures():
    """Describes the unexpected exits, sanitizer reports and failed threads since the last call."""
    found = [_thread_failures.pop() for _ in range(len(_thread_failures))]
    for process in list(_supervised):
        if process.poll() is not None:
            _supervised.remove(process)
            found.append(process.complaint())
    for path in glob.glob(_SANITIZER_LOG + ".*"):
        with open(path, encoding="utf-8", errors="replace") as report:
            # The sandbox refuses the fork with which LSan tries ptrace. The search for leaks follows anyway.
            text = "".join(line for line in report if "WARNING: TestPTrace() failed to fork" not in line)
        found.append(text and "sanitizer report:\n" + text[:8000])
        os.unlink(path)
    return [text for text in found if text]


def wait_until(condition, what, seconds=WAIT_SECONDS):
    """Polls until condition() is true, and returns its value. `what` names it in a failure, and may be a function."""
    end = time.monotonic() + seconds
    while not (value := condition()):
        if time.monotonic() > end:
            raise AssertionError(f"not within {seconds} s: {what() if callable(what) else what}")
        time.sleep(0.02)
    return value


def scratch(name):
    """A new directory of that name's own."""
    return tempfile.mkdtemp(prefix=name + "-", dir=_scratch)


# Below what the system gives to outgoing connections, and above 10080, to which browsers refuse to connect.
PORTS = range(10100, 30000)
_next_port = [os.getpid() * 37 % len(PORTS)]
_ports = {}


def free_port():
    """A port that nobody listens on and that no other test is given, until release_port() or the end
    of this process: a server that is down for a moment finds it free when it comes back.

    What reserves it is a socket in the abstract namespace, bound to the port's name. It goes with the
    process, however that ends, and is seen by exactly those who share our ports: a network namespace
    has both."""
    for _ in range(2000):
        _next_port[0] += 1
        port = PORTS[_next_port[0] % len(PORTS)]
        mark = socket.socket(socket.AF_UNIX)
        try:
            mark.bind(f"\0etcdc-test-port-{port}")
            with socket.socket() as probe:
                probe.bind(("127.0.0.1", port))
        except OSError:
            mark.close()
            continue
        _ports[port] = mark
        return port
    raise RuntimeError("no free port")


def release_port(port):
    _ports.pop(port).close()


class Server:
    """One etcd, ours or another, with ports and a directory of its own."""

    def __init__(self, binary=None, data_dir=None, flags=(), env=None, name="default"):
        self.binary = binary or ETCD
        self.dir = scratch("server")
        self.data_dir = data_dir or os.path.join(self.dir, "data")
        self.port = free_port()
        self.peer_port = free_port()
        for port in (self.port, self.peer_port):
            weakref.finalize(self, release_port, port)
        weakref.finalize(self, _abandoned.append, self.dir)
        self.url = f"http://127.0.0.1:{self.port}"
        self.peer_url = f"http://127.0.0.1:{self.peer_port}"
        self.name = name
        self.flags = list(flags)
        self.env = env
        self.log = os.path.join(self.dir, "log")
        self.process = None

    def command(self):
        return [self.binary, "--name", self.name, "--data-dir", self.data_dir,
                "--listen-client-urls", self.url, "--advertise-client-urls", self.url,
                "--listen-peer-urls", self.peer_url, "--initial-advertise-peer-urls", self.peer_url,
                "--initial-cluster", f"{self.name}={self.peer_url}"] + self.flags

    def start(self, wait=True):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command(), stdout=log, stderr=log, cwd=self.dir,
                                            env=dict(os.environ, **(self.env or {})))
        _servers.append(self)
        if wait:
            self.wait_healthy()
            # A new member is healthy before it has logged the cluster version, which changes indexes, hashes and files.
            if type(self) is Server and "--initial-cluster" not in self.flags:
                wait_until(lambda: "not_decided" not in self.get("/version")[2], "a cluster version")
        return self

    def wait_healthy(self):
        end = time.monotonic() + START_SECONDS
        while time.monotonic() < end:
            if self.process.poll() is not None:
                self.process.is_awaited = True  # the exception reports it
                raise AssertionError(f"server ended with {self.process.returncode}:\n{self.logged()[-4000:]}")
            try:
                if json.loads(self.get("/health")[2])["health"] == "true":
                    return
            except (OSError, ValueError):
                pass
            time.sleep(0.02)
        raise AssertionError(f"server is not healthy after {START_SECONDS} s:\n{self.logged()[-4000:]}")

    def get(self, path, method="GET", headers=None, data=None):
        """(status, headers, body as text); HTTP errors are answers, not exceptions."""
        request = urllib.request.Request(self.url + path, method=method, headers=headers or {}, data=data)
        try:
            with urllib.request.urlopen(request, timeout=30) as answer:
                return answer.status, answer.headers, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.headers, error.read().decode()

    def metric(self, name):
        """The value of one series, named with its labels."""
        return next(float(line.split()[-1]) for line in self.get("/metrics")[2].splitlines() if line.startswith(name + " "))

    def pause(self):
        """Returns when all threads have stopped; after the signal alone, they may still serve a request."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def logged(self):
        with open(self.log, encoding="utf-8", errors="replace") as log:
            return log.read()

    def fatal_line(self):
        """It need not be the last: the event loop keeps logging while a disk thread ends the process."""
        lines = [line for line in self.logged().splitlines() if line.startswith('{"level":"fatal"')]
        assert lines, f"no fatal line in: {self.logged()[-2000:]}"
        return lines[0]

    def stop(self, signum=signal.SIGTERM):
        """Sends the signal and waits; returns the exit status as subprocess gives it."""
        if self.process is None:
            return None
        if self.process.poll() is None:
            self.process.send_signal(signum)
        try:
            status = self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            raise AssertionError(f"server did not stop within {STOP_SECONDS} s of signal {signum}")
        finally:
            if self in _servers:
                _servers.remove(self)
        return status

    def kill(self):
        return self.stop(signal.SIGKILL)

    def restart(self, signum=signal.SIGTERM):
        self.stop(signum)
        return self.start()


def started_servers():
    """The servers that were started and not yet stopped."""
    return list(_servers)


# A command that must succeed gets more than the default 5 s, and 2 s for a login. Later arguments override these.
_PATIENT = ("--command-timeout=50s", "--dial-timeout=50s")


def ctl(server, *args, binary=None, stdin=None, env=None, check=True):
    """Runs etcdctl on the server; returns (status, stdout, stderr)."""
    environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}
    environment.update({"ETCDCTL_API": "3"}, **(env or {}))
    patient = _PATIENT if check and env is None else ()  # a flag and its variable conflict
    own = getattr(server, "ctl_flags", ())  # see deployment.py
    done = subprocess.run([binary or ETCDCTL, "--endpoints", server.url.replace("http://", ""), *patient, *own, *args],
                          input=stdin, capture_output=True, text=True, timeout=60, env=environment, check=False)
    if check and done.returncode != 0:
        raise AssertionError(f"etcdctl {' '.join(args)}: status {done.returncode}\n{done.stdout}{done.stderr}")
    return done.returncode, done.stdout, done.stderr


@functools.cache
def upstream_program(name):
    """The first Go program of that name in PATH, or None. After `make install`, our own would come first."""
    for directory in os.get_exec_path():
        if path := shutil.which(name, path=directory):
            with open(path, "rb") as program:
                if b"\xff Go buildinf:" in program.read():
                    return path
    return None


def which(name):
    path = upstream_program(name) if name in ("etcd", "etcdctl") else shutil.which(name)
    if path is None:
        raise Skip(f"{name} is not installed")
    return path


def official(version, *options):
    """The folder with the programs of an official etcd: "3.5", "3.6", "3.7", or a release such as "3.7.0"."""
    if _ONLY_UPSTREAM not in ("", version):
        raise Skip(LONG_ONLY)
    done = subprocess.run([f"{ROOT}/tools/go-etcd", version, *options], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Skip(done.stderr.strip())
    return done.stdout.strip()


def in_this_tier(*versions):
    """Those of the upstream versions that this run uses, for a test that repeats itself with each of them."""
    chosen = [version for version in versions if _ONLY_UPSTREAM in ("", version)]
    if not chosen:
        raise Skip(LONG_ONLY)
    return chosen


def if_official(version, program="etcd"):
    """A list with the path of that upstream program, or an empty one: for a test that is useful without it."""
    if not USES_UPSTREAM:
        return []
    try:
        return [os.path.join(official(version), program)]
    except Skip as why:
        skipped_part(f"the same with upstream {version}", why)
        return []


def reference():
    """The server whose behavior we match. which("etcd") is whatever release the host has, and only serves as an old one."""
    return official("3.7") + "/etcd"


def binaries():
    """Each kind of server that can be had here: ours, Debian's etcd 3.4 and Go's etcd 3.7."""
    yield ETCD
    if USES_UPSTREAM:
        yield which("etcd")
    yield from if_official("3.7")


def equal(got, want, what=""):
    if got != want:
        raise AssertionError(f"{what}\n  got:  {got!r}\n  want: {want!r}")


def memory_within(used, limit, what):
    """Fails if more memory is used than the limit, in the same unit; except under a sanitizer, which keeps freed memory."""
    if used > limit and not IS_SANITIZED:
        raise AssertionError(f"{what}: {used:.0f}, above the limit of {limit}")


def contains(text, part, what=""):
    if part not in text:
        raise AssertionError(f"{what}\n  {part!r} is not in: {text[:2000]!r}")


def alarm_comes(server, text="alarm:NOSPACE", seconds=WAIT_SECONDS):
    """`etcdctl alarm list` shows it, soon: an alarm is raised through the log."""
    end = time.monotonic() + seconds
    while text not in (listed := ctl(server, "alarm", "list")[1]):
        if time.monotonic() > end:
            raise AssertionError(f"{text!r} is not in: {listed!r}")
        time.sleep(0.05)


def test(function):
    _tests.append(function)
    return function


def quick_tier(function: Callable[..., object]) -> Callable[..., object]:
    """Below @test: `make test` runs the test too, against build/asan. It may need only the package set `test` of
    tools/setup, and no privileges."""
    _quick_tier_names.add(function.__name__)
    return function


def long_tier(function: Callable[..., object]) -> Callable[..., object]:
    """Below @test, or a decorator that keeps the function's name: `make test-full` reports the test as skipped, and every
    other run includes it. No test without this mark may depend on it."""
    _long_tier_names.add(function.__name__)
    return function


def _comment(text):
    print("".join(f"# {line}\n" for line in text.splitlines()), end="", flush=True)


def _reclaim_servers():
    """Deletes the data of stopped servers that no later test can reach: each has preallocated over 100 MB."""
    gc.collect()
    while _abandoned:
        shutil.rmtree(os.path.join(_abandoned.pop(), "data"), ignore_errors=True)


def _clean():
    """Also judges the exits of test programs that print their own TAP, and exits after the last test."""
    late = _unnoticed_failures()
    for server in list(_servers):
        try:
            server.process.kill()
            server.process.wait(10)
        except (OSError, subprocess.TimeoutExpired):
            pass
    shutil.rmtree(_scratch, ignore_errors=True)
    if late:
        _comment("\n".join(late))
        print("not ok - nothing failed after the last test", flush=True)
        os._exit(1)  # an exit handler has no other way to set the status
    if _status is not None:
        # Finalizing the interpreter can crash it while a thread is inside grpcio, as that of an open stream is.
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(1 if hasattr(sys, "last_value") else _status)  # an uncaught exception sets last_value


atexit.register(_clean)


def finish(status: int) -> NoReturn:
    """Cleans up and exits, without finalizing the interpreter."""
    global _status
    _status = status
    sys.exit(status)


def run(mark=None):
    """Runs the tests in order of definition, prints TAP, and exits. Arguments select tests by parts of their names, and
    --tier=quick those of `make test`.

    run(quick_tier) and run(long_tier) give that mark to all tests. tools/run-tests finds both in the source."""
    def is_selected(function, argument):
        return function.__name__ in _quick_tier_names if argument == "--tier=quick" else argument in function.__name__
    for function in _tests if mark else ():
        mark(function)
    if unknown := [argument for argument in sys.argv[1:] if not any(is_selected(t, argument) for t in _tests)]:
        sys.exit(f"no test matches {unknown[0]}")
    tests = [t for t in _tests if any(is_selected(t, argument) for argument in sys.argv[1:] or [""])]
    print(f"1..{len(tests)}", flush=True)
    if IS_LONG:
        pick_seed()  # prints the seed of the module `random`
    failed = 0
    for number, function in enumerate(tests, 1):
        title = function.__name__.replace("_", " ")
        began = time.monotonic()
        errors, skip = [], None
        try:
            if IS_SHORT and function.__name__ in _long_tier_names:
                raise Skip(LONG_ONLY)
            function()
        except Skip as why:
            skip = " ".join(str(why).split())
        except Exception:  # pylint: disable=broad-except
            errors.append(traceback.format_exc())
        while after_test:
            try:
                after_test.popitem()[1]()
            except Exception:  # pylint: disable=broad-except
                errors.append(traceback.format_exc())
        errors += _unnoticed_failures()
        _reclaim_servers()
        if errors:
            failed += 1
            _comment("\n".join(errors))
            print(f"not ok {number} - {title}", flush=True)
        elif skip is not None:
            print(f"ok {number} - {title} # SKIP {skip}", flush=True)
        else:
            print(f"ok {number} - {title} # {time.monotonic() - began:.1f} s", flush=True)
    finish(1 if failed else 0)
