"""`kubus snapshot verify` on snapshots whose checksum is valid."""

import errno
import hashlib
import io
import json
import shutil
import stat
import tarfile
from pathlib import Path

import pytest

from kubus.actors.state.snapshots.archive import FileExtent, VolumeFileEntry
from kubus.node import disk_images
from tests.kubus.cluster.backup.snapshots import configure, encrypted_secret, key_file, placed_volume, rewrite

pytestmark = pytest.mark.processes

FILE = VolumeFileEntry(0, b"file", stat.S_IFREG, 0, 0, 0, 0, size_bytes=1)


def test_a_secret_without_its_key_fails_the_verification_and_is_named_by_the_restore(stopped, kubus):
    stopped(objects=[encrypted_secret()])
    kubus("snapshot save file")
    for output in (kubus("snapshot verify file", status=1), kubus("snapshot restore file --data-dir new")):
        assert "secrets/shop/password cannot be read: no matching key" in output


def test_a_key_outside_the_data_directory_is_named_and_needed(stopped, kubus, tmp_path):
    keys = tmp_path / "keys.yaml"
    keys.write_text(key_file())
    configure(stopped(objects=[encrypted_secret()]), apiserver={"encryption_provider_config": str(keys)})
    assert f"  {keys}  (needed by apiserver.encryption_provider_config)" in kubus("snapshot save file")
    assert keys.read_bytes() not in Path("file").read_bytes()
    assert f"decrypted with {keys}, which is not in the snapshot" in kubus("snapshot verify file")
    keys.write_text(key_file(b"x" * 32))
    assert "secrets/shop/password cannot be read" in kubus("snapshot verify file", status=1)
    keys.unlink()
    assert "No such file" in kubus("snapshot verify file", status=1)
    assert f"needs {keys}, which does not exist" in kubus("snapshot restore file --data-dir new")


@pytest.mark.parametrize(
    ("machine", "volume", "status"),
    [
        ("", {}, 1),
        ("", {"store": "simulated"}, 0),
        ("", {"phase": "Released"}, 0),
        ("m1", {"node": "m1"}, 1),
        ("m1", {"node": "m2"}, 0),
    ],
)
def test_a_snapshot_with_volumes_must_have_those_of_its_machine(stopped, kubus, machine, volume, status):
    data_dir = stopped(machine, objects=[placed_volume("lost", **volume)])
    kubus(f"snapshot save file --volumes --data-dir {data_dir}")
    assert ("lacks the data of volume lost (claim shop/db)" in kubus("snapshot verify file", status)) == bool(status)
    kubus(f"snapshot save file --data-dir {data_dir}")
    assert "Not included: the data of these volumes" in kubus("snapshot verify file")


@pytest.mark.parametrize("machine", ["", "w1"])
def test_a_virtual_disk_needs_its_whole_image(stopped, kubus, machine):
    data_dir = stopped(machine, objects=[placed_volume("db", is_disk=True)])
    (data_dir / "volumes/db").mkdir()
    if machine:  # a worker has no API objects
        (data_dir / "volumes/.disks").mkdir()
        (data_dir / "volumes/.disks/db").touch()
    two_blocks = (bytes(1028) + b"\2" + bytes(51) + b"\x53\xef").ljust(8192, b"\0")
    assert "kubus-disk.img does not exist" in kubus(f"snapshot save file --volumes --data-dir {data_dir}")
    assert "volume db: its kubus-disk.img is missing" in kubus("snapshot verify file", status=1)
    outcomes = {b"": "has no ext4", b"x" * 8192: "has no ext4", two_blocks[:-1]: "is truncated", two_blocks: "Verified"}
    for content, outcome in outcomes.items():
        (data_dir / "volumes/db/kubus-disk.img").write_bytes(content)
        saved = kubus(f"snapshot save file --volumes --data-dir {data_dir}")
        if outcome != "Verified":
            assert "volume db cannot be mounted" in saved and outcome in saved and "deleted files" not in saved
        assert outcome in kubus("snapshot verify file", status=int(outcome != "Verified"))


def test_the_volume_of_a_machine_that_joined_at_run_time_is_not_missing(stopped, kubus):
    data_dir = stopped(objects=[placed_volume("remote", node="joined")])
    configure(data_dir, nodes={"m1": {"roles": ["state", "apiserver"], "address": "10.0.0.1"}})
    kubus("snapshot save file --volumes")
    assert "  remote  capacity" in kubus("snapshot verify file")


