"""Pull a base image that no node has."""

import time
from collections.abc import Callable
from functools import partial

from kubus import progress
from kubus.containerd import registry_logins
from kubus.containerd.image_cache.pull import pull_through_cache
from kubus.containerd.image_store import ImageStore
from kubus.containerd.imported_images import pull_records_of_node
from kubus.containerd.paths import ContainerdPaths
from kubus.containerd.unsynced_images import ImageFlushTracker
from kubus.images.errors import BuildError
from kubus.images.image_commands import connect_to_containerd
from kubus.images.logins import Logins, docker_credentials, passed_logins
from kubus.node.errors import ImagePullError
from kubus.node.images.image_names import full_name_of
from kubus.node.records import Image, ImageAuth


async def pull_base_image(
    reference: str, node: ContainerdPaths, logins: Logins | None, warn: Callable[[str], None]
) -> Image:
    """Pull with the credentials that the caller has passed, or else with those of `docker login`. Raises BuildError."""
    logins = logins or passed_logins()
    credentials = logins[reference] if reference in logins else docker_credentials(reference)
    async with ImageFlushTracker(node.unflushed_image_markers_dir, node.root).track_until_flushed(reference):
        with progress.step(f"Pulling {full_name_of(reference)}"):
            return await _pull_image(reference, node, credentials, warn)


async def _pull_image(
    reference: str, node: ContainerdPaths, credentials: list[ImageAuth], warn: Callable[[str], None]
) -> Image:
    def report(reason: str) -> None:
        warn(f"pulled without the image cache: {reason}")

    async with connect_to_containerd(node) as call:
        store = ImageStore(call)
        pull = partial(pull_through_cache, store, node, report=report)
        auths: list[ImageAuth | None] = [*credentials, None]
        errors = []
        for auth in auths:
            try:
                await registry_logins.pull_with_any(pull, reference, registry_logins.for_image(node, reference, auth))
                break
            except ImagePullError as error:
                errors.append(error)  # the first is that of the user's login
                if auth is None:
                    other = "use `kubus image import` to load it from an archive"
                    message = f"no node has {reference}, and it can't be pulled: {errors[0]}; {other}"
                    raise BuildError(message) from error
        image = await store.status(reference)
    assert image is not None, reference
    if auth is None:  # the node cannot repeat a pull with the user's credentials, so it must keep such an image
        pull_records_of_node(node).record_pull(reference, image.id, None, time.time())
    return image
