"""Known faults that the soak finds. The change that fixes one deletes its row."""
import re
from typing import NamedTuple

from soak_plan import meets


class Known(NamedTuple):
    name: str
    conditions: str  # features, steps and facts of the run, as in soak_plan.meets()
    pattern: str  # for the start of "check: text"


EXPECTED_FAILURES = (
    # Issue 69: the library and the proxies.
    Known("the library's STM reads at a future revision", "", r"error: library\S* bank: transact: .*future revision"),
    Known("a member without a leader ends a watch of the library", "", r"error: library.*: watched: .*no leader"),
    Known("a failed login ends a watch of the library", "passwords", r"error: library.*: watched: (DeadlineExceeded|Unavailable)"),
    Known("a learner at the only endpoint ends a session of the library", "replace_disk", r"session: library-one"),
    Known("a failed login ends a session of the library", "passwords", r"session: library"),
    Known("a released lock of the library comes back", "", r"lock: library.* exists after its release"),
    # Issue 70: limits do no harm.
    Known("a limit breaks our tools", "limits", r"tool: etcdctl .*limit exceeded"),
    Known("a limit ends a watch that resumes", "limits", r"error: .*: watched: .*limit exceeded"),
    Known("a limit interrupts the backup", "limits", r"backup: (it has \d+ timelines|after .*limit exceeded)"),
    Known("the backup exits if a limit rejects its first request", "limits",
          r"(?s)stopped: the backup exited with 1: .*\nError: [^\n]*limit exceeded"),
    # Faults of other programs.
    Known("clientv3 ends a watch that resumes at a learner", "learner", r"error: .*: watched: .*not supported for learner"),
    Known("clientv3 creates a watch with the old token of its stream (etcd#12385)", "passwords",
          r"error: clientv3.*: watched: .*(invalid auth token|revision of auth store is old)"),
    Known("clientv3 ends a watch if the login for a new stream fails", "passwords",
          r"error: clientv3.*: watched: Unavailable: etcdserver: (request timed out|leader changed)"),
    Known("an upstream leader renews a lease until it has applied the revocation", "upstream", r"lease: .*a revoked lease was renewed"),
    Known("an upstream member rejects a simple token until it has applied the login", "upstream passwords -jwt",
          r"error: clientv3.*: (renew|lock): .*invalid auth token"),
)


def known_fault(finding, facts):
    """The name of the row that explains a finding, or None."""
    return next((row.name for row in EXPECTED_FAILURES
                 if meets(row.conditions.split(), facts) and re.match(row.pattern, ": ".join(finding))), None)
