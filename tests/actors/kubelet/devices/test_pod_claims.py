"""Tests for preparing and unpreparing ResourceClaims across crashes, with a real gRPC driver."""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
import structlog

from kubus.actors.kubelet.devices.dra_drivers import DRA_SERVICES, ResourceSliceCleaner
from kubus.actors.kubelet.devices.pod_claims import DevicePreparationError
from kubus.actors.kubelet.plugins.plugin import DRA, Plugin, PluginCallError, PluginRejectedError
from kubus.actors.kubelet.plugins.proto import dra_pb2
from kubus.bus import Unavailable
from tests.actors.kubelet.devices.claim_node import NAME, Node, Object, claim
from tests.actors.kubelet.plugins.grpc_server import serving


def pod(name: str, *requests: str) -> Object:
    wanted = [{"name": "g", **({"request": request} if request else {})} for request in requests]
    container = {"name": "c", "resources": {"claims": wanted}}
    spec = {"containers": [container], "resourceClaims": [{"name": "g", "resourceClaimName": "gpu"}]}
    return {"metadata": {"name": name, "namespace": "default", "uid": f"uid-{name}"}, "spec": spec}


def run(folder: Path, scenario: Callable[[Node], Awaitable[None]]) -> None:
    async def main() -> None:
        node = Node(folder)
        answers = {"NodePrepareResources": node.prepare, "NodeUnprepareResources": node.unprepare}
        async with serving(folder / "dra.sock", dra_pb2, answers):
            await scenario(node)

    asyncio.run(main())


