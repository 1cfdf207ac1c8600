"""Pure functions that compute a PodStatus from the Pod's spec, runtime state and probe results.

`previous` is the last status. It supplies transition times and data that the runtime has lost. A terminal phase is
reported only when no process is left, and never changes afterwards. Fields and reasons follow "Pod Lifecycle" in
the Kubernetes documentation.
"""

from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods import qos
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import (
    has_restart_all_containers_rule,
    is_restarting_all_containers,
    should_restart_after_exit,
)
from kubus.actors.kubelet.status.container_status import (
    CONTAINER_STATUS_UNKNOWN_STATE,
    StatusInputs,
    container_statuses,
)
from kubus.api import features
from kubus.api.features.fields import drop_disabled
from kubus.api.meta import is_terminating, rfc3339
from kubus.api.objects.pods import TERMINAL_PHASES, is_sidecar, sidecars

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, ContainerStatus, Pod, PodCondition, PodStatus

EVICTED = "Evicted"
KUBELET_OWNED_CONDITIONS = (
    "PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled", "AllContainersRestarting"
)  # fmt: skip


def generate_pod_status(pod: Pod, runtime: PodRuntime, previous: PodStatus, inputs: StatusInputs) -> PodStatus:
    """Return the PodStatus fields that the kubelet owns, without the conditions of other components."""
    regular = container_statuses(pod, pods.containers(pod), runtime, previous, inputs, "containerStatuses")
    inits = container_statuses(pod, pods.init_containers(pod), runtime, previous, inputs, "initContainerStatuses")
    ephemeral = container_statuses(
        pod, pods.ephemeral_containers(pod), runtime, previous, inputs, "ephemeralContainerStatuses"
    )
    phase = _compute_phase(pod, regular, inits, inputs, previous.get("phase") or "Pending")
    if phase in TERMINAL_PHASES and (inputs.may_have_processes or runtime.running_containers()):
        phase = previous.get("phase") or "Pending"
    status: PodStatus = {"phase": phase}
    if pod["metadata"].get("generation"):
        status["observedGeneration"] = pod["metadata"]["generation"]
    status["conditions"] = _pod_conditions(pod, runtime, regular, inits, phase, previous, inputs)
    status["startTime"] = previous.get("startTime") or rfc3339(inputs.now_s)
    if _was_rejected(runtime, previous, inputs):
        regular, inits, ephemeral = [], [], []
        status["conditions"] = [item for item in status["conditions"] if item["type"] not in KUBELET_OWNED_CONDITIONS]
    else:
        status |= _ip_fields(pod, runtime, previous, inputs)
        status["containerStatuses"] = _sorted_by_name(regular)
    if inits:
        status["initContainerStatuses"] = inits
    if ephemeral:
        status["ephemeralContainerStatuses"] = _sorted_by_name(ephemeral)
    status |= inputs.pod_level_resources or {}
    status["qosClass"] = previous.get("qosClass") or qos.qos_class(pod)
    status |= _reason_and_message_fields(previous, inputs)
    if inputs.stray_message and phase not in TERMINAL_PHASES:
        status["message"] = inputs.stray_message
    drop_disabled("pods", {"status": status})  # otherwise the stored status would never equal this one
    return status


def _sorted_by_name(statuses: list[ContainerStatus]) -> list[ContainerStatus]:
    """Kubernetes reports only init containers in the order of the spec."""
    return sorted(statuses, key=lambda status: status["name"])


def _was_rejected(runtime: PodRuntime, previous: PodStatus, inputs: StatusInputs) -> bool:
    """Return whether the Pod failed before any sandbox or container started, for example at admission."""
    begun = runtime.sandboxes or runtime.containers or previous.get("containerStatuses")
    return inputs.ending is not None and not begun


# -- phase ------------------------------------------------------------------------------------------------------------


def _compute_phase(
    pod: Pod, regular: list[ContainerStatus], inits: list[ContainerStatus], inputs: StatusInputs, previous: str
) -> str:
    if previous in TERMINAL_PHASES:
        return previous
    if inputs.ending is not None:
        return "Failed"
    if inputs.finished:
        done = all(_exit_code(item) == 0 for item in regular) and not _incomplete_init_containers(pod, inits)
        return "Succeeded" if done else "Failed"
    if inits and not _has_any_container_started(regular):
        both = zip(pods.init_containers(pod), inits, strict=True)
        if any(
            _exit_code(item) not in (0, None) and not _will_restart(pod, container, item) for container, item in both
        ):
            return "Failed"
        if _incomplete_init_containers(pod, inits):
            return "Pending"
    if any("waiting" in item["state"] and not item["lastState"] for item in regular):
        return "Pending"
    if inits and _is_initializing(pod, inits) and features.enabled("PendingDuringRepeatedInit"):
        return "Pending"
    codes = [_exit_code(item) for item in regular]
    both = zip(pods.containers(pod), regular, strict=True)
    if None in codes or any(_will_restart(pod, container, item) for container, item in both):
        return "Running"
    return "Succeeded" if all(code == 0 for code in codes) else "Failed"


