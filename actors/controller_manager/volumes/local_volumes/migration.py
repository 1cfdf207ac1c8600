"""Finds the machine that holds a volume created by an earlier release, and assigns the volume to that machine.

Earlier releases created the directory on every machine where one of the volume's Pods ran. Node affinity is immutable,
so it is set only after every kubelet has been upgraded and has reported its copies. Until then, an annotation keeps the
volume's Pods on the nodes where it was last used. If several copies have data, the user chooses one. Migration never
deletes a file.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Delete, RequeueAfter
from kubus.actors.controller_manager.volumes.local_volumes.state import (
    VolumePlan,
    VolumeState,
    has_real_kubelet,
    has_started_containers,
    node_volume_directory_id,
)
from kubus.actors.kubelet.messages import AdoptVolumeRequest
from kubus.api.meta import controller_of, has_true_condition
from kubus.api.objects import local_volumes as local
from kubus.api.objects.node_selector import matches_selector
from kubus.api.objects.pods import is_terminal
from kubus.api.objects.volume_matching import annotations
from kubus.runtime.cluster_time import Pace

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, Pod

RECHECK_S = 30.0  # no watch reports that a user has restored a directory, or removed one of several copies


@dataclass(frozen=True, slots=True)
class VolumeCopy:
    """A directory that may hold a volume's data, with its path on each node that can access it."""

    paths: dict[str, str]  # by node
    is_empty: bool

    @property
    def node_paths(self) -> list[str]:
        return [f"{node}:{path}" for node, path in self.paths.items()]


def nodes_that_may_hold_volume(state: VolumeState) -> list[str]:
    """Return the nodes on which an earlier release can have mounted the volume."""
    affinity = (state.volume["spec"].get("nodeAffinity") or {}).get("required")
    return sorted(
        name for name, node in state.nodes.items() if has_real_kubelet(node) and matches_selector(affinity, node)
    )


def kubelet_can_search_for_volumes(node: Node) -> bool:
    return bool(node_volume_directory_id(node) and local.node_store_ids(node)) and has_true_condition(node, "Ready")


def plan_migration(state: VolumeState) -> VolumePlan:
    used_on = _nodes_that_used_volume(state)
    copies = _find_copies(state, used_on)
    earlier = annotations(state.volume).get(local.UNCHECKED, "").split(",")
    waiting = [name for name in nodes_that_may_hold_volume(state) if name not in state.reports]
    removed = sorted(name for name in {*earlier, *used_on} if name and name not in state.nodes)
    is_mounted = any(map(has_started_containers, _pods_on_real_nodes(state)))
    mounted = "true" if is_mounted else annotations(state.volume).get(local.MOUNTED, "")
    progress = {
        local.NODES: ",".join(_nodes_allowed_during_migration(state, used_on, copies)),
        local.UNCHECKED: ",".join([*waiting, *removed]),
        local.MOUNTED: mounted,
        local.CONFLICT: "",
    }
    unused = VolumePlan(state.annotate(dict.fromkeys(progress, "") | {local.UNUSED: "true"}))
    if mounted == "false" and not copies and used_on <= state.reports.keys():
        return unused  # its first node had no kubelet that creates directories
    if waiting:
        message = (
            f'Volume "{state.name}" is from an earlier release. It is assigned to a machine when these nodes are '
            f"ready and upgraded, or deleted: {', '.join(waiting)}"
        )
        return VolumePlan([*state.annotate(progress), state.event("Normal", "VolumeMigrating", message)])
    if len(copies) > 1:
        return _plan_conflict_resolution(state, copies, progress)
    if copies and not _may_have_data_on_another_machine(copies[0], used_on, removed):
        return _plan_adoption_of_directory(
            state, copies, copies[0], min(copies[0].paths, key=lambda name: (name not in used_on, name))
        )
    if state.is_data_loss_accepted:
        return VolumePlan(state.replace_with_empty_volume())
    has_kubelets = bool(state.reports or state.nodes_with_store(local.SIMULATED_STORE))
    if not has_kubelets or any(name in state.nodes and not has_real_kubelet(state.nodes[name]) for name in used_on):
        return VolumePlan(state.annotate(progress))  # no kubelet can report its copies
    has_searched_all = not removed and all(report.is_complete for report in state.reports.values())
    if mounted != "true" and has_searched_all and (state.reports or not local.fixed_affinity(state.volume)):
        return unused
    reason = "it is from an earlier release, and no node has its directory"
    return VolumePlan(
        [*state.annotate(progress), *state.report_missing_data(reason), RequeueAfter(RECHECK_S, Pace.POLL)]
    )


def _pods_on_real_nodes(state: VolumeState) -> list[Pod]:
    """Return a volume's Pods that are scheduled to a node with a real (not simulated) Kubus kubelet."""
    pods = [pod for pod in state.pods if pod["spec"].get("nodeName")]
    return [pod for pod in pods if (node := state.nodes.get(pod["spec"]["nodeName"])) is None or has_real_kubelet(node)]


