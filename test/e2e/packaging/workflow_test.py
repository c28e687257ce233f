"""The workflow for GitHub Actions, as far as it can be checked without GitHub, and the checks before a release is built."""
import json
import os
import re
import runpy
import shutil
import subprocess
from pathlib import Path

import yaml

from harness import ROOT, Skip, Unsupported, contains, equal, run, scratch, test, which

WORKFLOW = Path(ROOT, ".github/workflows/ci.yml")


def actionlint():
    root = os.path.join(os.environ.get("XDG_CACHE_HOME", os.path.expanduser("~/.cache")), "etcdc-actionlint")
    if not os.access(f"{root}/bin/actionlint", os.X_OK):
        done = subprocess.run([which("micromamba"), "create", "-q", "-y", "-p", root, "--override-channels", "-c", "conda-forge",
                               "actionlint"], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Skip(f"actionlint cannot be installed from conda-forge: {done.stderr[-300:]}")
    return f"{root}/bin/actionlint"


@test
def actionlint_accepts_the_workflow_and_rejects_a_broken_one():
    def lint(text):
        done = subprocess.run([actionlint(), "-"], input=text, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout + done.stderr

    equal(lint(WORKFLOW.read_text()), (0, ""))
    status, output = lint(WORKFLOW.read_text().replace("needs: build", "needs: builds"))
    equal(status, 1)
    contains(output, '"builds"')


@test
def only_a_job_without_a_checkout_can_write_and_only_after_the_tests():
    workflow = yaml.safe_load(WORKFLOW.read_text())
    jobs = workflow["jobs"]
    equal(workflow["permissions"], {"contents": "read"})
    equal({name: job["permissions"] for name, job in jobs.items() if "permissions" in job},
          {"publish": {"contents": "write"}, "pages": {"pages": "write", "id-token": "write"}})
    equal(jobs["pages"]["needs"], ["docs", "readme", "gcc", "test"])
    equal((jobs["publish"]["needs"], jobs["build"]["needs"]), ("build", ["readme", "gcc", "test"]))
    checkouts = {name: step["with"]["persist-credentials"] for name, job in jobs.items() for step in job["steps"]
                 if step.get("uses", "").startswith("actions/checkout@")}
    equal(checkouts, {"readme": False, "gcc": False, "plan": False, "test": False, "docs": False, "build": False})


@test
def both_commands_of_the_readme_run_on_debian_12_and_13() -> None:
    job = yaml.safe_load(WORKFLOW.read_text())["jobs"]["readme"]
    equal((job["container"]["image"], job["strategy"]["matrix"]), ("${{ matrix.image }}", {"image": ["debian:12", "debian:13"]}))
    commands = re.findall(r"^make \S+", "\n".join(step.get("run", "") for step in job["steps"] if "if" not in step), re.M)
    equal(commands, re.findall(r"^    (make \S+)", Path(ROOT, "README.md").read_text(), re.M)[:2])
    equal(commands, ["make run", "make test"])


@test
def the_daily_matrix_has_every_job_of_the_long_tier() -> None:
    jobs = yaml.safe_load(WORKFLOW.read_text())["jobs"]
    output = Path(scratch("plan"), "output")
    subprocess.run(["sh", "-ec", jobs["plan"]["steps"][-1]["run"]], cwd=ROOT, env=dict(os.environ, GITHUB_OUTPUT=str(output)), check=True)
    equal(json.loads(output.read_text().removeprefix("jobs=")), list(runpy.run_path(f"{ROOT}/tools/test-long")["JOBS"]))
    equal(jobs["test"]["strategy"], {"fail-fast": False, "matrix": {"job": "${{ fromJSON(needs.plan.outputs.jobs) }}"}})


@test
def the_notes_of_a_release_are_its_section_with_absolute_links():
    script, = (step["run"] for step in yaml.safe_load(WORKFLOW.read_text())["jobs"]["build"]["steps"] if "CHANGELOG" in step.get("run", ""))
    tree = Path(scratch("notes"))
    (tree / "build").mkdir()
    (tree / "CHANGELOG.md").write_text("# Notes\n## 2\n### New\n[a](docs/a#b), [c](https://c.example)\n## 1\nOld\n")
    variables = {"GITHUB_SERVER_URL": "https://git.example", "GITHUB_REPOSITORY": "o/r", "GITHUB_REF_NAME": "v2"}
    subprocess.run(["sh", "-ec", script], cwd=tree, env=dict(os.environ, **variables), check=True)
    equal((tree / "build/notes").read_text(), "### New\n[a](https://git.example/o/r/blob/v2/docs/a#b), [c](https://c.example)\n")


@test
def a_release_is_refused_if_the_checkout_differs_from_its_commit():
    if os.uname().machine != "x86_64":
        raise Unsupported("a release is built on amd64")
    tree = Path(scratch("tree"))
    for name in ("tools", "examples"):
        (tree / name).mkdir()
    shutil.copy(f"{ROOT}/tools/make-artifacts", tree / "tools")
    (tree / ".gitignore").write_text("*.etcd\n")
    subprocess.run("git init -q && git add . && git -c user.name=test -c user.email=test@example.org commit -qm test",
                   shell=True, cwd=tree, check=True)

    def check():
        done = subprocess.run(["tools/make-artifacts", "--check"], cwd=tree, capture_output=True, text=True, check=False)
        return done.returncode, re.findall(r"^(?:\?\?|!!) (.*)", done.stderr, re.M)

    (tree / "default.etcd").touch()  # ignored, and not packaged
    equal(check(), (0, []))
    for name in ("new", "examples/default.etcd"):
        (tree / name).touch()
        status, listed = check()
        equal((status, len(listed)), (1, 1), name)
        (tree / name).unlink()


run()
