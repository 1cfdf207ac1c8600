"""The lifecycle of a pool Node's machine, which is created after the Node object and removed before it."""

import enum
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Batch,
    Delete,
    remove_finalizer,
    uid_patch,
)
from kubus.actors.controller_manager.nodes.node_pools.sizes import NODES
from kubus.api.meta import has_true_condition, is_terminating
from kubus.api.objects.drain import to_evict
from kubus.api.objects.node_pools import CREATOR_ANNOTATION, MACHINE_FINALIZER, machine_creator
from kubus.api.objects.pods import is_terminal

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod


class MachineLifecycleStep(enum.Enum):
    """The next step in the lifecycle of a pool Node."""

    NOTHING = "nothing"
    CREATE = "create its machine"
    CORDON = "cordon it"
    DRAIN = "evict its pods"
    REMOVE = "remove its machine"


def next_machine_step(node: Node, pods: Iterable[Pod]) -> MachineLifecycleStep:
    if not is_terminating(node):
        return MachineLifecycleStep.NOTHING if machine_creator(node) else MachineLifecycleStep.CREATE
    if not has_true_condition(node, "Ready"):
        return MachineLifecycleStep.REMOVE  # no kubelet can stop the Pods gracefully
    if not node["spec"].get("unschedulable"):
        return MachineLifecycleStep.CORDON
    return MachineLifecycleStep.DRAIN if pods_to_drain(pods) else MachineLifecycleStep.REMOVE


def pods_to_drain(pods: Iterable[Pod]) -> list[Pod]:
    """Return the Pods that must be evicted before the Node can be removed."""
    return [pod for pod in to_evict(pods) if not is_terminal(pod)]


def record_machine_creator(node: Node, by: str) -> list[Action]:
    """Return the patch that annotates a Node with its machine's creator: the process supervisor or a hook command."""
    return [uid_patch(NODES, node, {"metadata": {"annotations": {CREATOR_ANNOTATION: by}}})]


def cordon_node(node: Node) -> list[Action]:
    return [uid_patch(NODES, node, {"spec": {"unschedulable": True}})]


def finalize_node(node: Node, pods: Iterable[Pod]) -> list[Action]:
    """Return actions that force-delete the Pods of a Node whose machine is gone, then remove its finalizer."""
    gone = tuple(Delete.of("pods", pod, grace_period_s=0) for pod in pods)
    return [*([Batch(gone)] if gone else []), remove_finalizer(NODES, node, MACHINE_FINALIZER)]
