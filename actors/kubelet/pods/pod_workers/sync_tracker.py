"""The progress of the Pod workers of all nodes in a kubelet process, which is reported as one work queue."""

from collections.abc import Hashable

from kubus.runtime import environment
from kubus.runtime.progress import Backlog, WorkTracker

SYNC_STUCK_AFTER_S = 300.0  # a sync includes image pulls, mounts and hooks; the Pod's grace period is added


class SyncTracker(WorkTracker):
    def __init__(self) -> None:
        super().__init__("pod sync", self._waiting_syncs, SYNC_STUCK_AFTER_S)
        self.scheduled_s: dict[Hashable, float] = {}  # of the workers that wait for their turn, the oldest first

    def _waiting_syncs(self) -> Backlog:
        now_s = environment.monotonic()
        return Backlog(len(self.scheduled_s), now_s - next(iter(self.scheduled_s.values()), now_s))


def of_process() -> SyncTracker:
    return environment.current().local(SyncTracker)
