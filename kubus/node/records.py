"""The records of a container runtime that both the kubelet and the commands use."""

import enum
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

# These labels and annotations match the upstream kubelet, so that tools such as crictl understand them. A restarted
# kubelet uses the annotations to adopt running containers.
POD_NAME_LABEL = "io.kubernetes.pod.name"
POD_NAMESPACE_LABEL = "io.kubernetes.pod.namespace"
POD_UID_LABEL = "io.kubernetes.pod.uid"
CONTAINER_NAME_LABEL = "io.kubernetes.container.name"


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


class ContainerState(enum.Enum):
    CREATED = "created"
    RUNNING = "running"
    EXITED = "exited"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Container:
    """A container summary, as returned by `list`. Use `container_status` for the exit code and times."""

    id: str
    sandbox_id: str
    pod_uid: str
    pod_name: str
    pod_namespace: str
    name: str
    attempt: int
    state: ContainerState
    image: str
    image_id: str
    created_ns: int
    annotations: Mapping[str, str] = field(default_factory=dict)


def image_ids_in_use(containers: Iterable[Container], images: Iterable[Image]) -> set[str]:
    """Return the IDs of the images that the containers use. Containers can refer to them by tag or digest."""
    names = {name for container in containers for name in (container.image_id, container.image)}
    return names | {image.id for image in images if not names.isdisjoint((*image.tags, *image.digests))}
