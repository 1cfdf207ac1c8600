"""Makes a reset wait for the workloads that worked at the baseline. Restoring their specs does not make them ready."""

import asyncio
import time

from kubus.api.addons import addon_of
from kubus.api.client import ApiClient
from kubus.api.meta import Object, is_terminating
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects.pods import is_terminal
from kubus.diagnosis.facts import MIN_UPTIME_S, TIMESTAMP_RESOLUTION_S
from kubus.diagnosis.model import subject_of
from kubus.diagnosis.reader import Diagnostician, list_workloads
from kubus.diagnosis.rules import without_dependents
from kubus.harness.clean_state import ResetTimeoutError

RECOVERY_TIMEOUT_S = 120.0  # for a database to start again, after a few back-offs of its container
POLL_INTERVAL_S = 0.05


class BaselineWorkloads:
    """The workloads and independent Pods that work at the baseline. The methods raise ApiError or BusError."""

    def __init__(self) -> None:
        self._working: set[str] = set()
        self._checked_revisions: object = None

    def clear(self) -> None:
        self._working.clear()

    async def add_working(self, api: ApiClient) -> None:
        """Add those that work now. A Pod that has only just become ready gets the time to show that it stays up."""
        diagnostician, deadline = Diagnostician(api), time.monotonic() + MIN_UPTIME_S + TIMESTAMP_RESOLUTION_S
        while True:
            objects = await _list_lasting_workloads(api)
            broken = await diagnostician.not_working(objects)
            unready = await Diagnostician(api, min_uptime_s=0).not_working(broken)
            if len(unready) == len(broken) or time.monotonic() > deadline:
                break
            await asyncio.sleep(POLL_INTERVAL_S)
        self._working |= set(map(subject_of, objects)) - set(map(subject_of, broken))

    async def wait(self, api: ApiClient, revisions: object) -> None:
        """Wait until they work again, or raise ResetTimeoutError.

        `revisions` identifies the state of all workloads and Pods. If it has not changed, no request is needed.
        """
        if not self._working or revisions == self._checked_revisions:
            return
        diagnostician, deadline = Diagnostician(api), time.monotonic() + RECOVERY_TIMEOUT_S
        while True:
            objects = [each for each in await _list_lasting_workloads(api) if subject_of(each) in self._working]
            if not (broken := await diagnostician.not_working(objects)):
                self._checked_revisions = revisions
                return
            if time.monotonic() > deadline and (problems := await diagnostician.explain_problems(broken)):
                raise ResetTimeoutError(
                    f"a restored workload did not work again within {RECOVERY_TIMEOUT_S:.0f} s: {problems[0]}"
                )
            await asyncio.sleep(POLL_INTERVAL_S)


async def _list_lasting_workloads(api: ApiClient) -> list[Object]:
    """Leave out Kubus' own workloads, and what ends or has ended, which no reset can bring back."""

    def is_lasting(found: Object) -> bool:
        if found["kind"] == "Pod" and (is_actor_pod(found) or is_terminal(found)):
            return False
        return found["kind"] != "Job" and not (is_terminating(found) or addon_of(found))

    return list(filter(is_lasting, without_dependents(await list_workloads(api))))
