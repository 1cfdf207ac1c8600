"""Reconciles one PersistentVolumeClaim (PVC) by binding it, provisioning a volume or marking it as Lost.

Binding takes four writes in successive reconciles: the volume's claimRef, its phase, the PVC's volumeName and the PVC's
status. It can resume after any of them.

For a WaitForFirstConsumer PVC, the scheduler either sets a volume's claimRef, or starts provisioning with the
selected-node annotation. The binder only completes that choice.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    ERROR_PLACEHOLDER,
    Action,
    Create,
    EmitEvent,
    Patch,
    conditional_patch,
)
from kubus.actors.controller_manager.volumes.persistent_volume import provisioner
from kubus.api.meta import Object, is_controlled_by, is_terminating, owner_reference
from kubus.api.objects.local_volumes import BUILTIN_PROVISIONERS, PROVISIONED_BY, has_disk_image
from kubus.api.objects.pods import is_terminal, volume_claim_name
from kubus.api.objects.volume_matching import (
    BIND_COMPLETED,
    BOUND,
    BOUND_BY_CONTROLLER,
    CLAIMS,
    LOST,
    NO_PROVISIONER,
    PENDING,
    SELECTED_NODE,
    VOLUMES,
    annotations,
    binding_patch,
    capacity_bytes,
    claim_ref_matches,
    is_bound_to,
    matching_volumes,
    mismatch_reason,
    phase_of,
    requested_bytes,
    selected_node,
    storage_class_name,
    waits_for_consumer,
)
from kubus.api.quantity import BadQuantity, bytes_of, parse_quantity

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import (
        Node,
        PersistentVolume,
        PersistentVolumeClaim,
        PersistentVolumeClaimTemplate,
        Pod,
    )
    from kubus.api_types.meta_v1 import ObjectMeta
    from kubus.api_types.storage_v1 import StorageClass

PROVISIONER_ANNOTATIONS = ("volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner")
PRE_RESIZE_CAPACITY = "volume.alpha.kubernetes.io/pre-resize-capacity"  # a resizer sets it on a volume
# The CSI drivers that provision volumes for the StorageClasses of removed in-tree plugins.
MIGRATED_PROVISIONERS = {
    "kubernetes.io/aws-ebs": "ebs.csi.aws.com",
    "kubernetes.io/azure-disk": "disk.csi.azure.com",
    "kubernetes.io/azure-file": "file.csi.azure.com",
    "kubernetes.io/cinder": "cinder.csi.openstack.org",
    "kubernetes.io/gce-pd": "pd.csi.storage.gke.io",
    "kubernetes.io/portworx-volume": "pxd.portworx.com",
    "kubernetes.io/vsphere-volume": "csi.vsphere.vmware.com",
}


def create_ephemeral_claims(pod: Pod, claims: dict[str, PersistentVolumeClaim]) -> list[Action]:
    """Return actions that create the Pod's missing ephemeral volume claims. `claims` has the existing ones by name."""
    if is_terminating(pod) or is_terminal(pod):
        return []
    actions: list[Action] = []
    for volume in pod["spec"].get("volumes") or ():
        if not volume.get("ephemeral") or not (name := volume_claim_name(pod["metadata"]["name"], volume)):
            continue
        existing = claims.get(name)
        if existing is None:
            claim = _build_ephemeral_claim(pod, name, volume["ephemeral"]["volumeClaimTemplate"])
            message = f"ephemeral volume {volume['name']}: create PVC {name}: {ERROR_PLACEHOLDER}"
            actions.append(Create(CLAIMS, claim, failed=EmitEvent(pod, "Warning", "FailedBinding", message)))
        elif not is_controlled_by(existing, pod):
            message = f"PVC {pod['metadata']['namespace']}/{name} was not created for the pod"
            actions.append(EmitEvent(pod, "Warning", "FailedBinding", f"ephemeral volume {volume['name']}: {message}"))
    return actions


