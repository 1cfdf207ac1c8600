"""Decides which server gets which credentials: those of a Pod or a build, or else those from the cluster config.

containerd has deprecated credentials in its own config, so each pull request carries them. A request has credentials
for only one server, so an image with several protected sources takes one request for each.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import msgspec

from kubus.api.config import RegistryConfig
from kubus.api.registries import ANY_REGISTRY, registry_url
from kubus.containerd.paths import ContainerdPaths
from kubus.node.errors import ImagePullError
from kubus.node.images.image_names import full_repository_of
from kubus.node.records import ImageAuth
from kubus.runtime.system.files import write_if_changed

FILE_NAME = "registry-logins.json"
SERVERS_FILE_NAME = "registry-servers.json"


def save(paths: ContainerdPaths, logins: Mapping[str, Sequence[ImageAuth]]) -> None:
    """Store the credentials by registry. Each must name its server, or containerd would send it to all servers."""
    if any(logins.values()):
        write_if_changed(paths.base_dir / FILE_NAME, msgspec.json.encode(logins), 0o600)
    else:
        (paths.base_dir / FILE_NAME).unlink(missing_ok=True)


def save_servers(paths: ContainerdPaths, servers: Mapping[str, Sequence[str]]) -> None:
    """Store the URLs at which the node reaches registries. Any other registry has its default URL."""
    write_if_changed(paths.base_dir / SERVERS_FILE_NAME, msgspec.json.encode(servers), 0o600)


def for_image(paths: ContainerdPaths, reference: str, auth: ImageAuth | None = None) -> list[ImageAuth]:
    """Return the credentials for the sources of an image, each with its server. Raises ImagePullError.

    `auth` is from a pull Secret or from `docker login`. It replaces the config's credentials, and no mirror gets it.
    """
    host = full_repository_of(reference).partition("/")[0]
    if auth is not None:
        servers = _read(paths.base_dir / SERVERS_FILE_NAME, dict[str, list[str]])
        return [replace(auth, server_address=url) for url in servers.get(host, [registry_url(host, RegistryConfig())])]
    logins = _read(paths.base_dir / FILE_NAME, dict[str, list[ImageAuth]])
    return logins.get(host, logins.get(ANY_REGISTRY, []))


def _read[T](path: Path, schema: type[dict[str, T]]) -> dict[str, T]:
    try:
        return msgspec.json.decode(path.read_bytes(), type=schema)
    except FileNotFoundError:
        return {}
    except (OSError, msgspec.DecodeError) as error:
        raise ImagePullError(f"cannot read {path}, which a restart of the cluster recreates: {error}") from error


async def pull_with_any(
    pull: Callable[[str, ImageAuth | None], Awaitable[str]], reference: str, auths: Sequence[ImageAuth]
) -> str:
    """Pull with each of `auths` until one works, or anonymously if there are none. Raises the first ImagePullError."""
    errors = []
    for auth in auths:
        try:
            return await pull(reference, auth)
        except ImagePullError as error:
            errors.append(error)
    if errors:
        raise errors[0]
    return await pull(reference, None)
