"""Provides the certificates and keys from the flags of `kube-apiserver` under the names that the actors expect."""

import json
import re
import ssl
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

from kubus.actors.apiserver.aggregator.remote import FrontProxy
from kubus.actors.apiserver.authentication.tokens import StaticTokenAuthenticator
from kubus.api.config import ClusterConfig
from kubus.api.token_keys import algorithm_of
from kubus.envtest.flags import StartError, Values
from kubus.runtime.system import deletion
from kubus.runtime.user_files.files import UserFileError, read_bytes

CONTROLLERS_DIR = "controllers"  # the data directory of the controllers, whose root CA is not the client CA
_PEM_BLOCK = re.compile(rb"-----BEGIN ([A-Z ]*(?:CERTIFICATE|KEY))-----.+?-----END \1-----\n?", re.S)


def install(values: Values, data_dir: Path, config: ClusterConfig, *, has_controllers: bool) -> None:
    """Replace the directory DATA/pki. Raises StartError if a file is missing or invalid."""
    pki = data_dir / "pki"
    deletion.remove_tree(pki, inside=data_dir)
    pki.mkdir(mode=0o700)
    _link_serving_certificate(values, pki)
    _link_proxy_certificate(values, FrontProxy(pki))
    token_keys = _token_keys(values)
    authorities = _read_authorities(values, "client-ca-file")
    if has_controllers or not authorities:  # the TLS context needs at least one CA
        authorities += _prepare_controllers(data_dir, config, token_keys)
    for name, content in {**token_keys, "ca.crt": authorities}.items():
        (pki / name).write_bytes(content)
    if path := values.text("token-auth-file"):
        (pki / "tokens.csv").write_bytes(_read("token-auth-file", path))
        try:
            StaticTokenAuthenticator(Path(path))
        except ValueError as error:
            raise StartError(f"--token-auth-file: {error}") from error


def _link_serving_certificate(values: Values, pki: Path) -> None:
    """Create links, so that the API server reloads the certificate when a test replaces it."""
    if values.text("tls-cert-file") or values.text("tls-private-key-file"):
        certificate, key = Path(values.required("tls-cert-file")), Path(values.required("tls-private-key-file"))
    else:
        directory = Path(values.required("cert-dir"))
        certificate, key = directory / "apiserver.crt", directory / "apiserver.key"
    _check_key_pair("serving", certificate, key)
    (pki / "apiserver.crt").symlink_to(certificate.absolute())
    (pki / "apiserver.key").symlink_to(key.absolute())


def _link_proxy_certificate(values: Values, proxy: FrontProxy) -> None:
    if not (values.text("proxy-client-cert-file") or values.text("proxy-client-key-file")):
        return
    certificate, key = Path(values.required("proxy-client-cert-file")), Path(values.required("proxy-client-key-file"))
    _check_key_pair("proxy client", certificate, key)
    proxy.certificate.symlink_to(certificate.absolute())
    proxy.key.symlink_to(key.absolute())


def _check_key_pair(purpose: str, certificate: Path, key: Path) -> None:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key, password="")
    except OSError as error:
        raise StartError(f"cannot load the {purpose} certificate {certificate} with the key {key}: {error}") from error


def read_request_header_settings(values: Values) -> dict[str, str]:
    """Return the entries of the ConfigMap that tell aggregated API servers which proxy to trust. Raises StartError."""
    authorities = _read_authorities(values, "requestheader-client-ca-file")
    if not authorities:
        return {}
    suffixes = ["allowed-names", "username-headers", "group-headers", "extra-headers-prefix"]
    if values.items("requestheader-uid-headers"):
        suffixes.append("uid-headers")
    names = [f"requestheader-{suffix}" for suffix in suffixes]
    settings = {name: json.dumps(values.items(name), separators=(",", ":")) for name in names}
    return settings | {"requestheader-client-ca-file": authorities.decode(errors="replace")}


def _read_authorities(values: Values, flag: str) -> bytes:
    path = values.text(flag)
    if not path:
        return b""
    bundle = _read(flag, path)
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_verify_locations(path)
    except ssl.SSLError as error:
        raise StartError(f"--{flag}: {path} contains no valid PEM certificate") from error
    return bundle if bundle.endswith(b"\n") else bundle + b"\n"


def _token_keys(values: Values) -> dict[str, bytes]:
    """Return the contents of the files with the keys of ServiceAccount tokens, by file name."""
    flag = "service-account-signing-key-file"
    private = _read(flag, values.required(flag))
    if b"PRIVATE KEY-----" not in private:
        raise StartError(f"--{flag}: {values.text(flag)} contains no PEM private key")
    signing = _public_keys(flag, values.text(flag))
    values.required("service-account-key-file")
    paths = values.items("service-account-key-file")
    verifying = [key for path in paths for key in _public_keys("service-account-key-file", path)]
    if signing[0] not in verifying:
        raise StartError(f"--service-account-key-file does not contain the public key of --{flag}")
    return {"sa.key": private, "sa.pub": b"".join(verifying)}


def _public_keys(flag: str, path: str) -> list[bytes]:
    """Return the public keys of the certificates and keys in a PEM file."""
    try:
        keys = [_load_public_key(block[1], block[0]) for block in _PEM_BLOCK.finditer(_read(flag, path))]
        for key in keys:
            algorithm_of(key)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise StartError(f"--{flag}: {path} is invalid: {error}") from error
    if not keys:
        raise StartError(f"--{flag}: {path} contains no PEM certificate or key")
    return [
        key.public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo) for key in keys
    ]


def _load_public_key(label: bytes, block: bytes) -> PublicKeyTypes:
    if label == b"CERTIFICATE":
        return x509.load_pem_x509_certificate(block).public_key()
    if label.endswith(b"PRIVATE KEY"):
        return serialization.load_pem_private_key(block, password=None).public_key()
    return serialization.load_pem_public_key(block)


def _prepare_controllers(data_dir: Path, config: ClusterConfig, token_keys: dict[str, bytes]) -> bytes:
    """Create the keys of the controllers, and return the certificate of the CA that signs approved CSRs."""
    from kubus.cluster.keys.pki import ensure_pki

    (data_dir / CONTROLLERS_DIR).mkdir(mode=0o700, exist_ok=True)
    pki = ensure_pki(data_dir / CONTROLLERS_DIR, config)
    authority = x509.load_pem_x509_certificate(pki.ca_crt.read_bytes()).public_bytes(serialization.Encoding.PEM)
    # The controllers publish this file as the root CA. envtest does not save the CA of the serving certificate.
    pki.ca_crt.write_bytes(authority + (data_dir / "pki" / "apiserver.crt").read_bytes())
    for name, content in token_keys.items():
        (pki.directory / name).write_bytes(content)
    return authority


def _read(flag: str, path: str) -> bytes:
    try:
        return read_bytes(Path(path), allow_pipe=True)
    except UserFileError as error:
        raise StartError(f"--{flag}: {error}") from error
    except OSError as error:
        raise StartError(f"--{flag}: cannot read {path}: {error.strerror}") from error
