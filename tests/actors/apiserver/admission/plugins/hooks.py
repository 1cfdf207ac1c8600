"""In-process fake webhooks: functions that respond to AdmissionReviews."""

import asyncio
import base64
from collections.abc import Callable
from typing import Any

import orjson

from kubus.actors.apiserver.admission.webhooks.configuration import Webhook
from kubus.actors.apiserver.admission.webhooks.dispatch import WebhookDispatcher
from kubus.actors.apiserver.admission.webhooks.errors import WebhookCallError
from tests.actors.apiserver.api_harness import Api

REGISTRATION = "/apis/admissionregistration.k8s.io/v1"
ALL = [{"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"], "operations": ["*"]}]
CONFIG_MAPS = [
    {"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["CREATE", "UPDATE"]}
]

Answer = Callable[[dict[str, Any]], dict[str, Any]]  # the review's request -> the response, without its uid


class Webhooks:
    """Fake webhook servers, with a handler for each webhook and a record of the requests."""

    def __init__(self) -> None:
        self.answers: dict[str, Answer | Exception] = {}
        self.requests: list[tuple[str, dict[str, Any]]] = []
        self.barrier: asyncio.Barrier | None = None

    async def call(self, hook: Webhook, body: bytes, timeout_s: float) -> bytes:
        request = orjson.loads(body)["request"]
        self.requests.append((hook.name, request))
        if self.barrier is not None:
            await self.barrier.wait()
        answer = self.answers[hook.name]
        if isinstance(answer, Exception):
            raise answer
        response = {"uid": request["uid"], **answer(request)}
        return orjson.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})

    async def close(self) -> None:
        return

    @property
    def names(self) -> list[str]:
        return [name for name, _ in self.requests]


def install(api: Api) -> Webhooks:
    hooks = Webhooks()
    api.server.hooks._dispatcher = WebhookDispatcher(hooks)
    return hooks


def webhook(name: str, rules: list[dict[str, Any]] | None = None, **more: Any) -> dict[str, Any]:
    return {
        "name": name,
        "rules": CONFIG_MAPS if rules is None else rules,
        "clientConfig": {"url": "https://example.test/"},
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        **more,
    }


async def configure(api: Api, kind: str, name: str, *hooks: dict[str, Any]) -> None:
    """Create a configuration of `kind` Mutating or Validating, and wait until it is known."""
    full = f"{kind}WebhookConfiguration"
    body = {
        "apiVersion": "admissionregistration.k8s.io/v1",
        "kind": full,
        "metadata": {"name": name},
        "webhooks": list(hooks),
    }
    await api.must("POST", f"{REGISTRATION}/{full.lower()}s", body)
    await api.server.barrier.wait_until_fresh()


def allow(request: dict[str, Any]) -> dict[str, Any]:
    return {"allowed": True}


def deny(message: str = "", **status: Any) -> Answer:
    return lambda request: {"allowed": False, "status": {"message": message, **status}}


def patch(*operations: dict[str, Any]) -> Answer:
    encoded = base64.b64encode(orjson.dumps(list(operations))).decode()
    return lambda request: {"allowed": True, "patchType": "JSONPatch", "patch": encoded}


def add(path: str, value: Any) -> dict[str, Any]:
    return {"op": "add", "path": path, "value": value}


def unanswered(why: str) -> WebhookCallError:
    return WebhookCallError(why)
