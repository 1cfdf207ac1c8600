"""Table columns for Pods, including READY, STATUS and RESTARTS."""

from kubus.actors.apiserver.resources.columns.cells import (
    AGE_COLUMN,
    NAME_COLUMN,
    NONE,
    WIDE_PRIORITY,
    computed_column,
    read_path,
    string_column,
)
from kubus.actors.apiserver.resources.columns.durations import Elapsed
from kubus.actors.apiserver.resources.resource import Column
from kubus.api.meta import Object
from kubus.api.objects.pods import TERMINAL_PHASES, sidecars

_NODE_LOST_REASON = "NodeLost"


class _PodStatusSummary:
    """The status reason, ready count and restart count of a Pod, derived from its container statuses."""

    def __init__(self, pod: Object) -> None:
        self.pod, self.spec, self.status = pod, pod.get("spec") or {}, pod.get("status") or {}
        self.reason: str = self.status.get("reason") or self.status.get("phase", "")
        self.restarts, self.ready = 0, 0
        self.last_restart = ""
        self.sidecars = {container.get("name") for container in sidecars(self.spec)}
        self.total = len(self.spec.get("containers") or ()) + len(self.sidecars)
        if self._find_condition("PodScheduled").get("reason") == "SchedulingGated":
            self.reason = "SchedulingGated"
        initializing = self._summarize_init_containers()
        if not initializing or self._find_condition("Initialized").get("status") == "True":
            self._summarize_containers()
        self._set_reason_if_deleted()

    def _find_condition(self, kind: str) -> Object:
        return next((c for c in self.status.get("conditions") or () if c.get("type") == kind), {})

    def _count_restarts(self, status: Object) -> None:
        self.restarts += status.get("restartCount", 0)
        finished = read_path(status, "lastState.terminated.finishedAt", "")
        self.last_restart = max(self.last_restart, finished)

    def _summarize_init_containers(self) -> bool:
        """Return whether an init container is unfinished. If so, set `reason` to the STATUS that kubectl shows."""
        total = len(self.spec.get("initContainers") or ())
        for i, status in enumerate(self.status.get("initContainerStatuses") or ()):
            self._count_restarts(status)
            state = status.get("state") or {}
            terminated, waiting = state.get("terminated"), state.get("waiting") or {}
            if terminated is not None and terminated.get("exitCode", 0) == 0:
                continue
            if status.get("name") in self.sidecars and status.get("started"):
                self.ready += bool(status.get("ready"))
                continue
            if terminated is not None:
                self.reason = "Init:" + _termination_reason(terminated)
            elif waiting.get("reason") and waiting["reason"] != "PodInitializing":
                self.reason = "Init:" + waiting["reason"]
            else:
                self.reason = f"Init:{i}/{total}"
            return True
        return False

    def _summarize_containers(self) -> None:
        self.restarts, self.last_restart = 0, ""
        for status in self.status.get("initContainerStatuses") or ():
            if status.get("name") in self.sidecars:
                self._count_restarts(status)
        running = False
        for status in reversed(self.status.get("containerStatuses") or ()):
            self._count_restarts(status)
            state = status.get("state") or {}
            waiting, terminated = state.get("waiting") or {}, state.get("terminated")
            if waiting.get("reason"):
                self.reason = waiting["reason"]
            elif terminated is not None:
                self.reason = _termination_reason(terminated)
            elif status.get("ready") and state.get("running") is not None:
                running = True
                self.ready += 1
        if self.reason == "Completed" and running:
            self.reason = "Running" if self._find_condition("Ready").get("status") == "True" else "NotReady"

    def _set_reason_if_deleted(self) -> None:
        if not self.pod["metadata"].get("deletionTimestamp"):
            return
        if self.status.get("reason") == _NODE_LOST_REASON:
            self.reason = "Unknown"
        elif self.status.get("phase") not in TERMINAL_PHASES:
            self.reason = "Terminating"


def _termination_reason(terminated: Object) -> str:
    if terminated.get("reason"):
        return terminated["reason"]
    if terminated.get("signal"):
        return f"Signal:{terminated['signal']}"
    return f"ExitCode:{terminated.get('exitCode', 0)}"


def _format_ready_count(pod: dict) -> str:
    summary = _PodStatusSummary(pod)
    return f"{summary.ready}/{summary.total}"


def _format_restarts(pod: dict) -> Elapsed | str:
    summary = _PodStatusSummary(pod)
    if summary.restarts and summary.last_restart:
        return Elapsed(summary.last_restart, f"{summary.restarts} ({{}} ago)")
    return str(summary.restarts)


def format_pod_status(pod: dict) -> str:
    """Return the STATUS column of `kubectl get pods`."""
    return _PodStatusSummary(pod).reason


def _pod_ip(pod: dict) -> str:
    ips = read_path(pod, "status.podIPs") or [{}]
    return ips[0].get("ip") or read_path(pod, "status.podIP") or NONE


def _format_readiness_gates(pod: dict) -> str:
    gates = read_path(pod, "spec.readinessGates", [])
    if not gates:
        return NONE
    wanted = {gate.get("conditionType") for gate in gates}
    met = sum(c.get("type") in wanted and c.get("status") == "True" for c in read_path(pod, "status.conditions", []))
    return f"{met}/{len(gates)}"


POD_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    computed_column("Ready", _format_ready_count),
    computed_column("Status", format_pod_status),
    computed_column("Restarts", _format_restarts),
    AGE_COLUMN,
    computed_column("IP", _pod_ip, WIDE_PRIORITY),
    string_column("Node", "spec.nodeName", NONE, WIDE_PRIORITY),
    string_column("Nominated Node", "status.nominatedNodeName", NONE, WIDE_PRIORITY),
    computed_column("Readiness Gates", _format_readiness_gates, WIDE_PRIORITY),
)
