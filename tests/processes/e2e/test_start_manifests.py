"""The config key `manifests`, on a simulated cluster."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kubus.cluster import exits
from tests.support.cluster import SIMULATED_CONFIG, Cluster
from tests.support.pages import examples

pytestmark = pytest.mark.processes

WIDGET = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: one, namespace: team}, size: 1}"
DEFINITIONS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer}}}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: team}}
"""
POD = """
{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {serviceAccountName: team, containers: [{name: c, image: i}]}}
"""
ACCOUNTS = "{kind: ServiceAccountList, items: [{apiVersion: v1, kind: ServiceAccount, metadata: {name: team}}]}"
INVALID = "{apiVersion: v1, kind: ConfigMap, metadata: {name: typo}, dta: {}}"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(real=False)
    made.config.unlink()
    made.config = tmp_path / "cluster.yaml"
    (setting,) = examples("clusters.md", "Apply manifests at start")
    made.config.write_text(SIMULATED_CONFIG + setting)
    try:
        yield made
    finally:
        made.purge()
        made.forget()


def test_manifests_are_applied_at_each_start_and_errors_are_reported(cluster: Cluster, tmp_path: Path):
    files = {"a.yaml": WIDGET, "b.yml": POD, "z/definitions.yaml": DEFINITIONS, ".hidden/x.yaml": "[", "README.md": "["}
    for name, text in files.items():
        (tmp_path / "addons" / name).parent.mkdir(exist_ok=True, parents=True)
        (tmp_path / "addons" / name).write_text(text)
    (tmp_path / "team-rbac.yaml").write_text("{apiVersion: v1, stringData: {password: hunter2}}")
    refused = cluster.kubus("up", "--detach", "--config", str(cluster.config), status=exits.BAD_CONFIG).stderr
    assert "team-rbac.yaml is not a valid manifest: Object 'Kind' is missing" in refused and "hunter2" not in refused

    (tmp_path / "team-rbac.yaml").write_text(ACCOUNTS)
    assert "Applied 5 objects" in cluster.up()
    assert cluster.get("pod", "p")["spec"]["serviceAccountName"] == "team"
    cluster.kubectl("-n", "team", "patch", "widget", "one", "--type=merge", "-p", '{"size": 5}')
    cluster.kubus("down")

    (tmp_path / "addons" / "0.yaml").write_text(INVALID)
    failed = cluster.kubus("up", "--detach", status=exits.NOT_READY).stderr
    assert "1 of 6 objects" in failed and "0.yaml: ConfigMap typo: " in failed
    assert cluster.get("-n", "team", "widget", "one")["size"] == 1
