"""Calls admission webhooks and applies their responses.

If a call fails, the failurePolicy determines whether the request is denied or the webhook is skipped. Validating
webhooks are called concurrently, because they do not depend on each other.
"""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Protocol

import orjson

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.webhooks.addresses import choose_endpoint_address
from kubus.actors.apiserver.admission.webhooks.configuration import ServiceReference, Webhook
from kubus.actors.apiserver.admission.webhooks.errors import WebhookCallError, WebhookClientError
from kubus.actors.apiserver.admission.webhooks.review import (
    InvalidReviewError,
    UndecodablePatchError,
    WebhookResponse,
    build_request,
    denial_error,
    encode_review,
    parse_response,
)
from kubus.actors.apiserver.admission.webhooks.rules import RuleMatch
from kubus.actors.apiserver.admission.webhooks.views import converter_for_resource
from kubus.actors.apiserver.monitoring.audit.event import PATCH_ANNOTATION_PREFIX
from kubus.actors.apiserver.request.dependencies import Dependencies
from kubus.actors.apiserver.resources.patch.patch import apply_admission_patch
from kubus.actors.apiserver.resources.prepare import new_uid
from kubus.api import errors, features
from kubus.api.errors import ApiError
from kubus.api.meta import Object

if TYPE_CHECKING:
    from kubus.actors.apiserver.admission.webhooks.client import WebhookClient

_MUTATION_KEY_PREFIX = "mutation.webhook.admission.k8s.io"
_FAILED_OPEN_KEY_PREFIX = "failed-open.mutating.webhook.admission.k8s.io"
_VALIDATING_FAILED_OPEN_KEY_PREFIX = "failed-open.validating.webhook.admission.k8s.io"


class AuditAnnotations:
    """The audit annotations that record one call of a mutating webhook and what the webhook changed.

    Each key ends with the round (1 for a reinvocation, otherwise 0) and the webhook's index. `audit.event` omits the
    patch annotations at audit levels that exclude request bodies.
    """

    def __init__(self, attrs: AdmissionAttributes, hook: Webhook, at_round: int) -> None:
        self._annotations = attrs.annotations
        self._hook = hook
        self._key_suffix = f"round_{at_round}_index_{hook.index}"

    def record_mutation(self, mutated: bool) -> None:
        """Record that the webhook was called, and whether it changed the object."""
        self._add_audit_annotation(_MUTATION_KEY_PREFIX, {"mutated": mutated})

    def record_patch(self, patch: list[Any]) -> None:
        self._add_audit_annotation(PATCH_ANNOTATION_PREFIX, {"patch": patch, "patchType": "JSONPatch"})

    def record_failed_open(self) -> None:
        self._annotations[f"{_FAILED_OPEN_KEY_PREFIX}/{self._key_suffix}"] = self._hook.name

    def _add_audit_annotation(self, prefix: str, what: Object) -> None:
        of = {"configuration": self._hook.configuration, "webhook": self._hook.name}
        self._annotations[f"{prefix}/{self._key_suffix}"] = orjson.dumps(of | what).decode()


class NoValidResponseError(Exception):
    """A webhook call produced no valid AdmissionReview response."""


class Client(Protocol):
    """The interface of `client.WebhookClient` that the dispatcher uses. `call` raises WebhookCallError."""

    async def call(self, hook: Webhook, body: bytes, timeout_s: float) -> bytes: ...

    async def close(self) -> None: ...


def create_webhook_client(deps: Dependencies) -> WebhookClient:
    """Return a client for admission or conversion webhooks that resolves Services from the watch cache."""
    from kubus.actors.apiserver.admission.webhooks.client import WebhookClient  # loads the HTTP client

    def locate(service: ServiceReference) -> tuple[str, int]:
        if port := deps.local_service_ports.get(f"{service.namespace}/{service.name}:{service.port}"):
            return "127.0.0.1", port
        return choose_endpoint_address(deps.cache, service, deps.random)

    return WebhookClient(locate)


class WebhookDispatcher:
    """The object that sends requests to admission webhooks. It creates its HTTP client on first use."""

    def __init__(self, client: Client | None = None) -> None:
        self._client = client

    async def call_webhook(
        self, deps: Dependencies, hook: Webhook, request: Object, *, mutating: bool
    ) -> WebhookResponse:
        """Call an admission webhook and return its response. Raises NoValidResponseError if the call fails."""
        if self._client is None:
            self._client = create_webhook_client(deps)
        try:
            body = await self._client.call(hook, encode_review(request, hook.review_version), hook.timeout_s)
        except WebhookClientError as error:
            raise NoValidResponseError(f"could not get REST client: {error}") from error
        except WebhookCallError as error:
            raise NoValidResponseError(f"failed to call webhook: {error}") from error
        try:
            return parse_response(body, request["uid"], mutating=mutating, version=hook.review_version)
        except InvalidReviewError as error:
            raise NoValidResponseError(f"received invalid webhook response: {error}") from error
        except UndecodablePatchError as error:
            if not features.enabled("UndecodablePatchIsCallFailure"):
                raise errors.internal(str(error)) from error
            raise NoValidResponseError(f"received undecodable patch in webhook response: {error}") from error

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()


