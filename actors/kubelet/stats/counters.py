"""Node-wide counters of sandbox starts, container starts and exits, and Pod syncs, which outlive the Pods.

They are plain numbers, converted to Prometheus metrics only during a scrape.
"""

from collections import Counter
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.runtime.histograms import DurationHistograms, Histogram

if TYPE_CHECKING:
    from kubus.actors.kubelet.status.container_status import StatusListName
    from kubus.api_types.core_v1 import Pod, PodStatus

# These bucket bounds match the upstream kubelet, because existing queries refer to them.
POD_START_BUCKETS_S = (
    0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600,
)  # fmt: skip
_CONTAINER_TYPE_BY_STATUS_LIST: dict[StatusListName, str] = {
    "containerStatuses": "container",
    "initContainerStatuses": "init_container",
    "ephemeralContainerStatuses": "ephemeral_container",
}


class NodeCounters:
    def __init__(self) -> None:
        self.sandbox_starts = 0
        self.sandbox_faults = 0
        self.user_namespace_starts = 0  # sandbox starts of Pods with hostUsers: false
        self.user_namespace_faults = 0  # those that failed, or in which one of the first containers failed to start
        self.container_starts: Counter[str] = Counter()  # by type
        self.container_faults: Counter[tuple[str, str]] = Counter()  # by type and reason
        self.container_exits: Counter[tuple[str, str, str]] = Counter()  # by type, exit code and reason
        self.pod_starts = Histogram(POD_START_BUCKETS_S)  # seconds from first seeing a Pod until it is running
        self.worker_faults = 0  # syncs that failed on malformed Pod data
        self.pod_syncs = DurationHistograms()  # by operation: "create", "sync" or "kill"

    def count_exits(self, last: PodStatus, status: PodStatus) -> None:
        """Count the containers that are terminated in a Pod's new status, and were not in its last one."""
        for field, kind in _CONTAINER_TYPE_BY_STATUS_LIST.items():
            for container in status.get(field) or ():
                if (ended := container["state"].get("terminated")) and not any(
                    one["name"] == container["name"] and "terminated" in one.get("state", {})
                    for one in last.get(field) or ()
                ):
                    self.container_exits[kind, str(ended["exitCode"]), ended.get("reason", "")] += 1


def container_type(pod: Pod, name: str) -> str:
    if any(item["name"] == name for item in pods.init_containers(pod)):
        return "init_container"
    if any(item["name"] == name for item in pods.ephemeral_containers(pod)):
        return "ephemeral_container"
    return "container"
