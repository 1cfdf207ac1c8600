"""Pure functions that describe actors as Pods, with the names and labels of a cluster that kubeadm has created."""

import hashlib
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods.config.static_pods import build_mirror_pod
from kubus.api.config import ClusterConfig
from kubus.api.meta import is_terminating, rfc3339
from kubus.api.monitoring.targets import ACTOR_ANNOTATION, COMPONENT_BY_ROLE, NAMESPACE
from kubus.api.objects.pods import MIRROR_ANNOTATION
from kubus.runtime.release import VERSION
from kubus.runtime.supervisor.messages import ActorRuns, Run

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import ContainerStatus, Node, Pod, PodSpec, PodStatus
    from kubus.api_types.meta_v1 import ObjectMeta

CONTROL_PLANE_LABEL = "node-role.kubernetes.io/control-plane"
CONTROL_PLANE_NAMES = {"apiserver": "kube-apiserver", "state": "etcd"}


def component_of(role: str) -> tuple[str, dict[str, str]]:
    """Return the container name and the Pod labels of a role."""
    if component := COMPONENT_BY_ROLE.get(role):
        return component.name, component.labels
    if name := CONTROL_PLANE_NAMES.get(role):
        return name, {"component": name, "tier": "control-plane"}
    return role, {"component": role}


def actors_by_pod_name(config: ClusterConfig, node: str, actors: Sequence[ActorRuns]) -> dict[str, ActorRuns]:
    """Return the actors of a machine that the kubelet of `node` shows.

    These are its own, and a share of those whose nodes have no kubelet. Such nodes are dealt out to the Nodes with the
    control-plane label, or else go to the machine's first Node.
    """
    kubelets = list(dict.fromkeys(actor.node for actor in actors if actor.role == "kubelet"))
    labelled = [name for name in kubelets if name in config.nodes and CONTROL_PLANE_LABEL in config.nodes[name].labels]
    hosts = labelled or kubelets[:1]
    guests = list(dict.fromkeys(actor.node for actor in actors if actor.node not in kubelets))
    shown: dict[str, ActorRuns] = {}
    for source in (node, *(guests[hosts.index(node) :: len(hosts)] if node in hosts else ())):
        for actor in (actor for actor in actors if actor.node == source):
            component, _ = component_of(actor.role)
            suffix = actor.name.partition("@")[2] if f"{component}-{node}" in shown else node
            shown[f"{component}-{suffix}"] = actor
    return shown


def build_pod(name: str, actor: ActorRuns, node: Node, supervisor_started_s: float) -> Pod:
    """Return an actor's Pod. A new supervisor counts restarts from 0, so its Pods have another hash."""
    component, labels = component_of(actor.role)
    digest = hashlib.sha256(f"{actor.name} {supervisor_started_s}".encode()).hexdigest()[:32]
    metadata: ObjectMeta = {"name": name, "namespace": NAMESPACE, "uid": digest, "labels": labels}
    spec: PodSpec = {
        "nodeName": node["metadata"]["name"],
        "hostNetwork": True,
        "priorityClassName": "system-node-critical",
        "tolerations": [{"operator": "Exists"}],
        "containers": [{"name": component, "image": f"kubus.local/{actor.role}:{VERSION}"}],
    }
    return build_mirror_pod(
        {"metadata": {**metadata, "annotations": {ACTOR_ANNOTATION: actor.name}}, "spec": spec}, node
    )


def is_outdated(pod: Pod, wanted: Pod | None) -> bool:
    if wanted is None or is_terminating(pod):
        return True
    return pod["metadata"]["annotations"][MIRROR_ANNOTATION] != wanted["metadata"]["annotations"][MIRROR_ANNOTATION]


def build_status(pod: Pod, actor: ActorRuns, host_ip: str, pod_ip: str, now_s: float) -> PodStatus:
    """Return the Pod's status, which equals the present one if the actor has not changed."""
    container = _container_status(actor)
    status = pod.get("status") or {}
    conditions = {condition["type"]: condition for condition in status.get("conditions") or ()}
    for kind in ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled"):
        value = str(container["ready"]) if kind in ("Ready", "ContainersReady") else "True"
        if conditions.get(kind, {}).get("status") != value:
            conditions[kind] = {"type": kind, "status": value, "lastTransitionTime": rfc3339(now_s)}
            if value == "False":
                conditions[kind] |= {"reason": "ContainersNotReady", "message": actor.reason or actor.health}
    return {
        **status,
        "phase": "Running" if actor.runs else "Pending",
        "conditions": list(conditions.values()),
        "containerStatuses": [container],
        "hostIP": host_ip,
        "hostIPs": [{"ip": host_ip}],
        "podIP": pod_ip,
        "podIPs": [{"ip": pod_ip}],
        "startTime": pod["metadata"]["creationTimestamp"],
    }


def last_ended_run(actor: ActorRuns) -> Run | None:
    return next((run for run in actor.runs if run.exit_code is not None), None)


def _container_status(actor: ActorRuns) -> ContainerStatus:
    is_running = bool(actor.runs) and actor.runs[0].exit_code is None
    reason = "CrashLoopBackOff" if actor.health in ("backoff", "failed") else "ContainerCreating"
    status: ContainerStatus = {
        "name": component_of(actor.role)[0],
        "image": f"kubus.local/{actor.role}:{VERSION}",
        "imageID": "",
        "ready": actor.health == "serving",
        "started": is_running,
        "restartCount": actor.restarts,
        "state": {"waiting": {"reason": reason, "message": actor.reason or actor.health}},
        "lastState": {},
    }
    if is_running:
        status["state"] = {"running": {"startedAt": rfc3339(actor.runs[0].started_s)}}
    if actor.runs:  # log collectors notice a restart by a new ID
        status["containerID"] = f"kubus://{actor.name}-{actor.runs[0].started_s:.3f}"
    if (run := last_ended_run(actor)) and run.exit_code is not None:
        status["lastState"]["terminated"] = {
            "exitCode": run.exit_code,
            "reason": "Error" if run.exit_code else "Completed",
            "startedAt": rfc3339(run.started_s),
            "finishedAt": rfc3339(run.finished_s),
        }
    return status