def _nodes_that_used_volume(state: VolumeState) -> set[str]:
    """Return the nodes on which the volume has been mounted, or is about to be."""
    found = set(local.last_seen_nodes(state.volume))
    for pod in state.pods:
        name = pod["spec"].get("nodeName") or ""
        node = state.nodes.get(name)
        # An older kubelet mounts any volume.
        is_earlier_kubelet = node is not None and not node_volume_directory_id(node)
        if name and (has_started_containers(pod) or is_earlier_kubelet):
            found.add(name)
    return found - set(state.nodes_with_store(local.SIMULATED_STORE))


def _find_copies(state: VolumeState, used_on: set[str]) -> list[VolumeCopy]:
    """Return the directories that may hold a volume's data: those with files, and empty ones that a Pod is using."""
    found: dict[str, VolumeCopy] = {}
    for node, report in sorted(state.reports.items()):
        for copy in report.copies:
            found.setdefault(copy.identity, VolumeCopy({}, copy.is_empty)).paths[node] = copy.path
    running = {
        pod["spec"].get("nodeName") for pod in state.pods if has_started_containers(pod) and not is_terminal(pod)
    }
    relevant = [copy for copy in found.values() if not copy.is_empty or not running.isdisjoint(copy.paths)]
    return relevant or sorted(found.values(), key=lambda copy: used_on.isdisjoint(copy.paths))[:1]


def _may_have_data_on_another_machine(copy: VolumeCopy, used_on: set[str], removed: list[str]) -> bool:
    """Return whether a volume directory is empty and the volume's real data may have been on another machine."""
    return copy.is_empty and bool(removed or (used_on and used_on.isdisjoint(copy.paths)))


def _nodes_allowed_during_migration(state: VolumeState, used_on: set[str], copies: list[VolumeCopy]) -> list[str]:
    """Return the nodes on which a volume's Pods can run until the volume is assigned to a machine."""
    found = {name for name in used_on if name not in state.reports}
    found |= {name for copy in copies if not used_on.isdisjoint(copy.paths) for name in copy.paths}
    if not found and len(copies) == 1 and not copies[0].is_empty:
        found = set(copies[0].paths)
    return sorted(found or used_on)


def _plan_conflict_resolution(state: VolumeState, copies: list[VolumeCopy], progress: dict[str, str]) -> VolumePlan:
    wanted = state.claim_annotation(local.USE_COPY)
    for copy in copies:
        if wanted in copy.node_paths:
            return _plan_adoption_of_directory(state, copies, copy, wanted.partition(":")[0])
    names = ", ".join(copy.node_paths[0] + (" (empty)" if copy.is_empty else "") for copy in copies)
    namespace, _, claim = state.claim_key.partition("/")
    message = (
        (f"{wanted} is not one of the copies. " if wanted else "")
        + f'An earlier release created several copies of volume "{state.name}": {names}. Choose one; the others are '
        f"not deleted: kubectl annotate pvc -n {namespace} {claim} --overwrite {local.USE_COPY}=NODE:PATH"
    )
    conflict = state.event("Warning", "VolumeConflict", message)
    return VolumePlan(
        [*state.annotate(progress | {local.CONFLICT: names}), conflict, RequeueAfter(RECHECK_S, Pace.POLL)]
    )


def _plan_adoption_of_directory(
    state: VolumeState, copies: list[VolumeCopy], copy: VolumeCopy, node: str
) -> VolumePlan:
    store = local.node_store_ids(state.nodes[node])[0]
    request = AdoptVolumeRequest(state.name, store, state.claim_key, state.path, copy.paths[node])
    message = f'Volume "{state.name}" is stored on the machine of node {node}.'
    if others := [other.node_paths[0] for other in copies if other is not copy]:
        message += f" Delete the unused copies by hand: {', '.join(others)}"
    migrated = state.event("Normal", "VolumeMigrated", message)
    place = state.assign_to_store(store, node, _pods_on_wrong_machine(state, state.nodes_with_store(store)))
    return VolumePlan([place, migrated], {node: request}, "VolumeMigrationFailed")


def _pods_on_wrong_machine(state: VolumeState, holders: list[str]) -> list[str]:
    """Return the UIDs of the controller-managed Pods that are waiting on a machine which does not hold their volume."""
    return [
        pod["metadata"]["uid"]
        for pod in _pods_on_real_nodes(state)
        if pod["spec"]["nodeName"] not in holders and not has_started_containers(pod) and controller_of(pod) is not None
    ]


def delete_misplaced_pods(state: VolumeState) -> list[Action]:
    """Return the actions that delete Pods which were scheduled to a machine that does not hold their volume."""
    uids = annotations(state.volume).get(local.STRANDED, "").split(",")
    deletions = [Delete.of("pods", pod) for pod in state.pods if pod["metadata"]["uid"] in uids]
    return [*deletions, *state.annotate({local.STRANDED: ""})]
