"""Finds, names and numbers the ReplicaSets of a Deployment.

A ReplicaSet's name ends with a hash of its Pod template, so retrying a creation after a crash produces the same name.
`status.collisionCount` is added to the hash to resolve collisions. A rollback gives an old ReplicaSet the next revision
number and records its earlier numbers in an annotation. `kubectl rollout history` and `undo` read these.
"""

import hashlib
import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

import orjson

from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.deployment.strategy import max_surge
from kubus.api.integers import saturate_int32
from kubus.api.meta import Object, deep_copy, is_terminating, owner_reference
from kubus.api.names import DNS_SUBDOMAIN_MAX
from kubus.api.objects.rollout import replicas_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, ReplicaSet, ReplicaSetSpec
    from kubus.api_types.core_v1 import PodTemplateSpec
    from kubus.api_types.meta_v1 import LabelSelector

DEPLOYMENTS = "deployments.apps"
REPLICA_SETS = "replicasets.apps"

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED_REPLICAS = "deployment.kubernetes.io/desired-replicas"
MAX_REPLICAS = "deployment.kubernetes.io/max-replicas"
ROLLBACK_TO = "deprecated.deployment.rollback.to"

_INTEGER_PATTERN = re.compile(r"[0-9]{1,19}")  # annotations are user input, so accept no more digits than an int64 has

# Length limit of the revision history annotation, as in Kubernetes. The oldest entries are dropped.
REVISION_HISTORY_LIMIT_CHARS = 2000

ANNOTATIONS_NOT_COPIED = frozenset(
    {
        "kubectl.kubernetes.io/last-applied-configuration",
        REVISION,
        REVISION_HISTORY,
        DESIRED_REPLICAS,
        MAX_REPLICAS,
        "deprecated.daemonset.template.generation",
        ROLLBACK_TO,
    }
)

# For other fields of a template, such as `labelSelector`, {} does not mean the same as an absent field.
_EMPTY_IF_UNSET = frozenset({"metadata", "labels", "annotations", "nodeSelector", "resources", "limits", "requests"})

# No vowels or look-alike characters, so that a hash never spells a word.
_ALPHABET = "bcdfghjklmnpqrstvwxz2456789"
_FNV_OFFSET = 0x811C9DC5
_FNV_PRIME = 0x01000193
PREHASH_THRESHOLD_BYTES = 64 * 1024  # FNV in Python takes milliseconds for a template of this size


def template_hash(template: PodTemplateSpec, collision_count: int) -> str:
    """Return the pod-template-hash, a 32-bit FNV-1a hash of the template's canonical JSON in a safe alphabet.

    A template larger than PREHASH_THRESHOLD_BYTES is first reduced to its SHA-256 digest.
    """
    hashed = orjson.dumps(template, option=orjson.OPT_SORT_KEYS)
    if collision_count:
        hashed += b"#%d" % collision_count
    if len(hashed) > PREHASH_THRESHOLD_BYTES:
        hashed = hashlib.sha256(hashed).digest()
    value = _FNV_OFFSET
    for byte in hashed:
        value = ((value ^ byte) * _FNV_PRIME) & 0xFFFFFFFF
    return "".join(_ALPHABET[ord(digit) % len(_ALPHABET)] for digit in str(value))


def same_template(left: PodTemplateSpec, right: PodTemplateSpec) -> bool:
    """Return whether two Pod templates are equal, ignoring the pod-template-hash label."""
    return are_equivalent(left.get("spec"), right.get("spec")) and _comparable_metadata(left) == _comparable_metadata(
        right
    )


def are_equivalent(left: Any, right: Any, field: str = "") -> bool:
    """Return whether two parts of a Pod template are equal, treating unset, null and empty fields as the same."""
    if left == right:
        return True
    if isinstance(left, dict) and isinstance(right, dict):
        return all(are_equivalent(left.get(name), right.get(name), name) for name in left.keys() | right.keys())
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(are_equivalent, left, right, strict=False))
    unset: tuple[Any, ...] = (None, [], {}) if field in _EMPTY_IF_UNSET else (None, [])
    return left in unset and right in unset


def _comparable_metadata(template: PodTemplateSpec) -> Object:
    metadata = template.get("metadata") or {}
    kept = {name: value for name, value in metadata.items() if value and name not in ("labels", "creationTimestamp")}
    labels = {name: value for name, value in (metadata.get("labels") or {}).items() if name != HASH_LABEL}
    return {**kept, "labels": labels} if labels else kept


def find_new_replica_set(deployment: Deployment, replica_sets: Iterable[ReplicaSet]) -> ReplicaSet | None:
    """Return the oldest ReplicaSet that has the Deployment's current template, or None."""
    template = deployment["spec"]["template"]
    matching = (found for found in oldest_first(replica_sets) if same_template(found["spec"]["template"], template))
    return next(matching, None)


def oldest_first(replica_sets: Iterable[ReplicaSet]) -> list[ReplicaSet]:
    return sorted(
        replica_sets,
        key=lambda found: (to_epoch_seconds(found["metadata"].get("creationTimestamp")), found["metadata"]["name"]),
    )


