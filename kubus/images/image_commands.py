"""The implementation of `kubus image import`, `list` and `remove` for the nodes of this machine.

Nodes are found by their containerd or Docker sockets in the data directory, so no running kubelet is needed.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from kubus import progress
from kubus.containerd import imported_images, importer
from kubus.containerd.call import READ_TIMEOUT_S, Call
from kubus.containerd.containers import parse_container
from kubus.containerd.image_store import ImageStore
from kubus.containerd.paths import ContainerdPaths, containerd_paths
from kubus.containerd.proto import cri_pb2 as cri
from kubus.containerd.unsynced_images import flush_layers_to_disk
from kubus.images.stale_builds import scratch_directory
from kubus.node.errors import ContainerRuntimeError
from kubus.node.images.archive import ArchiveError
from kubus.node.images.image_names import PAUSE_IMAGE, full_name_of
from kubus.node.images.pull_records import PullRecords
from kubus.node.paths import PULL_RECORDS_DIR
from kubus.node.records import Container, Image, image_ids_in_use
from kubus.path_checks import is_directory, is_regular_file, is_socket

if TYPE_CHECKING:
    from kubus.actors.kubelet.docker.images import DockerImages

type AnyImageStore = "ImageStore | DockerImages"

FILE_TIME_LAG_NS = 1_000_000_000  # file times come from a coarse clock, and some file systems round them to seconds


class ImageCommandError(Exception):
    """An image command failed. The message is for the user."""


@dataclass(frozen=True, slots=True)
class ImageListRow:
    """A line of `kubus image list`."""

    node: str
    name: str
    id: str
    size_bytes: int


def running_containerd_nodes(data_dir: Path) -> list[ContainerdPaths]:
    directory = data_dir / "nodes"
    entries = directory.iterdir() if is_directory(directory) else []
    names = sorted(path.name for path in entries if is_directory(path))
    return [paths for paths in (containerd_paths(data_dir, name) for name in names) if is_socket(paths.socket)]


def find_containerd_nodes(data_dir: Path, *, allow_docker_only: bool = False) -> list[ContainerdPaths]:
    """Return the nodes of a data directory that run containerd. Raises ImageCommandError if there are none.

    With `allow_docker_only`, the list may be empty if a node runs on Docker.
    """
    nodes = running_containerd_nodes(data_dir)
    if not nodes and docker_images_by_node(data_dir):
        if allow_docker_only:
            return []
        raise ImageCommandError("this cluster runs on Docker; build the image with `docker build`, and Pods can use it")
    if not nodes:
        raise ImageCommandError(
            f"no containerd is running in {data_dir}; run `kubus up` first (simulated nodes need no images)"
        )
    return nodes


def docker_images_by_node(data_dir: Path) -> dict[str, DockerImages]:
    if not any(data_dir.glob("nodes/*/docker")):
        return {}
    from kubus.actors.kubelet.docker.daemon import find_docker_nodes  # other clusters do not need the driver

    return {paths.node: paths.open_images(engine) for paths, engine in find_docker_nodes(data_dir)}


@contextlib.contextmanager
def add_node_name_to_errors(node: str) -> Iterator[None]:
    try:
        yield
    except (ArchiveError, ContainerRuntimeError) as error:
        raise ImageCommandError(f"node {node}: {error}") from error


async def import_into_docker(data_dir: Path, archive: Path) -> list[str]:
    names: list[str] = []
    for node, images in docker_images_by_node(data_dir).items():
        from kubus.node.images.import_check import image_ids_by_name

        with add_node_name_to_errors(node):
            image_ids = await images.load(archive, await asyncio.to_thread(image_ids_by_name, archive))
        names += image_ids
        records_dir = data_dir / "nodes" / node / PULL_RECORDS_DIR
        PullRecords(records_dir).record_imported_images(image_ids, image_ids=image_ids)
    return names


async def import_archive(
    data_dir: Path, archive: Path, sockets: Sequence[Path] = (), only: Sequence[str] = ()
) -> list[str]:
    """Import an archive into every node, or `only` into some, and return the image names. Raises ImageCommandError."""
    if not is_regular_file(archive):
        raise ImageCommandError(f"{archive} is not a file")
    names: list[str] = []
    begun_ns = time.time_ns() - FILE_TIME_LAG_NS
    async with imported_images.lock_imported_images(data_dir):
        nodes = [] if sockets else find_containerd_nodes(data_dir, allow_docker_only=True)
        nodes = [paths for paths in nodes if not only or paths.node in only]
        if stopped := set(only) - {paths.node for paths in nodes} - docker_images_by_node(data_dir).keys():
            raise ImageCommandError(f"no containerd is running on {', '.join(sorted(stopped))}")
        names += [] if sockets else await import_into_docker(data_dir, archive)
        for socket in sockets or [paths.socket for paths in nodes]:
            try:
                image_ids = await importer.import_images(socket, archive.resolve())
                names += image_ids
            except ContainerRuntimeError as error:
                raise ImageCommandError(str(error)) from error
        for paths in nodes:
            try:
                await asyncio.to_thread(flush_layers_to_disk, paths.root, begun_ns)
            except OSError as error:
                raise ImageCommandError(
                    f"node {paths.node}: cannot write the image to disk: {error.strerror}"
                ) from error
            imported_images.pull_records_of_node(paths).record_imported_images(image_ids, image_ids=image_ids)
    return list(dict.fromkeys(names))


@asynccontextmanager
async def connect_to_containerd(paths: ContainerdPaths) -> AsyncIterator[Call]:
    """Connect to a node's containerd and yield a function for gRPC calls. Runtime errors become ImageCommandError."""
    from kubus.containerd.rpc import Connection  # slow to import, and Docker nodes do not need it

    connection = Connection(paths.socket)
    try:
        yield connection.call
    except ContainerRuntimeError as error:
        raise ImageCommandError(f"node {paths.node}: {error}") from error
    finally:
        await connection.close()


