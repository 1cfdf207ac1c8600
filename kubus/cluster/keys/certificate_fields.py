"""Reads the issuer and the expiry date of an X.509 certificate (RFC 5280, section 4.1).

Importing the cryptography library would add half to the duration of `kubus status`. Nothing here verifies a
certificate, so use the result only for messages.
"""

import base64
import datetime

from kubus.api.pem import CERTIFICATE, pem_blocks

VERSION_TAG = 0xA0  # of the optional first field
LONG_LENGTH = 0x80  # with this bit, the other bits of the byte count the bytes of the length
COMMON_NAME_OID = bytes([0x55, 4, 3])  # 2.5.4.3


def read_issuer_and_expiry(pem: bytes) -> tuple[str, datetime.datetime]:
    """Return the common name of the first certificate's issuer, and the end of its validity. Raises ValueError."""
    block = next((block for kind, block in pem_blocks(pem) if kind == CERTIFICATE), None)
    if block is None:
        raise ValueError("it has no PEM block of the type CERTIFICATE")
    try:
        (certificate,) = _split(base64.b64decode(block.split(b"-----")[2]))
        signed, _algorithm, _signature = _split(certificate)
        _serial, _algorithm, issuer, validity, *_ = _split(signed)[signed.startswith(bytes([VERSION_TAG])) :]
        names = {oid: value for part in _split(issuer) for oid, value in map(_split, _split(part))}
        _start, end = _split(validity)
        return names.get(COMMON_NAME_OID, b"").decode(errors="replace"), _parse_time(end.decode())
    except ValueError as error:
        raise ValueError("its encoding is damaged") from error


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
