"""Changes in how the kubelet sets up volumes, and in what it reports about them."""

import asyncio
import contextlib
import dataclasses
import itertools
import os
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
import structlog

from kubus.actors.kubelet.environment.environment import PodEnvironment
from kubus.actors.kubelet.environment.objects import ObjectCache
from kubus.actors.kubelet.environment.pod_files import PodFiles
from kubus.actors.kubelet.environment.tokens import TokenCache
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods.admission import PodRejectedError, attach_limit_reason
from kubus.actors.kubelet.resources import CSI_NODES
from kubus.actors.kubelet.volumes import atomic, ownership
from kubus.actors.kubelet.volumes.claims import PvcResolver
from kubus.actors.kubelet.volumes.content import VolumeFile
from kubus.actors.kubelet.volumes.csi import attachments
from kubus.actors.kubelet.volumes.volumes import VolumeError, Volumes
from kubus.api import features
from kubus.api.objects.attachments import ATTACHMENTS, attachment_name
from kubus.runtime.informer import Informer
from tests.actors.kubelet.node import world as kubelet
from tests.actors.kubelet.sample_pods import container, pod
from tests.actors.kubelet.volumes.csi.csi_driver import NAME
from tests.actors.kubelet.volumes.csi.world import World
from tests.simulated.upstream_changes.probes import changes_in

SOURCE = {"driver": NAME, "volumeHandle": "vol-1", "fsType": "ext4"}
NOT_A = "hostPath type check failed: /dev/null is not a"


def user_of_claim(*volumes: str, **spec) -> dict:
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in volumes]
    claims = [{"name": name, "persistentVolumeClaim": {"claimName": "data"}} for name in volumes]
    return pod(container("web", volumeMounts=mounts), volumes=claims, **spec)


@contextlib.asynccontextmanager
async def node_with_claim(directory: Path, **driver) -> AsyncIterator[tuple[World, PodFiles, list[tuple[str, str]]]]:
    """Yield a node with a CSI driver and the bound claim `data`, and the reasons and messages of its Events."""
    world, log, tasks, events = World(directory, **driver), structlog.get_logger(), [], []
    api, size, modes = world.api.client, {"storage": "1Gi"}, {"accessModes": ["ReadWriteOnce"]}
    claim = {"metadata": {"name": "data", "namespace": "default"}, "status": {"phase": "Bound"}}
    world.api.put(
        "persistentvolumeclaims", claim | {"spec": modes | {"volumeName": "pv", "resources": {"requests": size}}}
    )
    stored = world.api.objects["persistentvolumeclaims"]["default/data"]["metadata"]
    reference = {key: stored[key] for key in ("namespace", "name", "uid")}
    spec = modes | {"capacity": size, "csi": SOURCE, "claimRef": reference}
    world.api.put("persistentvolumes", {"metadata": {"name": "pv"}, "spec": spec})

    def spawn(work, name: str) -> asyncio.Task:
        tasks.append(asyncio.create_task(work))
        return tasks[-1]

    services = Informer(api.source("services"), name="services", log=log, clock=world.clock)
    objects = ObjectCache(api, spawn, lambda uid: None, log, world.clock)
    claims = PvcResolver(api, objects.get, world.node, tuple, lambda uid: None, world.places)
    files = PodFiles(
        world.places, objects, claims, TokenCache(api, world.clock, log), services, "cluster.local", (), dict,
        SimpleNamespace(), world.volumes, SimpleNamespace(), log, record_event=lambda *event: events.append(event[2:]),
    )  # fmt: skip
    spawn(services.run(), "services")
    try:
        async with world.driver.running(), asyncio.timeout(20):
            await world.drivers.register(world.plugin)
            yield world, files, events
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


def test_pod_uses_one_claim_in_two_volumes(tmp_path: Path):
    async def main() -> None:
        async with node_with_claim(tmp_path) as (world, files, _):
            user = user_of_claim("a", "b")
            assert await files.prepare(user) == []
            mounts = files.mounts(user, user["spec"]["containers"][0], 0, (), ())[:2]
            assert [(Path(mount.host_path) / "file").read_text() for mount in mounts] == ["vol-1"] * 2
            await files.remove_volumes(user["metadata"]["uid"])
            steps = ("Stage", "Publish", "Unpublish", "Unstage")
            assert world.driver.called_methods() == [f"Node{step}Volume" for step in steps]

    asyncio.run(main())