def test_a_worker_detects_missing_volumes_without_the_api_objects(stopped, kubus):
    data_dir = stopped("w1")
    shutil.rmtree(data_dir / "volumes/pv-w1")
    assert "volumes/pv-w1  (the data of this volume is missing)" in kubus("snapshot save file --volumes --data-dir w1")
    assert "lacks the data of volume pv-w1" in kubus("snapshot verify file", status=1)
    shutil.rmtree(data_dir / "volumes")
    (data_dir / "nodes/w1").mkdir(parents=True)
    (data_dir / "nodes/w1/volume-history").touch()
    kubus("snapshot save file --volumes --data-dir w1")
    assert "its disk is not mounted" in kubus("snapshot verify file", status=1)


@pytest.mark.parametrize(
    "parts",
    [
        [FILE, FileExtent(1, b"x")],
        [FILE, FILE],
        [FILE, VolumeFileEntry(1, b"child", stat.S_IFREG, 0, 0, 0, 0)],
        [VolumeFileEntry(0, b"..", stat.S_IFDIR, 0, 0, 0, 0)],
        [VolumeFileEntry(0, b"link", stat.S_IFREG, 0, 0, 0, 0, hard_link_to=[b"absent"])],
    ],
)
def test_a_volume_that_cannot_be_restored_fails_the_verification(stopped, kubus, parts):
    stopped()
    rewrite(Path("seed"), parts=parts, has_volumes=True)
    assert "seed is damaged" in kubus("snapshot verify seed", status=1)
    kubus("snapshot restore seed --data-dir new", status=1)


def image_archive() -> bytes:
    members = {}

    def blob(content: bytes) -> dict:
        members[f"blobs/sha256/{hashlib.sha256(content).hexdigest()}"] = content
        return {"digest": f"sha256:{hashlib.sha256(content).hexdigest()}"}

    manifest = blob(json.dumps({"config": blob(b"{}"), "layers": [blob(b"program" * 400_000)]}).encode())
    index = blob(json.dumps({"manifests": [manifest, {"digest": "sha256:of-another-platform"}]}).encode())
    named = index | {"annotations": {"io.containerd.image.name": "app:1"}}
    members["index.json"] = json.dumps({"manifests": [named]}).encode()
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as archive:
        for name, content in members.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return output.getvalue()


def test_the_blobs_of_images_are_checked_against_their_digests(stopped, kubus):
    nodes, intact = stopped() / "nodes", image_archive()
    nodes.mkdir()
    for content, status, message in (
        (intact, 0, "Verified images:"),
        (intact.replace(b"program", b"prograM", 1), 1, "the image app:1 has missing or damaged content"),
        (intact[:100_000], 1, "an archive of images cannot be read"),
    ):
        (nodes / "image-1.tar").write_bytes(content)
        kubus("snapshot save file --images")
        assert message in kubus("snapshot verify file", status)


def test_a_failed_write_that_only_the_trim_sees_is_reported(stopped, kubus, monkeypatch):
    data_dir = stopped(objects=[placed_volume("db", is_disk=True)])
    (data_dir / "volumes/db").mkdir()
    (data_dir / "volumes/db/kubus-disk.img").touch()

    def trim(image):
        raise disk_images.SyncError(errno.ENOSPC, "a write has failed")

    monkeypatch.setattr(disk_images, "trim", trim)
    assert "db can lack writes that were not synced: a write has failed" in kubus("snapshot save file --volumes")


def test_only_a_control_plane_machine_needs_the_ca_key(stopped, kubus):
    (stopped("m1") / "pki/ca.key").unlink()
    assert not (stopped("w1") / "pki/ca.key").exists()
    for node, status in (("m1", 1), ("w1", 0)):
        kubus(f"snapshot save file --data-dir {node}")
        assert ("it lacks pki/ca.key" in kubus("snapshot verify file", status)) == bool(status)


def test_a_broken_link_to_keys_or_the_datastore_fails_the_save(stopped, kubus, tmp_path):
    data_dir = stopped()
    for path in (data_dir / name for name in ("pki", "pki/encryption.yaml", "actors", "actors/state@m1")):
        path.rename(tmp_path / "held")
        for target in (path.name, "unmounted"):
            path.symlink_to(target)
            assert f"cannot follow the link {path} to {target}" in kubus("snapshot save file", status=1)
            path.unlink()
        (tmp_path / "held").rename(path)
    (data_dir / "volumes/pv-m1/loop").symlink_to("loop")  # a Pod can create this
    kubus("snapshot save file --volumes")
