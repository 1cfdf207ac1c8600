"""Compares what depends on the version with the reference: the gates, discovery, and the default RBAC policy."""

import re

from kubus.api import features
from kubus.api.features import tables
from tests.judges.differential.api.campaign import Server
from tests.judges.differential.api.cases import Case, Json

OWN_GROUP = "metrics.k8s.io"  # an add-on in Kubernetes
RBAC = "/apis/rbac.authorization.k8s.io/v1"


def comparable(resource: Json, version: str) -> Json:
    """Return an entry of a resource list. Kubus stores beta APIs as v1, so their storage version differs."""
    has_beta = any(api.resource == resource["name"] for api in tables.optional_apis(version))
    return resource | ({"storageVersionHash": ""} if has_beta else {}) | {"verbs": sorted(resource["verbs"])}


def discovery(server: Server) -> Json:
    """Return the groups and their resources."""
    groups = [group for group in server.get("/apis")["groups"] if group["name"] != OWN_GROUP]
    documents = {"groups": groups, "version": sorted(server.get("/version"))}
    for path in ("/api/v1", *(f"/apis/{entry['groupVersion']}" for group in groups for entry in group["versions"])):
        for resource in server.get(path)["resources"]:
            documents[f"{path}/{resource['name']}"] = comparable(resource, features.current().version)
    return documents


def permissions(server: Server) -> set[tuple[str, ...]]:
    """Return what the roles allow, except for the aggregated roles, which a controller fills, and Kubus' own."""
    return {
        (role["metadata"]["name"], verb, group, target, name)
        for kind in ("clusterroles", "roles")
        for role in server.get(f"{RBAC}/{kind}")["items"]
        if "aggregationRule" not in role and not role["metadata"]["name"].startswith("kubus:")
        for rule in role["rules"]
        for verb in rule["verbs"]
        for group in rule.get("apiGroups", [""])
        for target in rule.get("resources") or rule["nonResourceURLs"]
        for name in rule.get("resourceNames", [""])
        if target != "devicetaintrules"  # an alpha API in the compared versions, which Kubus does not serve
    }


def gate_differences(reference: Server) -> list[str]:
    reference.send(Case("get", "GET", "/metrics"), None)
    reported = re.findall(r'_feature_enabled\{name="(\w+)",stage="\w*"} (\d)', reference.receive().body.decode())
    assert len(reported) > 100
    return [
        name
        for name, value in reported
        if name not in ("AllAlpha", "AllBeta") and features.enabled(name) != (value == "1")
    ]


def differences(servers: list[Server]) -> list[object]:
    (own, expected), (granted, expected_grants) = map(discovery, servers), map(permissions, servers)
    documents = [(key, own.get(key), expected.get(key)) for key in own | expected if own.get(key) != expected.get(key)]
    return [*gate_differences(servers[1]), *documents, *sorted(granted ^ expected_grants)]
