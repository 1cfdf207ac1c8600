"""Selects the storage backend (the built-in datastore or an external etcd cluster) and checks its readiness."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubus.actors.apiserver.storage.client import BusStateClient, RequestActivity, StateClient
from kubus.api.config import ClusterConfig
from kubus.api.messages import QuorumReply
from kubus.bus import BusError
from kubus.runtime.actor import Actor, CannotServe
from kubus.runtime.background import spawn

# A probe needs no disk access and usually takes milliseconds. Together with the load balancer's interval, this allows
# failover within a second. During an election, the check briefly fails on all API servers.
UNRESPONSIVE_AFTER_S = 0.35
PROBE_INTERVAL_S = 0.15
MAX_RESULT_AGE_S = 0.5  # an older result says too little about the present
PROBE_TIMEOUT_S = 1.0  # probe timeout, after which a new probe may use a new connection
# A probe counts its wait in ticks. A stall of the API server is then one tick, and is not blamed on the datastore.
PROBE_TICK_S = 0.05
UNRESPONSIVE_MESSAGE = "the datastore is not responding"


class DatastoreHealthCheck:
    """The readiness check that tests whether the datastore leader responds to this API server.

    Watches and reads can keep working while the leader is unreachable, for example after a one-way partition. Load
    balancers use the result to skip such an API server. No probes are sent unless readiness is checked. Frequent
    checks get the last result without waiting, and a check after a pause waits for a new one.
    """

    def __init__(self, state: StateClient) -> None:
        self._state = state
        self._loop = asyncio.get_running_loop()
        self._probe_task: asyncio.Task[None] | None = None
        self._probed_at, self._recorded_at = -math.inf, self._loop.time()
        self._is_current = asyncio.Event()
        self._is_current.set()
        self.error = ""  # of the last probe

    async def refresh(self) -> None:
        """Start a probe if one is due. If `error` is outdated, wait for it, at most for UNRESPONSIVE_AFTER_S."""
        age_s = self._loop.time() - self._probed_at
        if age_s >= PROBE_INTERVAL_S and (self._probe_task is None or self._probe_task.done()):
            if self._loop.time() - self._recorded_at > MAX_RESULT_AGE_S:
                self._is_current.clear()
            self._probed_at = self._loop.time()
            self._probe_task = spawn(self._probe_leader(), "datastore probe")
        await self._is_current.wait()

    def _record(self, error: str) -> None:
        self.error, self._recorded_at = error, self._loop.time()
        self._is_current.set()

    async def _probe_leader(self) -> None:
        timer: asyncio.TimerHandle

        def tick(count: int) -> None:
            nonlocal timer
            if count * PROBE_TICK_S >= UNRESPONSIVE_AFTER_S:
                self._record(UNRESPONSIVE_MESSAGE)
            if count * PROBE_TICK_S >= PROBE_TIMEOUT_S:
                timeout.reschedule(self._loop.time())
            else:
                timer = self._loop.call_later(PROBE_TICK_S, tick, count + 1)

        timer = self._loop.call_later(PROBE_TICK_S, tick, 1)
        try:
            async with asyncio.timeout(None) as timeout:
                await self._state.ping_leader()
        except TimeoutError:
            self._record(UNRESPONSIVE_MESSAGE)
        except BusError as error:
            self._record(f"{UNRESPONSIVE_MESSAGE}: {error.message}")
        else:
            self._record("")
        finally:
            timer.cancel()


@dataclass(frozen=True, slots=True)
class Backend:
    state: StateClient
    background_task: Coroutine[Any, Any, None] | None = None  # must run while the backend is in use
    close: Callable[[], Awaitable[None]] | None = None

    @property
    def activity(self) -> RequestActivity:
        """The client of an external etcd reports none, so only the checks themselves show its contact."""
        return self.state.activity if isinstance(self.state, BusStateClient) else RequestActivity()

    async def check_quorum(self) -> QuorumReply:
        return QuorumReply(await self.state.describe_lost_quorum() if isinstance(self.state, BusStateClient) else "")


def open_backend(actor: Actor, config: ClusterConfig) -> Backend:
    """Return the configured storage backend. Raises CannotServe if its settings are invalid."""
    return _open_etcd_backend(actor, config) if config.state.backend == "etcd" else _open_state_actor_backend(actor)


def _open_state_actor_backend(actor: Actor) -> Backend:
    directory = actor.setup.directory
    own = f"state@{actor.setup.node}"  # tried first, and serves the watch

    def members() -> dict[str, str]:
        return {name: directory.work(name) for name in sorted(directory.of_role("state"), key=lambda name: name != own)}

    state = BusStateClient(actor.client, members())
    directory.listeners.append(lambda: state.set_members(members()))
    return Backend(state)


def _open_etcd_backend(actor: Actor, config: ClusterConfig) -> Backend:
    # Imported lazily, because gRPC must not be loaded before the fork and most clusters do not need it.
    from kubus.actors.apiserver.storage.etcd.client import EtcdStateClient
    from kubus.actors.apiserver.storage.etcd.compaction import Compactor
    from kubus.actors.apiserver.storage.etcd.peers import InvalidEndpointError, MemberConnections

    try:
        peers = MemberConnections(config.state.endpoints, config.state.tls, Path(actor.setup.data_dir))
    except InvalidEndpointError as error:
        raise CannotServe(str(error)) from error
    state = EtcdStateClient(peers)
    return Backend(state, Compactor(state, config.state.compact_every_s, actor.log).run(), state.close)
