"""The decisions that the scheduler core returns and the scheduler actor carries out."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from kubus.actors.scheduler.cache.cache import PlacedPod
from kubus.actors.scheduler.claims.pod_devices import ClaimReservation
from kubus.actors.scheduler.claims.volumes import VolumeChoice

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodExtendedResourceClaimStatus
    from kubus.api_types.resource_v1 import ResourceClaim

UNSCHEDULABLE = "Unschedulable"
SCHEDULING_GATED = "SchedulingGated"
SCHEDULER_ERROR = "SchedulerError"  # an error occurred while scheduling or binding the Pod


@dataclass(frozen=True, slots=True)
class BindDecision:
    """A decision to bind a Pod to a node. The Pod is already assumed in the cache.

    claims           PersistentVolumeClaims to bind for the node first
    devices          ResourceClaims to reserve for the Pod first
    claim_to_create  a ResourceClaim for extended resources that must be created first
    claim_status     the extendedResourceClaimStatus to write to the Pod
    explanation      why the node won, if `SchedulerCore.schedule` was asked for it
    """

    key: str
    pod: Pod
    node: str
    claims: tuple[VolumeChoice, ...] = ()
    devices: tuple[ClaimReservation, ...] = ()
    claim_to_create: ResourceClaim | None = None
    claim_status: PodExtendedResourceClaimStatus | None = None
    explanation: str = ""


@dataclass(frozen=True, slots=True)
class NotScheduledDecision:
    """A decision to leave a Pod pending. `reason` is used for its PodScheduled condition.

    nominated             the node to nominate; "" clears the nomination and None leaves it unchanged
    victims               the Pods to preempt on that node
    displaced             lower-priority Pods that lose their nomination on that node
    claims_to_deallocate  ResourceClaims that tie the Pod to nodes where it does not fit
    """

    key: str
    pod: Pod
    reason: str
    message: str
    nominated: str | None = None
    victims: tuple[PlacedPod, ...] = ()
    displaced: tuple[str, ...] = ()
    claims_to_deallocate: tuple[str, ...] = ()


Decision = BindDecision | NotScheduledDecision
