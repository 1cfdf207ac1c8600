"""HTTP, TCP, exec and gRPC checks for probes and lifecycle hooks.

A check returns a `ProbeResult` with the message for an Unhealthy Event. Container behaviour never causes an exception.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from kubus.actors.kubelet.environment.downward import ConfigError
from kubus.actors.kubelet.environment.environment import expand_variables_in_list
from kubus.actors.kubelet.probes.dial import DialError, dial
from kubus.actors.kubelet.probes.http_get import HttpProbeError, http_get
from kubus.actors.kubelet.runtime.runtime import ContainerRuntimeError, ExecTimeoutError, RuntimeDriver
from kubus.api.addresses import Address
from kubus.api.pod_reports import ProbeDetails
from kubus.api.protobuf.wire import delimited

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, ExecAction, GRPCAction, HTTPGetAction, Probe, TCPSocketAction

MAX_EXEC_OUTPUT_BYTES = 10 * 1024  # bytes of exec output to include in a message
MAX_REPORTED_BODY_BYTES = 300  # a longer response is omitted, because a part of a Secret would not be redacted
GRPC_HEALTH_METHOD = "/grpc.health.v1.Health/Check"
GRPC_SERVICE_FIELD_NUMBER = 1  # the field number in HealthCheckRequest
GRPC_STATUS_WIRE_TAG = 0x08  # the wire tag of HealthCheckResponse.status
GRPC_STATUSES = ("UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN")
SERVING = GRPC_STATUSES.index("SERVING")
# Each probe opens a direct connection, without the kubelet's HTTP proxy or an earlier probe's reconnect backoff.
GRPC_OPTIONS = (("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1))


@dataclass(frozen=True, slots=True)
class ProbeResult:
    passed: bool
    message: str = ""  # the failure reason, or a warning if the check passed
    is_known: bool = True  # False if the check could not run, so the container's health is unknown
    details: ProbeDetails | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class ProbeTarget:
    """The container to check, with its IP addresses and named ports."""

    container_id: str
    container: Container
    ips: Sequence[str]

    def port(self, wanted: int | str) -> int:
        """Resolve a port to a number. Raises `ValueError` for a name that the container does not declare."""
        if isinstance(wanted, int) or str(wanted).isdigit():
            return int(wanted)
        for port in self.container.get("ports") or ():
            if port.get("name") == wanted:
                return int(port["containerPort"])
        raise ValueError(f"couldn't find port: {wanted}")

    def host(self, wanted: str | None = None) -> str:
        host = wanted or (self.ips[0] if self.ips else "")
        if not host:
            raise ValueError("the pod has no IP address to connect to")
        return host


async def run_probe(driver: RuntimeDriver, target: ProbeTarget, probe: Probe, timeout_s: float) -> ProbeResult:
    """Unlike for a hook, Kubernetes expands $(NAME) in the command, to the spec's `value` and never to `valueFrom`."""
    if action := probe.get("exec"):
        literals = {entry["name"]: entry.get("value") or "" for entry in target.container.get("env") or ()}
        try:
            probe = {"exec": {"command": expand_variables_in_list(action.get("command") or (), literals)}}
        except ConfigError as error:
            return ProbeResult(False, str(error), is_known=False)
    return await run_probe_handler(driver, target, probe, timeout_s)


async def run_probe_handler(
    driver: RuntimeDriver, target: ProbeTarget, handler: Probe, timeout_s: float
) -> ProbeResult:
    try:
        if handler.get("httpGet"):
            return await _check_http(target, handler["httpGet"], timeout_s)
        if handler.get("tcpSocket"):
            return await _check_tcp(target, handler["tcpSocket"], timeout_s)
        if handler.get("exec"):
            return await _check_exec(driver, target, handler["exec"], timeout_s)
        if handler.get("grpc"):
            return await _check_grpc(target, handler["grpc"], timeout_s)
    except ValueError as error:
        return ProbeResult(False, str(error), is_known=False)
    return ProbeResult(False, "missing probe handler")


