"""Builds images without a node. The test specifies the effects of RUN instructions."""

import hashlib
import io
import itertools
import json
import os
import platform
import tarfile
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from kubus.images.archive_writer import write_image_archive
from kubus.images.build_secrets import provide_secrets
from kubus.images.builder import Builder
from kubus.images.cache import LayerCache
from kubus.images.container import RunCommand
from kubus.images.dockerfile import load_dockerfile
from kubus.images.downloads import download
from kubus.images.errors import BuildError
from kubus.images.image import BUILDER_NAME, Image, read_image_archive
from kubus.images.layers import Layer
from kubus.images.runtime_mounts import prepare_mounts
from kubus.node.images.archive import (
    LAYER_MEDIA_TYPE,
    Blob,
    ImageDescription,
    LayerEntry,
    build_tar,
    encode_canonical_json,
    metadata_files,
)
from kubus.node.images.archive import build_image_archive as archive_of
from kubus.runtime.system.architecture import go_architecture

DEBIAN = ImageDescription(  # as distributions have it: /bin is a link
    "debian:1",
    "x86_64",
    {
        "usr/bin/sh": LayerEntry(b"ELF"),
        "bin": LayerEntry(link="usr/bin"),
        "etc/passwd": LayerEntry(b"root:x:0:0::/root:/bin/sh\nweb:x:33:44::/srv:/bin/sh\n", mode=0o644),
        "etc/group": LayerEntry(b"root:x:0:\nstaff:x:50:\n", mode=0o644),
        "tmp": LayerEntry(mode=0o1777),
    },
    entrypoint=("/bin/sh",),
    command=("-l",),
    env=("PATH=/bin", "HOME=/root"),
)


class Built:
    """An image that was built, and what its archive holds.

    `files` are those of the last RUN if no layer follows it, or else of all later layers. A RUN only makes `changes`.
    """

    def __init__(
        self,
        folder: Path,
        base: ImageDescription | bytes | None = None,
        target: str = "",
        changes: bytes = b"",
        cache: LayerCache | None = None,
        secrets: Mapping[str, bytes] | None = None,
        dockerfile: Path | None = None,
        **arguments: str,
    ) -> None:
        self.fetched: list[str] = []
        self.ran: list[tuple[int, RunCommand]] = []
        self.mounted: list[tuple[str, list[str], dict[str, bytes]]] = []
        self.mounted_times: list[float] = []
        self.mounted_modes: list[int] = []
        self.output = b""
        self.handed: list[tuple[dict[str, tuple[bytes, int]], dict[str, str]]] = []
        self._base, self._changes, self._secrets = base, changes, secrets or {}
        with tempfile.TemporaryDirectory(dir=folder.parent) as place:
            self._place = Path(place)
            plan, kept = (
                load_dockerfile(folder, dockerfile, arguments, target),
                cache or LayerCache(self._place / "layers"),
            )
            image = Builder(folder, plan, self._place, self, kept).build("app:test")
            write_image_archive(image, output := io.BytesIO())
        self.image_id, self.archive = image.id, output.getvalue()
        with tarfile.open(fileobj=io.BytesIO(self.archive)) as tar:
            self.blobs = {member.name: tar.extractfile(member).read() for member in tar if member.isfile()}
        saved = json.loads(self.blobs["manifest.json"])[0]
        self.digest = json.loads(self.blobs["index.json"])["manifests"][0]["digest"]
        self.layers, self.config = saved["Layers"], json.loads(self.blobs[saved["Config"]])
        self.settings = self.config["config"]
        self.files, self.contents = dict[str, tarfile.TarInfo](), dict[str, bytes]()
        copied = itertools.takewhile(lambda each: each["created_by"] == BUILDER_NAME, self.config["history"][::-1])
        for path in self.layers[-(len(list(copied)) or 1) :]:
            with tarfile.open(fileobj=io.BytesIO(self.blobs[path])) as layer:
                self.files |= {member.name: member for member in layer}
                regular = [member for member in layer if member.isreg() or member.islnk()]
                self.contents |= {member.name: layer.extractfile(member).read() for member in regular}

    def members(self, layer: int) -> list[tarfile.TarInfo]:
        with tarfile.open(fileobj=io.BytesIO(self.blobs[self.layers[layer]])) as archive:
            return archive.getmembers()

    def fetch_image(self, reference: str) -> Image:
        self.fetched.append(reference)
        archive = self._place / f"{len(self.fetched)}.tar"
        archive.write_bytes(self._base if isinstance(self._base, bytes) else archive_of(self._base))
        return read_image_archive(archive, self._place)

    def download(self, address: str, path: Path, digest: str) -> None:
        download(address, path, digest)

    def run(self, command: RunCommand, layers: Sequence[Layer], show: Callable[[str], None]) -> tuple[Path, list[str]]:
        self.ran.append((len(layers), command))
        files, variables = provide_secrets(command.mounts, self._secrets, Path(tempfile.mkdtemp(dir=self._place)))
        given = {each["destination"]: Path(each["source"]) for each in files}
        modes = {place: (path.read_bytes(), path.stat().st_mode & 0o777) for place, path in given.items()}
        self.handed.append((modes, variables))
        with prepare_mounts(command.mounts, self._place / "caches", self._place) as found:
            for each in found:
                top = Path(each["source"])
                if top.exists():
                    self.mounted_times.append(top.stat().st_mtime)
                    self.mounted_modes.append(top.stat().st_mode & 0o7777)
                files = [path for path in (top, *top.rglob("*")) if path.is_file()]
                contents = {path.relative_to(top).as_posix().strip("."): path.read_bytes() for path in files}
                self.mounted.append((each["destination"], each["options"], contents))
        changed = self._place / "changes.tar"
        changed.write_bytes(self._changes)
        return changed, ["/proc", "/etc/hosts", "/cache/a/b"]

    def warn(self, message: str) -> None:
        self.output += os.fsencode(f"warning: {message}\n")


