"""Keeps the logs of the application's containers that exit during a recording. A kubelet has only the last two."""

import asyncio
from collections.abc import Iterator, Sequence

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.api.objects.pods import container_statuses, is_terminating
from kubus.bus import BusError
from kubus.chaos.checks.observations import ContainerCrash
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.diagnosis.model import ContainerLog
from kubus.diagnosis.reader import MAX_LOG_BYTES, read_log, read_redactor
from kubus.diagnosis.redaction import plain_text
from kubus.verdict import MAX_OUTPUT_LINES, last_lines

LOG_TIMEOUT_S = 2.0  # a fault may have struck the kubelet
MAX_LOGS = 50  # later crashes are recorded without one, because a crash loop repeats itself

ExitKey = tuple[str, str, str]  # the Pod's UID, the container's name, and its instance


class CrashCollector:
    def __init__(self, api: ApiClient, recorder: TimelineRecorder) -> None:
        self._api, self._recorder = api, recorder
        self._known: set[ExitKey] = set()

    def ignore(self, pods: Sequence[Object]) -> None:
        """Leave out the exits that these Pods already have."""
        self._known.update(key for pod in pods for key, _, _ in _exits_of(pod))

    async def collect(self, pods: Sequence[Object]) -> None:
        crashes = self._recorder.timeline.crashes
        for key, state, log in (each for pod in pods for each in _exits_of(pod)):
            if key not in self._known:
                self._known.add(key)
                at_s, reason = self._recorder.elapsed_s(), state.get("reason", "")
                text = await self._read_log(log) if len(crashes) < MAX_LOGS else ""
                crashes.append(ContainerCrash(log.pod, log.container, at_s, state["exitCode"], reason, text))

    async def _read_log(self, log: ContainerLog) -> str:
        """Omit the values of Secrets, because people attach reports to issues."""
        try:
            async with asyncio.timeout(LOG_TIMEOUT_S):
                text = await read_log(self._api, log, MAX_OUTPUT_LINES, MAX_LOG_BYTES)
                redactor = await read_redactor(self._api, [log.namespace])
        except (ApiError, BusError, TimeoutError) as error:
            return f"(cannot read the log: {str(error) or 'the kubelet does not respond'})"
        return redactor.log_substitute(log.namespace, log.pod) or last_lines(redactor.redact(plain_text(text)))


def _exits_of(pod: Object) -> Iterator[tuple[ExitKey, Object, ContainerLog]]:
    """Yield the exits that have an error or were followed by a restart. A deleted Pod is meant to exit."""
    metadata = pod["metadata"]
    for status in () if is_terminating(pod) else container_statuses(pod):
        for states, is_previous in ((status.get("lastState"), True), (status.get("state"), False)):
            if states and (state := states.get("terminated")) and (is_previous or state["exitCode"]):
                key = metadata["uid"], status["name"], state.get("containerID") or state.get("finishedAt") or ""
                yield (
                    key,
                    dict(state),
                    ContainerLog(metadata["namespace"], metadata["name"], status["name"], is_previous),
                )
