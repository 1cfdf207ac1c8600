"""Finds a node that has devices for all ResourceClaims of the Pod being scheduled."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.scheduler.cache.node_info import NodeInfo
from kubus.actors.scheduler.claims.extended_resources import ExtendedResources
from kubus.actors.scheduler.devices.allocator import AllocationAttempt, AllocationOutcome
from kubus.actors.scheduler.plans import NO_FEASIBLE_NODE
from kubus.api import features
from kubus.api.objects import declared_features
from kubus.api.objects.node_selector import matches_selector
from kubus.api.objects.resource_claims import allocation_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Node, NodeSelector, Pod, PodExtendedResourceClaimStatus
    from kubus.api_types.resource_v1 import AllocationResult, ResourceClaim

CANNOT_ALLOCATE_MESSAGE = "cannot allocate all claims"
MAX_COMPARED_NODES = 100  # maximum nodes compared for that score; kube-scheduler's minimum number of scored nodes

NodeInfosByRow = Mapping[int, NodeInfo]


class ClaimReservation(NamedTuple):
    """A ResourceClaim to reserve for a Pod. If `allocation` is set, the claim is allocated first."""

    key: str
    allocation: AllocationResult | None


class ExtendedResourceClaim(NamedTuple):
    """The ResourceClaim for a Pod's extended resources, with a function that starts allocating its devices."""

    resources: ExtendedResources
    key: str
    attempt: Callable[[ResourceClaim], AllocationAttempt]


