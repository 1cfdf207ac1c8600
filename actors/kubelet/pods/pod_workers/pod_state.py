"""The lifecycle state of one Pod, shared by the components of its worker.

    SYNC          containers are started, restarted and resized to match the spec
    TERMINATING   containers are stopped, and starts in progress are cancelled
    TERMINATED    no process is left; the final status is written and volumes are removed

A Pod terminates when it is deleted, when all its containers have finished, or when the kubelet decides so (eviction,
deadline, rejection, shutdown). Transitions are irreversible.
"""

import asyncio
from collections.abc import Awaitable
from enum import Enum
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.status.container_status import TerminationReason
from kubus.api.meta import is_terminating
from kubus.api.objects.pods import is_terminal

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod


class PodWorkerState(Enum):
    SYNC = "SyncPod"
    TERMINATING = "TerminatingPod"
    TERMINATED = "TerminatedPod"


_NEXT_STATE = {PodWorkerState.SYNC: PodWorkerState.TERMINATING, PodWorkerState.TERMINATING: PodWorkerState.TERMINATED}


class PodState:
    __slots__ = ("_interruption", "_state", "ending", "is_gone", "pod", "stray_message", "uid", "was_interrupted")

    def __init__(self, pod: Pod):
        self.pod = pod  # the latest API object
        self.uid = pods.uid(pod)
        self.is_gone = False  # the Pod no longer exists in the API
        self.ending: TerminationReason | None = None  # set if the kubelet itself terminates the Pod
        self.was_interrupted = False  # an operation was cancelled, so the PLEG cache may be incomplete
        self.stray_message = ""  # names the stray processes that the Pod waits for
        self._state = PodWorkerState.SYNC
        self._interruption: asyncio.Timeout | None = None  # cancels the current `run_unless_terminating`

    @property
    def state(self) -> PodWorkerState:
        if self._state is PodWorkerState.SYNC and self._should_terminate():
            self.terminate()
        return self._state

    @property
    def is_terminating(self) -> bool:
        return self.state is not PodWorkerState.SYNC

    @property
    def is_terminated(self) -> bool:
        """Whether all processes of the Pod have exited."""
        return self._state is PodWorkerState.TERMINATED

    def terminate(self) -> None:
        """Mark a running Pod as terminating. Do nothing if it is already terminating or terminated."""
        if self._state is PodWorkerState.SYNC:
            self._transition(PodWorkerState.TERMINATING)
            if self._interruption is not None:
                self._interruption.reschedule(0)

    def mark_terminated(self) -> None:
        """Move to TERMINATED, after all processes have exited."""
        self._transition(PodWorkerState.TERMINATED)

    async def run_unless_terminating(self, work: Awaitable[Any]) -> bool:
        """Await `work` unless the Pod starts terminating. Return False if `work` is cancelled or returns False."""
        interruption = asyncio.timeout_at(None if self._state is PodWorkerState.SYNC else 0)
        try:
            async with interruption:
                self._interruption = interruption
                result = await work
        except TimeoutError:
            if not interruption.expired():
                raise
        finally:
            self._interruption = None
            self.was_interrupted = self.was_interrupted or interruption.expired()
        return not interruption.expired() and result is not False

    def _should_terminate(self) -> bool:
        if self.is_gone or self.ending is not None:
            return True
        return is_terminating(self.pod) or is_terminal(self.pod)

    def _transition(self, state: PodWorkerState) -> None:
        assert _NEXT_STATE.get(self._state) is state, (
            f"invalid pod worker state transition from {self._state} to {state}"
        )
        self._state = state
