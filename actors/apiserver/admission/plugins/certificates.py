"""The CertificateApproval, CertificateSigning, CertificateSubjectRestriction and ClusterTrustBundleAttest plugins.

The user in a CertificateSigningRequest is always its creator, regardless of the request body. Writing `approval`
requires the verb `approve` on the signer, and setting a certificate or the Failed condition requires `sign`.
Permissions on signers.certificates.k8s.io match the signer name or `domain/*`. Requests for a client certificate in the
group system:masters are denied. A signer's ClusterTrustBundles require `attest`, and the status of a
PodCertificateRequest requires `sign`.
"""

from typing import TYPE_CHECKING, Any

from cryptography.x509.oid import NameOID

from kubus.actors.apiserver.authorization.rules import Attributes
from kubus.actors.apiserver.request.call import SYSTEM_MASTERS_GROUP
from kubus.actors.apiserver.resources.kinds.access.certificates import GROUP, parse_csr
from kubus.actors.apiserver.resources.validation import field
from kubus.api import errors
from kubus.api.meta import Object

if TYPE_CHECKING:
    from kubus.actors.apiserver.admission.attributes import AdmissionAttributes

CSR_RESOURCE = f"certificatesigningrequests.{GROUP}"
TRUST_BUNDLES, POD_REQUESTS = f"clustertrustbundles.{GROUP}", f"podcertificaterequests.{GROUP}"
CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"


def admit_create(attrs: AdmissionAttributes, obj: dict[str, Any], _: None) -> None:
    """Record the requesting user in a new CSR. Raises ApiError if the CSR is for a system:masters client."""
    spec, who = obj.setdefault("spec", {}), attrs.identity
    for name in ("username", "uid", "groups", "extra"):
        spec.pop(name, None)
    spec["username"] = who.user
    if who.uid:
        spec["uid"] = who.uid
    spec["groups"] = list(who.groups)
    if who.extra:
        spec["extra"] = {key: list(values) for key, values in who.extra.items()}
    if spec.get("signerName") == CLIENT_SIGNER and SYSTEM_MASTERS_GROUP in _subject_organizations(
        spec.get("request") or ""
    ):
        reason = f"use of {CLIENT_SIGNER} signer with {SYSTEM_MASTERS_GROUP} group is not allowed"
        raise errors.forbidden(CSR_RESOURCE, obj["metadata"].get("name", ""), reason)


async def admit_update(attrs: AdmissionAttributes, obj: dict[str, Any], old: dict[str, Any]) -> None:
    """Raise ApiError unless the user has permission to approve or sign the CSR that the request updates."""
    status, before = obj.get("status") or {}, old.get("status") or {}
    if attrs.subresource == "approval":
        await _check_signer_permission(attrs, "approve", old)
    elif attrs.subresource == "status" and (
        status.get("certificate") != before.get("certificate")
        or _failed_conditions(status) != _failed_conditions(before)
    ):
        await _check_signer_permission(attrs, "sign", old)


async def check_trust_bundle(attrs: AdmissionAttributes, bundle: Object, old: Object | None) -> None:
    """The garbage collector needs no permission to change finalizers and owners. Labels matter, as Pods select them."""
    signer = bundle["spec"].get("signerName")
    if (
        signer
        and (old is None or _attested_parts(bundle) != _attested_parts(old))
        and not await _may(attrs, "attest", signer)
    ):
        reason = f'user not permitted to attest for signerName "{signer}"'
        raise errors.permission_denied(TRUST_BUNDLES, bundle["metadata"]["name"], reason)


def _attested_parts(bundle: Object) -> tuple[object, ...]:
    return bundle["spec"], bundle["metadata"].get("labels"), bundle["metadata"].get("annotations")


async def check_pod_request_update(attrs: AdmissionAttributes, request: Object, old: Object) -> None:
    """Kubernetes makes this check during validation, so the error is Invalid."""
    signer = old["spec"]["signerName"]
    if request.get("status") != old.get("status") and not await _may(attrs, "sign", signer):
        detail = f'User "{attrs.identity.user}" is not permitted to "sign" for signer "{signer}"'
        raise errors.invalid(attrs.resource.kind, attrs.name, [field.forbidden("spec.signerName", detail)], group=GROUP)


async def _check_signer_permission(attrs: AdmissionAttributes, verb: str, request: dict[str, Any]) -> None:
    signer = request["spec"].get("signerName", "")
    if not await _may(attrs, verb, signer):
        reason = f'user not permitted to {verb} requests with signerName "{signer}"'
        raise errors.permission_denied(CSR_RESOURCE, request["metadata"]["name"], reason)


async def _may(attrs: AdmissionAttributes, verb: str, signer: str) -> bool:
    for name in (signer, f"{signer.partition('/')[0]}/*"):
        if await attrs.deps.authorizer.allows(
            attrs.identity, Attributes(verb, GROUP, "signers", name=name, version="*")
        ):
            return True
    return False


def _failed_conditions(status: dict[str, Any]) -> list[dict[str, Any]]:
    return [c for c in status.get("conditions") or () if c.get("type") == "Failed"]


def _subject_organizations(encoded: str) -> list[str]:
    """Return the organizations (groups) in the subject of a certificate signing request, or [] if it is invalid."""
    try:
        subject = parse_csr(encoded).subject
    except ValueError:
        return []
    return [str(one.value) for one in subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)]
