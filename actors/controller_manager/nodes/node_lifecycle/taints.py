"""Derives a Node's taints from its conditions and `spec.unschedulable`.

Other taints are left unchanged. NoExecute taints are rate-limited by `zones`.
"""

import enum
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, conditional_patch
from kubus.actors.controller_manager.nodes.node_lifecycle.health import NODES, ready_status
from kubus.api.meta import rfc3339
from kubus.api.objects.nodes import is_registered_by_kubelet

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Taint

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"

# (condition, status) -> taint
_NO_SCHEDULE_TAINT_BY_CONDITION = {
    ("Ready", "False"): NOT_READY,
    ("Ready", "Unknown"): UNREACHABLE,
    ("MemoryPressure", "True"): "node.kubernetes.io/memory-pressure",
    ("DiskPressure", "True"): "node.kubernetes.io/disk-pressure",
    ("PIDPressure", "True"): "node.kubernetes.io/pid-pressure",
    ("NetworkUnavailable", "True"): "node.kubernetes.io/network-unavailable",
}
_NO_EXECUTE_TAINT_BY_READY_STATUS = {"False": NOT_READY, "Unknown": UNREACHABLE}
_MANAGED_TAINTS = frozenset(
    {(key, "NoSchedule") for key in (*_NO_SCHEDULE_TAINT_BY_CONDITION.values(), UNSCHEDULABLE)}
    | {(key, "NoExecute") for key in _NO_EXECUTE_TAINT_BY_READY_STATUS.values()}
)


class EvictionDecision(enum.Enum):
    """Whether a Node may get a NoExecute taint."""

    NOW = "now"
    NOT_YET = "not yet"  # keep an existing NoExecute taint, but do not add one
    SUSPENDED = "suspended"  # evictions are suspended, so also remove an existing one


def needs_no_execute_taint(node: Node) -> bool:
    """Return whether the Node's Ready condition requires a NoExecute taint that it does not have yet."""
    key = _NO_EXECUTE_TAINT_BY_READY_STATUS.get(ready_status(node) or "")
    return key is not None and all(
        (taint["key"], taint["effect"]) != (key, "NoExecute") for taint in _node_taints(node)
    )


def reconcile(node: Node, eviction: EvictionDecision, now: float) -> list[Action]:
    """Return the patch that makes a Node's taints match its conditions."""
    current = _node_taints(node)
    wanted = _desired_taints(node, current, eviction)
    kept = [
        taint
        for taint in current
        if _taint_key_and_effect(taint) not in _MANAGED_TAINTS or _taint_key_and_effect(taint) in wanted
    ]
    present = {_taint_key_and_effect(taint) for taint in kept}
    added = [_new_taint(identity, current, now) for identity in sorted(wanted - present)]
    if not added and len(kept) == len(current):
        return []
    return [conditional_patch(NODES, node, {"spec": {"taints": kept + added or None}})]


def _desired_taints(node: Node, current: list[Taint], eviction: EvictionDecision) -> set[tuple[str, str]]:
    conditions = (node.get("status") or {}).get("conditions") or ()
    keys = [_NO_SCHEDULE_TAINT_BY_CONDITION.get((entry["type"], entry["status"])) for entry in conditions]
    wanted = {(key, "NoSchedule") for key in keys if key is not None}
    if ready_status(node) is None and is_registered_by_kubelet(node):
        # The kubelet of Kubernetes registers with Ready=False. That of Kubus reports its first status later.
        wanted |= {(NOT_READY, "NoSchedule")}.intersection(map(_taint_key_and_effect, current))
    if node["spec"].get("unschedulable"):
        wanted.add((UNSCHEDULABLE, "NoSchedule"))
    no_execute = _NO_EXECUTE_TAINT_BY_READY_STATUS.get(ready_status(node) or "")
    evicting = any(
        _taint_key_and_effect(taint) in _MANAGED_TAINTS and taint["effect"] == "NoExecute" for taint in current
    )
    if (
        no_execute is not None
        and eviction is not EvictionDecision.SUSPENDED
        and (eviction is EvictionDecision.NOW or evicting)
    ):
        wanted.add((no_execute, "NoExecute"))
    return wanted


def _new_taint(identity: tuple[str, str], current: list[Taint], now: float) -> Taint:
    key, effect = identity
    # Keep timeAdded when switching between not-ready and unreachable, so that tolerations do not restart.
    managed = [old for old in current if _taint_key_and_effect(old) in _MANAGED_TAINTS]
    times = [old["timeAdded"] for old in managed if old.get("timeAdded")] if effect == "NoExecute" else []
    return {"key": key, "effect": effect, "timeAdded": min(times, default=rfc3339(now))}


def _taint_key_and_effect(taint: Taint) -> tuple[str, str]:
    return taint["key"], taint["effect"]


def _node_taints(node: Node) -> list[Taint]:
    return node["spec"].get("taints") or []
