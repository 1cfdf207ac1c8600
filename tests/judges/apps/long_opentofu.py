"""OpenTofu creates, changes and destroys objects with its Kubernetes provider, and sees no drift in between."""

import shutil
from pathlib import Path

import pytest

from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = pytest.mark.long

HAS_CHANGES = 2  # the exit status of `plan -detailed-exitcode`


def test_apply_leaves_no_drift(cluster: Cluster, prefix: Path, tmp_path: Path) -> None:
    shutil.copy(Path(__file__).with_name("main.tf"), tmp_path)
    (tmp_path / "terraform.tfvars").write_text(f'kubeconfig = "{cluster.data_dir / "kubeconfig"}"\n')

    def tofu(command: str, *words: str, status: int = 0) -> str:
        line = [str(prefix / "bin" / "tofu"), f"-chdir={tmp_path}", command, "-no-color", *words]
        return cluster.run(*line, status=status, limit_s=600).stdout

    tofu("init", f"-plugin-dir={prefix / 'plugins'}")
    tofu("apply", "-auto-approve")
    url = tofu("output", "-raw", "url")
    fetch = ("curl", "-sS", "--noproxy", "*", "-m", "5", url)
    eventually(lambda: cluster.run(*fetch).stdout == "from OpenTofu", "the page at the load balancer's address")
    assert cluster.get("-n", "tofu", "service", "untyped")["spec"]["ports"][0]["targetPort"] == 8080
    tofu("plan", "-detailed-exitcode")

    assert "2 to change" in tofu("plan", "-detailed-exitcode", "-var=replicas=2", "-out=scale", status=HAS_CHANGES)
    tofu("apply", "scale")
    assert [each["status"]["readyReplicas"] for each in cluster.get("-n", "tofu", "deployments")["items"]] == [2, 2]
    tofu("plan", "-detailed-exitcode", "-var=replicas=2")

    tofu("destroy", "-auto-approve")
    assert cluster.kubectl("get", "namespace", "tofu", "--ignore-not-found") == ""
