"""A leftover bundle that cannot be removed concerns only its own container."""

import asyncio
from pathlib import Path

import pytest

from kubus.actors.kubelet.containerd.recovery import crash_cleanup
from kubus.actors.kubelet.runtime.runtime import NotInRuntimeError, RuntimeRejectedError
from kubus.containerd.paths import containerd_paths
from tests.support import polling


@pytest.mark.parametrize("error", [RuntimeRejectedError("corrupt record"), OSError("bad disk"), None])
def test_a_stuck_bundle_neither_fails_nor_blocks_other_removals(tmp_path: Path, monkeypatch, error):
    monkeypatch.setattr(crash_cleanup, "SWEEP_WAIT_S", 0.01)
    monkeypatch.setattr(crash_cleanup, "shim_socket", lambda *_: Path("shim.sock"))
    monkeypatch.chdir(tmp_path)
    paths, attempts = containerd_paths(tmp_path, "w1"), []
    for name in ("a-stuck", "leftover"):
        (paths.bundles_dir / name).mkdir(parents=True)

    async def call(method, request, timeout_s):
        if request.id != "a-stuck":
            raise NotInRuntimeError(request.id)
        attempts.append(method)
        raise error or await asyncio.Future()

    async def scenario():
        cleaner = crash_cleanup.OrphanedShimCleaner(call, paths)
        for name in ("first", "second"):
            (paths.bundles_dir / name).mkdir()
            await cleaner.clean_up_container(name)
            assert not (paths.bundles_dir / name).exists()
        await polling.until(lambda: not (paths.bundles_dir / "leftover").exists(), "the other leftover is removed")
        assert len(attempts) == (2 if error else 1)
        if error:
            with pytest.raises(type(error)):
                await cleaner.clean_up_container("a-stuck")
        await cleaner.close()

    asyncio.run(asyncio.wait_for(scenario(), 20))
