"""The CronJob control loop, which watches CronJobs and their Jobs."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kubus.actors.controller_manager.control_loop.actions import Action, Failure
from kubus.actors.controller_manager.control_loop.controller import Controller
from kubus.actors.controller_manager.control_loop.relations import (
    OwnerResolver,
    dependents,
    index_by_controller,
    index_by_namespace,
)
from kubus.actors.controller_manager.objects.timestamps import to_epoch_seconds
from kubus.actors.controller_manager.workloads.cronjob.reconcile import (
    CRON_JOBS,
    reconcile,
    scheduled_time_of_job,
    seconds_until_next_run,
)
from kubus.actors.controller_manager.workloads.job.completion import is_finished
from kubus.actors.controller_manager.workloads.job.reconcile import JOBS
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import CronJob, Job


class CronJobController(Controller):
    """The CronJob controller. It has many workers so that CronJobs due in the same minute start together."""

    name = "cronjob"
    workers = 500

    def register_watches(self) -> None:
        self.cron_jobs = self.watch(ResourceName["CronJob"](CRON_JOBS), self._keys_affected_by_cron_job)
        self.jobs = self.watch(ResourceName["Job"](JOBS), self._keys_affected_by_job)
        index_by_namespace(self.caches, self.cron_jobs)
        index_by_controller(self.caches, self.jobs)
        self._owner_resolver: OwnerResolver[CronJob, Job] = OwnerResolver(
            self.cron_jobs, "batch", "CronJob", lambda cron_job, job: False
        )
        self._seen: dict[str, float] = {}  # scheduled time of the newest observed Job, until it is in the status

    async def compute_actions(self, key: str, failure: Failure | None) -> list[Action]:
        cron_job = self.cron_jobs.get(key)
        if cron_job is None:
            self._seen.pop(key, None)
            return []
        seen = self._seen.get(key, 0.0)
        if seen <= to_epoch_seconds((cron_job.get("status") or {}).get("lastScheduleTime")):
            self._seen.pop(key, None)
        return await self.decide(key, reconcile, cron_job, dependents(self.jobs, cron_job), self.clock.wall(), seen)

    def _keys_affected_by_cron_job(self, key: str, old: CronJob | None, new: CronJob | None) -> Iterable[str]:
        """Return a changed CronJob's key. If its schedule changed, requeue it for the next scheduled time instead.

        An immediate reconcile would start a Job for a time that has already passed.
        """
        if old is not None and new is not None and old["metadata"]["uid"] == new["metadata"]["uid"]:
            is_changed = any(old["spec"].get(name) != new["spec"].get(name) for name in ("schedule", "timeZone"))
            if is_changed and (wait_s := seconds_until_next_run(new, self.clock.wall())) is not None:
                self.queue.add_after(key, wait_s)
                return ()
        return (key,)

    def _keys_affected_by_job(self, key: str, old: Job | None, new: Job | None) -> Iterable[str]:
        """Return the key of a Job's CronJob if the Job was created, has finished or was deleted."""
        if old is not None and new is not None and is_finished(old) == is_finished(new):
            return ()
        keys = self._owner_resolver.affected_owner_keys(old, new)
        if old is None and new is not None:
            for owner in sorted(keys):
                start = scheduled_time_of_job(owner.rpartition("/")[2], new, self.clock.wall())
                self._seen[owner] = max(start, self._seen.get(owner, 0.0))
        return keys
