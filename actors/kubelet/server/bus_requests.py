"""The kubelet's handlers for container log and non-streaming exec requests that arrive over Kubus' message bus."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable
from pathlib import Path
from typing import TYPE_CHECKING

from kubus.actors.kubelet.logs.file_watch import FileWatch
from kubus.actors.kubelet.logs.reader import LogOptions, LogReader
from kubus.actors.kubelet.messages import (
    BAD_REQUEST,
    MAX_EXEC_OUTPUT_BYTES,
    NOT_FOUND,
    NOT_RUNNING,
    TIMEOUT,
    ExecReply,
    ExecRequest,
    LogChunk,
    LogsRequest,
)
from kubus.actors.kubelet.pods import pod as pods
from kubus.actors.kubelet.pods.kuberuntime.observed import PodRuntime, has_exited, is_running
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, ContainerStatus, ExecTimeoutError, RuntimeDriver
from kubus.api.meta import parse_time
from kubus.api.objects.pods import all_containers
from kubus.bus import Context, RemoteError, Server
from kubus.runtime.clock import Clock

if TYPE_CHECKING:
    from kubus.actors.kubelet.actor_pods.sync import ActorPods
    from kubus.api_types.core_v1 import Container, Pod

EXIT_POLL_INTERVAL_S = 0.5  # how often to check the PLEG cache for the exit of a container that logs nothing
POST_ROTATION_WAIT_S = 0.1  # the runtime can briefly keep writing to the old file after a rotation
DEFAULT_CONTAINER_ANNOTATION = "kubectl.kubernetes.io/default-container"

PodLookupResult = tuple["Pod", Callable[[], PodRuntime], RuntimeDriver]
PodLookup = Callable[[str], PodLookupResult | None]  # Pod key -> (Pod, getter for its runtime state, runtime driver)


class ContainerHandlers:
    def __init__(
        self, find: PodLookup, clock: Clock, find_actor_pods: Callable[[str], ActorPods | None] = lambda key: None
    ):
        self._find, self._clock, self._find_actor_pods = find, clock, find_actor_pods

    def register(self, server: Server) -> None:
        server.register(LogsRequest, self.logs)
        server.register(ExecRequest, self.exec)

    async def logs(self, request: LogsRequest, context: Context) -> AsyncGenerator[LogChunk]:
        if actor_pods := self._find_actor_pods(f"{request.namespace}/{request.pod}"):
            async with contextlib.aclosing(actor_pods.read_log(request, self._log_options(request))) as blocks:
                async for data in blocks:
                    yield LogChunk(data)
            return
        pod, runtime_state, _ = find_pod(self._find, request.namespace, request.pod, request.uid)
        container = resolve_container(pod, request.container)
        status = _container_instance_for_logs(pod, container["name"], runtime_state(), request.previous)
        yield LogChunk(b"")  # confirms immediately that the log exists, even if it is empty
        if not status.log_path:
            return
        reader = LogReader(Path(status.log_path), self._log_options(request))
        try:
            if request.follow:
                async for data in _follow_log(reader, status, runtime_state):
                    yield LogChunk(data)
            else:
                for data in reader.read():
                    yield LogChunk(data)
        finally:
            reader.close()

    async def exec(self, request: ExecRequest, context: Context) -> ExecReply:
        pod, runtime_state, driver = find_pod(self._find, request.namespace, request.pod, request.uid)
        container = resolve_container(pod, request.container)
        status = runtime_state().newest_instance(container["name"])
        if status is None or not is_running(status):
            raise RemoteError(f"container {container['name']} is not running", kind=NOT_RUNNING)
        if not request.command:
            raise RemoteError("you must specify at least one command for the container", kind=BAD_REQUEST)
        timeout_s = request.timeout_s or context.time_left_s
        try:
            result = await driver.exec_sync(status.container.id, request.command, timeout_s)
        except ExecTimeoutError as error:
            raise RemoteError(str(error), kind=TIMEOUT) from error
        except ContainerRuntimeError as error:
            raise RemoteError(str(error), kind=NOT_RUNNING) from error
        return ExecReply(result.exit_code, result.stdout[:MAX_EXEC_OUTPUT_BYTES], result.stderr[:MAX_EXEC_OUTPUT_BYTES])

    def _log_options(self, request: LogsRequest) -> LogOptions:
        if request.since_seconds is not None and request.since_time:
            raise RemoteError("at most one of sinceTime or sinceSeconds may be specified", kind=BAD_REQUEST)
        since_s: float | None = None
        if request.since_seconds is not None:
            since_s = self._clock.wall() - request.since_seconds
        elif request.since_time:
            try:
                since_s = parse_time(request.since_time)
            except ValueError as error:
                raise RemoteError(f"sinceTime: {error}", kind=BAD_REQUEST) from error
        return LogOptions(
            tail_lines=request.tail_lines,
            since_s=since_s,
            timestamps=request.timestamps,
            limit_bytes=request.limit_bytes,
            stream=request.stream_name,
        )


def find_pod(find: PodLookup, namespace: str, name: str, uid: str) -> PodLookupResult:
    """Return a Pod on this node by name and optional UID. Raises `RemoteError` if there is none."""
    found = find(f"{namespace}/{name}")
    if found is None or (uid and found[0]["metadata"]["uid"] != uid):
        raise RemoteError(f'pod "{name}" is not on this node', kind=NOT_FOUND)
    return found


def resolve_container(pod: Pod, wanted: str) -> Container:
    """Return the named container, or else the Pod's default or only container."""
    if wanted:
        container = pods.find_container(pod, wanted)
        if container is None:
            raise RemoteError(f"container {wanted} is not valid for pod {pods.name(pod)}", kind=BAD_REQUEST)
        return container
    default = pods.find_container(pod, pods.annotations_of(pod).get(DEFAULT_CONTAINER_ANNOTATION, ""))
    if default is not None:
        return default
    if len(all_containers(pod["spec"])) == 1:
        return pods.containers(pod)[0]
    names = " ".join(item["name"] for item in all_containers(pod["spec"]))
    message = f"a container name must be specified for pod {pods.name(pod)}, choose one of: [{names}]"
    raise RemoteError(message, kind=BAD_REQUEST)


