"""Decides how to create, grow, recover and delete the directory of one local volume.

The directory is created before the PersistentVolume is assigned to its machine, and a kubelet mounts only assigned
volumes. An assigned volume without a directory has therefore lost its data. Kubus recreates the directory only if the
user accepts the loss with an annotation.
"""

from collections.abc import Iterator

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Delete,
    RequeueAfter,
    conditional_patch,
    remove_finalizer,
)
from kubus.actors.controller_manager.volumes.local_volumes import migration
from kubus.actors.controller_manager.volumes.local_volumes.state import (
    FINALIZER,
    VolumePlan,
    VolumeState,
    finalizers,
    has_real_kubelet,
    node_volume_directory_id,
)
from kubus.actors.kubelet.messages import CreateDiskRequest, CreateVolumeRequest, DeleteVolumeRequest, GrowDiskRequest
from kubus.api.meta import has_true_condition, is_terminating
from kubus.api.objects import local_volumes as local
from kubus.api.objects.pods import is_terminal
from kubus.api.objects.volume_matching import (
    BOUND,
    CLAIMS,
    FAILED,
    RELEASED,
    SELECTED_NODE,
    VOLUMES,
    capacity_bytes,
    phase_of,
)
from kubus.api.quantity import bytes_of
from kubus.bus import Request

RESIZE_PENDING = "FileSystemResizePending"
GROWTH_RETRY_S = 60.0  # an attempt can copy the whole image; a change of the volume's Pods also causes one


def nodes_to_search_for_volume(state: VolumeState) -> list[str]:
    """Return the nodes whose kubelets must report their copies of a volume before the controller can decide on it."""
    if local.is_unused(state.volume) or _must_delete_volume(state):
        return []
    if not (store := local.volume_store_id(state.volume)):
        return [
            name
            for name in migration.nodes_that_may_hold_volume(state)
            if migration.kubelet_can_search_for_volumes(state.nodes[name])
        ]
    if state.is_data_loss_accepted and store != local.SIMULATED_STORE:
        return _ready_nodes_with_volume_store(state, store)[:1]
    return []


def plan_volume_changes(state: VolumeState) -> VolumePlan:
    if _must_delete_volume(state):
        return _plan_deletion(state)
    if is_terminating(state.volume) and phase_of(state.volume) != BOUND:
        return VolumePlan(_remove_finalizer(state))
    if local.is_unused(state.volume):
        return _plan_initial_placement(state)
    if store := local.volume_store_id(state.volume):
        if state.is_data_loss_accepted:
            return _plan_data_loss_recovery(state, store)
        repairs = migration.delete_misplaced_pods(state) or _report_missing_or_duplicate_data(state, store)
        return VolumePlan(repairs) if repairs else _plan_growth(state, store)
    return migration.plan_migration(state)


def _plan_initial_placement(state: VolumeState) -> VolumePlan:
    """Plan the creation of a new volume's directory on the node where its first Pod runs or is being scheduled."""
    if state.is_data_loss_accepted:
        return VolumePlan([state.annotate_claim({local.ACCEPT_DATA_LOSS: None, SELECTED_NODE: None})])
    selected = state.claim_annotation(SELECTED_NODE)
    name = min(_nodes_of_pods_using_volume(state), default=selected)
    reschedule = [state.annotate_claim({SELECTED_NODE: None})] if selected else []
    if name not in state.nodes:
        return VolumePlan(reschedule)
    node = state.nodes[name]
    stores = local.node_store_ids(node)
    if local.SIMULATED_STORE in stores:
        return VolumePlan([state.assign_to_store(local.SIMULATED_STORE, name)])
    if not has_real_kubelet(node) and not local.is_virtual_disk(state.volume):
        # No kubelet of Kubus runs this Node, so the scheduler must not wait for a directory.
        return VolumePlan(state.annotate({local.UNUSED: "", local.NODES: name, local.MOUNTED: "false"}))
    if not stores or not has_true_condition(node, "Ready"):
        reason = "is not ready" if stores else "cannot write to volumes/ in its data directory; see the kubelet's log"
        return VolumePlan([*reschedule, state.event("Warning", "ProvisioningFailed", f"Node {name} {reason}.")])
    request = _creation_request(state, stores[0])
    return VolumePlan([state.assign_to_store(stores[0], name)], {name: request}, "ProvisioningFailed", reschedule)


