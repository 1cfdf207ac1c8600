"""Choosing and changing the Kubernetes version with the installed commands."""

import json
import subprocess
import sys

import pytest

from tests.support import installed, pages
from tests.support.cluster import Cluster

pytestmark = pytest.mark.processes

POD = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {hostnameOverride: b, containers: [{name: c, image: d}]}}"
SUITE = """
def test_version(kubus_cluster):
    assert f"v{kubus_cluster.kubernetes_version}.0+kubus" in kubus_cluster.kubectl("get", "nodes")
    print("ran on", kubus_cluster.kubernetes_version)
"""


def served_minor(cluster: Cluster) -> str:
    return json.loads(cluster.kubectl("get", "--raw", "/version"))["minor"]


@pytest.mark.long
def test_cluster_is_upgraded_and_downgraded_only_without_loss(request, tmp_path):
    cluster = Cluster(real=False)
    request.addfinalizer(cluster.forget)
    request.addfinalizer(cluster.purge)
    (start,) = pages.examples("clusters.md", "Kubernetes versions")
    (upgrade,) = pages.examples("clusters.md", "Upgrade or downgrade a cluster")
    cluster.kubus(*pages.words_of(start), "--port", "0", "--nodes", "1")
    assert served_minor(cluster) == "33"
    assert "hostnameOverride" not in cluster.kubectl("explain", "pod.spec")
    for command in upgrade.splitlines():
        cluster.kubus(*pages.words_of(command))
    assert "hostnameOverride" in cluster.kubectl("explain", "pod.spec")
    cluster.apply(POD)
    cluster.kubus("snapshot", "save", str(tmp_path / "snapshot"))
    cluster.kubus("down")
    refused = cluster.kubus("up", "--detach", "--kubernetes-version", "1.33", status=None)
    assert refused.returncode and "Pod default/a: spec.hostnameOverride" in refused.stderr
    cluster.purge()
    cluster.kubus("snapshot", "restore", str(tmp_path / "snapshot"), "--config", "simulated")
    cluster.kubus("up", "--detach", "--port", "0", "--nodes", "1")
    assert served_minor(cluster) == "35"
    cluster.kubectl("delete", "pod", "a", "--force")
    cluster.kubus("down")
    cluster.kubus("up", "--detach", "--kubernetes-version", "1.33")
    assert served_minor(cluster) == "33"


@pytest.mark.long
def test_pytest_runs_each_test_on_each_version(tmp_path):
    (tmp_path / "test_suite.py").write_text(SUITE)
    command = [sys.executable, "-m", "pytest", "-s", "--kubus-nodes=simulated", "--kubus-kubernetes-version=1.32,1.37"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "2 passed" in output and "ran on 1.32" in output and "ran on 1.37" in output, output


def test_envtest_programs_have_the_requested_version(tmp_path):
    subprocess.run(installed.command("envtest", "--kubernetes-version", "1.33", "--dir", str(tmp_path)), check=True)
    assert subprocess.check_output([tmp_path / "kube-apiserver", "--version"], text=True) == "Kubernetes v1.33.0\n"
