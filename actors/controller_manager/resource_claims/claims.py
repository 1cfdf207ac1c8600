"""Cleans up a ResourceClaim after the Pods that reserved it have finished.

An unused claim is deallocated. A claim generated for a Pod is deleted as soon as that Pod has finished, because the Pod
object that owns it may remain for a long time.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    ConfirmAbsent,
    Delete,
    Update,
    remove_finalizer,
)
from kubus.actors.controller_manager.resource_claims.pods import CLAIMS, is_pod_finished
from kubus.api.meta import controller_of, is_terminating

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.resource_v1 import ResourceClaim, ResourceClaimConsumerReference

FINALIZER = "resource.kubernetes.io/delete-protection"  # set on allocated claims


def reconcile_claim(claim: ResourceClaim, pod_of: Callable[[str], Pod | None]) -> list[Action]:
    """Return the next actions for a ResourceClaim. `pod_of` looks up a Pod by name in the claim's namespace."""
    status = claim.get("status") or {}
    reserved = status.get("reservedFor") or []
    gone = [
        one for one in reserved if one.get("resource") == "pods" and _is_reserving_pod_gone(one, pod_of(one["name"]))
    ]
    left = [one for one in reserved if one not in gone]
    finalizers = claim["metadata"].get("finalizers") or []
    if gone:
        namespace = claim["metadata"]["namespace"]
        confirmations = [
            ConfirmAbsent("pods", namespace, one["name"], one["uid"]) for one in gone if not pod_of(one["name"])
        ]
        return [*confirmations, _build_status_update(claim, left, deallocate=not left and FINALIZER in finalizers)]
    if is_terminating(claim):
        if reserved or FINALIZER not in finalizers:
            return []
        if status.get("allocation"):
            return [_build_status_update(claim, left, deallocate=True)]
        return [remove_finalizer(CLAIMS, claim, FINALIZER)]
    owner = controller_of(claim)
    if reserved or owner is None or owner["kind"] != "Pod" or owner["apiVersion"] != "v1":
        return []
    pod = pod_of(owner["name"])
    if pod is None or (pod["metadata"]["uid"] == owner["uid"] and not is_pod_finished(pod)):
        return []  # if the Pod was deleted, the garbage collector deletes the claim
    return [Delete.of(CLAIMS, claim)]


def _is_reserving_pod_gone(consumer: ResourceClaimConsumerReference, pod: Pod | None) -> bool:
    return pod is None or pod["metadata"]["uid"] != consumer["uid"] or is_pod_finished(pod)


def _build_status_update(
    claim: ResourceClaim, reserved: list[ResourceClaimConsumerReference], deallocate: bool
) -> Update:
    """Return the update of a ResourceClaim's status.reservedFor. `deallocate` also clears the allocation."""
    status = claim["status"].copy()
    status.pop("reservedFor", None)
    if deallocate:
        status.pop("allocation", None)
        status.pop("devices", None)
    if reserved:
        status["reservedFor"] = reserved
    return Update(CLAIMS, {**claim, "status": status}, "status")
