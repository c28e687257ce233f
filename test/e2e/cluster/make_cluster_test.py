"""`make cluster`: three members out of the Procfile, on ports of this test."""
import os
import re
import signal
import subprocess
import time

from harness import BUILD, ROOT, STOP_SECONDS, Server, contains, ctl, equal, run, scratch, test
from cluster import status

PORTS = ["2379", "22379", "32379", "12380", "22380", "32380"]


def start():
    """tools/cluster over a copy of the Procfile with free ports; the servers are only their addresses."""
    folder = scratch("procfile")
    members = [Server(name=f"infra{i + 1}") for i in range(3)]
    free = [member.port for member in members] + [member.peer_port for member in members]
    with open(f"{ROOT}/Procfile", encoding="utf-8") as file:
        text = file.read().replace("build/release", BUILD)
    for old, new in zip(PORTS, free):
        text = re.sub(rf":{old}\b", f":{new}", text)
    with open(f"{folder}/Procfile", "w", encoding="utf-8") as file:
        file.write(text)
    log = os.path.join(folder, "log")
    with open(log, "w", encoding="utf-8") as out:
        process = subprocess.Popen([f"{ROOT}/tools/cluster"], cwd=folder, stdout=out, text=True)
    for member in members:
        member.process = process
        member.log = log
        member.wait_healthy()
    return process, log, members


def logged(log, pattern, seconds=60):
    """The first group of `pattern`, once it is in the log."""
    end = time.monotonic() + seconds
    while True:
        with open(log, encoding="utf-8") as file:
            text = file.read()
        found = re.search(pattern, text, re.MULTILINE)
        if found:
            return found.group(1)
        if time.monotonic() > end:
            raise AssertionError(f"{pattern} is not in:\n{text[-3000:]}")
        time.sleep(0.05)


@test
def three_members_in_one_terminal_survive_the_leaders_death_and_stop_together():
    process, log, members = start()
    try:
        endpoints = ",".join(member.url.removeprefix("http://") for member in members)
        ctl(members[0], "put", "greeting", "hello")
        equal(ctl(members[2], "get", "greeting")[1], "greeting\nhello\n")
        table = ctl(members[0], "--endpoints", endpoints, "endpoint", "status", "--cluster", "-w", "table")[1]
        equal(table.count(" true "), 1, table)
        for member in members:
            contains(table, str(member.port))
            logged(log, rf'^(etcd\d) \| .*"serving client traffic insecurely.*:{member.port}"')
        leader = next(m for m in members if status(m)["leader"] == status(m)["id"])
        name = leader.name.replace("infra", "etcd")
        pid = subprocess.run(["pgrep", "-P", str(process.pid), "-f", "--", f"--name {leader.name} "],
                             capture_output=True, text=True, check=True).stdout
        os.kill(int(pid), signal.SIGKILL)
        logged(log, f"^{name} .(.)ended by SIGKILL; make cluster M={name} starts it again")
        rest = ",".join(m.url.removeprefix("http://") for m in members if m is not leader)
        equal(ctl(members[0], "--endpoints", rest, "get", "greeting")[1], "greeting\nhello\n")
    finally:
        process.send_signal(signal.SIGINT)
        equal(process.wait(STOP_SECONDS), 0)
    equal(len(re.findall("ended by SIGTERM$", open(log, encoding="utf-8").read(), re.MULTILINE)), 2)


run()
