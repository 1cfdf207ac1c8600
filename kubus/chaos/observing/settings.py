"""What a recording observes, whichever program takes its steps."""

import math
from collections.abc import Callable, Sequence

import msgspec

from kubus.chaos.faults import (
    NODE_POWER_LOSS,
    RECOVERY_TIMEOUT_S,
    ApplicationFault,
    InvalidFaultsError,
    PodFault,
    PodKillFault,
    PodSelection,
    ScheduledFault,
    check_selector,
    sides_of,
)
from kubus.chaos.observing.probe import PROBE_TIMEOUT_S, InvalidProbeError, describe_probe
from kubus.chaos.recording.timeline import Timeline
from kubus.chaos.web.traffic import Traffic
from kubus.chaos.workload.datastore import DATASTORE
from kubus.chaos.workload.definition import Workload, check_function
from kubus.chaos.workload.members import Leader
from kubus.runtime.names import parse_namespace


class RecordingSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The subjects of a test, the work that they get, and their limits."""

    pods: str = ""  # a label selector
    namespace: str = "default"  # of `pods` and the workload's members
    watched_pods: tuple[str, str] | None = None  # in a replay, the namespace and the `pods` of the recorded run
    actors: tuple[str, ...] = ()  # names, roles or nodes; if this or `pods` is set, seeded faults strike nothing else
    workload: Workload | None = None
    leader: Leader = ""
    traffic: Traffic | None = None
    probe: str | Callable[[], object] = ""
    gap_s: float = 0.0
    probe_timeout_s: float = PROBE_TIMEOUT_S
    omitted_probe: str = ""  # a recorded probe that a replay does not run
    recovery_timeout_s: float | None = None
    on_verdict: Callable[[Timeline], object] | None = None  # gets each run, including one that is interrupted

    def validate(self) -> None:
        """Raises InvalidFaultsError, InvalidProbeError, or TypeError for a function with a wrong signature."""
        try:
            parse_namespace(self.namespace)
            for selector in self._selectors():
                if selector != "":
                    check_selector(selector)
        except ValueError as error:
            raise InvalidFaultsError(str(error)) from None
        if callable(self.leader):
            check_function("leader", self.leader, ("db",))
        if self.probe and not isinstance(self.probe, str):
            check_function("a probe that is neither a command nor a URL", self.probe, ())
        if not self.probe_timeout_s > 0:
            raise InvalidProbeError("the probe timeout must be greater than 0")
        if not isinstance(self.traffic, Traffic | None):
            raise TypeError(f"traffic must be a kubus.Traffic, not {self.traffic!r}")
        if self.traffic and not self.selected_pods:
            raise InvalidFaultsError("traffic to a URL needs a selector for the Pods that serve it")
        if self.namespace != "default" and not (self.pods or self.has_members):
            raise InvalidFaultsError("a namespace needs a selector for Pods")
        if (limit_s := self.recovery_timeout_s) is not None and not 0 < limit_s < math.inf:
            raise InvalidFaultsError(f"the recovery timeout must be greater than 0, not {limit_s!r}")

    def _selectors(self) -> list[str]:
        return [self.pods, "" if callable(self.leader) else self.leader]

    def describe_unused(self) -> list[str]:
        """Return an error message for each argument that has no effect."""
        has_idle_gap = self.gap_s and (self.workload is None or self.workload.read is not None)
        if not (self.probe or self.omitted_probe) and (has_idle_gap or self.probe_timeout_s != PROBE_TIMEOUT_S):
            return ["gap_s and probe_timeout_s have no effect without a probe"]
        return []

    def note_in(self, timeline: Timeline) -> None:
        """Store the settings that the checks and a replay need. A timeline never has code."""
        timeline.pods, timeline.actors = self.selected_pods, list(self.actors)
        timeline.leader = self.leader if isinstance(self.leader, str) else ""
        timeline.probe, timeline.omitted_probe = describe_probe(self.probe), self.omitted_probe
        timeline.waived = self.waived
        timeline.gap_s, timeline.probe_timeout_s = self.gap_s, self.probe_timeout_s
        timeline.recovery_timeout_s, timeline.given_recovery_timeout_s = self.recovery_limit_s, self.recovery_timeout_s

    @property
    def waived(self) -> list[str]:
        """The names of the promises that the store does not make."""
        return list(dict.fromkeys(self.workload.waive)) if self.workload else []

    @property
    def expects_changes(self) -> bool:
        """Whether Pods may be scaled or updated on purpose. That is so unless a program knows all of its steps."""
        return True

    @property
    def has_application(self) -> bool:
        """Whether the user's Pods get work, so that the cluster needs none."""
        return self.has_members or bool(self.traffic or self.pods)

    @property
    def has_members(self) -> bool:
        """Whether there is a workload whose members are Pods."""
        return self.workload is not None and self.workload is not DATASTORE

    @property
    def selected_pods(self) -> tuple[str, str] | None:
        return (self.namespace, self.pods) if self.pods else self.watched_pods

    @property
    def subjects(self) -> list[PodSelection]:
        """The Pods under test, whether or not a fault strikes them."""
        members = (self.namespace, self.workload.members) if self.workload and self.workload.members else None
        pairs = dict.fromkeys(filter(None, (members, self.selected_pods)))
        return [PodSelection((namespace,), selector) for namespace, selector in pairs]

    @property
    def recovery_limit_s(self) -> float:
        """A workload's own limit counts from the recovery of its Pods, so it can only extend their time."""
        workload_s = self.workload.recovery_timeout_s if self.workload else 0.0
        return self.recovery_timeout_s or max(workload_s, RECOVERY_TIMEOUT_S)

    def spares_cluster(self, steps: Sequence[ScheduledFault]) -> bool:
        """Return whether a run tests only an application, and so needs no test objects and no restarts of actors."""
        return self.has_application and all(isinstance(step.fault, ApplicationFault) for step in steps)

    def confining_namespaces(self, steps: Sequence[ScheduledFault]) -> set[str]:
        """Return the only namespaces that a run affects, or none if it can affect the whole cluster."""
        sides = [*self.subjects, *(side for step in steps for side in sides_of(step.fault))]
        effects = [step.fault.effect for step in steps if isinstance(step.fault, PodFault)]
        if not self.spares_cluster(steps) or NODE_POWER_LOSS in effects or any(side.all_namespaces for side in sides):
            return set()
        return {namespace for side in sides for namespace in side.namespaces}

    def select_members(self, steps: Sequence[ScheduledFault]) -> tuple[str, str]:
        """Return the namespace and the label selector of the workload's members. Raises InvalidFaultsError."""
        faults = [step.fault for step in steps]
        struck = {(each.namespace, each.selector) for each in faults if isinstance(each, PodKillFault)}
        struck |= {(each.pods.namespaces[0], each.pods.labels) for each in faults if isinstance(each, PodFault)}
        namespace, selector = struck.pop() if len(struck) == 1 else (self.namespace, self.pods)
        if not (selector := (self.workload and self.workload.members) or selector):
            raise InvalidFaultsError("a workload needs a selector for Pods, or one for its members")
        return namespace, selector
