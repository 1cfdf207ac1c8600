"""Tests for streaming responses that are fetched with api.request."""

import asyncio

import pytest

from kubus.actors.apiserver.request.bus_requests import BusRequestHandler
from kubus.actors.apiserver.request.call import SYSTEM_MASTERS_GROUP, ApiCall, Identity, StreamResponse
from kubus.api.messages import ApiReply, ApiRequest

MINE = Identity("system:kube-controller-manager", (SYSTEM_MASTERS_GROUP,))


class Answering:
    """A handler whose answer comes in two pieces."""

    stopping = False

    async def handle(self, call: ApiCall) -> StreamResponse:
        async def chunks():
            yield b'{"kind":'
            yield b'"MetricValueList"}'

        return StreamResponse(chunks())


class Identities:
    def for_sender(self, sender: str, role: str) -> Identity:
        return MINE


class Context:
    sender, role = "controller-manager@m1", "controller-manager"


@pytest.mark.parametrize(
    ("path", "query", "status"),
    [
        ("/apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue", "labelSelector=a%3Db", 200),
        ("/apis/apps/v1/deployments", "watch=1", 400),
        ("/api/v1/watch/pods", "", 400),
    ],
)
def test_extension_server_response_is_collected_and_watch_is_rejected(path, query, status):
    async def send_request() -> ApiReply:
        front = BusRequestHandler(Answering(), Identities())  # type: ignore[arg-type]
        return await front.handle_request(ApiRequest("GET", path, query, "", "application/json", b""), Context())  # type: ignore[arg-type]

    reply = asyncio.run(send_request())
    assert reply.status == status
    assert (reply.body == b'{"kind":"MetricValueList"}') == (status == 200)
