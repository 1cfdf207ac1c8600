"""Verifies server certificates by the rules of Go's crypto/x509, with Go's error messages.

OpenSSL rejects certificates that are common in Kubernetes clusters, such as a CA and a server with the same name and no
key identifiers, a CA without a key usage, or a bundle that contains the server certificate itself. Chains are therefore
built with `cryptography`. Its verifier applies the rules of the Web PKI, so `private_chains` checks the chains that it
rejects. Only subjectAltName entries count as host names.
"""

import datetime
import ipaddress
import warnings
from collections.abc import Iterable, Sequence

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.utils import CryptographyDeprecationWarning
from cryptography.x509 import verification
from cryptography.x509.oid import NameOID

from kubus.actors.apiserver.http.client.private_chains import SERVER_AUTH_USAGES, has_private_chain

_BEGIN, _END = b"-----BEGIN CERTIFICATE-----", b"-----END CERTIFICATE-----"

Certificates = Sequence[x509.Certificate]


class CertificateVerificationError(Exception):
    """A server certificate failed verification."""


class InvalidCaBundleError(ValueError):
    """A CA bundle contains no valid certificate."""


def parse_ca_bundle(pem: bytes) -> list[x509.Certificate]:
    """Return the certificates in a PEM bundle, ignoring other blocks. Raises InvalidCaBundleError if it has none."""
    found = []
    for part in pem.split(_BEGIN)[1:]:
        body, end, _ = part.partition(_END)
        try:
            with warnings.catch_warnings():
                warnings.simplefilter("ignore", CryptographyDeprecationWarning)  # caused by old system roots
                found.append(x509.load_pem_x509_certificate(_BEGIN + body + end + b"\n"))
        except ValueError:
            continue
    if not found:
        raise InvalidCaBundleError("unable to load root certificates: unable to parse bytes as PEM block")
    return found


def verify_chain(shown: Sequence[bytes], roots: Certificates, host: str, now: datetime.datetime) -> None:
    """Verify a server's certificate chain (DER, leaf first) for `host`. Raises CertificateVerificationError."""
    try:
        leaf, *others = [x509.load_der_x509_certificate(one) for one in shown]
    except ValueError as error:
        raise CertificateVerificationError(f"tls: failed to parse certificate from server: {error}") from error
    subject = _expected_server_name(host)
    try:
        if subject is None:
            raise verification.VerificationError("not a valid DNS name or IP address")
        _build_verified_chain(leaf, others, roots, subject, now)
    except (verification.VerificationError, ValueError) as error:
        reason = _failure_reason(leaf, others, roots, host, now)
        raise CertificateVerificationError(f"tls: failed to verify certificate: x509: {reason}") from error


def _build_verified_chain(
    leaf: x509.Certificate, others: Certificates, roots: Certificates, subject: verification.Subject,
    now: datetime.datetime,
) -> None:  # fmt: skip
    anchors = [*roots, *_certs_signed_by_x509_v1_roots([leaf, *others], roots)]
    policy = verification.PolicyBuilder().store(verification.Store(anchors)).time(now)
    try:
        _with_extension_rules_of_go(policy).build_server_verifier(subject).verify(leaf, list(others))
    except verification.VerificationError:
        if not (has_private_chain(leaf, others, anchors, now) and _is_valid_for(leaf, subject)):
            raise


def _is_valid_for(leaf: x509.Certificate, subject: verification.Subject) -> bool:
    (names, addresses), host = _subject_alt_names(leaf), str(subject.value).lower()
    if isinstance(subject, verification.IPAddress):
        return host in addresses
    parent = host.partition(".")[2]
    return any(name.lower() == host or (parent and name.lower() == f"*.{parent}") for name in names)


def _certs_signed_by_x509_v1_roots(shown: Certificates, roots: Certificates) -> Iterable[x509.Certificate]:
    """Yield the certificates signed by an X.509 v1 root, which has no extensions that mark it as a CA."""
    for root in roots:
        if root.version is not x509.Version.v1:
            continue
        for one in shown:
            try:
                one.verify_directly_issued_by(root)
            except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
                continue
            yield one


