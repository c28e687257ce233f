"""Types docs/deployment/three-member-cluster.md and the production checklist with the packages of `make deb`. Then one host
loses its disk. runbook_test.py types the other runbooks, with a stand-in for the packages."""
import shutil
import sys

from harness import run, test
from machine import make_packages
from packaged_hosts import RUNBOOKS, Site, section


@test
def three_empty_hosts_become_a_cluster():
    with Site(has_real_packages=True) as site:
        site.deploy()
        site.check_result()
        site["m3"].lose_data()
        site.type(section(RUNBOOKS + "replace-disk.md"))
        site["m3"].type("ETCDCTL_ENDPOINTS=https://10.99.0.3:2379 etcdctl get greeting", ["greeting", "hello"])
        site.check_result()


if __name__ == "__main__":
    if shutil.which("dh") is None:
        print("1..0 # SKIP debhelper is not installed")
        sys.exit(0)
    make_packages()
    run()
