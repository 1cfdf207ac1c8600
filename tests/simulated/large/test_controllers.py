"""No object blocks the controllers' event loop, on which other controllers and Lease renewal depend.

KUBUS_LARGE=FIRST:LAST selects other fields to enlarge. The order starts with one field of each kind.
"""

import asyncio
import os
import random

import pytest

from kubus.actors.apiserver.resources.registry import REGISTRY
from kubus.actors.controller_manager.auth.certificates.signer_controller import CsrSigningController
from kubus.actors.controller_manager.auth.serviceaccount import RootCaPublisher
from kubus.actors.controller_manager.auth.tokens.service_account import ServiceAccountTokenController
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.controllers import CONTROLLERS
from tests.actors.controller_manager.objects import node
from tests.actors.controller_manager.simulation import Simulation
from tests.simulated.large.accepted import accepted
from tests.simulated.large.bounds import CONTROLLERS_HELD_S
from tests.simulated.large.objects import Place, places
from tests.support.speed import Trial, trials

pytestmark = pytest.mark.sweep


SEED, ROUNDS = 11, 3
MANY = 500  # nodes, and Pods of one workload
SIZE_BYTES = 500_000  # with its defaults it is twice as large
WITH_KEYS = (RootCaPublisher, ServiceAccountTokenController, CsrSigningController)  # which read files of a data dir
WATCHED = (
    "pods", "services", "endpoints", "nodes", "namespaces", "configmaps", "persistentvolumeclaims", "persistentvolumes",
    "storageclasses", "serviceaccounts", "replicationcontrollers", "deployments", "replicasets", "statefulsets",
    "daemonsets", "cronjobs", "jobs", "poddisruptionbudgets", "horizontalpodautoscalers", "controllerrevisions",
    "endpointslices", "secrets", "resourcequotas", "certificatesigningrequests", "leases", "volumeattachments",
    "csidrivers", "volumeattributesclasses", "resourceclaims", "resourceslices", "resourceclaimtemplates",
    "clusterroles", "customresourcedefinitions",
)  # fmt: skip
KINDS = {
    f"{kind.group_resource}/{kind.version}": (kind.api_version, kind.kind)
    for kind in REGISTRY
    if kind.plural in WATCHED and kind.conversion is None and not kind.is_virtual
}
DEAREST = {
    "Deployment.spec.template.spec.tolerations", "StatefulSet.spec.template.spec.tolerations",
    "DaemonSet.spec.template.metadata.finalizers", "Job.spec.template.spec.tolerations", "Service.spec.selector",
}  # fmt: skip


def in_order() -> list[tuple[str, Place]]:
    """Return the lists and maps of all kinds that controllers read, with their resource names."""
    choose, found = random.Random(SEED), []
    for resource, (api_version, kind) in KINDS.items():
        of_kind = [place for place in places(api_version, kind) if not place.is_leaf and len(place.path) < 6]
        choose.shuffle(of_kind)
        found += [(turn, resource, place) for turn, place in enumerate(of_kind) if "managedFields" not in place.path]
    return [(resource, place) for _, resource, place in sorted(found, key=lambda one: one[0])]


def chosen() -> list[tuple[str, Place]]:
    if "KUBUS_LARGE" in os.environ:
        return in_order()[slice(*map(int, os.environ["KUBUS_LARGE"].split(":")))]
    return [(resource, place) for resource, place in in_order() if str(place) in DEAREST]


def create(simulation: Simulation, resource: str, obj: dict) -> None:
    if obj["kind"] == "Job":
        obj["spec"]["manualSelector"] = True  # `accepted` has already generated a selector
    simulation.world.put(resource, obj)


def measure_reconciles(controller: Controller, trial: Trial) -> None:
    decide = controller.compute_actions

    async def measure(key, failure):
        with trial.step(controller.name):
            return await decide(key, failure)

    controller.compute_actions = measure  # type: ignore[method-assign]


async def reconcile_once(resource: str, obj: dict, trial: Trial) -> None:
    """Measure a reconciliation that decides to create hundreds of Pods."""
    simulation = Simulation(SEED, [one for one in CONTROLLERS if one not in WITH_KEYS])
    simulation.world.use_own_thread()
    await simulation.begin()
    for number in range(MANY):
        simulation.world.put("nodes", node(f"n{number}"))
    create(simulation, resource, obj)
    for informer in simulation.caches.found.values():
        informer.relist()
    for controller in simulation.controllers:
        measure_reconciles(controller, trial)
        for key in list(controller.queue.ready):  # type: ignore[attr-defined]
            if key == "default/many":
                await controller.compute_actions(key, None)


async def run_controllers(resource: str, obj: dict, trial: Trial) -> None:
    """Measure what an object costs each controller, and the informers' handlers."""
    simulation = Simulation(SEED, [one for one in CONTROLLERS if one not in WITH_KEYS])
    simulation.world.use_own_thread()
    await simulation.begin()
    for controller in simulation.controllers:
        measure_reconciles(controller, trial)
    create(simulation, resource, obj)
    for _ in range(ROUNDS):
        for informer in simulation.caches.found.values():
            while informer.behind:
                with trial.step(f"handlers of {informer.name}"):
                    informer.learn()
        for controller in simulation.controllers:
            for key in list(controller.queue.ready):  # type: ignore[attr-defined]
                await simulation._work(controller, key)


@pytest.mark.parametrize(("resource", "place"), chosen(), ids=str)
def test_large_objects_do_not_block_controllers(resource: str, place: Place):
    for trial in trials(SIZE_BYTES, CONTROLLERS_HELD_S):
        if (obj := accepted(place, trial.size)) is None:
            assert str(place) not in DEAREST
            pytest.skip("the API server rejects the object")
        asyncio.run(run_controllers(resource, obj, trial))


@pytest.mark.parametrize("kind", ["ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job"])
def test_large_template_with_many_replicas_does_not_block_controllers(kind: str):
    ((resource, api_version),) = [(name, found) for name, (found, one) in KINDS.items() if one == kind]
    place = Place(api_version, kind, ("spec", "template", "spec", "tolerations"), False)
    for trial in trials(SIZE_BYTES, CONTROLLERS_HELD_S):
        obj = accepted(place, trial.size)
        assert obj is not None
        obj["metadata"]["name"] = "many"
        obj["spec"] |= {"replicas": MANY, "parallelism": MANY, "completions": MANY, "podManagementPolicy": "Parallel"}
        asyncio.run(reconcile_once(resource, obj, trial))
