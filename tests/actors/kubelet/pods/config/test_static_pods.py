"""Tests for static Pod manifests, mirror Pods, and running static Pods with and without an API server."""

import asyncio
import json
import os
from pathlib import Path
from typing import Any

import pytest

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.config.manifest import MAX_MANIFEST_BYTES, InvalidManifestError, read_manifest
from kubus.actors.kubelet.pods.config.static_pods import (
    _read_manifest_file,
    build_mirror_pod,
    with_mirror_uid_and_status,
)
from kubus.api.meta import is_terminating
from kubus.api.objects.pods import is_mirror
from tests.actors.kubelet.node.world import World, scenario

MANIFEST = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web", "labels": {"app": "web"}},
    "spec": {"containers": [{"name": "c", "image": "c:1"}], "serviceAccountName": "x"},
}
KEY = "default/web-w1"


def read(manifest: Any, path: str = "/m/web.yaml") -> dict[str, Any]:
    return read_manifest(json.dumps(manifest).encode(), path, "w1")


def test_manifest_is_parsed_into_a_pod_bound_to_the_node() -> None:
    made = read(MANIFEST)
    assert (made["metadata"]["name"], made["metadata"]["namespace"]) == ("web-w1", "default")
    assert made["spec"]["nodeName"] == "w1"
    assert "serviceAccountName" not in made["spec"]
    assert pods.uid(made) == made["metadata"]["uid"] != pods.uid(read(MANIFEST, "/m/other.yaml"))
    assert pods.uid(read({**MANIFEST, "metadata": {"name": "web"}})) != pods.uid(made), "a changed file is another pod"


def test_requests_default_to_limits() -> None:
    resources = {"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "100m"}}
    containers = {
        field: [{"name": field[0], "image": "i", "resources": resources}] for field in ("containers", "initContainers")
    }
    spec = read(MANIFEST | {"spec": containers})["spec"]
    assert [spec[field][0]["resources"]["requests"] for field in containers] == [{"cpu": "100m", "memory": "1Gi"}] * 2


@pytest.mark.parametrize(
    "text",
    [
        "{", "[]", "kind: Pod", "apiVersion: v1\nkind: Service", "{apiVersion: v1, kind: Pod}",
        *(
            f"{{apiVersion: v1, kind: Pod, metadata: {metadata}, spec: {spec}}}"
            for metadata, spec in (
                ("web", "{containers: [{name: c}]}"),
                ("[a]", "{containers: [{name: c}]}"),
                ("{name: ../../web}", "{containers: [{name: c, image: i}]}"),
                ("{name: web, namespace: a/b}", "{containers: [{name: c, image: i}]}"),
                ("{name: web, annotations: [a]}", "{containers: [{name: c, image: i}]}"),
                ("{name: web, labels: {a: 1}}", "{containers: [{name: c, image: i}]}"),
                ("{name: web}", "{containers: 3}"),
                ("{name: web}", "{containers: [c]}"),
                ("{name: web}", "{containers: [{image: i}]}"),
                ("{name: web}", "{containers: [{name: c, image: i}], initContainers: [{name: ../x, image: i}]}"),
                ("{name: web}", "{containers: [{name: c, image: i}], volumes: [v]}"),
                ("{name: web}", "{containers: [{name: c, image: i, volumeMounts: [{name: v}]}]}"),
                ("{name: web}", "{containers: [{name: c, image: i, resources: {limits: {cpu: much}}}]}"),
                ("{name: web}", "{containers: [{name: c, image: i}], securityContext: 3}"),
                ("{name: web}", "{containers: [{name: c, image: i}], terminationGracePeriodSeconds: soon}"),
            )
        ),
    ],
)  # fmt: skip
def test_manifest_that_is_not_a_pod_is_rejected(text: str) -> None:
    with pytest.raises(InvalidManifestError):
        read_manifest(text.encode(), "/m/x.yaml", "w1")


def test_oversized_or_special_file_is_rejected(tmp_path: Path) -> None:
    long, pipe = tmp_path / "long.yaml", tmp_path / "pipe.yaml"
    long.write_bytes(json.dumps(MANIFEST).encode() + b" " * MAX_MANIFEST_BYTES)
    with pytest.raises(InvalidManifestError, match="more than"):
        read_manifest(_read_manifest_file(long), str(long), "w1")
    os.mkfifo(pipe)
    with pytest.raises(InvalidManifestError, match="not a file"):
        _read_manifest_file(pipe)


def test_static_pod_takes_only_the_identity_of_its_mirror() -> None:
    made = read(MANIFEST)
    mirror = build_mirror_pod(made, {"metadata": {"name": "w1", "uid": "n1"}})
    assert is_mirror(mirror)
    assert not is_mirror(made)
    assert mirror["metadata"]["ownerReferences"][0]["uid"] == "n1"
    mirror["metadata"] |= {"uid": "m1", "resourceVersion": "7", "deletionTimestamp": "2024-01-01T00:00:00Z"}
    seen = with_mirror_uid_and_status(made, mirror)
    assert seen["metadata"]["uid"] == "m1"
    assert pods.uid(seen) == pods.uid(made)
    assert not is_terminating(seen), "deleting the mirror Pod does not stop the static Pod"


def write(world: World, **changes: Any) -> Path:
    path = world.data_dir / "manifests" / "web.json"
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps({**MANIFEST, **changes}))
    return path


