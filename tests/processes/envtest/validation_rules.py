"""Records how the CEL rules of a custom resource combine with its other checks, and with stored invalid values."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.processes.envtest.control_plane import ADVERTISED, Client, ControlPlane
from tests.support.polling import eventually

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
GADGETS = "/apis/example.com/v1/namespaces/default/gadgets"
DRY_RUN = "?dryRun=All"
TEXT = {"type": "string"}
FREE_FORM = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
PORT = {"type": "object", "required": ["name"], "properties": {"name": TEXT, "port": {"type": "integer"}}}
GIT_OR_URL = [{"required": ["git"]}, {"required": ["url"]}]
PROPERTIES = {
    "broken": {"type": "boolean"},
    "replicas": {"type": "integer"},
    "count": {"type": "integer", "minimum": 1, "maximum": 9},
    "color": {"type": "string", "enum": ["red"]},
    "name": {"type": "string", "minLength": 2, "maxLength": 5, "pattern": "^[a-z]+$"},
    "tags": {"type": "array", "items": TEXT, "minItems": 1, "maxItems": 2, "x-kubernetes-list-type": "set"},
    "ports": {"type": "array", "items": PORT, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
    "labels": {"type": "object", "additionalProperties": TEXT, "minProperties": 1, "maxProperties": 1},
    "address": {"type": "string", "format": "ipv4"},
    "since": {"type": "string", "format": "date-time", "x-kubernetes-validations": [{"rule": "self.getHours() < 24"}]},
    "timeout": {
        "type": "string",
        "format": "duration",
        "x-kubernetes-validations": [{"rule": "self > duration('0s')"}],
    },
    "either": {"type": "integer", "oneOf": [{"minimum": 10}, {"maximum": 0}]},
    "source": {"type": "object", "properties": {"git": TEXT, "url": TEXT}, "oneOf": GIT_OR_URL},
    "mirror": {"type": "object", "properties": {"git": TEXT, "url": TEXT}, "anyOf": GIT_OR_URL},
    "even": {"type": "integer", "allOf": [{"minimum": 2}, {"multipleOf": 2}]},
    "nonzero": {"type": "integer", "not": {"enum": [0]}},
    "letter": {"type": "string", "maxLength": 1},
    "quantity": {"x-kubernetes-int-or-string": True, "anyOf": [{"type": "integer"}, TEXT], "pattern": "^[0-9]+m?$"},
    "port": {"x-kubernetes-int-or-string": True},
    "template": FREE_FORM | {"x-kubernetes-embedded-resource": True},
}
RULES = [{"rule": "!has(self.broken) || !self.broken", "message": "must not be broken"}]
SECTION = {"type": "object", "properties": PROPERTIES, "x-kubernetes-validations": RULES}
SCALE = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}

INVALID = [
    {},
    {"replicas": -1},
    *({"count": value} for value in (0, 10, "one")),
    {"color": "pink"},
    *({"name": value} for value in ("a", "toolong", "AB")),
    *({"tags": value} for value in ([], ["a", "b", "c"], ["a", "a"], [1])),
    *({"ports": value} for value in ([{"port": 1}], [{"name": "a"}, {"name": "a", "port": 1}])),
    *({"labels": value} for value in ({}, {"a": "1", "b": "2"})),
    {"address": "localhost"},
    {"since": "yesterday"},
    {"timeout": "long"},
    {"either": 5},
    *({"source": value} for value in ({}, {"git": "a", "url": "b"})),
    {"mirror": {}},
    *({"even": value} for value in (1, 3)),
    {"nonzero": 0},
    {"letter": "ab"},
    {"quantity": "much"},
    {"port": True},
    {"template": {"apiVersion": "v1"}},
    {"template": {"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {"a": "not valid"}}}},
]
INVALID_METADATA = [{"name": "Not-Valid"}, {"labels": {"a": "not valid"}}]
# These values are stored before the CRD restricts them. Kubus also tolerates some that block updates in Kubernetes: an
# invalid replica count, a list item without its key, and a value for which a rule cannot be evaluated.
STORED = {
    "count": {"count": 0},
    "color": {"color": "pink"},
    "type": {"count": "one"},
    "tags": {"tags": ["a", "a"]},
    "rule": {"broken": True},
}
UPDATES = {
    "valid spec": ("", {"spec": {"name": "ab"}}),
    "broken spec": ("", {"spec": {"name": "ab", "broken": True}}),
    "valid status": ("/status", {"status": {"name": "ab"}}),
    "broken status": ("/status", {"status": {"broken": True}}),
}


def record_rules(programs: Mapping[str, str], directory: Path) -> dict[str, Any]:
    with ControlPlane(programs, directory, [ADVERTISED]) as plane:
        admin = plane.admin
        _store_gadgets_and_restrict_them(admin)
        broken = {json.dumps(fields): fields | {"broken": True} for fields in INVALID}
        return {
            "create": {key: _result(admin, "POST", GADGETS, _gadget("new", spec)) for key, spec in broken.items()},
            "update status": {
                key: _result(admin, "PATCH", f"{GADGETS}/valid/status", {"status": status})
                for key, status in broken.items()
                if "template" not in status  # only Kubus validates embedded objects in a status update
            },
            "create with metadata": {
                json.dumps(fields): _result(admin, "POST", GADGETS, _gadget("new", {"broken": True}, fields))
                for fields in INVALID_METADATA
            },
            "update a stored invalid object": {
                f"{name}, {change}": _result(admin, "PATCH", f"{GADGETS}/{name}{subresource}", patch)
                for name in STORED
                for change, (subresource, patch) in UPDATES.items()
            },
        }


def _store_gadgets_and_restrict_them(admin: Client) -> None:
    names = {"kind": "Gadget", "plural": "gadgets"}
    spec = {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [_version(FREE_FORM, {})]}
    admin.create(CRDS, {"metadata": {"name": "gadgets.example.com"}, "spec": spec})
    eventually(lambda: admin.request("GET", GADGETS)[0] == 200, "the CRD is served")
    for name, stored in (STORED | {"valid": {}}).items():
        admin.create(GADGETS, _gadget(name, stored))
    restricted = {"spec": {"versions": [_version(SECTION, {"scale": SCALE})]}}
    status, response = admin.request("PATCH", f"{CRDS}/gadgets.example.com", restricted)
    assert status == 200, response
    invalid = _gadget("new", {"broken": True})
    eventually(lambda: admin.request("POST", GADGETS + DRY_RUN, invalid)[0] == 422, "the new schema is in effect")


def _version(section: dict[str, Any], subresources: dict[str, Any]) -> dict[str, Any]:
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": section, "status": section}}}
    return {
        "name": "v1",
        "served": True,
        "storage": True,
        "subresources": {"status": {}} | subresources,
        "schema": schema,
    }


def _gadget(name: str, spec: dict[str, Any], metadata: dict[str, Any] | None = None) -> dict[str, Any]:
    return {
        "apiVersion": "example.com/v1",
        "kind": "Gadget",
        "metadata": {"name": name} | (metadata or {}),
        "spec": spec,
    }


def _result(admin: Client, method: str, path: str, body: dict[str, Any]) -> Any:
    status, response = admin.request(method, path + DRY_RUN, body)
    if status != 422:
        return status
    causes = [f"{each['reason']} {each['field']}: {each['message']}" for each in response["details"]["causes"]]
    # Kubernetes 1.34 shows the type of an object that fails a rule. Later releases omit it.
    return [cause.replace('Invalid value: "object": must', "Invalid value: must") for cause in causes]
