"""Writes the status of the workloads that stand for built-in add-ons, which their usual controllers skip.

A replica is a Node that shows or should show one of the add-on's actors. It is ready if their mirror Pods are.
"""

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Failure,
    conditional_patch,
    update_status_if_changed,
)
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.objects.conditions import set_or_remove_fields
from kubus.actors.controller_manager.workloads.daemonset.reconcile import DAEMON_SETS
from kubus.actors.controller_manager.workloads.deployment.revisions import DEPLOYMENTS
from kubus.actors.controller_manager.workloads.deployment.status import set_available_condition
from kubus.api.addons import ADDONS, addon_of
from kubus.api.addresses import nodes_of_role
from kubus.api.meta import deep_copy
from kubus.api.monitoring.targets import ACTOR_ANNOTATION, is_actor_pod
from kubus.api.objects.pods import is_ready
from kubus.runtime.objects import ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import DaemonSet, DaemonSetStatus, Deployment, DeploymentStatus
    from kubus.api_types.core_v1 import Node, Pod

_BY_ROLE = "actor role"
_KEYS = [f"{addon.namespace}/{addon.name}" for addon in ADDONS]


class Replicas(NamedTuple):
    desired: int
    ready: int


class AddonStatusController(Controller):
    name = "addon-status"

    def register_watches(self) -> None:
        self.deployments = self.watch(ResourceName["Deployment"](DEPLOYMENTS), _keys_affected_by_workload)
        self.daemon_sets = self.watch(ResourceName["DaemonSet"](DAEMON_SETS), _keys_affected_by_workload)
        self.nodes = self.watch(ResourceName["Node"]("nodes"), _keys_affected_by_node)
        self.pods = self.watch(ResourceName["Pod"]("pods"), _keys_affected_by_pod, after_sync=True)
        self.caches.index(self.pods, _BY_ROLE, _actor_roles)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        if (deployment := self.deployments.get(key)) and (addon := addon_of(deployment)):
            return reconcile_deployment(deployment, self._replicas(addon.role), self.clock.wall())
        if (daemon_set := self.daemon_sets.get(key)) and (addon := addon_of(daemon_set)):
            return reconcile_daemon_set(daemon_set, self._replicas(addon.role))
        return []

    def _replicas(self, role: str) -> Replicas:
        expected = [name for name in nodes_of_role(self.context.config, role) if self.nodes.get(name)]
        return count_replicas(expected, self.pods.by_index(_BY_ROLE, role))


def count_replicas(expected_nodes: Iterable[str], pods: Collection[Pod]) -> Replicas:
    """At least one replica is desired, so that an add-on is not ready before any of its actors has been reported."""
    hosts = {pod["spec"]["nodeName"] for pod in pods}
    failing = {pod["spec"]["nodeName"] for pod in pods if not is_ready(pod)}
    return Replicas(max(len(hosts.union(expected_nodes)), 1), len(hosts - failing))


def reconcile_deployment(deployment: Deployment, replicas: Replicas, now: float) -> list[Action]:
    if deployment["spec"].get("replicas") != replicas.desired:  # clients compare the status with this field
        return [conditional_patch(DEPLOYMENTS, deployment, {"spec": {"replicas": replicas.desired}})]
    status: DeploymentStatus = deep_copy(deployment.get("status") or {})
    counts: DeploymentStatus = {
        "observedGeneration": deployment["metadata"].get("generation", 0),
        "replicas": replicas.desired,
        "updatedReplicas": replicas.desired,
        "readyReplicas": replicas.ready,
        "availableReplicas": replicas.ready,
        "unavailableReplicas": replicas.desired - replicas.ready,
    }
    set_or_remove_fields(status, counts)
    # An actor does not take over the work of another node's, so all of them are needed.
    set_available_condition(status, replicas.ready == replicas.desired, now)
    return update_status_if_changed(DEPLOYMENTS, deployment, status)


def reconcile_daemon_set(daemon_set: DaemonSet, replicas: Replicas) -> list[Action]:
    status: DaemonSetStatus = {
        "currentNumberScheduled": replicas.desired,
        "desiredNumberScheduled": replicas.desired,
        "numberMisscheduled": 0,
        "numberReady": replicas.ready,
    }
    optional: DaemonSetStatus = {
        "observedGeneration": daemon_set["metadata"].get("generation", 0),
        "updatedNumberScheduled": replicas.desired,
        "numberAvailable": replicas.ready,
        "numberUnavailable": replicas.desired - replicas.ready,
    }
    set_or_remove_fields(status, optional)
    return update_status_if_changed(DAEMON_SETS, daemon_set, status)


def _actor_roles(pod: Pod) -> list[str]:
    return [pod["metadata"]["annotations"][ACTOR_ANNOTATION].partition("@")[0]] if is_actor_pod(pod) else []


def _keys_affected_by_workload(key: str, old: ReadOnlyObject | None, new: ReadOnlyObject | None) -> Iterable[str]:
    return [key] if new is not None and addon_of(new) else []


def _keys_affected_by_node(key: str, old: Node | None, new: Node | None) -> Iterable[str]:
    return _KEYS if old is None or new is None else []


def _keys_affected_by_pod(key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
    pod = new or old
    return _KEYS if pod is not None and is_actor_pod(pod) else []
