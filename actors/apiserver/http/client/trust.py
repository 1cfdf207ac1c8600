"""Builds client TLS contexts (trusted CAs and client certificate) from a kubeconfig or clientConfig.

OpenSSL does the handshake and the encryption. `certificates` verifies the server's identity before any request data is
sent. Connections with the same settings share one context.
"""

import datetime
import functools
import ssl
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from kubus.actors.apiserver.http.client.certificates import (
    Certificates,
    InvalidCaBundleError,
    parse_ca_bundle,
    verify_chain,
)

CACHE_SIZE = 256  # cached TLS contexts; usually one per CA bundle
# System CA bundles, tried after SSL_CERT_FILE. The list is the same as in Go.
SYSTEM_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
)


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """Client TLS settings in PEM. An empty `bundle` selects the system CAs, and `server_name` overrides the host."""

    bundle: bytes = b""
    certificate: bytes = field(default=b"", repr=False)
    key: bytes = field(default=b"", repr=False)
    server_name: str = ""
    is_insecure: bool = False


class TlsContext:
    """A client TLS context and the root CAs for one `TlsSettings`."""

    def __init__(self, trust: TlsSettings) -> None:
        """Load the CA bundle and the client certificate. Raises InvalidCaBundleError or ssl.SSLError."""
        self._trust = trust
        self._roots: Certificates = () if trust.is_insecure else _root_certificates(trust.bundle)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE  # verified by `verify_chain` instead
        self.context.set_alpn_protocols(["http/1.1"])
        if trust.certificate:
            _load_client_cert(self.context, trust)

    def server_name_for(self, host: str) -> str:
        return self._trust.server_name or host

    def verify_server(self, connection: ssl.SSLObject, host: str) -> None:
        """Raise CertificateVerificationError unless the server's certificate is valid for `host`."""
        if not self._trust.is_insecure:
            verify_chain(connection.get_unverified_chain(), self._roots, host, datetime.datetime.now(datetime.UTC))


@functools.lru_cache(CACHE_SIZE)
def tls_context(trust: TlsSettings) -> TlsContext:
    """Return the cached client TLS context for these settings. Raises InvalidCaBundleError or ssl.SSLError."""
    return TlsContext(trust)


def _root_certificates(bundle: bytes) -> Certificates:
    return parse_ca_bundle(bundle) if bundle else _system_roots()


@functools.cache
def _system_roots() -> Certificates:
    for path in (ssl.get_default_verify_paths().cafile, *SYSTEM_BUNDLES):
        try:
            return parse_ca_bundle(Path(path or "").read_bytes())
        except OSError, InvalidCaBundleError:
            continue
    return ()  # no server is trusted


def _load_client_cert(context: ssl.SSLContext, trust: TlsSettings) -> None:
    # The ssl module can load a client certificate only from a file.
    with tempfile.NamedTemporaryFile(suffix=".pem") as file:
        file.write(trust.certificate + b"\n" + trust.key)
        file.flush()
        context.load_cert_chain(file.name)
