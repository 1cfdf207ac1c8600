"""A simulated cluster on which `kubus chaos` runs unchanged, with a simulated bus, virtual time and a seed.

An actor is only a name with a PID, and the API implements only the requests of a chaos run. Injected bugs make actors
hang until a graceful restart, or make the cluster lose objects.
"""

import asyncio
import itertools
import json
import random
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.messages import ApiReply, ApiRequest
from kubus.actors.state.messages import DiskFullRequest
from kubus.bus import Client, Empty, RemoteError, Server, ipc_endpoint
from kubus.bus.address import node_of, role_of
from kubus.chaos.observations import ACTOR_EVENT
from kubus.chaos.processes import ActorProcesses
from kubus.chaos.run import ChaosOptions, ChaosRunner
from kubus.chaos.site import LocalClusterLayout
from kubus.chaos.timeline import Timeline, TimelineRecorder
from kubus.runtime.messages import (
    ClockRequest,
    FailpointRequest,
    Failpoints,
    FailpointsRequest,
    Inspection,
    InspectRequest,
)
from kubus.runtime.supervisor.messages import (
    NOT_RUNNING,
    SUPERVISOR_NAME,
    ChildStatus,
    KillReply,
    KillRequest,
    RestartRequest,
    Status,
    StatusRequest,
    SupervisorStatus,
)
from kubus.simulation.world.network import SimulatedNetwork
from tests.sim import virtual_time

STATE, API, SCHEDULER, CONTROLLERS, KUBELET = ACTORS = (
    "state@m1", "apiserver@m1", "scheduler@m1", "controller-manager@m1", "kubelet@w1",
)  # fmt: skip
POINTS = {
    STATE: ("state.before_persist", "state.persisted"),
    CONTROLLERS: ("controller-manager.write",),
    KUBELET: ("kubelet.sandbox-made", "kubelet.status-written", "kubelet.pod-ended"),
}
ROLLOUT = [(CONTROLLERS, POINTS[CONTROLLERS][0]), (SCHEDULER, ""), *((KUBELET, name) for name in POINTS[KUBELET])]
STEP_S = 0.1  # of a rollout
START_S = (0.1, 0.8)

Bug = Callable[["World", str, str], None]  # is told what (killed, crashed, stopped, goes on) happened to whom


