"""The core tests pass with the newest OpenSSL 3, nghttp2 and libuv of conda-forge in place of Debian's."""
import os
import subprocess
import sys

from harness import LONG_ONLY, ROOT, Server, Skip, contains, equal, run, scratch, test, which
from datadir import long_form

LIBRARIES = ("libssl.so.3", "libcrypto.so.3", "libnghttp2.so.14", "libuv.so.1")
PROGRAMS = ("server", "book", "cluster", "kill", "watch", "lease", "auth", "tls", "https", "hostile_grpc", "io_threads", "sandbox")


@test
def the_core_tests_pass():
    if not long_form():
        raise Skip(LONG_ONLY)
    root, libraries = os.path.join(scratch("conda"), "env"), scratch("libraries")
    subprocess.run([which("micromamba"), "create", "-q", "-y", "-p", root, "--override-channels", "-c", "conda-forge",
                    "openssl=3", "libnghttp2", "libuv"], check=True, stdout=subprocess.DEVNULL)
    print("#", *sorted(name for name in os.listdir(f"{root}/conda-meta") if name.startswith(("openssl", "libnghttp2", "libuv"))))
    for name in LIBRARIES:
        os.symlink(f"{root}/lib/{name}", f"{libraries}/{name}")
    os.symlink(f"{root}/bin/openssl", f"{libraries}/openssl")  # Debian's program fails with these libraries.
    env = {"LD_LIBRARY_PATH": libraries, "PATH": f"{libraries}:{os.environ['PATH']}"}
    server = Server(env=env).start()
    with open(f"/proc/{server.process.pid}/maps", encoding="utf-8") as maps:
        loaded = maps.read()
    server.stop()
    for name in LIBRARIES:
        contains(loaded, os.path.realpath(f"{libraries}/{name}"))
    assert "io_uring" not in loaded, "libuv has a ring, whose operations bypass seccomp"
    done = subprocess.run([sys.executable, f"{ROOT}/tools/run-tests", "e2e", *PROGRAMS], env=dict(os.environ, ETCDC_LONG="0", **env),
                          capture_output=True, text=True, check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)
    print("#", done.stdout.splitlines()[-1])


run()
