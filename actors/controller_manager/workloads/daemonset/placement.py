"""Decides which Nodes run a DaemonSet's Pod and builds that Pod.

The scheduler binds these Pods, and node affinity pins each to one Node. They tolerate Node problems, because a daemon
may be what repairs the Node. The tolerations follow the Kubernetes DaemonSet documentation.
"""

import enum
from typing import TYPE_CHECKING, Final

from kubus.actors.controller_manager.workloads.history import REVISION_LABEL
from kubus.actors.controller_manager.workloads.replicaset.reconcile import pod_from_template
from kubus.api.objects.node_selector import matches_pod
from kubus.api.objects.taints import BLOCKING_EFFECTS, untolerated_taints, with_effects

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import ControllerRevision, DaemonSet
    from kubus.api_types.core_v1 import Affinity, Node, NodeAffinity, NodeSelectorTerm, Pod, PodSpec, Toleration

_DEFAULT_TOLERATIONS = (
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
)
_HOST_NETWORK_TOLERATION = ("node.kubernetes.io/network-unavailable", "NoSchedule")
_TEMPLATE_GENERATION_ANNOTATION = "deprecated.daemonset.template.generation"
_TEMPLATE_GENERATION_LABEL = "pod-template-generation"
_NODE_NAME = "metadata.name"
_REQUIRED_AFFINITY_FIELD: Final = "requiredDuringSchedulingIgnoredDuringExecution"


class NodeShouldRun(enum.Enum):
    """The eligibility of a Node for a DaemonSet's Pod."""

    YES = enum.auto()
    NO_LONGER = enum.auto()  # no new Pod is created, but an existing Pod keeps running
    NO = enum.auto()


def node_should_run(daemon_set: DaemonSet, node: Node) -> NodeShouldRun:
    spec = daemon_set["spec"]["template"]["spec"]
    if spec.get("nodeName") not in (None, "", node["metadata"]["name"]) or not matches_pod(spec, node):
        return NodeShouldRun.NO
    taints = with_effects(node["spec"].get("taints"), BLOCKING_EFFECTS)
    if not taints:
        return NodeShouldRun.YES
    effects = {taint["effect"] for taint in untolerated_taints(taints, tolerations_of(spec), BLOCKING_EFFECTS)}
    if "NoExecute" in effects:
        return NodeShouldRun.NO
    return NodeShouldRun.NO_LONGER if effects else NodeShouldRun.YES


def tolerations_of(spec: PodSpec) -> list[Toleration]:
    """Return the template's tolerations plus those that every DaemonSet Pod gets."""
    more = [*_DEFAULT_TOLERATIONS, *([_HOST_NETWORK_TOLERATION] if spec.get("hostNetwork") else ())]
    added: dict[tuple[str | None, str | None], Toleration] = {
        (key, effect): {"key": key, "operator": "Exists", "effect": effect} for key, effect in more
    }
    # An equal toleration in the template is replaced, which removes its tolerationSeconds.
    own = [
        added.get((one.get("key"), one.get("effect")), one) if one.get("operator") == "Exists" else one
        for one in spec.get("tolerations") or ()
    ]
    return own + [one for one in added.values() if one not in own]


def new_pod(daemon_set: DaemonSet, revision: ControllerRevision) -> Pod:
    """Return a DaemonSet Pod that is not yet pinned to a Node."""
    pod = pod_from_template(daemon_set, daemon_set["spec"]["template"])
    labels = {**(pod["metadata"].get("labels") or {}), REVISION_LABEL: revision_hash(revision)}
    generation = (daemon_set["metadata"].get("annotations") or {}).get(_TEMPLATE_GENERATION_ANNOTATION, "")
    if generation.isascii() and generation.isdecimal() and len(generation) < 20:
        labels[_TEMPLATE_GENERATION_LABEL] = generation
    pod["metadata"]["labels"] = labels
    pod["spec"]["tolerations"] = tolerations_of(pod["spec"])
    return pod


def pin_to_node(pod: Pod, node: str) -> Pod:
    return {
        **pod,
        "spec": {**pod["spec"], "affinity": _affinity_pinned_to_node(pod["spec"].get("affinity") or {}, node)},
    }


def revision_hash(revision: ControllerRevision) -> str:
    """Return the controller-revision-hash label value that Pods of this revision have."""
    return (revision["metadata"].get("labels") or {}).get(REVISION_LABEL) or revision["metadata"]["name"]


def target_node_name(pod: Pod) -> str:
    """Return the name of the Node that the Pod is bound or pinned to, or "" if there is none."""
    if pod["spec"].get("nodeName"):
        return pod["spec"]["nodeName"]
    affinity = (pod["spec"].get("affinity") or {}).get("nodeAffinity") or {}
    for term in (affinity.get(_REQUIRED_AFFINITY_FIELD) or {}).get("nodeSelectorTerms") or ():
        for requirement in term.get("matchFields") or ():
            if requirement["key"] == _NODE_NAME and len(requirement.get("values") or ()) == 1:
                return requirement["values"][0]
    return ""


def _affinity_pinned_to_node(affinity: Affinity, node: str) -> Affinity:
    """Return a Pod's affinity with its required node affinity replaced by a term that matches only the given Node."""
    by_name: NodeSelectorTerm = {"matchFields": [{"key": _NODE_NAME, "operator": "In", "values": [node]}]}
    node_affinity: NodeAffinity = {
        **(affinity.get("nodeAffinity") or {}),
        _REQUIRED_AFFINITY_FIELD: {"nodeSelectorTerms": [by_name]},
    }
    return {**affinity, "nodeAffinity": node_affinity}
