"""An in-memory implementation of the container runtime interface.

The state is lost when the process exits. `restore` rebuilds it from Pod statuses, so that containers appear to survive
a kubelet restart. Each sandbox and container costs one record, plus a timer if it exits by itself.
"""

import asyncio
import dataclasses
import ipaddress
import itertools
from collections.abc import AsyncGenerator, Iterator, Mapping, Sequence, Set
from typing import TYPE_CHECKING, Any, cast

from kubus.actors.kubelet.messages import SIMULATED_RUNTIME_NAME
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.compute import ProbeHealth
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, is_running
from kubus.actors.kubelet.probes.probe import ContainerProbes
from kubus.actors.kubelet.runtime.runtime import (
    CONTAINER_HASH,
    OWNER_ANNOTATION,
    RESTART_COUNT,
    Container,
    ContainerSpec,
    ContainerState,
    ContainerStats,
    ContainerStatus,
    EventKind,
    ExecResult,
    Image,
    ImageAuth,
    ImagePullError,
    NamespaceMode,
    NotInRuntimeError,
    PodSandbox,
    Resources,
    RuntimeEvent,
    RuntimeFeatures,
    RuntimeRejectedError,
    RuntimeState,
    RuntimeStatus,
    RuntimeVersion,
    SandboxSpec,
    SandboxStatus,
)
from kubus.actors.kubelet.runtime.simulated.rules import ContainerBehavior, container_behavior, is_pullable, is_ready
from kubus.actors.kubelet.stats.histograms import RuntimeOperationMetrics
from kubus.actors.kubelet.streaming.process import NoStreams
from kubus.api.meta import parse_time
from kubus.api.objects.pods import all_containers, container_statuses, is_terminal, pod_ips
from kubus.runtime import cluster_time, environment
from kubus.runtime.clock import Clock
from kubus.runtime.histograms import DurationHistograms

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.core_v1 import ContainerStateTerminated, Pod

READY, UNREADY = ProbeHealth(), ProbeHealth(ready=False)


class SimulatedProber:
    """Computes probe results for simulated containers from Pod annotations, without timers or network calls."""

    def __init__(self) -> None:
        self._healths: dict[str, dict[str, ProbeHealth]] = {}

    def sync_pod_probes(self, pod: Pod, runtime: PodRuntime) -> None:
        healths = {}
        for container in all_containers(pod["spec"]):
            status = runtime.newest_instance(container["name"])
            if status is not None and is_running(status) and ContainerProbes.has_probes(container):
                fails = container.get("readinessProbe") and not is_ready(pods.annotations_of(pod))
                healths[status.container.id] = UNREADY if fails else READY
        if healths:
            self._healths[pods.uid(pod)] = healths
        else:
            self._healths.pop(pods.uid(pod), None)

    def health_by_container(self, uid: str) -> dict[str, ProbeHealth]:
        return self._healths.get(uid, {})

    def stop_liveness_and_startup(self, uid: str, runtime: PodRuntime) -> None:
        """Do nothing, because no probes are running."""

    def forget(self, uid: str) -> None:
        self._healths.pop(uid, None)

    def results(self) -> tuple[()]:
        return ()  # no probes run

    def durations(self) -> tuple[()]:
        return ()


VERSION = "1.0"
NS_PER_S = 1_000_000_000
SIGKILL_EXIT_CODE = 137
SIGTERM_EXIT_CODE = 143  # the exit code after SIGTERM
SIMULATED_IMAGE_BYTES = 5_000_000


