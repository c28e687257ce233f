"""Reads the log entries of a member, ours or upstream's."""
import struct
from pathlib import Path

from pbtiny import parse

ENTRY_RECORD = 2


def normal_entries(server):
    """Yields the payloads in the first WAL segment, without membership changes."""
    with min(Path(server.data_dir, "member/wal").glob("*.wal")).open("rb") as wal:
        while size := struct.unpack("<Q", wal.read(8))[0] & (2**56 - 1):
            record = dict(parse(wal.read(size + -size % 8)[:size]))
            if record[1] == ENTRY_RECORD and (entry := dict(parse(record[3]))).get(1, 0) == 0:
                yield entry.get(4, b"")
