"""Retention periods and backup locations mean what the operator intended, or are refused."""
import contextlib
import json
import os
import subprocess

from harness import BUILD, Server, contains, ctl, equal, run, scratch, test
from backups import Backup, backup_ctl


@test
def retention_periods_are_logged_as_understood():
    server = Server().start()
    for flags, periods, out_of_order in (
            ("--keep=1M --keep-hourly=3mo --keep-daily=1.5y", ["30d", "90d", "547d12h0m0s"], []),
            ("--keep-hourly=3m --keep-daily=12MIN", ["1d", "3m0s", "12m0s"], ["--keep-hourly", "--keep-daily"]),
            ("--keep-hourly=forever --keep-daily=1Y1M", ["1d", "forever", "395d"], ["--keep-daily"]),
            ("--keep=0", ["forever", "7d", "90d"], [])):
        with Backup(server.url, *flags.split()) as backup:
            backup.wait(lambda: "took a snapshot" in backup.said() or backup.process.poll() is not None)
        lines = [json.loads(line) for line in backup.said().splitlines() if "retention periods" in line]
        equal([[line["keep"], line["keep-hourly"], line["keep-daily"]] for line in lines[:1]], [periods], backup.said())
        equal([line["flag"] for line in lines[1:]], out_of_order)
    server.stop()


@test
def a_remote_address_is_not_taken_as_a_local_directory():
    server = Server().start()
    ctl(server, "put", "k", "v")
    with contextlib.chdir(scratch("remote")):
        os.mkdir("s3:")
        for local in ("./s3:/bucket", "remote:etcd", "etcd@10:30"):
            with Backup(server.url, folder=local) as backup:
                backup.wait_current()
            equal("used as a local directory" in backup.said(), not local.startswith("./"))
            backup_ctl("verify", local)
        before = sorted(os.listdir())
        readers = ("backup status", "backup list", "backup verify", "get k --backup", "history k --backup", "export k --backup",
                   "diagnose --duration=1s --backup-dir")
        remotes = ("s3://bucket", "s3:bucket/x", "s3:https://host/bucket", "host:/path", "host:~/path", "user@host:path", "[::1]:/path", "remote:")
        for line in [f"{reader} s3://bucket" for reader in readers] + [f"backup run --to {remote}" for remote in remotes]:
            status, _, error = ctl(server, *line.split(), check=False)
            assert status != 0, line
            contains(error, "--exec", line)
        restore = subprocess.run([f"{BUILD}/etcdutl", "snapshot", "restore", "--from=s3://bucket"], capture_output=True, text=True,
                                 check=False)
        contains(restore.stderr, "--exec")
        equal(sorted(os.listdir()), before)
    server.stop()


run()
