"""Pure functions that compute the ContainerStatus of each container in a Pod.

Data that the runtime has lost, through garbage collection or a machine failure, comes from the previous status.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Literal

from msgspec import Struct, field

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.compute import HealthByContainerId, restart_count_of
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, has_exited, has_succeeded, is_alive, is_running
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import (
    has_restart_all_containers_rule,
    last_restart_all_containers_time_ns,
    should_restart_after_exit,
)
from kubus.actors.kubelet.runtime.runtime import ContainerState, ContainerStatus
from kubus.api import features
from kubus.api.meta import is_terminating, rfc3339
from kubus.api.objects.pods import TERMINAL_PHASES, is_sidecar

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.core_v1 import (
        Container,
        ContainerStateTerminated,
        ContainerStateWaiting,
        LinuxContainerUser,
        Pod,
        PodStatus,
        ResourceRequirements,
        ResourceStatus,
        VolumeMountStatus,
    )

MAX_WAITING_MESSAGE_CHARS = 4096  # a message can quote the spec, and the Pod must stay small enough to be stored

StatusListName = Literal["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"]

NS_PER_S = 1_000_000_000
DEADLINE_EXCEEDED = "DeadlineExceeded"
CONTAINER_STATUS_UNKNOWN_STATE: ContainerStateTerminated = {
    "exitCode": 137,  # reported as killed, because the exit was not observed
    "reason": "ContainerStatusUnknown",
    "message": "The container could not be located when the pod was terminated",
    "startedAt": None,
    "finishedAt": None,
}
_LOST_INIT_CONTAINER_STATE: ContainerStateTerminated = {
    "exitCode": 0,
    "reason": "Completed",
    "message": "Unable to get init container status from container runtime and pod has been initialized, "
    "treat it as exited normally",
    "startedAt": None,
    "finishedAt": None,
}
_RESTARTED_WITH_ALL_STATE: ContainerStateTerminated = {
    "exitCode": 137,  # as in Kubernetes, also for the container whose exit has caused the restart
    "reason": "RestartingAllContainers",
    "message": "The container is removed because RestartAllContainers in place",
    "startedAt": None,
    "finishedAt": None,
}


class WaitingReason(Struct, frozen=True):
    """The reason why a container is not running yet, such as ErrImagePull or CrashLoopBackOff."""

    reason: str
    message: str = ""


class TerminationReason(Struct, frozen=True):
    """The reason why the kubelet terminates or rejects a Pod, such as DeadlineExceeded, Evicted or Preempting.

    grace_s        caps the Pod's own grace period
    is_disruption  adds the DisruptionTarget condition, because the Pod is not at fault
    """

    reason: str
    message: str
    grace_s: float | None = None
    is_disruption: bool = False


class StatusInputs(Struct, frozen=True):
    """The inputs to a Pod status other than the Pod and its runtime state."""

    now_s: float
    host_ips: Sequence[str] = ()
    runtime_name: str = ""  # the URL scheme of container IDs
    healths: HealthByContainerId = field(default_factory=dict)
    waiting: Mapping[str, WaitingReason] = field(default_factory=dict)
    post_start_container: str = ""  # the container whose postStart hook is running
    resources: Mapping[str, core_v1.ContainerStatus] = field(
        default_factory=dict
    )  # resource status fields, by container
    device_health: Mapping[str, list[ResourceStatus]] = field(default_factory=dict)  # by container
    pod_level_resources: PodStatus | None = None  # Pod-level resource status fields
    more_conditions: Mapping[str, tuple[str, str]] = field(default_factory=dict)  # type -> (reason, message)
    finished: bool = False  # no container will be started again
    was_initialized: bool = True  # before the Pod began to terminate
    may_have_processes: bool = False  # the kernel has not confirmed the exits that the runtime reports
    stray_message: str = ""  # names the processes that have outlived their containers
    ending: TerminationReason | None = None
    recursive_readonly: bool = False  # the kernel can make mounts inside a volume read-only


def container_statuses(
    pod: Pod,
    containers: Sequence[Container],
    runtime: PodRuntime,
    previous: PodStatus,
    inputs: StatusInputs,
    list_name: StatusListName,
) -> list[core_v1.ContainerStatus]:
    """Return the statuses of the Pod's regular, init or ephemeral containers, in spec order."""
    before = {item["name"]: item for item in previous.get(list_name) or ()}
    missed = _containers_due_to_start(pod, runtime, inputs.was_initialized) if inputs.finished else frozenset()
    restarted_ns = last_restart_all_containers_time_ns(pod, runtime) if containers else 0
    is_init = list_name == "initContainerStatuses"
    is_initialized = bool(is_init and containers) and _must_have_completed_init(pod, runtime, restarted_ns)
    list_info = _ContainerListInfo(is_init, missed, restarted_ns, is_initialized)
    statuses = []
    for container in containers:
        earlier = before.get(container["name"])
        status = _build_container_status(pod, container, runtime, earlier, inputs, list_info)
        if (
            earlier
            and "terminated" not in status["state"]
            and _is_permanently_terminated(pod, container, earlier, list_name)
        ):
            status = earlier
        if list_name == "ephemeralContainerStatuses":
            status = status.copy()
            status.pop("started", None)
            status["ready"] = False
        statuses.append(status)
    return statuses


