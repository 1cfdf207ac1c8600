"""Computation of a Pod's next actions from its spec, runtime state and probe results.

The logic is pure and level-triggered. It runs again after every action, event and timer, so the kubelet can crash
between any two actions and resume. An empty result means that the Pod is in sync, or is waiting for `wait_until_s`, a
probe or a container exit. Deleted and finished Pods are terminated by `pod_worker` instead.

The rules follow the Kubernetes Pod lifecycle documentation, KEP-753 (sidecars) and KEP-277 (ephemeral containers).
"""

from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING

from msgspec import Struct, field
from msgspec.structs import replace

from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, has_exited, has_succeeded, is_alive, is_running
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import (
    last_restart_all_containers_time_ns,
    should_restart_after_exit,
    should_restart_after_kill,
)
from kubus.actors.kubelet.runtime.runtime import CONTAINER_HASH, RESTART_COUNT, ContainerState, ContainerStatus
from kubus.api.integers import saturate_int32
from kubus.api.objects.pods import all_containers, is_sidecar

if TYPE_CHECKING:
    from kubus.api_types import core_v1
    from kubus.api_types.core_v1 import Container, Pod

NS_PER_S = 1_000_000_000
EXITED_CONTAINERS_KEPT = 1  # the last dead instance of a container stays, for `logs --previous` and lastState


class ProbeHealth(Struct, frozen=True):
    """The probe results of one container instance. `failed` names the failed probe: "Liveness", "Startup" or ""."""

    started: bool = True
    ready: bool = True
    failed: str = ""
    grace_s: float | None = None  # the failed probe's own terminationGracePeriodSeconds


HealthByContainerId = Mapping[str, ProbeHealth]  # by container id


class StartContainerAction(Struct, frozen=True):
    """An action that starts a container instance.

    `replaces` is the previous instance. `adopts` is the ID of a created but apparently unstarted instance, which is
    started instead of a new one. `all_restart_ns` is the last restart of all containers, as known for this decision.
    """

    name: str
    restart_count: int
    replaces: ContainerStatus | None = None
    adopts: str = ""
    all_restart_ns: int = 0


class KillContainerAction(Struct, frozen=True):
    container_id: str
    name: str
    reason: str  # the message of the Killing Event
    grace_s: float | None = None  # None uses the Pod's grace period


class PodActions(Struct, frozen=True):
    """The actions of one Pod sync, in execution order. If `finished` is set, the Pod must be terminated instead."""

    kill_pod: bool = False  # stop the previous sandbox and its containers
    create_sandbox: bool = False
    sandbox_attempt: int = 0
    kill: tuple[KillContainerAction, ...] = ()
    remove: tuple[str, ...] = ()  # IDs of dead containers that are no longer needed
    start: tuple[StartContainerAction, ...] = ()
    back_off: Mapping[str, float] = field(default_factory=dict)  # container name -> wall seconds when it may start
    finished: bool = False  # all containers have exited and none will restart

    @property
    def is_idle(self) -> bool:
        """Whether the sync has nothing to start, kill or remove, and no CrashLoopBackOff to report."""
        return not (self.kill_pod or self.create_sandbox or self.kill or self.remove or self.start or self.back_off)

    @property
    def wait_until_s(self) -> float | None:
        return min(self.back_off.values(), default=None)


def compute_pod_actions(
    pod: Pod,
    runtime: PodRuntime,
    healths: HealthByContainerId,
    backoff: Backoff,
    now_s: float,
    stopped_for_resize: Collection[str] = (),
    is_foreign_address: Callable[[str], bool] = lambda _: False,
) -> PodActions:
    """Return the actions that move the Pod toward its spec. Does not modify `backoff`.

    The containers with the IDs in `stopped_for_resize` restart whatever their exit codes are. A sandbox whose
    address belongs to another node is replaced, because nothing reaches it, and another Pod may have that address.
    """
    planner = _ActionPlanner(pod, runtime, healths, stopped_for_resize)
    if planner.needs_new_sandbox(is_foreign_address):
        actions = planner.plan_for_new_sandbox()
    else:
        actions = planner.plan_for_existing_sandbox()
    return _apply_backoff(pod, _add_container_removals(runtime, actions), backoff, now_s)