def _uid(world: World) -> str:
    return _uid_of(world.api.pod("web-w1"))


def _uid_of(found: dict[str, Any] | None) -> str:
    return str(found["metadata"]["uid"]) if found is not None else ""


def ready(world: World) -> bool:
    return world.ready("web-w1")


def test_static_pod_is_created_and_removed_with_its_file(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        file = write(world)
        await world.until(lambda: ready(world))
        first = world.only("web-w1")["containerID"]
        mirror = world.api.pod("web-w1")
        world.api.request_deletion("web-w1", 30)
        await world.until(lambda: ready(world) and _uid(world) != _uid_of(mirror))
        assert world.only("web-w1")["containerID"] == first, "its mirror was made again, it ran on"
        await world.kill()
        await world.start()
        await asyncio.sleep(5)
        assert world.only("web-w1")["containerID"] == first, "a new kubelet adopts it"
        write(world, metadata={"name": "web", "labels": {"app": "other"}})
        await world.until(lambda: ready(world) and world.only("web-w1")["containerID"] != first, 120)
        file.unlink()
        await world.until(lambda: world.api.pod("web-w1") is None, 120)
        await world.until(lambda: not world.node or not len(world.node.pods), 120)

    scenario(tmp_path, play, manifests=True)


def test_static_pod_starts_without_the_api_server(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        world.api.set_reachable(False)
        write(world)
        await world.until(
            lambda: any(item.running_containers() for _, item in world.node.pods.pods_with_runtime_state())
        )  # type: ignore[union-attr]
        world.api.set_reachable(True)
        await world.until(lambda: ready(world))

    scenario(tmp_path, play, manifests=True)


SLOW = {"name": "web", "annotations": {"simulated.kubus.dev/stop-seconds": "5"}}


def running(world: World) -> list[str]:
    assert world.node is not None
    each = world.node.pleg.containers()
    return [item.container.pod_uid for item in each if item.container.state.value == "running"]


def test_replacement_pod_waits_for_its_predecessors_removal(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        write(world, metadata=SLOW)
        await world.until(lambda: ready(world))
        first = running(world)
        write(world, metadata={**SLOW, "labels": {"app": "other"}})
        await world.until(lambda: running(world) not in (first, []) and ready(world))
        assert world.clock.monotonic() > 5
        assert len(running(world)) == 1

    async def watch(world: World) -> None:
        watching = asyncio.ensure_future(never_two(world))
        try:
            await play(world)
        finally:
            watching.cancel()
        assert not watching.done() or watching.cancelled(), "two at once"

    async def never_two(world: World) -> None:
        while True:
            if world.node is not None and len(running(world)) > 1:
                return
            await asyncio.sleep(0.01)

    scenario(tmp_path, watch, manifests=True)


def test_manifest_restored_during_termination_runs_again(tmp_path: Path) -> None:
    async def play(world: World) -> None:
        file = write(world, metadata=SLOW)
        await world.until(lambda: ready(world))
        first = world.only("web-w1")["containerID"]
        text = file.read_text()
        file.unlink()
        await asyncio.sleep(2.5)
        file.write_text(text)
        await world.until(lambda: ready(world) and world.only("web-w1")["containerID"] != first)

    scenario(tmp_path, play, manifests=True)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"containers": [5]}, "spec.containers[0]"),
        ({"containers": [{"name": "c"}]}, "`image`"),
        ({"containers": [{"name": "C_", "image": "i"}]}, "name"),
        ({"containers": [{"name": "c", "image": "i"}] * 2}, "two containers have the same name"),
        ({"containers": [{"name": "c", "image": "i", "resources": {"limits": {"cpu": "many"}}}]}, "'many'"),
        ({"containers": [{"name": "c", "image": "i", "livenessProbe": {"httpGet": {}}}]}, "port"),
        ({"containers": [{"name": "c", "image": "i", "ports": [{"containerPort": "x"}]}]}, "containerPort"),
        ({"containers": [{"name": "c", "image": "i", "envFrom": [{"secretRef": {"name": "s"}}]}]}, "envFrom"),
        ({"containers": [{"name": "c", "image": "i"}], "volumes": [{"name": "v", "secret": {}}]}, "volumes[v].secret"),
        ({"containers": [{"name": "c", "image": "i"}], "resourceClaims": [{"name": "a"}]}, "resourceClaims"),
        ({"containers": [{"name": "c", "image": "i"}], "terminationGracePeriodSeconds": "soon"}, "Grace"),
    ],
)
def test_invalid_manifest_is_rejected_with_a_reason(spec: dict[str, Any], expected: str) -> None:
    with pytest.raises(InvalidManifestError, match="web.yaml") as error:
        read({**MANIFEST, "spec": spec})
    assert expected in str(error.value)
