"""Scheduling constraints from a Pod's ResourceClaims, like kube-scheduler's DynamicResources plugin (KEP-4381).

An allocated claim restricts the Pod to the nodes that can access its devices. An unallocated claim needs a node with
free devices. Chosen devices count as in use until the write to the claim succeeds or fails, and other Pods that use the
claim wait until then.

A claim stays allocated if the scheduler crashes before it binds the Pod. If the Pod then fits on none of the claim's
nodes, and no other Pod uses the claim, the claim is allocated again.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.claims.extended_resources import ExtendedResources, extended_claim_name
from kubus.actors.scheduler.claims.pod_devices import ClaimReservation, ExtendedResourceClaim, PodDevices
from kubus.actors.scheduler.cluster_events import (
    DEVICE_CLASS_CHANGED,
    DEVICES_FREED,
    NODE_ADDED,
    NODE_LABEL_CHANGED,
    RESOURCE_SLICE_CHANGED,
)
from kubus.actors.scheduler.devices.allocator import DeviceAllocator
from kubus.actors.scheduler.devices.requests import AllocationError
from kubus.api.meta import is_controlled_by, is_terminating
from kubus.api.objects.resource_claims import allocation_of, resource_claim_names

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodResourceClaimStatus
    from kubus.api_types.resource_v1 import AllocationResult, ResourceClaim

NAME = "DynamicResources"
EVENTS = frozenset({DEVICE_CLASS_CHANGED, DEVICES_FREED, RESOURCE_SLICE_CHANGED, NODE_ADDED, NODE_LABEL_CHANGED})
RESOURCE_CLAIMS_RESOURCE = "resourceclaims.resource.k8s.io"
MAX_PODS_PER_CLAIM = 256  # maximum number of Pods that can use one claim


class ResourceClaimCache:
    """The scheduler's cache of ResourceClaims and available devices."""

    def __init__(self) -> None:
        self.allocator = DeviceAllocator()
        self._claims: dict[str, ResourceClaim] = {}
        self._pending: dict[str, AllocationResult] = {}  # claim -> the allocation that is being written
        self._waiting: dict[str, set[str]] = {}  # claim -> Pods waiting for it to change
        self._awaited: dict[str, set[str]] = {}  # waiting Pod -> its claims

    def get_claim(self, key: str) -> ResourceClaim | None:
        return self._claims.get(key)

    def on_claim_changed(self, key: str, claim: ResourceClaim | None, replaced: ResourceClaim | None = None) -> bool:
        """Update a cached ResourceClaim, and return whether the change freed any devices.

        The copy `replaced` gives way whatever its resourceVersion, because a restore can bring back a lower one.
        """
        known = self._claims.get(key)
        if claim is None:
            self._claims.pop(key, None)
        elif known is None or known is replaced or _resource_version(known) <= _resource_version(claim):
            self._claims[key] = claim
        return self._update_devices_in_use(key)

    def claims_up_to(self, version: str) -> dict[str, ResourceClaim]:
        return {key: claim for key, claim in self._claims.items() if _resource_version(claim) <= int(version)}

    def add_pending_allocations(self, reservations: Iterable[ClaimReservation]) -> None:
        """Mark devices as in use while their allocations are being written to the ResourceClaims."""
        for key, allocation in reservations:
            if allocation is not None:
                self._pending[key] = allocation
                self._update_devices_in_use(key)

    def drop_pending_allocations(self, reservations: Iterable[ClaimReservation]) -> bool:
        """Drop pending allocations whose writes have finished. Return whether any devices were freed."""
        pending = [key for key, allocation in reservations if self._pending.get(key) is allocation is not None]
        for key in pending:
            del self._pending[key]
        return any([self._update_devices_in_use(key) for key in pending])

    def register_waiter(self, pod: str, claims: Sequence[str]) -> None:
        """Record that an unschedulable Pod must be requeued when any of the given ResourceClaims changes."""
        self.unregister_waiter(pod)
        self._awaited[pod] = set(claims)  # a Pod may name one claim twice
        for claim in claims:
            self._waiting.setdefault(claim, set()).add(pod)

    def unregister_waiter(self, pod: str) -> None:
        for claim in self._awaited.pop(pod, ()):
            pods = self._waiting[claim]
            pods.discard(pod)
            if not pods:
                del self._waiting[claim]

    def pods_waiting_for(self, claim: str) -> list[str]:
        return sorted(self._waiting.get(claim, ()))

    def resolve_pod_claims(self, pod: Pod, classes: Mapping[str, str], arrays: NodeArrays) -> PodDevices:
        """Return the constraints that a Pod's ResourceClaims put on its node, or the reason why the Pod must wait.

        `classes` maps the Pod's extended resources to DeviceClasses. These are allocated through an additional claim.
        """
        claims: dict[str, ResourceClaim] = {}
        names = [*_claim_names(pod)]
        if classes and _claim_key(pod, extended_claim_name(pod)) in self._claims:
            names.append((extended_claim_name(pod), True))
        for name, is_generated in names:
            if name is None:
                reason = f'pod "{_claim_key(pod, pod["metadata"]["name"])}": ResourceClaim not created yet'
                return PodDevices(pod, {}, None, reason)
            key = _claim_key(pod, name)
            claim = self._claims.get(key)
            if claim is None or (reason := self._claim_unusable_reason(key, claim, pod, is_generated)):
                return PodDevices(
                    pod, {}, None, reason if claim else f'resourceclaim.resource.k8s.io "{name}" not found'
                )
            claims[key] = claim
        unallocated = [(key, claim) for key, claim in claims.items() if not allocation_of(claim)]
        try:
            attempt = self.allocator.start_attempt(unallocated) if unallocated else None
        except AllocationError as refused:
            return PodDevices(pod, {}, None, str(refused))
        if not classes:
            return PodDevices(pod, claims, attempt)
        key = _claim_key(pod, extended_claim_name(pod))
        resources = ExtendedResources(pod, classes, claims.get(key), arrays)
        extended = ExtendedResourceClaim(
            resources, key, lambda claim: self.allocator.start_attempt([*unallocated, (key, claim)])
        )
        return PodDevices(pod, claims, attempt, extended=extended)

    def _claim_unusable_reason(self, key: str, claim: ResourceClaim, pod: Pod, is_generated: bool) -> str:
        if is_terminating(claim):
            return f'resourceclaim "{claim["metadata"]["name"]}" is being deleted'
        if is_generated and not is_controlled_by(claim, pod):
            owner = _claim_key(pod, pod["metadata"]["name"])
            return f"ResourceClaim {key} was not created for pod {owner} (pod is not owner)"
        if key in self._pending and not allocation_of(claim):
            return f"resource claim {key} is in the process of being allocated"
        users = [one.get("uid") for one in (claim.get("status") or {}).get("reservedFor") or ()]
        is_full = len(users) >= MAX_PODS_PER_CLAIM and pod["metadata"].get("uid") not in users
        return "resourceclaim in use" if is_full else ""

    def _update_devices_in_use(self, key: str) -> bool:
        claim = self._claims.get(key)
        allocation = self._pending.get(key) or (allocation_of(claim) if claim is not None else None)
        return self.allocator.in_use.set_allocation(key, allocation)


def claim_statuses(pod: Pod) -> list[PodResourceClaimStatus]:
    """Return the Pod's `status.resourceClaimStatuses`."""
    return (pod.get("status") or {}).get("resourceClaimStatuses") or []


def claim_keys(pod: Pod) -> list[str]:
    """Return the namespace/name of each ResourceClaim that a Pod uses or may get for its extended resources."""
    return [
        *(_claim_key(pod, name) for name, _ in _claim_names(pod) if name),
        _claim_key(pod, extended_claim_name(pod)),
    ]


def _claim_names(pod: Pod) -> Iterator[tuple[str | None, bool]]:
    """Yield the name of each ResourceClaim of a Pod (None if not created yet), and whether a template generates it."""
    names = resource_claim_names(pod)
    for pod_claim in pod["spec"].get("resourceClaims") or ():
        if (name := names[pod_claim["name"]]) != "":
            yield name, not pod_claim.get("resourceClaimName")


def _claim_key(pod: Pod, name: str) -> str:
    return f"{pod['metadata']['namespace']}/{name}"


def _resource_version(claim: ResourceClaim) -> int:
    return int(claim["metadata"].get("resourceVersion") or 0)
