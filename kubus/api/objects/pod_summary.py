"""The READY, STATUS and RESTARTS of a Pod, as kubectl and the dashboard show them."""

from kubus.api.meta import Object
from kubus.api.objects.pods import TERMINAL_PHASES, sidecars

_NODE_LOST_REASON = "NodeLost"


class PodStatusSummary:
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
        finished = ((status.get("lastState") or {}).get("terminated") or {}).get("finishedAt") or ""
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
