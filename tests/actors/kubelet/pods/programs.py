"""Control of the simulated containers of a `World`: their exits, probes and hooks."""

import asyncio

from kubus.actors.kubelet.pods.kuberuntime.compute import ProbeHealth
from kubus.actors.kubelet.runtime.runtime import ExecResult
from kubus.actors.kubelet.runtime.simulated.driver import SimulatedProber
from tests.actors.kubelet.node.world import World


class Programs:
    """Records hooks and stops. postStart hooks fail, and containers exit with 0 when they are stopped."""

    def __init__(self, world: World, monkeypatch, stop_s: float = 0) -> None:
        self.world, self.calls, self._healths, self._stop_s = world, [], {}, stop_s
        monkeypatch.setattr(world.driver, "exec_sync", self._exec)
        monkeypatch.setattr(world.driver, "stop_container", self._stop)
        monkeypatch.setattr(SimulatedProber, "health_by_container", lambda *_: self._healths)

    def exit(self, code: int, name: str = "web") -> None:
        self.world.driver._mark_exited(self._id(name), code)

    def fail_probe(self, kind: str = "Liveness", name: str = "web", grace_s: float | None = None) -> None:
        self._healths = {self._id(name): ProbeHealth(kind != "Startup", False, kind, grace_s)}
        self.world.node.pods.on_probe_result_changed(self.world.api.pod("p")["metadata"]["uid"])

    async def until_run(self, restart_count: int, name: str = "web") -> float:
        def is_running() -> bool:
            return any((one.name, one.attempt) == (name, restart_count) for one in running())

        running = self.world.driver.running_containers
        return await self.world.until(is_running)

    def _id(self, name: str) -> str:
        return next(one.id for one in self.world.driver.running_containers() if one.name == name)

    async def _exec(self, container_id, command, timeout_s):
        self.calls.append(command[0])
        return ExecResult(int(command[0] == "postStart"), b"", b"")

    async def _stop(self, container_id, grace_s, signal=""):
        self.calls.append(round(grace_s))
        await asyncio.sleep(self._stop_s)
        self.world.driver._mark_exited(container_id, 0)
