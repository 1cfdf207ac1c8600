"""The postStart and preStop lifecycle hooks, with exec, HTTP and sleep handlers.

An HTTP hook succeeds on any response, whatever its status code. An HTTPS request to a container that only serves plain
HTTP is retried over HTTP, without credentials. A simulated node sends no request, and assumes a response.
"""

import asyncio
from typing import TYPE_CHECKING

from kubus.actors.kubelet.probes.checks import ProbeTarget, run_probe_handler
from kubus.actors.kubelet.probes.http_get import HttpProbeError, PlainTextResponseError, http_get
from kubus.actors.kubelet.runtime.runtime import RuntimeDriver
from kubus.api import features
from kubus.runtime import cluster_time

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import HTTPGetAction, LifecycleHandler

POST_START_TIMEOUT_S = 3600.0  # the API sets no limit, but a hook that runs for an hour is assumed to be stuck
HTTP_FALLBACK_EVENT_REASON = "LifecycleHTTPFallback"  # the Event reason for a warning that `run_hook` returns


class HookError(Exception):
    """A failed lifecycle hook. The message can contain hook output, so log it but keep it out of Events."""


async def run_hook(driver: RuntimeDriver, target: ProbeTarget, hook: LifecycleHandler, timeout_s: float) -> str:
    """Run a hook and return a warning or an empty string. Raises `HookError` on failure or timeout."""
    if hook.get("sleep"):
        await cluster_time.sleep(min(float(hook["sleep"]["seconds"]), timeout_s))
        return ""
    try:
        async with asyncio.timeout(timeout_s):
            if hook.get("httpGet"):
                return await _run_http_hook(driver, target, hook["httpGet"])
            if not hook.get("exec"):
                raise HookError(f"invalid handler: {', '.join(hook) or 'none'}")  # hooks do not support tcpSocket
            outcome = await run_probe_handler(driver, target, {"exec": hook["exec"]}, timeout_s)
    except TimeoutError as error:
        raise HookError(f"the lifecycle hook did not finish within {timeout_s:g}s") from error
    if not outcome.passed:
        raise HookError(outcome.message)
    return ""


async def _run_http_hook(driver: RuntimeDriver, target: ProbeTarget, action: HTTPGetAction) -> str:
    headers = [(item["name"], item["value"]) for item in action.get("httpHeaders") or ()]
    if not any(name.lower() == "user-agent" for name, _ in headers):
        headers.append(("User-Agent", f"kube-lifecycle/{features.current().version}"))
    scheme, path = (action.get("scheme") or "HTTP").lower(), action.get("path") or "/"
    try:
        host, port = target.host(action.get("host")), target.port(action["port"])
        if driver.is_simulated:
            return ""
        try:
            await http_get(scheme, host, port, path, headers)
        except PlainTextResponseError:
            safe_headers = [(name, value) for name, value in headers if name.lower() != "authorization"]
            await http_get("http", host, port, path, safe_headers)
            return f"request to HTTPS lifecycle hook {host}:{port} got HTTP response, retry with HTTP succeeded"
    except (HttpProbeError, ValueError) as error:
        raise HookError(str(error)) from error
    return ""
