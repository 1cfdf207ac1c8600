"""Preparation of a Pod's ResourceClaims on the node, modelled on the upstream kubelet's DRA manager.

A claim is prepared before its first Pod's sandbox is created, and unprepared after its last Pod's processes exit. The
Pod's final status is written only after that, because it allows the devices to be reallocated.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from kubus.actors.kubelet.devices.dra_drivers import DraDrivers
from kubus.actors.kubelet.plugins.plugin import PluginCallError
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.resources import RESOURCE_CLAIMS
from kubus.api.errors import ApiError
from kubus.api.meta import is_controlled_by
from kubus.api.objects.resource_claims import (
    PREPARE,
    UNPREPARE,
    allocation_of,
    allocation_results,
    extended_resource_claim_name,
    resource_claim_names,
    skips_operation,
)
from kubus.path_checks import is_directory
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.objects import ResourceName
from kubus.runtime.system.files import atomic_write, make_directory

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, Pod
    from kubus.api_types.resource_v1 import ResourceClaim


class PreparedDevice(msgspec.Struct, frozen=True):
    """A device that a DRA driver has prepared. If `requests` is empty, the device serves all requests of its claim.

    Older releases stored only the first two fields.
    """

    requests: Sequence[str]
    cdi_ids: Sequence[str]
    driver: str = ""
    pool: str = ""
    name: str = ""
    share_id: str = ""  # set if several claims share the device


class PreparedClaim(msgspec.Struct, frozen=True):
    """The on-disk checkpoint of a ResourceClaim. `pods` has the UIDs of its Pods. `is_ready` means fully prepared."""

    uid: str
    namespace: str
    name: str
    drivers: Sequence[str]
    pods: Sequence[str]
    is_ready: bool = False
    devices: Sequence[PreparedDevice] = ()
    skipped_calls: Sequence[tuple[str, str]] = ()  # driver and method

    def drivers_to_call(self, method: str) -> list[str]:
        return [driver for driver in self.drivers if (driver, method) not in self.skipped_calls]


class PreparedClaims:
    """Checkpoints of prepared ResourceClaims, one file per claim, so that they can be unprepared after a crash.

    A claim is saved before its drivers are called, and deleted after they have unprepared it. Methods raise `OSError`
    on disk errors.
    """

    def __init__(self, folder: Path):
        self._folder = folder
        files = sorted(folder.glob("*.json")) if is_directory(folder) else []
        found = [msgspec.json.decode(file.read_bytes(), type=PreparedClaim) for file in files]
        self._claims = {claim.uid: claim for claim in found}

    def get(self, uid: str) -> PreparedClaim | None:
        return self._claims.get(uid)

    def claims_of_pod(self, uid: str) -> list[PreparedClaim]:
        return [claim for claim in self._claims.values() if uid in claim.pods]

    def find_by_name(self, namespace: str, name: str) -> PreparedClaim | None:
        found = (claim for claim in self._claims.values() if (claim.namespace, claim.name) == (namespace, name))
        return next(found, None)

    def pod_uids(self) -> set[str]:
        return {uid for claim in self._claims.values() for uid in claim.pods}

    def put(self, claim: PreparedClaim) -> None:
        if self._claims.get(claim.uid) != claim:
            make_directory(self._folder)
            atomic_write(self._checkpoint_path(claim), msgspec.json.encode(claim))
            self._claims[claim.uid] = claim

    def remove(self, claim: PreparedClaim) -> None:
        self._checkpoint_path(claim).unlink(missing_ok=True)
        self._claims.pop(claim.uid, None)

    def _checkpoint_path(self, claim: PreparedClaim) -> Path:
        return self._folder / f"{claim.uid}.json"


EXTENDED_RESOURCES_CLAIM_KEY = "<extended-resources>"  # not a valid claim name, so it cannot collide

GetObject = Callable[[ResourceName["ResourceClaim"], str, str], Awaitable["ResourceClaim"]]  # resource, name, namespace


class DevicePreparationError(Exception):
    """An error for a Pod whose devices cannot be prepared yet."""


class PodClaims:
    def __init__(self, folder: Path, drivers: DraDrivers, get: GetObject):
        self._prepared = PreparedClaims(folder)
        self._drivers = drivers
        self._get = get
        self._locks: dict[str, asyncio.Lock] = {}  # by claim UID

    async def prepare(self, pod: Pod) -> None:
        """Prepare all ResourceClaims of a Pod. Raises `DevicePreparationError` or `BusError` on failure.

        Nothing is checkpointed until all drivers are registered, so that a missing driver cannot block termination.
        """
        claims = [_to_claim_checkpoint(claim) async for claim in self._fetch_pod_claims(pod)]
        try:
            for driver in sorted({driver for claim in claims for driver in claim.drivers_to_call(PREPARE)}):
                self._drivers.check_registered(driver)
            for claim in claims:
                async with self._claim_lock(claim.uid):
                    await self._prepare_claim(claim, pods.uid(pod))
        except PluginCallError as error:
            raise DevicePreparationError(str(error)) from error

    async def release(self, uid: str) -> None:
        """Unprepare the Pod's claims that no other Pod uses. A `PluginCallError` blocks the Pod's termination."""
        for found in self._prepared.claims_of_pod(uid):
            async with self._claim_lock(found.uid):
                claim = self._prepared.get(found.uid)
                if claim is None:
                    continue
                left = [one for one in claim.pods if one != uid]
                if left:
                    self._prepared.put(msgspec.structs.replace(claim, pods=left))
                    continue
                for driver in claim.drivers_to_call(UNPREPARE):
                    await self._call_driver(driver, UNPREPARE, claim)
                trigger_if_armed("kubelet.devices-released")
                self._prepared.remove(claim)

    def cdi_ids(self, pod: Pod, container: Container) -> Sequence[str]:
        """Return the CDI names of the devices that a container requests."""
        found = (name for _, devices in self.for_container(pod, container) for one in devices for name in one.cdi_ids)
        return tuple(dict.fromkeys(found))

    def for_container(self, pod: Pod, container: Container) -> Iterator[tuple[PreparedClaim, list[PreparedDevice]]]:
        """Yield each claim that a container uses, with the devices that the container requests from it."""
        names, requests = claim_names(pod), dict[str, list[str]]()
        for wanted in (container.get("resources") or {}).get("claims") or ():
            requests.setdefault(names.get(wanted["name"]) or "", []).append(wanted.get("request") or "")
        for mapping in pods.extended_resource_claim_status(pod).get("requestMappings") or ():
            if mapping["containerName"] == container["name"]:
                requests.setdefault(names[EXTENDED_RESOURCES_CLAIM_KEY] or "", []).append(mapping["requestName"])
        for name, requested in requests.items():
            claim = self._prepared.find_by_name(pods.namespace(pod), name)
            if claim is not None:
                yield claim, [item for item in claim.devices if any(_matches_request(item, one) for one in requested)]

    def devices_of_request(self, pod: Pod, claim_name: str, request: str) -> list[PreparedDevice]:
        """Return the prepared devices for an entry of a container's `resources.claims`."""
        claim = self._prepared.find_by_name(pods.namespace(pod), claim_names(pod).get(claim_name) or "")
        return [device for device in claim.devices if _matches_request(device, request)] if claim else []

    def pod_uids_with_devices(self) -> Iterable[str]:
        """Return the UIDs of Pods that use prepared claims."""
        return self._prepared.pod_uids()

    async def _fetch_pod_claims(self, pod: Pod) -> AsyncIterator[ResourceClaim]:
        templated = {
            one["name"] for one in pod["spec"].get("resourceClaims") or () if one.get("resourceClaimTemplateName")
        }
        templated.add(EXTENDED_RESOURCES_CLAIM_KEY)
        for requested, name in claim_names(pod).items():
            if name is None:
                raise DevicePreparationError(f'pod "{pods.key(pod)}": ResourceClaim not created yet')
            if not name:
                continue
            try:
                claim = await self._get(RESOURCE_CLAIMS, name, pods.namespace(pod))
            except ApiError as error:
                raise DevicePreparationError(f"fetch ResourceClaim {name}: {error.message}") from error
            if reason := _claim_access_error(pod, claim, requested in templated):
                raise DevicePreparationError(reason)
            yield claim

    async def _prepare_claim(self, claim: PreparedClaim, pod: str) -> None:
        other = self._prepared.find_by_name(claim.namespace, claim.name)
        if other is not None and other.uid != claim.uid:
            reason = f"old ResourceClaim with same name {other.name} and different UID {other.uid} still exists"
            raise DevicePreparationError(reason)
        known = other or claim
        known = msgspec.structs.replace(known, pods=sorted({*known.pods, pod}))
        self._prepared.put(known)
        if known.is_ready:
            return
        trigger_if_armed("kubelet.devices-wanted")
        devices: list[PreparedDevice] = []
        for driver in known.drivers_to_call(PREPARE):
            response = await self._call_driver(driver, PREPARE, known)
            devices += [_to_prepared_device(driver, one) for one in response.devices]
        self._prepared.put(msgspec.structs.replace(known, is_ready=True, devices=devices))

    async def _call_driver(self, driver: str, method: str, claim: PreparedClaim) -> Any:
        """Call a DRA driver and return its result for a claim. Raises `PluginCallError` unless it reports success."""
        from kubus.actors.kubelet.plugins.proto import dra_pb2

        request = getattr(dra_pb2, f"{method}Request")()
        request.claims.add(namespace=claim.namespace, uid=claim.uid, name=claim.name)
        response = await self._drivers.call(driver, method, request)
        if claim.uid not in response.claims:
            raise PluginCallError("INTERNAL", f"{method} skipped 1 ResourceClaims")
        if reason := response.claims[claim.uid].error:
            raise PluginCallError("INTERNAL", f"{method} failed for ResourceClaim {claim.name}: {reason}")
        return response.claims[claim.uid]

    @asynccontextmanager
    async def _claim_lock(self, uid: str) -> AsyncIterator[None]:
        """Hold a lock on one ResourceClaim, because the Pods that share the claim start and stop concurrently."""
        lock = self._locks.setdefault(uid, asyncio.Lock())
        async with lock:
            yield
        if not lock.locked() and self._prepared.get(uid) is None:
            self._locks.pop(uid, None)


