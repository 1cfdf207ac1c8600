"""Reads the issuer, validity and key of an X.509 certificate (RFC 5280, section 4.1).

Importing the cryptography library would add half to the duration of `kubus status`. Nothing here verifies a
certificate, so never use the result to authenticate.
"""

import base64
import datetime
from typing import NamedTuple

from kubus.api.pem import CERTIFICATE, pem_blocks

CA_NAME = "kubus-ca"  # the common name of every cluster's CA
VERSION_TAG = 0xA0  # of the optional first field
LONG_LENGTH = 0x80  # with this bit, the other bits of the byte count the bytes of the length
COMMON_NAME_OID = bytes([0x55, 4, 3])  # 2.5.4.3


class CertificateFields(NamedTuple):
    issuer: str  # the common name
    start: datetime.datetime
    end: datetime.datetime
    public_key: bytes


def read_fields(pem: bytes) -> CertificateFields:
    """Return the fields of the first certificate. Raises ValueError."""
    block = next((block for kind, block in pem_blocks(pem) if kind == CERTIFICATE), None)
    if block is None:
        raise ValueError("it has no PEM block of the type CERTIFICATE")
    try:
        (certificate,) = _split(base64.b64decode(block.split(b"-----")[2]))
        signed, _algorithm, _signature = _split(certificate)
        fields = _split(signed)[signed.startswith(bytes([VERSION_TAG])) :]
        _serial, _algorithm, issuer, validity, _subject, key, *_ = fields
        names = {oid: value for part in _split(issuer) for oid, value in map(_split, _split(part))}
        start, end = (_parse_time(each.decode()) for each in _split(validity))
        return CertificateFields(names.get(COMMON_NAME_OID, b"").decode(errors="replace"), start, end, key)
    except ValueError as error:
        raise ValueError("its encoding is damaged") from error


def is_issued_by_kubus(pem: bytes) -> bool:
    try:
        return read_fields(pem).issuer == CA_NAME
    except ValueError:
        return False


def is_same_ca(first: bytes, second: bytes) -> bool:
    """Return whether two PEM texts are of one CA. Its key identifies it, because a renewal changes the certificate."""
    try:
        return first == second or read_fields(first).public_key == read_fields(second).public_key
    except ValueError:
        return False


def extends_validity(offered: bytes, own: bytes) -> bool:
    """Return whether the certificate `offered` is valid at a time at which `own` is not. Raises ValueError."""
    new, old = read_fields(offered), read_fields(own)
    return new.start < old.start or new.end > old.end


def _split(der: bytes) -> list[bytes]:
    """Return the contents of consecutive DER values. Raises ValueError."""
    contents = []
    while der:
        (_tag, length), start = der[:2], 2
        if length & LONG_LENGTH:
            start += length - LONG_LENGTH
            length = int.from_bytes(der[2:start])
        if start + length > len(der):
            raise ValueError("a value is truncated")
        contents.append(der[start : start + length])
        der = der[start + length :]
    return contents


def _parse_time(text: str) -> datetime.datetime:
    if len(text) == len("YYMMDDHHMMSSZ"):  # a year from 1950 to 2049
        text = ("19" if text >= "50" else "20") + text
    return datetime.datetime.fromisoformat(f"{text[:8]}T{text[8:].removesuffix('Z')}Z")
