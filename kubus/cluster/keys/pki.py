"""Generates the cluster's CA, serving and admin certificates, and the ServiceAccount token signing key.

A separate front-proxy CA serves aggregated API servers, which accept a forwarded identity only from its client
certificate.

`ensure_pki` creates missing files under DATA/pki and keeps valid ones, so it can run at every start and periodically. A
certificate is reissued for the same key if a third of its lifetime remains, it is not yet valid, or its CA or names
changed. Servers reload it automatically. A CA's key is never replaced, because every kubeconfig depends on it.

Private keys are written atomically with mode 0600. A damaged file raises `PkiError`, because silently replacing a key
would lock out all clients.
"""

import datetime
import ipaddress
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kubus.api.addresses import address_for_pods, is_unspecified, kubelet_names, nodes_gateway, nodes_of_role
from kubus.api.authorities import CA_LIFETIME, is_ca_due, renewed_ca
from kubus.api.certificate_fields import CA_NAME
from kubus.api.config import ClusterConfig
from kubus.api.machine.own_address import own_address
from kubus.api.machine.state_inventory import ENCRYPTION_IN_USE
from kubus.api.monitoring.targets import pod_facing_host
from kubus.api.pem import pem_blocks
from kubus.api.token_keys import public_key_pem, split_pem_blocks
from kubus.cluster.keys import encryption
from kubus.cluster.keys.pki_files import ADMIN_RSA, PkiPaths
from kubus.path_checks import find_paths, path_exists
from kubus.runtime.system.files import atomic_write

LEAF_LIFETIME_DAYS = 365  # the same as in kubeadm
RENEW_BEFORE_DAYS = LEAF_LIFETIME_DAYS // 3  # a wide margin for machines that are off for a long time
BACKDATE_S = 300  # certificates are backdated for clients whose clocks are behind
RSA_KEY_BITS = 2048  # the same as in kubeadm
KEY_MODE = 0o600
CERTIFICATE_MODE = 0o644

ADMIN_USER = "kubernetes-admin"
FRONT_PROXY_USER = "front-proxy-client"
KUBELET_CLIENT_USER = "kube-apiserver-kubelet-client"  # bound to the ClusterRole system:kubelet-api-admin
ADMIN_GROUP = "system:masters"

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
ServerNames = Collection[str] | None  # the DNS names and IPs of a serving certificate, or None for a client certificate


class PkiError(Exception):
    """A key or certificate file is damaged or does not match the other files."""


@dataclass(frozen=True, slots=True)
class RenewalOptions:
    """The inputs of a certificate renewal: the current time, and the certificates to reissue regardless of expiry."""

    now: datetime.datetime
    wanted: frozenset[Path] = frozenset()


@dataclass(frozen=True, slots=True)
class _Issuer:
    """A CA with its private key, the directory of the certificates that it signs, and the time of signing."""

    pki: PkiPaths
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey
    when: RenewalOptions


def ensure_pki(data_dir: Path, config: ClusterConfig, options: RenewalOptions | None = None) -> PkiPaths:
    """Create the missing files under DATA/pki and renew due certificates. Raises PkiError or OSError."""
    pki = PkiPaths(Path(data_dir) / "pki")
    pki.directory.mkdir(mode=0o755, parents=True, exist_ok=True)
    when = options or RenewalOptions(datetime.datetime.now(datetime.UTC))
    _require_key_of_existing_ca(pki, "ca")  # or the cluster would count as new
    # Enable encryption only for a new cluster, and only if the user has not supplied encryption keys.
    is_new = not path_exists(pki.ca_key) and not find_paths(Path(data_dir), ENCRYPTION_IN_USE.pattern)
    if is_new and not encryption.read(pki.directory):
        encryption.write(pki.directory, encryption.initial_config(when.now))
    ca = _ensure_ca(pki, "ca", CA_NAME, when)
    _ensure_leaf_certificate(ca, "apiserver", _subject_name("kube-apiserver"), serving_certificate_names(config))
    kubelets = kubelet_names(config, config.nodes) + [own_address()]
    _ensure_leaf_certificate(ca, "kubelet", _subject_name("kubelet"), dict.fromkeys(kubelets))
    for name in ("admin", ADMIN_RSA):
        _ensure_leaf_certificate(ca, name, _subject_name(ADMIN_USER, [ADMIN_GROUP]))
    _ensure_leaf_certificate(ca, "apiserver-kubelet-client", _subject_name(KUBELET_CLIENT_USER))
    front_proxy_ca = _ensure_ca(pki, "front-proxy-ca", "front-proxy-ca", when)
    _ensure_leaf_certificate(front_proxy_ca, "front-proxy-client", _subject_name(FRONT_PROXY_USER))
    _ensure_token_signing_key(pki)
    if config.state.etcd is not None:
        _ensure_etcd_certificates(PkiPaths(pki.directory / "etcd"), config, when)
    return pki


