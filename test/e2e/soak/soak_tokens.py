"""Tells when clientv3 can have opened a stream with a token that its member does not accept, as with upstream etcd."""
import re
import time
from datetime import datetime
from pathlib import Path

from soak_plan import SHORT_TOKEN_SECONDS

SNAPSHOT = re.compile(r'"ts":"([^"]+)".*"msg":"applying snapshot"')


def received_snapshots(lifetimes):
    """Yields the moments at which members began to install a Raft snapshot, on the monotonic clock."""
    offset = time.time() - time.monotonic()
    for log in {life.log for life in lifetimes}:
        for stamp in SNAPSHOT.findall(Path(log).read_text(encoding="utf-8", errors="replace")):
            yield datetime.fromisoformat(stamp).timestamp() - offset


def has_lost_token(record, facts, starts, snapshots):
    """clientv3 logs in before it opens a stream, but not again if the stream is rejected. Meanwhile the token can expire, for example
    at a paused member. A member also lacks the simple tokens from before its restart, and those whose logins a snapshot has skipped."""
    if not (record.client.startswith("clientv3") and record.op in ("renew", "lock", "watched") and "invalid auth token" in record.error):
        return False
    # The expiry of a JWT is rounded down to a whole second.
    if record.op == "renew" and "short-tokens" in facts and record.done - record.call > SHORT_TOKEN_SECONDS - 1:
        return True
    # The locks of a client share a watch stream, which can outlast the call that opened it.
    since = record.call - record.timeout * (record.op == "lock")
    return "jwt" not in facts and (any(record.call < start < record.done for start in starts) or
                                   any(since < snapshot < record.done for snapshot in snapshots))
