"""The TTL-after-finished controller, which deletes a finished Job and its Pods after `ttlSecondsAfterFinished`."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Delete, Failure, RequeueAfter
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.job.completion import TERMINAL_CONDITIONS
from kubus.actors.controller_manager.workloads.job.reconcile import JOBS
from kubus.api.meta import get_condition, is_terminating
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job


def reconcile(job: Job, now: float) -> list[Action]:
    """Return an action that deletes a finished Job if its TTL has expired, or else requeues the Job until then."""
    ttl_s = job["spec"].get("ttlSecondsAfterFinished")
    conditions = (job.get("status") or {}).get("conditions")
    terminal = (get_condition(conditions, kind) for kind in TERMINAL_CONDITIONS.values())
    ends = [end for end in terminal if end and end["status"] == "True"]
    if ttl_s is None or not ends or is_terminating(job):
        return []
    left_s = to_epoch_seconds(ends[0].get("lastTransitionTime"), now) + ttl_s - now
    if left_s > 0:
        return [RequeueAfter(left_s)]
    metadata = job["metadata"]
    version = metadata["resourceVersion"]  # the TTL may have been extended since the Job was cached
    return [Delete.of(JOBS, job, resource_version=version, propagation="Foreground")]


class TtlAfterFinishedController(Controller):
    name = "ttl-after-finished"

    def register_watches(self) -> None:
        self.jobs = self.watch(ResourceName["Job"](JOBS), self._keys_affected_by_job)

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        job = self.jobs.get(key)
        return [] if job is None else reconcile(job, self.clock.wall())

    def _keys_affected_by_job(self, key: str, old: Job | None, new: Job | None) -> Iterable[str]:
        return (key,) if new is not None and new["spec"].get("ttlSecondsAfterFinished") is not None else ()
