"""Decides how to create, recover and delete the directory of one local volume.

The directory is created before the PersistentVolume is assigned to its machine, and a kubelet mounts only assigned
volumes. An assigned volume without a directory has therefore lost its data. Kubus recreates the directory only if the
user accepts the loss with an annotation.
"""

from collections.abc import Iterator

from kubus.actors.controller_manager.control_loop.actions import Action, Delete, remove_finalizer
from kubus.actors.controller_manager.volumes.local_volumes import migration
from kubus.actors.controller_manager.volumes.local_volumes.state import (
    FINALIZER,
    VolumePlan,
    VolumeState,
    finalizers,
    node_volume_directory_id,
)
from kubus.actors.kubelet.messages import CreateVolumeRequest, DeleteVolumeRequest
from kubus.api.meta import has_true_condition, is_terminating
from kubus.api.objects import local_volumes as local
from kubus.api.objects.pods import is_terminal
from kubus.api.objects.volume_matching import BOUND, FAILED, RELEASED, SELECTED_NODE, VOLUMES, phase_of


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
        return VolumePlan(migration.delete_misplaced_pods(state) or _report_missing_or_duplicate_data(state, store))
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
    if not node_volume_directory_id(node):  # a kubelet of an earlier release creates the directory itself
        return VolumePlan(state.annotate({local.UNUSED: "", local.NODES: name, local.MOUNTED: "false"}))
    if not stores or not has_true_condition(node, "Ready"):
        reason = "is not ready" if stores else "cannot write to volumes/ in its data directory; see the kubelet's log"
        return VolumePlan([*reschedule, state.event("Warning", "ProvisioningFailed", f"Node {name} {reason}.")])
    request = CreateVolumeRequest(state.name, stores[0], state.claim_key)
    return VolumePlan([state.assign_to_store(stores[0], name)], {name: request}, "ProvisioningFailed", reschedule)


def _nodes_of_pods_using_volume(state: VolumeState) -> Iterator[str]:
    """Yield the nodes on which Pods are about to mount a new volume, or on which an older kubelet may have done so."""
    for pod in state.pods:
        name = pod["spec"].get("nodeName") or ""
        is_over = is_terminal(pod) or is_terminating(pod)
        if name in state.nodes and not (is_over and node_volume_directory_id(state.nodes[name])):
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
    if store == local.SIMULATED_STORE or any(report.copies for report in state.reports.values()):
        message = f'The data of volume "{state.name}" exists on node {holders[0]} and was kept.'
        return VolumePlan([done, state.event("Normal", "VolumeFound", message)])
    if not state.reports:
        message = (
            f'Node {holders[0]}, which holds volume "{state.name}", is not ready. '
            f"If its machine is lost, run: kubectl delete node {' '.join(holders)}"
        )
        return VolumePlan([state.event("Warning", "VolumeUnreachable", message)])
    request = CreateVolumeRequest(state.name, store, state.claim_key)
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