def _container_instance_for_logs(pod: Pod, name: str, runtime: PodRuntime, previous: bool) -> ContainerStatus:
    """Return the container instance whose log to read: the latest that has run, or its predecessor with `previous`."""
    newest = runtime.newest_instance(name)
    begun = [item for item in runtime.instances(name) if item.started_ns or has_exited(item)]
    if previous:
        ended = [item for item in begun if item is not newest or (has_exited(item) and _is_waiting(pod, name))]
        if not ended:
            message = f'previous terminated container "{name}" in pod "{pods.name(pod)}" not found'
            raise RemoteError(message, kind=BAD_REQUEST)
        return ended[0]
    if not begun:
        status = pods.container_statuses_by_name(pod).get(name) or {}
        reason = ((status.get("state") or {}).get("waiting") or {}).get("reason") or "ContainerCreating"
        message = f'container "{name}" in pod "{pods.name(pod)}" is waiting to start: {reason}'
        raise RemoteError(message, kind=NOT_RUNNING)
    return begun[0]


def _is_waiting(pod: Pod, name: str) -> bool:
    """Return whether the Pod's status reports the named container as Waiting."""
    return "waiting" in ((pods.container_statuses_by_name(pod).get(name) or {}).get("state") or {})


async def _follow_log(
    reader: LogReader, status: ContainerStatus, runtime_state: Callable[[], PodRuntime]
) -> AsyncGenerator[bytes]:
    """Yield log data as it is written, until the container has exited and everything has been read."""
    while True:
        async with FileWatch(Path(status.log_path)) as watch:
            while True:
                ended = not _is_container_alive(status, runtime_state())
                for data in reader.read():
                    yield data
                if reader.has_reached_limit:
                    return
                if reader.was_rotated():
                    await asyncio.sleep(POST_ROTATION_WAIT_S)
                    for data in reader.read():
                        yield data
                    reader.switch_to_new_file()
                    break
                if ended:
                    return
                await _wait_for_change(watch, reader, lambda: _is_container_alive(status, runtime_state()))


async def _wait_for_change(watch: FileWatch, reader: LogReader, is_alive: Callable[[], bool]) -> None:
    """Wait until a container's log grows or is rotated, or until the container exits."""
    while is_alive() and not reader.was_rotated():
        try:
            async with asyncio.timeout(EXIT_POLL_INTERVAL_S):
                await watch.wait_for_change()
                return
        except TimeoutError:
            continue


def _is_container_alive(status: ContainerStatus, runtime: PodRuntime) -> bool:
    return any(item.container.id == status.container.id and is_running(item) for item in runtime.containers)
