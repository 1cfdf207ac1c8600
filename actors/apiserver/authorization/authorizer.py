"""The authorizer chain. Members of system:masters are always allowed, and others need the Node authorizer or RBAC.

Configured webhooks take part in their configured order, and the first authorizer that allows or denies decides. Every
check uses the whole chain. Code that cannot wait gets either the chain's decision or none.
"""

from collections.abc import Sequence

from kubus.actors.apiserver.authorization.authorization_config import DEFAULT_AUTHORIZERS, NODE, RBAC
from kubus.actors.apiserver.authorization.node_authorizer import NodeAuthorizer
from kubus.actors.apiserver.authorization.rbac import RbacAuthorizer
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.authorization.webhook_authorizer import WebhookAuthorizer
from kubus.actors.apiserver.request.call import ApiCall, Decision, Identity
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.storage.cache.selection import name_from_field_selector
from kubus.actors.apiserver.storage.cache.watch_cache import WatchCache
from kubus.api import errors

_ALLOWED, _NO_OPINION = Decision(True), Decision(None)


class Authorizer:
    """A chain of authorizers. `steps` lists the Node authorizer, RBAC and the webhooks in the order that they run."""

    def __init__(self, cache: WatchCache, steps: Sequence[str | WebhookAuthorizer] = DEFAULT_AUTHORIZERS) -> None:
        self.rbac = RbacAuthorizer(cache)
        self.node = NodeAuthorizer(cache)
        self.set_steps(steps)

    def set_steps(self, steps: Sequence[str | WebhookAuthorizer]) -> None:
        self.steps = tuple(steps)
        self.has_webhooks = any(isinstance(step, WebhookAuthorizer) for step in self.steps)
        self._uses_rbac_cache = RBAC in self.steps and not self.has_webhooks

    async def decide(self, identity: Identity, attrs: Attributes) -> Decision:
        if identity.is_master:
            return _ALLOWED
        undecided: list[Decision] = []
        for step in self.steps:
            if isinstance(step, WebhookAuthorizer):
                found = await step.decide(identity, attrs)
            else:
                found = self._decide_builtin(step, identity, attrs)
            if found.allowed is not None:
                return found
            undecided.append(found)
        reasons = "\n".join(each.reason for each in undecided if each.reason)
        return Decision(None, reasons, ", ".join(each.failure for each in undecided if each.failure))

    def decide_at_once(self, identity: Identity, attrs: Attributes) -> Decision | None:
        """Return what `decide` would return, or None if that depends on a webhook."""
        if identity.is_master:
            return _ALLOWED
        for step in self.steps:
            if isinstance(step, WebhookAuthorizer):
                return None
            if (found := self._decide_builtin(step, identity, attrs)).allowed:
                return found
        return _NO_OPINION

    def _decide_builtin(self, step: str, identity: Identity, attrs: Attributes) -> Decision:
        if step == NODE:
            return _ALLOWED if identity.nodes and self.node.allows(identity, attrs) else _NO_OPINION
        reason = self.rbac.allow_reason(identity, attrs)
        return _NO_OPINION if reason is None else Decision(True, reason)

    async def allows(self, identity: Identity, attrs: Attributes) -> bool:
        return bool((await self.decide(identity, attrs)).allowed)

    def allows_at_once(self, identity: Identity, info: RequestInfo) -> bool:
        """Return whether a request is allowed without asking a webhook. After False, a webhook may still allow it."""
        if identity.is_master or (
            self._uses_rbac_cache and info.is_resource and self.rbac.is_cached_as_allowed(identity, info)
        ):
            return True
        found = self.decide_at_once(identity, authorization_attributes(info))
        return found is not None and bool(found.allowed)

    async def check(self, identity: Identity, attrs: Attributes) -> None:
        """Raise ApiError unless an action is allowed."""
        _enforce(await self.decide(identity, attrs), identity, attrs)

    async def check_request(self, call: ApiCall, info: RequestInfo) -> None:
        """Raise ApiError unless a request is allowed, and keep the decision for the audit log."""
        attrs = authorization_attributes(info)
        call.decision = await self.decide(call.identity, attrs)
        _enforce(call.decision, call.identity, attrs)

    def decision_on(self, call: ApiCall, info: RequestInfo) -> Decision | None:
        """Return the decision on a handled request, or None if it was rejected before a webhook could decide."""
        return call.decision or self.decide_at_once(call.identity, authorization_attributes(info))


def _enforce(found: Decision, identity: Identity, attrs: Attributes) -> None:
    if found.allowed:
        return
    if found.failure:  # a webhook failed, which is not a denial
        raise errors.internal(found.failure)
    raise forbidden_error(identity, attrs, found.reason)


def authorization_attributes(info: RequestInfo) -> Attributes:
    if not info.is_resource:
        return Attributes(info.verb, path=info.path, is_resource=False)
    if info.name or info.verb not in ("list", "watch", "deletecollection"):
        return Attributes(
            info.verb, info.group, info.resource, info.subresource, info.namespace, info.name, version=info.version
        )
    selector = info.query.get("fieldSelector", "")
    name = name_from_field_selector(selector)
    return Attributes(
        info.verb, info.group, info.resource, info.subresource, info.namespace, name, field_selector=selector,
        version=info.version,
    )  # fmt: skip


def forbidden_error(identity: Identity, attrs: Attributes, reason: str = "") -> errors.ApiError:
    """Return the Forbidden error for an unauthorized request. `reason` is an authorization webhook's explanation."""
    suffix = f": {reason}" if reason else ""
    if not attrs.is_resource:
        message = f'forbidden: User "{identity.user}" cannot {attrs.verb} path "{attrs.path}"{suffix}'
        return errors.PermissionDeniedError(403, "Forbidden", message, {})
    what = f"{attrs.resource}/{attrs.subresource}" if attrs.subresource else attrs.resource
    where = f'in the namespace "{attrs.namespace}"' if attrs.namespace else "at the cluster scope"
    why = f'User "{identity.user}" cannot {attrs.verb} resource "{what}" in API group "{attrs.group}" {where}{suffix}'
    group_resource = f"{attrs.resource}.{attrs.group}" if attrs.group else attrs.resource
    return errors.permission_denied(group_resource, attrs.name, why)
