"""Explains from a Pod's status why the Pod is pending, crashing or not ready."""

from typing import NamedTuple

from kubus.api.meta import get_condition
from kubus.api.objects.pods import container_statuses
from kubus.runtime.objects import Object, ReadOnlyObject

DEFAULT_SCHEDULER = "default-scheduler"


class Finding(NamedTuple):
    summary: str
    message: str = ""  # the text that the scheduler or the kubelet reported


class LogSource(NamedTuple):
    container: str
    previous: bool  # whether to read the log of the container's previous run


def diagnose_pod(pod: Object) -> list[Finding]:
    """Return the reasons why a Pod is not running and ready. The list is empty for a healthy or completed Pod."""
    status = pod.get("status") or {}
    if "deletionTimestamp" in pod["metadata"]:
        finalizers = ", ".join(pod["metadata"].get("finalizers") or ())
        return [Finding("The Pod is terminating.", finalizers and f"Remaining finalizers: {finalizers}")]
    findings = []
    if status.get("reason"):
        findings.append(Finding(f"The Pod's status is {status['reason']}.", status.get("message", "")))
    if not pod["spec"].get("nodeName"):
        return [*findings, _scheduling_finding(pod)]
    for container in container_statuses(pod):
        findings += _container_findings(container)
    if not findings and status.get("phase") == "Pending":
        return [Finding(f"The kubelet of {pod['spec']['nodeName']} has not started the containers yet.")]
    ready = get_condition(status.get("conditions"), "Ready") or {}
    if not findings and status.get("phase") == "Running" and ready.get("status") == "False":
        return [Finding("The Pod is running, but is not ready.", ready.get("message", ""))]
    return findings


def log_source(pod: Object) -> LogSource | None:
    """Return the log that best explains a Pod's state, or None if no container has started."""
    started = [each for each in container_statuses(pod) if _last_exit(each) or "running" in (each.get("state") or {})]
    if not started:
        return None
    chosen = max(started, key=lambda each: (_has_failed(each), "running" in (each.get("state") or {})))
    return LogSource(chosen["name"], previous=_has_failed(chosen) and "terminated" not in (chosen.get("state") or {}))


def _scheduling_finding(pod: Object) -> Finding:
    if gates := pod["spec"].get("schedulingGates"):
        return Finding("Scheduling gates block the Pod.", ", ".join(gate["name"] for gate in gates))
    scheduled = get_condition((pod.get("status") or {}).get("conditions"), "PodScheduled") or {}
    if scheduled.get("status") == "False":
        return Finding("The scheduler found no node for the Pod.", scheduled.get("message", ""))
    return Finding(f"The scheduler {pod['spec'].get('schedulerName', DEFAULT_SCHEDULER)} has not processed the Pod.")


def _container_findings(container: ReadOnlyObject) -> list[Finding]:
    findings, name = [], container["name"]
    if _has_failed(container):
        ended = _last_exit(container)
        reason = f" ({ended['reason']})" if ended.get("reason") else ""
        summary = f"Container {name} exited with code {ended['exitCode']}{reason}."
        findings.append(Finding(summary, ended.get("message", "")))
    waiting = (container.get("state") or {}).get("waiting") or {}
    if waiting.get("reason") not in (None, "PodInitializing"):
        findings.append(Finding(f"Container {name} is waiting: {waiting['reason']}.", waiting.get("message", "")))
    return findings


def _last_exit(container: ReadOnlyObject) -> Object:
    current, previous = container.get("state") or {}, container.get("lastState") or {}
    return current.get("terminated") or previous.get("terminated") or {}


def _has_failed(container: ReadOnlyObject) -> bool:
    return not container.get("ready") and bool(_last_exit(container).get("exitCode"))