def test_shared_claim_is_prepared_once_and_unprepared_after_the_last_pod(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        with pytest.raises(DevicePreparationError, match=f"DRA driver {NAME} is not registered"):
            await node.claims.prepare(pod("a"))
        assert not set(node.claims.pod_uids_with_devices())  # so the Pod can terminate without the driver
        await node.drivers.register(node.plugin)
        await asyncio.gather(node.claims.prepare(pod("a")), node.claims.prepare(pod("b")))
        assert node.prepared == ["gpu"]

        node.restart()
        assert set(node.claims.pod_uids_with_devices()) == {"uid-a", "uid-b"}
        for requests, ids in {("",): 2, ("gpu",): 2, ("other",): 2, (): 0}.items():
            claiming_pod = pod("a", *requests)
            assert len(node.claims.cdi_ids(claiming_pod, claiming_pod["spec"]["containers"][0])) == ids
        await node.claims.release("uid-a")
        assert node.prepared == ["gpu"]
        with pytest.raises(PluginCallError, match="is not registered"):
            await node.claims.release("uid-b")
        await node.drivers.register(node.plugin)
        await node.claims.release("uid-b")
        await node.claims.release("uid-b")
        assert node.prepared == [] and not set(node.claims.pod_uids_with_devices())

    run(tmp_path, scenario)


def test_claim_is_unprepared_after_a_failed_prepare(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.drivers.register(node.plugin)
        node.fault = "no power"
        with pytest.raises(DevicePreparationError, match="NodePrepareResources failed for ResourceClaim gpu: no power"):
            await node.claims.prepare(pod("a"))
        node.fault = ""
        await node.claims.release("uid-a")
        assert node.prepared == []

    run(tmp_path, scenario)


REFUSALS: dict[str, tuple[Object | None, str]] = {
    "nobody": (None, "fetch ResourceClaim gpu: "),
    "others": (claim("gpu", "b"), r"pod a \(uid-a\) is not allowed to use ResourceClaim gpu \(uid-gpu\)"),
    "none": ({**claim("gpu"), "status": {"reservedFor": [{"uid": "uid-a"}]}}, "ResourceClaim gpu: not allocated"),
}


@pytest.mark.parametrize("whose", REFUSALS)
def test_pod_can_use_only_its_own_claims(tmp_path: Path, whose: str) -> None:
    stored, why = REFUSALS[whose]

    async def scenario(node: Node) -> None:
        node.stored = {"gpu": stored} if stored else {}
        with pytest.raises(DevicePreparationError, match=why):
            await node.claims.prepare(pod("a"))

    run(tmp_path, scenario)


def test_driver_with_unsupported_version_is_rejected(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        old = Plugin(DRA, NAME, tmp_path / "dra.sock", ("v1alpha4.Node",))
        with pytest.raises(PluginRejectedError, match="supports neither"):
            await node.drivers.register(old)
        newer = Plugin(DRA, NAME, tmp_path / "newer.sock", DRA_SERVICES[:1])
        await node.drivers.register(node.plugin)
        await node.drivers.register(newer)
        await node.drivers.deregister(node.plugin)
        node.drivers.check_registered(NAME)
        await node.drivers.deregister(newer)
        with pytest.raises(PluginCallError):
            node.drivers.check_registered(NAME)

    run(tmp_path, scenario)


def test_extended_resource_request_gets_dra_devices(tmp_path: Path) -> None:
    mapping = {"containerName": "c", "resourceName": "e.com/gpu", "requestName": "gpu"}
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "own", "requestMappings": [mapping]}}
    claiming_pod = {**pod("a"), "spec": {"containers": [{"name": "c"}, {"name": "other"}]}, "status": status}

    async def scenario(node: Node) -> None:
        await node.drivers.register(node.plugin)
        node.stored["own"] = claim("own", "a")
        with pytest.raises(DevicePreparationError, match="was not created for pod default/a"):
            await node.claims.prepare(claiming_pod)
        node.stored["own"] = claim("own", "a", ownerReferences=[{"uid": "uid-a", "controller": True}])
        await node.claims.prepare(claiming_pod)
        assert node.prepared == ["own"]
        has, other = (node.claims.cdi_ids(claiming_pod, one) for one in claiming_pod["spec"]["containers"])
        assert (has, other) == (("e.com/gpu=0", "e.com/net=1"), ())
        await node.claims.release("uid-a")
        assert node.prepared == []

    run(tmp_path, scenario)


class SliceApi:
    """Records the field selectors of the requests that delete ResourceSlices."""

    def __init__(self) -> None:
        self.deleted: list[str] = []
        self.is_down = False

    async def delete_collection(self, resource: str, namespace: None, *, field_selector: str) -> None:
        if self.is_down:
            raise Unavailable("the API server is down")
        self.deleted.append(field_selector)


def test_resource_slices_are_deleted_once_their_driver_has_been_unavailable_for_30_seconds(tmp_path: Path) -> None:
    async def scenario() -> None:
        node, api = Node(tmp_path), SliceApi()

        def start_cleaner() -> ResourceSliceCleaner:
            return ResourceSliceCleaner(tmp_path / "drivers", "w1", node.drivers, api, structlog.get_logger())

        async def deletions(cleaner: ResourceSliceCleaner, *times_s: float) -> list[str]:
            api.deleted = []
            for now_s in times_s:
                await cleaner.check(now_s)
            return api.deleted

        cleaner, selector = start_cleaner(), f"spec.nodeName=w1,spec.driver={NAME}"
        successor = dataclasses.replace(node.plugin, endpoint=tmp_path / "new.sock")
        async with serving(node.plugin.endpoint, dra_pb2, {}):
            await node.drivers.register(node.plugin)
            cleaner.add_driver(NAME)
            await node.drivers.register(successor)
            await node.drivers.deregister(successor)  # a failed rolling update
            assert await deletions(cleaner, 0, 100) == []
        assert await deletions(cleaner, 101, 130) == []
        assert await deletions(cleaner, 131, 200, 300) == [selector]

        node.restart()
        cleaner, api.is_down = start_cleaner(), True
        assert await deletions(cleaner, 0, 30) == []
        api.is_down = False
        assert await deletions(cleaner, 35, 40) == [selector]
        assert await deletions(start_cleaner(), 0, 30) == []

    asyncio.run(scenario())


def test_other_claims_are_prepared_if_one_already_is(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.drivers.register(node.plugin)
        await node.claims.prepare(pod("a"))
        node.stored["own"], second = claim("own", "b"), pod("b")
        second["spec"]["resourceClaims"].append({"name": "own", "resourceClaimName": "own"})
        await node.claims.prepare(second)
        assert node.prepared == ["gpu", "own"]

    run(tmp_path, scenario)


def test_retried_preparation_records_each_device_once_with_its_share(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.drivers.register(node.plugin)
        node.fault = "no power"
        with pytest.raises(DevicePreparationError):
            await node.claims.prepare(pod("a"))
        node.fault, node.share_id = "", "share"
        await node.claims.prepare(pod("a"))
        node.restart()
        devices = node.claims.devices_of_request(pod("a"), "g", "")
        assert [(device.name, device.share_id) for device in devices] == [("0", "share"), ("1", "")]

    run(tmp_path, scenario)


def test_claim_that_is_being_unprepared_is_prepared_again_for_the_next_pod(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        await node.drivers.register(node.plugin)
        await node.claims.prepare(pod("a"))
        await asyncio.gather(node.claims.release("uid-a"), node.claims.prepare(pod("b")))
        assert (node.prepared, set(node.claims.pod_uids_with_devices())) == (["gpu"], {"uid-b"})

    run(tmp_path, scenario)


def test_devices_of_a_claim_from_a_template_are_found_by_its_name_in_the_pod(tmp_path: Path) -> None:
    async def scenario(node: Node) -> None:
        owner = pod("a") | {"status": {"resourceClaimStatuses": [{"name": "g", "resourceClaimName": "a-g"}]}}
        owner["spec"]["resourceClaims"] = [{"name": "g", "resourceClaimTemplateName": "template"}]
        node.stored["a-g"] = claim("a-g", "a", ownerReferences=[{"uid": "uid-a", "controller": True}])
        await node.drivers.register(node.plugin)
        await node.claims.prepare(owner)
        assert [device.name for device in node.claims.devices_of_request(owner, "g", "")] == ["0", "1"]

    run(tmp_path, scenario)


def allocate_devices(node: Node, *skipped_by_device: list[str]) -> None:
    devices = node.stored["gpu"]["status"]["allocation"]["devices"]
    devices["results"] = [devices["results"][0] | {"skipNodeOperations": skipped} for skipped in skipped_by_device]


@pytest.mark.parametrize("skipped", [["*"], ["NodePrepareResources", "NodeUnprepareResources", "Unknown"]])
def test_claim_that_skips_all_operations_needs_no_driver(tmp_path: Path, skipped: list[str]) -> None:
    async def scenario(node: Node) -> None:
        allocate_devices(node, skipped, ["*"])
        await node.claims.prepare(pod("a"))
        node.restart()
        await node.claims.release("uid-a")
        assert node.prepared == [] and not set(node.claims.pod_uids_with_devices())

    run(tmp_path, scenario)


@pytest.mark.parametrize(("other", "left"), [(["NodeUnprepareResources"], ["gpu"]), ([], [])])
def test_operation_is_skipped_only_if_all_devices_of_the_driver_skip_it(tmp_path: Path, other, left) -> None:
    async def scenario(node: Node) -> None:
        allocate_devices(node, ["*"], other)
        await node.drivers.register(node.plugin)
        await node.claims.prepare(pod("a"))
        assert node.prepared == ["gpu"]
        node.restart()
        await node.drivers.register(node.plugin)
        await node.claims.release("uid-a")
        assert node.prepared == left

    run(tmp_path, scenario)
