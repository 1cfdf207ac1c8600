"""Validation for PodCertificateRequests and for the projected volume source that causes them (KEP-4317).

The spec is immutable, and the status is written once, when the signer issues, denies or fails the request. The kubelet
relies on these checks, and mounts an issued chain without verifying it again.

In v1beta1, a public key and a signature of the Pod's UID can take the place of the PKCS#10 request.
"""

import base64
from collections.abc import Iterator

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_der_public_key

from kubus.actors.apiserver.resources.kinds.access.certificates import X509_ERRORS, validate_signer_name
from kubus.actors.apiserver.resources.kinds.status_strategy import StatusSubresourceStrategy, validate_conditions
from kubus.actors.apiserver.resources.kinds.storage.volume_sources import validate_file_path
from kubus.actors.apiserver.resources.validation import field, go_structs
from kubus.actors.apiserver.resources.validation.metadata import MAX_ANNOTATIONS_BYTES
from kubus.api import features, names
from kubus.api.errors import Cause
from kubus.api.meta import Object, parse_time
from kubus.api.pem import CERTIFICATE, pem_blocks
from kubus.runtime import environment

# All limits are those of Kubernetes.
MIN_LIFETIME_S, DEFAULT_LIFETIME_S, MAX_LIFETIME_S = 3600, 86_400, 91 * 86_400
MAX_CLOCK_SKEW_S = 300
REFRESH_MARGIN_S = 600
MAX_UID_CHARS = 128
MAX_REQUEST_BYTES, MAX_CHAIN_BYTES = 10 << 10, 100 << 10

KEY_TYPES = ("RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519")
PATH_FIELDS = ("credentialBundlePath", "keyPath", "certificateChainPath")
_OUTCOMES = ("Issued", "Denied", "Failed")
_CURVES = (ec.SECP256R1, ec.SECP384R1, ec.SECP521R1)
_REQUEST, _CHAIN = "spec.stubPKCS10Request", "status.certificateChain"
_KEY_FIELDS = ("stubPKCS10Request", "pkixPublicKey", "proofOfPossession")
_UNKNOWN_KEY_TYPE = "unknown public key type; supported types are Ed25519, ECDSA, and RSA"
_REQUIRED_TIMES = {
    "notBefore": "consistent with the issued certificate",
    "notAfter": "consistent with the issued certificate",
    "beginRefreshAt": "in the range [notbefore+10min, notafter-10min]",
}


class PodCertificateRequestStrategy(StatusSubresourceStrategy):
    tracks_generation = False
    allow_unconditional_update = False
    ratchets = True

    def default(self, obj: Object) -> None:
        obj.setdefault("spec", {}).setdefault("maxExpirationSeconds", DEFAULT_LIFETIME_S)

    def validate(self, obj: Object) -> list[Cause]:
        spec = obj["spec"]
        causes = validate_signer_name("spec.signerName", spec.get("signerName", ""))
        causes += _validate_user_annotations(
            spec.get("unverifiedUserAnnotations") or {}, "spec.unverifiedUserAnnotations"
        )
        for subject in ("pod", "serviceAccount", "node"):
            name, uid = spec.get(f"{subject}Name", ""), spec.get(f"{subject}UID", "")
            causes += field.to_causes(f"spec.{subject}Name", name, names.dns_subdomain(name))
            if not uid:
                causes.append(field.invalid(f"spec.{subject}UID", uid, "must not be empty"))
            elif len(uid) > MAX_UID_CHARS:
                causes.append(field.too_long(f"spec.{subject}UID", MAX_UID_CHARS))
        lifetime_s, longest_s = spec["maxExpirationSeconds"], _longest_lifetime_s(spec)
        if not MIN_LIFETIME_S <= lifetime_s <= longest_s:
            detail = f"must be in the range [{MIN_LIFETIME_S}, {longest_s}]"
            causes.append(field.invalid("spec.maxExpirationSeconds", lifetime_s, detail))
        return causes + _validate_key_fields(spec)

    def validate_update(self, obj: Object, old: Object) -> list[Cause]:
        version = obj["apiVersion"].rpartition("/")[2]
        return go_structs.validate_immutable_fields(
            obj, old, f"certificates_{version}.PodCertificateRequest", ("spec",)
        )

    def validate_status_update(self, obj: Object, old: Object) -> list[Cause]:
        status, before = obj["status"], old.get("status") or {}
        conditions = status.get("conditions") or []
        if status == before:
            return []
        if causes := [*_validate_outcomes(conditions), *validate_conditions(conditions, "status.conditions")]:
            return causes
        if before.get("conditions"):
            return [_invalid("status", "immutable after PodCertificateRequest is issued, denied, or failed")]
        if not conditions:
            return [_invalid("status", 'status is immutable unless transitioning to "Issued", "Denied", or "Failed"')]
        if conditions[0]["type"] == "Issued":
            return _validate_issued_chain(status, obj["spec"])
        detail = "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
        return [_invalid("status", detail)] if status.keys() - {"conditions"} else []


