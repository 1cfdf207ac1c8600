"""Serves TokenReview, SelfSubjectReview and the access reviews, which are evaluated on request and never stored."""

from collections.abc import Awaitable, Callable
from typing import Any

from kubus.actors.apiserver.authentication.identities import identity_with_groups
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, Identity, object_response
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.serializer.negotiation import negotiate
from kubus.actors.apiserver.storage.cache.selection import required_name
from kubus.actors.apiserver.verbs.create import check_namespace
from kubus.actors.apiserver.verbs.write_requests import read_object
from kubus.api import errors
from kubus.api.meta import now_rfc3339

Status = dict[str, Any]
Reviewer = Callable[[Server, ApiCall, RequestInfo, dict[str, Any]], Status | Awaitable[Status]]


async def serve_review(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    reviewer = _REVIEWERS.get((resource.group, resource.plural))
    if reviewer is None:
        raise errors.method_not_allowed()
    negotiate(call.accept, has_table=False)  # reviews have no table form
    obj, warnings = await read_object(call, info, resource)
    metadata = obj.setdefault("metadata", {})
    check_namespace(resource, info, metadata)
    metadata.setdefault("creationTimestamp", now_rfc3339(server.clock))
    if causes := resource.strategy.validate(obj):
        raise errors.invalid(resource.kind, "", causes, group=resource.group)
    status = reviewer(server, call, info, obj)
    obj["status"] = status if isinstance(status, dict) else await status
    return object_response(obj, 201, warnings)


def _self_subject_review(server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]) -> dict[str, Any]:
    return {"userInfo": call.identity.user_info()}


def _self_subject_access_review(
    server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]
) -> Status | Awaitable[Status]:
    return _evaluate_access(server, call.identity, obj)


def _subject_access_review(
    server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]
) -> Status | Awaitable[Status]:
    spec = obj.get("spec") or {}
    extra = {key: list(values or ()) for key, values in (spec.get("extra") or {}).items()}
    identity = identity_with_groups(spec.get("user", ""), tuple(spec.get("groups") or ()), spec.get("uid", ""), extra)
    return _evaluate_access(server, identity, obj)


def _evaluate_access(server: Server, identity: Identity, obj: dict[str, Any]) -> Status | Awaitable[Status]:
    spec = obj.get("spec") or {}
    resource, path = spec.get("resourceAttributes"), spec.get("nonResourceAttributes")
    if resource is None:
        assert path is not None, "validation requires resourceAttributes or nonResourceAttributes"
        attrs = Attributes(path.get("verb", ""), path=path.get("path", ""), is_resource=False)
    else:
        plural, _, below = resource.get("resource", "").partition("/")
        attrs = Attributes(
            resource.get("verb", ""),
            resource.get("group", ""),
            plural,
            resource.get("subresource", "") or below,
            resource.get("namespace", ""),
            resource.get("name", "") or required_name(_field_selector(resource)),
            field_selector=_field_selector(resource),
            version=resource.get("version", ""),
        )
    if server.authorizer.has_webhooks:
        return _evaluate_access_with_webhooks(server, identity, attrs)
    allowed, reason = server.authorizer.decide(identity, attrs)
    return {"allowed": allowed, "reason": reason} if reason else {"allowed": allowed}


async def _evaluate_access_with_webhooks(server: Server, identity: Identity, attrs: Attributes) -> Status:
    found = await server.authorizer.decide_with_webhooks(identity, attrs)
    status: Status = {"allowed": bool(found.allowed)}
    if found.allowed is False:
        status["denied"] = True
    said = {"reason": found.reason, "evaluationError": found.failure}
    return status | {key: text for key, text in said.items() if text}


def _field_selector(resource: dict[str, Any]) -> str:
    """Return the fieldSelector of resourceAttributes as a string, keeping only single-value requirements."""
    selector = resource.get("fieldSelector") or {}
    if selector.get("rawSelector"):
        return selector["rawSelector"]
    pins = [
        f"{one.get('key')}={one['values'][0]}"
        for one in selector.get("requirements") or ()
        if one.get("operator") == "In" and len(one.get("values") or ()) == 1
    ]
    return ",".join(pins)


def _self_subject_rules_review(server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]) -> dict[str, Any]:
    namespace = (obj.get("spec") or {}).get("namespace", "")
    if not namespace:
        raise errors.bad_request("no namespace on request")
    resources, paths = [], []
    if call.identity.is_master:
        resources.append({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]})
        paths.append({"verbs": ["*"], "nonResourceURLs": ["*"]})
    for rule in server.authorizer.rbac.rules_of(call.identity, namespace):
        source = rule.source
        if rule.paths:
            paths.append({"verbs": source["verbs"], "nonResourceURLs": source["nonResourceURLs"]})
        if rule.resources:
            fields = ("verbs", "apiGroups", "resources", "resourceNames")
            resources.append({name: source[name] for name in fields if source.get(name)})
    return {"resourceRules": resources, "nonResourceRules": paths, "incomplete": bool(call.identity.nodes)}


async def _token_review(server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]) -> dict[str, Any]:
    spec = obj.get("spec") or {}
    token = spec.get("token", "")
    if not token:
        raise errors.bad_request("token is required for TokenReview in authentication")
    return await server.bearer.review(token, spec.get("audiences") or ())


_REVIEWERS: dict[tuple[str, str], Reviewer] = {
    ("authentication.k8s.io", "selfsubjectreviews"): _self_subject_review,
    ("authentication.k8s.io", "tokenreviews"): _token_review,
    ("authorization.k8s.io", "selfsubjectaccessreviews"): _self_subject_access_review,
    ("authorization.k8s.io", "subjectaccessreviews"): _subject_access_review,
    ("authorization.k8s.io", "localsubjectaccessreviews"): _subject_access_review,
    ("authorization.k8s.io", "selfsubjectrulesreviews"): _self_subject_rules_review,
}
