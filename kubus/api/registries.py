"""What the `registries` and `registry_proxy` sections of the config mean for a node.

The config names files with certificates and passwords. `kubus up` copies them into one private file in the data
directory, from which nodes and bundles get them, so that the recorded config contains no credential.
"""

import ipaddress
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import SplitResult, urlsplit

import msgspec

from kubus.api.config import ClusterConfig, RegistryConfig
from kubus.path_checks import path_exists
from kubus.runtime.system.files import make_directory, write_if_changed

ANY_REGISTRY = "*"  # the key whose mirrors apply to all registries that have no key of their own
DEFAULT_LOCAL_REGISTRY = "localhost:5000"
LOOPBACK_HOSTS = ("localhost", "127.0.0.1")
DEFAULT_PORTS = {"http": 80, "https": 443}
FIRST_RELAY_PORT = 61000  # above Linux's ephemeral ports
FILE_KEYS = ("ca_file", "cert_file", "key_file", "password_file")
# In the data directory. hostPath volumes cannot see `pki`, and the hook of a node pool can read it to create bundles.
STORED_FILES = "pki/registry-files.json"


def registry_url(host: str, registry: RegistryConfig) -> str:
    """Return the URL of a registry. A registry on localhost uses plain HTTP unless it has a TLS setting."""
    has_tls_setting = registry.ca_file or registry.cert_file or registry.insecure_skip_verify
    is_plain = registry.plain_http
    if is_plain is None:
        is_plain = host.partition(":")[0] in LOOPBACK_HOSTS and not has_tls_setting
    return f"{'http' if is_plain else 'https'}://{'registry-1.docker.io' if host == 'docker.io' else host}"


def registry_urls(host: str, registry: RegistryConfig) -> list[str]:
    """Return the URLs to try for a registry. A name under `localhost` without a TLS setting may use either protocol."""
    url = registry_url(host, registry)
    may_be_plain = registry.plain_http is None and registry_url("localhost", registry).startswith("http:")
    return [f"http://{host}", url] if may_be_plain and is_under_localhost(url) else [url]


def is_under_localhost(url: str) -> bool:
    return (urlsplit(url).hostname or "").endswith(".localhost")


def loopback_port(url: str) -> int:
    """Return the port of a URL on localhost, or 0 for any other URL."""
    parts = urlsplit(url)
    is_local = parts.hostname in LOOPBACK_HOSTS or is_under_localhost(url)
    return (parts.port or (443 if parts.scheme == "https" else 80)) if is_local else 0


def loopback_ports(config: ClusterConfig) -> list[int]:
    """Return the ports on the machine's localhost that nodes connect to when they pull images."""
    urls = [f"http://{DEFAULT_LOCAL_REGISTRY}", *([config.registry_proxy.url] if config.registry_proxy else [])]
    for host, registry in (config.registries or {}).items():
        urls += [*registry_urls(host, registry), *registry.mirrors]
    return sorted({loopback_port(url) for url in urls} - {0})


def relay_ports(config: ClusterConfig, node: str) -> dict[int, int]:
    """Return the port of the kubelet's relay for each port on the machine's localhost.

    Only a node with its own network namespace has relays. They use other port numbers, so that a Pod with `hostNetwork`
    can still listen on the original ones.
    """
    if node not in config.nodes or not config.nodes[node].own_network:
        return {}
    return {port: FIRST_RELAY_PORT + index for index, port in enumerate(loopback_ports(config))}


def proxy_for(target: SplitResult, url: str, exceptions: Iterable[str]) -> SplitResult | None:
    """Return the proxy `url`, unless it is empty or one of the entries of NO_PROXY matches the target."""
    if not url or any(_is_exception(target, entry.lower()) for entry in exceptions):
        return None
    return urlsplit(url if "://" in url else f"http://{url}")


def _is_exception(target: SplitResult, entry: str) -> bool:
    host, port = address_of(target)
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
    except ValueError:
        name = entry.removesuffix(f":{port}").removeprefix("*")
        return entry == "*" or host == name or host.endswith(f".{name.removeprefix('.')}")


def address_of(url: SplitResult) -> tuple[str, int]:
    if url.scheme not in DEFAULT_PORTS or not url.hostname:
        raise ValueError("only HTTP and HTTPS are supported")
    return url.hostname, url.port or DEFAULT_PORTS[url.scheme]


def read_stored_files(data_dir: Path) -> dict[str, str]:
    """Return the stored registry credential files by their original path. Raises OSError or msgspec.DecodeError."""
    path = data_dir / STORED_FILES
    return msgspec.json.decode(path.read_bytes(), type=dict[str, str]) if path_exists(path) else {}


def write_stored_files(data_dir: Path, files: dict[str, str]) -> None:
    """Store copies of the registries' certificate and password files in the data directory. Raises OSError."""
    path = data_dir / STORED_FILES
    if files:
        make_directory(path.parent, 0o755)
        write_if_changed(path, msgspec.json.encode(files), 0o600)
    else:
        path.unlink(missing_ok=True)
