"""No Pod blocks the kubelet's event loop, from its creation to its deletion.

The container runtime is simulated. KUBUS_LARGE=FIRST:LAST selects other fields to enlarge.
"""

import asyncio
import os
import random
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from kubus.actors.kubelet.environment import pod_files
from kubus.actors.kubelet.environment.files import PodFileManager
from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
from kubus.node import mounting
from kubus.runtime.informer import Informer
from tests.actors.kubelet.node.world import World
from tests.simulated.large.accepted import accepted
from tests.simulated.large.bounds import KUBELET_HELD_S
from tests.simulated.large.objects import Place, places
from tests.support.speed import Trial, trials

pytestmark = pytest.mark.sweep

SEED = 11
SIZE_BYTES = 500_000  # with its defaults it is twice as large
LIVES_S = 0.5  # as long as a pod may take to begin, before it is deleted
DEAREST = {"Pod.spec.overhead", "Pod.spec.containers"}

Object = dict[str, Any]


def in_order() -> list[Place]:
    found = [place for place in places("v1", "Pod") if not place.is_leaf and "managedFields" not in place.path]
    random.Random(SEED).shuffle(found)
    return found


def chosen() -> list[Place]:
    if "KUBUS_LARGE" in os.environ:
        return in_order()[slice(*map(int, os.environ["KUBUS_LARGE"].split(":")))]
    return [place for place in in_order() if str(place) in DEAREST]


MAKE_FILES = NodeKubelet._create_file_manager


def files_of(node: NodeKubelet) -> PodFileManager:
    """Return the Pod file handling of a real node, which a simulated node lacks."""
    shared = node._shared
    services = Informer(shared.api.source("services"), name="services", log=shared.log, clock=shared.clock)
    shared.spawn(services.run(), "services")
    node._shared = replace(shared, services=services)
    try:
        return MAKE_FILES(node)
    finally:
        node._shared = shared


@pytest.fixture
def real_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Create real files inside the test's directory, but no mounts."""
    monkeypatch.setattr(NodeKubelet, "_create_file_manager", files_of)
    monkeypatch.setattr(pod_files, "SystemLogs", partial(pod_files.SystemLogs, system=tmp_path / "log"))
    for name in ("mount_tmpfs", "mount_huge_pages", "bind_subpath", "make_recursive_readonly"):
        monkeypatch.setattr(mounting, name, lambda *_, **__: None)


def has_begun(world: World) -> bool:
    return world.ready("large") or world.status("large").get("phase") == "Failed"


async def run_pod(folder: Path, obj: Object, trial: Trial) -> None:
    """Measure the event loop during a Pod's lifetime."""
    world = World(folder)
    world.api.use_own_thread()
    world.api.put("configmaps", {"metadata": {"name": "settings", "namespace": "default"}, "data": {"level": "x"}})
    account = obj["spec"].setdefault("serviceAccountName", "default")
    world.api.put("serviceaccounts", {"metadata": {"name": account, "namespace": "default"}})
    if "overhead" in obj["spec"]:  # admission accepts only the overhead of the Pod's RuntimeClass
        name = obj["spec"].setdefault("runtimeClassName", "large")
        overhead = {"podFixed": obj["spec"]["overhead"]}
        world.api.put(
            "runtimeclasses.node.k8s.io", {"metadata": {"name": name}, "handler": "runc", "overhead": overhead}
        )
    try:
        await world.start()
        await world.settle()
        async with trial.loop_steps():
            world.api.put("pods", obj)
            began_s = world.clock.monotonic()
            while not has_begun(world) and world.clock.monotonic() - began_s < LIVES_S:
                await asyncio.sleep(0.01)
            world.api.request_deletion("large", 1)
            await asyncio.sleep(0.1)
            if world.api.pod("large"):
                world.api.drop("pods", "default/large")
            await asyncio.sleep(0.1)
    finally:
        await world.stop()


def on_node(place: Place, size_bytes: int) -> Object | None:
    """Return a large Pod that fits on the node, or None if the API server would reject it."""
    obj = accepted(place, size_bytes)
    if obj is not None:
        obj["metadata"] |= {"name": "large", "uid": "large"}
        obj["spec"]["nodeName"] = "w1"
        obj["status"].pop("qosClass", None)  # the API server derives it from the remaining resources
        for container in obj["spec"]["containers"] if "resources" not in place.path else ():
            container.pop("resources", None)
    return obj


@pytest.mark.parametrize("place", chosen(), ids=str)
def test_large_pods_do_not_block_the_kubelet(place: Place, tmp_path: Path, real_files: None):
    for number, trial in enumerate(trials(SIZE_BYTES, KUBELET_HELD_S)):
        if (obj := on_node(place, trial.size)) is None:
            assert str(place) not in DEAREST
            pytest.skip("the API server rejects the Pod")
        with capture_logs() as records:
            asyncio.run(run_pod(tmp_path / str(number), obj, trial))
        assert [record for record in records if record.get("exc_info")] == []