def validate_pod_certificate_projection(source: Object, path: str) -> list[Cause]:
    causes = validate_signer_name(f"{path}.signerName", source.get("signerName", ""))
    causes += _validate_user_annotations(source.get("userAnnotations") or {}, f"{path}.userAnnotations")
    if source.get("keyType") not in KEY_TYPES:
        causes.append(field.not_supported(f"{path}.keyType", source.get("keyType", ""), KEY_TYPES, keep_order=True))
    lifetime_s, longest_s = source.get("maxExpirationSeconds", DEFAULT_LIFETIME_S), _longest_lifetime_s(source)
    if not MIN_LIFETIME_S <= lifetime_s <= longest_s:
        bound = f">= {MIN_LIFETIME_S}" if lifetime_s < MIN_LIFETIME_S else f"<= {longest_s}"
        detail = f"if provided, maxExpirationSeconds must be {bound}"
        causes.append(field.invalid(f"{path}.maxExpirationSeconds", lifetime_s, detail))
    if not any(map(source.get, PATH_FIELDS)):
        detail = "specify at least one of credentialBundlePath, keyPath, and certificateChainPath"
        causes.append(field.required(path, detail))
    for name in filter(source.get, PATH_FIELDS):
        causes += validate_file_path(source[name], f"{path}.{name}")
    return causes


def _longest_lifetime_s(spec: Object) -> int:
    domain = spec.get("signerName", "").partition("/")[0]
    return DEFAULT_LIFETIME_S if f".{domain}".endswith(".kubernetes.io") else MAX_LIFETIME_S


def _invalid(path: str, detail: str) -> Cause:
    """Return an error that does not quote the value."""
    return Cause("FieldValueInvalid", f"Invalid value: {detail}", path)


def _validate_user_annotations(annotations: dict[str, str], path: str) -> list[Cause]:
    causes, size_bytes = [], 0
    for key, value in annotations.items():
        causes += field.to_causes(path, key, names.qualified_name(key.lower()))
        if "/" not in key:
            causes.append(field.invalid(path, key, 'must be a domain-prefixed key (such as "acme.io/foo")'))
        size_bytes += len(key) + len(value.encode())
    return [*causes, field.too_long(path, MAX_ANNOTATIONS_BYTES)] if size_bytes > MAX_ANNOTATIONS_BYTES else causes


def _validate_key_fields(spec: Object) -> list[Cause]:
    stub, key, proof = (base64.b64decode(spec.get(name) or "") for name in _KEY_FIELDS)
    if stub and not key and not proof:
        return _validate_stub_request(stub)
    if (key and proof and not stub) or not features.enabled("PodCertificateStubRequests"):
        return _validate_key_and_proof(key, proof, spec)
    return [_invalid("spec", "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set")]