class SimulatedDriver:
    is_simulated = True

    def __init__(self, start_latency_s: float, clock: Clock):
        self.streams = NoStreams()
        self._start_latency_s = start_latency_s
        self._clock = clock
        self.operations = RuntimeOperationMetrics()  # always empty, because there are no runtime calls
        self.cgroup_durations = DurationHistograms()
        self._sandboxes: dict[str, SandboxStatus] = {}
        self._containers: dict[str, ContainerStatus] = {}
        self._behaviours: dict[str, ContainerBehavior] = {}
        self._timers: dict[str, cluster_time.Timer] = {}
        self._subscribers: list[asyncio.Queue[RuntimeEvent]] = []
        self._networks: Sequence[ipaddress.IPv4Network | ipaddress.IPv6Network] = ()
        self._addresses: list[Iterator[str]] = [iter(())]  # unused addresses, for each podCIDR
        self._free: list[list[str]] = [[]]  # released addresses, for each podCIDR
        self._used: set[str] = set()
        self._last_values: dict[str, Any] = {}  # by purpose; see `_reuse_if_equal`

    # -- lifecycle

    async def open(self) -> None:
        return None

    async def close(self) -> None:
        for timer in self._timers.values():
            timer.cancel()

    async def version(self) -> RuntimeVersion:
        return RuntimeVersion(SIMULATED_RUNTIME_NAME, VERSION)

    async def status(self) -> RuntimeStatus:
        return RuntimeStatus(runtime_ready=True, network_ready=True, features=RuntimeFeatures(strict_groups=True))

    async def ensure_network(self, pod_cidrs: Sequence[str]) -> None:
        self._networks = [ipaddress.ip_network(cidr) for cidr in pod_cidrs]
        self._addresses = [map(str, network.hosts()) for network in self._networks]
        self._free = [[] for _ in pod_cidrs]

    async def repair_network(self, pod_cidrs: Sequence[str]) -> bool:
        return False

    def take_host_port_conflicts(self) -> Sequence[tuple[PodSandbox, str]]:
        return ()

    def host_port_conflicts(self) -> Mapping[str, Sequence[str]]:
        return {}

    async def list(self) -> RuntimeState:
        containers = [status.container for status in self._containers.values()]
        return RuntimeState([status.sandbox for status in self._sandboxes.values()], containers)

    def running_containers(self) -> Sequence[Container]:
        containers = (status.container for status in self._containers.values())
        return [container for container in containers if container.state is ContainerState.RUNNING]

    async def events(self) -> AsyncGenerator[RuntimeEvent]:
        queue: asyncio.Queue[RuntimeEvent] = asyncio.Queue()
        self._subscribers.append(queue)
        return self._iter_events(queue)

    async def _iter_events(self, queue: asyncio.Queue[RuntimeEvent]) -> AsyncGenerator[RuntimeEvent]:
        try:
            while True:
                yield await queue.get()
        finally:
            self._subscribers.remove(queue)

    # -- sandboxes --------------------------------------------------------------------------------------------------

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        runtime_id = environment.random_hex(32)
        host_network = spec.network is NamespaceMode.NODE
        sandbox = PodSandbox(
            runtime_id, spec.pod_uid, spec.pod_name, spec.pod_namespace, spec.attempt, True, self._now_ns(),
            self._reuse_if_equal("sandbox", spec.annotations),
        )  # fmt: skip
        ips = () if host_network else tuple(map(self._allocate_address, range(len(self._addresses))))
        self._sandboxes[runtime_id] = SandboxStatus(sandbox, ips, host_network)
        return runtime_id

    async def sandbox_status(self, sandbox_id: str) -> SandboxStatus:
        return self._sandbox(sandbox_id)

    async def stop_sandbox(self, sandbox_id: str) -> None:
        status = self._sandboxes.get(sandbox_id)
        if status is None or not status.sandbox.ready:
            return
        for runtime_id in self._containers_in(sandbox_id):
            self._mark_exited(runtime_id, SIGKILL_EXIT_CODE)
        for network, free, ip in zip(self._networks, self._free, status.ips, strict=False):
            if ipaddress.ip_address(ip) in network:  # a former podCIDR may now belong to another node
                free.append(ip)
        self._used.difference_update(status.ips)
        stopped = dataclasses.replace(status.sandbox, ready=False)
        self._sandboxes[sandbox_id] = dataclasses.replace(status, sandbox=stopped, ips=())

    async def remove_sandbox(self, sandbox_id: str) -> None:
        await self.stop_sandbox(sandbox_id)
        for runtime_id in self._containers_in(sandbox_id):
            await self.remove_container(runtime_id)
        self._sandboxes.pop(sandbox_id, None)

    def pods_with_cgroups(self) -> Sequence[str]:
        return ()

    async def containers_with_cgroups(self, pod_uid: str) -> Set[str]:
        return frozenset()

    async def kill_processes(self, pod_uid: str, runtime_ids: Set[str]) -> Mapping[str, Sequence[int]]:
        return {}

    async def remove_pod(self, pod_uid: str) -> None:
        return None

    # -- containers -------------------------------------------------------------------------------------------------

    async def create_container(self, sandbox_id: str, spec: ContainerSpec) -> str:
        sandbox = self._sandbox(sandbox_id).sandbox
        runtime_id, image_id = environment.random_hex(32), self._reuse_if_equal("image", spec.image_id)
        container = Container(
            runtime_id, sandbox_id, sandbox.pod_uid, sandbox.pod_name, sandbox.pod_namespace, spec.name, spec.attempt,
            ContainerState.CREATED, spec.image, image_id, self._now_ns(),
            self._reuse_if_equal("container", spec.annotations),
        )  # fmt: skip
        self._containers[runtime_id] = ContainerStatus(container, image_ref=image_id)
        rule = container_behavior(sandbox.annotations, spec.name, spec.is_finite, self._start_latency_s)
        self._behaviours[runtime_id] = self._reuse_if_equal("behavior", rule)
        return runtime_id

    async def start_container(self, container_id: str) -> None:
        self._container(container_id)
        rule = self._behaviours[container_id]
        if rule.start_latency_s:
            await cluster_time.sleep(rule.start_latency_s)
        status = self._container(container_id)
        if rule.start_error:
            self._mark_exited(container_id, 128, "StartError", rule.start_error)
            raise RuntimeRejectedError(rule.start_error)
        self._set_container_state(status, ContainerState.RUNNING, started_ns=self._now_ns())
        self._emit_event(EventKind.STARTED, container_id)
        if rule.run_s is not None:
            self._exit_later(container_id, rule.run_s, rule.exit_code)

    async def wait_for_early_exits(self, container_ids: Sequence[str], *, until_idle: bool) -> Sequence[str]:
        exiting = [runtime_id for runtime_id in container_ids if self._behaviours[runtime_id].exits_at_once]
        for runtime_id in exiting:
            self._mark_exited(runtime_id, self._behaviours[runtime_id].exit_code)
        return exiting

    async def container_status(self, container_id: str) -> ContainerStatus:
        return self._container(container_id)

    async def stop_container(self, container_id: str, grace_s: float, signal: str = "") -> None:
        status = self._containers.get(container_id)
        if status is None or status.container.state is not ContainerState.RUNNING:
            return
        if signal == "SIGKILL":
            self._mark_exited(container_id, SIGKILL_EXIT_CODE)
            return
        stop_s = self._behaviours[container_id].stop_s
        if stop_s > 0 and grace_s > 0:
            await cluster_time.sleep(min(stop_s, grace_s))
        self._mark_exited(container_id, SIGTERM_EXIT_CODE if stop_s <= grace_s else SIGKILL_EXIT_CODE)

    def end_session(self, container_id: str, *, has_failed: bool) -> None:
        """End a container for which an attaching client waits, unless its annotations say when it exits."""
        if self._behaviours[container_id].run_s is None:
            self._mark_exited(container_id, int(has_failed), message=self.streams.why)

    async def remove_container(self, container_id: str) -> None:
        self._mark_exited(container_id, SIGKILL_EXIT_CODE)
        if self._containers.pop(container_id, None) is not None:
            self._behaviours.pop(container_id, None)
            self._emit_event(EventKind.REMOVED, container_id)

    async def update_resources(self, container_id: str, resources: Resources) -> None:
        self._container(container_id)

    async def request_pod_resize(self, sandbox_id: str, resources: Resources) -> None:
        return None

    async def resize_pod(self, pod_uid: str, resources: Resources) -> None:
        return None

    async def reopen_log(self, container_id: str) -> None:
        self._container(container_id)

    async def exec_sync(self, container_id: str, command: Sequence[str], timeout_s: float) -> ExecResult:
        status = self._container(container_id)
        if status.container.state is not ContainerState.RUNNING:
            raise RuntimeRejectedError(f"container {container_id} is not running")
        return ExecResult(0, b"", b"")

    def cgroup_of(self, pod_uid: str, container_id: str = "") -> str:
        return f"/simulated/pod{pod_uid}/{container_id}".rstrip("/")

    @property
    def images_dir(self) -> None:
        return None

    async def stats(self) -> Sequence[ContainerStats]:
        return []

    # -- images -----------------------------------------------------------------------------------------------------

    async def image_status(self, reference: str) -> Image | None:
        if not is_pullable(reference):
            return None
        return Image(id=f"sha256:{reference}", tags=(reference,), digests=(), size_bytes=SIMULATED_IMAGE_BYTES)

    async def unpack_image(self, image_id: str) -> None:
        """Do nothing, because this runtime has no packed images."""

    async def pull_image(self, reference: str, auth: ImageAuth | None = None) -> str:
        if not is_pullable(reference):
            raise ImagePullError(f"failed to resolve reference {reference}: no such host")
        return f"sha256:{reference}"

    async def images(self) -> Sequence[Image]:
        return ()

    async def remove_image(self, image_id: str) -> None:
        return None

    async def image_layers(self, image_id: str, key: str) -> Sequence[str]:
        return ()

    async def release_image_layers(self, key: str) -> None:
        return None

    # -- restoring --------------------------------------------------------------------------------------------------

    def restore(self, pod: Pod, owner: str) -> None:
        """Recreate a Pod's sandbox and containers from its status, after a kubelet restart."""
        statuses = [
            item
            for item in container_statuses(pod)
            if item.get("containerID", "").startswith(f"{SIMULATED_RUNTIME_NAME}://")
        ]
        if not statuses or is_terminal(pod):
            return
        sandbox_id = environment.random_hex(32)
        host_network = pods.is_host_network(pod)
        ips = () if host_network else tuple(pod_ips(pod))
        self._used.update(ips)
        annotations = self._reuse_if_equal("sandbox", pods.annotations_of(pod) | {OWNER_ANNOTATION: owner})
        sandbox = PodSandbox(
            sandbox_id, pods.uid(pod), pods.name(pod), pods.namespace(pod), 0, True, self._now_ns(), annotations
        )
        self._sandboxes[sandbox_id] = SandboxStatus(sandbox, ips, host_network)
        named = {container["name"]: container for container in all_containers(pod["spec"])}
        for status in statuses:
            if (container := named.get(status["name"])) is not None:
                self._restore_container(container, sandbox, status, owner, pods.runs_to_completion(pod, container))

    def _restore_container(
        self,
        container: core_v1.Container,
        sandbox: PodSandbox,
        status: core_v1.ContainerStatus,
        owner: str,
        is_finite: bool,
    ) -> None:
        runtime_id, count = status["containerID"].partition("://")[2], int(status.get("restartCount", 0))
        running, ended = status["state"].get("running"), status["state"].get("terminated")
        state = ContainerState.RUNNING if running else ContainerState.EXITED
        times: ContainerStateTerminated = ended or (status.get("lastState") or {}).get("terminated") or {}
        if running:
            times = {"startedAt": running.get("startedAt")}
        annotations = {
            OWNER_ANNOTATION: owner,
            CONTAINER_HASH: pods.container_hash(container),
            RESTART_COUNT: str(count),
        }
        annotations = self._reuse_if_equal("container", annotations)
        made = Container(
            runtime_id, sandbox.id, sandbox.pod_uid, sandbox.pod_name, sandbox.pod_namespace, status["name"], count,
            state, status.get("image", ""), status.get("imageID", ""), _time_to_ns(times.get("startedAt")), annotations,
        )  # fmt: skip
        self._containers[runtime_id] = ContainerStatus(
            made,
            exit_code=int(times.get("exitCode", 0)),
            reason=times.get("reason", ""),
            started_ns=_time_to_ns(times.get("startedAt")),
            finished_ns=_time_to_ns(times.get("finishedAt")),
            image_ref=status.get("imageID", ""),
        )
        rule = container_behavior(sandbox.annotations, status["name"], is_finite, self._start_latency_s)
        self._behaviours[runtime_id] = self._reuse_if_equal("behavior", rule)
        if running and rule.run_s is not None:
            self._exit_later(runtime_id, rule.run_s, rule.exit_code)

    # -- states -----------------------------------------------------------------------------------------------------

    def _exit_later(self, runtime_id: str, delay_s: float, code: int) -> None:
        self._timers[runtime_id] = cluster_time.call_later(delay_s, self._mark_exited, runtime_id, code)

    def _mark_exited(self, runtime_id: str, code: int, reason: str = "", message: str = "") -> None:
        timer = self._timers.pop(runtime_id, None)
        if timer is not None:
            timer.cancel()
        status = self._containers.get(runtime_id)
        if status is None or status.container.state is ContainerState.EXITED:
            return
        reason = reason or ("Completed" if code == 0 else "Error")
        self._set_container_state(status, ContainerState.EXITED, exit_code=code, reason=reason, message=message,
                  finished_ns=self._now_ns())  # fmt: skip
        self._emit_event(EventKind.EXITED, runtime_id, code)

    def _set_container_state(self, status: ContainerStatus, state: ContainerState, **fields: Any) -> None:
        container = dataclasses.replace(status.container, state=state)
        self._containers[container.id] = dataclasses.replace(status, container=container, **fields)

    def _emit_event(self, kind: EventKind, runtime_id: str, code: int = 0) -> None:
        for queue in self._subscribers:
            queue.put_nowait(RuntimeEvent(kind, runtime_id, code))

    def _sandbox(self, runtime_id: str) -> SandboxStatus:
        status = self._sandboxes.get(runtime_id)
        if status is None:
            raise NotInRuntimeError(f"sandbox {runtime_id} not found")
        return status

    def _container(self, runtime_id: str) -> ContainerStatus:
        status = self._containers.get(runtime_id)
        if status is None:
            raise NotInRuntimeError(f"container {runtime_id} not found")
        return status

    def _containers_in(self, sandbox_id: str) -> Sequence[str]:
        return [key for key, item in self._containers.items() if item.container.sandbox_id == sandbox_id]

    def _allocate_address(self, network: int) -> str:
        for address in itertools.chain(_pop_all(self._free[network]), self._addresses[network]):
            if address not in self._used:
                self._used.add(address)
                return address
        raise RuntimeRejectedError("no free IP address is left in the node's pod CIDR")

    def _reuse_if_equal[T](self, purpose: str, value: T) -> T:
        """Return the previous value for this purpose if it is equal, so that similar Pods share its memory."""
        if self._last_values.get(purpose) != value:
            self._last_values[purpose] = value
        return cast(T, self._last_values[purpose])

    def _now_ns(self) -> int:
        return int(self._clock.wall() * NS_PER_S)


def _pop_all(free: list[str]) -> Iterator[str]:
    while free:
        yield free.pop(0)


def _time_to_ns(time: str | None) -> int:
    return int(parse_time(time) * NS_PER_S) if time else 0
