"""Injects planned faults into an in-process cluster, and reverts them."""

import asyncio
import contextlib
import signal
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from random import Random
from typing import NamedTuple

from kubus.api.errors import none_if_not_found
from kubus.bus.address import node_of, role_of
from kubus.runtime import failpoint
from kubus.simulation.changes import Change
from kubus.simulation.cluster import PERIODIC_PREFIXES, InProcessCluster
from kubus.simulation.faults.api_messages import ApiMessageFaults
from kubus.simulation.faults.plan import LEADER, NODE_KINDS, UNCERTAIN_KINDS, Fault
from kubus.simulation.faults.strike import Strike
from kubus.simulation.machine import Machine
from kubus.simulation.workload.retries import retry
from kubus.simulation.world.event_loop import THREAD_DELAY_S

SILENCE_NOTICED_S = 3.0  # about the timeout of heartbeats; another value would change the faults of existing seeds
MAX_WRITE_WAIT_S = 3.0
MAX_REACTION_S = 0.03  # in which the components act on a write, mostly at its beginning
TORN_WRITE_WAIT_S = 0.5  # after which a machine that has not written loses power anyway
KUBELET_FAILPOINTS = ("kubelet.sandbox-made", "kubelet.container-made", "kubelet.status-written", "kubelet.pod-ended")


class _Injection(NamedTuple):
    actor: str
    duration_s: float
    random: Random  # of this fault alone, so that it draws the same values when others are left out
    describe: Callable[[str], None]
    strike: Strike


