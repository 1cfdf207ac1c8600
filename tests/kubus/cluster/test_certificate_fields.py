"""The reader of expiry dates, on certificates that the cryptography library has written."""

import ssl
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from kubus.api.certificate_fields import read_fields

pytestmark = pytest.mark.processes


def certificate(end: datetime) -> x509.Certificate:
    key, name = Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string
    builder = x509.CertificateBuilder(name("O=a,CN=Zürich+OU=b"), name("CN=subject"), key.public_key(), 1)
    return builder.not_valid_before(datetime(1950, 1, 1)).not_valid_after(end).sign(key, None)


@pytest.mark.parametrize("year", [1950, 1999, 2049, 2050, 9999])
def test_both_formats_of_time_are_read(year):
    start, end = datetime(1950, 1, 1, tzinfo=UTC), datetime(year, 12, 31, 23, 59, 58, tzinfo=UTC)
    assert read_fields(certificate(end).public_bytes(Encoding.PEM))[:3] == ("Zürich", start, end)


def test_a_truncated_certificate_is_refused():
    der = certificate(datetime(2030, 1, 1)).public_bytes(Encoding.DER)
    for text in ("", *(ssl.DER_cert_to_PEM_cert(der[:size]) for size in range(len(der)))):
        with pytest.raises(ValueError):
            read_fields(text.encode())
