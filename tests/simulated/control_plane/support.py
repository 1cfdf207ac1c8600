"""Permissions and conditions for tests of the control plane."""

from kubus.api.meta import Object, get_condition
from tests.judges.conformance.pods import Space

RBAC = "rbac.authorization.k8s.io/v1"


def grant(whole: Space, user: str, verb: str, group: str, resource: str, *names: str) -> None:
    rule = {"verbs": [verb], "apiGroups": [group], "resources": [resource], "resourceNames": names}
    name = whole.create(f"{RBAC}/clusterroles", {"metadata": {"generateName": "r-"}, "rules": [rule]})["metadata"][
        "name"
    ]
    binding = {"roleRef": {"kind": "ClusterRole", "name": name}, "subjects": [{"kind": "User", "name": user}]}
    whole.create(f"{RBAC}/clusterrolebindings", {"metadata": {"name": name}, **binding})


def as_user(space: Space, user: str) -> Space:
    return Space(space.api.acting_as(user), space.name)


def condition(obj: Object, kind: str) -> Object:
    return get_condition(obj["status"].get("conditions"), kind) or {}
