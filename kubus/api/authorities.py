"""Renews the certificate of a self-signed CA.

Only the validity changes, so the old and the new certificate verify the same certificates, and each machine can renew
its own copy. The validity never shrinks, so a renewal with a wrong clock yields a CA that is valid at the right time.
"""

import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

CA_LIFETIME = datetime.timedelta(days=3650)  # the same as in kubeadm
CA_RENEW_BEFORE = CA_LIFETIME / 3  # leaves years in which copies of the old certificate can be replaced
CA_BACKDATE = datetime.timedelta(hours=1)  # at least as much as for any certificate that it signs


def is_ca_due(ca: x509.Certificate, now: datetime.datetime) -> bool:
    return not ca.not_valid_before_utc <= now < ca.not_valid_after_utc - CA_RENEW_BEFORE


def renewed_ca(ca: x509.Certificate, key: ec.EllipticCurvePrivateKey, now: datetime.datetime) -> x509.Certificate:
    start, end = min(ca.not_valid_before_utc, now - CA_BACKDATE), max(ca.not_valid_after_utc, now + CA_LIFETIME)
    builder = x509.CertificateBuilder(ca.subject, ca.subject, key.public_key(), x509.random_serial_number(), start, end)
    for extension in ca.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(key, hashes.SHA256())
