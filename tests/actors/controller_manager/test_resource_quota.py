"""Tests for ResourceQuota usage calculation and the changes that trigger it."""

import asyncio
from typing import cast

import pytest

from kubus.actors.controller_manager.control_loop.actions import Update
from kubus.actors.controller_manager.resource_quota.controller import (
    CRD_RESOURCE,
    ResourceQuotaController,
    may_release_quota,
    reconcile,
)
from kubus.api.objects.quota.usage import counted_resources
from tests.actors.controller_manager.objects import NOW, metadata
from tests.actors.controller_manager.simulation import SimulatedQueue, Simulation


def quota(hard: dict, status: dict | None = None) -> dict:
    made = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata("q"), "spec": {"hard": hard}}
    return made | ({"status": status} if status is not None else {})


def pod(phase: str = "Running", cpu: str = "1") -> dict:
    container = {"name": "c", "resources": {"requests": {"cpu": cpu}}}
    return {"metadata": metadata("p"), "spec": {"containers": [container]}, "status": {"phase": phase}}


def test_counted_resources_follow_quota_spec():
    hard = {"pods": "1", "requests.cpu": "1", "count/widgets.example.com": "1", "secrets": "2", "nonsense": "1"}
    assert counted_resources(quota(hard)) == {"pods", "widgets.example.com", "secrets"}


def test_a_new_quota_is_counted():
    hard = {"pods": "5", "requests.cpu": "10", "secrets": "3"}
    content = {"pods": [pod(), pod("Succeeded"), pod(cpu="500m")], "secrets": [{"metadata": metadata("s")}]}
    (update,) = reconcile(quota(hard), content, NOW)
    assert isinstance(update, Update)
    assert update.subresource == "status"
    assert update.obj["status"] == {"hard": hard, "used": {"pods": "2", "requests.cpu": "1500m", "secrets": "1"}}


def test_correct_status_is_not_written():
    status = {"hard": {"pods": "5"}, "used": {"pods": "1"}}
    assert reconcile(quota({"pods": "5"}, status), {"pods": [pod()]}, NOW) == []


@pytest.mark.parametrize(
    "status",
    [
        {"hard": {"pods": "4"}, "used": {"pods": "1"}},
        {"hard": {"pods": "5"}, "used": {"pods": "2"}},
        {"hard": {"pods": "5"}, "used": {"pods": "1", "secrets": "1"}},
        {},
    ],
)
def test_wrong_status_is_corrected(status):
    (update,) = reconcile(quota({"pods": "5"}, status), {"pods": [pod()]}, NOW)
    assert update.obj["status"] == {"hard": {"pods": "5"}, "used": {"pods": "1"}}


def test_crd_change_triggers_recount():
    simulation = Simulation(1, [ResourceQuotaController])

    async def run() -> list[str]:
        await simulation.begin()
        queue = cast(SimulatedQueue, simulation.controllers[0].queue)
        for name, counted in (("one", "widgets.example.com"), ("other", "gadgets.example.com")):
            made = quota({f"count/{counted}": "1"}, {"hard": {f"count/{counted}": "1"}, "used": {}})
            simulation.world.put("resourcequotas", made | {"metadata": {"name": name, "namespace": "default"}})
            simulation.caches.found["resourcequotas"].relist()
        queue.ready.clear()  # both were counted as they came
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
        names = {"plural": "widgets", "kind": "Widget"}
        spec = {"group": "example.com", "names": names, "scope": "Namespaced", "versions": [version]}
        simulation.world.put(CRD_RESOURCE, {"metadata": {"name": "widgets.example.com"}, "spec": spec})
        simulation.caches.found[CRD_RESOURCE].learn()
        return list(queue.timers)

    assert asyncio.run(run()) == ["default/one"]


def test_unserved_resource_has_no_usage():
    (update,) = reconcile(quota({"count/widgets.example.com": "5"}), {}, NOW)
    assert update.obj["status"]["used"] == {}


def service(kind: str, ports: int = 1) -> dict:
    return {"metadata": metadata("s"), "spec": {"type": kind, "ports": [{}] * ports}}


@pytest.mark.parametrize(
    ("resource", "old", "new", "worth"),
    [
        ("pods", None, pod(), False),
        ("pods", pod(), pod(), False),
        ("pods", pod(), None, True),
        ("pods", pod(), pod("Failed"), True),
        ("pods", pod("Failed"), pod("Failed"), False),
        ("pods", pod(cpu="2"), pod(cpu="1"), True),
        ("services", service("NodePort"), service("ClusterIP"), True),
        ("services", service("NodePort", 2), service("NodePort"), True),
        ("services", service("NodePort"), service("NodePort"), False),
        ("secrets", {}, {}, False),
        ("secrets", {}, None, True),
    ],
)
def test_changes_that_may_release_quota_are_detected(resource, old, new, worth):
    assert may_release_quota(resource, old, new) is worth


def test_pods_are_counted_page_by_page():
    async def list_page(resource: str, namespace: str, *, limit: int, continue_token: str) -> dict:
        return {"items": [pod(), pod("Failed")], "metadata": {"continue": "" if continue_token else "more"}}

    async def run() -> dict:
        simulation = Simulation(1, [ResourceQuotaController])
        simulation.world.put("resourcequotas", quota({"requests.cpu": "5", "count/pods": "9"}))
        simulation.world.client.list = list_page
        await simulation.begin()
        update, _ = await simulation.controllers[0].compute_actions("default/q", None)
        return update.obj["status"]["used"]

    assert asyncio.run(run()) == {"requests.cpu": "2", "count/pods": "4"}


def test_a_charge_during_a_recount_that_finds_no_change_causes_another():
    """One Pod has ended and its replacement is charged, so the count equals the usage that was read before."""

    async def run() -> float:
        async def list_pods(resource: str, namespace: str, **options) -> dict:
            simulation.world.edit("resourcequotas", "default/q", {"status": {"used": {"pods": "2"}}}, "status")
            return {"items": [pod("Failed"), pod()], "metadata": {}}

        simulation = Simulation(1, [ResourceQuotaController])
        simulation.world.put("resourcequotas", quota({"pods": "5"}))
        status = {"hard": {"pods": "5"}, "used": {"pods": "1"}}
        simulation.world.edit("resourcequotas", "default/q", {"status": status}, "status")
        simulation.world.client.list = list_pods
        await simulation.begin()
        (requeue,) = await simulation.controllers[0].compute_actions("default/q", None)
        return requeue.delay_s

    assert asyncio.run(run()) < 1
