"""The real API server for kubelet tests, with a record of the kubelet's requests."""

import asyncio
from collections.abc import Callable

from kubus.actors.apiserver.request.request_info import parse_request_info
from kubus.api.messages import ApiReply, ApiRequest
from kubus.api.meta import Object
from kubus.runtime.clock import Clock
from tests.actors.apiserver.embedded import EmbeddedApiServer

LATENCY_S = 0.001  # so that other tasks run during a request


class RecordingApiServer(EmbeddedApiServer):
    def __init__(self, clock: Clock) -> None:
        super().__init__(clock, ("default", "kube-node-lease"))
        self.client = self.connect(self._record)  # for the kubelet
        self.writes: list[tuple[str, str]] = []  # the verb and resource of each of its requests

    @property
    def events(self) -> list[Object]:
        return self.all("events")

    def pod(self, name: str) -> Object | None:
        return self.objects["pods"].get(f"default/{name}")

    def request_deletion(self, name: str, grace_s: int) -> None:
        """Begin a graceful deletion, which the kubelet must complete."""
        assert grace_s > 0, "without a grace period, the API server removes the Pod itself"
        self.delete("pods", f"default/{name}", grace_period_s=grace_s)

    def drop(self, resource: str, key: str) -> None:
        """Force the deletion of an object."""
        self.delete(resource, key, grace_period_s=0)

    def mark_unresponsive(self, node: str) -> None:
        patch = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
        self.edit("nodes", node, patch, "status", kind="strategic")

    async def _record(self, request: ApiRequest, perform: Callable[[], ApiReply]) -> ApiReply:
        await asyncio.sleep(LATENCY_S)
        if request.verb != "GET":
            info = parse_request_info(request.verb, request.path, request.query)
            self.writes.append((info.verb, f"{info.resource}.{info.group}".rstrip(".")))
        return perform()