class _ActionPlanner:
    """The state of one `compute_pod_actions` call, which collects the containers to start and kill."""

    def __init__(
        self, pod: Pod, runtime: PodRuntime, healths: HealthByContainerId, stopped_for_resize: Collection[str]
    ):
        self.pod, self.runtime, self.healths = pod, runtime, healths
        self.stopped_for_resize = stopped_for_resize
        self.policy = pods.restart_policy(pod)
        self.all_restart_ns = last_restart_all_containers_time_ns(pod, runtime)
        self.recorded = pods.container_statuses_by_name(pod)
        self.start: list[StartContainerAction] = []
        self.kill: list[KillContainerAction] = []

    # -- the sandbox

    def needs_new_sandbox(self, is_foreign_address: Callable[[str], bool]) -> bool:
        sandbox = self.runtime.sandbox
        if sandbox is None or not sandbox.sandbox.ready:
            return True
        if sum(item.sandbox.ready for item in self.runtime.sandboxes) > 1:
            return True
        if sandbox.host_network != pods.is_host_network(self.pod):
            return True
        return not sandbox.host_network and (not sandbox.ips or any(map(is_foreign_address, sandbox.ips)))

    def plan_for_new_sandbox(self) -> PodActions:
        """Return the actions for a new sandbox. Init containers run again, but completed containers do not."""
        sandbox = self.runtime.sandbox
        attempt = 0 if sandbox is None else sandbox.sandbox.attempt + 1
        if self.policy == "Never" and attempt and self.runtime.containers:
            return PodActions(finished=True)
        instances = ((item, self.runtime.newest_instance(item["name"])) for item in pods.containers(self.pod))
        wanted = [item for item, status in instances if not self._has_exited_permanently(item, status)]
        if not wanted:
            return PodActions(finished=True)
        first = pods.init_containers(self.pod)[:1] or wanted
        return PodActions(
            kill_pod=sandbox is not None or bool(self.runtime.running_containers()),
            create_sandbox=True,
            sandbox_attempt=attempt,
            start=tuple(self._build_start_action(item) for item in first),
        )

    def _has_exited_permanently(self, container: Container, status: ContainerStatus | None) -> bool:
        if status is None or not has_exited(status) or status.container.id in self.stopped_for_resize:
            return False
        return not should_restart_after_exit(self.pod, container, status.exit_code)

    # -- inside a sandbox

    def plan_for_existing_sandbox(self) -> PodActions:
        self._plan_kills_for_restart_all_containers()
        if self.kill:
            return PodActions(kill=tuple(self.kill))
        for container in pods.ephemeral_containers(self.pod):
            if self.runtime.newest_instance(container["name"]) is None:
                self._schedule_start(container)
        verdict = self._plan_init_containers()
        if verdict == "failed":
            return PodActions(finished=True)
        if verdict == "incomplete":
            return PodActions(kill=tuple(self.kill), start=tuple(self.start))
        kept = [container["name"] for container in pods.containers(self.pod) if self._plan_regular_container(container)]
        if not kept:
            return PodActions(finished=True)
        if self.kill and set(kept) <= {item.name for item in self.kill} - {item.name for item in self.start}:
            # Kubernetes stops the whole Pod when no container will be left, so a probe's own grace period is ignored.
            self.kill = [replace(item, grace_s=None) for item in self.kill]
        return PodActions(kill=tuple(self.kill), start=tuple(self.start))

    def _plan_kills_for_restart_all_containers(self) -> None:
        """Plan to kill the containers that were created before a RestartAllContainers rule was triggered.

        As in Kubernetes, they get no grace period, and so their preStop hooks do not run.
        """
        if self.all_restart_ns:
            ephemeral = {item["name"] for item in pods.ephemeral_containers(self.pod)}
            for status in self.runtime.running_containers():
                name, running = status.container.name, status.container
                if running.created_ns <= self.all_restart_ns and name not in ephemeral:
                    reason = f"Container {name} will be restarted by a RestartAllContainers rule"
                    self.kill.append(KillContainerAction(running.id, name, reason, grace_s=0.0))

    def _newest_instance(self, name: str) -> ContainerStatus | None:
        """Return a container's newest instance, or None if it predates the last RestartAllContainers restart."""
        status = self.runtime.newest_instance(name)
        return status if status is not None and status.container.created_ns > self.all_restart_ns else None

    def _plan_regular_container(self, container: Container) -> bool:
        """Compute the actions for a regular container. Return whether it is running or will run."""
        status = self._newest_instance(container["name"])
        if self._has_exited_permanently(container, status):
            return False
        if status is None or not is_alive(status):
            self._schedule_start(container)
            return True
        self._plan_kill_if_needed(container, status, restart=should_restart_after_kill(self.pod, container))
        return True

    def _plan_kill_if_needed(self, container: Container, status: ContainerStatus, restart: bool) -> None:
        """Schedule a kill, and possibly a restart, if a container is in an unknown state, outdated or unhealthy."""
        name, running = container["name"], status.container
        health = self.healths.get(running.id)
        grace_s = None
        if running.state is ContainerState.UNKNOWN:
            restart, reason = True, "Container is in unknown state, try killing it before restart"
        elif _has_outdated_spec(container, status):
            restart, reason = True, f"Container {name} definition changed, will be restarted"
        elif health is not None and health.failed:
            suffix = ", will be restarted" if restart else ""
            reason, grace_s = f"Container {name} failed {health.failed.lower()} probe{suffix}", health.grace_s
        else:
            return
        self.kill.append(KillContainerAction(running.id, name, reason, grace_s))
        if restart:
            self._schedule_start(container)

    # -- init containers

    def _plan_init_containers(self) -> str:
        """Compute the actions for init containers. Return "complete", "incomplete" or "failed" (permanently)."""
        inits = pods.init_containers(self.pod)
        reached = len(inits) if self._was_initialized() else self._last_created_init_container_index()
        for index, container in enumerate(inits):
            if is_sidecar(container):
                if not self._plan_sidecar(container) and index >= reached:
                    return "incomplete"
            elif index >= reached:
                verdict = self._plan_init_container(container)
                if verdict != "complete":
                    return verdict
        return "complete"

    def _last_created_init_container_index(self) -> int:
        """Return how far initialization has come. An earlier sidecar that fails no longer holds it up."""
        inits = enumerate(pods.init_containers(self.pod))
        return max((index for index, item in inits if self._container_status_in_current_sandbox(item)), default=0)

    def _was_initialized(self) -> bool:
        """Return whether the current sandbox has a regular container, which implies that initialization finished."""
        sandbox = self.runtime.sandbox
        regular = {item["name"] for item in pods.containers(self.pod)}
        return sandbox is not None and any(
            item.container.name in regular
            and item.container.sandbox_id == sandbox.sandbox.id
            and item.container.created_ns > self.all_restart_ns
            for item in self.runtime.containers
        )

    def _plan_init_container(self, container: Container) -> str:
        status = self._container_status_in_current_sandbox(container)
        if has_succeeded(status):
            return "complete"
        if is_running(status):
            return "incomplete"
        if self._has_exited_permanently(container, status):
            return "failed"
        if status is not None and is_alive(status):
            self.kill.append(
                KillContainerAction(status.container.id, container["name"], "Init container is in unknown state")
            )
        self._schedule_start(container)
        return "incomplete"

    def _plan_sidecar(self, container: Container) -> bool:
        """Compute the actions for a sidecar. Return whether it has started, which the next container waits for."""
        status = self._container_status_in_current_sandbox(container)
        if status is None or not is_alive(status):
            self._schedule_start(container)
            return False
        health = self.healths.get(status.container.id) or ProbeHealth(started=not container.get("startupProbe"))
        if is_running(status) and not health.started and not health.failed:
            return False  # as in Kubernetes, even a new image waits for the result of the startup probe
        killed = len(self.kill)
        self._plan_kill_if_needed(container, status, restart=True)
        return len(self.kill) == killed

    def _container_status_in_current_sandbox(self, container: Container) -> ContainerStatus | None:
        status, sandbox = self._newest_instance(container["name"]), self.runtime.sandbox
        if status is None or sandbox is None or status.container.sandbox_id != sandbox.sandbox.id:
            return None
        return status

    # -- starting

    def _build_start_action(self, container: Container) -> StartContainerAction:
        name = container["name"]
        newest = self.runtime.newest_instance(name)
        count = next_restart_count(newest, self.recorded.get(name))
        return StartContainerAction(name, count, newest, all_restart_ns=self.all_restart_ns)

    def _schedule_start(self, container: Container) -> None:
        created = self._container_status_in_current_sandbox(container)
        start = self._build_start_action(container)
        if created is not None and _is_created_but_not_started(container, created):
            start = replace(start, adopts=created.container.id)
        self.start.append(start)


