"""Allocates and reserves a Pod's ResourceClaims before binding, like kube-scheduler's DynamicResources plugin.

A claim first gets a finalizer, which protects it while it holds devices. The allocation and reservation are then
written together, so a new leader can continue from the stored claims after a crash. After a lost response the claim is
reread and the write retried, and the devices stay unavailable to other Pods until the outcome is known.

If a device has binding conditions, the Pod waits until they are true.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING

from kubus.actors.scheduler.binding import BindingError
from kubus.actors.scheduler.claims.change_notifier import ChangeNotifier
from kubus.actors.scheduler.claims.device_claims import RESOURCE_CLAIMS_RESOURCE
from kubus.actors.scheduler.claims.extended_resources import CLAIM_STATUS_FIELD, is_claim_created_for_pod
from kubus.actors.scheduler.claims.pod_devices import ClaimReservation, is_unused_by_other_pods
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import get_condition, is_terminating, key_of, now_rfc3339, parse_time, split_key
from kubus.api.objects.resource_claims import allocation_of
from kubus.bus import BusError
from kubus.runtime import cluster_time
from kubus.runtime.clock import Clock
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, PodExtendedResourceClaimStatus
    from kubus.api_types.meta_v1 import Condition
    from kubus.api_types.resource_v1 import (
        AllocationResult,
        DeviceRequestAllocationResult,
        ResourceClaim,
        ResourceClaimConsumerReference,
    )

RESOURCE_CLAIMS = ResourceName["ResourceClaim"](RESOURCE_CLAIMS_RESOURCE)
FINALIZER = "resource.kubernetes.io/delete-protection"  # set on allocated claims
BINDING_CONDITIONS_TIMEOUT_S = 600.0  # for binding conditions, counted from allocation, as in kube-scheduler
MAX_WRITE_ATTEMPTS = 5  # write attempts per claim; its driver and controller can cause conflicts
RETRY_DELAY_S = 0.5  # retry delay after the API server did not respond


class ResourceClaimBinder:
    """Writes device allocations and Pod reservations to ResourceClaims before a Pod is bound.

    `claim_of` and `pod_of` read the informer caches, and the `learn` callback receives each updated claim.
    """

    def __init__(
        self,
        api: ApiClient,
        claim_of: Callable[[str], ResourceClaim | None],
        pod_of: Callable[[str], Pod | None],
        on_claim_written: Callable[[str, ResourceClaim], None],
        fence: Callable[[], None],
        clock: Clock,
    ) -> None:
        self._api = api
        self._claim_of = claim_of
        self._pod_of = pod_of
        self._on_claim_written = on_claim_written
        self._fence = fence
        self._clock = clock
        self.changes = ChangeNotifier()

    async def reserve(self, pod: Pod, reservations: Iterable[ClaimReservation]) -> None:
        """Allocate and reserve all claims for the Pod. Raises BindingError or NotLeader."""
        for key, allocation in reservations:
            claim = self._get_cached_claim(key)
            tries, failed = 0, ""
            while not _is_claim_reserved(claim, pod, allocation):
                if tries == MAX_WRITE_ATTEMPTS:
                    raise BindingError(f"add reservation to claim {key}: {failed}")
                tries += 1
                self._fence()
                try:
                    claim = await self._write_reservation(key, claim, pod, allocation)
                    self._on_claim_written(key, claim)
                except (ApiError, BusError) as error:
                    if isinstance(error, ApiError) and error.code < 500 and error.reason != "Conflict":
                        raise BindingError(f"add reservation to claim {key}: {error.message}") from error
                    failed = str(error)
                    claim = await self._read_claim_with_retry(key, claim)

    async def create_extended_resource_claim(self, claim: ResourceClaim) -> None:
        """Create the ResourceClaim for a Pod's extended resources. Raises BindingError or BusError."""
        self._fence()
        try:
            created = await self._api.create(RESOURCE_CLAIMS, claim, claim["metadata"]["namespace"])
        except ApiError as error:
            raise BindingError(f"create claim for extended resources {key_of(claim)}: {error.message}") from error
        self._on_claim_written(key_of(claim), created)

    async def write_extended_claim_status(self, pod: Pod, claim_status: PodExtendedResourceClaimStatus | None) -> None:
        """Write the Pod's extendedResourceClaimStatus. Raises BindingError or BusError."""
        metadata = pod["metadata"]
        patch = {"metadata": {"uid": metadata["uid"]}, "status": {CLAIM_STATUS_FIELD: claim_status}}
        self._fence()
        try:
            await self._api.patch("pods", metadata["name"], patch, metadata["namespace"], subresource="status")
        except ApiError as error:
            raise BindingError(
                f"failed to update {CLAIM_STATUS_FIELD} of pod {key_of(pod)}: {error.message}"
            ) from error

    async def wait_for_binding_conditions(
        self, pod: Pod, reservations: Iterable[ClaimReservation], waits: Callable[[], None]
    ) -> None:
        """Wait until the binding conditions of a Pod's devices are true. Raises BindingError.

        The callback `waits` is called once if any condition is still pending.
        """
        keys, is_reported = [key for key, _ in reservations], False
        with self.changes.subscribe(
            ("pods", key_of(pod)), *((RESOURCE_CLAIMS_RESOURCE, key) for key in keys)
        ) as changed:
            while pending_since := [
                at_s
                for key in keys
                if (at_s := _binding_conditions_pending_since(key, self._get_cached_claim(key))) is not None
            ]:
                if not self._pod_exists(pod):
                    raise BindingError(f"pod {key_of(pod)} is gone")
                if not is_reported:
                    is_reported = True
                    waits()
                try:
                    async with cluster_time.timeout(
                        min(pending_since) + BINDING_CONDITIONS_TIMEOUT_S - self._clock.wall()
                    ):
                        await changed.wait()
                except TimeoutError:
                    raise BindingError("device binding timeout") from None
                changed.clear()

    async def release(self, pod: Pod, keys: Iterable[str], deallocate: bool = False) -> None:
        """Remove the Pod's reservations. With `deallocate`, also deallocate the claims that no other Pod uses.

        A deallocated claim for extended resources is deleted, because another node may need different requests.
        """
        uid = pod["metadata"]["uid"]
        for key in keys:
            claim = self._claim_of(key)
            users = ((claim or {}).get("status") or {}).get("reservedFor") or []
            should_deallocate = deallocate and claim is not None and is_unused_by_other_pods(claim, pod)
            if claim is None or not (should_deallocate or any(one["uid"] == uid for one in users)):
                continue
            status = (claim.get("status") or {}).copy()
            status.pop("reservedFor", None)
            if should_deallocate:
                status.pop("allocation", None)
                status.pop("devices", None)
            if left := [one for one in users if one["uid"] != uid]:
                status["reservedFor"] = left
            self._fence()
            released: ResourceClaim = {**claim, "status": status}
            claim = await self._api.update(RESOURCE_CLAIMS, released, "status")
            self._on_claim_written(key, claim)
            if should_deallocate and is_claim_created_for_pod(pod, claim):
                await self._delete_claim(claim)

    async def _delete_claim(self, claim: ResourceClaim) -> None:
        metadata = claim["metadata"]
        if FINALIZER in (metadata.get("finalizers") or ()):
            left = [one for one in metadata["finalizers"] if one != FINALIZER]
            unprotected: ResourceClaim = {**claim, "metadata": {**metadata, "finalizers": left}}
            await self._api.update(RESOURCE_CLAIMS, unprotected)
        await self._api.delete(RESOURCE_CLAIMS, metadata["name"], metadata["namespace"], uid=metadata["uid"])

    async def _write_reservation(
        self, key: str, claim: ResourceClaim, pod: Pod, allocation: AllocationResult | None
    ) -> ResourceClaim:
        metadata, status = claim["metadata"], claim.get("status") or {}
        if "deletionTimestamp" in metadata:
            raise BindingError(f"claim {key} got deleted in the meantime")
        if (allocation is None) != bool(allocation_of(claim)):
            what = "deallocated" if allocation is None else "allocated elsewhere"
            raise BindingError(f"claim {key} got {what} in the meantime")
        if allocation is not None:
            finalizers = metadata.get("finalizers") or []
            if FINALIZER not in finalizers:
                protected: ResourceClaim = {**claim, "metadata": {**metadata, "finalizers": [*finalizers, FINALIZER]}}
                claim = await self._api.update(RESOURCE_CLAIMS, protected)
            status = {**status, "allocation": {**allocation, "allocationTimestamp": now_rfc3339(self._clock)}}
        user: ResourceClaimConsumerReference = {
            "resource": "pods",
            "name": pod["metadata"]["name"],
            "uid": pod["metadata"]["uid"],
        }
        status = {**status, "reservedFor": [*(status.get("reservedFor") or ()), user]}
        return await self._api.update(RESOURCE_CLAIMS, {**claim, "status": status}, "status")

    async def _read_claim_with_retry(self, key: str, before: ResourceClaim) -> ResourceClaim:
        namespace, name = split_key(key)
        while True:
            self._fence()
            try:
                claim = await self._api.get(RESOURCE_CLAIMS, name, namespace)
            except ApiError as error:
                raise BindingError(f"get updated claim {key}: {error.message}") from error
            except BusError:
                await cluster_time.sleep(RETRY_DELAY_S)
                continue
            if claim["metadata"]["uid"] != before["metadata"]["uid"]:
                raise BindingError(f"claim {key} got deleted in the meantime")
            self._on_claim_written(key, claim)  # picks up a write whose response was lost
            return claim

    def _pod_exists(self, pod: Pod) -> bool:
        found = self._pod_of(key_of(pod))
        is_same = found is not None and found["metadata"]["uid"] == pod["metadata"]["uid"]
        return is_same and not is_terminating(found or pod)

    def _get_cached_claim(self, key: str) -> ResourceClaim:
        claim = self._claim_of(key)
        if claim is None:
            raise BindingError(f"claim {key} got deleted in the meantime")
        return claim


