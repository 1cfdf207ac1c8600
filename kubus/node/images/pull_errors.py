"""Classification of failed image pulls by the message of the container runtime, which reports no error codes."""

from kubus.node.errors import (
    ContainerRuntimeError,
    ImagePullError,
    NotInRuntimeError,
    RuntimeUnreachableError,
)
from kubus.node.images.image_names import LOCAL_REGISTRY


class ImageNotFoundError(ImagePullError):
    """The registry does not have the image, or has no variant for this platform."""


class PullUnauthorizedError(ImagePullError):
    """The registry rejected the credentials. Some registries also respond this way for images that do not exist."""


class RegistryUnreachableError(ImagePullError):
    """The registry could not be reached because of a DNS or connection failure."""


class InvalidImageNameError(ImagePullError):
    """The image reference cannot be parsed, so retrying will not help."""


# Message fragments and their error types. The first match wins, so specific fragments come first.
# "failed to authorize" is none, because containerd also says that if the token service is down.
_PULL_ERROR_PATTERNS: tuple[tuple[str, type[ImagePullError]], ...] = (
    ("failed to parse image reference", InvalidImageNameError),
    ("invalid reference format", InvalidImageNameError),
    ("failed to parse reference", InvalidImageNameError),
    ("insufficient_scope", PullUnauthorizedError),
    ("authorization failed", PullUnauthorizedError),
    ("unauthorized", PullUnauthorizedError),
    ("Unauthorized", PullUnauthorizedError),
    ("no basic auth credentials", PullUnauthorizedError),
    ("pull access denied", PullUnauthorizedError),
    ("forbidden", PullUnauthorizedError),
    ("403 Forbidden", PullUnauthorizedError),
    ("no such host", RegistryUnreachableError),
    ("server misbehaving", RegistryUnreachableError),
    ("Temporary failure in name resolution", RegistryUnreachableError),
    ("connection refused", RegistryUnreachableError),
    ("network is unreachable", RegistryUnreachableError),
    ("no route to host", RegistryUnreachableError),
    ("i/o timeout", RegistryUnreachableError),
    ("TLS handshake", RegistryUnreachableError),
    ("failed to do request", RegistryUnreachableError),
    ("no match for platform", ImageNotFoundError),
    ("not found", ImageNotFoundError),
)


def classify_pull_error(reference: str, error: ContainerRuntimeError) -> ContainerRuntimeError:
    """Classify the error of a failed pull and add an explanation. RuntimeUnreachableError is returned unchanged."""
    if isinstance(error, RuntimeUnreachableError):
        return error
    details = str(error)
    kind = next((kind for fragment, kind in _PULL_ERROR_PATTERNS if fragment in details), None)
    if kind is None and isinstance(error, NotInRuntimeError):
        kind = ImageNotFoundError
    messages = {
        ImageNotFoundError: f'image "{reference}" was not found in its registry',
        PullUnauthorizedError: f'the registry denied access to image "{reference}"; check the credentials',
        RegistryUnreachableError: f'cannot reach the registry of image "{reference}"',
        InvalidImageNameError: f'"{reference}" is not a valid image reference',
    }
    if reference.startswith(LOCAL_REGISTRY) and kind is not InvalidImageNameError:
        return ImageNotFoundError(
            f'image "{reference}" is not on this node: load it with `kubus image import FILE`, '
            "with this cluster's --name or --data-dir"
        )
    if kind is None:
        return ImagePullError(f'failed to pull image "{reference}": {details}')
    return kind(f"{messages[kind]}: {details}")
