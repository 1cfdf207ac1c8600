"""Validation and update rules for CertificateSigningRequests.

The spec is immutable, and the main resource cannot write the status. The `approval` subresource can add the Approved
and Denied conditions. The `status` subresource can add the Failed condition and the certificate.
`admission.plugins.certificates` authorizes approving and signing, and ensures that the spec names the real requester.
"""

import base64
import binascii

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm

from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy
from kubus.actors.apiserver.resources.validation import field
from kubus.api import names
from kubus.api.errors import Cause
from kubus.api.meta import Object, rfc3339
from kubus.api.pem import pem_blocks
from kubus.runtime import cluster_time

GROUP = "certificates.k8s.io"
LEGACY_UNKNOWN_SIGNER = "kubernetes.io/legacy-unknown"
APPROVED, DENIED, FAILED = "Approved", "Denied", "Failed"
MIN_EXPIRATION_S = 600  # Kubernetes' minimum
MAX_SIGNER_NAME_CHARS = 571  # upstream limit: a 253-character domain, a slash and a 317-character path
KEY_USAGES = frozenset(
    (
        "signing", "digital signature", "content commitment", "key encipherment", "key agreement", "data encipherment",
        "cert sign", "crl sign", "encipher only", "decipher only", "any", "server auth", "client auth", "code signing",
        "email protection", "s/mime", "ipsec end system", "ipsec tunnel", "ipsec user", "timestamping", "ocsp signing",
        "microsoft sgc", "netscape sgc",
    )
)  # fmt: skip
_APPROVAL_CONDITION_TYPES = (APPROVED, DENIED)
X509_ERRORS = (
    ValueError,
    UnsupportedAlgorithm,
    x509.InvalidVersion,
    x509.DuplicateExtension,
    x509.UnsupportedGeneralNameType,
)


class CertificateSigningRequestStrategy(StatusSubresourceStrategy):
    tracks_generation = False

    def validate_name(self, name: str, prefix: bool = False) -> list[str]:
        return names.path_segment(name, prefix)

    def prepare_for_update(self, obj: Object, old: Object) -> None:
        super().prepare_for_update(obj, old)
        obj["spec"] = old["spec"]

    def prepare_for_status_update(self, obj: Object, old: Object) -> None:
        """Keep the existing Approved and Denied conditions. Validation rejects a request that adds or removes one."""
        super().prepare_for_status_update(obj, old)
        conditions = list(_status_conditions(obj))
        for kind in _APPROVAL_CONDITION_TYPES:
            places = [i for i, condition in enumerate(conditions) if condition.get("type") == kind]
            stored = _conditions_of_type(old, kind)
            for i, condition in zip(places, stored, strict=True) if len(places) == len(stored) else ():
                conditions[i] = condition
        _set_conditions(obj["status"], conditions, old)

    def prepare_for_subresource_update(self, subresource: str, obj: Object, old: Object) -> None:
        """Accept only the conditions from a request to the `approval` subresource."""
        conditions = _status_conditions(obj)
        super().prepare_for_status_update(obj, old)
        obj["status"] = {**(old.get("status") or {})}
        _set_conditions(obj["status"], conditions, old)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj.get("spec") or {}
        causes = _validate_csr(spec.get("request") or "")
        causes += _validate_usages(spec.get("usages") or [])
        causes += validate_signer_name("spec.signerName", spec.get("signerName", ""))
        if spec.get("signerName") == LEGACY_UNKNOWN_SIGNER:
            detail = "the legacy signerName is not allowed via this API version"
            causes.append(field.invalid("spec.signerName", LEGACY_UNKNOWN_SIGNER, detail))
        expiration = spec.get("expirationSeconds")
        if expiration is not None and expiration < MIN_EXPIRATION_S:
            detail = f"may not specify a duration less than {MIN_EXPIRATION_S} seconds (10 minutes)"
            causes.append(field.invalid("spec.expirationSeconds", expiration, detail))
        return causes

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        causes = self.validate_subresource_update("status", obj, old)
        for kind in _APPROVAL_CONDITION_TYPES:
            if len(_conditions_of_type(obj, kind)) > len(_conditions_of_type(old, kind)):
                causes.append(field.forbidden("status.conditions", f'updates may not add a condition of type "{kind}"'))
        certificate, before = ((one.get("status") or {}).get("certificate") or "" for one in (obj, old))
        if certificate != before:
            if before:
                causes.append(
                    field.forbidden("status.certificate", "updates may not modify existing certificate content")
                )
            causes += _validate_certificate(certificate)
        return causes

    def validate_subresource_update(self, subresource: str, obj: Object, old: Object) -> list[Cause]:
        causes = _validate_conditions(obj)
        for kind in (APPROVED, DENIED, FAILED):
            if len(_conditions_of_type(obj, kind)) < len(_conditions_of_type(old, kind)):
                causes.append(
                    field.forbidden("status.conditions", f'updates may not remove a condition of type "{kind}"')
                )
        return causes


