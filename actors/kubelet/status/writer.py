"""Delivery of Pod statuses to the API server, as patches that contain only changed fields.

Only the latest status of each Pod is queued. Each patch has the Pod's UID as a precondition. A patch that changes
conditions also has the resourceVersion, because other components write to that list, and a conflict rereads the Pod.
Failed writes are retried until the Pod no longer exists.
"""

import asyncio
from typing import TYPE_CHECKING, Any, TypedDict

import msgspec

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.resources import PODS
from kubus.actors.kubelet.status.pod_status import KUBELET_OWNED_CONDITIONS
from kubus.actors.kubelet.status.write_slots import WriteSlots
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.errors import OVERLOAD_CODES, ApiError
from kubus.bus import BusError
from kubus.runtime import cluster_time, tracing
from kubus.runtime.background import spawn
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.objects import ReadOnlyObject
from kubus.runtime.workqueue import RetryLimiter

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Pod, PodCondition, PodStatus

MAX_RETRY_DELAY_S = 10.0
# The conditions that only the kubelet writes, in the order in which they follow those of other components.
OWN_CONDITIONS = ("PodResizePending", "PodResizeInProgress", *KUBELET_OWNED_CONDITIONS)
# Status fields that other components own.
EXTERNAL_FIELDS = ("nominatedNodeName", "resourceClaimStatuses", "extendedResourceClaimStatus", "resize")
NULL_TIMES: PodCondition = {"lastProbeTime": None, "lastTransitionTime": None}


class _Version(TypedDict, total=False):
    resourceVersion: str


class _StoredStatus(TypedDict, total=False):
    """The part of a response that the writer reads. The rest of the Pod is not decoded."""

    metadata: _Version
    status: dict[str, Any]


_decode_stored_status = msgspec.json.Decoder(_StoredStatus).decode


class _PendingStatus:
    __slots__ = ("gone", "pod", "resets", "step", "task", "wanted", "written")

    def __init__(self, pod: Pod):
        self.pod = pod  # the newest known version, from the informer or the last write
        self.wanted: PodStatus | None = None
        self.written: PodStatus | None = None  # as sent; the API server may normalize it
        self.task: asyncio.Task[None] | None = None
        self.step: tracing.Step | None = None  # the traced step that has submitted `wanted`
        self.gone = False
        self.resets = 0  # how often the stored status has turned out to be unknown