def issue_client_certificate(
    pki: PkiPaths, user: str, groups: Iterable[str], days: int = LEAF_LIFETIME_DAYS
) -> tuple[bytes, bytes]:
    """Issue a client certificate for a user and groups, and return (certificate, RSA key) as PEM.

    Raises ValueError for a name that a certificate cannot contain.
    """
    return _issue_with_new_key(pki, _subject_name(user, groups), None, days)


def issue_kubelet_certificate(pki: PkiPaths, names: Collection[str]) -> tuple[bytes, bytes]:
    """Return (certificate, key) in PEM for the kubelets of another machine."""
    return _issue_with_new_key(pki, _subject_name("kubelet"), names, LEAF_LIFETIME_DAYS)


def issue_serving_certificate(pki: PkiPaths, names: Collection[str]) -> tuple[bytes, bytes]:
    """Return (certificate, key) in PEM for a server with these host names, such as a webhook under test."""
    return _issue_with_new_key(pki, _subject_name("server"), names, LEAF_LIFETIME_DAYS)


def _issue_with_new_key(pki: PkiPaths, subject: x509.Name, hosts: ServerNames, days: int) -> tuple[bytes, bytes]:
    when, key = RenewalOptions(datetime.datetime.now(datetime.UTC)), _generate_key(is_rsa=hosts is None)
    ca = _Issuer(pki, _load_certificate(pki.ca_crt), _load_or_create_key(pki.ca_key), when)
    if when.now >= ca.certificate.not_valid_after_utc:
        raise PkiError(f"{pki.ca_crt} has expired; run `kubus certs renew --due`")
    return _sign_certificate(ca, subject, key, hosts, days), private_key_pem(key)


def serving_certificate_names(config: ClusterConfig) -> list[str]:
    """Return the DNS names and IP addresses for the API server's certificate."""
    domain = config.network.domain
    names = ["kubernetes", "kubernetes.default", "kubernetes.default.svc", f"kubernetes.default.svc.{domain}"]
    names += ["localhost", "127.0.0.1", "::1"]
    names.append(str(next(ipaddress.ip_network(config.network.service_cidrs[0]).hosts())))
    hosts = [config.apiserver.bind, config.balancer.bind, *(node.address for node in config.nodes.values())]
    hosts += [found.host for node in nodes_of_role(config, "apiserver") if (found := address_for_pods(config, node))]
    hosts += [nodes_gateway(config), pod_facing_host(config)]  # the scheduler and controller manager serve there
    names += [host for host in hosts if host and not is_unspecified(host)]
    names += config.apiserver.extra_names
    return list(dict.fromkeys(names))


