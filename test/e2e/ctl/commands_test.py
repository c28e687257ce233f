"""Every command and flag of the official programs of 3.7 is here too, with its default; every command has an example."""
import os
import re
import shlex
import subprocess

from harness import BUILD, contains, equal, official, run, test

# What differs on purpose: other defaults, and what Go's memory map needs.
OTHER_DEFAULTS = {"etcdutl snapshot restore --initial-memory-map-size", "etcdutl snapshot restore --bump-revision"}


def helped(binary, *words):
    done = subprocess.run([binary, *words], capture_output=True, text=True, timeout=10, check=True)
    return done.stdout


def flags(text):
    """{name: default} of the lines of one help; the default is "" where it says none."""
    found = {}
    for line in text.splitlines():
        match = re.match(r" +(?:-(\w), )?--([\w-]+)( \w+)?", line)
        if match and match[2] != "help":
            default = re.search(r"\(default (.*)\)$", line)
            found[match[2]] = (match[1], match[3], default[1] if default else "")
    return found


def tree(binary, *path):
    """{command: its flags} from this one down, as the help lists them."""
    text = helped(binary, *path, "--help")
    found = {" ".join([os.path.basename(binary), *path]): flags(text)}
    lists = [part for part in text.split("\n\n") if re.match(r"Available Commands:\n|[\w-]+( \w+)? commands\n", part)]
    for name in re.findall(r"^  ([\w-]+)", "\n".join(lists), re.M):
        if name != "help":
            found.update(tree(binary, *path, name))
    return found


def missing(program):
    ours = tree(os.path.join(BUILD, program))
    lacking = []
    for command, wanted in tree(os.path.join(official("3.7"), program)).items():
        if command not in ours:
            lacking.append(command)
            continue
        for flag, what in wanted.items():
            name = f"{command} --{flag}"
            if ours[command].get(flag) != what and name not in OTHER_DEFAULTS:
                lacking.append(f"{name}: {ours[command].get(flag)} instead of {what}")
    return lacking


@test
def nothing_of_etcdctl_is_missing():
    equal(missing("etcdctl"), [])
    theirs = flags(helped(os.path.join(official("3.7"), "etcdctl"), "options"))
    equal(flags(helped(os.path.join(BUILD, "etcdctl"), "options")), theirs)


@test
def nothing_of_etcdutl_is_missing():
    equal(missing("etcdutl"), [])


def commands(binary, *path):
    """The words of each command that does something, from this one down."""
    text = helped(binary, *path, "--help")
    if f"{' '.join([os.path.basename(binary), *path])} [command]\n" not in text:
        yield path
        return
    lists = [part for part in text.split("\n\n") if re.match(r"Available Commands:\n|[\w-]+( \w+)? commands\n", part)]
    for name in re.findall(r"^  ([\w-]+)", "\n".join(lists), re.M):
        yield from commands(binary, *path, name)


@test
def every_command_has_examples_that_can_be_typed():
    for program in ("etcdctl", "etcdutl", "benchmark"):
        binary = os.path.join(BUILD, program)
        for path in commands(binary):
            found = re.search(r"\nExamples:\n((?:  .*\n)+)", helped(binary, *path, "--help"))
            equal(bool(found), True, f"{program} {path} has no example")
            for line in found[1].splitlines():
                # The program's own words, without the shell's around them.
                words = shlex.split(re.search(program + r"( [^|<)]*)?", line)[0])[1:]
                end = words.index("--") if "--" in words else len(words)
                contains(helped(binary, *words[:end], "--help"), f"Usage:\n  {program} ", line)


@test
def nothing_is_listed_that_is_missing():
    for program in ("etcdctl", "etcdutl", "benchmark"):
        binary = os.path.join(BUILD, program)
        for path in commands(binary):
            equal(re.findall(r".*not built.*", helped(binary, *path, "--help")), [])


@test
def no_setting_of_the_server_is_missing():
    def settings(binary):
        """Flags by name, feature gates with stage and default."""
        return set(re.findall(r"^  --([\w-]+)|^ +(\w+=true\|false .*)", helped(binary, "--help"), re.M))

    equal(settings(os.path.join(official("3.7"), "etcd")) - settings(os.path.join(BUILD, "etcd")), set())


@test
def commands_are_in_the_official_groups():
    def groups(binary):
        lines = helped(binary).split("\n\n")
        return [(part.splitlines()[0], re.findall(r"^  ([\w-]+)", part, re.M)) for part in lines if " commands\n" in part]

    equal(groups(os.path.join(BUILD, "etcdctl")), groups(os.path.join(official("3.7"), "etcdctl")))


run()