class StatusWriter:
    def __init__(self, api: ApiClient, write_slots: WriteSlots, log: FilteringBoundLogger, record_event: RecordEvent):
        """Create a status writer. `write_slots` limits concurrent writes. A newer status replaces a waiting one."""
        self._api, self._write_slots, self._log = api, write_slots, log
        self._record_event = record_event
        self._entries: dict[str, _PendingStatus] = {}
        self._limiter = RetryLimiter(limit_s=MAX_RETRY_DELAY_S)
        self._tracer = tracing.of_process()
        self.writes = 0

    def submit(self, pod: Pod, status: PodStatus) -> None:
        """Queue a status for writing, without blocking."""
        uid = pod["metadata"]["uid"]
        entry = self._entries.get(uid)
        if entry is None:
            entry = self._entries[uid] = _PendingStatus(pod)
        entry.pod = _newer_pod_version(entry.pod, pod)
        if self._tracer.is_on and entry.task is not None and status != entry.wanted:
            entry.step = self._tracer.capture()
        entry.wanted = status
        if entry.task is not None or entry.gone:
            return
        if _status_patch(entry) is None:
            _share_stored_status(entry)
        else:
            entry.step = self._tracer.capture()
            entry.task = spawn(self._write_until_up_to_date(uid, entry), f"status of {pods.key(pod)}")

    def observe(self, pod: Pod) -> None:
        """Record a newer version of a Pod. If another client overwrote the kubelet's conditions, write them again."""
        entry = self._entries.get(pod["metadata"]["uid"])
        if entry is None:
            return
        entry.pod = _newer_pod_version(entry.pod, pod)
        # A status that was already correct at startup was never written, but must still be enforced.
        submitted = entry.wanted if entry.written is None else entry.written
        if entry.pod is pod and submitted is not None and _were_conditions_overwritten(submitted, pod):
            entry.written = None
            self.submit(pod, entry.wanted or {})
        elif entry.task is None:
            _share_stored_status(entry)

    def reset(self, pod: Pod) -> None:
        """Take a listed Pod as the stored one, whatever its version, and write the status again if it differs."""
        entry = self._entries.get(pod["metadata"]["uid"])
        if entry is not None and entry.wanted is not None:
            entry.pod, entry.written, entry.gone = pod, None, False
            entry.resets += 1
            self.submit(pod, entry.wanted)

    def last_status(self, pod: Pod) -> PodStatus:
        """Return the last submitted status, or else the status in the Pod object."""
        entry = self._entries.get(pod["metadata"]["uid"])
        if entry is not None and entry.wanted is not None:
            return entry.wanted
        return pod.get("status") or {}

    def last_submitted_phase(self, pod: Pod) -> str:
        """Return the last submitted phase of a Pod, or an empty string."""
        entry = self._entries.get(pod["metadata"]["uid"])
        return str((entry.wanted or {}).get("phase", "")) if entry is not None else ""

    async def wait_until_written(self, uid: str) -> None:
        """Wait until the Pod's latest status is written or the Pod no longer exists."""
        entry = self._entries.get(uid)
        if entry is not None and entry.task is not None:
            await asyncio.wait((entry.task,))

    def forget(self, uid: str) -> None:
        entry = self._entries.pop(uid, None)
        self._limiter.forget(uid)
        if entry is not None and entry.task is not None:
            entry.task.cancel()

    async def _write_until_up_to_date(self, uid: str, entry: _PendingStatus) -> None:
        try:
            while not entry.gone and entry.wanted is not None and entry.wanted is not entry.written:
                if not await self._write(uid, entry):
                    break
            _share_stored_status(entry)
        finally:
            entry.task = entry.step = None

    async def _write(self, uid: str, entry: _PendingStatus) -> bool:
        """Try once to write a Pod's status to the API server. Return False if there was nothing to write."""
        namespace, name = pods.namespace(entry.pod), pods.name(entry.pod)
        try:
            async with self._write_slots:
                patch, sent, resets = _status_patch(entry), entry.wanted, entry.resets
                if patch is None:
                    return False
                with self._tracer.resume(entry.step):
                    stored = await self._api.patch(
                        PODS, name, patch, namespace, subresource="status", decode=_decode_stored_status
                    )
            trigger_if_armed("kubelet.status-written")
            self.writes += 1
            response: Pod = {**entry.pod, **stored, "metadata": entry.pod["metadata"] | stored["metadata"]}
            entry.pod = _newer_pod_version(response, entry.pod)  # a tie keeps the informer's copy
            if resets != entry.resets:  # the patch has omitted fields that may not be stored
                return True
            if sent is None or not _were_conditions_overwritten(sent, entry.pod):
                entry.written = sent
                self._limiter.forget(uid)
            else:  # another client changed a condition that this patch omitted as unchanged
                entry.written = None
                await cluster_time.sleep(self._limiter.delay_s(uid))
        except ApiError as error:
            await self._handle_api_error(uid, entry, error)
        except BusError as error:
            self._log.debug("could not write a pod's status; will retry", pod=f"{namespace}/{name}", error=str(error))
            await cluster_time.sleep(self._limiter.delay_s(uid))
        return True

    async def _handle_api_error(self, uid: str, entry: _PendingStatus, error: ApiError) -> None:
        if error.reason == "NotFound":
            entry.gone = True
            return
        if error.reason == "Conflict":
            await self._refetch_pod(uid, entry)
            return
        self._log.warning("the API server rejected a pod's status", pod=pods.key(entry.pod), error=error.message)
        if error.code not in OVERLOAD_CODES:
            self._record_event(entry.pod, "Warning", "FailedStatusUpdate", error.message)
        await cluster_time.sleep(self._limiter.delay_s(uid))

    async def _refetch_pod(self, uid: str, entry: _PendingStatus) -> None:
        try:
            found = await self._api.get(PODS, pods.name(entry.pod), pods.namespace(entry.pod))
        except ApiError as error:
            entry.gone = error.reason == "NotFound"
            if not entry.gone:
                self._log.debug(
                    "could not reread a pod after a status conflict", pod=pods.key(entry.pod), error=error.message
                )
                await cluster_time.sleep(self._limiter.delay_s(uid))
        except BusError as error:
            self._log.debug("could not reread a pod after a status conflict", pod=pods.key(entry.pod), error=str(error))
            await cluster_time.sleep(self._limiter.delay_s(uid))
        else:
            entry.gone = found["metadata"]["uid"] != uid
            entry.pod = entry.pod if entry.gone else found


