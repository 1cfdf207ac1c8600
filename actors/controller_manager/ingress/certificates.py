"""Checks the TLS Secrets of Ingresses, and issues the default certificate for names under `localhost`.

A dedicated CA signs the default certificate. The CA has a name constraint, so a user who trusts it in a browser does
not allow the cluster to impersonate other sites. Clients reject the wildcard `*.localhost`, because it covers a whole
top-level domain, so the certificate lists each name.
"""

import base64
import datetime
import functools
import ipaddress
from collections.abc import Collection
from typing import TYPE_CHECKING

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kubus.api.authorities import CA_LIFETIME, is_ca_due, renewed_ca

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Secret

CA_NAME = "Kubus Ingress CA"
LIFETIME = datetime.timedelta(days=365)
RENEW_BEFORE = datetime.timedelta(days=120)
CLOCK_SKEW = datetime.timedelta(hours=1)
MAX_NAMES = 300  # in the default certificate; OpenSSL clients reject a certificate of more than 100 kB
MAX_CACHED_SECRETS = 1024


class InvalidCertificateError(Exception):
    """A Secret does not contain a certificate and its private key. The message never contains the key."""


def pem_of_secret(secret: Secret) -> str:
    """Return the certificate chain and key of a TLS Secret as one PEM text. Raises InvalidCertificateError."""
    data = secret.get("data") or {}
    return _normalize_pem(data.get("tls.crt") or "", data.get("tls.key") or "")


@functools.lru_cache(MAX_CACHED_SECRETS)
def _normalize_pem(encoded_chain: str, encoded_key: str) -> str:
    """Parse and serialize a chain and its key, so that the result contains nothing else."""
    try:
        chain = x509.load_pem_x509_certificates(base64.b64decode(encoded_chain))
        public_key = chain[0].public_key()
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion) as error:
        raise InvalidCertificateError("tls.crt is not a PEM certificate") from error
    try:
        # Validating a large RSA key takes seconds, and this process never signs with the key.
        key = serialization.load_pem_private_key(
            base64.b64decode(encoded_key), None, unsafe_skip_rsa_key_validation=True
        )
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise InvalidCertificateError("tls.key is not an unencrypted PEM private key") from error
    if key.public_key() != public_key:
        raise InvalidCertificateError("tls.key is not the key of the certificate in tls.crt")
    return b"".join([*map(_certificate_pem, chain), _key_pem(key)]).decode()


def create_ca(now: datetime.datetime) -> dict[str, str]:
    """Create a CA for names under `localhost`, and return it as the `data` of a TLS Secret."""
    key, name = ec.generate_private_key(ec.SECP256R1()), _x509_name(CA_NAME)
    loopback = (x509.IPAddress(ipaddress.ip_network(network)) for network in ("127.0.0.0/8", "::1/128"))
    usage = x509.KeyUsage(
        digital_signature=False, key_cert_sign=True, crl_sign=True, content_commitment=False, key_encipherment=False,
        data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    certificate = (
        _certificate_builder(name, name, key, now, CA_LIFETIME)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(x509.NameConstraints([x509.DNSName("localhost"), *loopback], None), critical=True)
        .add_extension(usage, critical=True)
        .sign(key, hashes.SHA256())
    )
    files = {"tls.crt": _certificate_pem(certificate), "tls.key": _key_pem(key)}
    return {file: base64.b64encode(content).decode() for file, content in files.items()}


def renew_ca_if_due(ca_secret: Secret, now: datetime.datetime) -> Secret | None:
    """Return the Secret with a renewed certificate, unless it is a user's CA. Raises InvalidCertificateError."""
    ca, key = _load_ca(ca_secret)
    if not (ca.subject == ca.issuer == _x509_name(CA_NAME) and is_ca_due(ca, now)):
        return None
    encoded = base64.b64encode(_certificate_pem(renewed_ca(ca, key, now))).decode()
    return {**ca_secret, "data": {**ca_secret["data"], "tls.crt": encoded}}


def _load_ca(ca_secret: Secret) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    ca_pem = pem_of_secret(ca_secret).encode()
    ca, ca_key = x509.load_pem_x509_certificate(ca_pem), serialization.load_pem_private_key(ca_pem, None)
    if not isinstance(ca_key, ec.EllipticCurvePrivateKey):
        raise InvalidCertificateError("tls.key is not an elliptic-curve key")
    return ca, ca_key


def ensure_default_certificate(current: str, ca_secret: Secret, hosts: Collection[str], now: datetime.datetime) -> str:
    """Return `current` if it is still valid for the `localhost` names among `hosts`, and otherwise a new PEM text.

    Raises InvalidCertificateError if the CA's Secret is invalid.
    """
    ca, ca_key = _load_ca(ca_secret)
    names = ["localhost", *sorted({host for host in hosts if host.endswith(".localhost")})[:MAX_NAMES]]
    if _is_certificate_usable(current, ca, names, now):
        return current
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        _certificate_builder(_x509_name("Kubus Ingress"), ca.subject, key, now, LIFETIME)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(name) for name in names]), critical=False)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()), critical=False)
        .sign(ca_key, hashes.SHA256())
    )
    return (_certificate_pem(certificate) + _key_pem(key)).decode()


def _is_certificate_usable(pem: str, ca: x509.Certificate, names: list[str], now: datetime.datetime) -> bool:
    try:
        certificate = x509.load_pem_x509_certificate(pem.encode())
        certificate.verify_directly_issued_by(ca)
        listed = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except ValueError, InvalidSignature, x509.ExtensionNotFound:
        return False
    is_fresh = certificate.not_valid_before_utc <= now < certificate.not_valid_after_utc - RENEW_BEFORE
    return is_fresh and listed.get_values_for_type(x509.DNSName) == names


def _certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: ec.EllipticCurvePrivateKey,
    now: datetime.datetime,
    lifetime: datetime.timedelta,
) -> x509.CertificateBuilder:
    builder = x509.CertificateBuilder(
        issuer, subject, key.public_key(), x509.random_serial_number(), now - CLOCK_SKEW, now + lifetime
    )
    return builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)


def _x509_name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name)])


def _certificate_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _key_pem(key: PrivateKeyTypes) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
