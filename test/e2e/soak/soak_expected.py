"""Known faults that the soak finds. The change that fixes one deletes its row."""
import re
from typing import NamedTuple

from soak_plan import meets


class Known(NamedTuple):
    name: str
    conditions: str  # features, steps and facts of the run, as in soak_plan.meets()
    pattern: str  # for the start of "check: text"


EXPECTED_FAILURES = (
)


def known_fault(finding, facts):
    """The name of the row that explains a finding, or None."""
    return next((row.name for row in EXPECTED_FAILURES
                 if meets(row.conditions.split(), facts) and re.match(row.pattern, ": ".join(finding))), None)
