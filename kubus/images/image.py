"""An image under construction, which starts empty or from an archive that containerd exported.

Base layers are reused unchanged. Only their file listings are read, to build the file tree.
"""

import json
import platform
import tarfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

import msgspec

from kubus.images.errors import BuildError
from kubus.images.files import FileTree
from kubus.images.layers import Layer
from kubus.node.images.archive import FIXED_TIMESTAMP, LAYER_MEDIA_TYPE, Blob
from kubus.node.images.tar_reader import compression_of
from kubus.runtime.system.architecture import go_architecture

MEDIA_TYPES = {"": LAYER_MEDIA_TYPE, "gzip": f"{LAYER_MEDIA_TYPE}+gzip", "zstd": f"{LAYER_MEDIA_TYPE}+zstd"}
BUILDER_NAME = "kubus image build"


class _ImageSettings(msgspec.Struct, rename="pascal"):
    """The fields of a base image's config that Dockerfile instructions read."""

    env: list[str] | None = None
    shell: list[str] | None = None
    on_build: list[str] | None = None
    user: str | None = None
    working_dir: str | None = None
    labels: dict[str, Any] | None = None
    volumes: dict[str, Any] | None = None
    exposed_ports: dict[str, Any] | None = None


class _RootFs(msgspec.Struct):
    diff_ids: list[str] | None = None


class _ImageConfig(msgspec.Struct):
    architecture: str
    rootfs: _RootFs
    config: _ImageSettings | None = None
    history: list[Any] | None = None


@dataclass
class Image:
    """An image's config, layers and file tree. `variables` holds the ARG and ENV values that derived stages inherit."""

    config: dict[str, Any]
    layers: list[Layer] = field(default_factory=list)
    files: FileTree = field(default_factory=FileTree)
    variables: dict[str, str] = field(default_factory=dict)

    def copy(self) -> Image:
        """Return a copy of this image, which another build stage can use as its base."""
        return Image(dict(self.config), list(self.layers), self.files.copy(), dict(self.variables))

    def add_layer(self, layer: Layer, made_by: str = BUILDER_NAME) -> None:
        """Append a layer and its history entry. The caller is responsible for updating `files`."""
        self.layers.append(layer)
        self.config["history"] = [
            *(self.config.get("history") or ()),
            {"created": FIXED_TIMESTAMP, "created_by": made_by},
        ]


def scratch_image() -> Image:
    return Image({"architecture": go_architecture(platform.machine()), "os": "linux"})


def read_image_archive(path: Path) -> Image:
    """Return the image in an archive that containerd exported. Raises BuildError, ArchiveError."""
    try:
        with tarfile.open(path) as archive:
            saved = json.loads(_open_archive_member(archive, "manifest.json").read())[0]
            image = Image(json.loads(_open_archive_member(archive, saved["Config"]).read()))
            config = msgspec.convert(image.config, _ImageConfig)
            for name, diff_id in zip(saved["Layers"] or (), config.rootfs.diff_ids or (), strict=True):
                image.layers.append(Layer(_layer_blob_descriptor(archive, name), diff_id, path, name))
    except (tarfile.TarError, KeyError, ValueError) as error:
        raise BuildError(f"the base image is invalid: {error}") from error
    for layer in image.layers:
        image.files.apply_layer(layer)
    return image


def _layer_blob_descriptor(archive: tarfile.TarFile, name: str) -> Blob:
    with _open_archive_member(archive, name) as file:
        compression = compression_of(file)
    if compression not in MEDIA_TYPES:
        raise BuildError(f"the base image has a layer that is compressed with {compression}; use gzip or zstd")
    return Blob(MEDIA_TYPES[compression], f"sha256:{name.rpartition('/')[2]}", archive.getmember(name).size)


def _open_archive_member(archive: tarfile.TarFile, name: str) -> IO[bytes]:
    file = archive.extractfile(name)
    assert file is not None, name
    return file