def _failure_reason(
    leaf: x509.Certificate, others: Certificates, roots: Certificates, host: str, now: datetime.datetime
) -> str:  # fmt: skip
    """Return the reason, worded as in Go, why a certificate chain failed verification."""
    not_valid = f"certificate has expired or is not yet valid: current time {_format_time(now)}"
    if now > leaf.not_valid_after_utc:
        return f"{not_valid} is after {_format_time(leaf.not_valid_after_utc)}"
    if now < leaf.not_valid_before_utc:
        return f"{not_valid} is before {_format_time(leaf.not_valid_before_utc)}"
    names, addresses = _subject_alt_names(leaf)
    if not names and not addresses and leaf.subject.get_attributes_for_oid(NameOID.COMMON_NAME):
        return "certificate relies on legacy Common Name field, use SANs instead"
    own = _expected_server_name((names or addresses or [""])[0].replace("*", "any"))
    try:
        if own is None:
            return f"certificate is not valid for any names, but wanted to match {host}"
        _build_verified_chain(leaf, others, roots, own, now)
    except verification.VerificationError, ValueError:
        issuers = {one.issuer for one in (leaf, *others)}
        if any(map(_forbids_servers, (leaf, *(one for one in (*others, *roots) if one.subject in issuers)))):
            return "certificate specifies an incompatible key usage"
        return "certificate signed by unknown authority"
    if _is_ip_address(host):
        if not addresses:
            return f"cannot validate certificate for {host} because it doesn't contain any IP SANs"
        return f"certificate is valid for {', '.join(addresses)}, not {host}"
    if not names:
        return f"certificate is not valid for any names, but wanted to match {host}"
    return f"certificate is valid for {', '.join(names)}, not {host}"


def _forbids_servers(certificate: x509.Certificate) -> bool:
    try:
        usage = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError:
        return False
    return SERVER_AUTH_USAGES.isdisjoint(usage)


def _subject_alt_names(leaf: x509.Certificate) -> tuple[list[str], list[str]]:
    """Return the DNS names and IP addresses in a certificate's subjectAltName."""
    try:
        found = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound, ValueError:
        return [], []
    return found.get_values_for_type(x509.DNSName), [str(one) for one in found.get_values_for_type(x509.IPAddress)]


def _expected_server_name(host: str) -> verification.Subject | None:
    try:
        if _is_ip_address(host):
            return verification.IPAddress(ipaddress.ip_address(host))
        return verification.DNSName(host.removesuffix("."))
    except ValueError:
        return None


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


def _format_time(moment: datetime.datetime) -> str:
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


# Go's requirements on certificate extensions


def _check_server_usage(policy: object, one: x509.Certificate, usage: x509.ExtendedKeyUsage | None) -> None:
    if usage is not None and not SERVER_AUTH_USAGES & set(usage):
        raise ValueError("the extended key usage does not allow server authentication")


def _check_cert_signing_usage(policy: object, one: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    if usage is not None and not usage.key_cert_sign:
        raise ValueError("the key usage does not allow signing certificates")


def _with_extension_rules_of_go(policy: verification.PolicyBuilder) -> verification.PolicyBuilder:
    any_criticality = verification.Criticality.AGNOSTIC
    return policy.extension_policies(
        ca_policy=verification.ExtensionPolicy.permit_all()
        .require_present(x509.BasicConstraints, any_criticality, None)
        .may_be_present(x509.ExtendedKeyUsage, any_criticality, _check_server_usage)
        .may_be_present(x509.KeyUsage, any_criticality, _check_cert_signing_usage),
        ee_policy=verification.ExtensionPolicy.permit_all()
        .require_present(x509.SubjectAlternativeName, any_criticality, None)
        .may_be_present(x509.ExtendedKeyUsage, any_criticality, _check_server_usage),
    )
