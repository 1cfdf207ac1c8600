"""Samples the selected Pods of a real node for as long as a caller keeps asking."""

import asyncio
from collections import deque
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kubus.actors.kubelet.faults.messages import FAULT_LEASE_S
from kubus.actors.kubelet.lifecycles.messages import (
    ContainerStop,
    Lifecycle,
    LifecyclesReply,
    LifecyclesRequest,
    PortsPeriod,
)
from kubus.actors.kubelet.messages import BAD_REQUEST
from kubus.actors.kubelet.node.node_kubelet import NodeKubelet
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.pod_workers.dependencies import WorkerDependencies
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError
from kubus.api.meta import is_terminating
from kubus.api.selectors import Selector, SelectorError, parse_label_selector
from kubus.bus import RemoteError
from kubus.runtime.linux.listeners import SocketObserver

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

FAST_INTERVAL_S = 0.02  # while a Pod is about to open or to close its ports
SLOW_INTERVAL_S = 0.2
MAX_CHANGES = 100  # of a Pod's ports, and as many stops; the oldest are forgotten


def _now_s() -> float:
    return asyncio.get_running_loop().time()


class _PodSampler:
    def __init__(self, pod: Pod, node: WorkerDependencies) -> None:
        self.pod, self.seen_s = pod, _now_s()
        self.stops: deque[ContainerStop] = deque(maxlen=MAX_CHANGES)
        self._periods: deque[PortsPeriod] = deque(maxlen=MAX_CHANGES)
        self._node, self._error, self._segments = node, "", 0
        self._tcp: SocketObserver | None = None
        self.task = node.spawn(self._run(), f"lifecycle of {pods.key(pod)}")

    def report(self) -> Lifecycle:
        if self._tcp is not None:
            self._segments = self._tcp.received_segments()
        return Lifecycle(tuple(self._periods), tuple(self.stops), self._segments, self._error)

    async def _run(self) -> None:
        while True:
            if sandbox_id := self._sandbox_id():
                try:
                    await self._sample_sandbox(sandbox_id)
                except (OSError, ContainerRuntimeError) as error:
                    self._error = str(error)
            await asyncio.sleep(SLOW_INTERVAL_S if self._error or self._periods else FAST_INTERVAL_S)

    def _sandbox_id(self) -> str:
        status = self._node.pleg.pod(pods.uid(self.pod)).ready_sandbox
        return status.sandbox.id if status else ""

    async def _sample_sandbox(self, sandbox_id: str) -> None:
        if (path := await self._node.driver.streams.network_namespace_path(sandbox_id)) is None:
            self._error = "it uses the network of its node"
            return
        self._tcp, self._error = SocketObserver(path), ""
        try:
            while self._sandbox_id() == sandbox_id:
                ports = tuple(sorted({port for address, port in self._tcp.listeners() if not address.is_loopback}))
                self._record(ports)
                await asyncio.sleep(FAST_INTERVAL_S if is_terminating(self.pod) == bool(ports) else SLOW_INTERVAL_S)
            self._record(())
        finally:
            self._tcp.close()
            self._tcp = None

    def _record(self, ports: tuple[int, ...]) -> None:
        is_unchanged = self._periods and self._periods[-1].ports == ports
        first_s = self._periods.pop().first_s if is_unchanged else _now_s()
        self._periods.append(PortsPeriod(first_s, _now_s(), ports))


class LifecycleSampler:
    def __init__(self, kubelet: NodeKubelet) -> None:
        self._kubelet, self._node = kubelet, kubelet.dependencies
        self._leases: dict[LifecyclesRequest, tuple[Selector, float]] = {}  # with their expiry
        self._pods: dict[str, _PodSampler] = {}  # by UID
        self._task: asyncio.Task[None] | None = None
        self._node.terminator.listener = self

    async def report(self, request: LifecyclesRequest) -> LifecyclesReply:
        try:
            self._leases[request] = parse_label_selector(request.selector), _now_s() + FAULT_LEASE_S
        except SelectorError as error:
            raise RemoteError(str(error), kind=BAD_REQUEST) from None
        if self._task is None or self._task.done():
            self._task = self._node.spawn(self._follow_pods(), "lifecycles")
        selected = {uid: each.report() for uid, each in self._pods.items() if self._selects(request, each.pod)}
        return LifecyclesReply(_now_s(), selected)

    def on_signal(self, pod: Pod, container: str, signal: str, grace_s: float) -> None:
        if sampler := self._pods.get(pods.uid(pod)):
            sampler.stops.append(ContainerStop(container, signal, _now_s(), grace_s))

    def on_exit(self, pod: Pod, container: str) -> None:
        if sampler := self._pods.get(pods.uid(pod)):
            status = self._node.pleg.pod(pods.uid(pod)).newest_instance(container)
            for index, stop in enumerate(list(sampler.stops)):
                if stop.container == container and stop.exited_s is None:
                    sampler.stops[index] = replace(stop, exited_s=_now_s(), exit_code=status and status.exit_code)

    def _selects(self, request: LifecyclesRequest, pod: Pod) -> bool:
        selector, _ = self._leases[request]
        return pods.namespace(pod) == request.namespace and selector.matches(pod["metadata"].get("labels") or {})

    async def _follow_pods(self) -> None:
        while self._leases or self._pods:
            now_s = _now_s()
            self._leases = {request: lease for request, lease in self._leases.items() if lease[1] > now_s}
            for worker in self._kubelet.pods.workers():
                if any(self._selects(request, worker.pod) for request in self._leases):
                    sampler = self._pods[worker.uid] = self._pods.get(worker.uid) or _PodSampler(worker.pod, self._node)
                    sampler.pod, sampler.seen_s = worker.pod, now_s
            for uid in [uid for uid, each in self._pods.items() if now_s - each.seen_s > FAULT_LEASE_S]:
                self._pods.pop(uid).task.cancel()
            await asyncio.sleep(2 * FAST_INTERVAL_S)  # less than a sandbox needs to start
