"""examples/library: each compiles outside of the checkout with what pkg-config says of the installed library, and
does what it says, on Go's etcd and on ours."""
import glob
import os
import re
import select
import shutil
import subprocess
import time

from harness import ROOT, Server, Skip, ctl, equal, run, scratch, test, which
from client_common import installed, servers

STRICT = ["-Wall", "-Wextra", "-Wpedantic", "-Wshadow", "-Wconversion", "-Werror"]
_once = []


def compiled(name, package="", source=None):
    """The program and its environment; `package` is what it needs beside ours. `source`: its text, else it is an
    example."""
    if not _once:
        _once.append(installed())
    _, env, flags = _once[0]
    folder = scratch("outside")
    words = flags("--cflags", "--libs")
    if package:
        found = subprocess.run(["pkg-config", "--cflags", "--libs", package], capture_output=True, text=True, check=False)
        if found.returncode != 0:
            raise Skip(f"{package} is not installed")
        words += [word.replace("-I", "-isystem", 1) if word.startswith("-I") else word for word in found.stdout.split()]
    if source is None:
        for needed in (name, "connect.h", "session.h"):
            shutil.copy(os.path.join(ROOT, "examples/library", needed), folder)
    else:
        with open(os.path.join(folder, name), "w", encoding="ascii") as out:
            out.write(source)
    compiler = ["c++", "-std=c++17", "-Wold-style-cast"] if name.endswith(".cpp") else ["cc", "-std=gnu11"]
    program = os.path.join(folder, "program")
    subprocess.run([*compiler, *STRICT, name, *words, "-pthread", "-o", program], cwd=folder, check=True)
    return program, env


