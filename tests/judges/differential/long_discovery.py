"""Compares discovery with all beta APIs on, as suites such as Gatekeeper's request it from envtest."""

import contextlib
import json
from pathlib import Path

import pytest

from kubus.api.features import tables
from tests.judges.differential import reference
from tests.judges.differential.api.versions import comparable
from tests.processes.envtest.control_plane import (
    ADVERTISED,
    Client,
    ControlPlane,
    create_assets,
    programs_in,
    real_programs,
)

pytestmark = pytest.mark.long

AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


def gates_of_beta_apis(version: str) -> list[str]:
    return sorted({api.gate for api in tables.optional_apis(version)} & set(reference.switchable_gates(version)))


def aggregated_groups(client: Client, path: str) -> list[dict]:
    with contextlib.closing(client.connect()) as connection:
        connection.request("GET", path, headers={"Accept": AGGREGATED})
        return json.load(connection.getresponse())["items"]


def discovery(client: Client, version: str) -> dict[str, object]:
    """Return each entry of both forms of discovery, without alpha versions, which Kubus does not serve."""
    groups = [group for group in client.get("/apis")["groups"] if "alpha" not in group["preferredVersion"]["version"]]
    found: dict[str, object] = {"groups": [group["name"] for group in groups]}
    paths = ["/api/v1"]
    for group in groups:
        versions = [entry["groupVersion"] for entry in group["versions"] if "alpha" not in entry["version"]]
        found[group["name"]] = versions, group["preferredVersion"]
        paths += [f"/apis/{name}" for name in versions]
    for path in paths:
        for resource in client.get(path)["resources"]:
            found[f"{path}/{resource['name']}"] = comparable(resource, version)
    for group in (*aggregated_groups(client, "/api"), *aggregated_groups(client, "/apis")):
        for entry in (entry for entry in group["versions"] if "alpha" not in entry["version"]):
            name = f"aggregated {group['metadata'].get('name', '')}/{entry['version']}"
            found |= {f"{name}/{resource['resource']}": resource for resource in entry["resources"]}
    return found


@pytest.mark.timeout(600)
@pytest.mark.parametrize("with_gates", [False, True], ids=["default gates", "gates of the APIs"])
@pytest.mark.parametrize("apis", ["api/beta", "api/all"])
def test_discovery_agrees_with_all_beta_apis(apis: str, with_gates: bool, tmp_path: Path):
    version = reference.feature_set().version
    flags = [ADVERTISED, f"--runtime-config={apis}=true"]
    flags += [f"--feature-gates={gate}=true" for gate in gates_of_beta_apis(version) if with_gates]
    documents = []
    for programs in (programs_in(create_assets(tmp_path, "--kubernetes-version", version)), real_programs()):
        with ControlPlane(programs, tmp_path, flags) as plane:
            documents.append(discovery(plane.admin, version))
    own, expected = documents
    assert any("beta" in key for key in expected)
    keys = [key for key in own | expected if own.get(key) != expected.get(key)]
    assert not keys, "\n".join(f"{key}: {own.get(key)} | {expected.get(key)}" for key in keys)
