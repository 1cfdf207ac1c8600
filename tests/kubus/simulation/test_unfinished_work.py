"""Which unfinished reconciles fail a simulated run, if their actor never becomes idle."""

import re

import pytest
from msgspec.structs import replace

from kubus.simulation.campaign.seeded_run import run_seed
from tests.kubus.simulation.tenant_runs import tenant_options

OPERATORS = """
import asyncio, contextlib, itertools, kubus

class Slow(kubus.Actor):
    limit_s = None

    async def start(self):
        tenants = self.informer("tenants.example.com")
        self.spawn(self.reconcile(tenants, self.work, stuck_after_s=self.limit_s), "reconcile")
        self.spawn(self.write(), "write")

    async def write(self):
        for count in itertools.count():
            await asyncio.sleep(0.4)
            with contextlib.suppress(kubus.ApiError):  # until the run has granted the permission
                await self.api.create("configmaps", {"metadata": {"name": f"note-{count}"}}, "default")

    async def work(self, key):
        await asyncio.sleep(3600)

class Limited(Slow):
    limit_s = 30

class Deadlocked(Slow):
    async def work(self, key):
        lock = asyncio.Lock()
        async with lock, lock:
            pass
"""


@pytest.mark.parametrize(("operator", "fails"), [("Slow", False), ("Limited", True), ("Deadlocked", True)])
@pytest.mark.parametrize(("duration_s", "timeout_s"), [(45.0, 2.0), (5.0, 30.0)])
def test_only_a_deadlock_or_a_stated_limit_fails_a_run(tmp_path, operator, fails, duration_s, timeout_s):
    (tmp_path / "unfinished.py").write_text(OPERATORS)
    options = tenant_options(operator, duration_s=duration_s, checks=[], kept_faults=[], check_timeout_s=timeout_s)
    nodes = options.config.nodes
    worker = replace(nodes["w1"], actors={"operator": f"unfinished:{operator}"})
    config = replace(options.config, nodes=nodes | {"w1": worker}, python_path=[str(tmp_path)])
    verdict = run_seed(replace(options, config=config), 0).verdict
    assert re.match(
        "failed: .* has not finished after" if fails else "inconclusive: .* may be stuck: ", str(verdict), re.DOTALL
    )
