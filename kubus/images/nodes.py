"""The nodes of this machine as a build uses them: it takes base images from them, and gives them the finished image."""

from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING

from kubus.containerd import imported_images
from kubus.containerd.paths import ContainerdPaths
from kubus.images import image_commands
from kubus.images.archive_writer import write_image_archive
from kubus.images.image import FinishedImage, Image, read_image_archive
from kubus.images.loop import BuildLoop
from kubus.node.images import builtin
from kubus.node.images.archive import TOOLBOX_IMAGE
from kubus.node.images.image_names import full_name_of

if TYPE_CHECKING:
    from kubus.images.logins import Logins
    from kubus.images.node_client import NodeClient


class BuildNodes:
    """Connects to the nodes when they are first needed, so that a build of only files needs no cluster.

    Its methods raise BuildError, ImageCommandError, ContainerRuntimeError and OSError.
    """

    def __init__(self, data_dir: Path, scratch_dir: Path, loop: BuildLoop) -> None:
        self._data_dir, self._scratch_dir, self._loop = data_dir, scratch_dir, loop
        self._clients: dict[str, NodeClient] = {}

    def __enter__(self) -> BuildNodes:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        for client in self._clients.values():
            self._loop.run(client.close(has_failed=error is not None))

    async def first(self) -> NodeClient:
        """Return the node that pulls images and executes RUN."""
        return self._connect(image_commands.find_containerd_nodes(self._data_dir))[0]

    async def fetch_base(self, reference: str, logins: Logins | None, warn: Callable[[str], None]) -> Image:
        """Return an image of any node. If none has it, it is pulled with `logins` or those of `docker login`."""
        for client in self._connect(image_commands.running_containerd_nodes(self._data_dir)):
            with image_commands.add_node_name_to_errors(client.paths.node):
                if image := await client.find_base(reference):
                    return image
        if full_name_of(reference) == TOOLBOX_IMAGE and (toolbox := builtin.build_toolbox_archive(self._scratch_dir)):
            return read_image_archive(toolbox, self._scratch_dir)
        from kubus.images.bases import pull_base_image  # most builds pull nothing

        client = await self.first()
        pulled = await pull_base_image(reference, client.paths, logins, warn)
        image = await client.find_base(pulled.id)
        assert image is not None, reference
        return image

    async def store_image(self, image: FinishedImage) -> None:
        """Give every node the image."""
        async with imported_images.lock_imported_images(self._data_dir):
            for client in self._connect(image_commands.find_containerd_nodes(self._data_dir, allow_docker_only=True)):
                with image_commands.add_node_name_to_errors(client.paths.node):
                    await client.store_image(image)
                records = imported_images.pull_records_of_node(client.paths)
                records.record_imported_images([image.name], image_ids={image.name: image.id})
            if image_commands.docker_images_by_node(self._data_dir):
                with (archive := self._scratch_dir / "image.tar").open("wb") as file:
                    write_image_archive(image, file)
                await image_commands.import_into_docker(self._data_dir, archive)

    def _connect(self, nodes: list[ContainerdPaths]) -> list[NodeClient]:
        """gRPC needs a running event loop."""
        for paths in nodes:
            from kubus.images.node_client import NodeClient  # gRPC is slow to import

            if paths.node not in self._clients:
                self._clients[paths.node] = NodeClient(paths)
        return [self._clients[paths.node] for paths in nodes]
