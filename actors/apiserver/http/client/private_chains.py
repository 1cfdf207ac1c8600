"""Verifies certificate chains that Go accepts and the Web PKI forbids.

Examples are an empty issuer name, which cert-manager's self-signed issuer writes for every Kubebuilder project, and a
CA with an Ed25519 key. Name and policy constraints are not evaluated here, so a certificate with them is never used.
"""

import datetime
from collections import deque
from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

SERVER_AUTH_USAGES = {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
MAX_SIGNATURE_CHECKS = 100  # as in Go; it bounds the work that a server can cause
MIN_RSA_BITS = 1024  # as in Go
_CHECKED_EXTENSIONS = (x509.BasicConstraints, x509.KeyUsage, x509.ExtendedKeyUsage, x509.SubjectAlternativeName)
_CONSTRAINTS = (x509.NameConstraints, x509.PolicyConstraints)


def has_private_chain(
    leaf: x509.Certificate,
    others: Sequence[x509.Certificate],
    roots: Sequence[x509.Certificate],
    now: datetime.datetime,
) -> bool:
    """Return whether a server certificate is one of the roots or leads to one. The caller checks the host name."""
    pending, checks = deque([(leaf, 0)] if _is_usable(leaf, now) else []), 0
    while pending:
        certificate, depth = pending.popleft()
        if certificate in roots:
            return True
        for parent in (*roots, *others):
            if parent.subject != certificate.issuer or parent == certificate:
                continue
            if (checks := checks + 1) > MAX_SIGNATURE_CHECKS:
                return False
            if _is_usable(parent, now) and _may_sign(parent, depth) and _has_signed(parent, certificate):
                pending.append((parent, depth + 1))
    return False


def _is_usable(certificate: x509.Certificate, now: datetime.datetime) -> bool:
    try:
        extensions = certificate.extensions
    except ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType:
        return False
    for extension in extensions:
        value = extension.value
        if isinstance(value, _CONSTRAINTS) or (extension.critical and not isinstance(value, _CHECKED_EXTENSIONS)):
            return False
        if isinstance(value, x509.ExtendedKeyUsage) and SERVER_AUTH_USAGES.isdisjoint(value):
            return False
    return certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc


def _may_sign(parent: x509.Certificate, intermediates_below: int) -> bool:
    values = {type(extension.value): extension.value for extension in parent.extensions}
    constraints, usage = values.get(x509.BasicConstraints), values.get(x509.KeyUsage)
    if constraints is None or not constraints.ca or (usage is not None and not usage.key_cert_sign):
        return False
    return constraints.path_length is None or intermediates_below <= constraints.path_length


def _has_signed(parent: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(parent)
        key, digest = parent.public_key(), certificate.signature_hash_algorithm
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    is_usable_rsa = isinstance(key, rsa.RSAPublicKey) and key.key_size >= MIN_RSA_BITS
    if not (is_usable_rsa or isinstance(key, ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey)):
        return False
    return digest is None or isinstance(digest, hashes.SHA256 | hashes.SHA384 | hashes.SHA512)  # Ed25519 has none
