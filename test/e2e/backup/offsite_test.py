"""Runs the commands and scripts of docs/operations/off-site-backups.md, unchanged, against a local rclone remote."""
import datetime
import glob
import gzip
import os
import shutil
import subprocess

from harness import BUILD, ROOT, Skip, contains, equal, run, scratch, test
from alone import be_alone, need_to_be_alone
from docs_session import Shell, sessions

with open(os.path.join(ROOT, "docs/operations/off-site-backups.md"), encoding="utf-8") as page:
    SESSION = [(command, lines) for _, command, lines in sessions(page.read())]
FIRST, SECOND = "20200101000000-ffffff", "20200301000000-000001"


def new_shell():
    for program in ("age", "rclone"):
        if not shutil.which(program):
            raise Skip(f"{program} is not installed")
    shell = Shell(scratch("offsite"))
    os.makedirs(shell.folder + "/remote/etcd")
    shell.type(f"export PATH='{BUILD}':$PATH", [])
    return shell


def with_scripts():
    """Returns a directory with the page's key, remote and scripts. No server is needed."""
    shell = new_shell()
    for command, lines in SESSION:
        if command.startswith(("age-keygen", "export RCLONE_CONFIG", "cat >", "chmod")):
            shell.type(command, lines)
    return shell.folder


def script(folder, *words, path=os.environ["PATH"]):
    environment = {**os.environ, "RCLONE_CONFIG": folder + "/rclone.conf", "PATH": path}
    return subprocess.run(words, cwd=folder, env=environment, capture_output=True, text=True, check=False)


def remote(folder):
    return sorted(os.listdir(folder + "/remote/etcd"))


def content(path):
    with open(path, "rb") as file:
        return file.read()


def write(path, text):
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)


@test
def the_recipe_restores_and_the_remote_has_no_plaintext():
    need_to_be_alone()
    shell = new_shell()
    try:
        shell.serve("etcd")
        for command, lines in SESSION:
            shell.type(command, lines)
    finally:
        shell.stop()
    # The decrypted files show that this search would find the secrets.
    fetched = shell.folder + "/fetched"
    assert any(b"correct-horse" in gzip.decompress(content(path)) for path in glob.glob(fetched + "/*.db.gz"))
    assert any(b"battery-staple" in gzip.decompress(content(path)) for path in glob.glob(fetched + "/*.gz"))
    equal(remote(shell.folder), sorted(name + ".age" for name in os.listdir(fetched)))
    for name in remote(shell.folder):
        data = content(f"{shell.folder}/remote/etcd/{name}")
        assert data.startswith(b"age-encryption.org/v1\n"), name
        for plaintext in (b"correct-horse", b"battery-staple", content(f"{fetched}/{name[:-4]}")[:32]):
            assert plaintext not in data, name


@test
def a_failed_stage_fails_the_upload_and_leaves_no_final_name():
    folder = with_scripts()
    upload = ("./etcd-upload", "recipients.txt", "offsite:etcd", "file.db")
    write(folder + "/file.db", "data")
    os.mkdir(folder + "/broken")
    write(folder + "/broken/age", "#!/bin/sh\necho truncated; exit 1\n")
    os.chmod(folder + "/broken/age", 0o755)
    assert script(folder, *upload, path=f"{folder}/broken:{os.environ['PATH']}").returncode != 0
    equal(remote(folder), ["file.db.age.part"])
    assert script(folder, "./etcd-upload", "recipients.txt", "undefined:etcd", "file.db").returncode != 0
    equal(script(folder, *upload).returncode, 0)
    equal(remote(folder), ["file.db.age"])

    write(folder + "/remote/etcd/corrupt.db.age", "garbage")
    done = script(folder, "./etcd-fetch", "identity.txt", "offsite:etcd", "fetched")
    equal(done.returncode, 1)
    contains(done.stderr, "cannot decrypt fetched/corrupt.db.age")
    equal(content(folder + "/fetched/file.db"), b"data")
    assert not os.path.exists(folder + "/fetched/corrupt.db")


def file_name(days_ago, timeline, last, first=None):
    time = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(days=days_ago)
    middle = f"{last:012}_{time:%Y-%m-%dT%H%M%SZ}" + (f"_{timeline}" if timeline else "")
    ending = ".db.gz.age" if days_ago % 2 else ".db.age"
    return middle + ending if first is None else f"{first:012}-{middle}.changes.gz.age"


@test
def retention_keeps_a_snapshot_and_all_that_follows_it():
    folder = with_scripts()
    files = [file_name(42, "", 800), file_name(41, "", 900, 801), file_name(40, "", 900), file_name(39, "", 950, 901),
             file_name(30, FIRST, 100), file_name(29, FIRST, 200, 101),
             file_name(20, FIRST, 250), file_name(19, FIRST, 300, 201),  # this change file spans the snapshot
             file_name(10, SECOND, 5), file_name(400, SECOND, 9, 6),  # the clock was behind
             file_name(9, SECOND, 20) + ".part"]
    last_states = files[2:4] + files[6:8]  # of the two ended timelines
    for name in files + ["notes.txt"]:
        write(f"{folder}/remote/etcd/{name}", "x")

    def prune(days, count, first_kept, status=0):
        done = script(folder, "./etcd-prune", "offsite:etcd", days, count)
        equal(done.returncode, status, done.stderr)
        equal(remote(folder), sorted({*files[first_kept:], *last_states, "notes.txt"}))

    prune("7", "0", 0, status=2)
    prune("", "1", 0, status=2)
    prune("7", "168", 0)
    prune("25", "1", 4)  # the state of 25 days ago needs the snapshot of 30 days ago
    prune("7", "3", 4)
    prune("7", "2", 6)
    prune("7", "1", 8)  # the service has been down for longer than the retention


if __name__ == "__main__":
    be_alone([])
    run()