def output(program, server, *args):
    path, env = program
    done = subprocess.run([path, server.url[7:], *args], env=env, capture_output=True, text=True, timeout=60, check=False)
    if done.returncode != 0:
        raise AssertionError(f"status {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


def start(program, server, *args):
    path, env = program
    return subprocess.Popen([path, server.url[7:], *args], env=env, stdout=subprocess.PIPE, text=True)


def of_the_manual(page, server):
    """The program that a man page begins with."""
    with open(os.path.join(ROOT, "docs/reference/man", page), encoding="ascii") as file:
        text = file.read().split(".Bd -literal -offset indent\n")[1].split(".Ed\n")[0]
    return compiled("first.c", source=text.replace("\\e", "\\").replace("127.0.0.1:2379", server.url[7:]))


@test
def the_first_programs_of_the_manual():
    server = Server().start()
    ctl(server, "put", "user/ann", "1")
    for page, said in (("etcdclient.3", "hello\n"), ("etcdclient_async.3", "1 keys\n"), ("etcdclient_lock.3", "locked\n")):
        equal(output(of_the_manual(page, server), server), said, page)


@test
def the_headers_are_strict_c11_and_cpp17():
    _, _, flags = installed()
    for compiler, language, standard, header in (("cc", "c", "c11", "etcdclient.h"), ("c++", "c++", "c++17", "etcdclient.h"),
                                                 ("c++", "c++", "c++17", "etcdclient.hpp")):
        for program in {which(compiler), which(f"/usr/bin/{compiler}")}:
            subprocess.run([program, f"-std={standard}", *STRICT, *flags("--cflags"), "-fsyntax-only", "-x", language, "-"],
                           input=f"#include <{header}>\n#include <etcdclient_version.h>\n", text=True, check=True)


@test
def the_distributions_own_gcc_links_the_static_library():
    """Debian's GCC is older than the compiler of the library. Without its LTO plugin, the linker accepts only machine code."""
    _, _, flags = installed()
    libraries = ["-l:libetcdclient.a" if word == "-letcdclient" else word for word in flags("--libs", "--static")]
    program = os.path.join(scratch("static"), "queue")
    subprocess.run([which("/usr/bin/gcc"), "-std=gnu11", "-fno-lto", "-fno-use-linker-plugin", f"{ROOT}/examples/library/queue.c",
                    *flags("--cflags"), *libraries, "-o", program], check=True)
    server = Server().start()
    output((program, {}), server, "add", "first")
    equal(output((program, {}), server, "take"), "first\n")


LEFT_OPEN = r"""
#include <etcdclient.h>

int main(int argc, char **argv)
{
    const char *endpoints[] = {argv[1]};
    struct etcd_options options = {.endpoints = endpoints, .endpoint_count = 1};
    struct etcd_watch_options key = {.key = etcd_str("a")};
    struct etcd_client *client = NULL;
    struct etcd_session *session = NULL;
    if (etcd_open(&options, &client, NULL) != ETCD_OK) {
        return 1;
    }
    if (argc > 2) {
        etcd_session_open(client, 2, NULL, NULL, &session, NULL);
    } else {
        etcd_watch_open(client, &key, NULL, NULL);
    }
    etcd_close(&client);
    return 0;
}
"""


@test
def closing_the_client_first_does_not_end_the_program():
    program, env = compiled("open.c", source=LEFT_OPEN)
    server = Server().start()
    for args in (["session"], []):
        subprocess.run([program, server.url[7:], *args], env=env, check=True)


@test
def man_finds_each_function_by_its_name():
    """It looks into the section NAME alone."""
    for path in sorted(glob.glob(os.path.join(ROOT, "docs/reference/man/etcdclient*.3"))):
        with open(path, encoding="ascii") as file:
            name, synopsis = file.read().split(".Sh DESCRIPTION\n")[0].split(".Sh SYNOPSIS\n")
        equal(re.findall(r"^\.Nm (\w+)", name, re.M)[1:], re.findall(r"^\.Fn (\w+)", synopsis, re.M), path)


@test
def the_watch_of_the_manual():
    server = Server().start()
    with start(of_the_manual("etcdclient_watch.3", server), server) as watching:
        while ctl(server, "put", "user/ann", "1") and not select.select([watching.stdout], [], [], 0.1)[0]:
            pass
        equal(watching.stdout.readline(), "put user/ann\n")
        ctl(server, "del", "user/ann")
        while (line := watching.stdout.readline()) == "put user/ann\n":
            pass
        equal(line, "delete user/ann\n")
        watching.kill()


def in_a_loop(name, package=""):
    program = compiled(f"{name}.c", package)
    for server in servers():
        equal(output(program, server), "".join(f"{i}: loop/{name} changed\n" for i in (1, 2, 3)))


@test
def callbacks_in_epoll():
    in_a_loop("epoll")


@test
def callbacks_in_libuv():
    in_a_loop("libuv", "libuv")


@test
def callbacks_in_libevent():
    in_a_loop("libevent", "libevent")


@test
def callbacks_in_glib():
    in_a_loop("glib", "glib-2.0")


@test
def the_programs_of_the_guide_compile():
    """programming_test.py runs them."""
    for name in ("connect", "cas", "watch", "register", "lock", "election"):
        compiled(f"{name}.c")


@test
def each_job_is_taken_once_the_oldest_first():
    program = compiled("queue.c")
    for server in servers():
        output(program, server, "add", "first")
        time.sleep(0.01)
        output(program, server, "add", "second")
        equal([output(program, server, "take") for _ in range(3)], ["first\n", "second\n", "(empty)\n"])


@test
def thousands_of_requests_are_under_way():
    program = compiled("async.c")
    for server in servers():
        equal(output(program, server, "3000"), "3000 puts, 0 failures\n")


@test
def from_cpp():
    program = compiled("cpp.cpp")
    for server in servers():
        equal(output(program, server), "fruit/apple = 3\nfruit/pear = 5\napples: 4\neaten while we had the lock\n"
                                       "refused: etcdserver: key is not provided\n")


if __name__ == "__main__":
    run()
