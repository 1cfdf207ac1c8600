"""Tests that typical manifests are accepted however they are sent, and that resending changes nothing."""

import copy
from typing import Any

from kubus.actors.apiserver.resources.registry import REGISTRY
from tests.actors.apiserver.api_harness import with_api
from tests.actors.apiserver.resources.documents import DOCUMENTS, path_of

# These need a key or a later Kubernetes version; test_api_certificates and tests/simulated/control_plane have them.
ELSEWHERE = {
    "CertificateSigningRequest",
    "ClusterTrustBundle",
    "DeviceTaintRule",
    "PodCertificateRequest",
    "StorageVersionMigration",
}

LOOKED_AFTER = {"CustomResourceDefinition", "APIService"}


def test_every_stored_kind_has_a_document():
    written = {(obj["apiVersion"], obj["kind"]) for obj in DOCUMENTS}
    missing = {(r.api_version, r.kind) for r in REGISTRY if not r.is_virtual} - written
    assert {kind for _, kind in missing} == ELSEWHERE


def meant(obj: dict[str, Any]) -> dict[str, Any]:
    """Return an object without the fields that controllers write concurrently."""
    if obj["kind"] not in LOOKED_AFTER:
        return obj
    metadata = {
        name: part for name, part in obj["metadata"].items() if name not in ("resourceVersion", "managedFields")
    }
    return {name: part for name, part in obj.items() if name != "status"} | {"metadata": metadata}


@with_api()
async def test_resending_a_created_manifest_changes_nothing(api):
    for obj in DOCUMENTS:
        path = path_of(api, obj)
        status, made = await api.post(path, obj)
        assert status == 201, (obj["kind"], made)
        name = made["metadata"]["name"]
        resent = made if obj["kind"] == "APIService" else meant(made)  # its update needs the resourceVersion
        status, same = await api.put(f"{path}/{name}", copy.deepcopy(resent))
        assert (status, meant(same)) == (200, meant(made)), obj["kind"]
        status, same = await api.patch(f"{path}/{name}", obj, "strategic")  # as kubectl does
        assert (status, meant(same)) == (200, meant(made)), obj["kind"]


@with_api()
async def test_applying_a_manifest_twice_changes_nothing(api):
    for obj in DOCUMENTS:
        path = f"{path_of(api, obj)}/{obj['metadata']['name']}?fieldManager=people&force=true"
        options = {"content_type": "application/apply-patch+yaml"}
        status, made = await api.call("PATCH", path, obj, **options)
        assert status == 201, (obj["kind"], made)
        for query in ("", "&dryRun=All"):
            status, same = await api.call("PATCH", path + query, obj, **options)
            assert (status, meant(same)) == (200, meant(made)), obj["kind"]
