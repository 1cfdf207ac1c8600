"""Valid, unusual and invalid webhook certificates for tests."""

import datetime
import ipaddress
import ssl
import tempfile
from dataclasses import dataclass
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

NOW = datetime.datetime.now(datetime.UTC)
DAY = datetime.timedelta(days=1)
VERSION_3 = bytes.fromhex("a003020102")  # as ASN.1; without it a certificate is of version 1
ECDSA_WITH_SHA256 = bytes.fromhex("300a06082a8648ce3d040302")


@dataclass(frozen=True)
class Issued:
    certificate: x509.Certificate
    key: Any

    @property
    def pem(self) -> bytes:
        return self.certificate.public_bytes(Encoding.PEM)

    @property
    def der(self) -> bytes:
        return self.certificate.public_bytes(Encoding.DER)

    def serving(self, *chain: Issued) -> ssl.SSLContext:
        """Return what a server with this certificate speaks TLS with."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        key = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        with tempfile.NamedTemporaryFile() as file:
            file.write(b"".join([self.pem, *(one.pem for one in chain), key]))
            file.flush()
            context.load_cert_chain(file.name)
        return context


def issue(
    name: str,
    by: Issued | None = None,
    *extensions: x509.ExtensionType,
    names: tuple[str, ...] = ("127.0.0.1", "hook.default.svc"),
    ca: bool | None = None,
    key: Any = None,
    days: tuple[int, int] = (-1, 1),
) -> Issued:
    """Return a certificate of its own, or one that `by` signs. Without names and `ca` it has no extensions."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject = _named(name)
    issuer = subject if by is None else by.certificate.subject
    builder = x509.CertificateBuilder(issuer, subject, key.public_key())
    builder = builder.serial_number(x509.random_serial_number())
    builder = builder.not_valid_before(NOW + days[0] * DAY).not_valid_after(NOW + days[1] * DAY)
    added = list(extensions)
    if ca is not None:
        added.append(x509.BasicConstraints(ca, None))
    if names and not ca:
        added.append(x509.SubjectAlternativeName([_general(one) for one in names]))
    for extension in added:
        builder = builder.add_extension(extension, critical=not name)
    signer = key if by is None else by.key
    return Issued(builder.sign(signer, None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256()), key)


def _named(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)] if text else [])


def _general(text: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(text))
    except ValueError:
        return x509.DNSName(text)


def issue_version_1(name: str) -> Issued:
    """Return a self-signed version 1 certificate, without extensions, as OpenSSL before 3.2 created from a request."""
    later = issue(name, names=())
    tbs_bytes = _der(0x30, later.certificate.tbs_certificate_bytes.partition(VERSION_3)[2])
    signature = _der(0x03, b"\0" + later.key.sign(tbs_bytes, ec.ECDSA(hashes.SHA256())))
    return Issued(x509.load_der_x509_certificate(_der(0x30, tbs_bytes + ECDSA_WITH_SHA256 + signature)), later.key)


def _der(tag: int, content: bytes) -> bytes:
    """Return an element of ASN.1."""
    length = len(content).to_bytes(2, "big").lstrip(b"\0")
    long_form = bytes([0x80 | len(length)]) if len(content) >= 0x80 else b""
    return bytes([tag]) + long_form + length + content
