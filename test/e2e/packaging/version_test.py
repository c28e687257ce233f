"""The version has one definition, in src/config/config.h. Files that have to spell it out agree with it."""
import re
import subprocess
from pathlib import Path

from harness import BUILD, ETCD, ROOT, contains, equal, run, test

VERSION = re.match(r"[\d.]+", subprocess.check_output([f"{ROOT}/tools/version"], text=True))[0]


@test
def the_server_and_the_library_have_the_version():
    contains(subprocess.check_output([ETCD, "--version"], text=True), f"\netcd.c Version: {VERSION}\n")
    library = Path(BUILD, "src/etcdclient")
    contains((library / "etcdclient_version.h").read_text(), f'#define ETCDCLIENT_VERSION "{VERSION}"\n')
    contains(subprocess.check_output(["readelf", "-d", library / f"libetcdclient.so.{VERSION}"], text=True), "[libetcdclient.so.0]")


@test
def both_changelogs_begin_with_the_version():
    equal(re.search(r"^## (?!Unreleased$)(.*)", Path(ROOT, "CHANGELOG.md").read_text(), re.M)[1], VERSION)
    equal(re.match(r"etcd\.c \((.*?)\)", Path(ROOT, "debian/changelog").read_text())[1], VERSION)


@test
def the_example_manifests_name_the_image_of_the_version():
    for name in ("static-pod", "statefulset"):
        tags = re.findall(r"image: \"?etcd\.c:(?:3\.7\.5-c)?([^\s\"]+)", Path(ROOT, f"examples/kubernetes/{name}.yaml").read_text())
        equal(set(tags), {VERSION}, name)


@test
def the_chart_and_the_compose_file_have_the_version():
    chart = Path(ROOT, "deploy/helm/etcd-c/Chart.yaml").read_text()
    equal(re.findall(r"^(version|appVersion): (.*)", chart, re.M), [("version", VERSION), ("appVersion", VERSION)])
    equal(re.findall(r"etcd\.c:([\d.]+)", Path(ROOT, "deploy/compose/compose.yaml").read_text()), [VERSION])


run()
