"""Creates the PersistentVolumeClaims (PVCs) of a StatefulSet's Pods and applies the retention policy (KEP-1847).

`persistentVolumeClaimRetentionPolicy` is implemented with owner references, and the garbage collector does the
deletion. With `whenDeleted: Delete`, the StatefulSet owns the PVC. With `whenScaled: Delete`, the Pod becomes the owner
when it is scaled down.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    NAME_PLACEHOLDER,
    Action,
    Create,
    EmitEvent,
    Patch,
    conditional_patch,
)
from kubus.actors.controller_manager.workloads.statefulset.identity import claim_name, pod_name
from kubus.api.meta import deep_copy, is_terminating, owner_reference

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import StatefulSet
    from kubus.api_types.core_v1 import PersistentVolumeClaim, Pod
    from kubus.api_types.meta_v1 import OwnerReference

ClaimLookup = Callable[[str], "PersistentVolumeClaim | None"]  # looks up a PVC by name

CLAIMS = "persistentvolumeclaims"
DELETE_POLICY = "Delete"


def create_missing_claims(stateful_set: StatefulSet, ordinal: int, claim_of: ClaimLookup) -> list[Action]:
    """Return the actions that create an ordinal's missing PersistentVolumeClaims."""
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    names = {claim_name(template, stateful_set, ordinal): template for template in templates}
    return [
        _create_claim_action(stateful_set, ordinal, template, name)
        for name, template in names.items()
        if claim_of(name) is None
    ]


def find_stale_claim(stateful_set: StatefulSet, ordinal: int, claim_of: ClaimLookup) -> PersistentVolumeClaim | None:
    """Return a PVC for which a StatefulSet Pod must wait because it is terminating, or is about to be.

    The garbage collector deletes a PVC whose owner is an earlier Pod or StatefulSet of the same name.
    """
    name = pod_name(stateful_set, ordinal)
    for claim in _existing_claims(stateful_set, ordinal, claim_of):
        if is_terminating(claim) or any(
            _refers_to_pod(owner, name) or _refers_to_predecessor(owner, stateful_set)
            for owner in claim["metadata"].get("ownerReferences") or ()
        ):
            return claim
    return None


def update_claim_owners(
    stateful_set: StatefulSet, ordinal: int, pod: Pod | None, is_scaled_down: bool, claim_of: ClaimLookup
) -> list[Patch]:
    """Return patches that set the owner references of an ordinal's PVCs according to the retention policy.

    `is_scaled_down` is true if a scale-down removes the Pod. The policy does not apply to a PVC that has another
    controller.
    """
    policy = stateful_set["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    with_pod = policy.get("whenScaled") == DELETE_POLICY and is_scaled_down and pod is not None
    with_set = policy.get("whenDeleted") == DELETE_POLICY and not with_pod
    owners = [owner_reference(pod)] if with_pod and pod is not None else []
    owners += [owner_reference(stateful_set)] if with_set else []
    patches = []
    for claim in _existing_claims(stateful_set, ordinal, claim_of):
        present = claim["metadata"].get("ownerReferences") or []
        others = [
            o
            for o in present
            if not _refers_to_stateful_set(o, stateful_set) and not _refers_to_pod(o, pod_name(stateful_set, ordinal))
        ]
        wanted = others if any(owner.get("controller") for owner in others) else others + owners
        if len(wanted) != len(present) or any(owner not in present for owner in wanted):
            patches.append(conditional_patch(CLAIMS, claim, {"metadata": {"ownerReferences": wanted}}))
    return patches


def _existing_claims(stateful_set: StatefulSet, ordinal: int, claim_of: ClaimLookup) -> list[PersistentVolumeClaim]:
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    found = (claim_of(claim_name(template, stateful_set, ordinal)) for template in templates)
    return [claim for claim in found if claim is not None]


def _create_claim_action(stateful_set: StatefulSet, ordinal: int, template: PersistentVolumeClaim, name: str) -> Create:
    metadata, owner = template["metadata"], stateful_set["metadata"]
    selector = stateful_set["spec"]["selector"] or {}
    labels = {**(metadata.get("labels") or {}), **(selector.get("matchLabels") or {})}
    policy = stateful_set["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    claim: PersistentVolumeClaim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": owner["namespace"], "labels": labels},
        "spec": deep_copy(template["spec"]),
    }
    for field in ("annotations", "finalizers"):
        if field in metadata:
            claim["metadata"][field] = deep_copy(metadata[field])
    if policy.get("whenDeleted") == DELETE_POLICY:
        claim["metadata"]["ownerReferences"] = [owner_reference(stateful_set)]
    about = f"create Claim {NAME_PLACEHOLDER}"
    user = f"Pod {pod_name(stateful_set, ordinal)} in StatefulSet {owner['name']}"
    return Create(
        CLAIMS,
        claim,
        done=EmitEvent(stateful_set, "Normal", "SuccessfulCreate", f"{about} {user} success"),
        failed=EmitEvent(
            stateful_set, "Warning", "FailedCreate", f"{about} for {user} failed error: {ERROR_PLACEHOLDER}"
        ),
    )


def _refers_to_stateful_set(reference: OwnerReference, stateful_set: StatefulSet) -> bool:
    return reference["kind"] == "StatefulSet" and reference["uid"] == stateful_set["metadata"]["uid"]


def _refers_to_predecessor(reference: OwnerReference, stateful_set: StatefulSet) -> bool:
    metadata = stateful_set["metadata"]
    is_stateful_set = (reference["apiVersion"], reference["kind"]) == ("apps/v1", "StatefulSet")
    return is_stateful_set and reference["name"] == metadata["name"] and reference["uid"] != metadata["uid"]


def _refers_to_pod(reference: OwnerReference, name: str) -> bool:
    return reference["kind"] == "Pod" and reference["name"] == name
