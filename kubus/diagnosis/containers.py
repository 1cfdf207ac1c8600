"""The rules for one container.

A container without a readiness probe is ready as soon as it starts, even if its program fails soon. So a ready
container works only after it has stayed up for a while, and longer than a previous run that crashed.
"""

import dataclasses
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kubus.actors.kubelet.runtime.simulated.rules import container_behavior
from kubus.api.meta import condition_of, parse_time
from kubus.api.objects.pods import container_statuses, init_and_regular_containers, is_sidecar, is_terminal
from kubus.api.pod_reports import READINESS_LOST, StepName
from kubus.diagnosis.facts import (
    GRACE_S,
    RECENT_S,
    SLOW_START_S,
    TIMESTAMP_RESOLUTION_S,
    Facts,
    Instance,
    namespace_of,
    seconds_of,
)
from kubus.diagnosis.images import describe_similar_images
from kubus.diagnosis.model import (
    Cause,
    ContainerLog,
    Diagnosis,
    Health,
    Run,
    amended,
    failed,
    joined,
    progressing,
    subject_of,
)
from kubus.diagnosis.observations import (
    describe_command,
    describe_handler,
    describe_limit,
    is_simulated,
    latest_notice,
    reached_limits,
    report_of,
)
from kubus.diagnosis.probes import ProbeCheck
from kubus.verdict import counted

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, ContainerStateTerminated, ContainerStatus, Pod

MAX_FAILED_START_S = 10.0  # a container that failed once after a longer run did start, and need not fail again
MAX_CRASH_LOOP_RUN_S = 70.0  # the same after repeated crashes; a default liveness probe and grace period take 60 s
MIN_WORK_S = 5.0  # a server that succeeds sooner has only started a daemon, or had nothing to run
LOOP_RESTARTS = 2  # one restart can be an accident
WARM_UP_S = 300.0  # for a program that is unready without any sign of a mistake, and may be loading its data
STARTING_REASONS = (None, "ContainerCreating", "PodInitializing")
EXTERNAL_EXIT_CODES = (0, 137, 143, 255)  # also those of a container that a user or the node's shutdown has stopped
EXIT_MEANINGS = {
    126: "command not executable",
    127: "command not found",
    129: "SIGHUP",
    130: "SIGINT",
    131: "SIGQUIT",
    132: "SIGILL",
    133: "SIGTRAP",
    134: "SIGABRT",
    135: "SIGBUS",
    136: "SIGFPE",
    137: "SIGKILL",
    139: "SIGSEGV",
    141: "SIGPIPE",
    143: "SIGTERM",
    153: "SIGXFSZ",
    159: "SIGSYS",
}


def can_exit(pod: Pod, container: str) -> bool:
    """A simulated container fails only if the Pod's annotations make it exit."""
    annotations = pod["metadata"].get("annotations") or {}
    return not is_simulated(pod) or container_behavior(annotations, container, False, 0.0).run_s is not None


def instance_of(pod: Pod, status: ContainerStatus) -> Instance:
    return pod["metadata"]["uid"], status["name"], status.get("containerID", ""), status.get("restartCount", 0)


def main_log(pod: Pod) -> ContainerLog:
    return ContainerLog(namespace_of(pod), pod["metadata"]["name"], pod["spec"]["containers"][0]["name"], False)


def container_checks(pod: Pod, facts: Facts) -> list[ContainerCheck]:
    statuses = {status["name"]: status for status in container_statuses(pod)}
    specs = init_and_regular_containers(pod["spec"])
    return [ContainerCheck(pod, spec, statuses[spec["name"]], facts) for spec in specs if spec["name"] in statuses]


