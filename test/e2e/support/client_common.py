"""What the tests of the client share: both servers in turn, and an etcdctl that goes on while the test
does something else."""
import concurrent.futures
import os
import signal
import subprocess

from harness import BUILD, ETCDCTL, IS_SANITIZED, IS_STATIC, ROOT, Server, built, scratch, wait_until, which
from harness import ctl as harness_ctl

WAIT_SECONDS = 60


def ctl(*args, **more):
    """As the harness has it, without log lines."""
    status, out, err = harness_ctl(*args, **more)
    return status, out, without_log(err)


def without_log(text):
    return "".join(line for line in text.splitlines(True) if not line.startswith('{"level"'))


def servers(flags=()):
    """Go's etcd, and ours."""
    for binary in (which("etcd"), None):
        server = Server(binary=binary, flags=flags).start()
        yield server


def beside(function):
    """Calls it with Go's etcd and with ours, side by side: they mostly wait."""
    def one(binary):
        server = Server(binary=binary).start()
        function(server)
        server.stop()

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(one, (which("etcd"), None)))


class Running:
    """An etcdctl that goes on until it is stopped; its outputs gather in files."""

    def __init__(self, server, *args, binary=None, env=None, pipe=False):
        self.dir = scratch("running")
        environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCDCTL_")}
        environment.update({"ETCDCTL_API": "3"}, **(env or {}))
        with open(os.path.join(self.dir, "out"), "wb") as out, open(os.path.join(self.dir, "err"), "wb") as err:
            self.process = subprocess.Popen(
                [binary or ETCDCTL, "--endpoints", server.url.replace("http://", "")] + list(args),
                stdout=out, stderr=err, stdin=subprocess.PIPE if pipe else subprocess.DEVNULL, env=environment)

    def read(self, name="out"):
        with open(os.path.join(self.dir, name), "rb") as file:
            return file.read().decode(errors="replace")

    def errors(self):
        return without_log(self.read("err"))

    def type(self, text):
        self.process.stdin.write(text.encode())
        self.process.stdin.flush()

    def until(self, text, name="out"):
        wait_until(lambda: text in self.read(name), lambda: f"{text!r} does not come; {name}: {self.read(name)!r} err: {self.read('err')!r}")
        return self

    def wait(self):
        return self.process.wait(WAIT_SECONDS)

    def stop(self, signum=signal.SIGTERM):
        if self.process.poll() is None:
            self.process.send_signal(signum)
        return self.process.wait(WAIT_SECONDS)


def both(server, *args, **more):
    return [Running(server, *args, binary=binary, **more) for binary in (ETCDCTL, which("etcdctl"))]


def installed():
    """Installs the build somewhere: the folder, the environment of programs that use the library, and a function
    that asks pkg-config. That finds no other .pc file, as on a machine without the -dev packages of what the
    library is made of."""
    for tool in ("meson", "pkg-config", "cc"):
        which(tool)
    where = scratch("installed")
    build = os.path.join(ROOT, "build/release") if IS_SANITIZED or IS_STATIC else BUILD  # Those have no ordinary library.
    subprocess.run(["meson", "install", "-C", build, "--no-rebuild", "--quiet", "--destdir", where], check=True,
                   capture_output=True)
    (config,) = [folder for folder, _, names in os.walk(where) if "etcdclient.pc" in names]
    env = dict(os.environ, PKG_CONFIG_LIBDIR=config, PKG_CONFIG_SYSROOT_DIR=where,
               LD_LIBRARY_PATH=os.path.dirname(config))
    env.pop("PKG_CONFIG_PATH", None)

    def flags(*args):
        words = subprocess.run(["pkg-config", *args, "etcdclient"], env=env, check=True, capture_output=True, text=True)
        return words.stdout.split()

    return where, env, flags


def sanitized(program):
    """The path of one of test/etcdclient_*.c."""
    return built(os.path.join(os.environ.get("ETCDC_SANITIZED", os.path.join(ROOT, "build/asan")), "test", program))


def await_no_lease(server):
    wait_until(lambda: ctl(server, "lease", "list")[1] == "found 0 leases\n", "a lease is left behind")


def hang(server):
    server.pause()


def go_on(server):
    server.process.send_signal(signal.SIGCONT)


def check(server, name, url=None, more=None):
    """Runs one promise of test/etcdclient_outage.c. `more`: what can be asked for beside the usual, as functions."""
    actions = {
        "pause": lambda: hang(server),
        "resume": lambda: go_on(server),
        "kill": server.kill,
        "start": server.start,
        "no lease": lambda: await_no_lease(server),
        **(more or {}),
    }
    with subprocess.Popen([sanitized("etcdclient_outage"), url or server.url, name], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True) as running:
        lines = []
        for line in running.stdout:
            lines.append(line)
            if line.startswith("> "):
                actions[line[2:].strip()]()
                running.stdin.write("done\n")
                running.stdin.flush()
    if running.returncode != 0 or f"ok - {name}\n" not in lines:
        raise AssertionError(f"{server.binary}: status {running.returncode}\n{''.join(lines)}")
    print("".join(line for line in lines if line[0] == "#"), end="", flush=True)
