"""Converts actor statuses and API objects to the rows of the dashboard's tables."""

from typing import Any, NamedTuple, TypedDict

from kubus.api.meta import has_true_condition, parse_time
from kubus.api.objects.nodes import internal_ips, is_simulated
from kubus.api.objects.pod_summary import PodStatusSummary
from kubus.api.quantity import to_integer
from kubus.diagnosis.model import Diagnosis
from kubus.runtime.objects import Object
from kubus.runtime.supervisor.messages import ChildStatus


class OwnerReference(TypedDict, total=False):
    kind: str
    name: str
    controller: bool


class PodMetadata(TypedDict, total=False):
    name: str
    namespace: str
    uid: str
    resourceVersion: str
    creationTimestamp: str
    deletionTimestamp: str
    ownerReferences: list[OwnerReference]


class Container(TypedDict, total=False):
    name: str
    restartPolicy: str


class PodSpec(TypedDict, total=False):
    nodeName: str
    initContainers: list[Container]
    containers: list[Container]


class PodCondition(TypedDict, total=False):
    type: str
    status: str
    reason: str


class ContainerStatus(TypedDict, total=False):
    name: str
    started: bool
    ready: bool
    restartCount: int
    state: dict[str, dict[str, Any]]


class PodStatus(TypedDict, total=False):
    phase: str
    reason: str
    podIP: str
    conditions: list[PodCondition]
    initContainerStatuses: list[ContainerStatus]
    containerStatuses: list[ContainerStatus]


class PodSummary(TypedDict, total=False):
    """The Pod fields that the dashboard uses, without null fields. Decoding only these keeps large lists cheap."""

    metadata: PodMetadata
    spec: PodSpec
    status: PodStatus


Row = dict[str, Any]


class PodRow(NamedTuple):
    """A row of the dashboard's Pod table (`long_table.js`). It is sent as an array to keep large tables compact."""

    node: str
    status: str
    ready: int
    containers: int
    restarts: int
    made: int  # creation time in seconds since the epoch
    stepped: float  # time of the last observed lifecycle step, or 0
    health: str = ""  # by the latest diagnosis; empty if there is none
    faults: str = ""  # the injected faults, such as `partition`


def diagnosis_row(diagnosis: Diagnosis) -> Row:
    summary, *causes = diagnosis.summary()
    return {
        "health": diagnosis.health,
        "summary": summary,
        "message": "\n".join(map(str.strip, causes)),
        "log": "\n".join(diagnosis.log.lines) if diagnosis.log else "",
    }


def actor_row(
    status: ChildStatus, memory_mb: float, *, responding: bool = True, description: str = "", problems: str = ""
) -> Row:
    return {
        "node": status.node,
        "role": status.role,
        "pid": status.pid,
        "health": "paused" if status.is_paused else status.health,
        "leader": status.leader,
        "restarts": status.restarts,
        "memory_mb": round(memory_mb),
        "reason": status.reason,
        "responding": responding,
        "description": description,
        "problems": problems.splitlines() if status.health == "serving" else [],
    }


def node_row(node: Object) -> Row:
    status = node.get("status") or {}
    return {
        "ready": has_true_condition(node, "Ready"),
        "schedulable": not node["spec"].get("unschedulable"),
        "room": to_integer((status.get("allocatable") or {}).get("pods", 0)),
        "address": next(iter(internal_ips(node)), ""),
        "simulated": is_simulated(node),
    }


def pod_row(pod: Object, stepped: float = 0) -> PodRow:
    summary = PodStatusSummary(pod)
    return PodRow(
        node=pod["spec"].get("nodeName", ""),
        status=summary.reason or "Unknown",
        ready=summary.ready,
        containers=summary.total,
        restarts=summary.restarts,
        made=int(parse_time(pod["metadata"]["creationTimestamp"])),
        stepped=stepped,
    )
