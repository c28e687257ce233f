"""The timeline and the findings of one seed."""
import time
from typing import NamedTuple

# For everything that must happen eventually. The soak shares its machine, so it checks no latency.
PATIENCE_SECONDS = 60


class Finding(NamedTuple):
    check: str
    text: str


class Abort(Exception):
    """A finding after which the seed cannot continue. Its arguments are those of Finding."""


class Journal:
    def __init__(self):
        self.began = time.monotonic()
        self.findings = []
        # What has happened so far, beyond the features: the conditions of expected failures can name it.
        self.facts = set()
        self.lifetimes = []  # of the processes of members

    def when(self, moment):
        return f"{moment - self.began:.2f} s"

    def note(self, text):
        print(f"{time.strftime('%T', time.gmtime())} {self.when(time.monotonic()):>9}  {text}", flush=True)

    def report(self, check, text):
        self.findings.append(Finding(check, text))


def eventually(check, obstacle):
    """Waits until obstacle() no longer returns a text."""
    end = time.monotonic() + PATIENCE_SECONDS
    while text := obstacle():
        if time.monotonic() > end:
            raise Abort(check, f"after {PATIENCE_SECONDS} s, {text}")
        time.sleep(0.2)
