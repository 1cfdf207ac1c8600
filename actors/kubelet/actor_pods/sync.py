"""Keeps the mirror Pods of actors in step with the supervisor. Changing or deleting a Pod does not affect its actor.

Like a static Pod, each has a directory that is named after its hash. Node agents such as Velero's refuse to start if a
running Pod has none. The kubelet removes it as an orphan when the Pod is gone.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.actor_pods import logs, objects
from kubus.actors.kubelet.actor_pods.usage import ActorUsage
from kubus.actors.kubelet.logs.reader import LogOptions
from kubus.actors.kubelet.messages import NOT_FOUND, LogsRequest, PodStat
from kubus.actors.kubelet.node.shared import BY_NODE_INDEX, SharedDependencies
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.resources import PODS
from kubus.api.addresses import Address, nodes_gateway
from kubus.api.errors import ApiError
from kubus.api.monitoring.targets import COMPONENT_BY_ROLE, NAMESPACE, is_actor_pod, metrics_address
from kubus.api.objects.pods import MIRROR_ANNOTATION
from kubus.bus import BusError, Client, RemoteError
from kubus.bus.address import ipc_endpoint
from kubus.runtime.actor import Setup
from kubus.runtime.retry_log import RetryLog
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME, ActorRuns, RunsReply, RunsRequest

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

POLL_INTERVAL_S = 1.0  # until a Pod shows a change of its actor
STARTUP_POLL_INTERVAL_S = 0.025  # `kubus up` waits for the Pods of the actors that start after the kubelet
MAX_STARTUP_POLLS = 200  # an actor may never become ready
REQUEST_TIMEOUT_S = 5.0  # the supervisor responds from memory
USAGE_TIMEOUT_S = 1.0  # shorter than the API server waits for a kubelet's statistics
STALE_CACHE_REASONS = ("AlreadyExists", "Conflict", "NotFound")  # a watch event follows, and causes another sync


class ActorPods:
    def __init__(self, node: str, addresses: Sequence[str], setup: Setup, client: Client, shared: SharedDependencies):
        self._node, self._addresses = node, addresses
        self._setup, self._client, self._shared = setup, client, shared
        self._paths = shared.paths_of(node) if shared.services is not None else None  # a simulated node has no files
        self._wake = asyncio.Event()
        self._usage = ActorUsage()
        self.metrics_addresses: dict[tuple[str, int], Address] = {}  # by a Pod's key and its port in Kubernetes
        self._startup_polls = MAX_STARTUP_POLLS  # those that are left; 0 once all actors have been ready

    def schedule_sync(self) -> None:
        self._wake.set()

    async def run(self) -> None:
        """Sync until canceled. Without `mirror_pods`, only delete the Pods of an earlier config."""
        retries = RetryLog(self._shared.log, "could not sync the mirror Pods of actors")
        await self._shared.pods.synced()
        while True:
            self._wake.clear()
            try:
                await self._sync()
            except (ApiError, BusError, OSError) as error:
                retries.record_failure(error)
            else:
                retries.record_success()
            self._startup_polls = max(0, self._startup_polls - 1)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(STARTUP_POLL_INTERVAL_S if self._startup_polls else POLL_INTERVAL_S):
                    await self._wake.wait()

    def read_log(self, request: LogsRequest, options: LogOptions) -> AsyncGenerator[bytes]:
        async def fetch_actor() -> ActorRuns:
            _, actors = await self._fetch_actors()
            if request.pod not in actors:
                raise RemoteError(f'pod "{request.pod}" is not on this node', kind=NOT_FOUND)
            return actors[request.pod]

        return logs.read_log(self._setup.data_dir / "logs", fetch_actor, request, options)

    async def pod_stats(self, node: str) -> list[PodStat]:
        """Return the usage of the actors that a node shows. A silent supervisor must not hide that of other Pods."""
        if node != self._node:
            return []
        try:
            _, actors = await self._fetch_actors(with_usage=True)
        except BusError as error:
            self._shared.log.info("could not read the resource usage of actors", error=str(error))
            return []
        return self._usage.pod_stats(actors, self._shared.clock.wall())

    async def _fetch_actors(self, *, with_usage: bool = False) -> tuple[float, dict[str, ActorRuns]]:
        """Return when the supervisor started, and this node's actors by Pod name."""
        if not self._shared.cluster.mirror_pods:
            return 0.0, {}
        endpoint = ipc_endpoint(self._setup.run_dir, SUPERVISOR_NAME, "control")
        timeout_s = USAGE_TIMEOUT_S if with_usage else REQUEST_TIMEOUT_S
        reply: RunsReply = await self._client.request(endpoint, RunsRequest(with_usage), timeout_s=timeout_s)
        return reply.started_s, objects.actors_by_pod_name(self._shared.cluster, self._setup.node, reply.actors)

    async def _sync(self) -> None:
        if (node := self._shared.nodes.get(self._node)) is None:
            return
        started_s, actors = await self._fetch_actors()
        if all(actor.health == "serving" for actor in actors.values()):
            self._startup_polls = 0
        wanted = {name: objects.build_pod(name, actor, node, started_s) for name, actor in actors.items()}
        present = {
            pods.name(pod): pod for pod in self._shared.pods.by_index(BY_NODE_INDEX, self._node) if is_actor_pod(pod)
        }
        writes = (self._sync_pod(present.get(name), wanted.get(name), actors.get(name)) for name in wanted | present)
        for error in await asyncio.gather(*writes, return_exceptions=True):
            if error is not None and not (isinstance(error, ApiError) and error.reason in STALE_CACHE_REASONS):
                raise error

    async def _sync_pod(self, pod: Pod | None, wanted: Pod | None, actor: ActorRuns | None) -> None:
        api, config = self._shared.api, self._shared.cluster
        if pod is not None and objects.is_outdated(pod, wanted):
            await api.delete(PODS, pods.name(pod), NAMESPACE, uid=pod["metadata"]["uid"], grace_period_s=0)
        elif wanted is not None and actor is not None:
            pod = pod or await api.create(PODS, wanted, NAMESPACE)
            host_ip = self._addresses[0]
            pod_ip = host_ip if actor.node == self._setup.node else nodes_gateway(config) or host_ip
            is_component = actor.role in COMPONENT_BY_ROLE and actor.node in config.nodes
            if is_component and (metrics := metrics_address(config, actor.role, actor.node)):
                pod_ip = metrics.host  # where a scraper that discovers Pods finds them
                self.metrics_addresses[f"{NAMESPACE}/{pods.name(pod)}", COMPONENT_BY_ROLE[actor.role].port] = metrics
            status = objects.build_status(pod, actor, host_ip, pod_ip, self._shared.clock.wall())
            if status != pod.get("status"):
                updated: Pod = {**pod, "status": status}
                await api.update(PODS, updated, "status")
            if self._paths is not None:  # last, so that a full disk does not keep the status from being written
                self._paths.pod(wanted["metadata"]["annotations"][MIRROR_ANNOTATION]).mkdir(parents=True, exist_ok=True)
