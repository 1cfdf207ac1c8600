"""Emits Warning Events, once each, about inconsistent cluster IPs, node ports and ServiceCIDRs."""

from collections.abc import Callable, Coroutine
from typing import Any

from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.api.meta import Object, now_rfc3339
from kubus.runtime.clock import Clock

MAX_REMEMBERED_EVENTS = 1000  # Events remembered for deduplication
SERVICE_CIDR_TYPE = {"kind": "ServiceCIDR", "apiVersion": "networking.k8s.io/v1"}

SendRequest = Callable[[str, str, Object], Coroutine[Any, Any, int]]  # (method, path, body) -> status code
ServiceWarning = tuple[Object, str, str]  # (the Service or ServiceCIDR, reason, message)


class ServiceEventRecorder:
    """A recorder of Service Events. `component` is the source of the Events."""

    def __init__(self, clock: Clock, send: SendRequest, component: str) -> None:
        self._clock = clock
        self._send = send
        self._component = component
        self._emitted: dict[tuple[str, str, str], None] = {}

    async def record_warning(self, warning: ServiceWarning) -> None:
        """Create a Warning Event, unless the same one was already created."""
        service, reason, message = warning
        metadata = service["metadata"]
        if (key := (metadata["uid"], reason, message)) in self._emitted:
            return
        if len(self._emitted) >= MAX_REMEMBERED_EVENTS:
            self._emitted.clear()
        now = now_rfc3339(self._clock)
        namespace = metadata.get("namespace")
        about = {"kind": "Service", "apiVersion": "v1", "namespace": namespace} if namespace else SERVICE_CIDR_TYPE
        event = {
            "kind": "Event", "apiVersion": "v1", "metadata": {"name": f"{metadata['name']}.{new_uid()}"},
            "involvedObject": {**about, "name": metadata["name"], "uid": metadata["uid"]}, "type": "Warning",
            "reason": reason, "message": message, "firstTimestamp": now, "lastTimestamp": now, "count": 1,
            "source": {"component": self._component},
        }  # fmt: skip
        if await self._send("POST", f"/api/v1/namespaces/{namespace or 'default'}/events", event) < 300:
            self._emitted[key] = None
