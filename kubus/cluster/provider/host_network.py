"""The proxies and CA certificates with which the host reaches the internet, for the nodes and their image's build.

A laptop moves between networks, so these are not part of the record or of the image's name. Each start passes those of
its shell to `kubus-node up`. Proxies travel in environment variables, because their URLs can contain a password.
"""

import hashlib
import ipaddress
import os
import re
import sys
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from kubus.cluster.provider import docker
from kubus.cluster.provider.docker import ProviderError
from kubus.cluster.provider.record import Record

PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
CA_VARIABLES = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE")
# Where an administrator adds CAs on Debian, Fedora and Arch.
CA_DIRECTORIES = (
    "/usr/local/share/ca-certificates", "/etc/pki/ca-trust/source/anchors", "/etc/ca-certificates/trust-source/anchors"
)  # fmt: skip
HOST_FROM_VIRTUAL_MACHINE = "host.docker.internal"  # leads to the host's loopback interface
NODE_PREFIX = "KUBUS_HOST_"  # so that the values for a node do not apply to the `docker` command that carries them
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----")


@dataclass(frozen=True, slots=True)
class HostNetwork:
    proxies: Mapping[str, str]  # by the names in PROXY_VARIABLES, as a container reaches them
    certificates: bytes = b""  # in PEM format
    warnings: tuple[str, ...] = ()

    def node_variables(self, record: Record) -> dict[str, str]:
        """Return the variables for `kubus-node up`, whose standard input must begin with the certificates."""
        network = record.requested.network
        direct = ["localhost", "127.0.0.1", "::1", record.subnet, *network.pod_cidrs, *network.service_cidrs]
        values = {
            **self.proxies,
            "DIRECT": ",".join([*direct, ".svc", f".{network.domain}"]),
            "CA_BYTES": str(len(self.certificates)),
            "CA_DIGEST": hashlib.sha256(self.certificates).hexdigest(),
        }
        return {NODE_PREFIX + name: value for name, value in values.items()}

    def build_options(self, shell: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
        """Return the options of `docker build`, and the variables that they name. apt reads only lower-case names."""
        options, variables = [], {}
        for name, value in self.proxies.items():
            for spelling in (name, name.lower()):
                if value == _in_either_case(shell, name):
                    options.append(f"--build-arg={spelling}")
                    variables[spelling] = value
                else:  # the `docker` command itself needs the original
                    options.append(f"--build-arg={spelling}={value}")
        return options, variables


def of_shell() -> HostNetwork:
    """Raises ProviderError."""
    return read(os.environ, map(Path, CA_DIRECTORIES), has_virtual_machine)


def has_virtual_machine() -> bool:
    return sys.platform == "darwin" or docker.info().get("OperatingSystem") == "Docker Desktop"


def read(
    shell: Mapping[str, str], ca_directories: Iterable[Path], has_virtual_machine: Callable[[], bool]
) -> HostNetwork:
    """Raises ProviderError. Only certificates are taken from the files, never a private key beside them."""
    proxies, certificates, warnings = {}, set[bytes](), []
    for name in PROXY_VARIABLES:
        if not (value := _in_either_case(shell, name)):
            continue
        if name == "NO_PROXY" or not (translated := _translate_loopback(name, value)):
            proxies[name] = value
        elif has_virtual_machine():
            proxies[name] = translated
        else:
            warnings.append(f"containers cannot reach the loopback address in {name}; use another address of the proxy")
    named = {Path(shell[name]) for name in CA_VARIABLES if shell.get(name)}
    added = {path for directory in ca_directories for path in directory.rglob("*") if os.path.isfile(path)}
    for path in sorted(named | added):
        try:
            certificates.update(found := _CERTIFICATE.findall(path.read_bytes()))
        except OSError as error:
            warnings.append(f"the nodes do not get the CAs in {path}: {error.strerror}")
        else:
            if not found and path in named:
                warnings.append(f"the nodes do not get the CAs in {path}: it has no certificate in PEM format")
    return HostNetwork(proxies, b"".join(each + b"\n" for each in sorted(certificates)), tuple(warnings))


def _in_either_case(shell: Mapping[str, str], name: str) -> str:
    return shell.get(name) or shell.get(name.lower(), "")


def _translate_loopback(name: str, value: str) -> str:
    """Return the URL at which a virtual machine reaches a proxy on the loopback interface, or "" for another proxy."""
    try:
        url = urlsplit(value if "://" in value else f"http://{value}")
        port = f":{url.port}" if url.port else ""
    except ValueError:
        raise ProviderError(f"{name} is not a valid URL; correct it or unset it") from None
    try:
        is_loopback = ipaddress.ip_address(url.hostname or "").is_loopback
    except ValueError:
        is_loopback = url.hostname == "localhost"
    user, at, _ = url.netloc.rpartition("@")
    return url._replace(netloc=f"{user}{at}{HOST_FROM_VIRTUAL_MACHINE}{port}").geturl() if is_loopback else ""