def _is_claim_reserved(claim: ResourceClaim, pod: Pod, allocation: AllocationResult | None) -> bool:
    """Return whether a ResourceClaim is already reserved for the Pod and has the given allocation."""
    found = allocation_of(claim)
    users = (claim.get("status") or {}).get("reservedFor") or ()
    if found is None or all(one["uid"] != pod["metadata"]["uid"] for one in users):
        return False
    return allocation is None or found["devices"] == allocation["devices"]


def _binding_conditions_pending_since(key: str, claim: ResourceClaim) -> float | None:
    """Return when a ResourceClaim was allocated if a binding condition is still pending, and otherwise None.

    Raises BindingError if a device reports a binding failure.
    """
    allocation = allocation_of(claim) or {}
    waits = False
    for result, conditions in _devices_with_binding_conditions(claim, allocation):
        for name in result.get("bindingFailureConditions") or ():
            failed = get_condition(conditions, name)
            if failed is not None and failed["status"] == "True":
                reason = f'reason={failed.get("reason", "")}, message="{failed.get("message", "")}"'
                raise BindingError(f"claim {split_key(key)[1]} binding failed: {reason}")
        found = [get_condition(conditions, name) for name in result["bindingConditions"]]
        waits |= any(one is None or one["status"] != "True" for one in found)
    return parse_time(allocation["allocationTimestamp"]) if waits else None


def _devices_with_binding_conditions(
    claim: ResourceClaim, allocation: AllocationResult
) -> Iterator[tuple[DeviceRequestAllocationResult, list[Condition]]]:
    """Yield each allocated device that has binding conditions, together with its current conditions."""
    statuses = (claim.get("status") or {}).get("devices") or ()
    conditions = {(one["driver"], one["pool"], one["device"]): one.get("conditions") or [] for one in statuses}
    for result in (allocation.get("devices") or {}).get("results") or ():
        if result.get("bindingConditions"):
            yield result, conditions.get((result["driver"], result["pool"], result["device"]), [])
