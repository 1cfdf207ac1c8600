"""Allows DRA admin access only in namespaces that have the admin access label.

Admin access lets a Pod access devices that other Pods are using.

Kubernetes makes this check while it validates ResourceClaims and their templates, so the error is Invalid.
"""

from collections.abc import Sequence

from kubus.actors.apiserver.admission.attributes import AdmissionAttributes
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors
from kubus.api.meta import Object
from kubus.api.objects.resource_claims import allocation_results
from kubus.runtime.objects import ReadOnlyObject

CLAIMS, TEMPLATES = "resourceclaims.resource.k8s.io", "resourceclaimtemplates.resource.k8s.io"
CLAIM_RESOURCES = frozenset({CLAIMS, TEMPLATES})
NAMESPACE_LABEL = "resource.kubernetes.io/admin-access"


async def check_admin_access(attrs: AdmissionAttributes, obj: Object, old: Object | None) -> None:
    """Raise ApiError if a ResourceClaim or template newly uses admin access in a namespace that does not allow it."""
    parts: Sequence[ReadOnlyObject]
    if old is None:
        obj = obj if attrs.resource.conversion is None else attrs.resource.conversion.to_stored(obj)
        spec = obj["spec"]["spec"] if attrs.resource.group_resource == TEMPLATES else obj["spec"]
        path = "spec.devices.requests"
        parts = [request.get("exactly") or {} for request in (spec.get("devices") or {}).get("requests") or ()]
    else:  # the spec is immutable, and so is an allocation once it is set
        path, parts = "status.allocation.devices.results", [] if allocation_results(old) else allocation_results(obj)
    index = next((i for i, part in enumerate(parts) if part.get("adminAccess")), None)
    if index is None:
        return
    await attrs.deps.barrier.wait_until_fresh()  # another API server may have just changed the label
    if attrs.namespace_labels().get(NAMESPACE_LABEL) != "true":
        detail = f"admin access to devices requires the `{NAMESPACE_LABEL}: true` label on the containing namespace"
        cause = field.forbidden(f"{path}[{index}].adminAccess", detail)
        raise errors.invalid(attrs.resource.kind, attrs.name, [cause], group=attrs.resource.group)