def _is_permanently_terminated(
    pod: Pod, container: Container, status: core_v1.ContainerStatus, list_name: StatusListName
) -> bool:
    """Return whether a container has terminated for good, so that the API server rejects any other state for it.

    The runtime may lose such a container, and a new sandbox runs the init containers again.
    """
    terminated = (status.get("state") or {}).get("terminated")
    if terminated is None:
        return False
    if list_name == "ephemeralContainerStatuses":
        return True
    restarts = should_restart_after_exit(pod, container, terminated["exitCode"])
    return not restarts and not has_restart_all_containers_rule(pod)


class _ContainerListInfo(Struct, frozen=True):
    """The data that is needed to compute the statuses of a Pod's regular, init or ephemeral containers."""

    is_init: bool
    missed: frozenset[str]  # the containers whose turn to start had come when the Pod finished
    restarted_ns: int  # when a rule last restarted all containers, or 0
    is_initialized: bool  # these are init containers, and all but the sidecars must have completed

    def is_non_sidecar_init_container(self, container: Container) -> bool:
        """Return whether this is a non-sidecar init container, which is ready once it has succeeded."""
        return self.is_init and not is_sidecar(container)


def _build_container_status(
    pod: Pod,
    container: Container,
    runtime: PodRuntime,
    before: core_v1.ContainerStatus | None,
    inputs: StatusInputs,
    list_info: _ContainerListInfo,
) -> core_v1.ContainerStatus:
    name = container["name"]
    newest = runtime.newest_instance(name)
    if newest is None:
        absent = _status_without_runtime_container(pod, container, before, inputs, list_info)
        if list_info.is_initialized and not is_sidecar(container) and "waiting" in absent["state"]:
            absent["state"], absent["ready"] = {"terminated": _LOST_INIT_CONTAINER_STATE}, True
        return absent
    state, last = _current_and_last_state(pod, container, runtime, newest, before, inputs)
    if list_info.restarted_ns and _was_restarted_with_all(runtime.instances(name), list_info.restarted_ns):
        last = last if has_exited(newest) and "waiting" in state else {"terminated": _RESTARTED_WITH_ALL_STATE}
    running = "running" in state
    started, ready = started_and_ready(container, newest, inputs.healths) if running else (False, False)
    if list_info.is_non_sidecar_init_container(container):
        ready = has_exited(newest) and newest.exit_code == 0
        started = running
    count = restart_count_of(newest)
    status: core_v1.ContainerStatus = {
        "name": name,
        "state": _with_reported_message(state, before),
        "lastState": _with_reported_message(last, before),
        "ready": ready,
        "started": started,
        "restartCount": max(count, int(before.get("restartCount", 0))) if before else count,
        "image": newest.container.image or container.get("image", ""),
        "imageID": newest.image_ref or newest.container.image_id,
        "containerID": container_id(inputs.runtime_name, newest.container.id),
        **_stop_signal(container),
        **_volume_mounts(container, inputs),
        **_user_status_field(newest),
        **(inputs.resources.get(name) or _resource_status_from_spec(container)),
    }
    if name in inputs.device_health:
        status["allocatedResourcesStatus"] = inputs.device_health[name]
    return status


