"""Deletes the objects that both API servers start with, and compares which of them come back."""

import contextlib

import pytest

from kubus.actors.apiserver.resources.registry import REGISTRY
from tests.judges.differential.api.campaign import Server, started
from tests.judges.differential.api.cases import Case
from tests.support.polling import eventually

pytestmark = pytest.mark.long

SLOWEST_CONTROLLER_S = 75  # kube-apiserver checks its Namespaces and FlowSchemas once a minute


def uids_by_path(server: Server) -> dict[str, str]:
    found = {}
    for resource in (each for each in REGISTRY if "delete" in each.verbs):
        base = f"/apis/{resource.api_version}" if resource.group else "/api/v1"
        server.send(Case("list", "GET", f"{base}/{resource.plural}"), None)
        response = server.receive()
        for obj in () if response.status == 404 else response.json()["items"]:  # older versions lack some kinds
            scope = f"/namespaces/{obj['metadata']['namespace']}" if resource.namespaced else ""
            found[f"{base}{scope}/{resource.plural}/{obj['metadata']['name']}"] = obj["metadata"]["uid"]
    return found


def remove(server: Server, path: str) -> None:
    """Delete an object, and do the work of the controllers that would finalize it."""
    server.send(Case("delete", "DELETE", path), None)
    obj = server.receive().json()
    if obj["metadata"].get("deletionTimestamp"):
        is_namespace = obj["kind"] == "Namespace"
        obj["spec" if is_namespace else "metadata"]["finalizers"] = []
        del obj["metadata"]["resourceVersion"]
        server.send(Case("update", "PUT", f"{path}/finalize" if is_namespace else path), obj)
        assert server.receive().is_success, path


@pytest.mark.timeout(600)
def test_the_same_objects_come_back():
    with started() as campaign:
        before = [uids_by_path(server) for server in campaign.servers]
        # Kubus registers its own APIServices again at once, and kube-apiserver only at its next start.
        common = sorted(path for path in before[0].keys() & before[1].keys() if "/apiservices/" not in path)
        print("only in the reference:", *sorted(before[1].keys() - before[0].keys()), sep="\n  ")
        for server in campaign.servers:
            for path in common:
                remove(server, path)

        def fates(side: int) -> dict[str, str]:
            now = uids_by_path(campaign.servers[side])
            return {path: {None: "gone", before[side][path]: "kept"}.get(now.get(path), "back") for path in common}

        namespace = "/api/v1/namespaces/kube-node-lease"
        eventually(lambda: "spec" in campaign.servers[1].get(namespace), namespace, SLOWEST_CONTROLLER_S)
        with contextlib.suppress(AssertionError):  # the assertion below shows what still differs
            eventually(lambda: fates(0) == fates(1), "the same objects", SLOWEST_CONTROLLER_S / 3)
        own, expected = fates(0), fates(1)
        assert {path: (own[path], fate) for path, fate in expected.items() if own[path] != fate} == {}
        assert set(expected.values()) == {"gone", "kept", "back"}