async def _check_http(target: ProbeTarget, action: HTTPGetAction, timeout_s: float) -> ProbeResult:
    headers = [(item["name"], item["value"]) for item in action.get("httpHeaders") or ()]
    scheme, port = (action.get("scheme") or "HTTP").lower(), target.port(action["port"])
    redirects = [""]
    try:
        async with asyncio.timeout(timeout_s):
            status, body = await http_get(
                scheme, target.host(action.get("host")), port, action.get("path") or "/", headers, redirects.append
            )
    except TimeoutError:
        url = f"{scheme}://{target.host(action.get('host'))}:{port}{action.get('path') or '/'}"
        return ProbeResult(
            False, f'Get "{url}": context deadline exceeded', details=ProbeDetails(redirect=redirects[-1])
        )
    except HttpProbeError as error:
        return ProbeResult(False, str(error), details=ProbeDetails(redirect=redirects[-1]))
    if 200 <= status < 300:
        return ProbeResult(True)
    if 300 <= status < 400:
        return ProbeResult(True, f"Probe terminated redirects, Response body: {body.decode(errors='replace')}")
    text = body.decode(errors="replace").strip() if len(body) <= MAX_REPORTED_BODY_BYTES else ""
    details = ProbeDetails(redirect=redirects[-1], body=text)
    return ProbeResult(False, f"HTTP probe failed with statuscode: {status}", details=details)


async def _check_tcp(target: ProbeTarget, action: TCPSocketAction, timeout_s: float) -> ProbeResult:
    host, port = target.host(action.get("host")), target.port(action["port"])
    try:
        async with asyncio.timeout(timeout_s):
            _, writer = await dial(host, port)
    except TimeoutError:
        return ProbeResult(False, f"dial tcp {Address(host, port)}: i/o timeout")
    except DialError as error:
        return ProbeResult(False, str(error))
    writer.close()
    return ProbeResult(True)


async def _check_exec(driver: RuntimeDriver, target: ProbeTarget, action: ExecAction, timeout_s: float) -> ProbeResult:
    try:
        result = await driver.exec_sync(target.container_id, action.get("command") or (), timeout_s)
    except ExecTimeoutError:
        return ProbeResult(False, f"command timed out after {timeout_s:g}s")
    except ContainerRuntimeError as error:  # the runtime failed, or the command does not exist in the container
        return ProbeResult(False, str(error), is_known=False)
    if result.exit_code == 0:
        return ProbeResult(True)
    output = (result.stdout + result.stderr)[:MAX_EXEC_OUTPUT_BYTES].decode(errors="replace")
    return ProbeResult(False, output, details=ProbeDetails(result.exit_code))


async def _check_grpc(target: ProbeTarget, action: GRPCAction, timeout_s: float) -> ProbeResult:
    address = str(Address(target.host(), target.port(action["port"])))
    failure = await check_grpc_health(address, action.get("service") or "", timeout_s)
    return ProbeResult(not failure, failure)


async def check_grpc_health(address: str, service: str, timeout_s: float) -> str:
    """Run a gRPC health check, and return why the service is unhealthy, or an empty string if it is healthy."""
    import grpc.aio  # loaded on first use

    request = delimited(GRPC_SERVICE_FIELD_NUMBER, service.encode()) if service else b""
    end_s = asyncio.get_running_loop().time() + timeout_s
    async with grpc.aio.insecure_channel(address, GRPC_OPTIONS) as channel:
        try:
            async with asyncio.timeout_at(end_s):
                await channel.channel_ready()
        except TimeoutError:
            return f'timeout: failed to connect service "{address}" within {timeout_s:g}s: context deadline exceeded'
        call = channel.unary_unary(GRPC_HEALTH_METHOD, request_serializer=bytes, response_deserializer=bytes)
        try:
            response = await call(request, timeout=end_s - asyncio.get_running_loop().time())
        except grpc.aio.AioRpcError as error:
            return _grpc_error_text(error.code().name, error.details() or "", timeout_s)
    return _grpc_health_error(response)


def _grpc_error_text(code: str, details: str, timeout_s: float) -> str:
    if code == "UNIMPLEMENTED":
        return f"error: this server does not implement the grpc health protocol (grpc.health.v1.Health): {details}"
    if code == "DEADLINE_EXCEEDED":
        return f"timeout: health rpc did not complete within {timeout_s:g}s"
    name = "".join(word.capitalize() for word in code.split("_"))
    return f"error: health rpc probe failed: rpc error: code = {name} desc = {details}"


def _grpc_health_error(response: bytes) -> str:
    """Return an error message unless a gRPC health response is SERVING. A missing status counts as UNKNOWN."""
    status = response[1] if len(response) > 1 and response[0] == GRPC_STATUS_WIRE_TAG else 0
    if status == SERVING:
        return ""
    return f'service unhealthy (responded with "{GRPC_STATUSES[status] if status < len(GRPC_STATUSES) else status}")'
