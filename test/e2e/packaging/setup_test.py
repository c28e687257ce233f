"""tools/setup on machines that lack packages. It sees /etc and /usr/sbin through an overlay and a package
manager made for the test, so that nothing of this machine changes."""
import os
import subprocess

from harness import ROOT, Unsupported, contains, equal, run, scratch, test

SETUP = os.path.join(ROOT, "tools/setup")

# Installs one service as Debian's packages do: files, links that switch it on, a start that asks first.
APT_GET = r"""#!/bin/sh
case "$*" in
*--assume-no*)
    echo "0 upgraded, 27 newly installed, 0 to remove and 3 not upgraded."
    echo "Need to get 12.3 MB of archives."
    exit 1 ;;
install*)
    echo "installing"
    printf '#!/bin/sh\n### BEGIN INIT INFO\n# Provides: fresh\n# Required-Start:\n# Required-Stop:\n# Default-Start: 2 3 4 5\n# Default-Stop: 0 1 6\n### END INIT INFO\n' >/etc/init.d/fresh
    chmod 755 /etc/init.d/fresh
    update-rc.d fresh defaults
    mkdir -p /etc/systemd/system/multi-user.target.wants
    ln -s /lib/systemd/system/fresh.service /etc/systemd/system/multi-user.target.wants/fresh.service
    /usr/sbin/policy-rc.d fresh start; echo "policy $?" ;;
esac
"""

BEFORE_AND_AFTER = r"""set -e
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$1/etc,workdir=$1/etc-work" /etc
mknod "$1/sbin/policy-rc.d.kept-by-etcd.c" c 0 0 # This whiteout hides the file of a real installation that runs meanwhile.
mount -t overlay overlay -o "lowerdir=/usr/sbin,upperdir=$1/sbin,workdir=$1/sbin-work" /usr/sbin
printf '#!/bin/sh\nexit 7\n' >/usr/sbin/policy-rc.d
chmod 755 /usr/sbin/policy-rc.d
mkdir -p /etc/systemd/system/multi-user.target.wants
ln -s /lib/systemd/system/own.service /etc/systemd/system/multi-user.target.wants/own.service
PATH="$1/bin:$PATH" "$2" build
/usr/sbin/policy-rc.d || echo "policy afterwards $?"
ls /etc/systemd/system/multi-user.target.wants /etc/rc2.d
"""


def programs(folder, **texts):
    """A folder for PATH with programs of these texts."""
    os.makedirs(folder, exist_ok=True)
    for name, text in texts.items():
        path = os.path.join(folder, name.replace("_", "-"))
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)
        os.chmod(path, 0o755)
    return folder


@test
def new_services_are_off_and_older_ones_stay_as_they_are():
    place = scratch("setup")
    for name in ("etc", "etc-work", "sbin", "sbin-work"):
        os.mkdir(os.path.join(place, name))
    programs(os.path.join(place, "bin"), apt_get=APT_GET, dpkg_query="#!/bin/sh\nexit 1\n")
    if subprocess.run(["unshare", "-m", "mount", "-t", "tmpfs", "none", place], capture_output=True, check=False).returncode:
        raise Unsupported("needs the right to mount")
    done = subprocess.run(["unshare", "-m", "sh", "-c", BEFORE_AND_AFTER, "sh", place, SETUP],
                          capture_output=True, text=True, timeout=60, check=False)
    equal(done.returncode, 0, done.stdout + done.stderr)
    announced, _, installed = done.stdout.partition("installing\n")
    contains(announced, "libnghttp2-dev")
    contains(announced, "27 newly installed")
    contains(announced, "Need to get 12.3 MB")
    contains(installed, "policy 101\n")
    contains(installed, "policy afterwards 7\n")
    contains(installed, "own.service")
    equal("fresh.service" in installed, False, installed)
    equal([line for line in installed.splitlines() if line.endswith("fresh") and line.startswith("S")], [], installed)


@test
def without_debians_packages_the_libraries_themselves_count():
    """PATH has everything of this machine but apt-get and dpkg-query; then also no libuv."""
    place = scratch("plain")
    for folder in ("/usr/bin", "/bin", "/usr/local/bin"):
        for name in os.listdir(folder):
            if name not in ("apt-get", "dpkg-query") and not os.path.lexists(os.path.join(place, name)):
                os.symlink(os.path.join(folder, name), os.path.join(place, name))
    done = subprocess.run([SETUP, "build", "test"], env={"PATH": place}, capture_output=True, text=True, timeout=60, check=False)
    equal((done.returncode, done.stdout, done.stderr), (0, "", ""))
    poor = programs(os.path.join(place, "poor"), pkg_config="#!/bin/sh\n[ \"$2\" != libuv ]\n")
    done = subprocess.run([SETUP, "build"], env={"PATH": f"{poor}:{place}"}, capture_output=True, text=True, timeout=60, check=False)
    equal(done.returncode, 1)
    contains(done.stderr, "building needs what is not found here: libuv\n")


run()
