"""The programs and the library of `make release` have the protections of the OpenSSF's compiler hardening guide."""
import glob
import json
import os
import platform
import re
import subprocess

from harness import ROOT, built, contains, equal, run, test, which

RELEASE = os.path.join(ROOT, "build/release")


def release_files():
    libraries = [path for path in glob.glob(f"{RELEASE}/**/libetcdclient.so.*", recursive=True) if os.path.isfile(path)]
    assert libraries
    return [built(f"{RELEASE}/{name}") for name in ("etcd", "etcdctl", "etcdutl")] + libraries[:1]


def output_of(program, *arguments):
    return subprocess.run([which(program), *arguments], capture_output=True, text=True, check=True, env={"LC_ALL": "C"}).stdout


@test
def no_memory_is_writable_and_executable_or_at_a_fixed_address():
    for path in release_files():
        text = output_of("readelf", "--wide", "--file-header", "--program-headers", "--dynamic", path)
        assert re.search(r"Type:\s+DYN", text), path
        assert re.search(r"GNU_STACK.* RW ", text), path
        for wanted in ("GNU_RELRO", "BIND_NOW"):
            contains(text, wanted, path)
        equal(re.findall(r" RWE |TEXTREL", text), [], path)


@test
def stacks_copies_and_indirect_branches_are_checked():
    landing_pad = {"x86_64": "endbr64", "aarch64": "paciasp"}.get(platform.machine())
    for path in release_files():
        symbols = output_of("readelf", "--wide", "--dyn-syms", path)
        for wanted in ("__stack_chk_fail", "__memcpy_chk"):
            contains(symbols, wanted, path)
        if landing_pad:  # The startup code of the C library has a few of its own.
            assert output_of("objdump", "--disassemble", "--no-show-raw-insn", path).count(landing_pad) > 100, path


@test
def every_file_is_compiled_with_the_options_that_leave_no_mark():
    with open(f"{RELEASE}/compile_commands.json", encoding="utf-8") as file:
        commands = [entry for entry in json.load(file) if entry["file"].endswith(".c")]
    assert len(commands) > 100
    for entry in commands:
        for option in ("-D_FORTIFY_SOURCE=3", "-ftrivial-auto-var-init=zero", "-fstack-clash-protection", "-fno-strict-overflow"):
            contains(entry["command"], option, entry["file"])


run()
