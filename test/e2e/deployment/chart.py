"""The Helm chart, and Helm itself from conda-forge."""
import json
import subprocess
from typing import Any

import yaml

from harness import ROOT, equal, scratch
from kubernetes_cluster import conda_programs

CHART = f"{ROOT}/deploy/helm/etcd-c"
HELM_3, HELM_4 = "3.19.0", "4.2.0"


def helm(version: str = HELM_4) -> str:
    """Returns the path of the program, and installs it if necessary."""
    return conda_programs(f"kubernetes-helm-{version}", [f"kubernetes-helm={version}"], ["helm"]) + "/helm"


def template(values: dict[str, Any], chart: str = CHART, version: str = HELM_4) -> "subprocess.CompletedProcess[str]":
    """Runs `helm template`, which may fail. It has no kubeconfig, so it contacts no cluster."""
    return subprocess.run([helm(version), "template", "etcd", chart, "--namespace", "default", "-f", "-"], env={"HOME": scratch("home")},
                          input=json.dumps({"image": {"repository": "etcd.c"}, **values}), capture_output=True, text=True, check=False)


def render(values: dict[str, Any], **options: str) -> dict[tuple[str, str], Any]:
    """Returns the objects by kind and name."""
    done = template(values, **options)
    equal(done.returncode, 0, done.stderr)
    return by_name(done.stdout)


def by_name(manifests: str) -> dict[tuple[str, str], Any]:
    return {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(manifests) if one}
