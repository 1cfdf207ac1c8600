"""Splits PEM text into its blocks. Text between the blocks is ignored, as in Go."""

import re
from collections.abc import Iterator

CERTIFICATE = b"CERTIFICATE"
_BOUNDARY_PATTERN = re.compile(rb"-----(BEGIN|END) ([A-Z0-9 ]{1,100})-----")


def pem_blocks(pem: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield (type, block) for each PEM block in a single pass, so unterminated blocks cannot cause quadratic time."""
    name, start = b"", 0
    for mark in _BOUNDARY_PATTERN.finditer(pem):
        if mark[1] == b"BEGIN":
            name, start = mark[2], mark.start()
        elif mark[2] == name:
            yield name, pem[start : mark.end()] + b"\n"
            name = b""


def normalized_certificates(text: str) -> list[bytes]:
    """Return each certificate as a block without headers, so that equal certificates are equal. Raises ValueError."""
    from cryptography import x509  # a kubelet needs it only for Pods with projected certificates
    from cryptography.hazmat.primitives.serialization import Encoding

    return [x509.load_pem_x509_certificate(block).public_bytes(Encoding.PEM) for _, block in pem_blocks(text.encode())]
