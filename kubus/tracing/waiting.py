"""Explains what an unfinished change waits for, from its running steps and the status of the objects that it wrote."""

from collections.abc import Iterator, Sequence

from kubus.api.meta import Object, condition_of, is_terminating
from kubus.api.objects.pods import container_statuses, is_ready, is_terminal
from kubus.api.objects.rollout import is_rolled_out
from kubus.tracing.model import Span
from kubus.verdict import counted

WORKLOAD_KINDS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController")
# The message of another reason can come from the container runtime, which may quote an environment variable.
REASONS_WITH_SAFE_MESSAGE = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "CreateContainerConfigError")


def running_steps(tree: Sequence[Span]) -> Iterator[str]:
    calls = {span.parent_id: span.name for span in tree if span.kind == "call" and span.end_s is None}
    for span in tree:
        if span.kind == "work" and span.end_s is None:
            call = f", which waits for {calls[span.id]}" if span.id in calls else ""
            yield f"{span.actor} is still running {span.name} {span.object}{call}."


def unfinished_state(found: Object) -> str:
    """Return the rest of a sentence that begins with the object's name, or "" if nothing is left to do."""
    metadata, status = found["metadata"], found.get("status")
    if is_terminating(found):
        finalizers = ", ".join(metadata.get("finalizers") or ())
        return f"is terminating, and waits for {f'the finalizers {finalizers}' if finalizers else 'its kubelet'}"
    if found.get("kind") == "Pod" and found.get("apiVersion") == "v1":
        return _unfinished_pod(found)
    status = status if isinstance(status, dict) else {}
    is_workload = found.get("kind") in WORKLOAD_KINDS and found.get("apiVersion") in ("v1", "apps/v1")
    observed = status.get("observedGeneration", 0 if is_workload else None)
    if isinstance(observed, int) and observed < metadata.get("generation", 0):
        return f"waits for its controller to observe generation {metadata['generation']}"
    if not is_workload or is_rolled_out(found):
        return ""
    if failure := condition_of(found, "ReplicaFailure"):
        return f"cannot create or delete Pods: {failure.get('message')}"
    available = status.get("availableReplicas", status.get("numberAvailable", 0))
    wanted = status.get("desiredNumberScheduled", found["spec"].get("replicas", 1))
    updated = f", and {status.get('updatedReplicas', 0)} updated" if found["kind"] == "Deployment" else ""
    return f"wants {counted(wanted, 'Pod')}, and has {available} available{updated}"


def _unfinished_pod(pod: Object) -> str:
    if is_ready(pod) or is_terminal(pod):
        return ""
    if not pod["spec"].get("nodeName"):
        message = (condition_of(pod, "PodScheduled") or {}).get("message")
        return f"waits for a node: {message}" if message else "waits for the scheduler"
    for container in container_statuses(pod):
        state = container.get("state") or {}
        if (waiting := state.get("waiting")) and waiting.get("reason") != "PodInitializing":
            message = waiting.get("message") if waiting.get("reason") in REASONS_WITH_SAFE_MESSAGE else ""
            return ": ".join(filter(None, [f"waits for container {container['name']}", waiting.get("reason"), message]))
        if "running" in state and not container.get("ready"):
            return f"waits for container {container['name']} to become ready"
    return f"waits for the kubelet of {pod['spec']['nodeName']} to report it ready"
