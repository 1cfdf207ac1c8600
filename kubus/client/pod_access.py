"""Logs, exec and port forwarding. They use the message bus, and so need neither kubectl nor a route."""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast
from urllib.parse import urlencode

from kubus.actors.kubelet import messages as kubelet
from kubus.api.client import ApiClient, path_of
from kubus.api.meta import Object, is_terminating, key_of
from kubus.api.objects.pods import is_ready, phase
from kubus.api.selectors import format_selector
from kubus.bus import BusError, Client, Duplex, RemoteError
from kubus.client.commands import CommandFailedError
from kubus.client.resource_names import find_resource
from kubus.cluster.client.connection import create_blocking_client
from kubus.cluster.client.targets import OMITTED, Omitted, own_namespace, parse_target
from kubus.errors import KubusError
from kubus.runtime.background import spawn
from kubus.runtime.objects import ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

CHUNK_BYTES = 64 * 1024
OPEN_TIMEOUT_S = 30.0  # for the kubelet's first response, on a busy machine
CANNOT_EXECUTE_STATUS = 126  # as in a shell
DEFAULT_CONTAINER_ANNOTATION = "kubectl.kubernetes.io/default-container"
RESOURCE_BY_TYPE = {
    "pod": "pods",
    "service": "services",
    "deployment": "deployments.apps",
    "statefulset": "statefulsets.apps",
    "daemonset": "daemonsets.apps",
    "job": "jobs.batch",
}


class SimulatedNodeError(RuntimeError, KubusError):
    """The operation needs a running container, but the Pod's node is simulated."""


async def find_pod[ObjectT: ReadOnlyObject = Object](
    api: ApiClient, target: ResourceName[ObjectT] | str | ObjectT, name: str | Omitted, namespace: str
) -> tuple[Pod, Object]:
    """Return the Pod for a name, a TYPE/NAME, a type and a name or an object, and the object that `target` names.

    Of several Pods, a ready one is preferred. Raises ValueError, LookupError or ApiError.
    """
    if name is not OMITTED or isinstance(target, ResourceName):
        kind, name, _ = parse_target(target, name, namespace)
    elif isinstance(target, str):
        kind, _, name = target.rpartition("/")
    else:
        kind, name = target.get("kind", ""), target["metadata"]["name"]
        namespace = own_namespace(target, namespace) or namespace
    resource = RESOURCE_BY_TYPE.get(kind.lower().removesuffix("s") or "pod")
    if resource is None and (served := await find_resource(api, kind)):
        resource = served.name
    if resource is None or resource not in RESOURCE_BY_TYPE.values() or not name:
        raise ValueError(f"{kind}/{name}: expected a Pod's name, or TYPE/NAME for one of {', '.join(RESOURCE_BY_TYPE)}")
    found = await api.get(resource, name, namespace)
    if resource == "pods":
        return cast("Pod", found), found
    declared: Any = found["spec"].get("selector") or {}
    selector = format_selector({"matchLabels": declared} if resource == "services" else declared)
    pods = (await api.list("pods", namespace, label_selector=selector))["items"] if selector else []
    if not pods:
        raise LookupError(f"{found['kind']} {key_of(found)} has no Pods")
    return max(pods, key=lambda pod: (not is_terminating(pod), is_ready(pod) or phase(pod) == "Succeeded")), found


def default_container(pod: Pod | Object) -> str:
    annotations = pod["metadata"].get("annotations") or {}
    return str(annotations.get(DEFAULT_CONTAINER_ANNOTATION) or pod["spec"]["containers"][0]["name"])


async def read_log(api: ApiClient, pod: Pod | Object, container: str, *, previous: bool, tail: int | None) -> str:
    query = {"container": container or default_container(pod), "previous": str(previous).lower()}
    query |= {} if tail is None else {"tailLines": str(tail)}
    path = path_of("pods", pod["metadata"]["namespace"], pod["metadata"]["name"], "log")
    return b"".join([chunk async for chunk in api.stream(path, urlencode(query))]).decode(errors="replace")


async def find_real_kubelet(api: ApiClient, pod: Pod) -> str:
    """Return the name of the kubelet actor that runs a Pod. Raises LookupError or SimulatedNodeError."""
    node = pod["spec"].get("nodeName")
    if not node:
        raise LookupError(f"Pod {key_of(pod)} is not scheduled yet; call wait() first")
    runtime = (await api.get("nodes", node))["status"]["nodeInfo"]["containerRuntimeVersion"]
    if runtime.startswith(kubelet.SIMULATED_RUNTIME_NAME):
        raise SimulatedNodeError(
            f"Pod {key_of(pod)} runs no containers, because the node {node} is simulated; "
            "use real nodes, or check `real` of the cluster first"
        )
    return f"kubelet@{node}"