@dataclasses.dataclass(frozen=True)
class ContainerCheck:
    pod: Pod
    spec: Container
    status: ContainerStatus
    facts: Facts

    def find_problem(self) -> Diagnosis | None:
        """Return None if the container works, has completed, or waits for the rest of the Pod."""
        state = self.status.get("state") or {}
        if "running" in state:
            return self._check_uptime() if self.status.get("ready") else self._explain_unready()
        if ended := state.get("terminated"):
            if not ended.get("exitCode") and (is_terminal(self.pod) or not self._always_restarts):
                return None
            is_final = is_terminal(self.pod) or (
                self._restart_policy == "Never" and not self.spec.get("restartPolicyRules")
            )
            return self._report_exit("", ended, is_final or self._keeps_failing(ended))
        waiting = state.get("waiting") or {}
        reason = waiting.get("reason")
        if self._previous and reason in ("CrashLoopBackOff", *STARTING_REASONS):
            return self._report_exit("", self._previous, self._keeps_failing(self._previous))
        if reason in STARTING_REASONS:
            return None
        if "Image" in str(reason):  # the message of a back-off can omit the registry's error
            notice = latest_notice(self.pod, self.spec["name"], "Failed to pull", self.facts)
            message = notice.message if notice else waiting.get("message")
            text = joined(f"{self._title} cannot get the image {self.spec['image']}", reason, message)
            return amended(failed(self.pod, text), describe_similar_images(self.pod, self.spec, self.facts))
        return failed(self.pod, joined(f"{self._title} cannot start", reason, waiting.get("message")))

    def find_symptoms(self) -> Iterator[Diagnosis]:
        """Yield what has recently gone wrong in a container that is ready."""
        if not self.started_at:
            return
        if self._previous and self.facts.age_s(self._previous.get("finishedAt")) < RECENT_S:
            yield self._report_exit("runs, but before that ", self._previous, False)
        report = report_of(self.pod, self.facts)
        if failure := self._probe("liveness").describe_failure(
            report.now, max(seconds_of(self.started_at), self.facts.now_s - GRACE_S)
        ):
            yield self.report(f"has just failed {failure}")
        losses = self._readiness_losses()
        if losses and (failure := self._probe("readiness").describe_failure(report.now, self.facts.now_s - RECENT_S)):
            yield self.report(f"has lost its readiness {counted(losses, 'time')}, and last failed {failure}")
        yield from (self.report(f"runs, but {text}") for text in reached_limits(self.pod, self.spec, report.now))

    def report_long_run(self) -> Diagnosis | None:
        """Describe a container of a Job that has not ended yet."""
        if not self.started_at or is_sidecar(self.spec):
            return None
        text = f"has been running since {self.started_at}{self.command_note}"
        return self.report(text, run=Run(self.pod, seconds_of(self.started_at)))

    def report(
        self, text: str, has_failed: bool = False, run: Run | None = None, *, previous: bool = False
    ) -> Diagnosis:
        log = ContainerLog(namespace_of(self.pod), self.pod["metadata"]["name"], self.spec["name"], previous)
        cause = Cause(subject_of(self.pod), f"{self._title} {text}", run and dataclasses.replace(run, log=log))
        return Diagnosis(Health.FAILED if has_failed else Health.PROGRESSING, (cause,), log)

    @property
    def started_at(self) -> str | None:
        """The start of the container, if it is running."""
        return ((self.status.get("state") or {}).get("running") or {}).get("startedAt")

    @property
    def command_note(self) -> str:
        return (text := describe_command(self.spec)) and f"; {text}"

    @property
    def _is_init(self) -> bool:
        return self.spec not in self.pod["spec"]["containers"]

    @property
    def _title(self) -> str:
        kind = "init container" if self._is_init else "container"
        title = f"{kind} {self.spec['name']}"
        return f"simulated {title}" if is_simulated(self.pod) else title

    @property
    def _always_restarts(self) -> bool:
        inherited = None if self._is_init else self.pod["spec"].get("restartPolicy")
        return bool(self.spec.get("restartPolicy", inherited) == "Always")

    @property
    def _restarts(self) -> int:
        return int(self.status.get("restartCount", 0))

    @property
    def _previous(self) -> ContainerStateTerminated:
        return (self.status.get("lastState") or {}).get("terminated") or {}

    @property
    def _restart_policy(self) -> str | None:
        return self.spec.get("restartPolicy", self.pod["spec"].get("restartPolicy"))

    def _readiness_losses(self) -> int:
        """Return how often the Pod has become unready without a restart of the container."""
        notices = report_of(self.pod, self.facts).notices
        return max(0, sum(each.count for each in notices if each.reason == READINESS_LOST) - self._restarts)

    def _keeps_failing(self, ended: ContainerStateTerminated) -> bool:
        """A worker may end on purpose after some work, and rely on its restart."""
        run_s = run_duration_s(ended)
        if self._restarts < LOOP_RESTARTS or run_s > RECENT_S:
            return False
        return bool(ended.get("exitCode") or run_s < MIN_WORK_S or self._kill_reason(ended))

    def _check_uptime(self) -> Diagnosis | None:
        if not can_exit(self.pod, self.spec["name"]):
            return None
        age_s = self.facts.now_s - parse_time(self.started_at) if self.started_at else 0.0
        if age_s < -TIMESTAMP_RESOLUTION_S:
            age_s = self.facts.age_s(self.started_at)
        uptime_s = max(self.facts.watched_s.get(instance_of(self.pod, self.status), 0), age_s - TIMESTAMP_RESOLUTION_S)
        run_s, code = run_duration_s(self._previous), self._previous.get("exitCode")
        is_looping = uptime_s < self.facts.min_uptime_s + run_s and self._is_looping()
        is_suspect = is_looping or (run_s <= MAX_FAILED_START_S and (code or self._restarts >= LOOP_RESTARTS))
        required_s = self.facts.min_uptime_s + (run_s if is_suspect else 0.0)
        if uptime_s >= required_s:
            return None
        text = f"has stayed up for only {uptime_s:.1f} of {required_s:g} s"
        if not (is_suspect and self._previous):
            return progressing(self.pod, f"{self._title} {text}")
        return self._report_exit(
            f"{text}, and before that ", self._previous, is_looping and self._restarts > LOOP_RESTARTS
        )

    def _is_looping(self) -> bool:
        """Return whether the current run is likely to end as the previous one did."""
        ended = self._previous
        if not ended or run_duration_s(ended) > MAX_CRASH_LOOP_RUN_S:
            return False
        if self._restarts < LOOP_RESTARTS:
            return bool(
                self._probe("liveness").describe_failure(None, seconds_of(self.started_at) + TIMESTAMP_RESOLUTION_S)
            )
        has_crashed = ended.get("exitCode") not in EXTERNAL_EXIT_CODES or ended.get("reason") == "OOMKilled"
        return has_crashed or bool(self._kill_reason(ended))

    def _explain_unready(self) -> Diagnosis:
        age_s, ended = self.facts.age_s(self.started_at), self._previous
        if ended and age_s <= min(run_duration_s(ended), MAX_CRASH_LOOP_RUN_S) + self.facts.min_uptime_s:
            return self._report_exit("is not ready, and before that ", ended, self._is_looping())
        inspection, allowed_s = report_of(self.pod, self.facts).now, SLOW_START_S
        is_starting = self.spec.get("startupProbe") and not self.status.get("started")
        probe = self._probe("startup" if is_starting else "readiness")
        text, has_failed, is_mistaken = "is not ready", False, False
        if losses := self._readiness_losses():  # the time that the rules allow begins anew
            age_s = min(age_s, self.facts.age_s((condition_of(self.pod, "Ready") or {}).get("lastTransitionTime")))
        if self._is_init and not self._always_restarts:
            text = f"has not finished, so the containers after it cannot start{self.command_note}"
        elif probe.spec:
            allowed_s = max(allowed_s, probe.allowed_s + GRACE_S)
            if failure := probe.describe_failure(inspection):
                text = f"fails {failure}"
                if losses:
                    text = f"has lost its readiness {counted(losses, 'time')}, and {text}"
                is_mistaken = not (report_of(self.pod, self.facts).is_late or probe.may_be_warming_up(inspection))
                has_failed = age_s >= allowed_s and (is_mistaken or age_s >= WARM_UP_S)
            else:
                text = f"has not passed {probe}"
                if age_s <= probe.delay_s > 0:
                    text += f", which has initialDelaySeconds {probe.delay_s}"
        if ended and (reason := self._kill_reason(ended)):
            text += f"; it was restarted after {reason}"
        run = Run(
            self.pod,
            seconds_of(self.started_at),
            is_overdue=age_s >= allowed_s,
            has_own_fault=is_mistaken,
            probe_output=probe.output(seconds_of(self.started_at)),
        )
        diagnosis = self.report(text, has_failed, run)
        return amended(diagnosis, *reached_limits(self.pod, self.spec, inspection))

    def _report_exit(self, prefix: str, ended: ContainerStateTerminated, has_failed: bool) -> Diagnosis:
        is_own = ended.get("reason") in ("Error", "Completed")  # and not the kernel's or the runtime's
        run = Run(self.pod, seconds_of(ended.get("startedAt")), seconds_of(ended.get("finishedAt"))) if is_own else None
        if run and self._kill_reason(ended):
            output = self._probe("liveness").output(run.began_s) or self._probe("startup").output(run.began_s)
            run = dataclasses.replace(run, has_own_fault=True, probe_output=output)
        return self.report(prefix + self._describe_exit(ended), has_failed, run, previous=ended is self._previous)

    def _describe_exit(self, ended: ContainerStateTerminated) -> str:
        code, reason = ended.get("exitCode", 0), ended.get("reason", "")
        text = describe_exit_status(code, reason, self._restarts)
        if reason == "OOMKilled":
            return f"{text}: it exceeded {describe_limit(self.pod, self.spec, 'memory')}"
        if kill_reason := self._kill_reason(ended):
            return f"{text} after {kill_reason}"
        if not code and self._always_restarts and run_duration_s(ended) < MIN_WORK_S:
            return f"{text}, but its restartPolicy Always needs a command that keeps running{self.command_note}"
        if not code and self._always_restarts:
            return f"{text}, and its restartPolicy is Always"
        return joined(text, ended.get("message"))

    def _kill_reason(self, ended: ContainerStateTerminated) -> str:
        """Return why the kubelet has ended a run, or "" if it has not."""
        name, hook = self.spec["name"], (self.spec.get("lifecycle") or {}).get("postStart")
        probes = [probe for probe in map(self._probe, ("liveness", "startup")) if probe.spec]
        if not (hook or probes):
            return ""
        report = report_of(self.pod, self.facts)
        since_s = seconds_of(ended.get("startedAt")) if report.notices else 0.0  # the API may lack the latest Event
        for probe in probes:
            if latest_notice(self.pod, name, f"failed {probe.kind} probe", self.facts, since_s):
                return probe.describe_kill(report.before_kill, since_s)
        if hook and latest_notice(self.pod, name, "FailedPostStartHook", self.facts, since_s):
            errors = (step.error for step in report.steps if (step.name, step.container) == (StepName.POST_START, name))
            return joined(f"its postStart hook failed ({describe_handler(hook)})", *errors)
        return ""

    def _probe(self, kind: str) -> ProbeCheck:
        return ProbeCheck(self.pod, self.spec, kind, self.facts)


def describe_exit_status(code: int, reason: str, restarts: int = 0) -> str:
    meaning = reason if reason not in ("Error", "Completed") else EXIT_MEANINGS.get(code)
    notes = ", ".join(filter(None, [meaning, counted(restarts, "restart") if restarts else ""]))
    return f"exited with status {code}" + (notes and f" ({notes})")


def run_duration_s(ended: ContainerStateTerminated) -> float:
    """A container that could not start has the epoch as its start time."""
    started_s = seconds_of(ended.get("startedAt"))
    return max(0.0, seconds_of(ended.get("finishedAt")) - started_s) if started_s else 0.0
