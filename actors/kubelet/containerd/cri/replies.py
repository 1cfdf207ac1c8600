"""Conversion of CRI responses and containerd events into the kubelet's types."""

from google.protobuf.message import DecodeError

from kubus.actors.kubelet.runtime.runtime import (
    ContainerStats,
    ContainerStatus,
    EventKind,
    HandlerFeatures,
    PodSandbox,
    RuntimeEvent,
    RuntimeFeatures,
    RuntimeState,
    RuntimeStatus,
    SandboxStatus,
)
from kubus.containerd.containers import parse_container
from kubus.containerd.errors import was_start_cancelled_before_process_ran
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.proto import events_pb2, task_events_pb2


def parse_pod_sandbox(message: cri.PodSandbox | cri.PodSandboxStatus) -> PodSandbox:
    return PodSandbox(
        id=message.id,
        pod_uid=message.metadata.uid,
        pod_name=message.metadata.name,
        pod_namespace=message.metadata.namespace,
        attempt=message.metadata.attempt,
        ready=message.state == cri.SANDBOX_READY,
        created_ns=message.created_at,
        annotations=dict(message.annotations),
    )


def parse_sandbox_status(message: cri.PodSandboxStatus) -> SandboxStatus:
    ips = [message.network.ip, *(extra.ip for extra in message.network.additional_ips)]
    host_network = message.linux.namespaces.options.network == cri.NODE
    return SandboxStatus(
        sandbox=parse_pod_sandbox(message),
        ips=() if host_network else tuple(ip for ip in ips if ip),
        host_network=host_network,
    )


def parse_runtime_state(sandboxes: cri.ListPodSandboxResponse, containers: cri.ListContainersResponse) -> RuntimeState:
    return RuntimeState(
        sandboxes=[parse_pod_sandbox(item) for item in sandboxes.items],
        containers=[parse_container(item) for item in containers.containers],
    )


def parse_container_status(message: cri.ContainerStatus, sandbox_id: str) -> ContainerStatus:
    container = cri.Container(
        id=message.id,
        pod_sandbox_id=sandbox_id,
        metadata=message.metadata,
        image=message.image,
        image_ref=message.image_id or message.image_ref,
        state=message.state,
        created_at=message.created_at,
        labels=dict(message.labels),
        annotations=dict(message.annotations),
    )
    if was_start_cancelled_before_process_ran(message.reason, message.message):
        container.state = cri.CONTAINER_CREATED
    return ContainerStatus(
        container=parse_container(container),
        exit_code=message.exit_code,
        reason=message.reason,
        message=message.message,
        started_ns=max(0, message.started_at),
        finished_ns=max(0, message.finished_at),
        log_path=message.log_path,
        image_ref=message.image_ref,
        user=_parse_container_user(message),
    )


def _parse_container_user(message: cri.ContainerStatus) -> tuple[int, int, tuple[int, ...]] | None:
    if not message.HasField("user"):
        return None
    user = message.user.linux
    return user.uid, user.gid, tuple(user.supplemental_groups)


NO_RUNTIME_FEATURES = RuntimeFeatures()


def parse_runtime_features(message: cri.StatusResponse) -> RuntimeFeatures:
    """Return the features that the runtime reports. containerd 1.x reports none."""
    handlers = {
        item.name: HandlerFeatures(item.features.recursive_read_only_mounts, item.features.user_namespaces)
        for item in message.runtime_handlers
    }
    return RuntimeFeatures(message.features.supplemental_groups_policy, handlers)


def parse_runtime_status(message: cri.RuntimeStatus, features: RuntimeFeatures = NO_RUNTIME_FEATURES) -> RuntimeStatus:
    by_type = {condition.type: condition for condition in message.conditions}
    failures = [f"{item.type}: {item.reason}: {item.message}" for item in message.conditions if not item.status]
    return RuntimeStatus(
        runtime_ready="RuntimeReady" in by_type and by_type["RuntimeReady"].status,
        network_ready="NetworkReady" in by_type and by_type["NetworkReady"].status,
        message="; ".join(failures),
        features=features,
    )


def parse_container_stats(message: cri.ContainerStats) -> ContainerStats:
    return ContainerStats(
        id=message.attributes.id,
        cpu_ns=message.cpu.usage_core_nano_seconds.value,
        memory_bytes=message.memory.working_set_bytes.value,
        rootfs_bytes=message.writable_layer.used_bytes.value,
    )


def parse_runtime_event(envelope: events_pb2.Envelope) -> RuntimeEvent | None:
    """Convert a containerd event. Return None for an irrelevant one, such as the exit of an exec process."""
    kind = envelope.event.type_url.rpartition("/")[2]
    payload = envelope.event.value
    try:
        if kind == "containerd.events.TaskExit":
            exited = task_events_pb2.TaskExit.FromString(payload)
            if exited.id not in ("", exited.container_id):
                return None
            return RuntimeEvent(EventKind.EXITED, exited.container_id, exited.exit_status)
        if kind == "containerd.events.TaskStart":
            return RuntimeEvent(EventKind.STARTED, task_events_pb2.TaskStart.FromString(payload).container_id)
        if kind == "containerd.events.TaskOOM":
            return RuntimeEvent(EventKind.OOM, task_events_pb2.TaskOOM.FromString(payload).container_id)
        if kind == "containerd.events.ContainerDelete":
            return RuntimeEvent(EventKind.REMOVED, task_events_pb2.ContainerDelete.FromString(payload).id)
    except DecodeError:
        return None  # events are only hints, so a malformed one is ignored
    return None
