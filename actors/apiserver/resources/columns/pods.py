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
from kubus.api.objects.pod_summary import PodStatusSummary


def _format_ready_count(pod: dict) -> str:
    summary = PodStatusSummary(pod)
    return f"{summary.ready}/{summary.total}"


def _format_restarts(pod: dict) -> Elapsed | str:
    summary = PodStatusSummary(pod)
    if summary.restarts and summary.last_restart:
        return Elapsed(summary.last_restart, f"{summary.restarts} ({{}} ago)")
    return str(summary.restarts)


def format_pod_status(pod: dict) -> str:
    """Return the STATUS column of `kubectl get pods`."""
    return PodStatusSummary(pod).reason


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
