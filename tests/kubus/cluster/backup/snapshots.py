"""Content for the data directories and snapshots of these tests."""

import base64
import json
from pathlib import Path

import msgspec

from kubus.actors.apiserver.storage.encryption.ciphers import AesCbc
from kubus.actors.state.messages import Put
from kubus.actors.state.snapshots import archive, image
from kubus.api.objects import local_volumes

KEY = b"k" * 32
SECRET_KEY = b"/registry/secrets/shop/password"
SECRET = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "password"}, "data": {"value": "c2VjcmV0"}}


def configure(data_dir: Path, **sections) -> None:
    record = data_dir / "cluster.json"
    record.write_text(json.dumps(json.loads(record.read_text()) | sections))


def key_file(key: bytes = KEY) -> str:
    provider = {"aescbc": {"keys": [{"name": "mine", "secret": base64.b64encode(key).decode()}]}}
    rule = {"resources": ["secrets"], "providers": [provider]}
    return json.dumps(
        {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": [rule]}
    )


def encrypted_secret() -> Put:
    cipher = AesCbc(b"k8s:enc:aescbc:v1:mine:", KEY)
    return Put(SECRET_KEY, cipher.prefix + cipher.seal(SECRET_KEY, json.dumps(SECRET).encode()))


def placed_volume(name: str, node: str = "m1", store: str = "disk", phase: str = "Bound", *, is_disk=False) -> Put:
    """Return a PersistentVolume that a Pod has used on a node."""
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name, "annotations": {local_volumes.STORE: store, local_volumes.NODES: node}},
        "spec": {"claimRef": {"namespace": "shop", "name": "db"}, "persistentVolumeReclaimPolicy": "Delete"},
        "status": {"phase": phase},
    }
    if is_disk:
        volume["metadata"]["annotations"][local_volumes.PROVISIONED_BY] = local_volumes.DISK_PROVISIONER
    return Put(f"/registry/persistentvolumes/{name}".encode(), msgspec.json.encode(volume))


def rewrite(file: Path, files=(), parts=(), **inventory) -> None:
    """Add files and parts to a snapshot without volumes, and change its inventory. The checksum stays valid."""
    snapshot, encoder = archive.read_archive(file), archive.ArchiveEncoder()
    contents = msgspec.structs.replace(snapshot.manifest.inventory, **inventory)
    chunks = map(archive.StateChunk, image.capture_state(snapshot.restored_state.machine, 1).chunks())
    head = encoder.begin(msgspec.structs.replace(snapshot.manifest, inventory=contents))
    file.write_bytes(b"".join([head, *map(encoder.add, (*files, *snapshot.files, *chunks, *parts)), encoder.end()]))