class FaultInjector:
    """`injected` describes the faults that have begun. `on_fault` is called before each."""

    def __init__(self, cluster: InProcessCluster, on_fault: Callable[[Fault], None]) -> None:
        self.injected: list[str] = []
        self.strikes: dict[int, Strike] = {}  # by number
        self._cluster, self._on_fault = cluster, on_fault
        self.log = cluster.client_process.create_logger("faults")
        self._messages = ApiMessageFaults(Random(f"{cluster.world.seed} messages"))
        self._written = asyncio.Event()
        self._outages: list[Machine] = []  # once for each fault that keeps the machine off
        cluster.network.interceptors = dict.fromkeys(cluster.directory.work_of_role("apiserver"), self._messages)
        cluster.observe(self._on_change)

    async def inject(self, fault: Fault) -> None:
        """Wait for the fault's time, and return when it has been reverted."""
        random = self.random_of(fault)
        await asyncio.sleep(fault.at_s)
        if fault.is_spare and any(strike.struck for strike in self.strikes.values()):
            return
        if fault.follows_write:
            self._written.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(MAX_WRITE_WAIT_S):
                    await self._written.wait()
            await asyncio.sleep(MAX_REACTION_S * random.random() ** 3)
        actor = fault.target
        if node_of(actor) == LEADER:
            role = role_of(actor)
            actor = random.choice(self._cluster.leaders(role) or self._cluster.directory.of_role(role))
        await self.apply(fault, actor, random)

    def random_of(self, fault: Fault) -> Random:
        return Random(f"{self._cluster.world.seed} fault {fault.number}")

    async def apply(self, fault: Fault, actor: str, random: Random, occasion: str = "") -> None:
        """Inject a fault now, and return when it has been reverted. `occasion` ends its description."""
        inject_kind = getattr(self, f"_inject_{fault.kind.replace('-', '_')}")
        with self.striking(fault, self._victims_of(fault.kind, actor)) as strike:
            describe = partial(self.describe, fault, occasion=occasion)
            await inject_kind(_Injection(actor, fault.duration_s, random, describe, strike))

    @contextlib.contextmanager
    def striking(self, fault: Fault, victims: Sequence[str] = ()) -> Iterator[Strike]:
        """Record that a fault is in effect."""
        self._on_fault(fault)
        strike = self.strikes[fault.number] = Strike(self._cluster.now_s, fault.duration_s, victims)
        yield strike
        strike.end(self._cluster.now_s)

    def describe(self, fault: Fault, detail: str, occasion: str = "") -> None:
        text = f"{fault.kind} {detail}" + (f" for {fault.duration_s:g} s" if fault.duration_s else "")
        self.strikes[fault.number].text = text
        self.injected.append(f"fault {fault.number} at {self._cluster.now_s:.3f} s: {text}{occasion}")
        self.log.warning(f"fault {fault.number}: {text}{occasion}")

    def _victims_of(self, kind: str, actor: str) -> list[str]:
        """Return the running actors that a fault is certain to strike."""
        if kind in UNCERTAIN_KINDS:
            return []
        if kind == "blackout":
            return list(self._cluster.directory.of_role("state"))
        return [
            name for name in self._cluster.machines[node_of(actor)].processes if kind in NODE_KINDS or name == actor
        ]

    def _on_change(self, change: Change) -> None:
        # The workload's counter is a ConfigMap that changes all the time.
        if not change.key.startswith((*PERIODIC_PREFIXES, "/registry/configmaps/default/sim-counter")):
            self._written.set()

    # -- processes

    async def _inject_kill(self, fault: _Injection) -> None:
        fault.describe(fault.actor)
        if fault.duration_s:  # its restart is delayed
            self._cluster.stop_actor(fault.actor)
            await asyncio.sleep(fault.duration_s)
            self._cluster.start_actor(fault.actor)
        else:
            self._cluster.kill(fault.actor)

    _inject_keep_down = _inject_kill

    async def _inject_terminate(self, fault: _Injection) -> None:
        fault.describe(fault.actor)
        self._cluster.kill(fault.actor, signal.SIGTERM)

    async def _inject_pause(self, fault: _Injection) -> None:
        fault.describe(fault.actor)
        self._cluster.pause(fault.actor)
        await asyncio.sleep(fault.duration_s)
        self._cluster.resume(fault.actor)

    async def _inject_failpoint(self, fault: _Injection) -> None:
        machine = self._cluster.machines[node_of(fault.actor)]
        if (actor := machine.actors.get(fault.actor)) is not None:
            name = fault.random.choice(
                KUBELET_FAILPOINTS if actor.setup.role == "kubelet" else sorted(actor.failpoints())
            )
            fault.describe(f"{name} of {fault.actor}")
            process = machine.processes[fault.actor]
            fault.strike.victims, fault.strike.has_effect = [fault.actor], lambda: process.exit_status is not None
            process.call_soon(failpoint.arm, name, "crash", fault.random.randrange(4))
            await asyncio.sleep(fault.duration_s)
            process.call_soon(failpoint.arm, name, "off")

    # -- the network

    async def _inject_partition(self, fault: _Injection) -> None:
        await self._cut(node_of(fault.actor), self._draw_peers(fault), fault.duration_s)

    async def _inject_silence(self, fault: _Injection) -> None:
        node, peers = node_of(fault.actor), self._draw_peers(fault)
        unnoticed_s = min(fault.duration_s, SILENCE_NOTICED_S)
        end_s = self._cluster.now_s + unnoticed_s
        await self._delay(node, peers, unnoticed_s, lambda: end_s - self._cluster.now_s)
        if fault.duration_s > unnoticed_s:
            await self._cut(node, peers, fault.duration_s - unnoticed_s)

    async def _inject_slow_link(self, fault: _Injection) -> None:
        draw_delay_s = partial(fault.random.uniform, 0, fault.random.choice((0.05, 0.3, 1.0)))
        await self._delay(node_of(fault.actor), self._draw_peers(fault), fault.duration_s, draw_delay_s)

    async def _inject_bad_responses(self, fault: _Injection) -> None:
        await self._disturb_messages(fault, "bad-responses")

    async def _inject_stale_watches(self, fault: _Injection) -> None:
        await self._disturb_messages(fault, "stale-watches")

    async def _disturb_messages(self, fault: _Injection, kind: str) -> None:
        rate = fault.random.choice((0.03, 0.1, 0.3))
        fault.describe(f"in {100 * rate:.0f} % of the messages")
        await self._messages.disturb(kind, rate, fault.strike, self._cluster.directory.names)

    def _draw_peers(self, fault: _Injection) -> list[str]:
        """Return all other nodes, or only some, so that the nodes disagree about which ones are reachable."""
        node = node_of(fault.actor)
        others = [name for name in self._cluster.machines if name != node]
        peers = [name for name in others if fault.random.random() < 0.5]
        peers = peers if peers and fault.random.random() < 0.4 else others
        fault.describe(f"between {node} and {'all other nodes' if peers == others else ', '.join(peers)}")
        return peers

    async def _cut(self, node: str, peers: list[str], duration_s: float) -> None:
        for peer in peers:
            self._cluster.network.partition(node, peer)
        await asyncio.sleep(duration_s)
        for peer in peers:
            self._cluster.network.rejoin(node, peer)

    async def _delay(self, node: str, peers: list[str], duration_s: float, draw_delay_s: Callable[[], float]) -> None:
        def delay_s(client: str, server: str) -> float:
            return draw_delay_s() if node in (client, server) and (client in peers or server in peers) else 0.0

        with _included(self._cluster.network.extra_delays, delay_s):
            await asyncio.sleep(duration_s)

    # -- machines

    async def _inject_skew(self, fault: _Injection) -> None:
        node, skew_s = node_of(fault.actor), fault.random.choice((-60, -20, -3, 3, 20, 60))
        fault.describe(f"of {skew_s} s on {node}")
        self._cluster.skew_clock(node, skew_s)
        await asyncio.sleep(fault.duration_s)
        self._cluster.skew_clock(node, 0)

    async def _inject_power_loss(self, fault: _Injection) -> None:
        fault.describe(f"of {node_of(fault.actor)}")
        await self._lose_power(node_of(fault.actor), fault)

    async def _inject_blackout(self, fault: _Injection) -> None:
        fault.describe("of all datastore members")
        members = self._cluster.directory.of_role("state")
        await asyncio.gather(*(self._lose_power(node_of(member), fault) for member in members))

    async def _lose_power(self, node: str, fault: _Injection) -> None:
        if "state" in self._cluster.config.nodes[node].roles:
            self._cluster.disk(f"state@{node}").crash_after = fault.random.randrange(4)
            await asyncio.sleep(TORN_WRITE_WAIT_S)
        with self._powered_off(node):
            await asyncio.sleep(fault.duration_s)

    async def _inject_node_loss(self, fault: _Injection) -> None:
        """Delete a dead worker's Node, as an administrator would. The worker then returns and registers again."""
        node, api = node_of(fault.actor), self._cluster.api
        fault.describe(f"of {node}")
        with self._powered_off(node):
            await asyncio.sleep(fault.duration_s / 2)
            if self._cluster.config.nodes[node].roles == ["kubelet"]:  # otherwise the API may be down with it
                await retry(f"delete the Node {node}", lambda: none_if_not_found(api.delete("nodes", node)))
            await asyncio.sleep(fault.duration_s / 2)

    @contextlib.contextmanager
    def _powered_off(self, node: str) -> Iterator[None]:
        machine = self._cluster.machines[node]
        machine.power_off()
        with _included(self._outages, machine):
            yield
        if machine not in self._outages:
            machine.power_on()

    async def _inject_disk_full(self, fault: _Injection) -> None:
        fault.describe(f"of {fault.actor}")
        disk = self._cluster.disk(fault.actor)
        disk.capacity_bytes, disk.rejects_writes = 0, fault.random.random() < 0.5
        await asyncio.sleep(fault.duration_s)
        disk.capacity_bytes, disk.rejects_writes = None, False

    async def _inject_slow_disk(self, fault: _Injection) -> None:
        if (process := self._cluster.machines[node_of(fault.actor)].processes.get(fault.actor)) is not None:
            fault.describe(f"of {fault.actor}")
            process.loop.thread_delay_s = (0.01, fault.random.choice((0.1, 2.0)))
            await asyncio.sleep(fault.duration_s)
            process.loop.thread_delay_s = THREAD_DELAY_S


@contextlib.contextmanager
def _included[Item](items: list[Item], item: Item) -> Iterator[None]:
    items.append(item)
    try:
        yield
    finally:
        items.remove(item)
