"""Tests for binding a Pod's PersistentVolumeClaims, including with an external provisioner."""

import asyncio
from typing import Any

import pytest

from kubus.actors.scheduler.binding import BindingError
from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.claims import pvc_binding
from kubus.actors.scheduler.claims.pvc_binding import PvcBinder
from kubus.actors.scheduler.claims.volumes import StorageCache, VolumeChoice
from kubus.api.errors import ApiError, conflict
from kubus.api.objects.volume_matching import selected_node
from tests.actors.scheduler.api_objects import a_pod, add_node, bound_to, events
from tests.actors.scheduler.objects import Object, node, pod
from tests.support.in_process import StartCluster, inspect_actor, spaces_of

DONE = {"pv.kubernetes.io/bind-completed": "yes"}
SELECTED = "volume.kubernetes.io/selected-node"


class Claims:
    """Stored claims behind the few calls that the binding makes; `watch` shows them as an informer does."""

    def __init__(self) -> None:
        self.view = StorageCache(NodeArrays())
        self.pods: dict[str, Object] = {"default/p": pod("p")}
        self.nodes = {"n1": node("n1"), "n2": node("n2")}
        self.binding = PvcBinder(self, self.view, self.pods.get, self.nodes.get)  # type: ignore[arg-type]
        self.revision = 0
        self.refusal: ApiError | None = None
        for name in ("a", "b"):
            self.put(name)

    def put(self, name: str, volume: str = "", uid: str = "1", **annotations: str) -> Object:
        self.revision += 1
        metadata = {"name": name, "namespace": "default", "uid": uid, "resourceVersion": str(self.revision)}
        spec = {"volumeName": volume} if volume else {}
        claim = {"metadata": metadata | {"annotations": annotations}, "spec": spec}
        self.view.claim_changed(f"default/{name}", claim)
        self.binding.changes.notify("persistentvolumeclaims", f"default/{name}")
        return claim

    async def patch(self, resource: object, name: str, patch: Object, namespace: str) -> Object:
        if self.refusal is not None:
            raise self.refusal
        return self.put(name, **patch["metadata"]["annotations"])

    async def begin(self) -> asyncio.Task[None]:
        task = asyncio.create_task(
            self.binding.bind("default/p", pod("p"), "n1", (VolumeChoice("default/a"), VolumeChoice("default/b")))
        )
        while not all(selected_node(self.view.get_claim(f"default/{name}") or {}) for name in ("a", "b")):
            await asyncio.sleep(0)
        assert not task.done()
        return task

    def provide(self, name: str, on: str = "n1") -> None:
        match = [{"key": "metadata.name", "operator": "In", "values": [on]}]
        affinity = {"required": {"nodeSelectorTerms": [{"matchFields": match}]}}
        self.view.volume_changed(f"pv-{name}", {"metadata": {"name": f"pv-{name}"}, "spec": {"nodeAffinity": affinity}})
        self.put(name, f"pv-{name}", **DONE, **{SELECTED: "n1"})


def test_binding_waits_for_all_claims():
    async def scenario() -> None:
        claims = Claims()
        task = await claims.begin()
        claims.provide("b")
        await asyncio.sleep(0.01)
        assert not task.done()
        claims.provide("a")
        await task
        assert claims.binding.changes.count == 0

    asyncio.run(scenario())


ENDS: dict[str, tuple[Any, str]] = {
    "the provisioner refuses": (lambda claims: claims.put("a"), 'provisioning failed for PVC "a"'),
    "another node was selected": (lambda claims: claims.put("a", **{SELECTED: "n2"}), 'failed for PVC "a"'),
    "the volume is elsewhere": (lambda claims: claims.provide("a", on="n2"), 'pv "pv-a" node affinity doesn\'t match'),
    "the claim was made anew": (lambda claims: claims.put("a", uid="2"), 'persistentvolumeclaim "a" not found'),
    "the node is gone": (
        lambda claims: (claims.nodes.clear(), claims.binding.changes.notify("nodes", "n1")),
        '"n1" not found',
    ),
    "the pod is gone": (
        lambda claims: (claims.pods.clear(), claims.binding.changes.notify("pods", "default/p")),
        "is gone",
    ),
}


@pytest.mark.parametrize("name", ENDS)
def test_binding_fails_if_claim_cannot_get_volume(name):
    async def scenario() -> None:
        claims = Claims()
        task = await claims.begin()
        do, expected = ENDS[name]
        do(claims)
        with pytest.raises(BindingError, match=expected):
            await task

    asyncio.run(scenario())


def test_binding_times_out(monkeypatch):
    monkeypatch.setattr(pvc_binding, "BIND_TIMEOUT_S", 0.01)

    async def scenario() -> None:
        with pytest.raises(BindingError, match="default/a, default/b not bound within"):
            await (await Claims().begin())

    asyncio.run(scenario())