def _validate_key_and_proof(der: bytes, proof: bytes, spec: Object) -> list[Cause]:
    path, uid = "spec.pkixPublicKey", spec.get("podUID", "").encode()
    for at, value in ((path, der), ("spec.proofOfPossession", proof)):
        if len(value) > MAX_REQUEST_BYTES:
            return [field.too_long(at, MAX_REQUEST_BYTES)]
    try:
        key = load_der_public_key(der)
    except X509_ERRORS:
        return [field.invalid(path, spec.get("pkixPublicKey"), "must be a valid PKIX-serialized public key")]
    if causes := _validate_key_strength(key, path, "P256 or P384"):  # as in Kubernetes, which also accepts P521
        return causes
    try:
        if isinstance(key, rsa.RSAPublicKey):
            key.verify(proof, uid, padding.PSS(padding.MGF1(SHA256()), padding.PSS.AUTO), SHA256())
        elif isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(proof, uid, ec.ECDSA(SHA256()))
        elif isinstance(key, ed25519.Ed25519PublicKey):
            key.verify(proof, uid)
        else:
            return [field.invalid(path, spec["pkixPublicKey"], _UNKNOWN_KEY_TYPE)]
    except InvalidSignature:
        return [_invalid("spec.proofOfPossession", "could not verify proof-of-possession signature")]
    return []


def _validate_key_strength(key: PublicKeyTypes, path: str, curves: str) -> list[Cause]:
    if isinstance(key, rsa.RSAPublicKey) and key.key_size not in (3072, 4096):
        return [field.invalid(path, f"{key.key_size}-bit modulus", "RSA keys must have modulus size 3072 or 4096")]
    if isinstance(key, ec.EllipticCurvePublicKey) and not isinstance(key.curve, _CURVES):
        return [field.invalid(path, f"curve {key.curve.name}", f"elliptic public keys must use curve {curves}")]
    return []


def _requested_key(spec: Object) -> PublicKeyTypes | None:
    if spec.get("stubPKCS10Request"):
        return x509.load_der_x509_csr(base64.b64decode(spec["stubPKCS10Request"])).public_key()
    return load_der_public_key(base64.b64decode(spec["pkixPublicKey"])) if spec.get("pkixPublicKey") else None


def _validate_stub_request(der: bytes) -> list[Cause]:
    if len(der) > MAX_REQUEST_BYTES:
        return [field.too_long(_REQUEST, MAX_REQUEST_BYTES)]
    try:
        request = x509.load_der_x509_csr(der)
        key = request.public_key()
    except X509_ERRORS:
        return [_invalid(_REQUEST, "must be a valid PKCS#10 CSR")]
    if causes := _validate_key_strength(key, _REQUEST, "P256, P384, or P521"):
        return causes
    if not isinstance(key, rsa.RSAPublicKey | ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey):
        return [_invalid(_REQUEST, _UNKNOWN_KEY_TYPE)]
    return [] if request.is_signature_valid else [_invalid(_REQUEST, "invalid signature")]


def _validate_outcomes(conditions: list[Object]) -> Iterator[Cause]:
    has_outcome = False
    for index, condition in enumerate(conditions):
        at, kind = f"status.conditions.[{index}]", condition.get("type", "")
        if kind not in _OUTCOMES:
            yield field.not_supported(f"{at}.type", kind, _OUTCOMES, keep_order=True)
            continue
        if has_outcome:
            detail = 'There may be at most one condition with type "Issued", "Denied", or "Failed"'
            yield field.invalid(f"{at}.type", kind, detail)
        has_outcome = True
        yield from field.one_of(f"{at}.status", condition.get("status", ""), ("True",))


