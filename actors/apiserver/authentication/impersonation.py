"""User impersonation through the Impersonate-* headers.

The verb `impersonate` on each part of an identity allows any request as that identity. Constrained impersonation
(KEP-5284) instead needs `impersonate:MODE` on the parts, and `impersonate-on:MODE:VERB` on the request's own target.
If neither is allowed, the request is denied. Ignoring the headers would run it with the caller's own permissions.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import unquote

from kubus.actors.apiserver.authentication.identities import NODE_PREFIX, NODES_GROUP, identity_with_groups
from kubus.actors.apiserver.authorization.authorizer import Authorizer, forbidden_error
from kubus.actors.apiserver.authorization.bindings import SERVICE_ACCOUNT_PREFIX
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import (
    ANONYMOUS_USER,
    AUTHENTICATED,
    SYSTEM_MASTERS_GROUP,
    UNAUTHENTICATED,
    Identity,
)
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors, features, names

AUTHENTICATION_GROUP = "authentication.k8s.io"
NODE_NAME_EXTRA = "authentication.kubernetes.io/node-name"
ASSOCIATED_NODE, ARBITRARY_NODE = "associated-node", "arbitrary-node"
UNCONSTRAINED = ""


class Impersonation(NamedTuple):
    identity: Identity
    constraint: str = ""  # the constrained verb that allowed it, for the audit log


async def impersonate(
    authorizer: Authorizer, caller: Identity, headers: Iterable[tuple[bytes, bytes]], request: Attributes
) -> Impersonation:
    """Return the identity for a request, which is the caller's if the headers name no user.

    Raises the ApiError of the first mode that applies if all of them are denied.
    """
    target = _parse_headers(headers)
    if not target.user:
        if target.groups or target.uid or target.extra:
            raise errors.bad_request("requested impersonation without a user: Impersonate-User is required")
        return Impersonation(caller)
    denials = []
    for mode in (*_constrained_modes(caller, target), UNCONSTRAINED):
        denial = await _first_denial(authorizer, caller, target, mode, request)
        if denial is None:
            identity = identity_with_groups(target.user, _with_implied_groups(target, mode), target.uid, target.extra)
            return Impersonation(identity, f"impersonate:{mode}" if mode else "")
        denials.append(denial)
    raise denials[0]


def node_of_pod_token(identity: Identity) -> str:
    """Return the node that a ServiceAccount's token is bound to, directly or through its Pod, or ""."""
    nodes = identity.extra.get(NODE_NAME_EXTRA) or []
    return nodes[0] if len(nodes) == 1 and _service_account(identity.user) else ""


def _parse_headers(headers: Iterable[tuple[bytes, bytes]]) -> Identity:
    user = uid = ""
    groups: list[str] = []
    extra: dict[str, list[str]] = {}
    for name, raw in headers:
        value = raw.decode("utf-8", "replace")
        if name == b"impersonate-user":
            user = value
        elif name == b"impersonate-group":
            groups.append(value)
        elif name == b"impersonate-uid":
            uid = value
        elif name.startswith(b"impersonate-extra-"):
            key = unquote(name[len(b"impersonate-extra-") :].decode("latin-1")).lower()
            extra.setdefault(key, []).append(value)
    return Identity(user, tuple(groups), uid, extra)


def _constrained_modes(caller: Identity, target: Identity) -> tuple[str, ...]:
    if not features.enabled("ConstrainedImpersonation"):
        return ()
    node = _node_name(target.user)
    if not node and not _service_account(target.user):
        return ("user-info",)
    if target.groups or target.uid or target.extra:
        return ()
    if not node:
        return ("serviceaccount",)
    return (ASSOCIATED_NODE, ARBITRARY_NODE) if node_of_pod_token(caller) == node else (ARBITRARY_NODE,)


async def _first_denial(
    authorizer: Authorizer, caller: Identity, target: Identity, mode: str, request: Attributes
) -> errors.ApiError | None:
    action = replace(request, verb=f"impersonate-on:{mode}:{request.verb}")
    if mode and (denial := await _denial(authorizer, caller, action)):
        return denial
    for permission in _identity_permissions(target, mode):
        if mode and (excluded := _excluded_from_constrained_modes(permission)):
            return forbidden_error(caller, permission, excluded)
        if denial := await _denial(authorizer, caller, permission):
            return denial
    return None


async def _denial(authorizer: Authorizer, caller: Identity, permission: Attributes) -> errors.ApiError | None:
    found = await authorizer.decide(caller, permission)
    return None if found.allowed else forbidden_error(caller, permission, found.reason or found.failure)


def _identity_permissions(target: Identity, mode: str) -> Iterator[Attributes]:
    verb, api_group = (f"impersonate:{mode}", AUTHENTICATION_GROUP) if mode else ("impersonate", "")
    if mode in (ASSOCIATED_NODE, ARBITRARY_NODE):
        yield Attributes(verb, api_group, "nodes", name="*" if mode == ASSOCIATED_NODE else _node_name(target.user))
    elif account := _service_account(target.user):
        yield Attributes(verb, api_group, "serviceaccounts", "", *account)
    else:
        yield Attributes(verb, api_group, "users", name=target.user)
    for group in target.groups:
        yield Attributes(verb, api_group, "groups", name=group)
    if target.uid:
        yield Attributes(verb, AUTHENTICATION_GROUP, "uids", name=target.uid)
    for key, values in target.extra.items():
        for value in values:
            yield Attributes(verb, AUTHENTICATION_GROUP, "userextras", key, name=value)


def _excluded_from_constrained_modes(permission: Attributes) -> str:
    """Return why no role can grant this permission, or ""."""
    if permission.resource == "groups" and permission.name in ("", SYSTEM_MASTERS_GROUP):
        return f"impersonating the {permission.name or 'empty string'} group is not allowed"
    if permission.resource != "userextras":
        return ""
    key = permission.subresource
    if not key or not permission.name:
        return f"impersonating the empty string {'value' if key else 'key'} in extra is not allowed"
    if causes := field.to_causes("extra.key", key, names.domain_prefixed_path(key)):
        return f"impersonating an invalid key in extra is not allowed: extra.key: {causes[0].message}"
    return ""


def _node_name(user: str) -> str:
    return user.removeprefix(NODE_PREFIX) if user.startswith(NODE_PREFIX) else ""


def _service_account(user: str) -> tuple[str, str] | None:
    """Return the namespace and name of a ServiceAccount's user."""
    namespace, _, name = user.removeprefix(SERVICE_ACCOUNT_PREFIX).partition(":")
    return (namespace, name) if user.startswith(SERVICE_ACCOUNT_PREFIX) and namespace and name else None


def _with_implied_groups(target: Identity, mode: str) -> tuple[str, ...]:
    """Add the groups of a node or ServiceAccount, and system:authenticated or system:unauthenticated."""
    groups = target.groups
    if mode in (ASSOCIATED_NODE, ARBITRARY_NODE):
        groups = (NODES_GROUP,)
    elif not groups and (account := _service_account(target.user)):
        groups = ("system:serviceaccounts", f"system:serviceaccounts:{account[0]}")
    implied = UNAUTHENTICATED if target.user == ANONYMOUS_USER or UNAUTHENTICATED in groups else AUTHENTICATED
    return groups if implied in groups else (*groups, implied)