def test_rejected_claim_update_fails_binding():
    async def scenario() -> None:
        claims = Claims()
        claims.refusal = conflict("persistentvolumeclaims", "a")
        with pytest.raises(BindingError, match="Operation cannot be fulfilled"):
            await claims.binding.bind("default/p", pod("p"), "n1", (VolumeChoice("default/a"),))

    asyncio.run(scenario())


def test_an_existing_volume_gets_a_claim_reference_and_must_keep_it():
    async def scenario() -> None:
        claims, written = Claims(), asyncio.Event()
        free = {
            "metadata": {"name": "pv", "uid": "2", "resourceVersion": "7"},
            "spec": {},
            "status": {"phase": "Available"},
        }
        claims.view.volume_changed("pv", free)

        async def patch(resource: object, name: str, patch: Object) -> Object:
            assert (str(resource), patch["metadata"]["resourceVersion"]) == ("persistentvolumes", "7")
            assert (patch["spec"]["claimRef"]["name"], patch["spec"]["claimRef"]["uid"]) == ("a", "1")
            written.set()
            return free | patch | {"metadata": free["metadata"] | {"resourceVersion": "8"}}

        claims.patch = patch
        task = asyncio.create_task(
            claims.binding.bind("default/p", pod("p"), "n1", (VolumeChoice("default/a", "pv", False),))
        )
        await written.wait()
        assert not task.done()
        claims.view.volume_changed("pv", free | {"metadata": free["metadata"] | {"resourceVersion": "9"}})
        claims.binding.changes.notify("persistentvolumes", "pv")
        with pytest.raises(BindingError, match='ClaimRef got reset for pv "pv"'):
            await task

    asyncio.run(scenario())


class Provisioner:
    """An external one, as CSI drivers bring: serves claims whose node was selected, and refuses one node."""

    def __init__(self, api: Any, refused: str) -> None:
        self.api, self.refused, self.requested_nodes = api, refused, set()

    async def run(self) -> None:
        while True:
            for claim in (await self.api.list("persistentvolumeclaims", "default"))["items"]:
                wanted = selected_node(claim)
                if wanted and not claim["spec"].get("volumeName"):
                    self.requested_nodes.add(wanted)
                    await self._serve(claim["metadata"], wanted)
            await asyncio.sleep(0.05)

    async def _serve(self, metadata: Object, wanted: str) -> None:
        if wanted == self.refused:
            off = {"metadata": {"annotations": {SELECTED: None}}}
            await self.api.patch("persistentvolumeclaims", metadata["name"], off, "default")
            return
        reference = {"kind": "PersistentVolumeClaim", "apiVersion": "v1"}
        reference |= {name: metadata[name] for name in ("name", "namespace", "uid")}
        match = [{"key": "kubernetes.io/hostname", "operator": "In", "values": [wanted]}]
        spec = {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "csi",
            "csi": {"driver": "csi.example.com", "volumeHandle": metadata["uid"]}, "claimRef": reference,
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": match}]}},
        }  # fmt: skip
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": metadata["uid"]}, "spec": spec}
        try:
            await self.api.create("persistentvolumes", volume)
        except ApiError as error:
            assert error.reason == "AlreadyExists"


def test_an_external_provisioner_serves_a_pod_with_two_claims(start_cluster: StartCluster):
    cluster = start_cluster(nodes=0)
    space, whole = spaces_of(cluster)
    for number in range(10):  # the next try takes any of them, and seldom the one that was refused again
        add_node(whole, node(f"n{number}"))
    whole.create("storage.k8s.io/v1/storageclasses", {
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "csi"},
        "provisioner": "csi.example.com", "volumeBindingMode": "WaitForFirstConsumer",
    })  # fmt: skip
    amount = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    for name in ("a", "b"):
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}}
        claim["spec"] = amount | {"storageClassName": "csi"}
        space.create("persistentvolumeclaims", claim)
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("a", "b")]
    space.create("pods", a_pod("p", "1", volumes=volumes))
    assert not bound_to(space, "p")
    assert inspect_actor(cluster, "scheduler@m1")["binding_volumes"] == 1

    first = space.get("persistentvolumeclaims", "a")["metadata"]["annotations"][SELECTED]
    provisioner = Provisioner(cluster.api, refused=first)
    serving = cluster.client_process.spawn(provisioner.run())
    cluster.advance(10)  # allows for the backoffs after several refusals
    assert serving.cancel(), serving.exception()
    on = bound_to(space, "p")
    assert on != first and provisioner.requested_nodes == {first, on}
    assert [claim["status"]["phase"] for claim in space.list("persistentvolumeclaims")] == ["Bound", "Bound"]
    assert any("provisioning failed for PVC" in message for message in events(space, "FailedScheduling"))