def _validate_issued_chain(status: Object, spec: Object) -> list[Cause]:
    text = status.get("certificateChain", "")
    if len(text) > MAX_CHAIN_BYTES:
        return [field.too_long(_CHAIN, MAX_CHAIN_BYTES)]
    try:
        leaf = _parse_chain(text)[0]
    except ValueError as error:
        return [field.invalid(_CHAIN, text, str(error))]
    causes = list(_validate_alternative_names(leaf))
    if leaf.public_key() != _requested_key(spec):
        return [*causes, field.invalid(_CHAIN, text, "leaf certificate was not issued to the requested public key")]
    for name, rule in _REQUIRED_TIMES.items():
        if not status.get(name):
            causes.append(field.required(f"status.{name}", f"must be present and {rule}"))
    return causes or list(_validate_times(status, leaf, spec["maxExpirationSeconds"]))[:1]


def _parse_chain(text: str) -> list[x509.Certificate]:
    """Raises ValueError with the message for the client."""
    chain: list[x509.Certificate] = []
    for kind, block in pem_blocks(text.encode()):
        if kind != CERTIFICATE:
            raise ValueError("issued certificate chain must consist entirely of CERTIFICATE PEM blocks")
        try:
            certificate = x509.load_pem_x509_certificate(block)
            _ = certificate.public_key(), certificate.extensions  # both are parsed on first use
        except X509_ERRORS as error:
            raise ValueError(
                f"{'intermediate' if chain else 'leaf'} certificate does not parse as valid X.509"
            ) from error
        chain.append(certificate)
    if not chain:
        raise ValueError("issued certificate chain must contain at least one certificate")
    return chain


def _validate_alternative_names(leaf: x509.Certificate) -> Iterator[Cause]:
    try:
        alternatives = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return
    for name in alternatives.get_values_for_type(x509.DNSName):
        if not name:
            yield field.invalid(_CHAIN, name, "leaf certificate should not contain empty DNSName")
        if ".." in name:
            yield field.invalid(_CHAIN, name, "leaf certificate's DNSName should not contain '..'")
        if name != name.strip("."):
            yield field.invalid(_CHAIN, name, "leaf certificate's DNSName should not start or end with '.'")
    for address in alternatives.get_values_for_type(x509.RFC822Name):
        if not all(address.partition("@")):
            yield field.invalid(_CHAIN, address, "leaf certificate should not contain invalid EmailAddress")


def _validate_times(status: Object, leaf: x509.Certificate, longest_s: int) -> Iterator[Cause]:
    """Certificates have real time, even if the cluster's time has been advanced."""

    def invalid_time(name: str, detail: str) -> Cause:
        return field.invalid(f"status.{name}", status[name], detail)

    start_s, end_s, refresh_s = (parse_time(status[name]) for name in _REQUIRED_TIMES)
    if start_s != leaf.not_valid_before_utc.timestamp():
        yield invalid_time("notBefore", "must be set to the NotBefore time encoded in the leaf certificate")
    if abs(start_s - environment.wall()) >= MAX_CLOCK_SKEW_S:
        yield invalid_time("notBefore", "must be set to within 5 minutes of kube-apiserver's current time")
    if end_s != leaf.not_valid_after_utc.timestamp():
        yield invalid_time("notAfter", "must be set to the NotAfter time encoded in the leaf certificate")
    if not MIN_LIFETIME_S <= end_s - start_s <= longest_s:
        bound = ">= 1 hour" if end_s - start_s < MIN_LIFETIME_S else f"<= spec.maxExpirationSeconds ({longest_s})"
        lifetime_ns = max(-(2**63), min(int(end_s - start_s) * 10**9, 2**63 - 1))  # a Go duration
        yield field.invalid(_CHAIN, lifetime_ns, f"leaf certificate lifetime must be {bound}")
    if refresh_s < start_s + REFRESH_MARGIN_S:
        yield invalid_time("beginRefreshAt", "must be at least 10 minutes after status.notBefore")
    if refresh_s > end_s - REFRESH_MARGIN_S:
        yield invalid_time("beginRefreshAt", "must be at least 10 minutes before status.notAfter")
