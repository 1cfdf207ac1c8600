"""The kubelet kills a Pod at the first change of its files that is of a new kind."""

import asyncio
import contextlib
import sys
from types import SimpleNamespace

import pytest

from kubus.actors.kubelet.faults import ambush
from kubus.actors.kubelet.faults.messages import KillAtFileChange, PodFacts

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Return a function that makes changes during the fault, and returns the evidence of the kill."""

    def run(effect, *changes):
        async def kill_all(target, containers):
            killed.set()

        async def scenario():
            async with ambush.lie_in_wait(target, effect) as observe:
                for change in changes:
                    assert await observe(None) == ("its files are watched", PodFacts())
                    change(pod)
                    for _ in range(10):  # the event is queued already, and only has to pass through the loop
                        await asyncio.sleep(0)
                await asyncio.wait_for(killed.wait(), 10)
                evidence, facts = await observe(None)
                assert evidence == f"killed as it {facts.killed_at}"
                return evidence

        killed, pod = asyncio.Event(), SimpleNamespace(is_terminating=False)
        target = SimpleNamespace(
            pod={"metadata": {"uid": "1"}},
            is_terminating=lambda: pod.is_terminating,
            runtime=SimpleNamespace(running_containers=lambda: [SimpleNamespace(container="db")]),
            node=SimpleNamespace(starter=SimpleNamespace(hold_back=lambda uid: contextlib.nullcontext())),
        )
        monkeypatch.setattr(ambush, "volumes_of", lambda target: {"data": tmp_path})
        monkeypatch.setattr(ambush.containers, "kill_all", kill_all)
        return asyncio.run(scenario())

    return run


def test_writes_and_spared_changes_are_ignored_also_in_new_directories(run, tmp_path):
    (tmp_path / "log").touch()
    effect = KillAtFileChange(("created 'data/wal'", "created 'data/wal/#.tmp'"))
    evidence = run(
        effect,
        lambda pod: (tmp_path / "log").write_text("a record"),
        lambda pod: (tmp_path / "wal").mkdir(),
        lambda pod: (tmp_path / "wal" / "17.tmp").touch(),
        lambda pod: (tmp_path / "wal" / "17.tmp").rename(tmp_path / "wal" / "00000000000000af-3\x1b.seg"),
    )
    assert evidence == r"killed as it renamed a file to 'data/wal/#-#\x1b.seg'"


def test_a_shutdown_is_met_only_after_the_deletion(run, tmp_path):
    (tmp_path / "tables").mkdir()
    evidence = run(
        KillAtFileChange(while_stopping=True),
        lambda pod: (tmp_path / "tables" / "a").touch(),
        lambda pod: setattr(pod, "is_terminating", True),
        lambda pod: (tmp_path / "tables" / "a").unlink(),
    )
    assert evidence == "killed as it deleted 'data/tables/a'"
