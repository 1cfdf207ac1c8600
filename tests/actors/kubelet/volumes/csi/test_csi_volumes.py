"""Tests for the CSI volume lifecycle in the kubelet, with a fake driver and the real API server."""

import asyncio
import contextlib
import json
import os
from pathlib import Path
from typing import Any

import grpc
import pytest
import structlog

from kubus.actors.kubelet.plugins.plugin import CSI, Plugin, PluginCallError
from kubus.actors.kubelet.resources import CSI_DRIVERS, CSI_NODES
from kubus.actors.kubelet.volumes.csi.csi_volume import CsiVolume, from_inline_volume, is_resize_pending
from kubus.actors.kubelet.volumes.volumes import VolumeError
from kubus.api.meta import rfc3339
from kubus.api.objects.attachments import ATTACHMENTS, attachment_name
from tests.actors.kubelet.sample_pods import pod
from tests.actors.kubelet.volumes.csi.csi_driver import NAME
from tests.actors.kubelet.volumes.csi.world import World

VOLUME = CsiVolume("pv", NAME, "vol-1", fs_type="ext4", stage_secret=("storage", "key"))


def named(name: str) -> dict[str, Any]:
    made = pod()
    return made | {"metadata": made["metadata"] | {"name": name, "uid": f"uid-{name}"}}


