"""Kills the user's Pods, and waits for their replacements.

Only a Pod that has an owner is killed, because nothing would replace any other Pod.
"""

import asyncio
from collections.abc import Callable

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, key_of
from kubus.api.objects.pods import is_ready
from kubus.bus import BusError
from kubus.chaos.faults import PodKillFault
from kubus.chaos.plan import InvalidFaultsError
from kubus.chaos.processes import NoEffectError, event_loop_time

POLL_INTERVAL_S = 0.2
KILL_TIMEOUT_S = 30.0  # to find and delete a Pod, while another fault may affect the API server
REPLACEMENT_TIMEOUT_S = 90.0  # as for the last rollout
MIN_READY_S = 2.0  # a container without a readiness probe is ready for an instant even if it cannot start


class PodKiller:
    def __init__(self, api: ApiClient) -> None:
        self._api = api

    async def validate(self, namespace: str, selector: str) -> None:
        """Raise InvalidFaultsError if the selector is invalid or matches no Pod that a fault can kill."""
        try:
            pods = (await self._api.list("pods", namespace, label_selector=selector))["items"]
        except ApiError as error:
            raise InvalidFaultsError(f"cannot select the Pods {selector!r}: {error.message}") from None
        if not any(map(_can_kill, pods)):
            raise InvalidFaultsError(f"no ready Pod with an owner matches {selector!r} in the namespace {namespace}")

    async def kill(self, fault: PodKillFault, report_evidence: Callable[[str], None]) -> str:
        """Delete a Pod without a grace period. Return why it was not replaced, or "". Raises NoEffectError."""
        try:
            async with asyncio.timeout(KILL_TIMEOUT_S):
                victim, before = await self._choose_pod(fault)
                await self._delete(victim)
        except TimeoutError:
            raise NoEffectError(f"no ready Pod could be deleted within {KILL_TIMEOUT_S:g} s") from None
        report_evidence(f"Pod {key_of(victim)} was deleted")
        try:
            async with asyncio.timeout(REPLACEMENT_TIMEOUT_S):
                await self._wait_for_replacement(fault, before)
        except TimeoutError:
            return f"Pod {key_of(victim)} had no ready replacement after {REPLACEMENT_TIMEOUT_S:g} s"
        return ""

    async def _wait_for_replacement(self, fault: PodKillFault, before: set[str]) -> None:
        """Wait until a new Pod has succeeded, or has been ready for a while without a restart."""
        ready_since_s: dict[tuple[str, int], float] = {}  # by UID and number of restarts
        while True:
            pods = [pod for pod in await self._list(fault) if pod["metadata"]["uid"] not in before]
            now_s = event_loop_time()
            runs = [(pod["metadata"]["uid"], _count_restarts(pod)) for pod in pods if is_ready(pod)]
            ready_since_s = {run: ready_since_s.get(run, now_s) for run in runs}
            if any(map(_has_succeeded, pods)) or any(
                now_s - since_s >= MIN_READY_S for since_s in ready_since_s.values()
            ):
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _choose_pod(self, fault: PodKillFault) -> tuple[Object, set[str]]:
        """Return the Pod to kill, and the UIDs of all matching Pods."""
        while True:
            pods = await self._list(fault)
            if candidates := sorted(filter(_can_kill, pods), key=key_of):
                return candidates[fault.index % len(candidates)], {pod["metadata"]["uid"] for pod in pods}
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _delete(self, pod: Object) -> None:
        """Retry with the same UID, so that a lost response cannot cause the deletion of a second Pod."""
        metadata = pod["metadata"]
        while True:
            try:
                await self._api.delete(
                    "pods", metadata["name"], metadata["namespace"], uid=metadata["uid"], grace_period_s=0
                )
                return
            except ApiError as error:
                if error.reason in ("NotFound", "Conflict"):
                    return
                if error.code < 500 and not error.retry_after_s:
                    raise NoEffectError(error.message) from error
            except BusError:
                pass
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _list(self, fault: PodKillFault) -> list[Object]:
        """Return the matching Pods, or none while the API server is unavailable."""
        try:
            return list((await self._api.list("pods", fault.namespace, label_selector=fault.selector))["items"])
        except (ApiError, BusError):
            return []


def _has_succeeded(pod: Object) -> bool:
    return bool(pod.get("status", {}).get("phase") == "Succeeded")


def _count_restarts(pod: Object) -> int:
    return sum(status.get("restartCount", 0) for status in pod["status"].get("containerStatuses") or ())


def _can_kill(pod: Object) -> bool:
    owners = [owner for owner in pod["metadata"].get("ownerReferences") or () if owner["kind"] != "Node"]
    return bool(owners) and is_ready(pod) and "deletionTimestamp" not in pod["metadata"]
