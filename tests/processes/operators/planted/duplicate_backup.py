"""Stale state, as a custom actor: the operator expects its cache to contain the Job that it has just created.

If the watch of Jobs is slower than the watch of Databases, it creates a second Job.
"""

from actor_loop import DATABASES, DatabaseActor
from manifests import CONTAINERS, child, name_of

import kubus

JOB = {"template": {"spec": {"containers": CONTAINERS, "restartPolicy": "Never"}}}


class Buggy(DatabaseActor):
    async def start(self):
        self.jobs = self.informer("jobs.batch", "default")
        await super().start()

    async def sync(self, database):
        await self.jobs.synced()
        if not any(name_of(job).startswith("backup") for job in self.jobs.list()):
            await self.create_job(database)
        if "status" not in database:
            status = {"status": {"backup": "Started"}}
            await self.api.patch(DATABASES, name_of(database), status, "default", subresource="status")

    async def create_job(self, database):
        await self.api.create("jobs.batch", child(database, "Job", "backup-", "batch/v1", spec=JOB))


class Fixed(Buggy):
    async def create_job(self, database):
        try:
            await self.api.create("jobs.batch", child(database, "Job", "backup", "batch/v1", spec=JOB))
        except kubus.ApiError as error:
            if error.reason != "AlreadyExists":
                raise
