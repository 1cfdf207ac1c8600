"""Starting of sandboxes and containers, with Events for progress and failures.

Failures raise `StartError`, which has a status reason and a retry time. Anything that a failed attempt leaves behind
is visible in the runtime to the next sync.
"""

import asyncio
import functools
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING

from kubus.actors.kubelet.devices.pod_claims import DevicePreparationError
from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.files import Environment, PodFileManager
from kubus.actors.kubelet.environment.user_ids import NoFreeIdRangeError
from kubus.actors.kubelet.images.images import ImageNotReadyError, ImagePuller
from kubus.actors.kubelet.node.paths import KubeletPaths
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.events import RecordEvent
from kubus.actors.kubelet.pods.kuberuntime.compute import StartContainerAction
from kubus.actors.kubelet.pods.kuberuntime.container_spec import (
    NodeSettings,
    container_spec,
    host_port_mappings,
    sandbox_spec,
)
from kubus.actors.kubelet.pods.kuberuntime.observed import has_exited, is_running
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import has_restart_all_containers_rule
from kubus.actors.kubelet.pods.kuberuntime.terminator import ContainerTerminator, GracePeriod
from kubus.actors.kubelet.pods.pleg import Pleg
from kubus.actors.kubelet.probes.checks import ProbeTarget
from kubus.actors.kubelet.probes.hooks import HTTP_FALLBACK_EVENT_REASON, POST_START_TIMEOUT_S, HookError, run_hook
from kubus.actors.kubelet.reports.journal import PodJournal
from kubus.actors.kubelet.reports.variables import remarks_on_variables
from kubus.actors.kubelet.resources import RUNTIME_CLASSES
from kubus.actors.kubelet.runtime.early_exits import MAX_WATCH_S
from kubus.actors.kubelet.runtime.runtime import (
    KNOWN_RESTART_OF_ALL,
    ContainerRuntimeError,
    ContainerSpec,
    ContainerState,
    ContainerStatus,
    Image,
    RuntimeDriver,
    RuntimeRejectedError,
    RuntimeUnreachableError,
    SandboxStatus,
)
from kubus.actors.kubelet.runtime.slots import ContainerStartLimiter
from kubus.actors.kubelet.stats.counters import NodeCounters, container_type
from kubus.actors.kubelet.volumes import image_volumes, nfs
from kubus.api import features
from kubus.api.errors import ApiError
from kubus.api.objects.pods import sidecars
from kubus.api.pod_reports import StepName
from kubus.node.images.image_names import with_default_tag
from kubus.runtime.clock import Clock
from kubus.runtime.failpoint import trigger_if_armed
from kubus.runtime.objects import ResourceName
from kubus.runtime.offload import is_large_data, run_in_thread_if
from kubus.runtime.system.user_namespace import is_rootless

if TYPE_CHECKING:
    from structlog.typing import FilteringBoundLogger

    from kubus.api_types.core_v1 import Container, Pod
    from kubus.api_types.node_v1 import RuntimeClass

START_POLL_INTERVAL_S = 0.5  # polling interval for a start that a previous kubelet process requested
# Highest priority first, so that Pods in progress finish before others begin.
START_CONTAINER_PRIORITY, CREATE_CONTAINER_PRIORITY, CREATE_SANDBOX_PRIORITY = range(3)
CONTAINER_CREATING = "ContainerCreating"  # not counted as a failure
PREPARE_DEVICES_FAILED_REASON = "FailedPrepareDynamicResources"
RETRY_DELAY_S = 10.0  # retry delay for failures that have no backoff
ROOTLESS_HOST_PORT_MESSAGE = (
    "The cluster is rootless, so the Pod's host ports are open only in the cluster's network namespace: {}. To reach "
    "the Pod on localhost, create a Service of type NodePort or LoadBalancer."
)

GetObject = Callable[[ResourceName["RuntimeClass"], str], Awaitable["RuntimeClass"]]  # (resource, name) -> object


class StartError(Exception):
    """A failure to start a container or sandbox. `retry_s` is the wall-clock time of the next attempt."""

    def __init__(self, reason: str, message: str, retry_s: float):
        super().__init__(message)
        self.reason, self.message, self.retry_s = reason, message, retry_s


