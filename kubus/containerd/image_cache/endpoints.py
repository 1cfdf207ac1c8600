"""Finds out how a node's containerd reaches a registry, so that the cache contacts the same servers in the same way.

The source is the running containerd and not the cluster config, because users and Pods write hosts.toml files too, and
containerd can inherit its proxies. A setting that this module does not know leaves the download to containerd.
"""

import os
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import msgspec

from kubus.api.config import RegistryConfig
from kubus.api.registries import registry_url
from kubus.containerd.image_cache.store import CacheError
from kubus.containerd.paths import ContainerdPaths
from kubus.containerd.registries import ANY_REGISTRY_DIRECTORY, HOSTS_FILE, PULL_CAPABILITIES
from kubus.path_checks import path_exists
from kubus.runtime.linux.sockets import listener_pid


class _Host(msgspec.Struct, forbid_unknown_fields=True):
    capabilities: list[str] = []
    ca: str | list[str] = []
    client: str | list[str | tuple[str, str]] = []
    skip_verify: bool = False
    override_path: bool = False


class _HostsFile(_Host, forbid_unknown_fields=True):
    server: str = ""
    host: dict[str, _Host] = {}


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A registry or one of its mirrors."""

    url: str  # of the API, such as https://registry.example/v2
    capabilities: tuple[str, ...] = tuple(PULL_CAPABILITIES)
    ca_files: tuple[Path, ...] = ()
    client_files: tuple[tuple[Path, Path], ...] = ()  # certificates with their keys
    skip_verify: bool = False


@dataclass(frozen=True, slots=True)
class Routes:
    endpoints: Sequence[Endpoint]  # in the order in which they are tried
    variables: Mapping[str, str]  # containerd's environment
    network_namespace: Path | None = None  # containerd's, if it differs from that of this process


def find_routes(paths: ContainerdPaths, registry: str) -> Routes:
    """Raises CacheError, OSError or ValueError."""
    process = Path(f"/proc/{listener_pid(paths.socket)}")
    variables = dict(each.partition("=")[::2] for each in os.fsdecode((process / "environ").read_bytes()).split("\0"))
    plugins = tomllib.loads(paths.config.read_text()).get("plugins", {}).values()
    (search_path,) = (plugin["registry"].get("config_path", "") for plugin in plugins if "registry" in plugin)
    endpoints = read_endpoints(process / "root", list(map(Path, search_path.split(":"))), registry)
    namespace = process / "ns/net"
    return Routes(endpoints, variables, None if namespace.samefile("/proc/thread-self/ns/net") else namespace)


def read_endpoints(root: Path, search_path: Sequence[Path], registry: str) -> list[Endpoint]:
    """Return a registry's mirrors and the registry. All paths are those of a process with this root directory."""
    name, colon, port = registry.rpartition(":")
    names = [*([f"{name}_{port}_"] if colon else []), registry, ANY_REGISTRY_DIRECTORY]
    default_url = registry_url(registry, RegistryConfig())
    for directory in (parent / name for parent in search_path for name in names):
        if path_exists(_inside(root, directory)):
            settings = tomllib.loads(_inside(root, directory / HOSTS_FILE).read_text())
            try:
                file = msgspec.convert(settings, _HostsFile)
            except msgspec.ValidationError as error:
                raise CacheError(f"{directory / HOSTS_FILE} is not supported: {error}") from error
            hosts = [*file.host.items(), (file.server or default_url, file)]
            return [_parse_endpoint(url, host, root, directory) for url, host in hosts]
    return [Endpoint(f"{default_url}/v2")]


def _parse_endpoint(url: str, host: _Host, root: Path, directory: Path) -> Endpoint:
    def locate(name: str) -> Path:
        return _inside(root, directory / name)

    url = (url if "://" in url else f"https://{url}").rstrip("/")
    clients = [host.client] if isinstance(host.client, str) else host.client
    pairs = [(client, "") if isinstance(client, str) else client for client in clients]
    return Endpoint(
        url if host.override_path or urlsplit(url).path.endswith("/v2") else f"{url}/v2",
        tuple(map(str.lower, host.capabilities or PULL_CAPABILITIES)),
        tuple(map(locate, [host.ca] if isinstance(host.ca, str) else host.ca)),
        tuple((locate(certificate), locate(key or certificate)) for certificate, key in pairs),
        host.skip_verify,
    )


def _inside(root: Path, path: Path) -> Path:
    return root / path.relative_to("/")
