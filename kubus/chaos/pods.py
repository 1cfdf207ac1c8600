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
from kubus.chaos.processes import NoEffectError

POLL_INTERVAL_S = 0.2
KILL_TIMEOUT_S = 30.0  # to find and delete a Pod, while another fault may affect the API server
REPLACEMENT_TIMEOUT_S = 90.0  # as for the last rollout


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
                while True:
                    if any(
                        pod["metadata"]["uid"] not in before and _has_started(pod) for pod in await self._list(fault)
                    ):
                        return ""
                    await asyncio.sleep(POLL_INTERVAL_S)
        except TimeoutError:
            return f"Pod {key_of(victim)} had no ready replacement after {REPLACEMENT_TIMEOUT_S:g} s"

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


def _has_started(pod: Object) -> bool:
    return is_ready(pod) or pod.get("status", {}).get("phase") == "Succeeded"


def _can_kill(pod: Object) -> bool:
    owners = [owner for owner in pod["metadata"].get("ownerReferences") or () if owner["kind"] != "Node"]
    return bool(owners) and is_ready(pod) and "deletionTimestamp" not in pod["metadata"]
