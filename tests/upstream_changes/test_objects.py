"""Changes in the tables, warnings, defaults and validation of objects."""

from typing import Any

from kubus.actors.apiserver.resources.columns.table import to_table
from kubus.actors.apiserver.resources.registry import build_registry
from kubus.api.config import NetworkConfig
from tests.actors.apiserver.customresources.definitions import definition, version
from tests.actors.apiserver.resources.objects import NOW, created, resource
from tests.upstream_changes.probes import changes_in


def cells(kind: str, text: Any) -> dict[str, Any]:
    served = build_registry(NetworkConfig()).by_kind(resource(kind).api_version, kind)
    table = to_table(served, [created(kind, text)], 0)
    return dict(zip((column["name"] for column in table["columnDefinitions"]), table["rows"][0]["cells"], strict=True))


@changes_in("1.35", before=["Name", "Secrets", "Age"], after=["Name", "Age"])
def test_service_account_table_has_no_secrets():
    return list(cells("ServiceAccount", "{metadata: {name: a}}"))


@changes_in("1.36", before="6.1", after="6.1 (arm64)")
def test_node_table_has_the_architecture():
    node = "{metadata: {name: a}, status: {nodeInfo: {kernelVersion: '6.1', architecture: arm64}}}"
    return cells("Node", node)["Kernel-Version"]


@changes_in("1.36", before="a", after="a (default)")
def test_ingress_class_table_marks_the_default():
    metadata = {"name": "a", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}
    return cells("IngressClass", {"metadata": metadata, "spec": {"controller": "a.example/a"}})["Name"]


@changes_in(
    "1.37",
    before=["crontabs.a.example", NOW],
    after=["crontabs.a.example", "Namespaced", "v1,v2(storage)", NOW, "a.example", "CronTab", "c,ct", False],
)
def test_definition_table_has_scope_versions_and_names():
    versions = [version("v2"), version("v1", storage=False), version("v3", storage=False, served=False)]
    crd = definition(group="a.example", versions=versions, names={"shortNames": ["c", "ct"]})
    return list(cells("CustomResourceDefinition", crd).values())