def _is_initializing(pod: Pod, inits: list[ContainerStatus]) -> bool:
    both = zip(pods.init_containers(pod), inits, strict=True)
    return any("running" in status["state"] and not is_sidecar(container) for container, status in both)


def _will_restart(pod: Pod, container: Container, status: ContainerStatus) -> bool:
    code = _exit_code(status)
    return code is not None and should_restart_after_exit(pod, container, code)


def _has_any_container_started(regular: list[ContainerStatus]) -> bool:
    return any("waiting" not in item["state"] or item["lastState"] for item in regular)


def _exit_code(status: ContainerStatus) -> int | None:
    terminated = status["state"].get("terminated")
    return None if terminated is None else int(terminated["exitCode"])


def _incomplete_init_containers(pod: Pod, inits: list[ContainerStatus]) -> list[str]:
    """Return the names of the init containers that have not completed. `inits` has their statuses in spec order."""
    both = zip(pods.init_containers(pod), inits, strict=True)
    return [container["name"] for container, status in both if not _is_init_container_done(container, status)]


def _is_init_container_done(container: Container, status: ContainerStatus) -> bool:
    if is_sidecar(container):
        return bool(status.get("started")) or _exit_code(status) is not None
    return _exit_code(status) == 0


# -- conditions -------------------------------------------------------------------------------------------------------


def _pod_conditions(
    pod: Pod,
    runtime: PodRuntime,
    regular: list[ContainerStatus],
    inits: list[ContainerStatus],
    phase: str,
    previous: PodStatus,
    inputs: StatusInputs,
) -> list[PodCondition]:
    containers_ready = _containers_ready_condition(regular, inits, pod, phase)
    results = {
        "PodReadyToStartContainers": _sandbox_condition(runtime, phase),
        "Initialized": _initialized_condition(pod, regular, inits, phase),
        "Ready": _ready_condition(pod, containers_ready),
        "ContainersReady": containers_ready,
        "PodScheduled": (True, "", ""),  # a Pod that was created with a nodeName has no such condition yet
    }
    if has_restart_all_containers_rule(pod):
        results["AllContainersRestarting"] = _all_containers_restarting_condition(pod, runtime, phase)
    stored = [item for item in (pod.get("status") or {}).get("conditions") or () if item["type"] == "PodScheduled"]
    before = {item["type"]: item for item in (*(previous.get("conditions") or ()), *stored)}
    generation = pod["metadata"].get("generation")
    conditions = [
        _build_condition(kind, *verdict, before.get(kind), generation, inputs.now_s)
        for kind, verdict in results.items()
    ]
    for kind, (reason, message) in () if phase in TERMINAL_PHASES else inputs.more_conditions.items():
        observed = generation
        if kind == "PodResizeInProgress" and "PodResizePending" in inputs.more_conditions and kind in before:
            observed = before[kind].get("observedGeneration")  # the newest generation is the pending one
        resizing = _build_condition(kind, True, reason, message, before.get(kind), observed, inputs.now_s)
        conditions.append(resizing | {"lastProbeTime": resizing["lastTransitionTime"]})
    if inputs.ending is not None and inputs.ending.is_disruption:
        target, verdict = "DisruptionTarget", (True, "TerminationByKubelet", inputs.ending.message)
        conditions.append(_build_condition(target, *verdict, before.get(target), generation, inputs.now_s))
    return conditions


def _build_condition(
    kind: str,
    is_true: bool,
    reason: str,
    message: str,
    before: PodCondition | None,
    generation: int | None,
    now_s: float,
) -> PodCondition:
    value = "True" if is_true else "False"
    same = before is not None and before.get("status") == value and before.get("lastTransitionTime")
    condition: PodCondition = {
        "type": kind,
        "status": value,
        "lastTransitionTime": before["lastTransitionTime"] if same and before else rfc3339(now_s),
    }
    if generation:
        condition["observedGeneration"] = generation
    if reason:
        condition["reason"] = reason
    if message:
        condition["message"] = message
    return condition


def _is_sandbox_ready(runtime: PodRuntime) -> bool:
    sandbox = runtime.sandbox
    return sandbox is not None and sandbox.sandbox.ready and (sandbox.host_network or bool(sandbox.ips))