class World:
    """The simulated cluster, including the operating system's view of its processes."""

    def __init__(self, seed: int, run_dir: Path, bug: Bug = lambda world, what, who: None) -> None:
        self.dice = random.Random(seed)
        self.network = SimulatedNetwork(seed)
        self.run_dir = run_dir
        self.bug = bug
        self.pids: dict[str, int] = {}
        self.stopped: set[str] = set()
        self.stuck: set[str] = set()
        self.told: list[tuple[str, str]] = []  # what has happened to whom, for bugs that remember
        self.objects: dict[str, dict[str, Any]] = {}
        self._numbers = itertools.count(100)
        self._armed: dict[tuple[str, str], int] = {}
        self._servers: dict[str, list[Server]] = {}
        self._heard: list[TimelineRecorder] = []
        self._serve(
            SUPERVISOR_NAME,
            "control",
            {StatusRequest: self._status, KillRequest: self._kill, RestartRequest: self._restart},
        )
        for name in ACTORS:
            self._start(name)

    # What runs

    def works(self, name: str) -> bool:
        return bool(self.pids[name]) and name not in self.stopped | self.stuck

    def _start(self, name: str) -> None:
        self.pids[name] = next(self._numbers)
        methods = {FailpointsRequest: self._points_of(name), FailpointRequest: self._arming(name)}
        methods[InspectRequest] = lambda request, context: Inspection({"alarms": ["NOSPACE"] * self.is_disk_full})
        self._serve(name, "control", methods | {ClockRequest: lambda request, context: Empty()})
        if name == API:
            self._serve(name, "work", {ApiRequest: self._answer})
        if name == STATE:
            self.is_disk_full = False
            self._serve(name, "work", {DiskFullRequest: self._fill_disk})
        self._publish(f"{name} serving")

    def end(self, name: str, what: str) -> None:
        self.pids[name] = 0
        self._go_on(name)
        self._armed = {key: skip for key, skip in self._armed.items() if key[0] != name}
        for server in self._servers.pop(name):
            server.close()
        self._publish(f"{name} exited")
        asyncio.get_running_loop().call_later(self.dice.uniform(*START_S), self._start, name)
        self._tell(what, name)

    def _tell(self, what: str, name: str) -> None:
        self.told.append((what, name))
        self.bug(self, what, name)

    def _go_on(self, name: str) -> None:
        self.stopped.discard(name)
        self.network.heal()
        for other in self.stopped:
            self.network.stall(other)

    def _passes(self, name: str, point: str) -> bool:
        """Pass a failpoint of an actor, and return False if the actor crashes there."""
        skip = self._armed.get((name, point))
        if skip:
            self._armed[name, point] = skip - 1
        if skip == 0:
            self.end(name, "crashed")
        return skip != 0

    # What the operating system knows

    def start_time(self, pid: int) -> int:
        return pid if pid in self.pids.values() else 0

    def is_stopped(self, pid: int) -> bool:
        return any(self.pids[name] == pid for name in self.stopped)

    def kill(self, pid: int, started: int, number: int) -> bool:
        for name, known in self.pids.items():
            if known == pid and known:
                self._signal(name, number)
                return True
        return False

    def _signal(self, name: str, number: int) -> None:
        if number == signal.SIGKILL:
            self.end(name, "killed")
        elif number == signal.SIGSTOP:
            self.stopped.add(name)
            self.network.stall(name)
            self._tell("stopped", name)
        elif name in self.stopped:
            self._go_on(name)
            self._tell("goes on", name)

    # The supervisor, and control sockets

    def _serve(self, name: str, socket: str, methods: dict[Any, Any]) -> None:
        server = Server(name, ipc_endpoint(self.run_dir, name, socket), transport=self.network.transport(name))
        for request, handler in methods.items():
            server.register(request, handler)
        server.start()
        self._servers.setdefault(name, []).append(server)

    def _status(self, request: StatusRequest, context: Any) -> Status:
        actors = [
            ChildStatus(name, role_of(name), node_of(name), pid, "serving" if pid else "backoff", None, 1, 0, 1)
            for name, pid in self.pids.items()
        ]
        return Status(SupervisorStatus(1, 1, 1, 1, 1, "", ""), actors)

    def _kill(self, request: KillRequest, context: Any) -> KillReply:
        pid = self.pids[request.name]
        if not pid:
            raise RemoteError("no process", kind=NOT_RUNNING)
        self._signal(request.name, request.signal)
        return KillReply(pid)

    def _restart(self, request: RestartRequest, context: Any) -> Empty:
        self.stuck.discard(request.name)
        self.told = [(what, name) for what, name in self.told if name != request.name]
        if self.pids[request.name]:
            self.end(request.name, "restarted")
        return Empty()

    def _fill_disk(self, request: DiskFullRequest, context: Any) -> Empty:
        self.is_disk_full = request.for_s > 0
        return Empty()

    def _points_of(self, name: str) -> Any:
        return lambda request, context: Failpoints(list(POINTS.get(name, ())))

    def _arming(self, name: str) -> Any:
        def arm(request: FailpointRequest, context: Any) -> Empty:
            self._armed.pop((name, request.name), None)
            if request.action == "crash":
                self._armed[name, request.name] = request.skip
            return Empty()

        return arm

    # The Kubernetes API

    async def _answer(self, request: ApiRequest, context: Any) -> ApiReply:
        while not self.works(STATE):
            await asyncio.sleep(STEP_S)
        body = json.loads(request.body or b"{}")
        if request.verb == "GET":
            return self._read(request.path)
        if self.is_disk_full:
            return reply(500, reason="InternalError")
        if not self._passes(STATE, "state.before_persist"):
            return reply(503, reason="ServiceUnavailable")
        answer = self._write(request.verb, request.path, body)
        return answer if self._passes(STATE, "state.persisted") else reply(503, reason="ServiceUnavailable")

    def _read(self, path: str) -> ApiReply:
        if path.endswith("/configmaps"):
            return reply(200, items=[found for key, found in self.objects.items() if key.startswith(path)])
        found = self.objects.get(path)
        return reply(200, **found) if found is not None else reply(404, reason="NotFound")

    def _write(self, verb: str, path: str, body: dict[str, Any]) -> ApiReply:
        if verb == "DELETE":
            if path not in self.objects:
                return reply(404, reason="NotFound")
            if self.works(CONTROLLERS):
                self.objects = {key: found for key, found in self.objects.items() if not key.startswith(path)}
            return reply(200)
        if verb == "POST":
            path += f"/{body['metadata']['name']}"
        found = self.objects.setdefault(path, body | {"status": {}})
        found["metadata"]["generation"] = found["metadata"].get("generation", 0) + 1
        return reply(201, **found)

    async def roll_out(self) -> None:
        """Advance the Deployments by one step, if the necessary actors are working."""
        done = generation = 0
        while True:
            await asyncio.sleep(STEP_S)
            for found in [found for key, found in self.objects.items() if "/deployments/" in key]:
                if found["metadata"]["generation"] != generation:
                    done, generation = 0, found["metadata"]["generation"]
                if done < len(ROLLOUT) and self.works(STATE) and self.works(ROLLOUT[done][0]):
                    done += self._passes(*ROLLOUT[done])
                if done == len(ROLLOUT):
                    count = dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas"), found["spec"]["replicas"])
                    found["status"] = count | {"observedGeneration": generation}

    # Who listens

    async def listen(self, site: LocalClusterLayout, recorder: TimelineRecorder) -> None:
        self._heard.append(recorder)
        try:
            await asyncio.Event().wait()
        finally:
            self._heard.remove(recorder)

    def _publish(self, text: str) -> None:
        for recorder in self._heard:
            recorder.record_event(ACTOR_EVENT, text)

    def close(self) -> None:
        for servers in self._servers.values():
            for server in servers:
                server.close()


def reply(code: int, **body: Any) -> ApiReply:
    status = {"kind": "Status", "code": code, "message": body.get("reason", "")} if code >= 400 else {}
    return ApiReply(code, "application/json", json.dumps(status | body).encode())


def disturb(seed: int, run_dir: Path, wanted: ChaosOptions, bug: Bug | None = None) -> Timeline:
    """Run `kubus chaos` in the simulated cluster of a seed."""

    async def scenario() -> Timeline:
        world = World(seed, run_dir, *([bug] if bug else []))
        client = Client("cli@sim", world.network.transport("user"))
        site = LocalClusterLayout(run_dir, [ipc_endpoint(run_dir, API, "work")])
        clock = virtual_time.VirtualClock(asyncio.get_running_loop())
        chaos = ChaosRunner(client, site, clock, ActorProcesses(client, run_dir, world), world.listen)
        working = asyncio.create_task(world.roll_out())
        try:
            return await chaos.plan_and_run(wanted, lambda event: None)
        finally:
            working.cancel()
            client.close()
            world.close()

    return virtual_time.run(scenario())
