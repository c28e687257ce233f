#!/usr/bin/python3
"""record.py RELEASE PROGRAMS writes RELEASE.tar.xz with the etcd and etcdctl in the directory PROGRAMS. See README.md."""
import atexit
import json
import os
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "e2e"))
from harness import ctl, scratch
from old_data import ARCHIVES, LEASE, LOGIN, contents, members_in, start

release, programs = sys.argv[1], os.path.abspath(sys.argv[2])
number = tuple(map(int, release.split(".")))
directory = Path(scratch("record"))
os.chdir(directory)
m1, m2, m3 = members = members_in(directory, f"{programs}/etcd")
for member in members:
    member.data_dir = member.name  # The programs see only relative paths.
    member.flags += ["--snapshot-count=20", "--backend-batch-interval=1h", f"--audit-log={member.name}.audit"]


def etcdctl(*args: str, stdin: str | None = None, check: bool = True) -> str:
    return str(ctl(m1, LOGIN, *args, binary=f"{programs}/etcdctl", stdin=stdin, check=check)[1])


def run(*commands: str) -> None:
    for command in commands:
        etcdctl(*command.split())


start(members)
m1.get("/v3/lease/grant", "POST", data=json.dumps({"ID": LEASE, "TTL": 9_000_000_000}).encode())
run("user add root:secret", "user add app:other", "role add app", "user grant-role app app",
    "role grant-permission app readwrite app/ --prefix", "role grant-permission app read a b", "auth enable",
    "put app/a compacted", "put app/gone 1", "del app/gone", "put app/a 1", "compaction 5 --physical")
if number >= (0, 2):
    run("limit set user app --requests-per-second=100", "quota set full/ --max-keys=1")
backup = subprocess.Popen([f"{programs}/etcdctl", f"--endpoints={m1.url}", LOGIN, "backup", "run", "--to=backup",
                           *(["--compress"] if number >= (0, 4) else [])])
atexit.register(backup.kill)
for step in range(2, 5):
    time.sleep(1.5)  # The revisions get different times, and the backup gets several files.
    run(f"put app/a {step}", f"put app/leased{step} x --lease={LEASE:x}", "put app/deleted x", "del app/deleted")
if number >= (0, 6):
    run("role add late")  # The following change files name the snapshot that this causes.
    time.sleep(3)
    etcdctl("put", "app/alone", stdin="its own leaf\n" * 12_000)
    Path("access.json").write_text(etcdctl("export", "--access"), encoding="utf-8")
run("put full/a 1")
etcdctl("put", "app/large", stdin="several pages\n" * 1000)
etcdctl("txn", stdin='\nput app/binary "\\x01\\xff"\nput app/empty ""\ndel app/leased2\n\n\n')
time.sleep(3)
backup.terminate()
backup.wait()
run("snapshot save snapshot.db")
Path("export.json").write_text(etcdctl("export", "app/"), encoding="utf-8")
Path("export.yaml").write_text(etcdctl("export", "app/", "--yaml"), encoding="utf-8")
expected = {"saved": contents(m1),
            "history": [json.loads(line) for line in etcdctl("history", "app/a", "-w", "json").splitlines()]}

for member in members:
    member.stop()
    member.flags.remove("--snapshot-count=20")  # A snapshot would commit the last writes to the database.
start([m1, m2])
run("role grant-permission app read app/ --prefix")
time.sleep(1)
run("put app/last 1", "del app/empty")
etcdctl("role", "delete", os.fsdecode(b"ren\xe9"), check=False)  # Releases up to 0.3 write this name into the WAL.
expected["killed"] = contents(m1)
m1.kill()
m2.kill()
Path("expected.json").write_text(json.dumps(expected, indent=1), encoding="utf-8")

# The archive stores preallocated space as holes, so the files keep their exact contents.
subprocess.run(["sh", "-ec", """find . -type s -delete; find . -type f -size +1 -exec fallocate --dig-holes {} ';'
    tar --sparse --sort=name --owner=0 --group=0 --numeric-owner -cJf "$0" *""", ARCHIVES / f"{release}.tar.xz"], check=True)
