"""Authorizes each part of a ResourceClaim's status, so that a DRA driver can report only on its own devices.

Allocating or reserving needs the request's verb on `resourceclaims/binding` in all namespaces. A driver's entries in
`status.devices` need `arbitrary-node:VERB` on `resourceclaims/driver`, or `associated-node:VERB` for a Pod on the
claim's node. Kubernetes makes these checks during validation, so the error is Invalid.
"""

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.authentication.impersonation import node_of_pod_token
from kubus.actors.apiserver.authorization.authorizer import forbidden_error
from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors, features
from kubus.api.meta import Object


async def check_status_access(attrs: AdmissionAttributes, claim: Object, old: Object) -> None:
    if attrs.identity.is_master or not features.enabled("DRAResourceClaimGranularStatusAuthorization"):
        return
    status, before, causes = claim.get("status") or {}, old.get("status") or {}, []
    changes_binding = any(status.get(name) != before.get(name) for name in ("allocation", "reservedFor"))
    if changes_binding and (denial := await _denial(attrs, [attrs.verb], "binding")):
        required = f'resource="resourceclaims/binding", verb="{attrs.verb}" permission: {denial}'
        causes.append(
            field.forbidden("status", f"changing status.allocation or status.reservedFor requires {required}")
        )
    is_local = _is_allocated_on(status, node_of_pod_token(attrs.identity))
    verbs = [f"{scope}-node:{attrs.verb}" for scope in (("associated", "arbitrary") if is_local else ("arbitrary",))]
    for driver in _changed_drivers(status, before):
        if denial := await _denial(attrs, verbs, "driver", attrs.namespace, driver):
            required = f'resource="resourceclaims/driver", verb="{field.go_format(verbs)}" permission: {denial}'
            causes.append(field.forbidden("status.devices", f"changing status.devices requires {required}"))
    if causes:
        raise errors.invalid(attrs.resource.kind, attrs.name, causes, group=attrs.resource.group)


async def _denial(attrs: AdmissionAttributes, verbs: list[str], part: str, namespace: str = "", name: str = "") -> str:
    """Return "" if one of the verbs is allowed, and otherwise the message for the first."""
    choices = [Attributes(verb, attrs.resource.group, "resourceclaims", part, namespace, name) for verb in verbs]
    for choice in choices:
        if await attrs.deps.authorizer.allows(attrs.identity, choice):
            return ""
    return forbidden_error(attrs.identity, choices[0]).message


def _changed_drivers(status: Object, before: Object) -> list[str]:
    if not status.get("allocation"):  # deallocating removes the entries of all drivers
        return []
    devices, previous = status.get("devices") or [], before.get("devices") or []
    return sorted({entry["driver"] for entry in (*devices, *previous) if entry not in devices or entry not in previous})


def _is_allocated_on(status: Object, node: str) -> bool:
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
    return bool(node) and (status.get("allocation") or {}).get("nodeSelector") == {"nodeSelectorTerms": [term]}
