"""The subjects, usages and subject alternative names that each built-in Kubernetes signer accepts.

Requests for other signers are ignored. This includes `kubernetes.io/legacy-unknown`, which has no restrictions and
which the v1 API rejects. The rules follow the Kubernetes documentation on certificate signing requests.
"""

import base64
import binascii
from collections.abc import Iterable
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.x509.oid import ExtensionOID, NameOID

from kubus.api.meta import rfc3339

if TYPE_CHECKING:
    from kubus.api_types.certificates_v1 import (
        CertificateSigningRequest,
        CertificateSigningRequestCondition,
        CertificateSigningRequestStatus,
    )

RESOURCE = "certificatesigningrequests.certificates.k8s.io"
API_CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING_SIGNER = "kubernetes.io/kubelet-serving"
SIGNERS = frozenset((API_CLIENT_SIGNER, KUBELET_CLIENT_SIGNER, KUBELET_SERVING_SIGNER))

NODES, NODE_PREFIX = "system:nodes", "system:node:"
_ENCIPHER, _SIGN, _CLIENT, _SERVER = "key encipherment", "digital signature", "client auth", "server auth"


class MalformedRequestError(Exception):
    """`spec.request` is not a PEM-encoded PKCS#10 certificate request."""


def parse_certificate_request(csr: CertificateSigningRequest) -> x509.CertificateSigningRequest:
    """Parse `spec.request` of a CertificateSigningRequest. Raises MalformedRequestError if it is malformed."""
    try:
        return x509.load_pem_x509_csr(base64.b64decode(csr["spec"].get("request") or "", validate=True))
    except (binascii.Error, ValueError) as error:
        raise MalformedRequestError(str(error)) from error


def rejection_reason(csr: CertificateSigningRequest) -> str:
    """Return why the signer rejects the request, or "" if it is valid. Raises MalformedRequestError."""
    spec, request = csr["spec"], parse_certificate_request(csr)
    usages = frozenset(spec.get("usages") or ())
    if not request.is_signature_valid:
        return "the request's signature does not match its public key"
    if spec["signerName"] == API_CLIENT_SIGNER:
        return _client_request_error(request, usages)
    if reason := _node_subject_error(request):
        return reason
    if spec["signerName"] == KUBELET_CLIENT_SIGNER:
        if usages not in ({_SIGN, _CLIENT}, {_SIGN, _CLIENT, _ENCIPHER}):
            return "usages did not match [digital signature, client auth] with or without key encipherment"
        return "alternative names are not allowed" if alternative_names(request) else ""
    return _serving_request_error(request, usages)


def is_valid_for_signer(csr: CertificateSigningRequest, signer: str) -> bool:
    """Return whether a request names the given signer and meets that signer's rules."""
    try:
        return csr["spec"].get("signerName") == signer and not rejection_reason(csr)
    except MalformedRequestError:
        return False


def common_name(request: x509.CertificateSigningRequest) -> str:
    return next(iter(_subject_attribute_values(request, NameOID.COMMON_NAME)), "")


def alternative_names(request: x509.CertificateSigningRequest) -> list[x509.GeneralName]:
    try:
        extension = request.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return []
    return list(extension.value)


def _client_request_error(request: x509.CertificateSigningRequest, usages: frozenset[str]) -> str:
    if _CLIENT not in usages or not usages <= {_ENCIPHER, _SIGN, _CLIENT}:
        return "usages must include client auth and may only add key encipherment and digital signature"
    return _ca_request_error(request)


def _node_subject_error(request: x509.CertificateSigningRequest) -> str:
    if _subject_attribute_values(request, NameOID.ORGANIZATION_NAME) != [NODES]:
        return f"the only organization must be {NODES}"
    name = common_name(request)
    if not name.startswith(NODE_PREFIX) or name == NODE_PREFIX:
        return f"the common name must begin with {NODE_PREFIX}"
    return _ca_request_error(request)


def _serving_request_error(request: x509.CertificateSigningRequest, usages: frozenset[str]) -> str:
    if usages not in ({_SIGN, _SERVER}, {_SIGN, _SERVER, _ENCIPHER}):
        return "usages did not match [digital signature, server auth] with or without key encipherment"
    names = alternative_names(request)
    if not names:
        return "at least one DNS name or IP address is required"
    if not all(isinstance(name, x509.DNSName | x509.IPAddress) for name in names):
        return "only DNS names and IP addresses are allowed as alternative names"
    return ""


def _ca_request_error(request: x509.CertificateSigningRequest) -> str:
    """Return an error message if a certificate signing request is for a CA certificate, or "" if it is not."""
    try:
        constraints = request.extensions.get_extension_for_oid(ExtensionOID.BASIC_CONSTRAINTS).value
    except x509.ExtensionNotFound:
        return ""
    is_authority = isinstance(constraints, x509.BasicConstraints) and constraints.ca
    return "CA certificates are not issued by this signer" if is_authority else ""


def _subject_attribute_values(request: x509.CertificateSigningRequest, kind: x509.ObjectIdentifier) -> list[str]:
    return [str(attribute.value) for attribute in request.subject.get_attributes_for_oid(kind)]


def has_condition(csr: CertificateSigningRequest, kinds: Iterable[str]) -> bool:
    wanted = frozenset(kinds)
    return any(c.get("type") in wanted for c in (csr.get("status") or {}).get("conditions") or ())


def status_with_condition(
    csr: CertificateSigningRequest, type_: str, reason: str, message: str, now_s: float
) -> CertificateSigningRequestStatus:
    """Return the request's status with one more condition, such as Approved or Failed."""
    status, now = csr.get("status") or {}, rfc3339(now_s)
    condition: CertificateSigningRequestCondition = {
        "type": type_,
        "status": "True",
        "reason": reason,
        "message": message,
        "lastUpdateTime": now,
        "lastTransitionTime": now,
    }
    return {**status, "conditions": [*(status.get("conditions") or ()), condition]}