def has_ephemeral_volumes(pod: Pod) -> bool:
    return any(volume.get("ephemeral") for volume in pod["spec"].get("volumes") or ())


def _build_ephemeral_claim(pod: Pod, name: str, template: PersistentVolumeClaimTemplate) -> PersistentVolumeClaim:
    given = template.get("metadata") or {}
    metadata: ObjectMeta = {
        "name": name,
        "namespace": pod["metadata"]["namespace"],
        "ownerReferences": [owner_reference(pod)],
    }
    for field in ("labels", "annotations"):
        if given.get(field):
            metadata[field] = given[field]
    return {"kind": "PersistentVolumeClaim", "apiVersion": "v1", "metadata": metadata, "spec": template["spec"]}


@dataclass(frozen=True, slots=True)
class ClaimContext:
    """The cluster state needed to reconcile a PersistentVolumeClaim.

    volumes        the volume that the claim names, or else those to which it may be bound
    storage_class  the claim's StorageClass, or None if it does not exist
    default_class  the name of the default StorageClass, or ""
    node           the Node in the claim's selected-node annotation, or None
    pending_pods   the names of the unscheduled Pods that use the claim
    provisioners   the names of the provisioners whose work Kubus does
    volume_type    the type of the PersistentVolumes that they create
    virtual_disks  whether the class `standard` creates virtual disks
    """

    volumes: Iterable[PersistentVolume]
    storage_class: StorageClass | None
    default_class: str
    node: Node | None
    data_dir: Path
    pending_pods: tuple[str, ...] = ()
    provisioners: tuple[str, ...] = BUILTIN_PROVISIONERS
    volume_type: str = "local"
    virtual_disks: bool = False

    def volume(self, name: str) -> PersistentVolume | None:
        return next((item for item in self.volumes if item["metadata"]["name"] == name), None)


def reconcile_claim(claim: PersistentVolumeClaim, context: ClaimContext) -> list[Action]:
    if BIND_COMPLETED in annotations(claim):
        return _reconcile_bound(claim, context)
    if claim["spec"].get("volumeName"):
        return _reconcile_prebound(claim, context)
    return _reconcile_unbound(claim, context)


def _reconcile_unbound(claim: PersistentVolumeClaim, context: ClaimContext) -> list[Action]:
    volume = choose_volume(claim, context)
    if volume is not None:
        return _bind_claim(claim, volume)
    if not waits_for_consumer(context.storage_class) or SELECTED_NODE in annotations(claim):
        return [*_set_phase(claim, PENDING), *_provision_volume(claim, context)]
    reason, message = "WaitForFirstConsumer", "waiting for first consumer to be created before binding"
    if pods := context.pending_pods:
        noun = "pod" if len(pods) == 1 else "pods"
        reason, message = "WaitForPodScheduled", f"waiting for {noun} {','.join(pods)} to be scheduled"
    return [*_set_phase(claim, PENDING), EmitEvent(claim, "Normal", reason, message)]


def choose_volume(claim: PersistentVolumeClaim, context: ClaimContext) -> PersistentVolume | None:
    """Return the PersistentVolume that best matches a PVC, or None. Volumes with fewer access modes are preferred."""
    volumes = matching_volumes(claim, context.volumes)
    if waits_for_consumer(context.storage_class):
        volumes = [volume for volume in volumes if claim_ref_matches(volume, claim)]  # the scheduler chooses one
    return min(volumes, key=lambda volume: len(set(volume["spec"].get("accessModes") or ())), default=None)