def _creation_request(state: VolumeState, store: str) -> Request:
    if local.is_virtual_disk(state.volume):
        return CreateDiskRequest(state.name, store, state.claim_key, _disk_bytes(state))
    return CreateVolumeRequest(state.name, store, state.claim_key)


def _disk_bytes(state: VolumeState) -> int:
    """Return the disk's size as an integer that a message can hold. The kubelet refuses far smaller ones."""
    return min(local.disk_bytes(state.volume), 2**63 - 1)


def _plan_growth(state: VolumeState, store: str) -> VolumePlan:
    """Plan to grow a virtual disk to the capacity of its PersistentVolume, and then to report that on its claim."""
    claim = state.claim
    if claim is None or phase_of(claim) != BOUND or not local.has_disk_image(state.volume):
        return VolumePlan()
    reported_bytes = bytes_of((claim["status"].get("capacity") or {}).get("storage") or 0)
    if reported_bytes >= capacity_bytes(state.volume) or not (nodes := _ready_nodes_with_volume_store(state, store)):
        return VolumePlan()
    size = {"storage": state.volume["spec"]["capacity"]["storage"]}
    conditions = [each for each in claim["status"].get("conditions") or () if each["type"] != RESIZE_PENDING]
    status = {"capacity": size, "allocatedResources": size, "conditions": conditions or None}
    done = state.event("Normal", "VolumeResizeSuccessful", "Resize volume succeeded")
    report = conditional_patch(CLAIMS, claim, {"status": status}, "status", done=done)
    request = GrowDiskRequest(state.name, store, _disk_bytes(state))
    return VolumePlan([report], {nodes[0]: request}, "VolumeResizeFailed", retry_s=GROWTH_RETRY_S)


def postpone_growth(state: VolumeState) -> list[Action]:
    """Return the actions for a virtual disk that its node cannot grow while it is mounted."""
    assert state.claim is not None, "only a bound volume grows"
    conditions = state.claim["status"].get("conditions") or []
    if any(each["type"] == RESIZE_PENDING for each in conditions):
        return [RequeueAfter(GROWTH_RETRY_S)]
    message = "The node lacks CAP_SYS_RESOURCE, so it cannot grow a mounted volume. Delete the volume's Pods to finish."
    status = {"conditions": [*conditions, {"type": RESIZE_PENDING, "status": "True", "message": message}]}
    done = state.event("Normal", "FileSystemResizeRequired", message)
    return [conditional_patch(CLAIMS, state.claim, {"status": status}, "status", done=done)]


def _nodes_of_pods_using_volume(state: VolumeState) -> Iterator[str]:
    """Yield the nodes on which Pods are about to mount a new volume."""
    for pod in state.pods:
        name = pod["spec"].get("nodeName") or ""
        if name in state.nodes and not (is_terminal(pod) or is_terminating(pod)):
            yield name


def _report_missing_or_duplicate_data(state: VolumeState, store: str) -> list[Action]:
    """Return the actions that report a volume whose directory is on no node, or is on several machines."""
    holders, last = state.nodes_with_store(store), local.last_seen_nodes(state.volume)
    if store == local.SIMULATED_STORE:
        is_obsolete = (
            not holders and state.claim is not None and any(map(node_volume_directory_id, state.nodes.values()))
        )
        return [state.annotate_claim({local.ACCEPT_DATA_LOSS: "true"})] if is_obsolete else []  # it never had data
    if not holders:
        return state.report_missing_data(local.missing_store_message(state.volume))
    if len({node_volume_directory_id(state.nodes[name]) for name in holders}) == 1:
        kept = [name for name in last if name in holders] or holders[:1]
        return state.annotate({local.NODES: ",".join(kept), local.CONFLICT: ""})
    message = (
        f'Volume "{state.name}" has a copy on several machines (nodes {", ".join(holders)}). Its Pods run only on '
        f"{', '.join(last)} until one is left. Remove volumes/.stores/{store} from the other data directories, or "
        "delete the Node of a machine that no longer exists."
    )
    return [*state.annotate({local.CONFLICT: ",".join(holders)}), state.event("Warning", "VolumeConflict", message)]


