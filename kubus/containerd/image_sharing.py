"""Passes imported and built images on to nodes that are created later in the same data directory.

No registry has these images, and each node has a containerd of its own. A new node therefore copies them from the other
nodes before it becomes Ready. A node that is removed exports the images that no other node has to
DATA/nodes/image-HASH.tar, where the next new node finds them. Images that were pulled are not passed on.

Imports, copies and exports exclude each other, so that a node that is starting cannot miss an image.
"""

import asyncio
import hashlib
import os
from pathlib import Path

from kubus.containerd import exporter, importer, linked_images
from kubus.containerd.imported_images import lock_imported_images, pull_records_of_node
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from kubus.node.errors import ContainerRuntimeError, RuntimeRejectedError
from kubus.node.images.pull_records import UNKNOWN_ORDER
from kubus.path_checks import is_socket
from kubus.runtime.process.logging import get_logger
from kubus.runtime.system.deletion import remove_tree
from kubus.runtime.system.files import sync_trees

LOG = get_logger("kubelet.images")
EXPORTED_ARCHIVE_GLOB = "image-*.tar"  # in DATA/nodes


def archive_for(node: ContainerdPaths, source: str) -> Path:
    """Return the path for images from a node of another machine. `node` imports them even if it is not new."""
    return node.data_dir / "nodes" / EXPORTED_ARCHIVE_GLOB.replace("*", f"{source}@{node.node}")


def has_waiting_archives(node: ContainerdPaths) -> bool:
    pattern = archive_for(node, "*")
    return any(pattern.parent.glob(pattern.name))


async def copy_imported_images_to_node(node: ContainerdPaths) -> None:
    """Copy the images that were imported into other nodes, including removed nodes, to a new node.

    An image that cannot be copied is logged and skipped, so that the node still starts.
    """
    async with lock_imported_images(node.data_dir):
        for archive in sorted((node.data_dir / "nodes").glob(EXPORTED_ARCHIVE_GLOB)):
            try:
                names = await importer.import_archive(node.socket, archive)
                pull_records_of_node(node).record_imported_images(names, UNKNOWN_ORDER)
            except RuntimeRejectedError as error:
                LOG.warning("could not import the images of another node", error=str(error))
            else:
                await asyncio.to_thread(sync_trees, [node.root])  # the archive is the only other copy
                archive.unlink()
        await _copy_images_from_other_nodes(node)


async def _copy_images_from_other_nodes(node: ContainerdPaths) -> None:
    """Copy imported images from the other nodes, fastest node first, so that a hung node does not block the rest."""
    siblings = [other for other in _other_running_nodes(node) if pull_records_of_node(other).imported_image_names()]
    missing = {
        name for other in siblings for name in pull_records_of_node(other).imported_image_names()
    } - pull_records_of_node(node).imported_image_names()
    listings = [asyncio.create_task(_imported_images_of_node(other)) for other in siblings]
    try:
        for listing in asyncio.as_completed(listings):
            other, names = await listing
            missing -= {name for name in sorted(missing & names) if await _copy_image(name, other, node)}
            if not missing:
                return
    finally:
        for task in listings:
            task.cancel()


async def _copy_image(name: str, source: ContainerdPaths, node: ContainerdPaths) -> bool:
    links = node.base_dir / "inherited"
    remove_tree(links, inside=node.data_dir)  # of a kubelet that was killed
    try:
        await linked_images.offer_images(source.socket, source.root, [name], links)
        await linked_images.accept_images(node.socket, node.root, links)
    except ContainerRuntimeError as error:
        LOG.warning("could not copy an image from another node", image=name, node=source.node, error=str(error))
        return False
    finally:
        remove_tree(links, inside=node.data_dir)
    pull_records_of_node(node).record_imported_images([name], pull_records_of_node(source).import_order().get(name))
    return True


async def export_images_no_other_node_has(node: ContainerdPaths) -> None:
    """Export the imported images that no other node has, before this node is removed. Raises RuntimeRejectedError."""
    async with lock_imported_images(node.data_dir):
        records = pull_records_of_node(node)
        unique = records.imported_image_names().difference(
            *(pull_records_of_node(other).imported_image_names() for other in _other_running_nodes(node))
        )
        if unique:
            for name in sorted(unique & await _list_image_names(node)):
                await _export_image(name, node)
        records.delete_imported_image_records()  # a node that is removed at the same time must not rely on this one


async def _export_image(name: str, node: ContainerdPaths) -> None:
    partial = node.base_dir / "bequeathed.tar"
    await exporter.export_archive(node.socket, name, partial)
    with partial.open("rb") as file:
        os.fsync(file.fileno())
    partial.rename(
        node.data_dir / "nodes" / EXPORTED_ARCHIVE_GLOB.replace("*", hashlib.sha256(name.encode()).hexdigest())
    )


async def _imported_images_of_node(node: ContainerdPaths) -> tuple[ContainerdPaths, set[str]]:
    """Return (node, names of the images imported into it). The set is empty if its containerd does not respond."""
    try:
        return node, await list_imported_images(node)
    except RuntimeRejectedError as error:
        LOG.warning("could not list the images of another node", node=node.node, error=str(error))
        return node, set()


async def list_imported_images(node: ContainerdPaths) -> set[str]:
    """Return the names of the built and imported images that a node still has. Raises RuntimeRejectedError."""
    return pull_records_of_node(node).imported_image_names() & await _list_image_names(node)


async def _list_image_names(node: ContainerdPaths) -> set[str]:
    return set(await exporter.list_image_sizes(node.socket))


def _other_running_nodes(node: ContainerdPaths) -> list[ContainerdPaths]:
    """Return the other nodes of the data directory whose containerd runs."""
    found = (containerd_paths(node.data_dir, folder.name) for folder in sorted((node.data_dir / "nodes").glob("*/")))
    return [other for other in found if other.node != node.node and is_socket(other.socket)]