def _subject_name(user: str, groups: Iterable[str] = ()) -> x509.Name:
    """Return the certificate subject for a user (CN) and its groups (one O each)."""
    attributes = [x509.NameAttribute(NameOID.COMMON_NAME, user)]
    attributes += [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
    return x509.Name(attributes)


def _ensure_etcd_certificates(pki: PkiPaths, config: ClusterConfig, when: RenewalOptions) -> None:
    """Create the certificates for the etcd API and its clients.

    They have a dedicated CA, because any etcd client has full access, while the cluster CA also signs for unprivileged
    users.
    """
    assert config.state.etcd is not None
    pki.directory.mkdir(mode=0o755, exist_ok=True)
    ca = _ensure_ca(pki, "ca", "etcd-ca", when)
    names = ["localhost", "127.0.0.1", "::1", config.state.etcd.bind]
    names += [node.address for node in config.nodes.values() if "state" in node.roles]
    names += config.apiserver.extra_names
    known = list(dict.fromkeys(name for name in names if name and not is_unspecified(name)))
    _ensure_leaf_certificate(ca, "server", _subject_name("etcd-server"), known)
    _ensure_leaf_certificate(ca, "client", _subject_name("etcd-client"))


def _require_key_of_existing_ca(pki: PkiPaths, name: str) -> None:
    """Raise PkiError if a CA has lost its key. A new key would not match the certificate that clients trust."""
    if path_exists(pki.crt(name)) and not path_exists(key := pki.key(name)):
        raise PkiError(f"{key} does not exist, but {pki.crt(name)} does. {_remedy(key)}")


def _ensure_ca(pki: PkiPaths, name: str, common_name: str, when: RenewalOptions) -> _Issuer:
    _require_key_of_existing_ca(pki, name)
    path, key, now = pki.crt(name), _load_or_create_key(pki.key(name)), when.now
    subject = _subject_name(common_name)
    if path_exists(path):
        ca = _load_certificate(path)
        if ca.public_key() != key.public_key():
            raise PkiError(f"{path} does not match the private key {path.with_suffix('.key')}")
        if ca.subject == ca.issuer == subject and is_ca_due(ca, now):
            ca = renewed_ca(ca, key, now)
            _, *appended = (block for _, block in pem_blocks(path.read_bytes()))
            atomic_write(path, b"".join([ca.public_bytes(serialization.Encoding.PEM), *appended]), CERTIFICATE_MODE)
        elif not ca.not_valid_before_utc <= now < ca.not_valid_after_utc:
            raise PkiError(
                f"this machine's clock shows {now:%Y-%m-%d %H:%M} UTC, but {path} is valid only from "
                f"{ca.not_valid_before_utc:%Y-%m-%d %H:%M} to {ca.not_valid_after_utc:%Y-%m-%d %H:%M}, so clients "
                "cannot connect. Set the clock, or replace that certificate, which Kubus did not issue"
            )
        return _Issuer(pki, ca, key, when)
    usage = x509.KeyUsage(
        digital_signature=True, key_cert_sign=True, crl_sign=True, content_commitment=False, key_encipherment=False,
        data_encipherment=False, key_agreement=False, encipher_only=False, decipher_only=False,
    )  # fmt: skip
    ca = (
        _certificate_builder(subject, subject, key, now, now + CA_LIFETIME)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .sign(key, hashes.SHA256())
    )
    atomic_write(path, ca.public_bytes(serialization.Encoding.PEM), CERTIFICATE_MODE)
    return _Issuer(pki, ca, key, when)


def _ensure_leaf_certificate(ca: _Issuer, name: str, subject: x509.Name, hosts: ServerNames = None) -> None:
    """Create a private key and certificate (NAME.key, NAME.crt) if they are missing, empty, invalid or due."""
    for file in (ca.pki.crt(name), ca.pki.key(name)):
        if path_exists(file) and not file.stat().st_size:
            file.unlink()
    path, key = ca.pki.crt(name), _load_or_create_any_key(ca.pki.key(name), is_rsa=name == ADMIN_RSA)
    if path not in ca.when.wanted and path_exists(path):
        old = _load_certificate(path)
        is_same = old.public_key() == key.public_key() and old.subject == subject
        if is_same and _certificate_matches(old, ca, hosts) and not _needs_renewal(old, ca.certificate, ca.when.now):
            return
    atomic_write(path, _sign_certificate(ca, subject, key, hosts), CERTIFICATE_MODE)


def _certificate_matches(certificate: x509.Certificate, ca: _Issuer, hosts: ServerNames) -> bool:
    try:
        certificate.verify_directly_issued_by(ca.certificate)
    except InvalidSignature, ValueError, TypeError:
        return False
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        present = set(extension.value)
    except x509.ExtensionNotFound:
        present = set()
    return present == set(alternative_names(hosts or ()))


def _needs_renewal(certificate: x509.Certificate, ca: x509.Certificate, now: datetime.datetime) -> bool:
    """Return whether a certificate expires soon, or is not yet valid because the clock was set back.

    A certificate that already expires with its CA is not due, because a new one would last no longer.
    """
    if now < certificate.not_valid_before_utc:
        return True
    end = certificate.not_valid_after_utc
    return end - now <= datetime.timedelta(days=RENEW_BEFORE_DAYS) and end < ca.not_valid_after_utc


def _sign_certificate(
    ca: _Issuer, subject: x509.Name, key: PrivateKey, hosts: ServerNames, days: int = LEAF_LIFETIME_DAYS
) -> bytes:
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(ca.key.public_key())
    end = min(ca.when.now + datetime.timedelta(days=days), ca.certificate.not_valid_after_utc)
    purpose = ExtendedKeyUsageOID.CLIENT_AUTH if hosts is None else ExtendedKeyUsageOID.SERVER_AUTH
    builder = (
        _certificate_builder(subject, ca.certificate.subject, key, ca.when.now, end)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([purpose]), critical=False)
        .add_extension(authority, critical=False)
    )
    if hosts:
        builder = builder.add_extension(x509.SubjectAlternativeName(alternative_names(hosts)), critical=False)
    return builder.sign(ca.key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def _certificate_builder(
    subject: x509.Name,
    issuer: x509.Name,
    key: PrivateKey,
    now: datetime.datetime,
    end: datetime.datetime,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(seconds=BACKDATE_S))
        .not_valid_after(end)
    )


