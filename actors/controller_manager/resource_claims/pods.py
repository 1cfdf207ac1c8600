"""Creates a Pod's ResourceClaims from templates, records their names in its status, and reserves them.

A generated claim is identified by its owner and an annotation, so a crash before the status update cannot cause a
duplicate.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    Action,
    Create,
    EmitEvent,
    Update,
    uid_patch,
)
from kubus.api import features
from kubus.api.meta import is_controlled_by, is_terminating, owner_reference
from kubus.api.objects.pods import is_terminal
from kubus.api.objects.resource_claims import extended_resource_claim_name, resource_claim_names

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.meta_v1 import ObjectMeta
    from kubus.api_types.resource_v1 import ResourceClaim, ResourceClaimConsumerReference, ResourceClaimTemplate

CLAIMS = "resourceclaims.resource.k8s.io"
TEMPLATES = "resourceclaimtemplates.resource.k8s.io"
POD_CLAIM_ANNOTATION = "resource.kubernetes.io/pod-claim-name"
EXTENDED_RESOURCES_CLAIM_NAME = "<extended-resources>"  # cannot collide with a valid claim name
MAX_RESERVATIONS = 256  # the API's limit
MAX_NAME_PREFIX_LENGTH = 57  # of a generated name, leaving space for the five-character suffix


def is_pod_finished(pod: Pod) -> bool:
    """Return whether no container of the Pod will run again."""
    return is_terminal(pod) or (is_terminating(pod) and not pod["spec"].get("nodeName"))


def requests_devices(pod: Pod) -> bool:
    return bool(pod["spec"].get("resourceClaims") or (pod.get("status") or {}).get("extendedResourceClaimStatus"))


def claim_names(pod: Pod) -> dict[str, str]:
    """Map the claim names in the Pod's spec to ResourceClaim object names, where these are known.

    The result includes the claim that the scheduler created for extended resources.
    """
    names = resource_claim_names(pod)
    names[EXTENDED_RESOURCES_CLAIM_NAME] = extended_resource_claim_name(pod)
    return {name: claim for name, claim in names.items() if claim}


def reconcile_pod(
    pod: Pod, claims: Mapping[str, ResourceClaim], templates: Mapping[str, ResourceClaimTemplate]
) -> list[Action]:
    """Return the actions for a Pod. `claims` has the ResourceClaims that it references or owns, keyed by name."""
    if is_terminating(pod) or is_terminal(pod):
        return []
    names = claim_names(pod)
    names |= {name: "" for name, claim in resource_claim_names(pod).items() if claim == ""}  # recorded as not needed
    actions: list[Action] = []
    for pod_claim in pod["spec"].get("resourceClaims") or ():
        template, name = pod_claim.get("resourceClaimTemplateName"), pod_claim["name"]
        if not template or names.get(name) == "" or _is_owned_by_pod(claims.get(names.get(name, "")), pod):
            continue
        if (found := _find_generated_claim(pod, name, claims.values())) is not None:
            names[name] = found["metadata"]["name"]
        elif template in templates:
            actions.append(_create_claim(pod, name, templates[template]))
        else:
            reason = f'PodResourceClaim {name}: resource claim template "{template}": not found'
            actions.append(EmitEvent(pod, "Warning", "FailedResourceClaimCreation", reason))
    return [*actions, *_record_claim_names(pod, names), *_reserve_claims(pod, filter(None, names.values()), claims)]


def _is_owned_by_pod(claim: ResourceClaim | None, pod: Pod) -> bool:
    return claim is not None and is_controlled_by(claim, pod)


def _find_generated_claim(pod: Pod, name: str, claims: Iterable[ResourceClaim]) -> ResourceClaim | None:
    own = [claim for claim in claims if is_controlled_by(claim, pod) and not is_terminating(claim)]
    own = [claim for claim in own if (claim["metadata"].get("annotations") or {}).get(POD_CLAIM_ANNOTATION) == name]
    return min(own, key=lambda claim: claim["metadata"]["name"], default=None)


def _create_claim(pod: Pod, name: str, template: ResourceClaimTemplate) -> Create:
    given = template["spec"].get("metadata") or {}
    owner = owner_reference({"apiVersion": "v1", "kind": "Pod", **pod})
    if features.enabled("NonBlockingClaimOwners"):
        del owner["blockOwnerDeletion"]
    metadata: ObjectMeta = {
        "generateName": _generate_name_prefix(pod["metadata"]["name"], name),
        "namespace": pod["metadata"]["namespace"],
        "annotations": {**(given.get("annotations") or {}), POD_CLAIM_ANNOTATION: name},
        "ownerReferences": [owner],
    }
    if given.get("labels"):
        metadata["labels"] = given["labels"]
    claim: ResourceClaim = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": metadata}
    failed = EmitEvent(pod, "Warning", "FailedResourceClaimCreation", f"PodResourceClaim {name}: {ERROR_PLACEHOLDER}")
    return Create(CLAIMS, {**claim, "spec": template["spec"]["spec"]}, failed=failed)


def _generate_name_prefix(pod: str, name: str) -> str:
    """Return a generateName prefix from the Pod and claim names, truncating both proportionally if necessary."""
    whole = f"{pod}-{name}-"
    if len(whole) <= MAX_NAME_PREFIX_LENGTH:
        return whole
    return "-".join(part[: len(part) * MAX_NAME_PREFIX_LENGTH // len(whole)] for part in (pod, name))


def _record_claim_names(pod: Pod, names: Mapping[str, str]) -> list[Action]:
    """Return the patch that records generated claim names in the Pod's status, where the kubelet reads them."""
    by_template = [
        one["name"] for one in pod["spec"].get("resourceClaims") or () if one.get("resourceClaimTemplateName")
    ]
    statuses = [
        {"name": name, "resourceClaimName": names[name]} if names[name] else {"name": name}
        for name in by_template
        if name in names
    ]
    if statuses == ((pod.get("status") or {}).get("resourceClaimStatuses") or []):
        return []
    return [uid_patch("pods", pod, {"status": {"resourceClaimStatuses": statuses}}, "status")]


def _reserve_claims(pod: Pod, names: Iterable[str], claims: Mapping[str, ResourceClaim]) -> list[Action]:
    """Return updates that add a scheduled Pod to its ResourceClaims' reservedFor, if the scheduler did not."""
    if not pod["spec"].get("nodeName"):
        return []
    consumer: ResourceClaimConsumerReference = {
        "resource": "pods",
        "name": pod["metadata"]["name"],
        "uid": pod["metadata"]["uid"],
    }
    actions: list[Action] = []
    for claim in (claims[name] for name in dict.fromkeys(names) if name in claims):
        status = claim.get("status") or {}
        reserved = status.get("reservedFor") or []
        if not status.get("allocation") or is_terminating(claim) or len(reserved) >= MAX_RESERVATIONS:
            continue
        if all(one["uid"] != consumer["uid"] for one in reserved):
            changed: ResourceClaim = {**claim, "status": {**status, "reservedFor": [*reserved, consumer]}}
            actions.append(Update(CLAIMS, changed, "status"))
    return actions