def claim_names(pod: Pod) -> Mapping[str, str | None]:
    """Map the Pod's claim names to ResourceClaim names, including the claim for extended resources.

    The value is None if the ResourceClaim has not been created yet, and empty if none is needed.
    """
    return resource_claim_names(pod) | {EXTENDED_RESOURCES_CLAIM_KEY: extended_resource_claim_name(pod)}


def _to_prepared_device(driver: str, device: Any) -> PreparedDevice:
    requests, cdi_ids = tuple(device.request_names), tuple(device.cdi_device_ids)
    return PreparedDevice(requests, cdi_ids, driver, device.pool_name, device.device_name, device.share_id)


def _matches_request(device: PreparedDevice, request: str) -> bool:
    """Return whether a device belongs to a request. Subrequests are named REQUEST/SUBREQUEST."""
    names = {name.partition("/")[0] for name in device.requests}
    return not request or not names or request in names


def _claim_access_error(pod: Pod, claim: ResourceClaim, is_generated_for_pod: bool) -> str:
    """Return why a Pod is not allowed to use a claim, or an empty string."""
    name, status = claim["metadata"]["name"], claim.get("status") or {}
    if is_generated_for_pod and not is_controlled_by(claim, pod):
        where = f"{pods.namespace(pod)}/{name} was not created for pod {pods.key(pod)}"
        return f"ResourceClaim {where} (pod is not owner)"
    if all(one["uid"] != pods.uid(pod) for one in status.get("reservedFor") or ()):
        uid = claim["metadata"]["uid"]
        return f"pod {pods.name(pod)} ({pods.uid(pod)}) is not allowed to use ResourceClaim {name} ({uid})"
    return "" if allocation_of(claim) else f"ResourceClaim {name}: not allocated"


def _to_claim_checkpoint(claim: ResourceClaim) -> PreparedClaim:
    metadata = claim["metadata"]
    results = list(allocation_results(claim))
    drivers = sorted({result["driver"] for result in results})
    skipped = [
        (driver, method)
        for driver in drivers
        for method in (PREPARE, UNPREPARE)
        if all(skips_operation(one.get("skipNodeOperations"), method) for one in results if one["driver"] == driver)
    ]
    return PreparedClaim(metadata["uid"], metadata["namespace"], metadata["name"], drivers, (), skipped_calls=skipped)
