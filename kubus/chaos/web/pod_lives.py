"""Follows a workload's Pods: their readiness and endpoints in the API, and their ports and signals on the nodes."""

import asyncio
import math
import time
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from kubus.actors.kubelet.lifecycles.messages import Lifecycle, LifecyclesRequest
from kubus.api.meta import is_terminating
from kubus.api.objects.nodes import is_simulated
from kubus.api.objects.pods import is_active, is_ready, is_terminal, pod_ips
from kubus.api.objects.services import is_endpoint_ready
from kubus.bus import BusError
from kubus.chaos.faults.pod_injector import PodInjector
from kubus.chaos.web.records import PodLife
from kubus.runtime.informer import Informer

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod
    from kubus.api_types.discovery_v1 import EndpointSlice

POLL_INTERVAL_S, REQUEST_TIMEOUT_S = 1.0, 5.0  # together less than the kubelet's lease


class RemoteClock:
    """Converts the times of another process, which can be on another machine. Its fastest message gives the offset."""

    def __init__(self) -> None:
        self._offset_s = math.inf

    def observe(self, remote_now_s: float) -> None:
        self._offset_s = min(self._offset_s, time.monotonic() - remote_now_s)

    def since(self, began_s: float, remote_s: float) -> float:
        return round(remote_s + self._offset_s - began_s, 3)


class PodFollower:
    def __init__(self, kubelets: PodInjector, namespace: str, selector: str) -> None:
        self._kubelets, self._request = kubelets, LifecyclesRequest(namespace, selector)
        log = structlog.wrap_logger(structlog.ReturnLogger())  # retries are expected, and must not be printed
        self._pods: Informer[Pod] = Informer(
            kubelets.api.source("pods", namespace, label_selector=selector), name="pods", log=log
        )
        self._slices: Informer[EndpointSlice] = Informer(
            kubelets.api.source("endpointslices.discovery.k8s.io", namespace), name="slices", log=log
        )
        self._pods.on_change(self._on_pod)
        self._slices.on_change(self._on_slice)
        self._lives: dict[str, PodLife] = {}  # by UID, with the API's changes on this process's clock
        self._lifecycles: dict[str, tuple[Lifecycle, RemoteClock]] = {}
        self._clocks: dict[str, RemoteClock] = {}  # by node
        self._errors: dict[str, str] = {}  # by node

    async def find_nodes(self) -> None:
        """Every real node is asked from the start, because any can get a Pod. Raises ApiError or BusError."""
        for node in (await self._kubelets.api.list("nodes"))["items"]:
            if not is_simulated(node):
                self._clocks[node["metadata"]["name"]] = RemoteClock()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._pods.run())
            tasks.create_task(self._slices.run())
            while True:
                await asyncio.gather(*map(self._ask, self._clocks))
                await asyncio.sleep(POLL_INTERVAL_S)

    async def refresh(self) -> None:
        await asyncio.gather(*(self._ask(node) for node in self._clocks if not self._errors.get(node)))

    def why_unobserved(self) -> str:
        """Return why a running Pod has no samples, or ""."""
        for pod in filter(is_active, self._pods.list()):
            lifecycle, _ = self._lifecycles.get(pod["metadata"]["uid"], (Lifecycle(), None))
            if not lifecycle.periods:
                reason = lifecycle.error or self._errors.get(pod["spec"].get("nodeName", "")) or "its kubelet is silent"
                return f"cannot observe Pod {pod['metadata']['name']}: {reason}"
        return "" if self._pods.has_synced and self._slices.has_synced else "cannot list the Pods"

    def terminating_pods(self) -> list[str]:
        return [pod["metadata"]["name"] for pod in self._pods.list() if is_terminating(pod) and not is_terminal(pod)]

    def addresses(self) -> set[str]:
        return {ip for pod in self._pods.list() for ip in pod_ips(pod)}

    def received_segments(self) -> int:
        return sum(lifecycle.received_segments for lifecycle, _ in self._lifecycles.values())

    def lives(self, port: int, began_s: float) -> list[PodLife]:
        """Return what was seen so far, on the clock of a recording."""
        lives = []
        for uid, seen in self._lives.items():
            times_s = {name: getattr(seen, name) for name in ("ready_s", "deleted_s", "unlisted_s")}
            lives.append(replace(seen, **{name: round(at_s - began_s, 3) for name, at_s in times_s.items() if at_s}))
            lives[-1].readiness_flips_s = [round(at_s - began_s, 3) for at_s in seen.readiness_flips_s]
            if uid in self._lifecycles:
                _add_lifecycle(lives[-1], *self._lifecycles[uid], port, began_s)
        return lives

    async def _ask(self, node: str) -> None:
        try:
            reply = await self._kubelets.request({"spec": {"nodeName": node}}, self._request, REQUEST_TIMEOUT_S)
        except BusError as error:  # requests are still counted, and only their causes remain unknown
            self._errors[node] = error.message
        else:
            self._errors[node] = ""
            self._clocks[node].observe(reply.now_s)
            self._lifecycles |= {uid: (lifecycle, self._clocks[node]) for uid, lifecycle in reply.pods.items()}

    def _on_pod(self, key: str, old: Pod | None, new: Pod | None) -> None:
        pod, now_s = new or old, time.monotonic()
        assert pod is not None
        life = self._lives.setdefault(
            pod["metadata"]["uid"], PodLife(pod["metadata"]["name"], is_new=not is_ready(pod))
        )
        life.ips = pod_ips(pod) or life.ips
        conditions = pod["status"].get("conditions") or ()
        life.is_evicted |= any(each.get("reason") == "EvictionByEvictionAPI" for each in conditions)
        if new is None or is_terminating(pod):
            life.deleted_s = life.deleted_s or now_s
        elif life.ready_s is None:
            life.ready_s = now_s if is_ready(pod) else None
        elif is_ready(pod) == bool(len(life.readiness_flips_s) % 2):
            life.readiness_flips_s.append(now_s)

    def _on_slice(self, key: str, old: EndpointSlice | None, new: EndpointSlice | None) -> None:
        for uid in (_ready_endpoints(old) - _ready_endpoints(new)).intersection(self._lives):
            self._lives[uid].unlisted_s = time.monotonic()


def _ready_endpoints(endpoint_slice: EndpointSlice | None) -> set[str]:
    endpoints = filter(is_endpoint_ready, (endpoint_slice or {}).get("endpoints") or ())
    return {(each.get("targetRef") or {}).get("uid", "") for each in endpoints}


def _add_lifecycle(life: PodLife, lifecycle: Lifecycle, clock: RemoteClock, port: int, began_s: float) -> None:
    for period in lifecycle.periods:
        first_s = clock.since(began_s, period.first_s)
        if port in period.ports:
            life.listening_s, life.closed_s = first_s if life.listening_s is None else life.listening_s, None
        elif life.listening_s is None:
            life.starting_s = clock.since(began_s, period.last_s)
        elif life.closed_s is None:
            life.closed_s = first_s
    life.stops = [
        replace(
            stop,
            signalled_s=clock.since(began_s, stop.signalled_s),
            exited_s=stop.exited_s and clock.since(began_s, stop.exited_s),
        )
        for stop in lifecycle.stops
    ]
