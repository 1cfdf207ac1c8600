"""The input and the output of the local volume controller's decision about one volume."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import (
    Action,
    Create,
    Delete,
    EmitEvent,
    Patch,
    conditional_patch,
)
from kubus.actors.kubelet.messages import SIMULATED_RUNTIME_NAME, VolumeCopies
from kubus.api.meta import Object, is_terminating
from kubus.api.objects import local_volumes as local
from kubus.api.objects.pods import container_statuses
from kubus.api.objects.volume_matching import CLAIMS, VOLUMES, annotations, claim_key
from kubus.bus import Request

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, PersistentVolume, PersistentVolumeClaim, Pod

RETRY_S = 2.0  # after a kubelet whose Node is Ready has failed a request
FINALIZER = "volumes.kubus.dev/reclaim"  # holds a deleted PersistentVolume until its reclaim policy was applied


@dataclass(frozen=True, slots=True)
class VolumeState:
    volume: PersistentVolume
    claim: PersistentVolumeClaim | None  # the PersistentVolumeClaim that the volume is bound to
    pods: Sequence[Pod]  # the Pods that use the claim
    nodes: Mapping[str, Node]  # all Nodes, by name
    reports: Mapping[str, VolumeCopies] = field(default_factory=dict)  # search results from kubelets, by node

    @property
    def name(self) -> str:
        return self.volume["metadata"]["name"]

    @property
    def path(self) -> str:
        return local.source_path(self.volume)

    @property
    def claim_key(self) -> str:
        return claim_key(self.volume)

    def claim_annotation(self, annotation: str) -> str:
        return annotations(self.claim).get(annotation, "") if self.claim is not None else ""

    @property
    def is_data_loss_accepted(self) -> bool:
        return self.claim_annotation(local.ACCEPT_DATA_LOSS) == "true"

    def nodes_with_store(self, store: str) -> list[str]:
        label = local.STORE_LABEL + store
        return sorted(name for name, node in self.nodes.items() if label in (node["metadata"].get("labels") or ()))

    def event(self, kind: str, reason: str, message: str) -> EmitEvent:
        """Return an action that records an Event on the volume's PVC, or on the PersistentVolume if it has no PVC."""
        return EmitEvent(self.claim or self.volume, kind, reason, message)

    def annotate(self, wanted: Mapping[str, str]) -> list[Action]:
        """Return the patch that annotates the PersistentVolume, or []. An empty value removes an annotation."""
        present = annotations(self.volume)
        changes = {key: value or None for key, value in wanted.items() if present.get(key, "") != value}
        return [conditional_patch(VOLUMES, self.volume, {"metadata": {"annotations": changes}})] if changes else []

    def annotate_claim(self, changes: Mapping[str, str | None]) -> Action:
        assert self.claim is not None, "only a bound volume has a claim to annotate"
        return conditional_patch(CLAIMS, self.claim, {"metadata": {"annotations": dict(changes)}})

    def assign_to_store(self, store: str, node: str, stranded: Sequence[str] = ()) -> Action:
        """Return the patch that records which machine's directory holds the volume, and sets missing node affinity."""
        cleared = dict.fromkeys((local.UNUSED, local.UNCHECKED, local.MOUNTED, local.CONFLICT))
        placed = {local.STORE: store, local.NODES: node, local.STRANDED: ",".join(stranded) or None}
        metadata: Object = {"annotations": cleared | placed}
        if not is_terminating(self.volume) and FINALIZER not in finalizers(self.volume):
            metadata["finalizers"] = [*finalizers(self.volume), FINALIZER]
        affinity = local.fixed_affinity(self.volume) or local.affinity_to(store)
        return conditional_patch(VOLUMES, self.volume, {"metadata": metadata, "spec": {"nodeAffinity": affinity}})

    def replace_with_empty_volume(self) -> list[Action]:
        """Return the actions that replace the PersistentVolume with a new one that has no data and no node affinity."""
        metadata = self.volume["metadata"]
        kept = {key: value for key, value in annotations(self.volume).items() if not key.startswith(local.PREFIX)}
        spec = {key: value for key, value in self.volume["spec"].items() if key != "nodeAffinity"}
        if "local" in spec:
            spec["nodeAffinity"] = local.ANY_NODE
        fresh = {
            "name": self.name,
            "labels": metadata.get("labels") or {},
            "annotations": kept | {local.UNUSED: "true"},
        }
        return [
            Delete.of(VOLUMES, self.volume, resource_version=metadata["resourceVersion"]),
            Patch(VOLUMES, None, self.name, {"metadata": {"uid": metadata["uid"], "finalizers": None}}),
            Create(VOLUMES, {"kind": "PersistentVolume", "apiVersion": "v1", "metadata": fresh, "spec": spec}),
            self.data_loss_accepted_event(),
        ]

    def data_loss_accepted_event(self) -> EmitEvent:
        return self.event("Warning", "DataLossAccepted", f'The data of volume "{self.name}" is lost; it is now empty.')

    def report_missing_data(self, reason: str) -> list[Action]:
        if self.claim is None:
            return []
        remedy = local.recovery_instructions(self.claim["metadata"]["namespace"], self.claim["metadata"]["name"])
        return [
            self.event("Warning", "VolumeMissing", f'The data of volume "{self.name}" is missing: {reason}. {remedy}')
        ]


@dataclass(frozen=True, slots=True)
class VolumePlan:
    """The requests to send to kubelets for a volume, and the API writes to make after all of them have succeeded."""

    actions: list[Action] = field(default_factory=list)
    requests: Mapping[str, Request] = field(default_factory=dict)
    failure: str = ""  # the reason of the Event when a request fails
    on_failure: list[Action] = field(default_factory=list)
    retry_s: float = RETRY_S


def finalizers(volume: PersistentVolume) -> list[str]:
    return list(volume["metadata"].get("finalizers") or ())


def node_volume_directory_id(node: Node) -> str:
    """Return the ID of the physical directory that holds a Node's volumes, or "" if the Node has none."""
    return (node["metadata"].get("labels") or {}).get(local.INSTANCE_LABEL, "")


def has_real_kubelet(node: Node) -> bool:
    """Return whether a Node has a real Kubus kubelet, of this or an earlier release."""
    info = (node.get("status") or {}).get("nodeInfo") or {}
    is_real = "+kubus" in info.get("kubeletVersion", "") and SIMULATED_RUNTIME_NAME not in info.get(
        "containerRuntimeVersion", ""
    )
    return bool(node_volume_directory_id(node)) or (is_real and not local.node_store_ids(node))


def has_started_containers(pod: Pod) -> bool:
    return any(container.get("containerID") or container.get("lastState") for container in container_statuses(pod))
