"""The registry credentials from the cluster config, with which a node pulls images for which it has no other.

containerd has deprecated credentials in its own config, so each pull request carries them. A request has credentials
for only one server, so an image with several protected sources takes one request for each.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence

import msgspec

from kubus.api.registries import ANY_REGISTRY
from kubus.containerd.paths import ContainerdPaths
from kubus.node.errors import ImagePullError
from kubus.node.images.image_names import full_repository_of
from kubus.node.records import ImageAuth
from kubus.runtime.system.files import write_if_changed
from kubus.thread_safety import prepared

FILE_NAME = "registry-logins.json"


def save(paths: ContainerdPaths, logins: Mapping[str, Sequence[ImageAuth]]) -> None:
    """Store the credentials by registry. Each must name its server, or containerd would send it to all servers."""
    if any(logins.values()):
        write_if_changed(paths.base_dir / FILE_NAME, msgspec.json.encode(logins), 0o600)
    else:
        (paths.base_dir / FILE_NAME).unlink(missing_ok=True)


def for_image(paths: ContainerdPaths, reference: str) -> list[ImageAuth]:
    """Return the credentials for the sources of an image. Raises ImagePullError."""
    path = paths.base_dir / FILE_NAME
    try:
        logins = msgspec.json.decode(path.read_bytes(), type=prepared(dict[str, list[ImageAuth]]))
    except FileNotFoundError:
        return []
    except (OSError, msgspec.DecodeError) as error:
        raise ImagePullError(f"cannot read {path}, which a restart of the cluster recreates: {error}") from error
    return logins.get(full_repository_of(reference).partition("/")[0], logins.get(ANY_REGISTRY, []))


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