def annotations_of(obj: Deployment | ReplicaSet) -> dict[str, str]:
    return obj["metadata"].get("annotations") or {}


def revision_of(replica_set: ReplicaSet) -> int:
    """Return a ReplicaSet's revision number, or 0 if the annotation is missing or invalid."""
    return number_annotation(replica_set, REVISION) or 0


def next_revision(old: Iterable[ReplicaSet]) -> int:
    """Return the revision number for a Deployment's new ReplicaSet: the highest existing revision plus one."""
    return max((revision_of(replica_set) for replica_set in old), default=0) + 1


def number_annotation(obj: Deployment | ReplicaSet, name: str) -> int | None:
    """Return an annotation as an integer, or None if it is missing or invalid."""
    text = annotations_of(obj).get(name, "")
    return int(text) if _INTEGER_PATTERN.fullmatch(text) else None


def replica_count_annotations(deployment: Deployment) -> dict[str, str]:
    """Return the desired-replicas and max-replicas annotations, which record the Deployment's size on a ReplicaSet."""
    wanted = replicas_of(deployment)
    return {DESIRED_REPLICAS: str(wanted), MAX_REPLICAS: str(wanted + max_surge(deployment))}


def annotations_to_sync(deployment: Deployment, replica_set: ReplicaSet, revision: int) -> dict[str, str]:
    """Return the annotations to update on the new ReplicaSet: those copied from the Deployment, and the revision."""
    current = annotations_of(replica_set)
    wanted = {name: value for name, value in annotations_of(deployment).items() if name not in ANNOTATIONS_NOT_COPIED}
    known = revision_of(replica_set)
    if known < revision:
        wanted[REVISION] = str(revision)
        if known:
            wanted[REVISION_HISTORY] = _append_to_revision_history(current.get(REVISION_HISTORY, ""), known)
    return {name: value for name, value in wanted.items() if current.get(name) != value}


def _append_to_revision_history(history: str, revision: int) -> str:
    entries = [*(entry for entry in history.split(",") if entry), str(revision)]
    while len(entries) > 1 and len(",".join(entries)) > REVISION_HISTORY_LIMIT_CHARS:
        entries.pop(0)
    return ",".join(entries)


def new_replica_set_name(deployment: Deployment) -> str:
    """Return the name for the ReplicaSet that runs a Deployment's current Pod template."""
    suffix = f"-{_current_template_hash(deployment)}"
    return deployment["metadata"]["name"][: DNS_SUBDOMAIN_MAX - len(suffix)].rstrip(".") + suffix


def _current_template_hash(deployment: Deployment) -> str:
    collisions = (deployment.get("status") or {}).get("collisionCount") or 0
    return template_hash(deployment["spec"]["template"], collisions)


def new_replica_set(deployment: Deployment, revision: int, replicas: int) -> ReplicaSet:
    """Return the ReplicaSet to create for the Deployment's template."""
    metadata, spec = deployment["metadata"], deployment["spec"]
    hash_ = _current_template_hash(deployment)
    template: PodTemplateSpec = deep_copy(spec["template"])
    template_metadata = template.setdefault("metadata", {})
    template_metadata["labels"] = {**(template_metadata.get("labels") or {}), HASH_LABEL: hash_}
    selector: LabelSelector = deep_copy(spec["selector"])
    selector["matchLabels"] = {**(selector.get("matchLabels") or {}), HASH_LABEL: hash_}
    annotations = {
        name: value for name, value in annotations_of(deployment).items() if name not in ANNOTATIONS_NOT_COPIED
    }
    replica_set_spec: ReplicaSetSpec = {
        "replicas": saturate_int32(replicas),
        "selector": selector,
        "template": template,
    }
    if spec.get("minReadySeconds"):
        replica_set_spec["minReadySeconds"] = spec["minReadySeconds"]
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": new_replica_set_name(deployment),
            "namespace": metadata["namespace"],
            "labels": dict(template_metadata["labels"]),
            "annotations": {**annotations, **replica_count_annotations(deployment), REVISION: str(revision)},
            "ownerReferences": [owner_reference(deployment)],
        },
        "spec": replica_set_spec,
    }


def replica_sets_to_prune(deployment: Deployment, old: Sequence[ReplicaSet]) -> list[ReplicaSet]:
    """Return the empty old ReplicaSets beyond `spec.revisionHistoryLimit`, lowest revision first."""
    limit = deployment["spec"].get("revisionHistoryLimit")
    if limit is None or limit == 2**31 - 1:
        return []
    alive = [replica_set for replica_set in old if not is_terminating(replica_set)]
    by_revision = sorted(alive, key=lambda found: (revision_of(found), found["metadata"]["name"]))
    return [found for found in by_revision[: max(len(alive) - limit, 0)] if _is_empty(found)]


def _is_empty(replica_set: ReplicaSet) -> bool:
    status = replica_set.get("status") or {}
    observed = status.get("observedGeneration", 0) >= replica_set["metadata"].get("generation", 0)
    return observed and replicas_of(replica_set) == 0 and not status.get("replicas")