def _must_have_completed_init(pod: Pod, runtime: PodRuntime, since_ns: int) -> bool:
    """Return whether a regular container was created in the newest sandbox after `since_ns`."""
    if runtime.sandbox is None or not features.enabled("LostInitContainerIsCompleted"):
        return False
    names, sandbox_id = {item["name"] for item in pods.containers(pod)}, runtime.sandbox.sandbox.id
    created = (item.container for item in runtime.containers)
    return any(item.name in names and item.sandbox_id == sandbox_id and item.created_ns > since_ns for item in created)


def _was_restarted_with_all(instances: Sequence[ContainerStatus], restarted_ns: int) -> bool:
    """Return whether the newest of a container's instances is the first since all containers were restarted."""
    return len(instances) > 1 and instances[1].container.created_ns <= restarted_ns < instances[0].container.created_ns


def _resource_status_from_spec(container: Container) -> core_v1.ContainerStatus:
    """Return the resource fields of a container's status from its spec, for a container that is not being resized."""
    resources = container.get("resources") or {}
    fields: core_v1.ContainerStatus = {"resources": limits_and_requests(resources)}
    if resources.get("requests"):
        fields["allocatedResources"] = resources["requests"]
    return fields


def limits_and_requests(resources: ResourceRequirements) -> ResourceRequirements:
    """Return resources as a status reports them: without claims and empty lists."""
    reported: ResourceRequirements = {}
    for kind in ("limits", "requests"):
        if resources.get(kind):
            reported[kind] = resources[kind]
    return reported


def _stop_signal(container: Container) -> core_v1.ContainerStatus:
    """Return the `stopSignal` status field, if the spec sets one."""
    signal = (container.get("lifecycle") or {}).get("stopSignal")
    return {"stopSignal": signal} if signal else {}


def _volume_mounts(container: Container, inputs: StatusInputs) -> core_v1.ContainerStatus:
    """Return the `volumeMounts` status field, including whether read-only mounts are recursive."""
    mounts = []
    for wanted in container.get("volumeMounts") or ():
        mount: VolumeMountStatus = {"name": wanted["name"], "mountPath": wanted["mountPath"]}
        if wanted.get("readOnly"):
            is_recursive = wanted.get("recursiveReadOnly") in ("Enabled", "IfPossible") and inputs.recursive_readonly
            mount |= {"readOnly": True, "recursiveReadOnly": "Enabled" if is_recursive else "Disabled"}
        mounts.append(mount)
    return {"volumeMounts": mounts} if mounts else {}


def _user_status_field(status: ContainerStatus) -> core_v1.ContainerStatus:
    """Return the `user` status field, if the runtime reports the user of the container's first process."""
    if status.user is None:
        return {}
    uid, gid, groups = status.user
    linux: LinuxContainerUser = {"uid": uid, "gid": gid}
    if groups:
        linux["supplementalGroups"] = list(groups)
    return {"user": {"linux": linux}}


def started_and_ready(container: Container, status: ContainerStatus, healths: HealthByContainerId) -> tuple[bool, bool]:
    """Return the `started` and `ready` fields of a container's status. A probe without a result has not passed."""
    if not is_running(status):
        return False, False
    health = healths.get(status.container.id)
    if health is not None:
        return health.started, health.started and health.ready
    started = not container.get("startupProbe")
    return started, started and not container.get("readinessProbe")


