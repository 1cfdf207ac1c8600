"""Scheduling of the container probes on a node, and storage of their results.

Each probed container has one timer, and a task exists only while a probe runs. A probe does not run again until its
previous run has finished, so that hanging probes cannot pile up.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.compute import ProbeHealth
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, is_running
from kubus.actors.kubelet.probes.checks import ProbeResult, ProbeTarget
from kubus.actors.kubelet.probes.probe import ContainerProbes, ProbeKind
from kubus.api import features
from kubus.api.objects.pods import all_containers
from kubus.api.pod_reports import ProbeDetails
from kubus.runtime.background import spawn
from kubus.runtime.clock import Clock
from kubus.runtime.histograms import DurationHistograms

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod, Probe

NS_PER_S = 1_000_000_000
PROBE_LABELS = ("probe_type", "result", "container", "pod", "namespace", "pod_uid")
DURATION_LABELS = ("probe_type", "container", "pod", "namespace")

ProbeRunner = Callable[[ProbeTarget, "Probe", float], Awaitable[ProbeResult]]


class ProberInterface(Protocol):
    """The prober interface that Pod workers use, for real and simulated containers."""

    def sync_pod_probes(self, pod: Pod, runtime: PodRuntime) -> None: ...

    def health_by_container(self, uid: str) -> Mapping[str, ProbeHealth]: ...

    def stop_liveness_and_startup(self, uid: str, runtime: PodRuntime) -> None:
        """Stop all probes of a terminating Pod, except the readiness probes of its running containers."""

    def forget(self, uid: str) -> None: ...

    def results(self) -> Iterable[tuple[Sequence[str], int]]:
        """Return the probe result counts of current Pods, labelled by `PROBE_LABELS`."""

    def durations(self) -> Iterable[DurationHistograms]:
        """Return the durations of probes with a known result, labelled by `DURATION_LABELS`."""


@dataclass(slots=True)
class _ProbedContainer:
    pod: Pod
    target: ProbeTarget
    probes: ContainerProbes
    timer: asyncio.TimerHandle | None = None
    running: dict[ProbeKind, asyncio.Task[None]] = field(default_factory=dict)


class Prober:
    def __init__(
        self,
        check: ProbeRunner,
        on_change: Callable[[str], None],
        on_failure: Callable[[Pod, str, str, str, ProbeDetails | None], None],
        clock: Clock,
        host_ips: Sequence[str] = (),
    ):
        """Create a node's prober. `on_change(uid)` is called when the probe results of a Pod's containers change.

        `on_failure(pod, container, reason, message, details)` is called for each probe failure or warning. `host_ips`
        are the addresses of hostNetwork Pods.
        """
        self._host_ips = host_ips
        self._check, self._on_change, self._on_failure, self._clock = check, on_change, on_failure, clock
        self._watched: dict[str, dict[str, _ProbedContainer]] = {}  # Pod UID -> container ID -> state
        self._results: dict[str, Counter[tuple[str, ...]]] = {}  # Pod UID -> other labels -> count
        self._durations: dict[str, DurationHistograms] = {}  # by Pod UID

    def sync_pod_probes(self, pod: Pod, runtime: PodRuntime) -> None:
        """Start probing the Pod's running containers, and stop probing the others."""
        of_pod = self._watched.get(pods.uid(pod), {})
        wanted = {}
        for container in all_containers(pod["spec"]):
            status = runtime.newest_instance(container["name"])
            if status is not None and is_running(status) and ContainerProbes.has_probes(container):
                wanted[status.container.id] = (container, status)
        for stopped_id in [container_id for container_id in of_pod if container_id not in wanted]:
            self._stop_probing_container(of_pod.pop(stopped_id))
        sandbox = runtime.ready_sandbox
        if sandbox is not None and any(container_id not in of_pod for container_id in wanted):
            # The node's addresses are not copied, because they can change while a hostNetwork Pod runs.
            ips = sandbox.ips or (self._host_ips if pods.is_host_network(pod) else ())
            recorded = pods.container_statuses_by_name(pod)
            for container_id, (container, status) in wanted.items():
                if container_id not in of_pod:
                    age_s = max(0.0, self._clock.wall() - status.started_ns / NS_PER_S)
                    probes = ContainerProbes(container, self._clock.monotonic() - age_s)
                    before = recorded.get(container["name"])
                    if before and before.get("containerID", "").endswith("//" + container_id):
                        is_ready = before.get("ready") and not features.enabled("ChangeContainerStatusOnKubeletRestart")
                        probes.restore_state(bool(before.get("started")), bool(is_ready))
                    of_pod[container_id] = _ProbedContainer(pod, ProbeTarget(container_id, container, ips), probes)
                    self._schedule_next_probe(of_pod[container_id])
        if of_pod:
            self._watched[pods.uid(pod)] = of_pod
        else:
            self._watched.pop(pods.uid(pod), None)

    def health_by_container(self, uid: str) -> dict[str, ProbeHealth]:
        return {container_id: item.probes.health for container_id, item in self._watched.get(uid, {}).items()}

    def stop_liveness_and_startup(self, uid: str, runtime: PodRuntime) -> None:
        """Keep only readiness probes running. Results of exited containers are retained for the final statuses."""
        running = {status.container.id for status in runtime.containers if is_running(status)}
        for container_id, item in self._watched.get(uid, {}).items():
            item.probes.mark_terminating()
            if container_id in running:
                self._cancel_probes(item, (ProbeKind.STARTUP, ProbeKind.LIVENESS))
                self._schedule_next_probe(item)
            else:
                self._stop_probing_container(item)

    def forget(self, uid: str) -> None:
        for item in self._watched.pop(uid, {}).values():
            self._stop_probing_container(item)
        self._results.pop(uid, None)
        self._durations.pop(uid, None)

    def results(self) -> Iterator[tuple[Sequence[str], int]]:
        for uid, counts in self._results.items():
            for labels, count in counts.items():
                yield (*labels, uid), count

    def durations(self) -> Iterable[DurationHistograms]:
        return self._durations.values()

    def _schedule_next_probe(self, item: _ProbedContainer) -> None:
        if item.timer is not None:
            item.timer.cancel()
            item.timer = None
        due = item.probes.next_due(excluding=item.running)
        if due is not None:
            delay_s = max(0.0, due[0] - self._clock.monotonic())
            item.timer = asyncio.get_running_loop().call_later(delay_s, self._start_probe, item, due[1])

    def _start_probe(self, item: _ProbedContainer, kind: ProbeKind) -> None:
        item.timer = None
        item.probes.mark_probe_started(kind, self._clock.monotonic())
        item.running[kind] = spawn(self._run_probe(item, kind), f"{kind.value} probe of {pods.key(item.pod)}")
        self._schedule_next_probe(item)

    async def _run_probe(self, item: _ProbedContainer, kind: ProbeKind) -> None:
        spec = item.probes.spec(kind)
        begun_s = self._clock.monotonic()
        outcome = await self._check(item.target, spec.handler, spec.timeout_s)
        item.running.pop(kind, None)
        self._record_outcome(item, kind, outcome, self._clock.monotonic() - begun_s)
        self._schedule_next_probe(item)

    def _record_outcome(self, item: _ProbedContainer, kind: ProbeKind, outcome: ProbeResult, took_s: float) -> None:
        uid, name = pods.uid(item.pod), item.target.container["name"]
        labels = (name, pods.name(item.pod), pods.namespace(item.pod))
        result = ("successful" if outcome.passed else "failed") if outcome.is_known else "unknown"
        self._results.setdefault(uid, Counter())[kind.value, result, *labels] += 1
        if not outcome.is_known:
            reason = f"{kind.value} probe errored and resulted in unknown state: {outcome.message}"
            self._on_failure(item.pod, name, "Unhealthy", reason, None)
            return  # an unknown result counts as neither success nor failure
        self._durations.setdefault(uid, DurationHistograms()).observe(took_s, kind.value, *labels)
        if not outcome.passed:
            self._on_failure(
                item.pod, name, "Unhealthy", f"{kind.value} probe failed: {outcome.message}", outcome.details
            )
        elif outcome.message:
            self._on_failure(item.pod, name, "ProbeWarning", f"{kind.value} probe warning: {outcome.message}", None)
        if item.probes.record_result(kind, outcome.passed):
            self._on_change(uid)

    def _stop_probing_container(self, item: _ProbedContainer) -> None:
        if item.timer is not None:
            item.timer.cancel()
            item.timer = None
        self._cancel_probes(item, list(item.running))

    @staticmethod
    def _cancel_probes(item: _ProbedContainer, kinds: Iterable[ProbeKind]) -> None:
        for kind in kinds:
            if (task := item.running.pop(kind, None)) is not None:
                task.cancel()