async def list_images(data_dir: Path) -> list[ImageListRow]:
    """Return the images of every node, by node and name. Raises ImageCommandError."""
    rows: list[ImageListRow] = []
    for node, images in docker_images_by_node(data_dir).items():
        with add_node_name_to_errors(node):
            rows += image_list_rows(node, await images.list())
    for paths in find_containerd_nodes(data_dir, allow_docker_only=True):
        async with connect_to_containerd(paths) as call:
            rows += image_list_rows(paths.node, await ImageStore(call).list())
    return rows


async def remove_images(data_dir: Path, names: Sequence[str], *, force: bool = False) -> list[ImageListRow]:
    """Remove tags or images from every node that has them, and return the removed names.

    Raises ImageCommandError without removing anything if no node has one of them, or if one is in use and `force` is
    not set.
    """
    nodes, found = find_containerd_nodes(data_dir, allow_docker_only=True), dict[str, dict[str, Image]]()
    missing, docker_nodes = set(names), docker_images_by_node(data_dir)
    for node, docker in docker_nodes.items():
        with add_node_name_to_errors(node):
            by_name = await docker.find_removable(names)
        missing -= by_name.keys()
        found[node] = by_name
    for paths in nodes:
        async with connect_to_containerd(paths) as call:
            by_name = {name: image for name in names if (image := await ImageStore(call).status(name)) is not None}
            if not force and (reason := image_in_use_reason(by_name, await list_containers(call))):
                raise ImageCommandError(f"node {paths.node}: {reason}; use --force to remove it anyway")
        missing -= by_name.keys()
        found[paths.node] = by_name
    if missing:
        raise ImageCommandError(f"no node of {data_dir} has {', '.join(sorted(missing))}; see `kubus image list`")
    rows: list[ImageListRow] = []
    for paths in nodes:
        async with connect_to_containerd(paths) as call:
            rows += image_list_rows(paths.node, await _remove_names(ImageStore(call), found[paths.node]))
    for node, docker in docker_nodes.items():
        with add_node_name_to_errors(node):
            rows += image_list_rows(node, await _remove_names(docker, found[node]))
    return rows


async def _remove_names(store: AnyImageStore, by_name: Mapping[str, Image]) -> list[Image]:
    """Return the images with the tags that they have lost. An image stays if only some of its tags are named."""
    removed = []
    for image in {image.id: image for image in by_name.values()}.values():
        named = {full_name_of(name) for name in by_name if by_name[name].id == image.id}
        if named < set(map(full_name_of, image.tags)):
            for tag in named:
                await store.remove_tag(tag)
            removed.append(replace(image, tags=sorted(named)))
        else:
            await store.remove(image.id)
            removed.append(image)
    return removed


async def list_containers(call: Call) -> list[Container]:
    reply = await call("ListContainers", cri.ListContainersRequest(), READ_TIMEOUT_S)
    return [parse_container(message) for message in reply.containers]


def image_in_use_reason(wanted: Mapping[str, Image], containers: Sequence[Container]) -> str:
    for name, image in wanted.items():
        users = [item for item in containers if image.id in image_ids_in_use([item], [image])]
        if users:
            pods = sorted({f"{item.pod_namespace}/{item.pod_name}" for item in users})
            return f"{name} is used by {', '.join(pods)}"
        if image.pinned or PAUSE_IMAGE in image.tags:
            return f"{name} is pinned because every pod needs it"
    return ""


def image_list_rows(node: str, images: Sequence[Image]) -> list[ImageListRow]:
    """Return a row for each tag of each image. An untagged image is listed by its digest or as `<none>`."""
    rows = [
        ImageListRow(node, name, image.id, image.size_bytes)
        for image in images
        for name in (image.tags or image.digests or ("<none>",))
    ]
    return sorted(rows, key=lambda row: (row.node, row.name))


def import_archive_sync(data_dir: Path, source: str, only: Sequence[str] = ()) -> list[str]:
    """Import an archive, a pipe ("-" for stdin) or a Docker image into every node. Raises ImageCommandError."""
    from kubus.node.images import import_check  # `kubus up` needs no decompressors

    try:
        import_check.check_import_source(source)
        find_containerd_nodes(data_dir, allow_docker_only=True)  # fails before a large archive is read
        with scratch_directory(data_dir) as scratch:
            with progress.waiting(f"Reading {source}"):
                archive = import_check.read_import_source(source, scratch)
            with progress.waiting(f"Importing {source} into the nodes"):
                return asyncio.run(import_archive(data_dir, archive, only=only))
    except (ArchiveError, OSError) as error:
        raise ImageCommandError(str(error)) from error


def remove_images_sync(data_dir: Path, names: Sequence[str], *, force: bool) -> list[ImageListRow]:
    """Remove images from every node of this machine, and block until they are removed."""
    return asyncio.run(remove_images(data_dir, names, force=force))


def list_images_sync(data_dir: Path) -> list[ImageListRow]:
    """Return the images of every node of this machine. This is the blocking version of `list_images`."""
    return asyncio.run(list_images(data_dir))
