"""Image archives in the shapes that Docker, BuildKit and skopeo write."""

import gzip
import hashlib
import json
import platform
import tarfile
from collections.abc import Sequence
from typing import Any

from kubus.node.images.archive import CONFIG_MEDIA_TYPE, LAYER_MEDIA_TYPE, MANIFEST_MEDIA_TYPE
from kubus.node.images.manifests import NAME_ANNOTATION
from kubus.node.images.tar_reader import zstd
from kubus.runtime.system.architecture import go_architecture
from tests.actors.kubelet.containerd.built import tar_with

NATIVE = go_architecture(platform.machine())
COMPRESSORS = {"": bytes, "+gzip": gzip.compress, "+zstd": zstd.compress}
Descriptor = dict[str, Any]


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def layer_with(content: bytes) -> bytes:
    return tar_with({"name": "file", "content": content})


def config_of(layers: Sequence[bytes], architecture: str = NATIVE) -> bytes:
    rootfs = {"type": "layers", "diff_ids": list(map(digest_of, layers))}
    return json.dumps({"os": "linux", "architecture": architecture, "config": {}, "rootfs": rootfs}).encode()


def docker_archive(names: Sequence[str], content: bytes, compression: str = "", architecture: str = NATIVE) -> bytes:
    """Return an archive in the format of Docker before version 25, in which a repeated layer is a link."""
    layer, middle = layer_with(content), layer_with(b"overwritten")
    manifest = [{"Config": "config.json", "RepoTags": names, "Layers": [f"{name}/layer.tar" for name in "abc"]}]
    return tar_with(
        {"name": "./a/layer.tar", "type": tarfile.SYMTYPE, "linkname": "../c/layer.tar"},
        {"name": "./b/layer.tar", "content": middle},
        {"name": "./c/layer.tar", "content": COMPRESSORS[compression](layer)},
        {"name": "config.json", "content": config_of([layer, middle, layer], architecture)},
        {"name": "manifest.json", "content": json.dumps(manifest).encode()},
    )


def named(name: str, entry: Descriptor) -> Descriptor:
    return entry | {"annotations": {NAME_ANNOTATION: name}}


def absent(architecture: str, **more: str) -> Descriptor:
    """Return the entry of a platform whose content was not saved."""
    entry = {"mediaType": MANIFEST_MEDIA_TYPE, "digest": digest_of(architecture.encode()), "size": 1}
    return entry | {"platform": {"os": "linux", "architecture": architecture, **more}}


class Layout:
    """An OCI layout under construction."""

    def __init__(self) -> None:
        self.blobs: dict[str, bytes] = {}

    def add_blob(self, media_type: str, content: bytes) -> Descriptor:
        self.blobs[digest_of(content)] = content
        return {"mediaType": media_type, "digest": digest_of(content), "size": len(content)}

    def add_image(
        self, content: bytes, compression: str = "", architecture: str = NATIVE, config: bytes = b""
    ) -> Descriptor:
        layer = layer_with(content)
        manifest = {
            "schemaVersion": 2,
            "config": self.add_blob(CONFIG_MEDIA_TYPE, config or config_of([layer], architecture)),
            "layers": [self.add_blob(LAYER_MEDIA_TYPE + compression, COMPRESSORS[compression](layer))],
        }
        entry = self.add_blob(MANIFEST_MEDIA_TYPE, json.dumps(manifest).encode())
        return entry | {"platform": {"os": "linux", "architecture": architecture}}

    def add_index(self, *entries: Descriptor) -> Descriptor:
        index = json.dumps({"schemaVersion": 2, "manifests": entries}).encode()
        return self.add_blob("application/vnd.oci.image.index.v1+json", index)

    def archive(self, *entries: Descriptor) -> bytes:
        return tar_with(
            {"name": "oci-layout", "content": b'{"imageLayoutVersion": "1.0.0"}'},
            {"name": "index.json", "content": json.dumps({"schemaVersion": 2, "manifests": entries}).encode()},
            *({"name": f"blobs/{digest.replace(':', '/')}", "content": blob} for digest, blob in self.blobs.items()),
        )
