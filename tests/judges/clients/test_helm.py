"""Helm installs, upgrades and rolls back a chart with hooks, a CRD and lookups."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.cluster import Cluster

pytestmark = [pytest.mark.processes, pytest.mark.timeout(120)]

CHART = str(Path(__file__).with_name("shop"))


@pytest.fixture
def helm(cluster: Cluster, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Run Helm in a namespace, and return what it printed."""
    program = shutil.which("helm")
    if program is None:
        pytest.skip("helm is not installed")
    monkeypatch.setenv("HOME", str(tmp_path))
    return lambda *words: cluster.run(program, "--namespace", namespace, *words).stdout


def test_release_is_installed_upgraded_and_rolled_back(cluster, namespace, helm):
    def found(kind: str, name: str) -> dict:
        return cluster.get(kind, name, "-n", namespace)

    wait = ("--wait", "--timeout", "40s")
    helm("install", "shop", CHART, *wait)
    facts, password = found("configmap", "facts")["data"], found("secret", "password")["data"]
    assert facts == {"color": "blue", "orders": "true"}
    assert found("order", "first")["spec"] == {"item": "bread", "count": 1}
    assert found("deployment", "web")["status"]["availableReplicas"] == 2

    helm("upgrade", "shop", CHART, "--set", "color=red", *wait)
    assert found("configmap", "facts")["data"]["color"] == "red"
    assert found("secret", "password")["data"] == password
    helm("rollback", "shop", "1", *wait)
    assert found("deployment", "web")["spec"]["template"]["metadata"]["annotations"] == {"color": "blue"}
    history = json.loads(helm("history", "shop", "-o", "json"))
    assert [release["status"] for release in history] == ["superseded", "superseded", "deployed"]

    helm("uninstall", "shop", "--wait")
    assert cluster.get("deployments,services,secrets,orders,jobs", "-n", namespace)["items"] == []
