"""The JSON documents of an OCI image, and the choice of a platform in a multi-platform image."""

import hashlib
import platform
from collections.abc import Iterable
from dataclasses import dataclass

import msgspec

from kubus.node.images.archive import ArchiveError, Blob
from kubus.runtime.system.architecture import go_architecture

MAX_DOCUMENT_BYTES = 20 * 1024 * 1024  # for an index, manifest or config, as in containerd's importer
MAX_NESTING = 8  # of indexes, which real images nest at most twice
NAME_ANNOTATION = "io.containerd.image.name"
TAG_ANNOTATION = "org.opencontainers.image.ref.name"  # some tools write the whole name here

# The platforms that containerd accepts on an architecture, best first. It must choose the manifest that Kubus imported.
_ARM_32 = ("arm/v7", "arm/v6", "arm/v5")
_RUNNABLE_PLATFORMS = {"amd64": ("amd64", "386"), "arm64": ("arm64", "arm/v8", *_ARM_32), "arm": _ARM_32}
_PLATFORM_ALIASES = {"amd64/v1": "amd64", "arm64/v8": "arm64", "arm64/v8.0": "arm64", "arm": "arm/v7", "i386": "386"}


class Platform(msgspec.Struct):
    architecture: str = ""
    os: str = ""
    variant: str = ""


class Descriptor(msgspec.Struct, rename="camel"):
    digest: str
    media_type: str = ""
    size: int = 0
    annotations: dict[str, str] | None = None
    platform: Platform | None = None
    urls: list[str] | None = None  # of a layer that may not be distributed with its image

    @property
    def blob(self) -> Blob:
        return Blob(self.media_type, self.digest, self.size)


class Manifest(msgspec.Struct):
    """An image manifest, which has a `config`, or an index of manifests."""

    manifests: list[Descriptor] | None = None
    config: Descriptor | None = None
    layers: list[Descriptor] | None = None


class RootFs(msgspec.Struct):
    diff_ids: list[str] | None = None


class ImageConfig(Platform):
    rootfs: RootFs = msgspec.field(default_factory=RootFs)


@dataclass(frozen=True, slots=True)
class ImageBlobs:
    """The blobs that an image needs on this machine."""

    manifests: tuple[Blob, ...]  # from the index that the image's name refers to, down to this platform's manifest
    config: Blob
    layers: tuple[Blob, ...]

    @property
    def all(self) -> tuple[Blob, ...]:
        return (*self.manifests, self.config, *self.layers)

    @property
    def file_system_layers(self) -> list[Blob]:
        """The layers that have a diff ID. A manifest may also list other data, such as attestations."""
        return [layer for layer in self.layers if ".image.layer." in layer.media_type or ".rootfs." in layer.media_type]


def native_platform() -> str:
    return f"linux/{go_architecture(platform.machine())}"


def platform_rank(candidate: Platform | None) -> int | None:
    """Return how well a platform suits this machine, with 0 as the best, or None if it cannot run here."""
    native = go_architecture(platform.machine())
    runnable = _RUNNABLE_PLATFORMS.get(native, (native,))
    if candidate is None:
        return len(runnable)
    name = f"{go_architecture(candidate.architecture)}/{candidate.variant}".rstrip("/")
    name = _PLATFORM_ALIASES.get(name, name)
    return runnable.index(name) if name in runnable and candidate.os in ("", "linux") else None


def choose_manifest(entries: Iterable[Descriptor]) -> Descriptor | None:
    """Return the first of the entries that suit this machine best, or None if all are for other platforms."""
    ranked = [(rank, entry) for entry in entries if (rank := platform_rank(entry.platform)) is not None]
    return min(ranked, key=lambda pair: pair[0])[1] if ranked else None


def decode_document[T](content: bytes, schema: type[T], owner: str, name: str) -> T:
    """Decode the document `name` of an archive or image. Raises ArchiveError."""
    try:
        return msgspec.json.decode(content, type=schema)
    except (ValueError, RecursionError) as error:
        raise ArchiveError(f"{owner} has an invalid {name}: {error}") from error


def chain_id(parent: str, diff_id: str) -> str:
    """Return the OCI chain ID of a layer on top of `parent`."""
    return f"sha256:{hashlib.sha256(f'{parent} {diff_id}'.encode()).hexdigest()}" if parent else diff_id
