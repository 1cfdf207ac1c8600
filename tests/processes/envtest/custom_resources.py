"""Records how an envtest control plane rejects invalid custom resources. Operators' suites assert these messages."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.processes.envtest.control_plane import ADVERTISED, Client, ControlPlane
from tests.support.polling import eventually

WIDGETS = "/apis/example.com/v1/namespaces/default/widgets"
FREE_FORM = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
PROPERTIES = {
    "color": {"type": "string", "enum": ["red", "green", "blue"]},
    "size": {"type": "integer", "enum": [8, 16, 4]},
    "name": {"type": "string", "minLength": 2, "maxLength": 5, "pattern": "^[a-z]+$"},
    "id": {"type": "string", "maxLength": 3, "format": "uuid", "enum": ["a"]},
    "count": {"type": "integer", "minimum": 10, "multipleOf": 5},
    "pool": {"x-kubernetes-preserve-unknown-fields": True, "nullable": True},
}
SCALE = {
    "specReplicasPath": ".spec.pool.replicas",
    "statusReplicasPath": ".status.replicas",
    "labelSelectorPath": ".status.selector",
}
SPECS = [
    {"color": "pink"},
    {"size": 5},
    *({"name": name} for name in ("TOO LONG", "A", "AB", "ab")),
    {"id": "long"},
    {"count": 3},
    *({"pool": {"replicas": value}} for value in (0, -1, 2**31 - 1, 2**31, "two", 1.5, True, None, [1], {"a": 1})),
    *({"pool": value} for value in ({}, "text", None)),
    {"color": "pink", "pool": {"replicas": -1}},
]
STATUSES = [{"replicas": -1}, {"replicas": "two"}, {"selector": {"app": "web"}}, {"replicas": 2, "selector": "app=web"}]


def record_validation(programs: Mapping[str, str], directory: Path) -> dict[str, Any]:
    with ControlPlane(programs, directory, [ADVERTISED]) as plane:
        admin = plane.admin
        _define_widgets(admin)
        admin.create(WIDGETS, _widget("stored", {}))
        dry_run, stored = f"{WIDGETS}?dryRun=All", f"{WIDGETS}/stored"
        return {
            "create": {json.dumps(spec): _result(admin, "POST", dry_run, _widget("new", spec)) for spec in SPECS},
            "update": _result(admin, "PATCH", stored, {"spec": {"pool": {"replicas": -1}}}),
            "update status": {
                json.dumps(status): _result(admin, "PATCH", f"{stored}/status", {"status": status})
                for status in STATUSES
            },
        }


def _define_widgets(admin: Client) -> None:
    properties = {"spec": {"type": "object", "properties": PROPERTIES}, "status": FREE_FORM}
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "subresources": {"status": {}, "scale": SCALE},
        "schema": {"openAPIV3Schema": {"type": "object", "properties": properties}},
    }
    names = {"kind": "Widget", "plural": "widgets"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]}
    definition = {"metadata": {"name": "widgets.example.com"}, "spec": spec}
    admin.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
    eventually(lambda: admin.request("GET", WIDGETS)[0] == 200, "the CRD is served")


def _widget(name: str, spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}, "spec": spec}


def _result(admin: Client, method: str, path: str, body: dict[str, Any]) -> Any:
    status, response = admin.request(method, path, body)
    return status if status < 300 else [f"{each['field']}: {each['message']}" for each in response["details"]["causes"]]
