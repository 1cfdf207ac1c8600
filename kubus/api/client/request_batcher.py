"""Sends concurrent creates, bindings, status patches or deletes of Pods in one message."""

import asyncio

from kubus.api.client.client_servers import Servers
from kubus.api.messages import MAX_BATCH_ITEMS, ApiBatchReply, ApiBatchRequest, ApiReply, ApiRequest
from kubus.bus import BusError, Refused
from kubus.runtime.background import spawn

BATCHED_FLOWS = {  # role -> (HTTP method, resource)
    "scheduler": {("POST", "pods/binding")},
    "kubelet": {("PATCH", "pods/status"), ("DELETE", "pods")},
    "controller-manager": {("POST", "pods"), ("DELETE", "pods")},
}
PAUSE_AFTER_REFUSAL_S = 60.0  # an API server refuses batches until it is reconfigured

_Item = tuple[ApiRequest, float, "asyncio.Future[ApiReply | None]"]  # with the request's deadline
_BatchKey = tuple[str, str, str]  # (HTTP method, namespace, ServiceAccount)


class RequestBatcher:
    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._unsent: dict[_BatchKey, list[_Item]] = {}
        self._paused_until_s = float("-inf")

    def add(self, request: ApiRequest, deadline_s: float) -> asyncio.Future[ApiReply | None]:
        """Return a future for the response or BusError. None means that the request had no effect: send it alone."""
        loop = asyncio.get_running_loop()
        response: asyncio.Future[ApiReply | None] = loop.create_future()
        is_of_collection = request.verb == "DELETE" and request.path.endswith("/pods")
        if is_of_collection or loop.time() < self._paused_until_s:
            response.set_result(None)
            return response
        key = request.verb, request.path.partition("/namespaces/")[2].partition("/")[0], request.service_account
        items = self._unsent.get(key)
        if items is None or len(items) == MAX_BATCH_ITEMS:
            items = self._unsent[key] = []
            spawn(self._send(key, items), "a batch of API requests")
        items.append((request, deadline_s, response))
        return response

    async def _send(self, key: _BatchKey, items: list[_Item]) -> None:
        size = 1
        while size < len(items) < MAX_BATCH_ITEMS:  # a busy sender adds a few requests in each iteration
            size = len(items)
            await asyncio.sleep(0)
        if self._unsent.get(key) is items:
            del self._unsent[key]
        if not (items := [item for item in items if not item[2].cancelled()]):
            return
        loop = asyncio.get_running_loop()
        requests, deadlines_s, responses = zip(*items, strict=True)
        batch, reply = ApiBatchRequest(list(requests)), ApiBatchReply([None] * len(items))
        try:
            if len(items) > 1:
                reply = await self._servers.request(batch, min(deadlines_s) - loop.time(), repeat=False)
        except Refused:
            self._paused_until_s = loop.time() + PAUSE_AFTER_REFUSAL_S
        except BusError as error:
            for response in responses:
                if not response.cancelled():
                    response.set_exception(error)
            return
        for response, item_reply in zip(responses, reply.replies, strict=True):
            if not response.cancelled():
                response.set_result(item_reply)
