"""Reads the expiry dates of the cluster's certificates, and produces warnings.

A running cluster renews its certificates long before the warning threshold. A warning therefore concerns a wrong clock,
a file that another machine must supply, or a stopped cluster.
"""

import base64
import datetime
from pathlib import Path

import msgspec

from kubus.api.certificate_fields import read_fields
from kubus.path_checks import find_paths, path_exists

EXPIRY_WARNING_DAYS = 90  # less than RENEW_BEFORE_DAYS, so that automatic renewal comes first
CA_EXPIRY_WARNING_DAYS = 365  # replacing a CA requires new kubeconfigs for all users, which takes planning
KUBECONFIG = "kubeconfig"


class CertificateExpiry(msgspec.Struct, frozen=True):
    name: str  # the file name without its suffix, such as apiserver or etcd/server, or "kubeconfig"
    start: datetime.datetime
    end: datetime.datetime
    authority: str  # the issuer's common name

    @property
    def is_ca(self) -> bool:
        return self.name.endswith("ca")

    def warning(self, now: datetime.datetime) -> str:
        """Return a warning if the certificate is not valid or expires soon, and otherwise an empty string."""
        if now < self.start:
            return (
                f"the certificate {self.name} is not valid before {self.start:%Y-%m-%d %H:%M} UTC, and this machine's "
                f"clock shows {now:%Y-%m-%d %H:%M}; if that is wrong, set the clock"
            )
        left = self.end - now
        if left > datetime.timedelta(days=CA_EXPIRY_WARNING_DAYS if self.is_ca else EXPIRY_WARNING_DAYS):
            return ""
        status = f"{'expired' if left < datetime.timedelta() else 'expires'} on {self.end:%Y-%m-%d}"
        return f"the certificate {self.name} {status}"


def read_expiries(data_dir: Path) -> list[CertificateExpiry]:
    """Return the expiry dates of this machine's certificates, CAs last. Raises OSError or ValueError."""
    pki = data_dir / "pki"
    files = [path for pattern in ("*.crt", "etcd/*.crt", "kubelet.pem") for path in find_paths(pki, pattern)]
    found = [_parse_expiry(str(path.relative_to(pki).with_suffix("")), path.read_bytes(), path) for path in files]
    if path_exists(path := data_dir / KUBECONFIG):
        found.append(_parse_expiry(KUBECONFIG, _read_client_certificate(path, pki), path))
    return sorted(found, key=lambda each: (each.is_ca, each.name))


def expiry_warnings(data_dir: Path, now: datetime.datetime) -> list[str]:
    """Return the warnings for expiring or unreadable certificates."""
    try:
        return [text for each in read_expiries(data_dir) if (text := each.warning(now))]
    except (OSError, ValueError) as error:
        return [str(error)]


def _parse_expiry(name: str, content: bytes, path: Path) -> CertificateExpiry:
    try:
        fields = read_fields(content)
    except ValueError as error:
        raise ValueError(f"{path} does not contain a valid certificate: {error}") from error
    return CertificateExpiry(name, fields.start, fields.end, fields.issuer)


def _read_client_certificate(kubeconfig: Path, pki: Path) -> bytes:
    """Return the certificate in a kubeconfig. Only an outdated or edited file needs the YAML parser, a slow import."""
    text = kubeconfig.read_bytes()
    for certificate in map(Path.read_bytes, pki.glob("admin*.crt")):
        if b" client-certificate-data: %b\n" % base64.b64encode(certificate) in text:
            return certificate
    from kubus.runtime.user_files.documents import LARGE_SETTINGS, read_settings

    user = read_settings(kubeconfig, LARGE_SETTINGS).value["users"][0]["user"]
    return base64.b64decode(user["client-certificate-data"])