def restart_count_of(status: ContainerStatus) -> int:
    """Return the restart count that a container had when the given instance of it was created."""
    text = status.container.annotations.get(RESTART_COUNT, "")
    return int(text) if text.isdigit() else status.container.attempt


def next_restart_count(newest: ContainerStatus | None, recorded: core_v1.ContainerStatus | None) -> int:
    """Return the restart count for a container's next instance. Instances that never started do not count.

    `recorded` is the container's status in the API.
    """
    counts = []
    if newest is not None:
        counts.append(restart_count_of(newest) + (newest.container.state is not ContainerState.CREATED))
    if recorded is not None and recorded.get("containerID"):
        same = newest is not None and recorded["containerID"].endswith("//" + newest.container.id)
        counts.append(int(recorded.get("restartCount", 0)) + (not same))
    return saturate_int32(max(counts, default=0))


def _has_outdated_spec(container: Container, status: ContainerStatus) -> bool:
    container_hash = status.container.annotations.get(CONTAINER_HASH)
    return container_hash is not None and container_hash != pods.container_hash(container)


def _is_created_but_not_started(container: Container, status: ContainerStatus) -> bool:
    """Return whether an up-to-date instance was created but has not started.

    The kubelet or runtime crashed between the two calls, or the start is in progress. Creating another instance could
    run both.
    """
    is_fresh = status.container.state is ContainerState.CREATED and not status.finished_ns
    return is_fresh and not _has_outdated_spec(container, status)