def container_id(runtime_name: str, identity: str) -> str:
    return f"{runtime_name}://{identity}"


def _current_and_last_state(
    pod: Pod,
    container: Container,
    runtime: PodRuntime,
    newest: ContainerStatus,
    before: core_v1.ContainerStatus | None,
    inputs: StatusInputs,
) -> tuple[core_v1.ContainerState, core_v1.ContainerState]:
    """Return the `state` and `lastState` fields of a container's status."""
    waiting = inputs.waiting.get(container["name"])
    if is_alive(newest) and container["name"] == inputs.post_start_container:
        state = _waiting_state(_default_waiting(pod))  # a container is not Running until its postStart hook finishes
    elif is_alive(newest):
        state = {"running": {"startedAt": _format_time(newest.started_ns)}}
    elif waiting is not None and not inputs.finished:
        state = _waiting_state(waiting)
        if has_exited(newest):
            return state, {"terminated": _terminated_state(newest, inputs.runtime_name)}
    elif waiting is not None and has_exited(newest) and _has_missed_restart(pod, container, newest, before, inputs):
        last = _terminated_state(newest, inputs.runtime_name)
        return {"terminated": CONTAINER_STATUS_UNKNOWN_STATE}, {"terminated": last}
    elif newest.container.state is ContainerState.CREATED:
        state = _waiting_state(_default_waiting(pod))
    else:
        state = {"terminated": _terminated_state(newest, inputs.runtime_name)}
    return state, _last_state(runtime, newest, before, inputs)


def _has_missed_restart(
    pod: Pod,
    container: Container,
    newest: ContainerStatus,
    before: core_v1.ContainerStatus | None,
    inputs: StatusInputs,
) -> bool:
    """Return whether Kubernetes still expected a waiting container to restart when its Pod ended."""
    if not is_sidecar(container) or container not in pods.init_containers(pod):
        return inputs.ending is not None
    ended = ((before or {}).get("state") or {}).get("terminated") or {}
    was_reported = ended.get("reason") == CONTAINER_STATUS_UNKNOWN_STATE["reason"]
    return newest.exit_code != 0 and (was_reported or not is_terminating(pod))


def _last_state(
    runtime: PodRuntime, newest: ContainerStatus, before: core_v1.ContainerStatus | None, inputs: StatusInputs
) -> core_v1.ContainerState:
    """Return the `lastState` of a container: how its previous instance ended, from the runtime or the old status."""
    for item in runtime.instances(newest.container.name):
        if item is not newest and has_exited(item):
            return {"terminated": _terminated_state(item, inputs.runtime_name)}
    if before is None:
        return {}
    for state in (before.get("state") or {}, before.get("lastState") or {}):
        ended = state.get("terminated")
        if ended and ended.get("containerID") != container_id(inputs.runtime_name, newest.container.id):
            return {"terminated": ended}
    return {}


def _with_reported_message(
    state: core_v1.ContainerState, before: core_v1.ContainerStatus | None
) -> core_v1.ContainerState:
    """Restore a termination message that a restarted kubelet cannot read, because a finished Pod has no files."""
    ended = state.get("terminated")
    if before is None or not ended or ended.get("message") or not ended.get("containerID"):
        return state
    for earlier in (before.get("state") or {}, before.get("lastState") or {}):
        reported = earlier.get("terminated")
        if reported and reported.get("message") and reported.get("containerID") == ended["containerID"]:
            return {"terminated": {**ended, "message": reported["message"]}}
    return state


def _terminated_state(status: ContainerStatus, runtime_name: str) -> ContainerStateTerminated:
    state: ContainerStateTerminated = {
        "exitCode": status.exit_code,
        "reason": status.reason or ("Completed" if status.exit_code == 0 else "Error"),
        "startedAt": rfc3339(max(status.started_ns, 0) / NS_PER_S),  # the epoch, if the start failed
        "finishedAt": _format_time(status.finished_ns),
        "containerID": container_id(runtime_name, status.container.id),
    }
    if status.message:
        state["message"] = status.message
    return state


