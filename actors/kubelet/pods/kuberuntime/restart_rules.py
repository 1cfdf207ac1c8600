"""Pure functions that decide whether an exited container restarts.

The container's restart rules apply first, then its restart policy, then the Pod's. A RestartAllContainers rule restarts
all containers, including init containers, in the existing sandbox. Instances created before the triggering exit are
then ignored (see `last_restart_all_containers_time_ns`). See KEP-5307 and KEP-5532.
"""

from typing import TYPE_CHECKING

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, has_exited
from kubus.actors.kubelet.runtime.runtime import KNOWN_RESTART_OF_ALL
from kubus.api.objects.pods import init_and_regular_containers, is_sidecar

if TYPE_CHECKING:
    from kubus.actors.kubelet.runtime.runtime import ContainerStatus
    from kubus.api_types.core_v1 import Container, ContainerRestartRuleOnExitCodes, Pod

RESTART, RESTART_ALL = "Restart", "RestartAllContainers"


def effective_restart_policy(pod: Pod, container: Container) -> str:
    """Return a container's effective restart policy. Not valid for ephemeral containers."""
    return str(container.get("restartPolicy") or pods.restart_policy(pod))


def should_restart_after_kill(pod: Pod, container: Container) -> bool:
    """Return whether a container restarts after the kubelet kills it, for example for a failed probe."""
    return effective_restart_policy(pod, container) != "Never"


def should_restart_after_exit(pod: Pod, container: Container, exit_code: int) -> bool:
    """Return whether a container restarts after exiting with `exit_code`. The first matching rule decides."""
    if matching_rule_action(container, exit_code) in (RESTART, RESTART_ALL):
        return True
    policy = effective_restart_policy(pod, container)
    return policy == "Always" or (policy == "OnFailure" and exit_code != 0)


def final_exits(pod: Pod, runtime: PodRuntime) -> list[ContainerStatus]:
    """Return the exited instances that decide a Pod's outcome, because a new sandbox would not run them again."""
    policy = pods.restart_policy(pod)
    if policy == "Always":
        return []
    containers = list(pods.containers(pod))
    if policy == "Never":
        containers += [item for item in pods.init_containers(pod) if not is_sidecar(item)]
    return [
        status
        for container in containers
        if (status := runtime.newest_instance(container["name"])) is not None
        and has_exited(status)
        and (policy == "Never" or not should_restart_after_exit(pod, container, status.exit_code))
    ]


def matching_rule_action(container: Container, exit_code: int) -> str:
    """Return the action of the first restart rule that matches the exit code, or an empty string."""
    for rule in container.get("restartPolicyRules") or ():
        if _matches_exit_code(rule.get("exitCodes") or {}, exit_code):
            return str(rule.get("action") or "")
    return ""


def last_restart_all_containers_time_ns(pod: Pod, runtime: PodRuntime) -> int:
    """Return when RestartAllContainers was last triggered in this sandbox, or 0. Later containers are restarted ones.

    That is the instant before the triggering exit, whose time they can have in a simulation. If the kubelet created a
    container after the exit, but before it had seen it, the restart begins after that creation.
    """
    sandbox = runtime.sandbox
    ruled = [item for item in init_and_regular_containers(pod["spec"]) if item.get("restartPolicyRules")]
    ends = (
        max(status.finished_ns - 1, 0)
        for container in ruled
        for status in runtime.instances(container["name"])
        if has_exited(status)
        and sandbox is not None
        and status.container.sandbox_id == sandbox.sandbox.id
        and matching_rule_action(container, status.exit_code) == RESTART_ALL
    )
    if not (triggered_ns := max(ends, default=0)):
        return 0
    ephemeral = {item["name"] for item in pods.ephemeral_containers(pod)}
    made = (item.container for item in runtime.containers if item.container.name not in ephemeral)
    # Containers of earlier releases have no such annotation.
    unaware = (item for item in made if int(item.annotations.get(KNOWN_RESTART_OF_ALL, triggered_ns)) < triggered_ns)
    return max([triggered_ns, *(item.created_ns for item in unaware)])


def has_restart_all_containers_rule(pod: Pod) -> bool:
    """Return whether any container of the Pod has a RestartAllContainers rule."""
    every = init_and_regular_containers(pod["spec"])
    return any(rule.get("action") == RESTART_ALL for item in every for rule in item.get("restartPolicyRules") or ())


def is_restarting_all_containers(pod: Pod, runtime: PodRuntime) -> bool:
    """Return whether RestartAllContainers was triggered and no container has been created since."""
    since_ns = last_restart_all_containers_time_ns(pod, runtime)
    ephemeral = {item["name"] for item in pods.ephemeral_containers(pod)}
    made = (item.container for item in runtime.containers if item.container.name not in ephemeral)
    return since_ns > 0 and all(item.created_ns <= since_ns for item in made)


def _matches_exit_code(codes: ContainerRestartRuleOnExitCodes, exit_code: int) -> bool:
    listed = exit_code in (codes.get("values") or ())
    return listed if codes.get("operator") == "In" else not listed
