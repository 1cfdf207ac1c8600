"""Dependencies shared by all Pod workers of one node."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.environment.files import PodFileManager
from kubus.actors.kubelet.images.images import ImagePuller
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.pods.isolation import NetworkIsolation
from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.pods.kuberuntime.starter import ContainerStarter
from kubus.actors.kubelet.pods.kuberuntime.terminator import ContainerTerminator
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.pods.pod_workers import sync_tracker
from kubus.actors.kubelet.pods.pod_workers.sync_queue import SyncQueue
from kubus.actors.kubelet.probes.prober import ProberInterface
from kubus.actors.kubelet.reports.journal import PodJournal
from kubus.actors.kubelet.runtime.runtime import RuntimeDriver
from kubus.actors.kubelet.stats.counters import NodeCounters
from kubus.actors.kubelet.status.container_status import TerminationReason
from kubus.actors.kubelet.status.writer import StatusWriter
from kubus.api.client import ApiClient
from kubus.runtime import tracing
from kubus.runtime.clock import Clock
from kubus.runtime.task_throttle import TaskThrottle
from kubus.runtime.workqueue import RetryLimiter

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Pod

INTERMEDIATE_STATUS_DELAY_S = 1.0  # an intermediate status is written only if starting or stopping takes longer


@dataclass(frozen=True, slots=True)
class WorkerDependencies:
    driver: RuntimeDriver
    pleg: Pleg
    prober: ProberInterface
    images: ImagePuller
    files: PodFileManager
    starter: ContainerStarter
    terminator: ContainerTerminator
    writer: StatusWriter
    check_resize: Callable[[Pod], TerminationReason | None]  # returns why a resize does not fit
    check_admission: Callable[[Pod], Awaitable[TerminationReason | None]]  # returns why a new Pod is rejected
    preempt_for: Callable[[Pod], bool]  # preempts Pods for a critical Pod; returns whether it did
    api: ApiClient
    backoff: Backoff
    limiter: RetryLimiter
    record_event: RecordEvent
    journal: PodJournal
    counts: NodeCounters
    isolation: NetworkIsolation | None  # None on simulated nodes
    is_foreign_address: Callable[[str], bool]  # returns whether a Pod address belongs to another node
    spawn: Callable[[Coroutine[Any, Any, Any], str], asyncio.Task[Any]]
    turns: TaskThrottle
    sync_queue: SyncQueue | None  # None on real nodes, which must start Pods even without an API server
    runtime_name: Callable[[], str]
    host_ips: Sequence[str]
    clock: Clock
    log: FilteringBoundLogger
    syncs: sync_tracker.SyncTracker = field(default_factory=sync_tracker.of_process)
    tracer: tracing.Tracer = field(default_factory=tracing.of_process)