def alternative_names(names: Iterable[str]) -> list[x509.GeneralName]:
    result: list[x509.GeneralName] = []
    for name in names:
        try:
            result.append(x509.IPAddress(ipaddress.ip_address(name)))
        except ValueError:
            result.append(x509.DNSName(name))
    return result


def _ensure_token_signing_key(pki: PkiPaths) -> None:
    """Create the key that signs ServiceAccount tokens. It uses ES256, whose signatures take microseconds.

    The public key file also retains earlier keys, so that their tokens stay valid until they expire.
    """
    own = public_key_pem(_load_or_create_key(pki.sa_key))
    known = split_pem_blocks(pki.sa_pub.read_bytes()) if path_exists(pki.sa_pub) else []
    if own not in known:
        atomic_write(pki.sa_pub, b"".join([own, *known]), CERTIFICATE_MODE)


def _load_or_create_key(path: Path) -> ec.EllipticCurvePrivateKey:
    key = _load_or_create_any_key(path, is_rsa=False)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return key


def _load_or_create_any_key(path: Path, *, is_rsa: bool) -> PrivateKey:
    """Load the private key at `path`, or generate it if it is missing."""
    if not path_exists(path):
        generated = _generate_key(is_rsa=is_rsa)
        atomic_write(path, private_key_pem(generated), KEY_MODE)
        return generated
    try:
        # Testing the primes would take as long as generating them, and only an RSA key's public part is used here.
        key = serialization.load_pem_private_key(path.read_bytes(), None, unsafe_skip_rsa_key_validation=True)
    except (ValueError, TypeError) as error:
        raise PkiError(f"{path} is not a PEM-encoded private key: {error}. {_remedy(path)}") from error
    if not isinstance(key, PrivateKey) or isinstance(key, rsa.RSAPrivateKey) != is_rsa:
        raise PkiError(f"{path} is not an {'RSA' if is_rsa else 'elliptic-curve (EC)'} private key")
    if path.stat().st_mode & 0o077:
        path.chmod(KEY_MODE)
    return key


def _generate_key(*, is_rsa: bool) -> PrivateKey:
    return rsa.generate_private_key(65537, RSA_KEY_BITS) if is_rsa else ec.generate_private_key(ec.SECP256R1())


def private_key_pem(key: PrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _load_certificate(path: Path) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(path.read_bytes())
    except ValueError as error:
        raise PkiError(f"{path} is not a PEM-encoded certificate: {error}. {_remedy(path)}") from error


def _remedy(damaged: Path) -> str:
    if damaged.stem in ("ca", "front-proxy-ca", "sa"):
        return "Restore it from a backup or from another control-plane machine"
    return "Delete it, and the next start issues a new one"
