"""Retention periods and backup locations mean what the operator intended, or are refused."""
import json

from harness import Server, equal, run, test
from backups import Backup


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


run()
