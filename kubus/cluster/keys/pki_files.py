"""The paths of the cluster's keys and certificates.

This module is separate from `pki` so that the supervisor does not have to import the cryptography library.
"""

from dataclasses import dataclass
from pathlib import Path

# The administrator's certificate in kubeconfigs. Its key is RSA, because Java's fabric8 client reads an EC key only
# in some versions and formats. Scripts name the files of `admin`, whose EC key existing clusters already have.
ADMIN_RSA = "admin-rsa"


@dataclass(frozen=True, slots=True)
class PkiPaths:
    """The paths of the files in a PKI directory."""

    directory: Path

    @property
    def ca_crt(self) -> Path:
        return self.directory / "ca.crt"

    @property
    def ca_key(self) -> Path:
        return self.directory / "ca.key"

    @property
    def sa_key(self) -> Path:
        return self.directory / "sa.key"

    @property
    def sa_pub(self) -> Path:
        return self.directory / "sa.pub"

    def crt(self, name: str) -> Path:
        return self.directory / f"{name}.crt"

    def key(self, name: str) -> Path:
        return self.directory / f"{name}.key"
