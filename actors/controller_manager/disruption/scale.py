"""Sums the desired replicas of the owners of a PodDisruptionBudget's Pods, the base for percentages and maxUnavailable.

Common owner kinds are read from caches, and others through their scale subresource. A Deployment is counted in place of
its ReplicaSets, so that a rollout is not counted twice.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.control_loop.relations import namespace_of
from kubus.actors.controller_manager.objects.scales import ScaleReader, ScaleUnavailableError
from kubus.api.errors import ApiError
from kubus.api.meta import controller_of

if TYPE_CHECKING:
    from kubus.api_types.apps_v1 import Deployment, ReplicaSet, StatefulSet
    from kubus.api_types.autoscaling_v1 import Scale
    from kubus.api_types.core_v1 import Pod, ReplicationController
    from kubus.api_types.meta_v1 import OwnerReference

    Replicated = Deployment | ReplicaSet | ReplicationController | StatefulSet

# Maps (group, kind) to the resource for owners whose replica count is cached.
CACHED_OWNER_RESOURCES = {
    ("apps", "ReplicaSet"): "replicasets.apps",
    ("apps", "Deployment"): "deployments.apps",
    ("apps", "StatefulSet"): "statefulsets.apps",
    ("", "ReplicationController"): "replicationcontrollers",
}


class ExpectedScale(NamedTuple):
    replicas: int = 0
    unmanaged: tuple[str, ...] = ()  # Pods without a controller, which do not count as expected
    needs_polling: bool = False  # whether a replica count came from an uncached read and must be polled


async def sum_owner_replicas(
    pods: Sequence[Pod], cached: Callable[[str, str], Replicated | None], scales: ScaleReader
) -> ExpectedScale:
    """Sum the desired replicas of the Pods' owners. Raises ScaleUnavailableError if an owner has no scale."""
    found: dict[str, int] = {}
    seen: set[str] = set()
    unmanaged, needs_polling = [], False
    for pod in pods:
        owner = controller_of(pod)
        if owner is None:
            unmanaged.append(pod["metadata"]["name"])
        elif owner["uid"] not in seen:
            seen.add(owner["uid"])
            known: Replicated | Scale | None = _get_cached_owner(owner, namespace_of(pod), cached)
            if known is None:
                needs_polling, known = True, await _fetch_scale(owner, pod, scales)
            found[known["metadata"]["uid"]] = (known.get("spec") or {}).get("replicas") or 0
    return ExpectedScale(sum(found.values()), tuple(unmanaged), needs_polling)


def _get_cached_owner(
    reference: OwnerReference, namespace: str, cached: Callable[[str, str], Replicated | None]
) -> Replicated | None:
    """Return a Pod's owner from the cache, or None. For a Deployment's ReplicaSet, return the Deployment."""
    resource = CACHED_OWNER_RESOURCES.get((reference["apiVersion"].rpartition("/")[0], reference["kind"]))
    found = cached(resource, f"{namespace}/{reference['name']}") if resource is not None else None
    if found is None or found["metadata"]["uid"] != reference["uid"]:
        return None
    parent = controller_of(found)
    if parent is None or parent["kind"] != "Deployment":
        return found
    return _get_cached_owner(parent, namespace, cached) or found


async def _fetch_scale(owner: OwnerReference, pod: Pod, scales: ScaleReader) -> Scale:
    not_found = ScaleUnavailableError(f'found no controllers for pod "{pod["metadata"]["name"]}"')
    try:
        _, found = await scales.get(owner["apiVersion"], owner["kind"], namespace_of(pod), owner["name"])
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        raise not_found from error
    if found["metadata"].get("uid") != owner["uid"]:
        raise not_found
    return found
