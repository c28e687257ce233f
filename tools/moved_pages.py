#!/usr/bin/env python3
"""The former addresses of the manual, which the alerts, findings, web UI and sample configurations of releases print.

`tools/moved_pages.py DIRECTORY` writes a page of links for each of them into a packaged copy of docs/.
tools/make-site writes redirects instead, and tools/check-docs checks that the targets exist.
"""
import os
import re
import sys
from pathlib import Path

# The former page: the current page, and the anchors that releases print. Paths are relative to docs/.
MOVED = {
    "backup-every-change.md": ("operations/point-in-time-recovery.md", "check-the-backup"),
    "backup-off-site.md": ("operations/off-site-backups.md", ""),
    "configuration.md": ("reference/configuration.md", ""),
    "disk-space.md": ("operations/disk-space.md", "automatic-compaction-and-space-reclamation"),
    "kubernetes.md": ("deployment/kubeadm.md", ""),
    "limits.md": ("reference/limits.md", "server-wide-memory-limits slow-readers"),
    "members.md": ("operations/membership.md",
                   "catching-up-after-downtime data-of-another-cluster failure-tolerance replace-a-failed-member"),
    "monitoring.md": ("operations/monitoring.md",
                      "live-statistics-with-etcdctl-top member-states signs-of-cluster-problems slow-requests"),
    "noisy-clients.md": ("operations/noisy-clients.md", ""),
    "reliability.md": ("reference/reliability.md", "data-inconsistency-between-members replaced-databases"),
    "runbooks/full-disk.md": ("operations/runbooks/database-space-exceeded.md", "full-disk"),
    "runbooks/lost-machine.md": ("operations/runbooks/replace-machine.md", ""),
    "runbooks/lost-majority.md": ("operations/runbooks/quorum-loss.md", ""),
    "tls.md": ("deployment/tls.md", "certificate-rotation-and-handshakes"),
    "trouble.md": ("operations/troubleshooting.md", "client-errors findings"),
    "tuning.md": ("operations/tuning.md", "disk file-descriptors-and-memory heartbeat-interval-and-election-timeout network"),
    "upgrades.md": ("operations/upgrades.md", ""),
    "users.md": ("operations/authentication.md", ""),
}


def anchor_of(heading: str) -> str:
    """Returns the anchor that GitHub derives from the text of a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def link_from(old: str) -> str:
    """Returns the relative link from a former page to the current one."""
    return os.path.relpath(MOVED[old][0], os.path.dirname(old) or ".")


def write_pages(docs: Path) -> None:
    """Writes the former pages. Markdown cannot redirect, so each anchor is a heading that links to its section."""
    for old, (new, anchors) in MOVED.items():
        headings = {anchor_of(text): text for text in re.findall(r"^#+ (.*)", (docs / new).read_text(encoding="utf-8"), re.M)}
        lines = [f"# Moved to [{new}]({link_from(old)})\n"]
        lines += [f"## [{headings[anchor]}]({link_from(old)}#{anchor})\n" for anchor in anchors.split()]
        (docs / old).parent.mkdir(exist_ok=True)
        (docs / old).write_text("\n".join(lines), encoding="utf-8")


if __name__ == "__main__":
    write_pages(Path(sys.argv[1]))