def _add_container_removals(runtime: PodRuntime, actions: PodActions) -> PodActions:
    """Return `actions` plus the removal of old exited containers and of replaced containers that never started."""
    starting = {item.name for item in actions.start}
    adopted = {item.adopts for item in actions.start}
    remove = []
    for name in {item.container.name for item in runtime.containers}:
        dead = [item for item in runtime.instances(name) if has_exited(item)]
        remove += [item.container.id for item in dead[EXITED_CONTAINERS_KEPT:]]
        if name in starting:
            created = (item for item in runtime.instances(name) if item.container.state is ContainerState.CREATED)
            remove += [item.container.id for item in created if item.container.id not in adopted]
    return replace(actions, remove=tuple(sorted(remove))) if remove else actions


def _apply_backoff(pod: Pod, actions: PodActions, backoff: Backoff, now_s: float) -> PodActions:
    """Postpone the planned starts of containers that are in CrashLoopBackOff.

    The backoff of a container that must be killed first is checked after the kill, during which it can end.
    """
    delayed: dict[str, float] = {}
    named = {container["name"]: container for container in all_containers(pod["spec"])} if actions.start else {}
    for item in actions.start:
        if item.replaces is None or not has_exited(item.replaces):
            continue
        failed_s = item.replaces.finished_ns / NS_PER_S
        due_s = backoff.next_retry_time_s(_backoff_key(pod, named[item.name]), failed_s, now_s)
        if due_s > now_s:
            delayed[item.name] = due_s
    if not delayed:
        return actions
    return replace(actions, start=tuple(item for item in actions.start if item.name not in delayed), back_off=delayed)


def exit_time_s(status: ContainerStatus, now_s: float) -> float:
    """Return the time at which a container exited, or `now_s` if it has not exited."""
    return min(status.finished_ns / NS_PER_S, now_s) if has_exited(status) else now_s


def backoff_start_s(runtime: PodRuntime, start: StartContainerAction, now_s: float) -> float | None:
    """Return the time from which the backoff of a start counts, or None if no backoff applies.

    That is the container's last exit in `runtime`, for which the start was planned. As in Kubernetes, a container that
    the kubelet kills is therefore not delayed by that kill, but only by the exit of the instance before it.
    """
    if start.replaces is None or start.replaces.container.state is ContainerState.CREATED:
        return None
    return next((exit_time_s(item, now_s) for item in runtime.instances(start.name) if has_exited(item)), None)


def backoff_key(pod: Pod, container_name: str) -> str:
    """Return a container's backoff key. It depends on the image, so that a new image starts without delay."""
    return _backoff_key(pod, pods.find_container(pod, container_name) or {"name": container_name})


def _backoff_key(pod: Pod, container: Container) -> str:
    return f"{backoff_prefix(pods.uid(pod))}{container['name']}/{pods.container_hash(container)}"


def backoff_prefix(uid: str) -> str:
    """Return the common prefix of a Pod's backoff keys."""
    return f"{uid}/"
