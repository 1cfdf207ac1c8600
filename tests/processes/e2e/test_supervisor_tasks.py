"""An exception in any background task of the supervisor appears in `kubus status`, and the task resumes."""

import itertools
import sys

import pytest

from kubus.runtime.problems import MAX_PROBLEMS
from tests.support.cluster import SIMULATED_CONFIG, Cluster
from tests.support.polling import eventually

# Runs `kubus` so that each task fails while `planted/NAME` exists, and creates `started/NAME` when its work begins.
LAUNCHER = """
import asyncio, sys
from pathlib import Path
from kubus.cli.main import main
from kubus.cluster.up import supervise
from kubus.runtime.supervisor import maintenance, shell

marks = Path(sys.argv.pop(1))
maintenance.FIRST_RETRY_S = maintenance.MAX_RETRY_S = 0.2
maintenance.RECOVERED_AFTER_S = 1.0

async def fail_when_planted(name):
    while not (marks / "planted" / name).exists():
        await asyncio.sleep(0.05)
    raise OSError(f"planted in {name}")

async def fail_in_callback():
    try:
        await fail_when_planted("a callback")
    except OSError:
        asyncio.get_running_loop().call_soon(divmod, 1, 0)

def keep_running(name, work, log):
    async def planted_work():
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail_when_planted(name))
            if name == "certificates":
                tasks.create_task(fail_in_callback())
            await asyncio.sleep(0)
            (marks / "started" / name).touch()
            await work()

    return maintenance.keep_running(name, planted_work, log)

shell.keep_running = supervise.keep_running = keep_running
main()
"""

pytestmark = pytest.mark.processes


@pytest.fixture
def cluster(tmp_path):
    for name in ("planted", "started"):
        (tmp_path / name).mkdir()
    cluster = Cluster(real=False, config=f"{SIMULATED_CONFIG}snapshots: {{enabled: true}}\n")
    try:
        cluster.run(sys.executable, "-c", LAUNCHER, str(tmp_path), "up", "--config", str(cluster.config), "--detach")
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def test_each_task_shows_its_failure_and_resumes(cluster, tmp_path):
    def shows(*texts):
        done = cluster.kubus("status", status=None)
        return done.returncode != 0 and all(text in done.stdout + done.stderr for text in texts)

    tasks = sorted(path.name for path in (tmp_path / "started").iterdir())
    assert {"certificates", "files", "log rotation", "snapshots", "the fork server"} < set(tasks)
    for names in itertools.batched(tasks, MAX_PROBLEMS, strict=False):
        for name in names:
            (tmp_path / "planted" / name).touch()
        eventually(lambda names=names: shows(*(f"planted in {name}" for name in names)), "status shows each failure")
        for name in names:
            (tmp_path / "started" / name).unlink()
            (tmp_path / "planted" / name).unlink()
        eventually(lambda: cluster.kubus("status", status=None).returncode == 0, "the problems end")
        eventually(lambda: sorted(path.name for path in (tmp_path / "started").iterdir()) == tasks, "each resumes")
    assert all(f"planted in {name}" in cluster.log_of("supervisor") for name in tasks)

    (tmp_path / "planted" / "a callback").touch()
    eventually(lambda: shows("is not retried", "ZeroDivisionError"), "status shows the failure of a callback")
