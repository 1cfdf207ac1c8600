"""The records of a container runtime that both the kubelet and the commands use."""

from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Image:
    id: str
    tags: Sequence[str]
    digests: Sequence[str]
    size_bytes: int
    user: str = ""  # the image's default user, for runAsNonRoot: a uid or a name, empty means root
    pinned: bool = False


@dataclass(frozen=True, slots=True)
class ImageAuth:
    """Registry credentials from an image pull Secret."""

    username: str = ""
    password: str = ""
    auth: str = ""
    server_address: str = ""
    identity_token: str = ""
    registry_token: str = ""
    secret: str = ""  # uid/namespace/name of the source Secret, if any


@dataclass(frozen=True, slots=True)
class HandlerFeatures:
    recursive_readonly: bool = False
    user_namespaces: bool = False
