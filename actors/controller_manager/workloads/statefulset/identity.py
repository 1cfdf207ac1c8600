"""The stable identity of a StatefulSet's Pod: its ordinal, name, hostname and PersistentVolumeClaims."""

from typing import TYPE_CHECKING

from kubus.actors.controller_manager.workloads.history import REVISION_LABEL
from kubus.actors.controller_manager.workloads.replicaset.reconcile import pod_from_template
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import StatefulSet
    from kubus.api_types.core_v1 import PersistentVolumeClaim, Pod, PodTemplateSpec, Volume

POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name"
POD_INDEX_LABEL = "apps.kubernetes.io/pod-index"
ORDINAL_LIMIT = 2**32  # `ordinals.start` and `replicas` are each below 2**31


def ordinals(stateful_set: StatefulSet) -> range:
    start = (stateful_set["spec"].get("ordinals") or {}).get("start") or 0
    return range(start, start + replicas_of(stateful_set))


def ordinal_of(stateful_set: StatefulSet, name: str) -> int | None:
    """Return the ordinal in a Pod name, or None if the name does not belong to this StatefulSet."""
    parent, _, number = name.rpartition("-")
    is_number = number.isascii() and number.isdigit() and (number == "0" or number[0] != "0")
    return (
        int(number)
        if parent == stateful_set["metadata"]["name"] and is_number and int(number) < ORDINAL_LIMIT
        else None
    )


def pod_name(stateful_set: StatefulSet, ordinal: int) -> str:
    return f"{stateful_set['metadata']['name']}-{ordinal}"


def claim_name(template: PersistentVolumeClaim, stateful_set: StatefulSet, ordinal: int) -> str:
    return f"{template['metadata']['name']}-{pod_name(stateful_set, ordinal)}"


def new_pod(stateful_set: StatefulSet, template: PodTemplateSpec, revision: str, ordinal: int) -> Pod:
    """Return a new Pod for an ordinal, built from a revision's template."""
    pod = pod_from_template(stateful_set, template)
    metadata, name = pod["metadata"], pod_name(stateful_set, ordinal)
    metadata["name"] = name
    metadata["labels"] = {**(metadata.get("labels") or {}), REVISION_LABEL: revision, **_identity_labels(name, ordinal)}
    pod["spec"]["hostname"] = name
    pod["spec"]["subdomain"] = stateful_set["spec"].get("serviceName") or ""
    pod["spec"]["volumes"] = _volumes_with_claims(stateful_set, pod["spec"].get("volumes") or [], ordinal)
    return pod


def missing_labels(pod: Pod, ordinal: int) -> dict[str, str]:
    """Return the identity labels that a Pod lacks, for example because it was adopted."""
    present = pod["metadata"].get("labels") or {}
    return {k: v for k, v in _identity_labels(pod["metadata"]["name"], ordinal).items() if present.get(k) != v}


def revision_of(pod: Pod) -> str:
    return (pod["metadata"].get("labels") or {}).get(REVISION_LABEL, "")


def _identity_labels(name: str, ordinal: int) -> dict[str, str]:
    return {POD_NAME_LABEL: name, POD_INDEX_LABEL: str(ordinal)}


def _volumes_with_claims(stateful_set: StatefulSet, volumes: list[Volume], ordinal: int) -> list[Volume]:
    """Return the Pod's volumes. A volumeClaimTemplate replaces a template volume with the same name."""
    templates = stateful_set["spec"].get("volumeClaimTemplates") or ()
    claimed = {template["metadata"]["name"]: claim_name(template, stateful_set, ordinal) for template in templates}
    own = [volume for volume in volumes if volume["name"] not in claimed]
    added: list[Volume] = [{"name": name, "persistentVolumeClaim": {"claimName": pvc}} for name, pvc in claimed.items()]
    return added + own
