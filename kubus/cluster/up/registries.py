"""Validates the registry settings of a config, and copies the files that they name into the data directory."""

import re
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import urlsplit

import msgspec

from kubus.api import registries
from kubus.api.config import ClusterConfig, RegistryConfig, RegistryProxyConfig
from kubus.runtime.config import ConfigError, Key, LoadedConfig
from kubus.runtime.user_files.files import MAX_SETTINGS_BYTES, UserFileError, read_text

_HOST_PATTERN = re.compile(r"[a-z0-9](?:[-a-z0-9.]{0,200}[a-z0-9])?(?::(?P<port>[1-9][0-9]{0,4}))?")
_NO_PROXY_PATTERN = re.compile(r"[-\w.:/*\[\]]+", re.ASCII)


def check_registries(loaded: LoadedConfig[ClusterConfig]) -> None:
    """Raise ConfigError for the first invalid setting under `registries` or `registry_proxy`."""
    for host, registry in (loaded.value.registries or {}).items():
        place: list[Key] = ["registries", host]
        if host == registries.ANY_REGISTRY:
            if registry != RegistryConfig(mirrors=registry.mirrors):
                raise loaded.error(place, "only `mirrors` can be set for all registries")
        elif not _is_registry_host(host):
            raise loaded.error(place, "expected a lower-case host and an optional port, such as registry.example:5000")
        for index, mirror in enumerate(registry.mirrors):
            _check_url(loaded, [*place, "mirrors", index], mirror, "https://mirror.example")
        _check_set_together(loaded, place, registry, "username", "password_file")
        _check_set_together(loaded, place, registry, "cert_file", "key_file")
        if registry.plain_http and (registry.ca_file or registry.cert_file or registry.insecure_skip_verify):
            raise loaded.error([*place, "plain_http"], "a registry with plain HTTP cannot have TLS settings")
    if proxy := loaded.value.registry_proxy:
        _check_url(loaded, ["registry_proxy", "url"], proxy.url, "http://proxy.example:3128")
        _check_set_together(loaded, ["registry_proxy"], proxy, "username", "password_file")
        for index, entry in enumerate(proxy.no_proxy):
            if not _NO_PROXY_PATTERN.fullmatch(entry):
                raise loaded.error(["registry_proxy", "no_proxy", index], "expected one host, domain or CIDR")


def _is_registry_host(text: str) -> bool:
    found = _HOST_PATTERN.fullmatch(text)
    return found is not None and int(found["port"] or 0) <= 65535


def _check_url(loaded: LoadedConfig[ClusterConfig], place: list[Key], url: str, example: str) -> None:
    """Check a URL. The error does not quote it, because it may contain a password."""
    if "@" in url:
        raise loaded.error(place, "a URL must not contain credentials; use the keys username and password_file")
    if not (re.fullmatch(r"https?://[-\w.:/~%]+", url, re.ASCII) and _is_registry_host(urlsplit(url).netloc)):
        raise loaded.error(place, f"expected an HTTP or HTTPS URL, such as {example}")


def _check_set_together[Section: (RegistryConfig, RegistryProxyConfig)](
    loaded: LoadedConfig[ClusterConfig], place: list[Key], section: Section, *keys: str
) -> None:
    if len({bool(getattr(section, key)) for key in keys}) > 1:
        raise loaded.error(place, f"{' and '.join(keys)} must be set together")


def with_absolute_registry_files(config: ClusterConfig, base: Path) -> ClusterConfig:
    """Return the config with the paths of certificates and passwords resolved against the directory `base`."""

    def resolve[Section: (RegistryConfig, RegistryProxyConfig)](section: Section) -> Section:
        return msgspec.structs.replace(section, **{key: str(base / path) for key, path in _credential_files(section)})

    if config.registries:
        config = msgspec.structs.replace(
            config, registries={host: resolve(each) for host, each in config.registries.items()}
        )
    if config.registry_proxy:
        config = msgspec.structs.replace(config, registry_proxy=resolve(config.registry_proxy))
    return config


def _credential_files(section: RegistryConfig | RegistryProxyConfig) -> Iterator[tuple[str, str]]:
    return ((key, path) for key in registries.FILE_KEYS if (path := getattr(section, key, "")))


def store_registry_files(config: ClusterConfig, data_dir: Path, report: Callable[[str], None]) -> None:
    """Copy the files that the registry settings name into the data directory. Raises ConfigError or OSError.

    If a file does not exist on this machine, the copy from an earlier start or from a bundle stays in use.
    """
    sections: dict[str, RegistryConfig | RegistryProxyConfig] = {
        f"registries.{host}": each for host, each in (config.registries or {}).items()
    }
    if config.registry_proxy:
        sections["registry_proxy"] = config.registry_proxy
    files = {
        path: _read_file(f"{place}.{key}", path, data_dir, report)
        for place, section in sections.items()
        for key, path in _credential_files(section)
    }
    registries.write_stored_files(data_dir, files)
    for name, node in config.nodes.items() if sections else ():
        has_other_runtime = node.runtime not in ("containerd", "simulated") or node.containerd_socket
        if "kubelet" in node.roles and has_other_runtime:
            report(
                f"Warning: `registries` and `registry_proxy` do not apply to the node {name}, because Kubus does not "
                "start its container runtime. Configure them in that runtime instead."
            )


def _read_file(key: str, path: str, data_dir: Path, report: Callable[[str], None]) -> str:
    try:
        content = read_text(Path(path), MAX_SETTINGS_BYTES, allow_pipe=True)
    except FileNotFoundError as error:
        try:
            content = registries.read_stored_files(data_dir)[path]
        except KeyError, msgspec.DecodeError:
            raise ConfigError(f"{key}: {path} does not exist") from error
        report(f"{path} does not exist on this machine; using the copy in the data directory.")
    except OSError as error:
        raise ConfigError(f"{key}: cannot read {path}: {error.strerror}") from error
    except UserFileError as error:
        raise ConfigError(f"{key}: {error}") from error
    if not content.strip():
        raise ConfigError(f"{key}: {path} is empty")
    if not key.endswith(".password_file") and "-----BEGIN " not in content:
        raise ConfigError(f"{key}: {path} is not a PEM file")
    return content
