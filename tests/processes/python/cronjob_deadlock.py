"""Plants a deadlock in a copy of examples/cronjob, and has the verdicts of its chaos test without and with it."""

import shutil
from pathlib import Path

from tests.support.pages import ROOT

EXAMPLE = ROOT / "examples" / "cronjob"
PASSED = r"passed: cronjobs made \d+ writes"
FAILED = r"failed: cronjobs@m\d is stuck: reconcile of \S+ default/hello .* at cronjob.py:\d+ in delete_jobs"
# The operator works until it first deletes an old Job.
DEADLOCK = """
import asyncio

class CronJobs(CronJobs):
    async def sync(self, key):
        self.lock = asyncio.Lock()
        async with self.lock:
            return await super().sync(key)

    async def delete_jobs(self, jobs):
        for job in jobs:
            async with self.lock:
                await super().delete_jobs([job])
"""


def with_deadlock(parent: Path) -> Path:
    directory = shutil.copytree(EXAMPLE, parent / "cronjob")
    source = directory / "cronjob.py"
    source.write_text(source.read_text().replace(", stuck_after_s=30", "") + DEADLOCK)  # it must fail without a limit
    return directory
