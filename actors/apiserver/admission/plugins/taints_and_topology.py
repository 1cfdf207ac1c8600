"""Admission plugins that set default taints, tolerations and topology labels.

TaintNodesByCondition adds the not-ready taint to a new Node. The node lifecycle controller removes the taint when the
Node reports that it is ready.

DefaultTolerationSeconds lets Pods tolerate a not-ready or unreachable node for a limited time.

PodTopologyLabels (KEP-4742) copies a Node's zone and region labels to a Pod when it is bound, so that containers can
read them through the downward API. Values set in the Pod or the Binding are overwritten.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.api import features
from kubus.api.meta import Object

NODES_PREFIX = b"/registry/nodes/"
TOPOLOGY_LABELS = ("topology.kubernetes.io/zone", "topology.kubernetes.io/region")


def copy_topology_labels(attrs: AdmissionAttributes, obj: Object, _: None) -> None:
    """Copy the Node's topology labels to a Pod or a Binding."""
    node = obj["target"]["name"] if attrs.subresource else obj["spec"].get("nodeName")
    entry = attrs.deps.cache.get(NODES_PREFIX, node) if node else None
    if entry is None or not features.enabled("PodTopologyLabelsAdmission"):
        return
    of_node = entry.labels_and_fields(attrs.deps.cache.for_prefix(NODES_PREFIX).fields)[0]
    found = {name: of_node[name] for name in TOPOLOGY_LABELS if name in of_node}
    if found:
        metadata = obj["metadata"]
        metadata["labels"] = {**(metadata.get("labels") or {}), **found}


NOT_READY_TAINT = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}


def add_not_ready_taint(attrs: AdmissionAttributes, node: Object, _: None) -> None:
    spec = node.setdefault("spec", {})
    taints = spec.get("taints") or []
    if not any(taint.get("key") == NOT_READY_TAINT["key"] and taint.get("effect") == "NoSchedule" for taint in taints):
        spec["taints"] = [*taints, dict(NOT_READY_TAINT)]


NODE_FAILURE_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")


def add_default_tolerations(attrs: AdmissionAttributes, pod: Object, old: Object | None) -> None:
    spec, seconds = pod["spec"], attrs.deps.config.controllers.pod_eviction_toleration_s
    if old is not None and spec == old["spec"]:
        return
    tolerations = spec.get("tolerations") or []
    missing = [
        taint for taint in NODE_FAILURE_TAINTS if not any(_tolerates_no_execute(one, taint) for one in tolerations)
    ]
    if missing:
        spec["tolerations"] = tolerations + [
            {"key": taint, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}
            for taint in missing
        ]


def _tolerates_no_execute(toleration: Object, taint: str) -> bool:
    key = toleration.get("key", "")
    return key in ("", taint) and toleration.get("effect", "") in ("", "NoExecute")