def _provision_volume(claim: PersistentVolumeClaim, context: ClaimContext) -> list[Action]:
    name = storage_class_name(claim)
    if not name and context.default_class and claim["spec"].get("storageClassName") is None:
        return [conditional_patch(CLAIMS, claim, {"spec": {"storageClassName": context.default_class}})]
    if not name:
        message = "no persistent volumes available for this claim and no storage class is set"
        return [EmitEvent(claim, "Normal", "FailedBinding", message)]
    storage_class = context.storage_class
    if storage_class is None:
        message = f'storageclass.storage.k8s.io "{name}" not found'
        return [EmitEvent(claim, "Warning", "ProvisioningFailed", message)]
    provisioner_name: str = MIGRATED_PROVISIONERS.get(storage_class["provisioner"]) or storage_class["provisioner"]
    node = selected_node(claim)
    if node and provisioner_name == NO_PROVISIONER:
        return _clear_selected_node(claim, "no persistent volumes available for this claim on the selected node")
    is_builtin = provisioner_name in context.provisioners
    if node and is_builtin and context.node is None and waits_for_consumer(storage_class):
        return _clear_selected_node(claim, f'node "{node}" not found')
    if provisioner_name.startswith("kubernetes.io/"):
        return [EmitEvent(claim, "Warning", "ProvisioningFailed", f"no volume plugin matched name: {provisioner_name}")]
    if annotations(claim).get(PROVISIONER_ANNOTATIONS[0]) != provisioner_name:
        marks = dict.fromkeys(PROVISIONER_ANNOTATIONS, provisioner_name)
        return [conditional_patch(CLAIMS, claim, {"metadata": {"annotations": marks}})]
    if not is_builtin:
        message = (
            f"Waiting for a volume to be created either by the external provisioner '{provisioner_name}' or manually "
            "by the system administrator."
        )
        return [EmitEvent(claim, "Normal", "ExternalProvisioning", message)]
    if is_terminating(claim):
        return []
    if reason := provisioner.unsupported_claim_reason(claim) or provisioner.unsupported_class_reason(storage_class):
        message = f'failed to provision volume with StorageClass "{name}": {reason}'
        return [EmitEvent(claim, "Warning", "ProvisioningFailed", message)]
    success_message = f"Successfully provisioned volume {provisioner.volume_name(claim)} using {provisioner_name}"
    create = provisioner.create_volume(
        claim, storage_class, context.data_dir, context.volume_type, virtual_disks=context.virtual_disks
    )
    return [create, EmitEvent(claim, "Normal", "ProvisioningSucceeded", success_message)]


def _clear_selected_node(claim: PersistentVolumeClaim, message: str) -> list[Action]:
    """Remove the selected-node annotation so that the scheduler picks another node."""
    deselect = conditional_patch(CLAIMS, claim, {"metadata": {"annotations": {SELECTED_NODE: None}}})
    return [deselect, EmitEvent(claim, "Warning", "FailedBinding", message)]


def _reconcile_prebound(claim: PersistentVolumeClaim, context: ClaimContext) -> list[Action]:
    """Reconcile a claim that has a volumeName, set either by the user or by an interrupted binding."""
    volume = context.volume(claim["spec"]["volumeName"])
    if volume is None:
        return _set_phase(claim, PENDING)
    if claim_ref_matches(volume, claim):
        return _bind_claim(claim, volume)
    if volume["spec"].get("claimRef"):
        message = f'volume "{volume["metadata"]["name"]}" already bound to a different claim.'
        return [*_set_phase(claim, PENDING), EmitEvent(claim, "Warning", "FailedBinding", message)]
    if reason := mismatch_reason(claim, volume):
        message = f'Cannot bind to requested volume "{volume["metadata"]["name"]}": {reason}'
        return [*_set_phase(claim, PENDING), EmitEvent(claim, "Warning", "VolumeMismatch", message)]
    return _bind_claim(claim, volume)


def _reconcile_bound(claim: PersistentVolumeClaim, context: ClaimContext) -> list[Action]:
    """Reconcile a claim whose binding has completed, marking it as Lost if its volume is gone or misbound."""
    name = claim["spec"].get("volumeName")
    volume = context.volume(name) if name else None
    if not name:
        message = "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!"
        return _mark_claim_lost(claim, "ClaimLost", message)
    if volume is None:
        return _mark_claim_lost(
            claim, "ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"
        )
    if volume["spec"].get("claimRef") and not claim_ref_matches(volume, claim):
        return _mark_claim_lost(
            claim, "ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly"
        )
    return _bind_claim(claim, volume)


