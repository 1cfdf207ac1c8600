"""The removal of containerd's leftovers, with real directories and a scripted containerd."""

import asyncio
from pathlib import Path

import pytest

from kubus.actors.kubelet.containerd.recovery import reconciler
from kubus.actors.kubelet.containerd.recovery.task_remains import TaskRemains
from kubus.actors.kubelet.runtime.runtime import NotInRuntimeError, PodSandbox, RuntimeRejectedError, RuntimeState
from kubus.containerd.paths import containerd_paths
from kubus.containerd.proto import containers_pb2
from tests.support import polling


class Containerd:
    def __init__(self, data_dir: Path, *bundles: str):
        paths = containerd_paths(data_dir, "w1")
        self.bundles_dir = paths.bundles_dir
        for name in bundles:
            (self.bundles_dir / name).mkdir(parents=True)
        (paths.runtime_state_dir("crun") / "k8s.io/.empty-directory").mkdir(parents=True)  # not a container
        self.listings = self.attempts = 0
        self.error: Exception | None = None  # of the task "stuck", which otherwise never responds
        self.reconciler = reconciler.LeftoverReconciler(self._call, self._list, TaskRemains(paths))

    def bundles(self) -> set[str]:
        return {path.name for path in self.bundles_dir.iterdir()}

    async def _list(self) -> RuntimeState:
        self.listings += 1
        return RuntimeState([PodSandbox("ready", "uid", "p", "default", 0, True, 0)], [])

    async def _call(self, method, request, timeout_s):
        if method == "Containers.Get" and request.id == "in-creation":
            return containers_pb2.GetContainerResponse()
        if method == "Containers.Get" and request.id == "corrupt":
            raise RuntimeRejectedError("corrupt record")
        if method == "Tasks.Kill" and request.container_id == "stuck":
            self.attempts += 1
            raise self.error or await asyncio.Future()
        raise NotInRuntimeError(method)


@pytest.mark.parametrize("error", [RuntimeRejectedError("bad shim"), OSError("bad disk"), None])
def test_a_stuck_bundle_neither_fails_nor_blocks_other_removals(tmp_path: Path, monkeypatch, error):
    monkeypatch.setattr(reconciler, "REMOVAL_WAIT_S", 0.01)
    monkeypatch.setattr(reconciler, "REPEAT_DELAY_RANGE_S", (60, 60))
    kept = {"stuck", "ready", "in-creation", "corrupt"}
    containerd = Containerd(tmp_path, "leftover", *kept)
    containerd.error = error

    async def scenario():
        for name in ("first", "second"):
            (containerd.bundles_dir / name).mkdir()
            await containerd.reconciler.after_removal(name)
            assert name not in containerd.bundles()
        await polling.until(lambda: containerd.bundles() == kept, "the other leftover is removed")
        assert containerd.attempts == (2 if error else 1)
        if error:
            with pytest.raises(RuntimeRejectedError, match=str(error)):
                await containerd.reconciler.after_removal("stuck")
        await containerd.reconciler.close()

    asyncio.run(asyncio.wait_for(scenario(), 20))


def test_passes_repeat_until_the_node_is_clean_and_then_cost_nothing(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(reconciler, "REPEAT_DELAY_RANGE_S", (0.001, 0.001))
    containerd = Containerd(tmp_path, "stuck", "ready")
    containerd.error = RuntimeRejectedError("bad shim")

    async def scenario():
        await containerd.reconciler.after_stop("stuck")
        await polling.until(lambda: containerd.attempts > 2)
        containerd.error = NotInRuntimeError("no task")
        await polling.until(lambda: len(asyncio.all_tasks()) == 1, "the background work ends")
        assert containerd.bundles() == {"ready"}
        listings = containerd.listings
        await containerd.reconciler.after_removal("without-leftovers")
        assert containerd.listings == listings

    asyncio.run(scenario())
