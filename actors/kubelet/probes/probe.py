"""The state machine for one container instance's startup, liveness and readiness probes. `prober` does the I/O.

Liveness and readiness probes wait until the startup probe succeeds, after which the startup probe stops. A result takes
effect after `failureThreshold` consecutive failures or `successThreshold` consecutive successes. All probing stops once
a startup or liveness probe has failed, because the container will be killed.
"""

import enum
from collections.abc import Container
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from kubus.actors.kubelet.pods.kuberuntime.compute import ProbeHealth

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.core_v1 import Probe

DEFAULT_PERIOD_S = 10
DEFAULT_TIMEOUT_S = 1
DEFAULT_SUCCESS_THRESHOLD = 1
DEFAULT_FAILURE_THRESHOLD = 3


class ProbeKind(enum.Enum):
    STARTUP = "Startup"
    LIVENESS = "Liveness"
    READINESS = "Readiness"


SPEC_FIELD_BY_PROBE_KIND: dict[ProbeKind, Literal["startupProbe", "livenessProbe", "readinessProbe"]] = {
    ProbeKind.STARTUP: "startupProbe",
    ProbeKind.LIVENESS: "livenessProbe",
    ProbeKind.READINESS: "readinessProbe",
}


@dataclass(frozen=True, slots=True)
class ProbeSpec:
    handler: Probe  # the probe itself: exec | httpGet | tcpSocket | grpc
    initial_delay_s: float
    period_s: float
    timeout_s: float
    success_threshold: int
    failure_threshold: int
    grace_s: float | None

    @staticmethod
    def from_probe(probe: Probe) -> ProbeSpec:
        grace = probe.get("terminationGracePeriodSeconds")
        return ProbeSpec(
            handler=probe,
            initial_delay_s=float(probe.get("initialDelaySeconds") or 0),
            period_s=float(probe.get("periodSeconds") or DEFAULT_PERIOD_S),
            timeout_s=float(probe.get("timeoutSeconds") or DEFAULT_TIMEOUT_S),
            success_threshold=int(probe.get("successThreshold") or DEFAULT_SUCCESS_THRESHOLD),
            failure_threshold=int(probe.get("failureThreshold") or DEFAULT_FAILURE_THRESHOLD),
            grace_s=None if grace is None else float(grace),
        )


@dataclass(slots=True)
class _ProbeState:
    """The state of one probe: whether it currently passes, and how many equal results it has had in a row."""

    spec: ProbeSpec
    verdict: bool
    due_s: float
    last: bool | None = None
    streak: int = 0

    def observe(self, passed: bool) -> None:
        self.streak = self.streak + 1 if passed == self.last else 1
        self.last = passed
        threshold = self.spec.success_threshold if passed else self.spec.failure_threshold
        if self.streak >= threshold:
            self.verdict = passed


class ContainerProbes:
    """The probes of one running container instance. Times are the caller's monotonic seconds."""

    def __init__(self, container: core_v1.Container, started_s: float):
        self._states: dict[ProbeKind, _ProbeState] = {}
        for kind, field in SPEC_FIELD_BY_PROBE_KIND.items():
            if container.get(field):
                spec = ProbeSpec.from_probe(container[field])
                self._states[kind] = _ProbeState(spec, kind is ProbeKind.LIVENESS, started_s + spec.initial_delay_s)
        self._failed: ProbeKind | None = None
        self._is_terminating = False

    @staticmethod
    def has_probes(container: core_v1.Container) -> bool:
        return any(container.get(field) for field in SPEC_FIELD_BY_PROBE_KIND.values())

    def spec(self, kind: ProbeKind) -> ProbeSpec:
        return self._states[kind].spec

    @property
    def health(self) -> ProbeHealth:
        startup = self._states.get(ProbeKind.STARTUP)
        readiness = self._states.get(ProbeKind.READINESS)
        started = startup is None or startup.verdict
        return ProbeHealth(
            started=started,
            ready=started and self._failed is None and (readiness is None or readiness.verdict),
            failed=self._failed.value if self._failed else "",
            grace_s=self._states[self._failed].spec.grace_s if self._failed else None,
        )

    def mark_terminating(self) -> None:
        """Mark the container as terminating, so that only its readiness probe continues."""
        self._is_terminating = True

    def next_due(self, excluding: Container[ProbeKind] = ()) -> tuple[float, ProbeKind] | None:
        """Return the time and kind of the next probe to run, or None. The probe kinds in `excluding` are excluded."""
        states = self._states.items()
        due = [(state.due_s, kind) for kind, state in states if kind not in excluding and self._is_active(kind)]
        return min(due, key=lambda item: item[0], default=None)

    def mark_probe_started(self, kind: ProbeKind, now_s: float) -> None:
        """Record that a probe has started. The next run is due one period later, regardless of this run's duration."""
        state = self._states[kind]
        state.due_s = max(state.due_s, now_s - state.spec.period_s) + state.spec.period_s

    def record_result(self, kind: ProbeKind, passed: bool) -> bool:
        """Record a result and return whether `health` changed. Late results of a stopped probe are ignored."""
        if not self._is_active(kind):
            return False
        before = self.health
        state = self._states[kind]
        state.observe(passed)
        if kind is not ProbeKind.READINESS and not passed and state.streak >= state.spec.failure_threshold:
            self._failed = kind
        return self.health != before

    def restore_state(self, started: bool, ready: bool) -> None:
        """Restore the started and ready state after a kubelet restart, until new results replace it."""
        if ProbeKind.STARTUP in self._states:
            self._states[ProbeKind.STARTUP].verdict = started
        if ProbeKind.READINESS in self._states:
            self._states[ProbeKind.READINESS].verdict = ready

    def _is_active(self, kind: ProbeKind) -> bool:
        if self._failed is not None or (self._is_terminating and kind is not ProbeKind.READINESS):
            return False
        startup = self._states.get(ProbeKind.STARTUP)
        waiting_for_start = startup is not None and not startup.verdict
        return waiting_for_start if kind is ProbeKind.STARTUP else not waiting_for_start