def _sandbox_condition(runtime: PodRuntime, phase: str) -> tuple[bool, str, str]:
    is_ready = _is_sandbox_ready(runtime) and phase not in TERMINAL_PHASES
    if is_ready or not features.enabled("SandboxConditionMessage"):
        return is_ready, "", ""
    if runtime.sandbox is None:
        return False, "PodSandboxNotReady", "no pod sandbox exists"
    lacks_ip = runtime.sandbox.sandbox.ready and phase not in TERMINAL_PHASES
    return False, "PodSandboxNotReady", "pod sandbox has no IP address" if lacks_ip else "pod sandbox is not ready"


def _initialized_condition(
    pod: Pod, regular: list[ContainerStatus], inits: list[ContainerStatus], phase: str
) -> tuple[bool, str, str]:
    if phase == "Succeeded":
        return True, "PodCompleted", ""
    both = zip(pods.init_containers(pod), inits, strict=True)
    missing = [
        container["name"]
        for container, item in both
        if not (item.get("started") if is_sidecar(container) else _exit_code(item) == 0)
    ]
    if not missing or any(_is_running_or_has_exited(item) for item in regular):
        return True, "", ""
    return False, "ContainersNotInitialized", f"containers with incomplete status: [{' '.join(missing)}]"


def _is_running_or_has_exited(status: ContainerStatus) -> bool:
    """As in Kubernetes, a container that waits for a restart does not count, even if the Pod fails meanwhile."""
    state = status["state"]
    return "waiting" not in state and state.get("terminated") != CONTAINER_STATUS_UNKNOWN_STATE


def _containers_ready_condition(
    regular: list[ContainerStatus], inits: list[ContainerStatus], pod: Pod, phase: str
) -> tuple[bool, str, str]:
    if phase == "Succeeded":
        return False, "PodCompleted", ""
    if phase == "Failed":
        return False, "PodFailed", ""
    sidecar_names = {item["name"] for item in sidecars(pod["spec"])}
    serving = [item for item in inits if item["name"] in sidecar_names] + regular
    unready = [item["name"] for item in serving if not item["ready"]]
    if not unready:
        return True, "", ""
    return False, "ContainersNotReady", f"containers with unready status: [{' '.join(unready)}]"


def _all_containers_restarting_condition(pod: Pod, runtime: PodRuntime, phase: str) -> tuple[bool, str, str]:
    """Return (status, reason, message) of the AllContainersRestarting condition (KEP-5532)."""
    if phase in TERMINAL_PHASES:
        return False, "PodCompleted" if phase == "Succeeded" else "PodFailed", ""
    if is_restarting_all_containers(pod, runtime):
        return True, "RestartAllContainersStarted", "container exited with restart policy rule"
    return False, "", ""


def _ready_condition(pod: Pod, containers_ready: tuple[bool, str, str]) -> tuple[bool, str, str]:
    """Return (status, reason, message) of the Ready condition, which needs ready containers and readiness gates."""
    if not containers_ready[0]:
        return containers_ready
    conditions = {item["type"]: item for item in (pod.get("status") or {}).get("conditions") or ()}
    messages = []
    for gate in pod["spec"].get("readinessGates") or ():
        kind = gate["conditionType"]
        if kind not in conditions:
            messages.append(f'corresponding condition of pod readiness gate "{kind}" does not exist.')
        elif conditions[kind]["status"] != "True":
            messages.append(
                f'the status of pod readiness gate "{kind}" is not "True", but {conditions[kind]["status"]}'
            )
    if messages:
        return False, "ReadinessGatesNotReady", ", ".join(messages)
    return True, "", ""


# -- addresses and reason


def _ip_fields(pod: Pod, runtime: PodRuntime, previous: PodStatus, inputs: StatusInputs) -> PodStatus:
    """Return the host and Pod IP fields. A terminating Pod keeps its last IPs after its network is torn down."""
    fields: PodStatus = {}
    if inputs.host_ips:
        fields["hostIP"] = inputs.host_ips[0]
        fields["hostIPs"] = [{"ip": ip} for ip in inputs.host_ips]
    sandbox = runtime.sandbox
    if pods.is_host_network(pod):
        ips = list(inputs.host_ips)
    else:
        ips = list(sandbox.ips) if sandbox is not None else []
    if not ips and (inputs.finished or inputs.ending or is_terminating(pod)):
        ips = [item["ip"] for item in previous.get("podIPs") or ()]
    if ips:
        fields["podIP"] = ips[0]
        fields["podIPs"] = [{"ip": ip} for ip in ips]
    return fields


def _reason_and_message_fields(previous: PodStatus, inputs: StatusInputs) -> PodStatus:
    if inputs.ending is not None:
        return {"reason": inputs.ending.reason, "message": inputs.ending.message}
    fields: PodStatus = {}
    if previous.get("phase") in TERMINAL_PHASES:
        for key in ("reason", "message"):
            if previous.get(key):
                fields[key] = previous[key]
    return fields
