"""Compiles a Pod's scheduling requirements into a form that is shared by all Pods with the same requirements.

Pods with the same `requirements_cache_key` share one `PodRequirements` object and one node ranking. The key must cover
every field that `compile_requirements` reads, or Pods could be placed on the wrong nodes. Keep the two functions in
sync.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import orjson

from kubus.actors.scheduler.cache.node_info import normalized_image_name
from kubus.actors.scheduler.cache.node_volumes import VolumeSlotRequest
from kubus.actors.scheduler.pod_info.node_selector import NodeSelectorRequirement, NodeSelectorTerm, parse_selector_term
from kubus.actors.scheduler.pod_info.pod_affinity import (
    PodAffinity,
    SpreadConstraint,
    default_spread_constraints,
    parse_pod_affinity,
    parse_spread_constraints,
    shared_replica_labels,
)
from kubus.actors.scheduler.pod_info.pod_requests import nonzero_requests, pod_requests
from kubus.api.objects import declared_features
from kubus.api.objects.pods import HostPort, host_ports, init_and_regular_containers
from kubus.api.scheduler_profiles import DEFAULT_PROFILE, Profile

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, NodeSelector, Pod, PodSpec, Toleration


class PreferredNodeTerm(NamedTuple):
    weight: int
    term: NodeSelectorTerm


@dataclass(frozen=True, slots=True, eq=False, weakref_slot=True)
class PodRequirements:
    """The parsed scheduling requirements of a Pod. CPU is in millicores, and other resources are in whole units."""

    namespace: str
    labels: dict[str, str]
    requests: dict[str, int]
    nonzero_cpu_millis: int
    nonzero_memory_bytes: int
    node_selector: tuple[NodeSelectorRequirement, ...]
    required_terms: tuple[NodeSelectorTerm, ...] | None
    preferred: tuple[PreferredNodeTerm, ...]
    tolerations: tuple[Toleration, ...]
    host_ports: tuple[HostPort, ...]
    images: tuple[str, ...]
    volume_images: tuple[str, ...]
    affinity: PodAffinity
    spread: tuple[SpreadConstraint, ...]
    volumes: VolumeSlotRequest | None  # None if no node volume limit applies to the Pod
    claim_conflicts: bytes  # the flags of `filters.claim_conflicts` for each row; empty if no node has a conflict
    node_features: frozenset[str]
    profile: Profile
    scored_resources: tuple[tuple[str, int, int], ...]  # name, weight and request, for the NodeResourcesFit score

    @property
    def required_node_names(self) -> frozenset[str] | None:
        """Return the node names that the Pod's required node affinity allows, or None if it lists no names."""
        if not self.required_terms or "NodeAffinity" not in self.profile.filters:
            return None
        named = [term.node_names for term in self.required_terms]
        if any(names is None for names in named):
            return None
        return frozenset().union(*(names for names in named if names is not None))


def requirements_cache_key(
    pod: Pod, with_labels: bool, volumes: VolumeSlotRequest | None = None, claim_conflicts: bytes = b""
) -> bytes:
    """Return a key that is equal for Pods with the same scheduling requirements.

    Set `with_labels` if another Pod's affinity could select this Pod, so that its namespace and labels are included.
    """
    spec = pod["spec"]
    affinity = spec.get("affinity")
    spread = spec.get("topologySpreadConstraints")
    fields: list[object] = [
        *map(spec.get, ("schedulerName", "nodeSelector", "tolerations", "overhead", "resources")),
        affinity,
        spread,
        [*map(_container_scheduling_fields, spec["containers"])],
        [*map(_container_scheduling_fields, spec.get("initContainers") or ())],
    ]
    if "volumes" in spec and (images := _volume_images(spec)):
        fields += ["images", images]
    if not spread and (siblings := shared_replica_labels(pod)):
        fields += ["siblings", pod["metadata"].get("namespace"), siblings]
    if with_labels or affinity or spread:
        metadata = pod["metadata"]
        fields += ["labels", metadata.get("namespace"), metadata.get("labels")]
    if volumes is not None:
        fields += ["volumes", volumes.new, [tuple(volume) for volume in volumes.known], volumes.required_drivers]
    return orjson.dumps(fields) + claim_conflicts


def _container_scheduling_fields(container: Container) -> tuple[object, ...]:
    return tuple(map(container.get, ("image", "resources", "ports", "restartPolicy", "restartPolicyRules")))


def _volume_images(spec: PodSpec) -> tuple[str, ...]:
    sources = (volume.get("image") for volume in spec.get("volumes") or ())
    return tuple(normalized_image_name(source.get("reference") or "") for source in sources if source)


def _parse_node_selector_terms(selector: NodeSelector) -> Iterator[NodeSelectorTerm]:
    """Yield the terms of a node selector, skipping empty terms because they match nothing."""
    for term in selector.get("nodeSelectorTerms") or ():
        if term.get("matchExpressions") or term.get("matchFields"):
            yield parse_selector_term(term)


def compile_requirements(
    pod: Pod, volumes: VolumeSlotRequest | None = None, claim_conflicts: bytes = b"", profile: Profile = DEFAULT_PROFILE
) -> PodRequirements:
    """Compile the scheduling requirements of a Pod that the API server has already validated."""
    spec, metadata = pod["spec"], pod["metadata"]
    affinity = spec.get("affinity") or {}
    node_affinity = affinity.get("nodeAffinity") or {}
    required = node_affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    preferred = node_affinity.get("preferredDuringSchedulingIgnoredDuringExecution") or ()
    cpu_millis, memory_bytes = nonzero_requests(spec)
    namespace, labels = metadata.get("namespace") or "", metadata.get("labels") or {}
    requests = pod_requests(spec)
    scored = {"ephemeral-storage": 0} | requests | {"cpu": cpu_millis, "memory": memory_bytes}
    return PodRequirements(
        namespace=namespace,
        labels=labels,
        requests=requests,
        nonzero_cpu_millis=cpu_millis,
        nonzero_memory_bytes=memory_bytes,
        node_selector=tuple(
            NodeSelectorRequirement(k, "In", (v,)) for k, v in (spec.get("nodeSelector") or {}).items()
        ),
        required_terms=None if required is None else tuple(_parse_node_selector_terms(required)),
        preferred=tuple(
            PreferredNodeTerm(p["weight"], parse_selector_term(p.get("preference") or {})) for p in preferred
        ),
        tolerations=tuple(spec.get("tolerations") or ()),
        host_ports=tuple(sorted(host_ports(spec))),
        images=tuple(normalized_image_name(c.get("image") or "") for c in init_and_regular_containers(spec)),
        volume_images=_volume_images(spec),
        affinity=parse_pod_affinity(affinity, namespace),
        spread=parse_spread_constraints(spec.get("topologySpreadConstraints") or (), namespace, labels)
        or default_spread_constraints(namespace, shared_replica_labels(pod)),
        volumes=volumes,
        claim_conflicts=claim_conflicts,
        node_features=declared_features.required_for_scheduling(spec),
        profile=profile,
        scored_resources=tuple([(name, n, scored[name]) for name, n in profile.resource_weights if name in scored]),
    )
