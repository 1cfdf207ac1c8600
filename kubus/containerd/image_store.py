"""Looking up, pulling, listing and removing containerd's images through the CRI."""

import contextlib
from collections.abc import Sequence

from kubus.containerd.call import READ_TIMEOUT_S, Call
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.proto import images_pb2
from kubus.node.errors import ContainerRuntimeError, NotInRuntimeError, RuntimeRejectedError
from kubus.node.images.image_names import PAUSE_IMAGE
from kubus.node.images.pull_errors import classify_pull_error
from kubus.node.records import Image, ImageAuth

REMOVE_TIMEOUT_S = 120.0  # removal deletes files
PULL_TIMEOUT_S = 3600.0  # containerd itself aborts a pull that makes no progress


class ImageStore:
    def __init__(self, call: Call):
        self._call = call

    async def status(self, reference: str) -> Image | None:
        request = cri.ImageStatusRequest(image=cri.ImageSpec(image=reference))
        try:
            reply = await self._call("ImageStatus", request, READ_TIMEOUT_S)
        except RuntimeRejectedError as error:
            raise classify_pull_error(reference, error) from error
        return parse_image(reply.image) if reply.HasField("image") and reply.image.id else None

    async def pull(self, reference: str, auth: ImageAuth | None) -> str:
        request = cri.PullImageRequest(image=cri.ImageSpec(image=reference))
        if auth is not None:
            request.auth.CopyFrom(auth_config(auth))
        try:
            reply = await self._call("PullImage", request, PULL_TIMEOUT_S)
        except ContainerRuntimeError as error:
            raise classify_pull_error(reference, error) from error
        return str(reply.image_ref)

    async def list(self) -> Sequence[Image]:
        """List the images. The pause image is always reported as pinned, because every Pod needs it."""
        reply = await self._call("ListImages", cri.ListImagesRequest(), READ_TIMEOUT_S)
        for message in reply.images:
            message.pinned = message.pinned or PAUSE_IMAGE in message.repo_tags
        return [parse_image(message) for message in reply.images]

    async def remove(self, image_id: str) -> None:
        with contextlib.suppress(NotInRuntimeError):
            await self._call(
                "RemoveImage", cri.RemoveImageRequest(image=cri.ImageSpec(image=image_id)), REMOVE_TIMEOUT_S
            )

    async def remove_tag(self, tag: str) -> None:
        """Remove one name of an image. The CRI can only remove all of them."""
        with contextlib.suppress(NotInRuntimeError):
            await self._call("Images.Delete", images_pb2.DeleteImageRequest(name=tag), REMOVE_TIMEOUT_S)


def parse_image(message: cri.Image) -> Image:
    user = str(message.uid.value) if message.HasField("uid") else message.username
    return Image(
        id=message.id,
        tags=tuple(message.repo_tags),
        digests=tuple(message.repo_digests),
        size_bytes=message.size,
        user=user,
        pinned=message.pinned,
    )


def auth_config(auth: ImageAuth) -> cri.AuthConfig:
    return cri.AuthConfig(
        username=auth.username,
        password=auth.password,
        auth=auth.auth,
        server_address=auth.server_address,
        identity_token=auth.identity_token,
        registry_token=auth.registry_token,
    )
