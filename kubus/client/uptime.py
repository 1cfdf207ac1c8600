"""The evidence that a ready Pod stays up.

A container without a readiness probe is ready as soon as it starts, even if its program exits at once. So `wait`
accepts a ready Pod only after the same instances of its containers have been running for a while.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from kubus.actors.kubelet.messages import SIMULATED_RUNTIME_NAME
from kubus.actors.kubelet.runtime.simulated.rules import container_behavior
from kubus.api.meta import parse_time
from kubus.api.monitoring.targets import is_actor_pod
from kubus.api.objects.pods import container_statuses, long_running_containers

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import ContainerStatus
    from kubus.runtime.objects import Object

# Covers an interpreter that fails while it loads the program, and the kubelet's delay in reporting the exit.
MIN_UPTIME_S = 2.0
MAX_CRASH_LOOP_RUN_S = 10.0  # a container that failed after a longer run did start, and is not expected to fail again
TIMESTAMP_RESOLUTION_S = 1.0


class UptimeObserver:
    """Remembers since when each container has been seen running, during one call of `wait`."""

    def __init__(
        self, *, monotonic: Callable[[], float] = time.monotonic, wall: Callable[[], float] = time.time
    ) -> None:
        self._monotonic = monotonic
        self._wall = wall
        self._first_seen_s: dict[tuple[str, str, str, int], float] = {}

    def check(self, pod: Object) -> str:
        """Return why a ready Pod has not shown yet that it stays up, or "" if it has."""
        if is_actor_pod(pod):  # it is ready only while its actor passes health checks
            return ""
        statuses = {status["name"]: status for status in container_statuses(pod)}
        reasons = [
            self._check_container(pod, statuses[name])
            for container in long_running_containers(pod["spec"])
            if (name := container["name"]) in statuses and self._can_exit(pod, name)
        ]
        return "; ".join(filter(None, reasons))

    def _can_exit(self, pod: Object, container: str) -> bool:
        """A simulated container fails only if the Pod's annotations make it exit."""
        annotations = pod["metadata"].get("annotations") or {}
        return not is_simulated(pod) or container_behavior(annotations, container, False, 0.0).run_s is not None

    def _check_container(self, pod: Object, status: ContainerStatus) -> str:
        running = (status.get("state") or {}).get("running")
        if running is None:
            return f"container {status['name']} is not running"
        instance = pod["metadata"]["uid"], status["name"], status.get("containerID", ""), status.get("restartCount", 0)
        now_s = self._monotonic()
        uptime_s = now_s - self._first_seen_s.setdefault(instance, now_s)
        # The clock of a simulated cluster may be ahead, which only makes this estimate lower.
        if started_at := running.get("startedAt"):
            uptime_s = max(uptime_s, self._wall() - parse_time(started_at) - TIMESTAMP_RESOLUTION_S)
        required_s = MIN_UPTIME_S + _failed_run_s(status)
        if uptime_s >= required_s:
            return ""
        return f"container {status['name']} has stayed up for only {uptime_s:.1f} of {required_s:g} s"


def is_simulated(pod: Object) -> bool:
    """Return whether a Pod's containers were started by a simulated node."""
    prefix = f"{SIMULATED_RUNTIME_NAME}://"
    return any(status.get("containerID", "").startswith(prefix) for status in container_statuses(pod))


def _failed_run_s(status: ContainerStatus) -> float:
    """Return how long a container's previous instance ran, if it failed soon after its start, and otherwise 0."""
    previous = (status.get("lastState") or {}).get("terminated") or {}
    started_at, finished_at = previous.get("startedAt"), previous.get("finishedAt")
    if not (previous.get("exitCode") and started_at and finished_at):
        return 0.0
    run_s = parse_time(finished_at) - parse_time(started_at)
    return run_s if 0 < run_s <= MAX_CRASH_LOOP_RUN_S else 0.0
