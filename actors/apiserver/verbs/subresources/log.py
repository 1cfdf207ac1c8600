"""The handler for pods/log, which streams a container's log from its kubelet."""

from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING, Any

from kubus.actors.apiserver.request import simulation_warnings
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, StreamResponse
from kubus.actors.apiserver.request.integers import parse_int_param
from kubus.actors.apiserver.request.request_info import RequestInfo, is_true
from kubus.actors.apiserver.request.resource_version import wait_for_version
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema.leaves import ScalarTypeError, parse_time
from kubus.actors.kubelet.messages import LogsRequest
from kubus.api import errors
from kubus.api.errors import Cause
from kubus.api.objects.pods import all_containers, is_mirror

if TYPE_CHECKING:
    from kubus.actors.apiserver.verbs.connect.external_kubelet import ExternalKubelet

TEXT = "text/plain"
DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"


async def serve_pod_log(
    server: Server, call: ApiCall, info: RequestInfo, pods: Resource
) -> ApiResponse | StreamResponse:
    await wait_for_version(server, "")
    pod = server.cache.require(pods, info.namespace, info.name).content()
    request = _parse_log_options(info, pod)
    node = (pod.get("spec") or {}).get("nodeName", "")
    if not node:
        return ApiResponse(200, b"", TEXT)
    kubelet = find_external_kubelet(server, node)
    chunks = kubelet.logs(request) if kubelet else server.kubelets.logs(node, request)
    try:
        first = await anext(chunks)  # errors arrive before any data, so they can still be returned as a Status
    except StopAsyncIteration:
        return ApiResponse(200, b"", TEXT)
    if not is_mirror(pod):  # the Pod of an actor has a real log
        simulation_warnings.warn_if_simulated(server, call, simulation_warnings.LOG, [node])
    return StreamResponse(_prepend_chunk(first, chunks), TEXT, allows_pauses=True)


def find_external_kubelet(server: Server, node: str) -> ExternalKubelet | None:
    """Return an HTTPS client for a Node's kubelet, or None if Kubus' message bus reaches it. Raises ApiError."""
    if server.kubelets.uses_message_bus(node):
        return None
    from kubus.actors.apiserver.verbs.connect.external_kubelet import ExternalKubelet  # few clusters have one

    return ExternalKubelet(server, node)


async def _prepend_chunk(first: bytes, chunks: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    try:
        yield first
        async for chunk in chunks:
            yield chunk
    finally:
        await chunks.aclose()


def _parse_log_options(info: RequestInfo, pod: dict[str, Any]) -> LogsRequest:
    """Parse PodLogOptions from the query. Raises ApiError if they are invalid."""
    query = info.query
    request = LogsRequest(
        namespace=info.namespace,
        pod=info.name,
        container=choose_container(pod, query.get("container", "")),
        uid=pod["metadata"]["uid"],
        follow=is_true(query.get("follow")),
        previous=is_true(query.get("previous")),
        tail_lines=_parse_int_param(query, "tailLines", 0),
        since_seconds=_parse_int_param(query, "sinceSeconds", 1),
        since_time=_validate_timestamp_param(query.get("sinceTime", "")),
        timestamps=is_true(query.get("timestamps")),
        limit_bytes=_parse_int_param(query, "limitBytes", 1),
        stream_name=query.get("stream") or "All",
    )
    if request.since_seconds is not None and request.since_time:
        raise _invalid_option_error(
            "sinceSeconds", "at most one of `sinceTime` or `sinceSeconds` may be specified", "FieldValueForbidden"
        )
    return request


def choose_container(pod: dict[str, Any], wanted: str) -> str:
    """Return the requested container, or else the Pod's only or default container. Raises ApiError if there is none."""
    spec = pod.get("spec") or {}
    names = [container["name"] for container in all_containers(spec)]
    name = pod["metadata"]["name"]
    if wanted:
        if wanted not in names:
            raise errors.bad_request(f"container {wanted} is not valid for pod {name}")
        return wanted
    main = [c["name"] for c in spec.get("containers") or ()]
    if len(main) == 1:
        return main[0]
    default = (pod["metadata"].get("annotations") or {}).get(DEFAULT_CONTAINER, "")
    if default in main:
        return default
    choices = " ".join(main)
    message = f"a container name must be specified for pod {name}, choose one of: [{choices}]"
    init = [c["name"] for c in spec.get("initContainers") or ()]
    if init:
        message += f" or one of the init containers: [{' '.join(init)}]"
    raise errors.bad_request(message)


def _validate_timestamp_param(text: str) -> str:
    """Validate a timestamp and return it unchanged. Raises ApiError (BadRequest) if it is invalid."""
    try:
        if text:
            parse_time(text)
    except ScalarTypeError as error:
        raise errors.bad_request(str(error)) from error
    return text


def _parse_int_param(query: dict[str, str], name: str, least: int) -> int | None:
    number = parse_int_param(query.get(name, ""))
    if number is not None and number < least:
        raise _invalid_option_error(
            name, f"Invalid value: {number}: must be greater than or equal to {least}", "FieldValueInvalid"
        )
    return number


def _invalid_option_error(field: str, message: str, reason: str) -> errors.ApiError:
    return errors.invalid("PodLogOptions", "", [Cause(reason, message, field)])
