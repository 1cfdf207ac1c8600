"""Converts the CRI's container listing, which also shows the images that are in use."""

from kubus.containerd.proto import cri_pb2 as cri
from kubus.node.records import (
    POD_NAME_LABEL,
    POD_NAMESPACE_LABEL,
    POD_UID_LABEL,
    Container,
    ContainerState,
)

REQUESTED_IMAGE_ANNOTATION = "io.kubus.image"  # image spec annotation with the reference from the Pod spec
CONTAINER_STATE_FROM_CRI = {
    cri.CONTAINER_CREATED: ContainerState.CREATED,
    cri.CONTAINER_RUNNING: ContainerState.RUNNING,
    cri.CONTAINER_EXITED: ContainerState.EXITED,
}


def parse_container(message: cri.Container) -> Container:
    return Container(
        id=message.id,
        sandbox_id=message.pod_sandbox_id,
        pod_uid=message.labels.get(POD_UID_LABEL, ""),
        pod_name=message.labels.get(POD_NAME_LABEL, ""),
        pod_namespace=message.labels.get(POD_NAMESPACE_LABEL, ""),
        name=message.metadata.name,
        attempt=message.metadata.attempt,
        state=CONTAINER_STATE_FROM_CRI.get(message.state, ContainerState.UNKNOWN),
        image=message.image.annotations.get(REQUESTED_IMAGE_ANNOTATION) or message.image.image,
        image_id=message.image_ref,
        created_ns=message.created_at,
        annotations=dict(message.annotations),
    )