@pytest.mark.parametrize(
    ("period_s", "code", "is_rejected"), [(10, 8, True), (10, 13, False), (10, None, False), (None, 8, False)]
)
def test_exhausted_attachments_reject_the_pod(tmp_path: Path, monkeypatch, period_s, code, is_rejected):
    async def main() -> None:
        driver = {"attachRequired": True, "nodeAllocatableUpdatePeriodSeconds": period_s}
        async with node_with_claim(tmp_path, **driver) as (world, files, _):
            if code is not None:
                spec = {"attacher": NAME, "nodeName": "w1", "source": {"persistentVolumeName": "pv"}}
                status = {"attached": False, "attachError": {"message": "full", "errorCode": code}}
                metadata = {"name": attachment_name(SOURCE, "w1")}
                world.api.put(ATTACHMENTS, {"metadata": metadata, "spec": spec, "status": status})
            world.driver.limit = 3
            expected = (
                (PodRejectedError, r"limit, .* unattached volumes=\[a]") if is_rejected else (VolumeError, "timed")
            )
            with pytest.raises(expected[0], match=expected[1]):
                await files.prepare(user_of_claim("a"))
            (published,) = world.api.objects[CSI_NODES.name]["w1"]["spec"]["drivers"]
            assert (published.get("allocatable") == {"count": 3}) == is_rejected

    monkeypatch.setattr(attachments, "ATTACH_TIMEOUT_S", 0)
    asyncio.run(main())


def test_pod_that_is_rejected_for_its_volumes_fails(tmp_path: Path):
    async def play(world: kubelet.World) -> None:
        rejection = PodRejectedError(attach_limit_reason(["a"]))
        with mock.patch("kubus.actors.kubelet.environment.files.PodFileManager.prepare", side_effect=rejection):
            world.create(container("web"))
            await world.until(lambda: world.status().get("phase") == "Failed", limit_s=1)
        assert world.status()["reason"] == "VolumeAttachmentLimitExceeded"
        await world.until(lambda: [event["reason"] for event in world.api.events] == ["VolumeAttachmentLimitExceeded"])

    kubelet.scenario(tmp_path, play)


def test_slow_change_of_ownership_is_reported_after_30_s_and_then_each_minute(tmp_path: Path):
    volume, messages, times = tmp_path / "u1/volumes/a", [], itertools.count(step=10)
    volume.mkdir(parents=True)
    for number in range(14):
        (volume / str(number)).touch()
    ownership.set_volume_ownership(
        volume, os.getgid(), progress=ownership.Progress("u1", messages.append, times.__next__)
    )
    first, second = messages
    assert first.startswith("Setting volume ownership for u1/volumes/a is taking longer than expected, consider")
    assert second == "Setting volume ownership for u1/volumes/a, processed 9 files."


@pytest.mark.parametrize(("version", "reasons"), [("1.32", []), ("1.33", ["VolumePermissionChangeInProgress"])])
def test_slow_change_of_ownership_is_an_event(tmp_path: Path, monkeypatch, version, reasons):
    async def main() -> None:
        async with node_with_claim(tmp_path, fsGroupPolicy="File") as (_, files, events):
            await files.prepare(user_of_claim("a", securityContext={"fsGroup": os.getgid()}))
            assert [reason for reason, _ in events] == reasons

    monkeypatch.setattr(ownership, "FIRST_REPORT_AFTER_S", 0)
    with features.using(features.FeatureSet(version)):
        asyncio.run(main())


@changes_in(
    "1.37",
    before=[f"{NOT_A} socket file", "hostPath type check failed: /dev/absent is not a directory"],
    after=[f"{NOT_A} socket file, it's a CharDevice", "hostPath /dev/absent doesn't exist"],
)
def test_host_path_error_names_the_actual_type():
    volumes, messages = Volumes(KubeletPaths(Path("/absent")), lambda *_: None, structlog.get_logger()), []
    for path, kind in (("/dev/null", "Socket"), ("/dev/absent", "Directory")):
        with pytest.raises(VolumeError) as raised:
            volumes.prepare(
                pod(volumes=[{"name": "a", "hostPath": {"path": path, "type": kind}}]),
                PodEnvironment(lookup=lambda kind, name: None),
                str,
            )
        messages.append(str(raised.value).partition(" : ")[2])
    return messages


@changes_in("1.36", before=[], after=["token"])
def test_link_of_a_token_has_its_owner():
    """Only root can give a file away, so the test observes the calls."""
    plain = VolumeFile(b"a", 0o600)
    with tempfile.TemporaryDirectory() as root, mock.patch("os.chown") as chown:
        atomic.write(Path(root), {"ca.crt": plain, "token": dataclasses.replace(plain, owner=os.getuid())})
    assert all(call.args[1] == os.getuid() and not call.kwargs["follow_symlinks"] for call in chown.call_args_list)
    return [call.args[0].name for call in chown.call_args_list]