def validate_signer_name(path: str, name: str) -> list[Cause]:
    """Validate a signer name of the form domain/path. Both are DNS subdomains, and the domain must contain a dot."""
    if not name:
        return [field.required(path)]
    if len(name) > MAX_SIGNER_NAME_CHARS:
        return [field.too_long(path, MAX_SIGNER_NAME_CHARS)]
    domain, slash, rest = name.partition("/")
    if not slash or "/" in rest or not rest or "." not in domain:
        detail = "must be a fully qualified domain and path of the form 'example.com/signer-name'"
        return [field.invalid(path, name, detail)]
    causes = field.to_causes(path, domain, names.dns_subdomain(domain))
    return causes + field.to_causes(path, rest, names.dns_subdomain(rest))


def parse_csr(encoded: str) -> x509.CertificateSigningRequest:
    """Parse spec.request as a PKCS#10 request. Raises ValueError if it is invalid."""
    try:
        pem = base64.b64decode(encoded, validate=True)
    except binascii.Error as error:
        raise ValueError(f"must be base64: {error}") from error
    name, block = next(pem_blocks(pem), (b"", b""))
    if name not in (b"CERTIFICATE REQUEST", b"NEW CERTIFICATE REQUEST"):
        raise ValueError("PEM block type must be CERTIFICATE REQUEST")
    return x509.load_pem_x509_csr(block)


def _validate_csr(encoded: str) -> list[Cause]:
    try:
        good = parse_csr(encoded).is_signature_valid
    except ValueError as error:
        return [field.invalid("spec.request", encoded or None, str(error))]
    return [] if good else [field.invalid("spec.request", encoded, "the signature does not match the public key")]


def _validate_usages(usages: list[str]) -> list[Cause]:
    if not usages:
        return [field.required("spec.usages")]
    causes = []
    for i, usage in enumerate(usages):
        causes += field.one_of(f"spec.usages[{i}]", usage, KEY_USAGES)
    return causes + [field.duplicate(f"spec.usages[{i}]", usages[i]) for i in field.duplicate_indexes(usages)]


def _validate_conditions(obj: Object) -> list[Cause]:
    causes, seen = [], set()
    for i, condition in enumerate(_status_conditions(obj)):
        kind, at = condition.get("type", ""), f"status.conditions[{i}]"
        if not kind:
            causes.append(field.required(f"{at}.type"))
        elif kind in seen:
            causes.append(field.duplicate(f"{at}.type", kind))
        seen.add(kind)
        allowed = ("True",) if kind in (APPROVED, DENIED, FAILED) else ("True", "False", "Unknown")
        causes += field.validate_required_enum(f"{at}.status", condition.get("status"), allowed)
    if {APPROVED, DENIED} <= seen:
        causes.append(
            field.invalid("status.conditions", DENIED, "Approved and Denied conditions are mutually exclusive")
        )
    return causes


def _validate_certificate(encoded: str) -> list[Cause]:
    try:
        blocks = list(pem_blocks(base64.b64decode(encoded, validate=True)))
        if not blocks or any(name != b"CERTIFICATE" for name, _ in blocks):
            return [
                field.invalid("status.certificate", "<certificate data>", "must contain CERTIFICATE PEM blocks only")
            ]
        for _, block in blocks:
            x509.load_pem_x509_certificate(block)
    except ValueError as error:
        return [field.invalid("status.certificate", "<certificate data>", str(error))]
    return []


def _status_conditions(obj: Object) -> list[Object]:
    return (obj.get("status") or {}).get("conditions") or []


def _set_conditions(status: Object, conditions: list[Object], old: Object) -> None:
    """Store conditions in a status, and add the timestamps that the client omitted."""
    now = rfc3339(cluster_time.wall())
    since = {(one.get("type"), one.get("status")): one.get("lastTransitionTime") for one in _status_conditions(old)}
    status["conditions"] = [
        {
            **one,
            "lastUpdateTime": one.get("lastUpdateTime") or now,
            "lastTransitionTime": one.get("lastTransitionTime")
            or since.get((one.get("type"), one.get("status")))
            or now,
        }
        for one in conditions
    ]
    if not conditions:
        del status["conditions"]


def _conditions_of_type(obj: Object, kind: str) -> list[Object]:
    return [condition for condition in _status_conditions(obj) if condition.get("type") == kind]
