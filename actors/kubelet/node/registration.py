"""Node registration, Node status updates and Lease renewal.

The Lease is a cheap, frequent heartbeat. The status is written when it changes, and at least every five minutes. A
deleted Node is registered again.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.node.node import (
    Machine,
    NodeObservation,
    build_node_lease,
    default_labels,
    has_status_changed,
    new_node,
    node_status,
    node_status_patch,
    transition_events,
)
from kubus.actors.kubelet.resources import LEASES, NODES
from kubus.api import features
from kubus.api.client import ApiClient
from kubus.api.config import KubeletConfig
from kubus.api.errors import ApiError
from kubus.api.meta import condition_of
from kubus.api.monitoring.targets import NODE_ANNOTATION
from kubus.api.objects.local_volumes import INSTANCE_LABEL, STORE_LABEL
from kubus.bus import BusError
from kubus.runtime import cluster_time, environment
from kubus.runtime.clock import Clock, with_real_durations
from kubus.runtime.informer import Informer
from kubus.runtime.retry_log import RetryLog
from kubus.runtime.workqueue import RetryLimiter

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.coordination_v1 import Lease
    from kubus.api_types.core_v1 import Node, NodeStatus, Taint
    from kubus.api_types.meta_v1 import ObjectMeta

STATUS_REPORT_INTERVAL_S = 300.0  # interval for rewriting an unchanged status
MAX_RETRY_S = 5.0
# Maximum wait for the runtime and network before the first status. It grows with the nodes of the process, because they
# get their podCIDRs one after the other.
STARTUP_WAIT_TIMEOUT_S, STARTUP_WAIT_PER_NODE_S = 10.0, 0.03

ObserveNodeState = Callable[[], Awaitable[NodeObservation]]
RecordEvent = Callable[[str, str, str], None]  # (type, reason, message)


def ignore_event(kind: str, reason: str, message: str) -> None:
    """Discard an Event, for a node that records no Events."""


def _is_marked_unresponsive(node: Node) -> bool:
    ready = condition_of(node, "Ready")
    return ready is not None and ready.get("status") == "Unknown"


class NodeRegistration:
    def __init__(
        self,
        name: str,
        machine: Machine,
        config: KubeletConfig,
        labels: dict[str, str],
        taints: list[Taint],
        observe: ObserveNodeState,
        nodes: Informer[Node],
        api: ApiClient,
        write_slots: asyncio.Semaphore,
        record_event: RecordEvent,
        clock: Clock,
        log: FilteringBoundLogger,
        store_labels: Callable[[], dict[str, str]] = dict,
        metrics_targets: str = "",
        simulated_runtime_synced: asyncio.Event | None = None,
    ):
        """Prepare a Node's registration. `write_slots` limits the concurrent Node writes of this process."""
        self._store_labels = store_labels
        self._metrics_targets = metrics_targets
        self._simulated_runtime_synced = simulated_runtime_synced  # None on a real node
        self._is_check_scheduled = False
        # Simulated nodes start together, and must not all rewrite their statuses together.
        self._report_interval_s = STATUS_REPORT_INTERVAL_S * (
            environment.random().uniform(0.8, 1) if simulated_runtime_synced else 1
        )
        # Real nodes that start together spread out once, so only their first periodic report has an offset.
        has_offset = not simulated_runtime_synced and features.enabled("FirstNodeReportOffset")
        self._report_offset_s = (
            STATUS_REPORT_INTERVAL_S * environment.random().uniform(-0.5, 0.5) if has_offset else 0.0
        )
        self._record_event = record_event
        self._start_recorded = False
        self.name = name
        self.machine = machine
        self.registered = asyncio.Event()
        self.settled = asyncio.Event()  # set when the node is ready or has a known reason not to be
        self._config, self._labels, self._taints, self._observe = config, labels, taints, observe
        self._nodes, self._api, self._write_slots, self._log = nodes, api, write_slots, log
        self._clock = with_real_durations(clock)
        self._limiter = RetryLimiter(base_s=0.02, limit_s=MAX_RETRY_S)
        self._written_s = float("-inf")
        self._written: dict[str, Any] = {}
        self._changed = asyncio.Event()
        self._lease_metadata: ObjectMeta | None = None
        self._uncached_node: Node | None = None  # the newly registered Node, until the informer has it

    @property
    def node(self) -> Node | None:
        """The Node from the informer's cache."""
        return self._nodes.get(self.name)

    def schedule_status_update(self) -> None:
        self._changed.set()

    def on_node_changed(self) -> None:
        """Handle a Node watch event. A simulated node does not poll, so it checks its status within one period."""
        if self.node is None or _is_marked_unresponsive(self.node):  # a delay would cause evictions or a replacement
            self.schedule_status_update()
        elif self._simulated_runtime_synced is not None and not self._is_check_scheduled:
            self._is_check_scheduled = True
            delay_s = self._config.status_period_s * environment.random().random()
            asyncio.get_running_loop().call_later(delay_s, self._on_check_due)

    def on_relisted(self) -> None:
        """Compare the next status with that of the listed Node, which may lack the kubelet's last writes."""
        if self._written:
            self._written, self._uncached_node = dict((self.node or {}).get("status") or {}), None
            self.schedule_status_update()

    def _on_check_due(self) -> None:
        self._is_check_scheduled = False
        self.schedule_status_update()

    async def run_status_updates(self) -> None:
        """Register the Node, then keep its status up to date until cancelled.

        The first update waits briefly for the runtime and the network. Otherwise a kubelet restart would mark a healthy
        node NotReady and remove its Pods from Service endpoints.
        """
        retries = RetryLog(self._log, "could not write a node's status")
        while True:
            try:
                await self._write_status()
                retries.record_success()
                self._limiter.forget("status")
                pause_s = self._config.status_period_s * environment.random().uniform(0.9, 1.1)
                if self._simulated_runtime_synced is not None:
                    pause_s = max(pause_s, self._time_until_report_s())
            except (ApiError, BusError) as error:
                retries.record_failure(error, node=self.name)
                pause_s = self._limiter.delay_s("status")
                self._changed.clear()
            try:
                async with asyncio.timeout(pause_s):
                    await self._changed.wait()
            except TimeoutError:
                pass
            self._changed.clear()

    async def run_lease_renewal(self, keep_renewing: Callable[[str, int], Awaitable[int]] | None = None) -> None:
        """Renew the Lease periodically until cancelled. `keep_renewing` is that of a `LeaseRenewer`."""
        await self.registered.wait()
        retries = RetryLog(self._log, "could not renew the node lease")
        while True:
            try:
                await self._renew_lease()
                retries.record_success()
                self._limiter.forget("lease")
                if keep_renewing is not None and (metadata := self._lease_metadata):
                    metadata["resourceVersion"] = str(await keep_renewing(self.name, int(metadata["resourceVersion"])))
                    continue
                pause_s = self._config.lease_renew_s * environment.random().uniform(0.96, 1.04)
            except (ApiError, BusError) as error:
                retries.record_failure(error, node=self.name)
                pause_s = self._limiter.delay_s("lease")
            await cluster_time.sleep(pause_s, cluster_time.Pace.HEARTBEAT)

    def _time_until_report_s(self) -> float:
        return self._written_s + self._report_interval_s + self._report_offset_s - self._clock.monotonic()

    async def _write_status(self) -> None:
        node = self.registered_node
        if node is None:
            async with self._write_slots:
                node = await self._register()
        await self._patch_local_storage_labels(node)
        if not self.settled.is_set():
            await self._wait_for_runtime_and_network()
        observed = await self._observe()
        status = node_status(self.name, self.machine, observed, node.get("status") or {})
        if self._time_until_report_s() > 0 and not has_status_changed(status, self._written):
            return
        patch = {"metadata": {"uid": node["metadata"]["uid"]}, "status": node_status_patch(status)}
        try:
            async with self._write_slots:
                response = await self._api.patch(NODES, self.name, patch, subresource="status", kind="strategic")
        except ApiError:
            self._uncached_node = None  # the Node may have been deleted or replaced before the informer saw it
            raise
        self._record_condition_events(node.get("status") or {}, status)
        if not has_status_changed(status, self._written):
            self._report_offset_s = 0.0
        self._written, self._written_s = status, self._clock.monotonic()
        self._log.debug("node status written", node=self.name, version=response["metadata"]["resourceVersion"])

    async def _patch_local_storage_labels(self, node: Node) -> None:
        """Update the Node labels that identify the local volume directory. A new disk or machine changes them."""
        labels, wanted = node["metadata"].get("labels") or {}, self._store_labels()
        stale = [key for key in labels if key.startswith((STORE_LABEL, INSTANCE_LABEL)) and key not in wanted]
        changes = dict.fromkeys(stale) | {key: value for key, value in wanted.items() if labels.get(key) != value}
        if changes:
            try:
                async with self._write_slots:
                    await self._api.patch(NODES, self.name, {"metadata": {"labels": changes}})
            except ApiError:
                self._uncached_node = None
                raise

    def _record_condition_events(self, before: NodeStatus, after: dict[str, Any]) -> None:
        if not self._start_recorded:
            self._start_recorded = True
            self._record_event("Normal", "Starting", "Starting kubelet.")
        for event in transition_events(self.name, self._written or before, after):
            self._record_event(*event)

    @property
    def registered_node(self) -> Node | None:
        """The Node if it is registered, even if the informer has not received it yet."""
        if not self.registered.is_set():
            return None
        if self.node is not None:
            self._uncached_node = None
        return self.node or self._uncached_node

    async def _wait_for_runtime_and_network(self) -> None:
        if self._simulated_runtime_synced is not None:
            await self._simulated_runtime_synced.wait()  # restoring 150,000 Pods takes longer than the timeout
        loop = asyncio.get_running_loop()
        base_s, nodes = loop.time() + STARTUP_WAIT_TIMEOUT_S, -1
        while not self.settled.is_set() and nodes < len(self._nodes):  # more nodes may have registered meanwhile
            nodes = len(self._nodes)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(base_s + nodes * STARTUP_WAIT_PER_NODE_S):
                    await self.settled.wait()
        self.settled.set()

    async def _register(self) -> Node:
        """Create the Node, or update the labels of the existing one."""
        wanted = new_node(self.name, self.machine, self._labels | self._store_labels(), self._taints)
        if self._metrics_targets:
            wanted["metadata"]["annotations"][NODE_ANNOTATION] = self._metrics_targets
        try:
            node = await self._api.create(NODES, wanted)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
            node = await self._update_existing_node(wanted)
        self._written_s = float("-inf")
        self._uncached_node = node
        self.registered.set()
        return node

    async def _update_existing_node(self, wanted: Node) -> Node:
        node = await self._api.get(NODES, self.name)
        labels = node["metadata"].get("labels") or {}
        own = default_labels(self.name, self.machine) | self._labels
        missing = {name: value for name, value in own.items() if labels.get(name) != value}
        if missing:
            node = await self._api.patch(NODES, self.name, {"metadata": {"labels": missing}})
        stored, annotations = (
            node["metadata"].get("annotations") or {},
            {NODE_ANNOTATION: None, **wanted["metadata"]["annotations"]},
        )
        if any(stored.get(name) != value for name, value in annotations.items()):
            node = await self._api.patch(NODES, self.name, {"metadata": {"annotations": annotations}})
        return node

    async def _renew_lease(self) -> None:
        """Renew the Lease. This kubelet is the only holder, so a conflict only requires reading it again."""
        lease = build_node_lease(self.name, self._clock.wall(), self._config.lease_duration_s, self.registered_node)
        if self._lease_metadata is not None:
            try:
                self._remember_lease(await self._api.update(LEASES, lease | {"metadata": self._lease_metadata}))
            except ApiError as error:
                if error.reason not in ("Conflict", "NotFound"):
                    raise
                self._lease_metadata = None
            else:
                return
        stored, is_new = await self._create_or_read_lease(lease)
        if not is_new:
            stored = await self._api.update(LEASES, lease | {"metadata": stored["metadata"]})
        self._remember_lease(stored)

    def _remember_lease(self, lease: Lease) -> None:
        """Keep the metadata for the next renewal. An update that omits `managedFields` preserves the stored value."""
        self._lease_metadata = lease["metadata"].copy()
        self._lease_metadata.pop("managedFields", None)

    async def _create_or_read_lease(self, lease: Lease) -> tuple[Lease, bool]:
        """Return the Lease and whether this call created it."""
        try:
            return await self._api.create(LEASES, lease), True
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
        return await self._api.get(LEASES, self.name, "kube-node-lease"), False