def _waiting_state(waiting: WaitingReason) -> core_v1.ContainerState:
    state: ContainerStateWaiting = {"reason": waiting.reason}
    if waiting.message:
        is_long = len(waiting.message) > MAX_WAITING_MESSAGE_CHARS
        state["message"] = f"{waiting.message[:MAX_WAITING_MESSAGE_CHARS]}..." if is_long else waiting.message
    return {"waiting": state}


def _default_waiting(pod: Pod) -> WaitingReason:
    return WaitingReason("PodInitializing" if pods.init_containers(pod) else "ContainerCreating")


def _status_without_runtime_container(
    pod: Pod,
    container: Container,
    before: core_v1.ContainerStatus | None,
    inputs: StatusInputs,
    list_info: _ContainerListInfo,
) -> core_v1.ContainerStatus:
    """Return the status of a container that has no instance in the runtime, because it never ran or was lost."""
    is_deleted = inputs.finished and is_terminating(pod)  # Kubernetes then forgets why the container did not start
    waiting = (None if is_deleted else inputs.waiting.get(container["name"])) or _default_waiting(pod)
    status: core_v1.ContainerStatus = {
        "name": container["name"],
        "state": _waiting_state(waiting),
        "lastState": (before or {}).get("lastState") or {},
        "ready": False,
        "started": False,
        "restartCount": int((before or {}).get("restartCount", 0)),
        "image": container.get("image", ""),
        "imageID": (before or {}).get("imageID", ""),
        **_volume_mounts(container, inputs),
    }
    if not before or not before.get("containerID"):
        if container["name"] in list_info.missed:
            # The container should have started, and now never will.
            status["state"] = {"terminated": CONTAINER_STATUS_UNKNOWN_STATE}
        return status
    status["containerID"] = before["containerID"]
    ended = (before.get("state") or {}).get("terminated")
    if ended is None and "running" in (before.get("state") or {}):
        ended = CONTAINER_STATUS_UNKNOWN_STATE
    is_done = ended is not None and list_info.is_non_sidecar_init_container(container) and ended["exitCode"] == 0
    if ended is not None and (is_done or inputs.finished or is_terminating(pod)):
        status["state"] = {"terminated": ended}
        status["ready"] = is_done
    elif ended is not None:
        status["lastState"] = {"terminated": ended}
    return status


def has_initialized(pod: Pod, status: PodStatus) -> bool:
    """Return whether a status shows that the turn of the Pod's regular containers has come."""
    inits, regular = pods.init_containers(pod), status.get("containerStatuses") or ()
    if not inits or any(item.get("lastState") or "waiting" not in (item.get("state") or {}) for item in regular):
        return True
    if status.get("phase") in TERMINAL_PHASES:  # an init container may have exited with 0 because it was stopped
        return False
    last = next((item for item in status.get("initContainerStatuses") or () if item["name"] == inits[-1]["name"]), None)
    return last is not None and bool(last.get("started") if is_sidecar(inits[-1]) else last.get("ready"))


def _containers_due_to_start(pod: Pod, runtime: PodRuntime, was_initialized: bool) -> frozenset[str]:
    """Return the names of a Pod's regular containers if it is initialized, or else of its first init container."""
    inits = pods.init_containers(pod)
    instances = ((item, runtime.newest_instance(item["name"])) for item in inits)
    have_run = all(_has_run(newest) if is_sidecar(item) else has_succeeded(newest) for item, newest in instances)
    if not inits or (was_initialized and have_run):
        return frozenset(item["name"] for item in pods.containers(pod))
    return frozenset({inits[0]["name"]})


def _has_run(instance: ContainerStatus | None) -> bool:
    return instance is not None and instance.started_ns > 0


def _format_time(ns: int) -> str | None:
    """Convert epoch nanoseconds to a metav1.Time, or to None if they are 0."""
    return rfc3339(ns / NS_PER_S) if ns > 0 else None