class ContainerStarter:
    def __init__(
        self,
        driver: RuntimeDriver,
        pleg: Pleg,
        images: ImagePuller,
        files: PodFileManager,
        paths: KubeletPaths,
        node: NodeSettings,
        record_event: RecordEvent,
        network_fault: Callable[[], str],
        get_object: GetObject,
        slots: ContainerStartLimiter,
        counts: NodeCounters,
        clock: Clock,
        log: FilteringBoundLogger,
        journal: PodJournal,
        terminator: ContainerTerminator,
    ):
        """Create the starter. `network_fault` returns the Pod network's error, and `get_object` reads API objects."""
        self._get_object, self._terminator = get_object, terminator
        self._network_fault = network_fault
        self._driver, self._pleg, self._images, self._files = driver, pleg, images, files
        self._node, self._record_event, self._clock = node, record_event, clock
        self._slots, self._counts, self._log, self._journal = slots, counts, log, journal
        self._logs_dir = paths.logs
        self._rootless = node.rootless
        self._holds: dict[asyncio.Event, str | None] = {}  # the UIDs of the Pods that are kept down; None for all
        self._starting: set[str] = set()  # Pod UIDs

    @contextmanager
    def hold_back(self, uid: str) -> Iterator[None]:
        """Make the starts of a Pod's containers wait until the context exits."""
        released = asyncio.Event()
        self._holds[released] = uid
        try:
            yield
        finally:
            del self._holds[released]
            released.set()

    def hold_back_all(self) -> None:
        """Start no container for the rest of this process's life."""
        self._holds[asyncio.Event()] = None

    def is_starting(self, uid: str) -> bool:
        """Return whether a start of one of a Pod's containers is in progress, which `hold_back` would not stop."""
        return uid in self._starting

    def check_supported(self, pod: Pod) -> None:
        """Raise RootlessLimitError if this node cannot create the Pod's volumes or its sandbox."""
        if self._rootless:
            self._rootless.check_pod(pod)

    async def start_sandbox(self, pod: Pod, attempt: int) -> SandboxStatus:
        fault = "" if pods.is_host_network(pod) else self._network_fault()
        if fault:
            self._record_event(pod, "Warning", "NetworkNotReady", f"network is not ready: {fault}")
            raise StartError(CONTAINER_CREATING, "", self._clock.wall() + RETRY_DELAY_S)
        self._counts.sandbox_starts += 1
        try:
            if pods.is_host_network(pod) and self._node.shares_network_with_original:
                raise ConfigError("this cluster is a fork, and a Pod with hostNetwork could reach the original")
            await self._files.prepare_devices(pod)
            handler = await resolve_runtime_handler(pod, self._get_object)
            flags = self._files.needs_mount_flags(pod)
            first_id = self._files.first_host_uid(pod) if pod["spec"].get("hostUsers") is False else 0
            dns = self._files.dns(pod)
            spec = sandbox_spec(pod, attempt, dns, self._logs_dir, self._node, handler, flags, first_id)
            async with self._slots.hold_slot(CREATE_SANDBOX_PRIORITY):
                runtime_id = await self._driver.run_sandbox(spec)
            trigger_if_armed("kubelet.sandbox-made")
            status = await self._pleg.refresh_sandbox(runtime_id)
        except RuntimeUnreachableError:
            self._counts.sandbox_faults += 1
            raise
        except DevicePreparationError as error:
            self._record_event(
                pod, "Warning", PREPARE_DEVICES_FAILED_REASON, f"Failed to prepare dynamic resources: {error}"
            )
            raise StartError(CONTAINER_CREATING, "", self._clock.wall() + RETRY_DELAY_S) from error
        except (ContainerRuntimeError, RuntimeClassError, NoFreeIdRangeError, ConfigError) as error:
            self._counts.sandbox_faults += 1
            message = f"Failed to create pod sandbox: {error}"
            self._record_event(pod, "Warning", "FailedCreatePodSandBox", message)
            raise StartError(CONTAINER_CREATING, "", self._clock.wall() + RETRY_DELAY_S) from error
        if status is None:
            raise StartError(CONTAINER_CREATING, "", self._clock.wall())
        host_ports = {(each.host_port, each.protocol) for each in host_port_mappings(pod)}
        if (unmapped := host_ports - self._node.mapped_ports) and is_rootless():
            ports = ", ".join(f"{port}/{protocol}" for port, protocol in sorted(unmapped))
            self._record_event(pod, "Warning", "HostPortNotForwarded", ROOTLESS_HOST_PORT_MESSAGE.format(ports))
        return status

    async def start_container(self, pod: Pod, sandbox: SandboxStatus, start: StartContainerAction) -> None:
        """Create a container unless it exists, start it, and run its postStart hook."""
        while holds := [released for released, uid in self._holds.items() if uid in (None, pods.uid(pod))]:
            await holds[0].wait()
            if self._pleg.pod(pods.uid(pod)).ready_sandbox is None:  # a power loss has stopped it
                raise StartError(CONTAINER_CREATING, "", self._clock.wall())
        kind = container_type(pod, start.name)
        self._counts.container_starts[kind] += 1
        self._starting.add(pods.uid(pod))
        try:
            await self._start_container(pod, sandbox, start)
        except StartError as error:
            if error.reason != CONTAINER_CREATING:
                self._counts.container_faults[(kind, error.reason)] += 1
            raise
        finally:
            self._starting.discard(pods.uid(pod))

    async def _start_container(self, pod: Pod, sandbox: SandboxStatus, start: StartContainerAction) -> None:
        container = pods.find_container(pod, start.name)
        assert container is not None, f"{start.name} is not in {pods.key(pod)}"
        ips = pods.pod_ips_or_host_ips(pod, sandbox.ips, self._node.host_ips)
        runtime_id = start.adopts or await self._create_container(pod, container, sandbox, start, ips)
        trigger_if_armed("kubelet.container-made")
        try:
            async with self._container_slot(pod, START_CONTAINER_PRIORITY):
                with self._journal.step(pod, StepName.START, start.name):
                    await self._driver.start_container(runtime_id)
        except RuntimeUnreachableError:
            raise
        except ContainerRuntimeError as error:
            await self._handle_start_error(pod, start, runtime_id, error)
        self._files.create_container_log_symlink(pod, start.name, start.restart_count, runtime_id)
        is_short = features.enabled("ContainerEventsWithoutNames")
        message = "Container started" if is_short else f"Started container {start.name}"
        self._record_event(pod, "Normal", "Started", message, start.name)
        await self._pleg.refresh_container(runtime_id)
        await self._run_post_start_hook(pod, container, runtime_id, ips)

    def _container_slot(self, pod: Pod, priority: int) -> AbstractAsyncContextManager[None]:
        """A Pod with a share takes no slot, which it would keep from other Pods for as long as its server hangs."""
        return nullcontext() if self._files.has_shares(pod) else self._slots.hold_slot(priority)

    async def wait_for_early_exits(self, pod: Pod, starts: Sequence[StartContainerAction]) -> None:
        """Keep containers that exit at once from counting as started or Ready. `runtime.early_exits` says why."""
        runtime = self._pleg.pod(pods.uid(pod))
        names = {container["name"] for container in pods.containers(pod) if _is_watched_after_start(container)}
        # The next container waits for a sidecar's start, on which a readiness probe has no influence.
        names |= {container["name"] for container in sidecars(pod["spec"]) if not container.get("startupProbe")}
        watched = [start for start in starts if start.name in names]
        instances = (runtime.newest_instance(start.name) for start in watched)
        if running := [status.container.id for status in instances if status and is_running(status)]:
            until_idle = not any(_has_exited_early(start.replaces) for start in watched)
            for runtime_id in await self._driver.wait_for_early_exits(running, until_idle=until_idle):
                await self._pleg.refresh_container(runtime_id)

    async def _handle_start_error(
        self, pod: Pod, start: StartContainerAction, runtime_id: str, error: ContainerRuntimeError
    ) -> None:
        """Raise `StartError` for a failed container start, unless a previous kubelet process started the container."""
        status = await self._pleg.refresh_container(runtime_id)
        if start.adopts and status is not None and status.started_ns:
            return
        if start.adopts and status is not None and status.container.state is ContainerState.CREATED:
            raise StartError(CONTAINER_CREATING, "", self._clock.wall() + START_POLL_INTERVAL_S) from error
        self._record_event(pod, "Warning", "Failed", f"Error: {error}", start.name)
        delay_s = 0.0 if has_exited(status) else RETRY_DELAY_S  # an exited instance is restarted with crash backoff
        raise StartError("RunContainerError", str(error), self._clock.wall() + delay_s) from error

    async def _create_container(
        self,
        pod: Pod,
        container: Container,
        sandbox: SandboxStatus,
        start: StartContainerAction,
        ips: Sequence[str],
    ) -> str:
        warns_after_failure = features.enabled("PullSecretEventAfterFailure")
        try:
            if not warns_after_failure:
                self._warn_missing_pull_secrets(pod)
            auths = self._files.image_pull_credentials(pod, with_default_tag(container.get("image", "")))
            with self._journal.step(pod, StepName.IMAGE, start.name):
                image = await self._images.ensure(pod, container, auths)
            await self._mount_image_volumes(pod, container)
            env = await self._files.environment(pod, container, ips)
            target = self._target_container_id(pod, container)
            build_spec = functools.partial(self._build_container_spec, pod, container, start, ips, image, env, target)
            if self._files.has_shares(pod):
                await self._files.check_shares(pod, container)
                spec = await nfs.run_in_own_thread(build_spec)
            else:
                spec = await run_in_thread_if(is_large_data(pod), build_spec)
            if self._journal.is_enabled:
                remarks = await run_in_thread_if(is_large_data(pod), remarks_on_variables, container, spec)
                self._journal.record_creation(pod, container, spec, image, remarks, start.replaces)
            if self._rootless:
                self._rootless.check_ids(spec.security, image.user)
            devices = await self._files.container_devices(pod, container)
            async with self._container_slot(pod, CREATE_CONTAINER_PRIORITY):
                runtime_id = await self._driver.create_container(sandbox.sandbox.id, devices.apply_to(spec))
                self._pleg.start_accepting_events_for(runtime_id)
        except ImageNotReadyError as error:
            if warns_after_failure and error.reason in ("ErrImagePull", "ImagePullBackOff"):
                self._warn_missing_pull_secrets(pod)
            self._record_event(pod, "Warning", "Failed", f"Error: {error.reason}", start.name)
            raise StartError(error.reason, error.message, error.retry_s) from error
        except ConfigError as error:
            raise self._start_error(pod, start.name, "CreateContainerConfigError", error) from error
        except RuntimeUnreachableError:
            raise
        except (ContainerRuntimeError, DevicePreparationError, OSError) as error:
            raise self._start_error(pod, start.name, "CreateContainerError", error) from error
        is_short = features.enabled("ContainerEventsWithoutNames")
        message = "Container created" if is_short else f"Created container: {start.name}"
        self._record_event(pod, "Normal", "Created", message, start.name)
        return runtime_id

    def _warn_missing_pull_secrets(self, pod: Pod) -> None:
        if missing := self._files.missing_pull_secrets(pod):
            message = f"Unable to retrieve some image pull secrets ({', '.join(missing)}); attempting to pull the " \
                "image may not succeed."  # fmt: skip
            self._record_event(pod, "Warning", "FailedToRetrieveImagePullSecret", message)

    def _build_container_spec(
        self,
        pod: Pod,
        container: Container,
        start: StartContainerAction,
        ips: Sequence[str],
        image: Image,
        env: Environment,
        target: str,
    ) -> ContainerSpec:
        mounts = self._files.mounts(pod, container, start.restart_count, ips, env)
        devices = self._files.devices(pod, container)
        spec = container_spec(pod, container, start.restart_count, image, env, mounts, self._node, devices, target)
        if volume_groups := self._files.volume_groups(pod):
            groups = tuple(dict.fromkeys([*spec.security.supplemental_groups, *volume_groups]))
            spec = replace(spec, security=replace(spec.security, supplemental_groups=groups))
        if has_restart_all_containers_rule(pod):
            return replace(spec, annotations={**spec.annotations, KNOWN_RESTART_OF_ALL: str(start.all_restart_ns)})
        return spec

    def _target_container_id(self, pod: Pod, container: Container) -> str:
        """Return the ID of an ephemeral container's target. Raises an error if the target is not running."""
        targets = {item["name"]: item.get("targetContainerName") for item in pods.ephemeral_containers(pod)}
        name = targets.get(container["name"])
        if not name:
            return ""
        status = self._pleg.pod(pods.uid(pod)).newest_instance(name)
        if status is None:
            raise ConfigError(f"unable to find target container {name}")
        if not is_running(status):
            raise RuntimeRejectedError(f"invalid target container: {name} is not running")
        return status.container.id

    async def _mount_image_volumes(self, pod: Pod, container: Container) -> None:
        """Mount a container's image volumes, each once per Pod."""
        for volume in image_volumes.image_volumes_of_container(pod, container):
            if self._files.is_image_volume_mounted(pod, volume["name"]):
                continue
            source = volume["image"]
            wanted: Container = {"image": source.get("reference", ""), "imagePullPolicy": source.get("pullPolicy", "")}
            image = await self._images.ensure(
                pod, wanted, self._files.image_pull_credentials(pod, with_default_tag(wanted["image"]))
            )
            await self._files.mount_image(pod, volume["name"], image.id)

    def _start_error(self, pod: Pod, name: str, reason: str, error: Exception) -> StartError:
        self._record_event(pod, "Warning", "Failed", f"Error: {error}", name)
        return StartError(reason, str(error), self._clock.wall() + RETRY_DELAY_S)

    async def _run_post_start_hook(self, pod: Pod, container: Container, runtime_id: str, ips: Sequence[str]) -> None:
        hook = pods.post_start_hook(pod, container["name"])
        if not hook:
            return
        try:
            with self._journal.step(pod, StepName.POST_START, container["name"]):
                warning = await run_hook(
                    self._driver, ProbeTarget(runtime_id, container, ips), hook, POST_START_TIMEOUT_S
                )
            if warning:
                self._record_event(pod, "Warning", HTTP_FALLBACK_EVENT_REASON, warning)
        except HookError as error:
            self._record_event(pod, "Warning", "FailedPostStartHook", "PostStartHook failed", container["name"])
            self._log.warning(
                "a postStart hook failed", pod=pods.key(pod), container=container["name"], error=str(error)
            )
            if (status := await self._pleg.refresh_container(runtime_id)) is not None:
                grace = GracePeriod(pods.grace_period_s(pod), self._clock)
                await self._terminator.stop_container(pod, status, grace, "FailedPostStartHook")
            raise StartError("PostStartHookError", str(error), self._clock.wall()) from error


def _is_watched_after_start(container: Container) -> bool:
    """A probe decides by itself. With `stdinOnce`, a client waits to attach, and would miss the output meanwhile."""
    return not (container.get("readinessProbe") or container.get("startupProbe") or container.get("stdinOnce"))


def _has_exited_early(status: ContainerStatus | None) -> bool:
    return status is not None and has_exited(status) and (status.finished_ns - status.started_ns) / 1e9 < MAX_WATCH_S


class RuntimeClassError(Exception):
    """An error for a RuntimeClass that does not exist or cannot be read. The message is used in an Event."""


async def resolve_runtime_handler(pod: Pod, get: GetObject) -> str:
    """Return the handler of the Pod's RuntimeClass, or "" for the default. Raises `RuntimeClassError` or `BusError`.

    The RuntimeClass is read directly and not watched, because sandbox starts are rare.
    """
    name = pod["spec"].get("runtimeClassName")
    if not name:
        return ""
    try:
        found = await get(RUNTIME_CLASSES, name)
    except ApiError as error:
        raise RuntimeClassError(f'failed to get sandbox runtime: RuntimeClass "{name}": {error.message}') from error
    return found["handler"]
