"""The handler for serviceaccounts/token (TokenRequest), which issues a signed, expiring ServiceAccount token."""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.admission.chain import admit_subresource_body
from kubus.actors.apiserver.authentication.tokens import MAX_LIFETIME_S, MIN_LIFETIME_S
from kubus.actors.apiserver.request.call import ApiCall, ApiResponse, object_response
from kubus.actors.apiserver.request.request_info import RequestInfo
from kubus.actors.apiserver.request.server import Server
from kubus.actors.apiserver.resources.apply.tracking import track_create
from kubus.actors.apiserver.resources.resource import Resource
from kubus.actors.apiserver.resources.schema import fill_zero_values
from kubus.actors.apiserver.resources.validation import field
from kubus.actors.apiserver.verbs.create import check_namespace
from kubus.actors.apiserver.verbs.write_requests import (
    admission_options,
    field_manager_for_request,
    is_dry_run,
    read_body_as_kind,
)
from kubus.api import errors, features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object, now_rfc3339, rfc3339

DEFAULT_LIFETIME_S = 3600
BINDABLE_KINDS = {"Pod": "pods", "Secret": "secrets", "Node": "nodes"}  # kinds of the core group


async def create_token(server: Server, call: ApiCall, info: RequestInfo, accounts: Resource) -> ApiResponse:
    request, warnings = await read_body_as_kind(call, info, "authentication.k8s.io", "v1", "TokenRequest")
    metadata = request.setdefault("metadata", {})
    check_namespace(accounts, info, metadata)
    if not features.enabled("TokenRequestKeepsMetadata"):
        for name in ("uid", "selfLink", "deletionTimestamp", "deletionGracePeriodSeconds"):
            metadata.pop(name, None)
    if metadata.setdefault("name", info.name) != info.name:
        detail = "must match the service account name if specified"
        raise _invalid_request_error(field.invalid("metadata.name", metadata["name"], detail))
    request.setdefault("spec", {}).setdefault("expirationSeconds", DEFAULT_LIFETIME_S)
    request["spec"].pop("attestations", None)  # of the gate APIServerWebhookAuthenticationToken, which is always off
    track_create(
        request, field_manager_for_request(server, call, info, accounts)._replace(api_version=request["apiVersion"])
    )
    attrs = AdmissionAttributes(
        server, call.identity, accounts, info.namespace, info.name, "token", dry_run=is_dry_run(info),
        options=admission_options("CreateOptions", info), annotations=call.annotations, call=call,
    )  # fmt: skip
    await admit_subresource_body(server.hooks, attrs, request)
    spec = request.get("spec") or {}
    lifetime_s = _requested_lifetime_s(spec)
    entry = await server.store.read(accounts.key(info.namespace, info.name))
    if entry is None:
        raise errors.not_found(accounts.group_resource, info.name)
    account = entry.content()
    metadata, uid = request["metadata"], account["metadata"]["uid"]
    if features.enabled("TokenRequestServiceAccountUIDValidation") and metadata.setdefault("uid", uid) != uid:
        reason = (
            f"the UID in the token request ({metadata['uid']}) does not match the UID of the service account ({uid})"
        )
        raise errors.conflict("TokenRequest.authentication.k8s.io", info.name, reason)
    bound, node = await _resolve_bound_object(server, info, spec.get("boundObjectRef"))
    audiences = spec.get("audiences") or list(server.tokens.default_audiences)
    token, _ = server.tokens.issue(account, audiences, lifetime_s, bound, node)
    expires = int(server.clock.wall()) + lifetime_s
    metadata["creationTimestamp"] = now_rfc3339(server.clock)
    request["spec"] = {**spec, "audiences": audiences, "expirationSeconds": lifetime_s}
    request["status"] = {"token": token, "expirationTimestamp": rfc3339(expires)}
    return object_response(fill_zero_values(request), 201, warnings + attrs.warnings)


def _invalid_request_error(cause: Cause) -> errors.ApiError:
    return errors.invalid("TokenRequest", "", [cause], group="authentication.k8s.io")


def _requested_lifetime_s(spec: Object) -> int:
    lifetime_s = spec.get("expirationSeconds", DEFAULT_LIFETIME_S)
    reason = ""
    if lifetime_s < MIN_LIFETIME_S:
        reason = "may not specify a duration less than 10 minutes"
    elif lifetime_s > MAX_LIFETIME_S:
        reason = "may not specify a duration larger than 2^32 seconds"
    if reason:
        raise _invalid_request_error(field.invalid("spec.expirationSeconds", lifetime_s, reason))
    return lifetime_s


async def _resolve_bound_object(
    server: Server, info: RequestInfo, reference: Object | None
) -> tuple[Object | None, dict[str, str] | None]:
    """Look up a TokenRequest's boundObjectRef. Return it with its UID, and a reference to the Node if it is a Pod."""
    if reference is None:
        return None, None
    kind, name = reference.get("kind", ""), reference.get("name", "")
    api_version = reference.get("apiVersion", "")
    has_group = api_version.count("/") == 1 and not api_version.startswith("/")
    plural = None if has_group else BINDABLE_KINDS.get(kind)
    if plural is None:
        group_version = api_version if "/" in api_version else f"/{api_version}"
        raise errors.bad_request(f"cannot bind token to object of type {group_version}, Kind={kind}")
    if not name:
        raise errors.bad_request("Name parameter required.")
    if problems := names.path_segment(name):
        raise errors.bad_request(f"Name parameter invalid: {field.format_value(name)}: {';'.join(problems)}")
    resource = server.registry.builtin(plural)
    entry = await server.store.read(resource.key(info.namespace, name))
    if entry is None:
        raise errors.not_found(plural, name)
    obj = entry.content()
    uid = obj["metadata"]["uid"]
    if reference.get("uid") and reference["uid"] != uid:
        reason = f"the UID in the bound object reference ({reference['uid']}) does not match the UID in record"
        raise errors.conflict(kind, name, f"{reason}. The object might have been deleted and then recreated")
    if kind != "Pod":
        return {"kind": kind, "name": name, "uid": uid}, None
    spec = obj.get("spec") or {}
    if spec.get("serviceAccountName") != info.name:
        raise errors.bad_request(f"cannot bind token to a pod running with a different serviceaccount: {name}")
    return {"kind": kind, "name": name, "uid": uid}, _node_reference(server, spec.get("nodeName", ""))


def _node_reference(server: Server, name: str) -> dict[str, str] | None:
    if not name:
        return None
    entry = server.cache.get(b"/registry/nodes/", name)
    return {"name": name, "uid": entry.content()["metadata"]["uid"]} if entry else {"name": name}
