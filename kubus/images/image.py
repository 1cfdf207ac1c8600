"""An image under construction, which starts empty or from a base image, and the finished image."""

import hashlib
import json
import platform
import tarfile
import tempfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from kubus.images.errors import BuildError
from kubus.images.files import FileTree
from kubus.images.layers import Layer, extract_entries, write_layer
from kubus.node.images.archive import (
    CONFIG_MEDIA_TYPE,
    FIXED_TIMESTAMP,
    LAYER_MEDIA_TYPE,
    Blob,
    encode_canonical_json,
    metadata_files,
)
from kubus.node.images.manifests import ImageBlobs, Manifest
from kubus.node.images.tar_reader import TarReader, compression_of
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
        """Append a layer and its history entry."""
        assert layer.index is not None, "a build has written it"
        self.files.apply_layer(layer.index)
        self.layers.append(layer)
        self.config["history"] = [
            *(self.config.get("history") or ()),
            {"created": FIXED_TIMESTAMP, "created_by": made_by},
        ]


@dataclass(frozen=True)
class FinishedImage:
    """`documents` has the files of the image's archive by path, except the layers."""

    name: str
    blobs: ImageBlobs
    layers: Sequence[Layer]
    documents: Mapping[str, bytes]

    @property
    def id(self) -> str:
        return self.blobs.config.digest


def finish_image(name: str, config: Mapping[str, Any], layers: Sequence[Layer], epoch: int) -> FinishedImage:
    created = datetime.fromtimestamp(epoch, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    rootfs = {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]}
    encoded = encode_canonical_json({**config, "created": created, "rootfs": rootfs})
    files = metadata_files(name, config["architecture"], encoded, layer_blobs := [layer.blob for layer in layers])
    documents = {path: file.content or b"" for path, file in files.items()}
    (manifest,) = msgspec.json.decode(documents["index.json"], type=Manifest).manifests or []
    config_blob = Blob(CONFIG_MEDIA_TYPE, f"sha256:{hashlib.sha256(encoded).hexdigest()}", len(encoded))
    return FinishedImage(name, ImageBlobs((manifest.blob,), config_blob, tuple(layer_blobs)), layers, documents)


def scratch_image() -> Image:
    return Image({"architecture": go_architecture(platform.machine()), "os": "linux"})


def read_base_image(config: Blob, layers: Iterable[Blob], path_of: Callable[[Blob], Path]) -> Image:
    """Return an image whose blobs are files. The caller adds its file tree. Raises BuildError and OSError."""
    try:
        image = Image(json.loads(path_of(config).read_bytes()))
        diff_ids = msgspec.convert(image.config, _ImageConfig).rootfs.diff_ids or ()
        pairs = list(zip(layers, diff_ids, strict=True))
    except ValueError as error:
        raise BuildError(f"the base image is invalid: {error}") from error
    for blob, diff_id in pairs:
        with path_of(blob).open("rb") as file:
            compression = compression_of(file)
        if compression not in MEDIA_TYPES:
            raise BuildError(f"the base image has a layer that is compressed with {compression}; use gzip or zstd")
        described = Blob(MEDIA_TYPES[compression], blob.digest, blob.size)
        image.layers.append(Layer(described, diff_id, path_of(blob), diff_id))
    return image


def read_image_archive(path: Path, scratch_dir: Path) -> Image:
    """Return the image in one of Kubus' own archives, for a build without containerd. Raises ArchiveError."""
    directory = Path(tempfile.mkdtemp(dir=scratch_dir))
    with tarfile.open(path) as archive:
        archive.extractall(directory, filter="data")
    (entry,) = msgspec.json.decode((directory / "index.json").read_bytes(), type=Manifest).manifests or []
    manifest = msgspec.json.decode((directory / entry.blob.path).read_bytes(), type=Manifest)
    assert manifest.config is not None, "Kubus' archives have one platform"
    blobs = [layer.blob for layer in manifest.layers or ()]
    image = read_base_image(manifest.config.blob, blobs, lambda blob: directory / blob.path)
    for layer in image.layers:
        with layer.path.open("rb") as file:
            entries = extract_entries(TarReader(file, f"layer {layer.blob.digest}", requires_end=False), directory)
            index = write_layer(entries, directory).index
        assert index is not None
        image.files.apply_layer(index)
    return image