def test_volume_is_staged_once_published_per_pod_and_cleaned_up(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        volumes, driver = world.volumes, world.driver
        async with driver.running():
            await world.drivers.register(world.plugin)
            await asyncio.gather(*(volumes.mount(named(name), VOLUME) for name in ("a", "b")))
            assert driver.called_methods() == ["NodeStageVolume", "NodePublishVolume", "NodePublishVolume"]
            assert dict(driver.last("NodeStageVolume").secrets) == {"user": "ada"}
            mounted = tmp_path / "pods/uid-a/volumes/kubernetes.io~csi/pv/mount"
            assert (mounted / "file").read_text() == "vol-1"
            await volumes.mount(named("a"), VOLUME)
            await volumes.unmount("uid-a")
            assert driver.called_methods()[3:] == ["NodeUnpublishVolume"], "it is there already, and b still has it"
            await volumes.unmount("uid-b")
            assert driver.called_methods()[4:] == ["NodeUnpublishVolume", "NodeUnstageVolume"]
            assert [path.name for path in tmp_path.rglob("*") if path.is_file()] == []

    asyncio.run(scenario())


def test_fs_group_is_applied_again_after_a_reboot_but_not_after_a_kubelet_restart(tmp_path: Path) -> None:
    async def scenario() -> None:
        world, user = World(tmp_path, fsGroupPolicy="File"), named("a")
        user["spec"]["securityContext"] = {"fsGroup": os.getgid()}
        file = tmp_path / "pods/uid-a/volumes/kubernetes.io~csi/pv/mount/file"

        async def mode_after_restart() -> int:
            world.restart()
            await world.drivers.register(world.plugin)
            await world.volumes.mount(user, VOLUME)
            return file.stat().st_mode & 0o660

        async with world.driver.running():
            assert await mode_after_restart() == 0o660
            world.places.containers("uid-a").mkdir()
            file.chmod(0o600)
            assert await mode_after_restart() == 0o600
            file.unlink()  # a reboot leaves an empty mount point
            assert await mode_after_restart() == 0o660

    asyncio.run(scenario())


def test_block_volume_is_published_as_a_file_in_the_pod_directory(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(named("a"), CsiVolume("raw", NAME, "vol-2", is_block=True))
            assert (tmp_path / "pods/uid-a/volumes/kubernetes.io~csi/raw/device").is_file()
            await world.volumes.unmount("uid-a")
            assert [path.name for path in tmp_path.rglob("*") if path.is_file()] == []

    asyncio.run(scenario())


def test_registered_drivers_are_published_in_the_api(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
        found = world.api.objects[CSI_NODES.name]["w1"]
        assert found["spec"]["drivers"] == [
            {"name": NAME, "nodeID": "node-7", "topologyKeys": ["example.com/rack"], "allocatable": {"count": 16}}
        ]
        assert found["metadata"]["ownerReferences"][0]["uid"] == world.node()["metadata"]["uid"]
        assert world.node()["metadata"]["labels"] == {"example.com/rack": "7"}
        assert world.came == [NAME]
        successor = Plugin(CSI, NAME, world.driver.socket, ("1.0.0",), is_in_container=False)
        await world.drivers.deregister(successor)
        assert world.drivers.find(NAME), "that was another one"
        await world.drivers.deregister(world.plugin)
        assert world.api.objects[CSI_NODES.name]["w1"]["spec"]["drivers"] is None

    asyncio.run(scenario())


def test_restarted_kubelet_cleans_up_leftover_volumes(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        driver = world.driver
        async with driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(named("a"), VOLUME)
            world.restart()
            with pytest.raises(PluginCallError, match=f"driver name {NAME} not found in the list of registered"):
                await world.volumes.unmount("uid-a")
            await world.drivers.register(world.plugin)
            driver.refuses["NodeUnstageVolume"] = grpc.StatusCode.INTERNAL
            await world.volumes.unmount("uid-a")
            world.tasks[0].cancel()  # the kubelet dies before its retry
            driver.refuses.clear()
            world.restart()
            await world.drivers.register(world.plugin)
            await world.volumes.unstage_unused(NAME)
            assert driver.called_methods().count("NodeUnpublishVolume") == 1
            assert driver.called_methods()[-1] == "NodeUnstageVolume"
            assert [path.name for path in tmp_path.rglob("*") if path.is_file()] == []

    asyncio.run(scenario())


@pytest.mark.parametrize("method", ["NodeUnpublishVolume", "NodeUnstageVolume"])
def test_a_volume_that_cannot_be_released_does_not_hold_up_the_others(tmp_path: Path, method: str) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            for name in ("gone", "other"):
                await world.volumes.mount(named("a"), CsiVolume(name, NAME, name))
            world.driver.refuses[method], world.driver.refused_volume = grpc.StatusCode.NOT_FOUND, "gone"
            keeps_the_pod = method == "NodeUnpublishVolume"
            with pytest.raises(PluginCallError, match="code = NotFound") if keeps_the_pod else contextlib.nullcontext():
                await world.volumes.unmount("uid-a")
            left = [json.loads(path.read_text())["volumeHandle"] for path in tmp_path.rglob("vol_data.json")]
            assert left == ["gone"] * (2 if method == "NodeUnpublishVolume" else 1), "a published volume stays staged"
            world.driver.refuses.clear()
            await (world.volumes.unmount("uid-a") if keeps_the_pod else asyncio.gather(*world.tasks))
            assert [path.name for path in tmp_path.rglob("*") if path.is_file()] == []

    asyncio.run(scenario())


def test_volume_that_could_not_be_unstaged_is_staged_again_for_the_next_pod(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(named("a"), VOLUME)
            world.driver.refuses["NodeUnstageVolume"] = grpc.StatusCode.DEADLINE_EXCEEDED
            await world.volumes.unmount("uid-a")
            await world.volumes.mount(named("b"), VOLUME)
            world.driver.refuses.clear()
            await asyncio.gather(*world.tasks)
            assert world.driver.called_methods()[-3:] == ["NodeUnstageVolume", "NodeStageVolume", "NodePublishVolume"]

    asyncio.run(scenario())


def test_driver_errors_are_retried_with_backoff(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        with pytest.raises(VolumeError, match=f'failed for volume "pv" : .*driver name {NAME} not found'):
            await world.volumes.mount(named("a"), VOLUME)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            world.driver.refuses["NodeStageVolume"] = grpc.StatusCode.NOT_FOUND
            pauses = []
            for _ in range(3):
                with pytest.raises(VolumeError, match="MountVolume.MountDevice failed .* code = NotFound") as raised:
                    await world.volumes.mount(named("a"), VOLUME)
                pauses.append(raised.value.retry_after_s)
            assert pauses == [1, 2, 4]
            await world.volumes.unmount("uid-a")
            assert "NodeUnstageVolume" not in world.driver.called_methods(), (
                "the driver reported that nothing is staged"
            )

    asyncio.run(scenario())


def test_interrupted_mount_is_cleaned_up(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            world.driver.refuses["NodePublishVolume"] = grpc.StatusCode.DEADLINE_EXCEEDED
            with pytest.raises(VolumeError, match="MountVolume.SetUp failed .* code = DeadlineExceeded"):
                await world.volumes.mount(named("a"), VOLUME)
            await world.volumes.unmount("uid-a")
            assert world.driver.called_methods()[-2:] == ["NodeUnpublishVolume", "NodeUnstageVolume"]

    asyncio.run(scenario())


def test_a_volume_is_mounted_once_it_is_attached(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path, attachRequired=True)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            mounting = asyncio.create_task(world.volumes.mount(named("a"), VOLUME))
            async with asyncio.timeout(20):
                while not world.node()["status"].get("volumesInUse"):
                    await asyncio.sleep(0.001)
            assert world.node()["status"]["volumesInUse"] == [VOLUME.unique_name]
            name = attachment_name(VOLUME.source, "w1")
            status = {"attached": True, "attachmentMetadata": {"device": "/dev/sdx"}}
            spec = {"attacher": NAME, "nodeName": "w1", "source": {"persistentVolumeName": "pv"}}
            world.api.put(ATTACHMENTS, {"metadata": {"name": name}, "spec": spec, "status": status})
            attached = [{"name": VOLUME.unique_name, "devicePath": ""}]
            world.api.edit("nodes", "w1", {"status": {"volumesAttached": attached}}, "status")
            assert world.driver.called_methods() == []
            world.attachments.node_changed()
            await asyncio.wait_for(mounting, 20)
            assert dict(world.driver.last("NodePublishVolume").publish_context) == {"device": "/dev/sdx"}
            world.restart()
            assert world.volumes.volumes_in_use == [VOLUME.unique_name], "the volume is in use right after a restart"
            await world.drivers.register(world.plugin)
            await world.volumes.unmount("uid-a")
            assert "volumesInUse" not in world.node()["status"]

    asyncio.run(scenario())


def test_inline_volume_is_republished_with_pod_info(tmp_path: Path) -> None:
    async def scenario() -> None:
        spec = {"volumeLifecycleModes": ["Ephemeral"], "podInfoOnMount": True, "requiresRepublish": True}
        world = World(tmp_path, **spec)
        volume = from_inline_volume(
            named("a"), {"name": "v", "csi": {"driver": NAME, "volumeAttributes": {"size": "1"}}}
        )
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(named("a"), volume)
            context = dict(world.driver.last("NodePublishVolume").volume_context)
            assert (context["size"], context["csi.storage.k8s.io/pod.uid"]) == ("1", "uid-a")
            due_s = world.volumes.next_refresh_time_s("uid-a")
            assert due_s is not None
            await world.volumes.mount(named("a"), volume)
            world.clock.advance(due_s - world.clock.wall())
            await world.volumes.mount(named("a"), volume)
            assert world.driver.called_methods() == ["NodePublishVolume"] * 2, "such a volume is not staged"
            world.clock.jump(-3600)
            await world.volumes.mount(named("a"), volume)
            assert world.driver.called_methods() == ["NodePublishVolume"] * 3
            assert world.volumes.is_published("uid-a", volume), "regardless of the driver's next response"
            await world.volumes.unmount("uid-a")
            assert world.volumes.next_refresh_time_s("uid-a") is None

    asyncio.run(scenario())


def test_file_system_is_expanded_after_a_volume_resize(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        modes = {"accessModes": ["ReadWriteOnce"]}
        spec = {"capacity": {"storage": "2Gi"}, "csi": {"driver": NAME, "volumeHandle": "vol-1"}, **modes}
        world.api.put("persistentvolumes", {"metadata": {"name": "pv"}, "spec": spec})
        spec = {"resources": {"requests": {"storage": "2Gi"}}, **modes}
        pending = {"type": "FileSystemResizePending", "status": "True"}
        status = {"capacity": {"storage": "1Gi"}, "conditions": [pending, {"type": "Other", "status": "True"}]}
        claim = world.api.put(
            "persistentvolumeclaims",
            {"metadata": {"name": "c", "namespace": "default"}, "spec": spec, "status": status},
        )
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(named("a"), VOLUME)
            world.driver.refuses["NodeExpandVolume"] = grpc.StatusCode.FAILED_PRECONDITION
            with pytest.raises(VolumeError, match="NodeExpandVolume failed .* FailedPrecondition"):
                await world.volumes.expand("uid-a", VOLUME, claim)
            world.driver.refuses.clear()
            await world.volumes.mount(named("b"), VOLUME)
            world.driver.calls.clear()
            expansions = [world.volumes.expand(uid, VOLUME, claim) for uid in ("uid-a", "uid-b")]
            await asyncio.gather(*expansions, world.volumes.unmount("uid-a"))
            assert world.driver.called_methods() == ["NodeExpandVolume", "NodeUnpublishVolume"]
        request = world.driver.last("NodeExpandVolume")
        assert (request.capacity_range.required_bytes, Path(request.volume_path).name) == (2**31, "mount")
        claim_status = world.api.objects["persistentvolumeclaims"]["default/c"]["status"]
        assert claim_status["capacity"] == {"storage": "2Gi"}
        assert [item["type"] for item in claim_status["conditions"]] == ["Other"]

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("code", "requested", "outcome", "conditions"),
    [
        ("UNAVAILABLE", "2Gi", "NodeResizeInProgress", []),
        ("INTERNAL", "2Gi", "NodeResizeInProgress", ["NodeResizeError"]),
        ("INTERNAL", "1500Mi", "NodeResizeInfeasible", ["NodeResizeError"]),
        ("OUT_OF_RANGE", "2Gi", "NodeResizeInfeasible", ["NodeResizeError"]),
    ],
)
def test_failed_expansion_is_reported_in_the_claim(tmp_path: Path, code, requested, outcome, conditions) -> None:
    async def scenario() -> None:
        world, modes = World(tmp_path), {"accessModes": ["ReadWriteOnce"]}
        spec = {"capacity": {"storage": "2Gi"}, "csi": {"driver": NAME, "volumeHandle": "vol-1"}, **modes}
        world.api.put("persistentvolumes", {"metadata": {"name": "pv"}, "spec": spec})
        spec = {"resources": {"requests": {"storage": requested}}, **modes}
        status = {"capacity": {"storage": "1Gi"}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
        metadata = {"name": "c", "namespace": "default"}
        claim = world.api.put("persistentvolumeclaims", {"metadata": metadata, "spec": spec, "status": status})
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(named("a"), VOLUME)
            world.driver.refuses["NodeExpandVolume"] = grpc.StatusCode[code]
            with pytest.raises(VolumeError, match="NodeExpandVolume failed"):
                await world.volumes.expand("uid-a", VOLUME, claim)
        claim = world.api.objects["persistentvolumeclaims"]["default/c"]
        assert claim["status"]["allocatedResourceStatuses"] == {"storage": outcome}
        assert [item["type"] for item in claim["status"].get("conditions") or ()] == conditions
        assert is_resize_pending(claim) == (outcome == "NodeResizeInProgress")

    asyncio.run(scenario())


def test_volume_limit_is_updated_periodically_until_the_driver_deregisters(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        # gRPC needs real time, and the API accepts no period below ten seconds.
        world.api.edit_stored(CSI_DRIVERS.name, NAME, {"spec": {"nodeAllocatableUpdatePeriodSeconds": 0.01}})
        async with world.driver.running(), asyncio.timeout(20):
            await world.drivers.register(world.plugin)
            changes = world.api.client.source(CSI_NODES).watch(str(world.api.feed.revision))
            updates = asyncio.create_task(world.volumes.run_volume_limit_updates(NAME))
            for limit in (15, 14):
                world.driver.limit = limit
                _, csi_node, _ = await anext(changes)
                assert csi_node["spec"]["drivers"][0]["allocatable"] == {"count": limit}
            await world.drivers.deregister(world.plugin)
            await updates
        assert world.api.objects[CSI_NODES.name]["w1"]["spec"]["drivers"] is None

    asyncio.run(scenario())


def test_failed_republish_keeps_the_mount_and_tokens_can_be_secrets(tmp_path: Path) -> None:
    async def scenario() -> None:
        spec = {"tokenRequests": [{"audience": "a"}], "serviceAccountTokenInSecrets": True, "requiresRepublish": True}
        world = World(tmp_path, podInfoOnMount=False, **spec)
        world.api.put("serviceaccounts", {"metadata": {"name": "default", "namespace": "default"}})
        user = world.api.put("pods", pod(serviceAccountName="default"))
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(user, VOLUME)
            request, files = world.driver.last("NodePublishVolume"), sorted(tmp_path.rglob("*"))
            assert "csi.storage.k8s.io/serviceAccount.tokens" in request.secrets and not request.volume_context
            world.clock.advance(3600)
            world.driver.refuses["NodePublishVolume"] = grpc.StatusCode.FAILED_PRECONDITION
            with pytest.raises(VolumeError):
                await world.volumes.mount(user, VOLUME)
            assert sorted(tmp_path.rglob("*")) == files

    asyncio.run(scenario())


def test_driver_receives_service_account_tokens(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path, tokenRequests=[{"audience": "cloud"}], podInfoOnMount=False)
        world.api.put("serviceaccounts", {"metadata": {"name": "default", "namespace": "default"}})
        user = world.api.put("pods", pod(serviceAccountName="default"))
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(user, VOLUME)
        context = dict(world.driver.last("NodePublishVolume").volume_context)
        assert context.keys() == {"csi.storage.k8s.io/serviceAccount.tokens"}
        ((audience, issued),) = json.loads(context["csi.storage.k8s.io/serviceAccount.tokens"]).items()
        assert (audience, issued["expirationTimestamp"]) == ("cloud", rfc3339(world.clock.wall() + 3600))
        review = {"spec": {"token": issued["token"], "audiences": ["cloud"]}}
        status = (await world.api.client.create("tokenreviews.authentication.k8s.io", review))["status"]
        assert status["user"]["username"] == "system:serviceaccount:default:default"

    asyncio.run(scenario())


def test_node_without_drivers_has_a_csinode(tmp_path: Path) -> None:
    async def scenario() -> None:
        world, registered = World(tmp_path), asyncio.Event()
        registered.set()
        await world.drivers.csi_node.create(registered, structlog.get_logger())
        (owner,) = world.api.objects[CSI_NODES.name]["w1"]["metadata"]["ownerReferences"]
        assert owner["uid"] == world.node()["metadata"]["uid"]

    asyncio.run(scenario())


def test_shared_volume_is_expanded_after_another_node_has_expanded_it(tmp_path: Path) -> None:
    async def scenario() -> None:
        world = World(tmp_path)
        async with world.driver.running():
            await world.drivers.register(world.plugin)
            await world.volumes.mount(named("a"), VOLUME)
            world.driver.calls.clear()
            for size in ("1Gi", "1Gi", "2Gi", "2Gi"):
                await world.volumes.follow_expansion("uid-a", VOLUME, {"status": {"capacity": {"storage": size}}})
            assert world.driver.called_methods() == ["NodeExpandVolume"]
        assert world.driver.last("NodeExpandVolume").capacity_range.required_bytes == 2**31

    asyncio.run(scenario())
