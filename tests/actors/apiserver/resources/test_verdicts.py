"""Tests that built-in kinds get the verdicts of kube-apiserver, and that objects from laxer releases stay usable."""

import asyncio
from collections.abc import Awaitable, Callable

from kubus.actors.apiserver.resources.prepare import prepare_for_create
from kubus.api import features
from tests.actors.apiserver.api_harness import Api, serving, with_account
from tests.actors.apiserver.resources.objects import NOW, UID, created, decoded, resource
from tests.actors.apiserver.resources.verdicts import TABLE, Object, find_mismatches, with_changes

ENTRIES = {entry["object"]["kind"]: entry for entry in TABLE}
FINALIZER = "example.com/keep"


def run(test: Callable[[Api], Awaitable[None]]) -> None:
    async def main() -> None:
        async with serving() as api:
            await with_account(api)
            await test(api)

    asyncio.run(main())


async def store_without_validation(api: Api, obj: Object) -> None:
    """Store an object as it is, as an earlier release may have."""
    row, metadata = resource(obj["kind"], obj["apiVersion"]), obj["metadata"]
    stored = obj if row.conversion is None else row.conversion.to_stored(obj)
    await api.server.store.create(row, metadata.get("namespace", ""), metadata["name"], stored)
    await api.server.barrier.wait_until_fresh()


@features.using(features.FeatureSet("1.36"))  # 1.37 allows the SELinux policy MountOption
def test_changes_get_the_verdicts_of_kubernetes():
    async def check(api: Api) -> None:
        assert [line for entry in TABLE for line in await find_mismatches(entry, api.call)] == []

    run(check)


def test_stored_object_with_an_invalid_field_can_be_updated_and_deleted():
    """Store each object that the table rejects on create. Its metadata and status must still be writable."""
    cases = [
        (entry, changes)
        for entry in TABLE
        for verb, changes, expected in entry["cases"]
        if verb == "create" and isinstance(expected, str)
    ]
    assert len(cases) > 50

    async def check(api: Api) -> None:
        for entry, changes in cases:
            given = with_changes(entry["object"], changes | {"metadata.finalizers": [FINALIZER]})
            row, path = resource(given["kind"], given["apiVersion"]), f"{entry['path']}/{given['metadata']['name']}"
            obj = decoded(given["kind"], given, given["apiVersion"])
            prepare_for_create(row, obj, UID, NOW)
            await store_without_validation(api, obj)
            requests = [(path, {"metadata": {"labels": {"new": "label"}}})]
            requests += [(f"{path}/{part}", {}) for part in ("status", "resize") if part in row.subresources]
            for target, patch in requests:
                status, body = await api.patch(target, patch)
                assert status == 200, (changes, target, body)
            await api.must("DELETE", path)
            assert (await api.patch(path, {"metadata": {"finalizers": None}}))[0] == 200, changes
            assert (await api.get(path))[0] == 404, changes

    run(check)


def test_ratcheting_does_not_excuse_a_new_invalid_value():
    async def check(api: Api) -> None:
        entry = ENTRIES["ResourceQuota"]
        quota = created("ResourceQuota", entry["object"]) | {"status": {"used": {"old": "1"}}}
        quota["spec"]["hard"]["old"] = "1"
        await store_without_validation(api, quota)
        for part, target in (("spec", "x"), ("status", "x/status")):
            assert (await api.patch(f"{entry['path']}/{target}", {part: {"hard": {"pods": "1"}}}))[0] == 200
            status, body = await api.patch(f"{entry['path']}/{target}", {part: {"hard": {"new": "1"}}})
            assert (status, {cause["field"] for cause in body["details"]["causes"]}) == (422, {f"{part}.hard[new]"})

    run(check)


def test_new_defaults_do_not_change_the_template_of_a_stored_daemon_set():
    async def check(api: Api) -> None:
        entry = ENTRIES["DaemonSet"]
        stored, path = created("DaemonSet", entry["object"]), f"{entry['path']}/x"
        del stored["metadata"]["annotations"]
        stored["spec"]["template"]["spec"]["containers"][0]["resources"] = {"limits": {"cpu": "500u"}}
        await store_without_validation(api, stored)
        for patch in ({"metadata": {"labels": {"a": "b"}}}, {"spec": {"minReadySeconds": 1}}):
            _, updated = await api.patch(path, patch)
            assert updated["spec"]["template"] == stored["spec"]["template"]
            assert "annotations" not in updated["metadata"]
        _, updated = await api.patch(path, {"spec": {"template": {"spec": {"hostname": "a"}}}})
        assert updated["metadata"]["annotations"] == {"deprecated.daemonset.template.generation": "1"}

    run(check)


def test_replica_set_of_a_deployment_keeps_the_quantities_of_its_template():
    """The Deployment controller would not recognize a ReplicaSet whose template was rounded."""
    change = {"kind": "ReplicaSet", "spec.template.spec.containers.0.resources": {"limits": {"cpu": "500u"}}}
    owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "x", "uid": "u", "controller": True}
    for owners, expected in (([owner], "500u"), (None, "1m")):
        obj = with_changes(ENTRIES["DaemonSet"]["object"], change | {"metadata.ownerReferences": owners})
        (container,) = created("ReplicaSet", obj)["spec"]["template"]["spec"]["containers"]
        assert container["resources"]["limits"]["cpu"] == expected


def test_admin_access_to_devices_is_allowed_in_a_labeled_namespace():
    async def check(api: Api) -> None:
        namespace, entry = "/api/v1/namespaces/default", ENTRIES["ResourceClaim"]
        claim = with_changes(entry["object"], {"spec.devices.requests.0.exactly.adminAccess": True})
        for value, expected in (("True", 422), ("true", 201)):
            await api.patch(namespace, {"metadata": {"labels": {"resource.kubernetes.io/admin-access": value}}})
            assert (await api.post(entry["path"], claim))[0] == expected
        result = {"request": "a", "driver": "a", "pool": "a", "device": "a", "adminAccess": True}
        allocated = {"status": {"allocation": {"devices": {"results": [result]}}}}
        assert (await api.patch(f"{entry['path']}/x/status", allocated))[0] == 200
        await api.patch(namespace, {"metadata": {"labels": None}})
        reserved = {"status": {"reservedFor": [{"resource": "pods", "name": "a", "uid": "u"}]}}
        assert (await api.patch(f"{entry['path']}/x/status", reserved))[0] == 200

    run(check)


def test_quality_of_service_includes_the_defaults_of_a_limit_range():
    async def check(api: Api) -> None:
        limits = {"spec.limits": [{"type": "Container", "default": {"cpu": "1", "memory": "1Gi"}}]}
        await api.must("POST", ENTRIES["LimitRange"]["path"], with_changes(ENTRIES["LimitRange"]["object"], limits))
        await api.server.barrier.wait_until_fresh()
        pod = with_changes(ENTRIES["Pod"]["object"], {"spec.containers.0.resources": None})
        assert (await api.must("POST", ENTRIES["Pod"]["path"], pod))["status"]["qosClass"] == "Guaranteed"

    run(check)


def test_persistent_volume_records_the_time_of_a_phase_change():
    async def check(api: Api) -> None:
        entry = ENTRIES["PersistentVolume"]
        await store_without_validation(api, created("PersistentVolume", entry["object"]))
        for status, is_kept in (({"message": "a", "lastPhaseTransitionTime": None}, True), ({"phase": "Bound"}, False)):
            _, volume = await api.patch(f"{entry['path']}/x/status", {"status": status})
            assert (volume["status"]["lastPhaseTransitionTime"] == NOW) == is_kept

    run(check)