class PodDevices:
    """The ResourceClaims of the Pod being scheduled. `pending_reason` is set if the Pod must wait."""

    def __init__(
        self,
        pod: Pod,
        claims: Mapping[str, ResourceClaim],
        attempt: AllocationAttempt | None,
        pending_reason: str = "",
        extended: ExtendedResourceClaim | None = None,
    ) -> None:
        selectors = [selector for claim in claims.values() if (selector := _node_selector(claim))]
        self.node_terms = [selector.get("nodeSelectorTerms") or [] for selector in selectors]  # of allocated claims
        self.pod = pod
        # The Pod as filtered on nodes that advertise its extended resources.
        self.pod_for_device_plugins: Pod | None = None
        if extended is not None:
            others = extended.resources.pod_without_extended_requests(self.pod)
            self.pod, self.pod_for_device_plugins = (
                others,
                self.pod if extended.resources.is_allocatable_on_any_node() else None,
            )
        self.pending_reason = pending_reason
        self._claims = claims
        self._attempt = attempt
        self._extended = extended
        self._with_extended: dict[frozenset[str], AllocationAttempt] = {}
        self._lacking: frozenset[str] = frozenset()  # extended resources that DRA provides on the chosen node
        self._allocated: AllocationOutcome | None = None

    @property
    def needs_devices(self) -> bool:
        return self._attempt is not None or self._extended is not None

    @property
    def has_extended_resources(self) -> bool:
        return self._extended is not None

    def choose_node(self, ranked: Iterable[tuple[int, int]], infos: NodeInfosByRow, random: Random, weight: int) -> int:
        """Return the array index of the best node that has devices for all claims, or NO_FEASIBLE_NODE.

        `ranked` yields (array index, rank) pairs, best first. `weight` is that of the score for the preferred
        alternatives of prioritized requests. Raises AllocationError.
        """
        found: list[tuple[int, int, AllocationOutcome]] = []
        best, ranked = self._attempt.best_preference if self._attempt else 0, iter(ranked)
        for row, rank, allocated in self._allocations_by_node(ranked, infos, random):
            found.append((row, rank, allocated))
            if allocated.preference == best or len(found) == MAX_COMPARED_NODES:
                break
        if not found:
            return NO_FEASIBLE_NODE
        if self._attempt is not None:  # as in Kubernetes, a selector that fails on a worse node also stops the Pod
            for row, _ in islice(ranked, MAX_COMPARED_NODES - len(found)):
                self._attempt.check_selectors_on_node(_minimal_node_object(infos[row]), random)
        most = max(allocated.preference for _, _, allocated in found) or 1
        row, _, self._allocated = max(found, key=lambda one: one[1] + weight * 100 * one[2].preference // most)
        if self._extended is not None:
            self._lacking = self._extended.resources.resources_needing_dra(row) or frozenset()
        return row

    def nodes_with_devices(self, rows: Iterable[int], infos: NodeInfosByRow, random: Random) -> list[str]:
        """Return nodes that have devices for all claims, ignoring other constraints. Raises AllocationError."""
        found = []
        for row, _, _ in self._allocations_by_node(((row, 0) for row in rows), infos, random):
            found.append(infos[row].name)
            if len(found) == MAX_COMPARED_NODES:
                break
        return found

    def reservations(self) -> tuple[ClaimReservation, ...]:
        allocations = self._allocated.allocations if self._allocated else {}
        return tuple(ClaimReservation(key, allocations.get(key)) for key in {**self._claims, **allocations})

    def claim_to_create(self) -> ResourceClaim | None:
        """Return the ResourceClaim to create for the Pod's extended resources, or None."""
        if self._extended is None or self._extended.resources.claim_exists or not self._lacking:
            return None
        return self._extended.resources.build_claim(self._lacking)

    def extended_resource_claim_status(self) -> PodExtendedResourceClaimStatus | None:
        """Return the extendedResourceClaimStatus to write to the Pod, or None."""
        return self._extended.resources.build_claim_status(self._lacking) if self._extended is not None else None

    def claims_to_deallocate(self, infos: NodeInfosByRow) -> tuple[str, ...]:
        """Return the key of at most one ResourceClaim to deallocate, because it keeps the Pod off some nodes."""
        if self._extended is not None and self._extended.resources.claim_exists:
            return (self._extended.key,)
        for key, claim in self._claims.items():
            selector = _node_selector(claim)
            if selector is None or not is_unused_by_other_pods(claim, self.pod):
                continue
            if any(not matches_selector(selector, _minimal_node_object(info)) for info in infos.values()):
                return (key,)
        return ()

    def _allocations_by_node(
        self, ranked: Iterable[tuple[int, int]], infos: NodeInfosByRow, random: Random
    ) -> Iterator[tuple[int, int, AllocationOutcome]]:
        """Yield each node on which the Pod's devices can be allocated, with the allocation. Raises AllocationError."""
        for row, rank in ranked if self.needs_devices else ():
            if (allocated := self._allocate_on_node(row, infos[row], random)) is not None:
                yield row, rank, allocated

    def _allocate_on_node(self, row: int, info: NodeInfo, random: Random) -> AllocationOutcome | None:
        attempt = self._attempt
        if self._extended is not None:
            resources, lacking = self._extended.resources, self._extended.resources.resources_needing_dra(row)
            if lacking is None:
                return None
            if lacking and not resources.claim_exists:
                if lacking not in self._with_extended:
                    self._with_extended[lacking] = self._extended.attempt(resources.build_claim(lacking))
                attempt = self._with_extended[lacking]
        if attempt is None:
            return AllocationOutcome({}, 0)
        outcome = attempt.allocate_on_node(_minimal_node_object(info), random)
        return outcome if outcome is None or _kubelet_supports(info, outcome) else None


def _kubelet_supports(info: NodeInfo, outcome: AllocationOutcome) -> bool:
    """Return whether a node's kubelet skips the driver calls that the allocated devices do not need."""
    if not features.enabled(declared_features.GATE) or declared_features.SKIP_NODE_OPERATIONS in info.declared_features:
        return True
    results = (result for allocation in outcome.allocations.values() for result in allocation["devices"]["results"])
    return not any(result.get("skipNodeOperations") for result in results)


def is_unused_by_other_pods(claim: ResourceClaim, pod: Pod) -> bool:
    users = {one.get("uid") for one in (claim.get("status") or {}).get("reservedFor") or ()}
    return users <= {pod["metadata"].get("uid")}


def _node_selector(claim: ResourceClaim) -> NodeSelector | None:
    return (allocation_of(claim) or {}).get("nodeSelector")


def _minimal_node_object(info: NodeInfo) -> Node:
    return {"metadata": {"name": info.name, "labels": info.labels}}