async def run_in_container(
    client: Client, endpoint: str, pod: Pod, container: str, command: Sequence[str], stdin: str, timeout_s: float
) -> tuple[int | None, str, str]:
    """Return a command's exit status, stdout and stderr. Raises CommandFailedError or BusError.

    Cancellation and the timeout kill the command. The status is None after the timeout.
    """
    metadata = pod["metadata"]
    request = kubelet.ExecStreamRequest(
        metadata["namespace"], metadata["name"], container or default_container(pod), list(command), stdin=bool(stdin)
    )
    stdout, stderr = bytearray(), bytearray()

    async def collect_output() -> int:
        async with client.duplex(endpoint, request, timeout_s=OPEN_TIMEOUT_S) as stream:
            sending = spawn(_send_input(stream, stdin.encode()), "standard input")
            try:
                async for item in stream:
                    if isinstance(item, kubelet.Output):
                        (stderr if item.is_stderr else stdout).extend(item.data)
                    elif isinstance(item, kubelet.Exited):
                        return item.exit_code
            finally:
                sending.cancel()
        raise BusError("the kubelet closed the stream before the command exited")

    try:
        async with asyncio.timeout(timeout_s):
            status = await collect_output()
    except TimeoutError:
        status = None
    except RemoteError as error:
        if error.kind != kubelet.FAILED:
            raise
        message = f"{' '.join(command)} in Pod {key_of(pod)}: {error.message}"
        output = stdout.decode(errors="replace"), stderr.decode(errors="replace")
        raise CommandFailedError(message, CANNOT_EXECUTE_STATUS, *output) from None
    return status, stdout.decode(errors="replace"), stderr.decode(errors="replace")


async def _send_input(stream: Duplex, data: bytes) -> None:
    with contextlib.suppress(BusError):  # the reader of the stream gets the same error
        for start in range(0, len(data), CHUNK_BYTES):
            await stream.send(kubelet.Input(data[start : start + CHUNK_BYTES]))
        stream.end()


def container_port(pod: Pod, named: Object, port: int | str) -> int:
    """Return the number of a Pod's port. If `named` is a Service, `port` is one of its ports. Raises ValueError."""
    if named["kind"] == "Service":
        match = [each for each in named["spec"].get("ports") or () if port in (each["port"], each.get("name"))]
        if not match:
            raise ValueError(f"Service {key_of(named)} has no port {port!r}")
        port = match[0]["targetPort"]
    declared = [each for container in pod["spec"]["containers"] for each in container.get("ports") or ()]
    number = next((each["containerPort"] for each in declared if each.get("name") == port), port)
    if not isinstance(number, int) or not 0 < number < 2**16:
        raise ValueError(f"Pod {key_of(pod)} has no port {port!r}")
    return number


@contextlib.contextmanager
def forward_port(data_dir: Path, endpoint: str, pod: Pod, port: int) -> Iterator[int]:
    """Forward a free port at 127.0.0.1 to a Pod, and provide its number. A thread serves it while the caller blocks."""
    request = kubelet.TunnelRequest(pod["metadata"]["namespace"], pod["metadata"]["name"], port)
    errors: list[str] = []
    stop, stopped = socket.socketpair()

    def serve() -> None:
        with create_blocking_client(data_dir) as blocking:
            blocking.run(lambda client: _serve_tunnels(client, endpoint, request, listener, stopped, errors))

    with socket.create_server(("127.0.0.1", 0)) as listener, stopped:
        number = listener.getsockname()[1]
        thread = threading.Thread(target=serve, name="kubus-port-forward", daemon=True)
        thread.start()
        try:
            yield number
        except Exception as error:
            if errors:  # the test's client only sees a closed connection
                error.add_note(f"port forwarding to Pod {key_of(pod)} failed: {errors[-1]}")
            raise
        finally:
            stop.close()
            thread.join()


async def _serve_tunnels(
    client: Client,
    endpoint: str,
    request: kubelet.TunnelRequest,
    listener: socket.socket,
    stopped: socket.socket,
    errors: list[str],
) -> None:
    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with client.duplex(endpoint, request, timeout_s=OPEN_TIMEOUT_S) as stream:
                await _relay_connection(stream, reader, writer)
        except (BusError, OSError) as error:
            errors[:] = [str(error)]
        finally:
            writer.close()

    tasks: set[asyncio.Task[None]] = set()

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tasks.add(task := spawn(relay(reader, writer), "forwarded connection"))
        task.add_done_callback(tasks.discard)

    server = await asyncio.start_server(accept, sock=listener)
    stopped.setblocking(False)
    await asyncio.get_running_loop().sock_recv(stopped, 1)
    server.close()
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def _relay_connection(stream: Duplex, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    async def upload() -> None:
        with contextlib.suppress(BusError, OSError):  # the other direction reports the error
            while data := await reader.read(CHUNK_BYTES):
                await stream.send(kubelet.TunnelData(data))
        stream.end()

    uploading = spawn(upload(), "upload")
    try:
        is_connected = False
        async for item in stream:
            if item.data:
                writer.write(item.data)
                await writer.drain()
            elif is_connected:  # the first empty chunk confirms the connection, and the second is its end
                writer.write_eof()
            is_connected = True
    finally:
        uploading.cancel()