def folder_of(place: Path, dockerfile: str | None = None, **files: str) -> Path:
    """Write files; `sub__a` is sub/a."""
    for name, text in (files | ({"Dockerfile": dockerfile} if dockerfile is not None else {})).items():
        path = place / name.replace("__", "/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return place


def refused(folder: Path, base: ImageDescription | bytes | None = None) -> str:
    with pytest.raises(BuildError) as error:
        Built(folder, base)
    return str(error.value)


def changed(*members: tuple[str, bytes, int]) -> bytes:
    """Return a layer as containerd creates it, with times and extended attributes."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=tarfile.PAX_FORMAT) as layer:
        for name, kind, size in members:
            member = tarfile.TarInfo(name)
            member.type, member.size, member.mtime = kind, size, 1_700_000_000.5
            member.pax_headers = {"SCHILY.xattr.security.capability": "\udc81\x00", "atime": "1700000000"}
            layer.addfile(member, io.BytesIO(b"x" * size))
    return output.getvalue()


def tar_with(*members: dict[str, Any]) -> bytes:
    """Return an archive. Each member is given by the attributes of its TarInfo, and `content`."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for attributes in members:
            member, content = tarfile.TarInfo(), attributes.get("content", b"")
            member.size = len(content)
            for name in attributes.keys() - {"content"}:
                setattr(member, name, attributes[name])
            archive.addfile(member, io.BytesIO(content))
    return output.getvalue()


def image_files(
    layer: bytes, *, uncompressed: bytes = b"", name: str = "base:1", **settings: Any
) -> dict[str, LayerEntry]:
    """Return the files in the archive of an image with one layer. `uncompressed` is given for a zstd layer."""
    blob = Blob(
        LAYER_MEDIA_TYPE + ("+zstd" if uncompressed else ""), f"sha256:{hashlib.sha256(layer).hexdigest()}", len(layer)
    )
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(uncompressed or layer).hexdigest()}"]}
    architecture = go_architecture(platform.machine())
    config = encode_canonical_json({"architecture": architecture, "os": "linux", "rootfs": rootfs, "config": settings})
    return metadata_files(f"docker.io/library/{name}", architecture, config, [blob]) | {blob.path: LayerEntry(layer)}


def image_with_layer(layer: bytes, **options: Any) -> bytes:
    return build_tar(image_files(layer, **options))
