"""Dependencies shared by all nodes of one kubelet process, which can simulate many nodes."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods.isolation import NetworkIsolation
from kubus.actors.kubelet.pods.pod_workers.sync_queue import SyncQueue
from kubus.actors.kubelet.server.port import KUBELET_PORT
from kubus.actors.kubelet.status.write_slots import WriteSlots
from kubus.api.client import ApiClient
from kubus.api.client.events import EventBroadcaster
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.runtime.clock import Clock
from kubus.runtime.informer import Informer
from kubus.runtime.task_throttle import TaskThrottle

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Node, Pod, Service

BY_NODE_INDEX = "by-node"  # the name of the Pod informer's index by node name

Spawn = Callable[[Coroutine[Any, Any, Any], str], "asyncio.Task[Any]"]


def node_name_index_keys(pod: Pod) -> list[str]:
    """Return the keys under which the informer indexes a Pod by the name of its node."""
    return [pod["spec"].get("nodeName") or ""]


@dataclass(frozen=True, slots=True)
class SharedDependencies:
    cluster: ClusterConfig
    config: NodeConfig
    data_dir: Path
    owner: str  # the data directory's ID, which marks this cluster's containers
    api: ApiClient
    broadcaster: EventBroadcaster
    status_writes: WriteSlots  # limits concurrent Pod status writes
    heartbeats: asyncio.Semaphore  # limits Node writes, which must not queue behind Pods
    nodes: Informer[Node]
    pods: Informer[Pod]  # with an index BY_NODE_INDEX
    services: Informer[Service] | None  # None with simulated nodes
    spawn: Spawn
    clock: Clock
    log: FilteringBoundLogger
    port: int = KUBELET_PORT  # the HTTPS port
    isolation: NetworkIsolation | None = None  # None on simulated nodes, which have no network traffic
    turns: TaskThrottle = field(default_factory=TaskThrottle)  # throttles Pod workers
    sandbox_check_record: Path | None = None  # remembers that a test sandbox has started; None disables the test
    sync_queue: SyncQueue | None = None  # None with a real node
    keep_renewing: Callable[[str, int], Awaitable[int]] | None = None  # of a LeaseRenewer; None with a single node

    def paths_of(self, node: str) -> KubeletPaths:
        root = self.data_dir / "nodes" / node
        if self.services is None:
            return KubeletPaths(root)
        return KubeletPaths.detect(root, private_host_paths=bool(self.cluster.private_host_paths))
