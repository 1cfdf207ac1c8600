"""The control loop for the data of local volumes. Its keys are the names of PersistentVolumes."""

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.actors.controller_manager.control_loop.actions import Action, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.volumes.local_volumes import lifecycle, static
from kubus.actors.controller_manager.volumes.local_volumes.state import (
    RETRY_S,
    VolumePlan,
    VolumeState,
    has_real_kubelet,
    has_started_containers,
    node_volume_directory_id,
)
from kubus.actors.controller_manager.volumes.persistent_volume import provisioner
from kubus.actors.controller_manager.volumes.persistent_volume.controller import BY_CLAIM, index_pods_by_claim
from kubus.actors.kubelet.messages import VOLUME_IN_USE, FindVolumeRequest, VolumeCopies
from kubus.api.errors import ApiError
from kubus.api.meta import has_true_condition, key_of
from kubus.api.objects import local_volumes as local
from kubus.api.objects.pods import container_statuses, phase
from kubus.api.objects.static_volumes import recorded_path
from kubus.api.objects.volume_matching import (
    CLAIMS,
    CLASSES,
    VOLUMES,
    annotations,
    claim_key,
    claims_of_pod,
    storage_class_name,
)
from kubus.bus import BusError, RemoteError
from kubus.runtime.informer import Informer
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, PersistentVolumeClaim, Pod
    from kubus.api_types.storage_v1 import StorageClass

BY_VOLUME = "volume"


class LocalVolumeController(Controller):
    name = "local-volume"
    workers = 32  # a request to a machine that has just failed occupies a worker until it times out

    def register_watches(self) -> None:
        self.volumes = self.watch(ResourceName["PersistentVolume"](VOLUMES))
        self.claims = self.watch(
            ResourceName["PersistentVolumeClaim"](CLAIMS), lambda key, old, new: _volume_names(new or old)
        )
        self.pods = self.watch(ResourceName["Pod"]("pods"), self._keys_affected_by_pod)
        self.nodes = self.watch(ResourceName["Node"]("nodes"), self._keys_affected_by_node)
        self.classes: Informer[StorageClass] = self.cache(CLASSES)
        index_pods_by_claim(self, self.pods)
        self.caches.index(self.claims, BY_VOLUME, _volume_names)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        volume = self.volumes.get(key)
        if volume is None:
            return self._recreate_lost_volume_as_empty(key)
        if recorded_path(volume):
            return static.record_written_nodes(self._build_volume_state(volume), self.context.config)
        if not local.is_local(volume):
            return []
        state = self._build_volume_state(volume)
        names = lifecycle.nodes_to_search_for_volume(state)
        reports = {
            name: report for name in names if (report := await self._find_copies_on_node(state, name)) is not None
        }
        state = replace(state, reports=reports)
        retry = [RequeueAfter(RETRY_S)] if len(reports) < len(names) else []
        return [*await self._send_kubelet_requests(state, lifecycle.plan_volume_changes(state)), *retry]

    def _build_volume_state(self, volume: PersistentVolume) -> VolumeState:
        claim = self.claims.get(claim_key(volume))
        if claim is not None and not _is_bound_to(claim, volume):
            claim = None
        pods = self.pods.by_index(BY_CLAIM, key_of(claim)) if claim is not None else []
        return VolumeState(volume, claim, pods, {node["metadata"]["name"]: node for node in self.nodes.list()})

    async def _find_copies_on_node(self, state: VolumeState, node: str) -> VolumeCopies | None:
        former = "" if local.volume_store_id(state.volume) else state.path
        try:
            report: VolumeCopies = await self.context.kubelets.request(node, FindVolumeRequest(state.name, former))
        except (BusError, ApiError) as error:
            self.log.info("could not search a node for a volume", volume=state.name, node=node, error=str(error))
            return None
        return report

    async def _send_kubelet_requests(self, state: VolumeState, plan: VolumePlan) -> list[Action]:
        """Send the kubelet requests that were planned for a volume, and return the API writes to make afterwards."""
        for node, request in plan.requests.items():
            self.context.fence()
            try:
                await self.context.kubelets.request(node, request)
            except BusError as error:
                if isinstance(error, RemoteError) and error.kind == VOLUME_IN_USE:
                    return lifecycle.postpone_growth(state)
                message = f'The kubelet of node {node} failed on volume "{state.name}"; retrying: {error.message}'
                return [state.event("Warning", plan.failure, message), *plan.on_failure, RequeueAfter(plan.retry_s)]
        return plan.actions

    def _recreate_lost_volume_as_empty(self, name: str) -> list[Action]:
        """Return the action that creates an empty volume for a PVC whose lost volume was deleted before a crash."""
        for claim in self.claims.by_index(BY_VOLUME, name):
            accepts_loss = annotations(claim).get(local.ACCEPT_DATA_LOSS) == "true"
            storage_class: StorageClass = self.classes.get(storage_class_name(claim)) or {
                "provisioner": local.PROVISIONER
            }
            is_builtin = storage_class["provisioner"] in (*local.BUILTIN_PROVISIONERS, local.KIND_PROVISIONER)
            if accepts_loss and is_builtin and name == provisioner.volume_name(claim):
                config, data_dir = self.context.config, Path(self.context.data_dir)
                volume_type, disks = config.volume_type or "local", bool(config.virtual_disks)
                return [provisioner.create_volume(claim, storage_class, data_dir, volume_type, virtual_disks=disks)]
        return []

    def _keys_affected_by_pod(self, key: str, old: Pod | None, new: Pod | None) -> Iterable[str]:
        pod = new or old
        if pod is None or not (names := claims_of_pod(pod)) or _relevant_pod_fields(old) == _relevant_pod_fields(new):
            return ()
        claims = (self.claims.get(f"{pod['metadata']['namespace']}/{name}") for name in names)
        return [name for claim in claims for name in _volume_names(claim)]

    def _keys_affected_by_node(self, key: str, old: Node | None, new: Node | None) -> Iterable[str]:
        return () if _relevant_node_fields(old) == _relevant_node_fields(new) else list(self.volumes.keys())


def _volume_names(claim: PersistentVolumeClaim | None) -> list[str]:
    """Return the name of a PVC's PersistentVolume. An unbound PVC may already have one that is named after its UID."""
    return [] if claim is None else [claim["spec"].get("volumeName") or provisioner.volume_name(claim)]


def _is_bound_to(claim: PersistentVolumeClaim, volume: PersistentVolume) -> bool:
    is_same = claim["metadata"]["uid"] == volume["spec"]["claimRef"].get("uid")
    return is_same and claim["spec"].get("volumeName") in (None, "", volume["metadata"]["name"])


def _relevant_pod_fields(pod: Pod | None) -> tuple[Any, ...]:
    if pod is None:
        return ()
    containers = [(status.get("containerID"), *(status.get("state") or ())) for status in container_statuses(pod)]
    return pod["spec"].get("nodeName"), has_started_containers(pod), phase(pod), containers


def _relevant_node_fields(node: Node | None) -> tuple[Any, ...]:
    if node is None:
        return ()
    return (
        local.node_store_ids(node),
        node_volume_directory_id(node),
        has_real_kubelet(node),
        has_true_condition(node, "Ready"),
    )
