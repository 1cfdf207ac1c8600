"""Compiles webhook configurations to `Webhook` objects.

Webhooks are called in order of configuration name, and then in their order within the configuration.
"""

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from kubus.actors.apiserver.admission.webhooks.rules import Rule, Selectors, compile_rules, compile_selectors
from kubus.actors.apiserver.http.client.urls import normalize_path, normalize_url
from kubus.api.meta import Object

DEFAULT_TIMEOUT_S = 10
SIDE_EFFECT_FREE = frozenset({"None", "NoneOnDryRun"})


@dataclass(frozen=True, slots=True)
class ServiceReference:
    namespace: str
    name: str
    port: int

    @property
    def host(self) -> str:
        """The DNS name that the server certificate must be valid for."""
        return f"{self.name}.{self.namespace}.svc"

    def url(self, path: str) -> str:
        return f"https://{self.host}:{self.port}{normalize_path(path)}"


@dataclass(frozen=True, slots=True)
class Webhook:
    """A compiled admission webhook. `uid` is unique, `name` appears in messages, and `index` is the call order."""

    uid: str
    name: str
    configuration: str
    rules: tuple[Rule, ...]
    match_policy: str
    selectors: Selectors
    conditions: tuple[tuple[str, str], ...]  # (name, expression)
    fails_closed: bool
    timeout_s: int
    is_dry_runnable: bool
    is_reinvoked: bool
    url: str
    service: ServiceReference | None
    ca_bundle: bytes
    index: int
    review_version: str = "v1"


def compile_webhooks(configuration: Object) -> tuple[Webhook, ...]:
    return tuple(_iter_webhooks(configuration))


def assign_call_order(hooks: Iterable[Webhook]) -> tuple[Webhook, ...]:
    """Return the admission webhooks, each with its position in the call order stored in `index`."""
    return tuple(hook if hook.index == i else replace(hook, index=i) for i, hook in enumerate(hooks))


def _iter_webhooks(configuration: Object) -> Iterable[Webhook]:
    name = configuration["metadata"]["name"]
    for i, webhook in enumerate(configuration.get("webhooks") or ()):
        client = webhook.get("clientConfig") or {}
        service = service_reference(client)
        yield Webhook(
            uid=f"{name}/{webhook['name']}/{i}",
            name=webhook["name"],
            configuration=name,
            rules=compile_rules(webhook.get("rules")),
            match_policy=webhook.get("matchPolicy") or "Equivalent",
            selectors=compile_selectors(webhook),
            conditions=compile_conditions(webhook.get("matchConditions")),
            fails_closed=webhook.get("failurePolicy", "Fail") != "Ignore",
            timeout_s=webhook.get("timeoutSeconds") or DEFAULT_TIMEOUT_S,
            is_dry_runnable=webhook.get("sideEffects") in SIDE_EFFECT_FREE,
            is_reinvoked=webhook.get("reinvocationPolicy") == "IfNeeded",
            url=normalize_url(client["url"]) if service is None else service.url((client["service"].get("path")) or ""),
            service=service,
            ca_bundle=base64.b64decode(client.get("caBundle") or ""),
            index=i,
            review_version=preferred_review_version(webhook.get("admissionReviewVersions")),
        )


def preferred_review_version(versions: Iterable[str] | None) -> str:
    """Return the first of a webhook's review versions that the API server can send."""
    return next((version for version in versions or () if version in ("v1", "v1beta1")), "v1")


def compile_conditions(conditions: Iterable[Mapping[str, Any]] | None) -> tuple[tuple[str, str], ...]:
    return tuple((one.get("name", ""), one.get("expression", "")) for one in conditions or ())


def service_reference(client: Mapping[str, Any]) -> ServiceReference | None:
    """Return the Service that a clientConfig references, or None if it uses a URL."""
    service = client.get("service")
    if service is None:
        return None
    return ServiceReference(service["namespace"], service["name"], service.get("port") or 443)