def _bind_claim(claim: PersistentVolumeClaim, volume: PersistentVolume) -> list[Action]:
    """Return the next writes that bind a PVC to a PersistentVolume, or [] if the binding is complete."""
    name = volume["metadata"]["name"]
    if not is_bound_to(volume, claim):
        return [Patch(VOLUMES, None, name, binding_patch(claim, volume))]
    if phase_of(volume) != BOUND:
        return [conditional_patch(VOLUMES, volume, {"status": {"phase": BOUND}}, "status")]
    own = annotations(claim)
    if claim["spec"].get("volumeName") != name or BIND_COMPLETED not in own:
        marks = {BIND_COMPLETED: "yes"}
        if claim["spec"].get("volumeName") != name:
            marks[BOUND_BY_CONTROLLER] = "yes"
        return [conditional_patch(CLAIMS, claim, {"metadata": {"annotations": marks}, "spec": {"volumeName": name}})]
    status: Object = {"phase": BOUND, "accessModes": volume["spec"].get("accessModes")}
    if phase_of(claim) != BOUND:  # after binding, the resizer owns status.capacity
        status["capacity"] = {"storage": _usable_capacity(volume)}
    if phase_of(claim) == PENDING and (attributes := volume["spec"].get("volumeAttributesClassName")):
        status["currentVolumeAttributesClassName"] = attributes
    now = claim.get("status") or {}
    if all(now.get(field) == value for field, value in status.items()):
        return expand_volume(claim, volume)
    return [conditional_patch(CLAIMS, claim, {"status": status}, "status")]


def _usable_capacity(volume: PersistentVolume) -> str:
    """Return the size of a volume's file system, which is the former size if its expansion is still pending."""
    former = annotations(volume).get(PRE_RESIZE_CAPACITY, "")
    try:
        parse_quantity(former)
    except BadQuantity:
        return volume["spec"]["capacity"]["storage"]
    return former


def _set_phase(claim: PersistentVolumeClaim, phase: str) -> list[Action]:
    if phase_of(claim) == phase:
        return []
    return [conditional_patch(CLAIMS, claim, {"status": {"phase": phase}}, "status")]


def _mark_claim_lost(claim: PersistentVolumeClaim, reason: str, message: str) -> list[Action]:
    if phase_of(claim) == LOST:
        return []
    status = {"phase": LOST} | dict.fromkeys(("accessModes", "capacity", "currentVolumeAttributesClassName"))
    return [
        conditional_patch(CLAIMS, claim, {"status": status}, "status"),
        EmitEvent(claim, "Warning", reason, message),
    ]


def expand_volume(claim: PersistentVolumeClaim, volume: PersistentVolume) -> list[Action]:
    """Return the next write that expands the volume and claim to the requested size, or [] if they are large enough.

    A directory has no size limit, so only the API objects are updated. The local volume controller completes the
    expansion of a virtual disk. Other volumes are left to their driver's resizer.
    """
    current_bytes = bytes_of(((claim.get("status") or {}).get("capacity") or {}).get("storage") or 0)
    wanted = requested_bytes(claim)
    if wanted <= current_bytes:
        return []
    if annotations(volume).get(PROVISIONED_BY) not in BUILTIN_PROVISIONERS:
        message = "waiting for an external controller to expand this PVC"
        return [EmitEvent(claim, "Normal", "ExternalExpanding", message)]
    size = {"storage": claim["spec"]["resources"]["requests"]["storage"]}
    if wanted > capacity_bytes(volume):
        return [conditional_patch(VOLUMES, volume, {"spec": {"capacity": size}})]
    if has_disk_image(volume):
        return []
    done = EmitEvent(claim, "Normal", "VolumeResizeSuccessful", "Resize volume succeeded")
    return [
        conditional_patch(
            CLAIMS, claim, {"status": {"capacity": size, "allocatedResources": size}}, "status", done=done
        )
    ]
