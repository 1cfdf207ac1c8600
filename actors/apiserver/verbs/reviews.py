"""Serves TokenReview, SelfSubjectReview and the access reviews, which are evaluated on request and never stored."""

from collections.abc import Awaitable, Callable
from typing import Any

from kubus.actors.apiserver.authentication.identities import identity_with_groups
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, Identity, object_response
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.tracking import track_create
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import fill_zero_values
from kubus.actors.apiserver.serializer.negotiation import negotiate
from kubus.actors.apiserver.storage.cache.selection import name_from_field_selector
from kubus.actors.apiserver.verbs.create import check_namespace
from kubus.actors.apiserver.verbs.write_requests import field_manager_for_request, read_object
from kubus.api import errors, selectors
from kubus.api.meta import now_rfc3339

ReviewStatus = dict[str, Any]
ReviewFunction = Callable[[Server, ApiCall, RequestInfo, dict[str, Any]], ReviewStatus | Awaitable[ReviewStatus]]

_SYSTEM_METADATA = ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink")


async def serve_review(server: Server, call: ApiCall, info: RequestInfo, resource: Resource) -> ApiResponse:
    reviewer = _REVIEWERS.get((resource.group, resource.plural))
    if reviewer is None:
        raise errors.method_not_allowed()
    negotiate(call.accept, has_table=False)  # reviews have no table form
    obj, warnings = await read_object(call, info, resource)
    metadata = obj.setdefault("metadata", {})
    check_namespace(resource, info, metadata)
    for name in _SYSTEM_METADATA:
        metadata.pop(name, None)
    track_create(obj, field_manager_for_request(server, call, info, resource))
    if causes := resource.strategy.validate(obj):
        raise errors.invalid("", "", causes, group=resource.group)

    status = reviewer(server, call, info, obj)
    fill_zero_values(obj)["status"] = status if isinstance(status, dict) else await status
    return object_response(obj, 201, warnings)


def _serve_self_subject_review(server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]) -> dict[str, Any]:
    obj["metadata"] = {"creationTimestamp": now_rfc3339(server.clock)}
    return {"userInfo": call.identity.user_info()}


def _serve_self_access_review(
    server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]
) -> Awaitable[ReviewStatus]:
    return _evaluate_access(server, call.identity, obj)


def _serve_subject_access_review(
    server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]
) -> Awaitable[ReviewStatus]:
    spec = obj.get("spec") or {}
    extra = {key: list(values or ()) for key, values in (spec.get("extra") or {}).items()}
    identity = identity_with_groups(spec.get("user", ""), tuple(spec.get("groups") or ()), spec.get("uid", ""), extra)
    return _evaluate_access(server, identity, obj)


async def _evaluate_access(server: Server, identity: Identity, obj: dict[str, Any]) -> ReviewStatus:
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
            resource.get("name", "") or name_from_field_selector(_field_selector(resource)),
            field_selector=_field_selector(resource),
            version=resource.get("version", ""),
        )
    ignored = _ignored_selector_messages(resource or {})
    found = await server.authorizer.decide(identity, attrs)
    failures = "; ".join(filter(None, [found.failure, *ignored]))
    denied = found.allowed is False
    return _access_review_status(bool(found.allowed), denied=denied, reason=found.reason, evaluationError=failures)


def _access_review_status(allowed: bool, **optional: Any) -> ReviewStatus:
    return {"allowed": allowed} | {name: value for name, value in optional.items() if value}


def _ignored_selector_messages(resource: dict[str, Any]) -> list[str]:
    """Return a message for each selector in a SubjectAccessReview that is ignored, completely or in part."""
    messages = []
    for name, parse in (
        ("fieldSelector", selectors.parse_field_selector),
        ("labelSelector", selectors.parse_label_selector),
    ):
        selector = resource.get(name) or {}
        usable = [_is_supported_selector_requirement(name, term) for term in selector.get("requirements") or ()]
        try:
            parse(selector.get("rawSelector", ""))
        except selectors.SelectorError:
            usable = [False]
        if not all(usable):
            extent = "partially ignored" if any(usable) else "ignored"
            messages.append(f"spec.resourceAttributes.{name} {extent} due to parse error")
    return messages


def _is_supported_selector_requirement(selector_name: str, term: dict[str, Any]) -> bool:
    if selector_name == "labelSelector":
        return term.get("operator") in ("In", "NotIn", "Exists", "DoesNotExist")
    return term.get("operator") in ("In", "NotIn") and len(term.get("values") or ()) == 1


def _field_selector(resource: dict[str, Any]) -> str:
    """Return the field selector of a SubjectAccessReview as a string, omitting requirements other than equality."""
    selector = resource.get("fieldSelector") or {}
    if selector.get("rawSelector"):
        return selector["rawSelector"]
    pins = [
        f"{one.get('key')}={one['values'][0]}"
        for one in selector.get("requirements") or ()
        if one.get("operator") == "In" and len(one.get("values") or ()) == 1
    ]
    return ",".join(pins)


def _serve_self_rules_review(server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]) -> dict[str, Any]:
    namespace = (obj.get("spec") or {}).get("namespace", "")
    if not namespace:
        raise errors.bad_request("no namespace on request")
    obj["metadata"], obj["spec"] = {}, {}  # Kubernetes returns only the status
    resources, paths = [], []
    if call.identity.is_master:
        resources.append({"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]})
        paths.append({"verbs": ["*"], "nonResourceURLs": ["*"]})
    for rule in server.authorizer.rbac.rules_for_user(call.identity, namespace):
        source = rule.source
        if rule.paths:
            paths.append({"verbs": source["verbs"], "nonResourceURLs": source["nonResourceURLs"]})
        if rule.resources:
            fields = ("verbs", "apiGroups", "resources", "resourceNames")
            resources.append({name: source[name] for name in fields if source.get(name)})
    is_incomplete = bool(call.identity.nodes) or server.authorizer.has_webhooks  # these authorizers have no rules
    return {"resourceRules": resources, "nonResourceRules": paths, "incomplete": is_incomplete}


async def _serve_token_review(server: Server, call: ApiCall, info: RequestInfo, obj: dict[str, Any]) -> dict[str, Any]:
    spec = obj.get("spec") or {}
    token = spec.get("token", "")
    if not token:
        raise errors.bad_request("token is required for TokenReview in authentication")
    return await server.bearer.review_token(token, spec.get("audiences") or ())


_REVIEWERS: dict[tuple[str, str], ReviewFunction] = {
    ("authentication.k8s.io", "selfsubjectreviews"): _serve_self_subject_review,
    ("authentication.k8s.io", "tokenreviews"): _serve_token_review,
    ("authorization.k8s.io", "selfsubjectaccessreviews"): _serve_self_access_review,
    ("authorization.k8s.io", "subjectaccessreviews"): _serve_subject_access_review,
    ("authorization.k8s.io", "localsubjectaccessreviews"): _serve_subject_access_review,
    ("authorization.k8s.io", "selfsubjectrulesreviews"): _serve_self_rules_review,
}