def _share_stored_status(entry: _PendingStatus) -> None:
    """Drop the writer's copy of a status if the Pod object has the same status, which halves a Pod's memory."""
    stored = entry.pod.get("status")
    if not stored or entry.wanted is None or entry.wanted is stored:
        return
    if entry.wanted == stored or _comparable_status(entry.wanted) == _comparable_status(stored):
        entry.wanted, entry.written = stored, None if entry.written is None else stored


def _comparable_status(status: PodStatus) -> dict[str, Any]:
    """Return a status without the differences that writing it causes: the order of conditions, and null times."""
    return {**status, "conditions": _by_type(status.get("conditions") or [])}


def _by_type(conditions: list[PodCondition]) -> dict[str, PodCondition]:
    return {item["type"]: NULL_TIMES | item for item in conditions}


def _newer_pod_version(one: Pod, other: Pod) -> Pod:
    """Return the newer of two Pod versions. Resource versions are datastore revisions, so they compare as numbers."""
    if one is other:
        return other
    versions = [str(item["metadata"].get("resourceVersion") or 0) for item in (one, other)]
    if not all(text.isdigit() for text in versions):
        return other
    return one if int(versions[0]) > int(versions[1]) else other


def _were_conditions_overwritten(written: PodStatus, pod: Pod) -> bool:
    """Return whether another client, such as the node controller, changed a Pod condition that the kubelet owns."""
    stored = {item["type"]: item["status"] for item in (pod.get("status") or {}).get("conditions") or ()}
    return any(stored.get(item["type"], item["status"]) != item["status"] for item in written.get("conditions") or ())


def _status_patch(entry: _PendingStatus) -> dict[str, Any] | None:
    """Return the merge patch from the current to the desired status, or None if nothing changed."""
    assert entry.wanted is not None
    metadata = entry.pod["metadata"]
    stored: ReadOnlyObject = entry.pod.get("status") or {}
    if stored.get("conditions"):  # the API server adds unset times as null, which is no change
        conditions = [{key: value for key, value in item.items() if value is not None} for item in stored["conditions"]]
        stored = {**stored, "conditions": conditions}
    known = stored if entry.written is None else entry.written
    changed = {field: value for field, value in entry.wanted.items() if known.get(field) != value}
    changed |= {field: None for field in known if field not in entry.wanted and field not in EXTERNAL_FIELDS}
    has_resize_field = "resize" in stored and not features.enabled("PodResizeConditions")
    if has_resize_field and (progress := _resize_progress(entry.wanted)) != stored["resize"]:
        changed["resize"] = progress
    if "conditions" in changed:
        changed["conditions"] = merged = _merge_conditions(stored.get("conditions") or [], entry.wanted["conditions"])
        if _by_type(merged) == _by_type(stored.get("conditions") or []):  # order alone is no change
            del changed["conditions"]
    if not changed:
        return None
    guard = {"uid": metadata["uid"]}
    if "conditions" in changed and metadata.get("resourceVersion"):
        guard["resourceVersion"] = metadata["resourceVersion"]
    return {"metadata": guard, "status": changed}


def _resize_progress(status: PodStatus) -> str | None:
    """Return the value that replaces the API server's `status.resize: Proposed`, or None once the resize is done."""
    reasons = {item["type"]: item.get("reason") for item in status.get("conditions") or ()}
    return reasons.get("PodResizePending") or ("InProgress" if "PodResizeInProgress" in reasons else None)


def _merge_conditions(now: list[PodCondition], own: list[PodCondition]) -> list[PodCondition]:
    """Return the current conditions of other components, followed by the kubelet's, as in Kubernetes."""
    merged = {item["type"]: item for item in now if item["type"] not in OWN_CONDITIONS}
    merged |= {item["type"]: item for item in own}
    others = [item for kind, item in merged.items() if kind not in OWN_CONDITIONS]
    return others + [merged[kind] for kind in OWN_CONDITIONS if kind in merged]
