"""Helm installs, tests, upgrades, rolls back and uninstalls a chart with hooks."""

import json
from pathlib import Path

import pytest

from tests.support.cluster import Cluster

pytestmark = pytest.mark.long

CHART = str(Path(__file__).with_name("chart"))


def test_life_of_a_release(cluster: Cluster, prefix: Path, tmp_path: Path) -> None:
    def helm(*words: str, status: int = 0) -> str:
        home = [f"HELM_{name}_HOME={tmp_path}" for name in ("CACHE", "CONFIG", "DATA")]
        line = ["env", *home, str(prefix / "bin" / "helm"), "--namespace=helm", *words]
        return cluster.run(*line, status=status, limit_s=360).stdout

    def served_page() -> str:
        helm("test", "site")
        return cluster.kubectl("-n", "helm", "logs", "site-test").strip()

    helm("install", "site", CHART, "--create-namespace", "--wait")
    assert served_page() == "first"
    helm("upgrade", "site", CHART, "--set=page=second", "--wait")
    assert served_page() == "second"
    helm("upgrade", "site", CHART, "--set=page=third", "--set=command=exit 1", "--wait", "--timeout=20s", status=1)
    helm("rollback", "site", "1", "--wait")
    assert served_page() == "first"
    history = json.loads(helm("history", "site", "--output=json"))
    assert [each["status"] for each in history[-2:]] == ["failed", "deployed"]
    helm("uninstall", "site", "--wait")
    assert cluster.kubectl("-n", "helm", "get", "deployments,services,jobs,secrets", "-o", "name") == ""
    cluster.kubectl("delete", "namespace", "helm", limit_s=120)