class MatchedWebhook:
    """An admission webhook whose rules match a resource and operation, and the API version in which it gets objects."""

    def __init__(self, dispatcher: WebhookDispatcher, hook: Webhook, match: RuleMatch) -> None:
        self._dispatcher = dispatcher
        self._hook = hook
        self._match = match
        self.uid = hook.uid
        self.is_reinvoked = hook.is_reinvoked

    async def mutate(self, attrs: AdmissionAttributes, obj: Object | None, old: Object | None, at_round: int) -> bool:
        """Call a mutating webhook and return whether it changed the object. Raises ApiError if denied."""
        notes = AuditAnnotations(attrs, self._hook, at_round)
        response = await self._call_if_matching(attrs, obj, old, notes)
        if response is None:
            return False
        changed = False
        try:
            changed = bool(response.patch) and await self._apply_patch(attrs, response, obj, old)
        finally:
            notes.record_mutation(changed)
        if response.patch:
            notes.record_patch(response.patch)
        return changed

    async def _apply_patch(
        self, attrs: AdmissionAttributes, response: WebhookResponse, obj: Object | None, old: Object | None
    ) -> bool:
        """Apply a webhook's patch and return whether the object changed. Raises ApiError if the patch is invalid."""
        hook, view = self._hook, converter_for_resource(attrs, self._match.resource)
        if obj is None:
            reason = f'admission webhook "{hook.name}" attempted to modify the object, which is not supported for this '
            raise errors.internal(f"{reason}operation")
        seen = await view.convert(obj)
        try:
            patched = apply_admission_patch(seen, orjson.dumps(response.patch))
            if patched == seen:
                return False
            await view.apply_changes(obj, patched, old)
        except ApiError as error:
            raise errors.internal(error.message) from error
        return True

    async def validate(self, attrs: AdmissionAttributes, obj: Object | None, old: Object | None) -> None:
        """Call a validating webhook. Raises ApiError if denied."""
        await self._call_if_matching(attrs, obj, old, None)

    async def _call_if_matching(
        self, attrs: AdmissionAttributes, obj: Object | None, old: Object | None, notes: AuditAnnotations | None
    ) -> WebhookResponse | None:
        """Call the webhook and return its response. Raises ApiError if the request is denied.

        Return None if the webhook does not match the request, or if the call fails and failurePolicy is Ignore. `notes`
        collects the audit annotations of a mutating webhook, and is None for a validating webhook.
        """
        hook = self._hook
        if not hook.selectors.match(attrs, obj, old):
            return None
        view = converter_for_resource(attrs, self._match.resource)
        request = build_request(attrs, view.kinds, new_uid(), await view.convert(obj), await view.convert(old))
        if hook.conditions and not await self._conditions_match(attrs, request):
            return None
        if attrs.dry_run and not hook.is_dry_runnable:
            raise errors.bad_request(f'admission webhook "{hook.name}" does not support dry run')
        try:
            response = await self._dispatcher.call_webhook(attrs.deps, hook, request, mutating=notes is not None)
        except NoValidResponseError as error:
            message = f'{errors.WEBHOOK_FAILURE} "{hook.name}": {error}'
            attrs.deps.log.warning(
                "admission webhook call failed", webhook=hook.name, closed=hook.fails_closed, why=str(error)
            )
            if hook.fails_closed:
                raise errors.internal(message) from error
            if notes is None:
                attrs.annotations[f"{_VALIDATING_FAILED_OPEN_KEY_PREFIX}/round_0_index_{hook.index}"] = hook.name
            else:
                notes.record_mutation(False)
                notes.record_failed_open()
            return None
        attrs.warnings += [text for text in dict.fromkeys(response.warnings) if text and text not in attrs.warnings]
        attrs.annotations.update({f"{hook.name}/{key}": text for key, text in response.annotations.items()})
        if not response.allowed:
            if notes is not None:
                notes.record_mutation(False)
            raise denial_error(hook.name, response.status)
        return response

    async def _conditions_match(self, attrs: AdmissionAttributes, request: Object) -> bool:
        from kubus.actors.apiserver.admission.webhooks.conditions import (  # loads CEL
            MatchConditionError,
            all_conditions_match,
            build_cel_variables,
            evaluate_with_authorizer,
        )

        inputs = build_cel_variables(attrs, request)
        try:
            return await evaluate_with_authorizer(attrs, all_conditions_match, self._hook.conditions, inputs)
        except MatchConditionError as error:
            if self._hook.fails_closed:
                raise attrs.forbidden(f"error evaluating match conditions: {error}") from error
            return False


async def call_validating_webhooks(
    hooks: Sequence[MatchedWebhook], attrs: AdmissionAttributes, obj: Object | None, old: Object | None
) -> None:
    """Call validating webhooks concurrently. If several fail, raise the error of the first one in `hooks`."""
    if len(hooks) == 1:
        await hooks[0].validate(attrs, obj, old)
        return
    results = await asyncio.gather(*(hook.validate(attrs, obj, old) for hook in hooks), return_exceptions=True)
    for result in results:
        if isinstance(result, BaseException):
            raise result
