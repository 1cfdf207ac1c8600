"""Checks on both control planes that the gates of the scheduler and the controllers have their effect only when on."""

import asyncio
from collections.abc import Callable

import pytest

from kubus.api.objects.volume_matching import selected_node
from tests.judges.differential.reference import feature_set, switchable_gates
from tests.judges.differential.scenarios import clusters
from tests.judges.differential.scenarios.clusters import ControlPlane, View
from tests.judges.differential.scenarios.runner import PATIENCE_S, Side
from tests.judges.differential.scenarios.steps import Object, Step, create, node
from tests.judges.differential.scenarios.volumes import CLAIM, DRIVER, NO_PROVISIONER, ONCE, VOLUME

pytestmark = pytest.mark.long

CONTAINERS = [{"name": "a", "image": "a", "resources": {"requests": {"cpu": "1"}}}]
STORAGE = {"storageClassName": "$ID-class", "accessModes": [ONCE]}


def named(kind: str, name: str, **fields: object) -> Step:
    return create({"kind": kind, "metadata": {"name": name}, **fields})


def pod_with_claim(provisioner: str) -> list[Step]:
    volumes = [{"name": "a", "persistentVolumeClaim": {"claimName": "a"}}]
    return [
        named("StorageClass", "$ID-class", provisioner=provisioner, volumeBindingMode="WaitForFirstConsumer"),
        named(CLAIM, "a", spec=STORAGE | {"resources": {"requests": {"storage": "1Gi"}}}),
        named("Pod", "a", spec={"containers": CONTAINERS, "volumes": volumes}),
    ]


def local_volume(name: str, size: str) -> Step:
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [name]}]}
    place = {"local": {"path": "/a"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}
    return named(VOLUME, name, spec=STORAGE | place | {"capacity": {"storage": size}})


async def run(side: Side, steps: list[Step], is_done: Callable[[Object], object] = bool) -> Object:
    """Run the steps, and return the objects once they meet a condition and have stopped changing."""
    for step in steps:
        assert await side.execute(step) == [(201, "")]
    await side.plane.until(lambda: is_done(side.view.objects) and side.is_quiet(PATIENCE_S))
    return side.view.objects


async def nominates_while_provisioning(side: Side) -> bool:
    objects = await run(side, [node("n"), *pod_with_claim(DRIVER)], lambda objects: selected_node(objects[CLAIM, "a"]))
    return "nominatedNodeName" in objects["Pod", "a"]["status"]


async def prefers_storage_to_cpu(side: Side) -> bool:
    volumes = [local_volume("$ID-cpu", "1Gi"), local_volume("$ID-storage", "100Gi")]
    await run(side, [node("cpu", allocatable={"cpu": "8"}), node("storage"), *volumes])
    objects = await run(side, pod_with_claim(NO_PROVISIONER), lambda objects: "nodeName" in objects["Pod", "a"]["spec"])
    return objects["Pod", "a"]["spec"]["nodeName"].endswith("storage")


async def deletes_pods_first(side: Side) -> bool:
    metadata = {"name": "a", "finalizers": ["example.com/keep"]}
    await run(side, [named("ConfigMap", "a"), named("Pod", "a", metadata=metadata, spec={"containers": CONTAINERS})])
    await side.plane.require("DELETE", f"/api/v1/namespaces/{side.view.id}")
    objects = await run(side, [], lambda objects: "deletionTimestamp" in objects["Pod", "a"]["metadata"])
    return ("ConfigMap", "a") in objects


EFFECTS = {
    "NominatedNodeNameForExpectation": nominates_while_provisioning,
    "OrderedNamespaceDeletion": deletes_pods_first,
    "StorageCapacityScoring": prefers_storage_to_cpu,
}


async def observe(plane: ControlPlane, gate: str) -> tuple[str, str, bool]:
    side = Side(plane, View(f"s{[*EFFECTS].index(gate):06}"))
    await side.set_up()
    return plane.name, gate, await EFFECTS[gate](side)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("is_switched", [False, True])
def test_effects_follow_the_gates(is_switched):
    switch = ",".join(gate for gate in switchable_gates(feature_set().version) if is_switched and gate in EFFECTS)

    async def observe_all() -> list[tuple[str, str, bool]]:
        async with clusters.connected(endpoints) as planes:
            return await asyncio.gather(*(observe(plane, gate) for plane in planes for gate in EFFECTS))

    with clusters.started(switch) as endpoints:
        observed = asyncio.run(observe_all())
    assert observed == [(name, gate, feature_set(switch).enabled(gate)) for name, gate, _ in observed]