def _plan_data_loss_recovery(state: VolumeState, store: str) -> VolumePlan:
    """Plan the replacement of a lost volume by an empty one, if the user accepts the loss and the data is missing."""
    holders = state.nodes_with_store(store)
    if not holders:
        return VolumePlan(state.replace_with_empty_volume())
    done = state.annotate_claim({local.ACCEPT_DATA_LOSS: None})
    copies = [copy for report in state.reports.values() for copy in report.copies]
    lacks_image = local.is_virtual_disk(state.volume) and all(copy.is_empty for copy in copies)
    if store == local.SIMULATED_STORE or (copies and not lacks_image):
        message = f'The data of volume "{state.name}" exists on node {holders[0]} and was kept.'
        return VolumePlan([done, state.event("Normal", "VolumeFound", message)])
    if not state.reports:
        message = (
            f'Node {holders[0]}, which holds volume "{state.name}", is not ready. '
            f"If its machine is lost, run: kubectl delete node {' '.join(holders)}"
        )
        return VolumePlan([state.event("Warning", "VolumeUnreachable", message)])
    request = _creation_request(state, store)
    return VolumePlan(
        [done, state.data_loss_accepted_event()], dict.fromkeys(state.reports, request), "ProvisioningFailed"
    )


def _must_delete_volume(state: VolumeState) -> bool:
    spec = state.volume["spec"]
    is_released = phase_of(state.volume) in (RELEASED, FAILED) and (spec.get("claimRef") or {}).get("uid")
    return bool(is_released) and state.claim is None and spec.get("persistentVolumeReclaimPolicy") == "Delete"


def _plan_deletion(state: VolumeState) -> VolumePlan:
    """Plan the deletion of a local volume: first its files, and then its PersistentVolume."""
    metadata, store = state.volume["metadata"], local.volume_store_id(state.volume)
    delete = Delete(VOLUMES, None, state.name, metadata["uid"], metadata["resourceVersion"])
    done: list[Action] = _remove_finalizer(state) if is_terminating(state.volume) else [delete]
    if local.is_unused(state.volume) or store == local.SIMULATED_STORE:
        return VolumePlan(done)
    if not store:
        names = migration.nodes_that_may_hold_volume(state)
        if waiting := [name for name in names if not migration.kubelet_can_search_for_volumes(state.nodes[name])]:
            return _plan_waiting_for_deletion(state, f"these nodes are ready and upgraded: {', '.join(waiting)}")
        stores = {name: local.node_store_ids(state.nodes[name])[0] for name in names}
        requests = {name: DeleteVolumeRequest(state.name, each, state.path) for name, each in stores.items()}
        return VolumePlan(done, requests, "VolumeFailedDelete")
    holders = state.nodes_with_store(store)
    if not holders and is_terminating(state.volume):
        return VolumePlan(done)
    if not holders:
        hint = f"If the machine is lost, run: kubectl delete pv {state.name}"
        return _plan_waiting_for_deletion(state, f"a node has its volume store again. {hint}")
    by_directory = {
        node_volume_directory_id(state.nodes[name]): name for name in _ready_nodes_with_volume_store(state, store)
    }
    if waiting := [name for name in holders if node_volume_directory_id(state.nodes[name]) not in by_directory]:
        return _plan_waiting_for_deletion(state, f"node {waiting[0]} is ready. If the machine is lost, delete the Node")
    return VolumePlan(
        done, dict.fromkeys(by_directory.values(), DeleteVolumeRequest(state.name, store)), "VolumeFailedDelete"
    )


def _plan_waiting_for_deletion(state: VolumeState, until: str) -> VolumePlan:
    message = f'The files of volume "{state.name}" will be deleted when {until}'
    return VolumePlan([state.event("Warning", "VolumeFailedDelete", message)])


def _remove_finalizer(state: VolumeState) -> list[Action]:
    return [remove_finalizer(VOLUMES, state.volume, FINALIZER)] if FINALIZER in finalizers(state.volume) else []


def _ready_nodes_with_volume_store(state: VolumeState, store: str) -> list[str]:
    return [name for name in state.nodes_with_store(store) if has_true_condition(state.nodes[name], "Ready")]
