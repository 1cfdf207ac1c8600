"""`kubus snapshot save`, `kubus snapshot restore` and `kubus down --purge` on stopped data directories."""

import contextlib
import json
import os
import pty
import subprocess
import tracemalloc
from pathlib import Path

import pytest

from kubus.actors.state.snapshots import archive
from kubus.actors.state.snapshots.offline import read_stopped_member
from kubus.actors.state.wal import frames
from kubus.api import shared_keys
from kubus.cluster.backup import file_trees, image_stores, snapshot_restore
from kubus.cluster.backup.restore_transaction import RestoreTransaction
from kubus.cluster.named_clusters import CLUSTERS_DIRECTORY
from tests.support import installed
from tests.support.real_tier import need_real

pytestmark = pytest.mark.processes

VOLUME_LINE = "  pv-m1  2.5 kB  (claim shop/of-pv-m1)\n"


def test_without_flags_both_commands_list_what_is_left_out(stopped, kubus):
    stopped()
    for output in (kubus("snapshot save file"), kubus("snapshot restore file --data-dir new")):
        assert "(`kubus snapshot save --volumes --data-dir " in output and f"` includes it):\n{VOLUME_LINE}" in output
        assert "which Kubus does not manage:\n  pv-csi  capacity 1Gi  (claim shop/of-pv-csi)\n" in output
    assert "accept-data-loss" in output
    assert not Path("new/volumes").exists()
    assert Path("file").stat().st_mode & 0o777 == 0o600


def test_volumes_are_restored_with_their_bookkeeping_and_are_never_whole_in_memory(stopped, kubus):
    data_dir = stopped()
    content = os.urandom(1 << 20) * 40
    (data_dir / "volumes/pv-m1/large").write_bytes(content)
    tracemalloc.start()
    try:
        assert "Included volumes:\n  pv-m1  41.9 MB" in kubus("snapshot save file --volumes")
        assert "Restored volumes:\n  pv-m1  41.9 MB" in kubus("snapshot restore file --data-dir new")
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < len(content) / 2
    assert Path("new/volumes/pv-m1/large").read_bytes() == content
    assert Path("new/volumes/.claims/pv-m1").read_text() == "shop/of-pv-m1\n"
    assert sorted(os.listdir("new")) == [
        "actors",
        "cluster.json",
        "kubus-data-dir",
        "lock",
        "logs",
        "pki",
        "snapshot-series",
        "volumes",
    ]


@pytest.mark.real
def test_disks_in_the_data_directory_are_filled_by_a_restore_and_emptied_by_a_purge(stopped, kubus):
    need_real()
    stopped()
    kubus("snapshot save file --volumes")
    disks = [Path("new", name).absolute() for name in ("actors", "volumes")]
    with contextlib.ExitStack() as mounted:
        for disk in disks:
            disk.mkdir(parents=True)
            subprocess.run(["mount", "-t", "tmpfs", "kubus-tests", disk], check=True)
            mounted.callback(subprocess.run, ["umount", disk], check=True)
            (disk / "lost+found").mkdir()
        for _ in range(2):
            kubus("snapshot restore file --data-dir new")
            assert VOLUME_LINE in kubus("snapshot save again --volumes --data-dir new")
            assert VOLUME_LINE in kubus("down --purge --yes --data-dir new")
            assert [(disk.is_mount(), os.listdir(disk)) for disk in disks] == [(True, ["lost+found"])] * 2


def test_each_restore_of_a_snapshot_continues_at_a_new_revision(stopped, kubus):
    stopped()
    kubus("snapshot save file")
    kubus("snapshot restore file --data-dir first"), kubus("snapshot restore file --data-dir second")
    saved, first, second = (
        read_stopped_member(Path(name, "actors/state@m1")).machine.store for name in ("data", "first", "second")
    )
    assert saved.revision < first.compact_revision == first.revision < second.compact_revision


def test_a_damaged_volume_in_the_file_is_detected_before_anything_is_written(stopped, kubus):
    stopped()
    kubus("snapshot save file --volumes")
    Path("file").write_bytes(Path("file").read_bytes().replace(b"xxxx", b"xxyx", 1))
    assert "the file is damaged" in kubus("snapshot restore file --data-dir new", status=1)
    assert not Path("new").exists()


def test_a_file_that_changes_after_its_verification_leaves_nothing(stopped, kubus, tmp_path):
    stopped()
    kubus("snapshot save file --volumes")
    plan = snapshot_restore.plan_restore(Path("file"), tmp_path / "new", snapshot_restore.RestoreOptions())
    os.truncate("file", Path("file").read_bytes().index(b"xxxx") + frames.FRAME_HEADER_BYTES)
    with pytest.raises(snapshot_restore.RestoreError, match="ends before its end"):
        snapshot_restore.execute_restore(plan)
    assert not Path("new").exists()


def test_save_replaces_only_snapshots_and_empty_files(stopped, kubus):
    stopped()
    for name in ("notes", "file.part"):
        Path(name).write_text("mine")
    assert "notes exists and is not a Kubus snapshot" in kubus("snapshot save notes", status=1)
    Path("file").touch()
    kubus("snapshot save file")
    kubus("snapshot save file --volumes")
    assert Path("notes").read_text() == Path("file.part").read_text() == "mine"
    assert archive.read_archive(Path("file")).manifest.inventory.has_volumes


def test_a_snapshot_inside_the_data_directory_is_refused_or_warned_about(stopped, kubus):
    stopped()
    assert "inside the volumes" in kubus("snapshot save data/volumes/pv-m1/file --volumes", status=1)
    assert f"`kubus down --purge --data-dir {os.getcwd()}/data` deletes it" in kubus("snapshot save data/file")


def test_a_volume_on_a_missing_disk_fails_the_save(stopped, kubus, tmp_path):
    (stopped() / "volumes" / "pv-linked").symlink_to(tmp_path / "disk")
    assert "pv-linked is a link to" in kubus("snapshot save file --volumes", status=1)
    assert not Path("file").exists()


@pytest.mark.parametrize(("changes", "status"), [(2, 0), (3, 1)])
def test_a_volume_that_changes_during_the_copy_is_copied_again(stopped, kubus, monkeypatch, changes, status):
    volume = stopped() / "volumes" / "pv-m1"
    read_tree, written = file_trees.read_tree, []

    def read_and_disturb(directory, name, *selection):
        yield from read_tree(directory, name, *selection)
        if name == volume.name and len(written) < changes:
            written.append(f"late-{len(written)}")
            (volume / written[-1]).touch()

    monkeypatch.setattr(file_trees, "read_tree", read_and_disturb)
    output = kubus("snapshot save file --volumes", status)
    if status:
        assert "pv-m1 changed during each of 3 attempts" in output
        assert not Path("file").exists()
    else:
        kubus("snapshot restore file --data-dir new")
        assert sorted(os.listdir("new/volumes/pv-m1")) == [*written, "rows"]


def test_a_restore_that_was_killed_while_writing_volumes_can_be_repeated(stopped, kubus, monkeypatch):
    stopped()
    kubus("snapshot save file --volumes")
    Path("new").mkdir()
    with monkeypatch.context() as killed:
        killed.setattr(RestoreTransaction, "commit", lambda self: None)
        kubus("snapshot restore file --data-dir new")
    Path("new/volumes/pv-m1/rows").write_text("half")
    kubus("snapshot restore file --data-dir new")
    assert Path("new/volumes/pv-m1/rows").stat().st_size == 2500
    assert not Path("new/restoring").exists()


def test_each_machine_keeps_its_own_keys_and_volumes_and_all_share_the_state(stopped, kubus):
    outputs = {}
    for node in ("m1", "m2", "w1"):
        outputs[node] = kubus(f"snapshot save {node}.snapshot --volumes --data-dir {stopped(node)}")
        kubus(
            f"snapshot restore {node}.snapshot --data-dir new-{node}"
            + (" --state-from m1.snapshot" if node != "w1" else "")
        )
        assert sorted(os.listdir(f"new-{node}/volumes")) == [".claims", f"pv-{node}"]
        assert json.loads(Path(f"new-{node}/here.json").read_text()) == [node]
        assert Path(f"new-{node}/pki/own.key").read_text() == node
    assert "other machines; each machine saves and restores its own:\n  pv-m2  capacity 1Gi" in outputs["m1"]
    assert "pv-w1  2.5 kB  (claim shop/of-pv-w1)" in outputs["w1"]
    assert "other members may have newer writes" in outputs["m2"]
    assert Path("new-m1/actors/state@m1/group").read_text() == Path("new-m2/actors/state@m2/group").read_text()
    keys = shared_keys.encryption_keys(Path("new-m2/pki/encryption.yaml").read_text())
    assert [key["name"] for key in keys] == ["key-of-m1", "key-of-m2"]
    assert not Path("new-w1/actors").exists()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("m1.snapshot", "pass it with --state-from on every control-plane machine"),
        ("m1.snapshot --state-from w1.snapshot", "w1.snapshot contains no API objects"),
        ("m1.snapshot --only m2", "contains the volumes of the machine of m1, not of m2"),
        ("m1.snapshot --state-from other.snapshot", "snapshots of different clusters"),
        ("other.snapshot --volumes-only", "contains no volumes"),
    ],
)
def test_restores_that_would_break_the_cluster_are_refused(stopped, kubus, arguments, message):
    for node in ("m1", "w1"):
        kubus(f"snapshot save {node}.snapshot --volumes --data-dir {stopped(node)}")
    (stopped() / "pki" / "ca.crt").write_text("another")
    kubus("snapshot save other.snapshot")
    assert message in kubus(f"snapshot restore {arguments} --data-dir new", status=1)
    assert not Path("new").exists()


def test_volumes_only_leaves_a_directory_that_can_join_a_cluster(stopped, kubus):
    kubus(f"snapshot save file --volumes --data-dir {stopped('m2')}")
    assert "has no effect" in kubus("snapshot restore file --volumes-only --state-from file --data-dir new", status=2)
    assert "kubus up --bundle FILE --join" in kubus("snapshot restore file --volumes-only --data-dir new")
    assert sorted(os.listdir("new")) == ["kubus-data-dir", "lock", "logs", "volumes"]


def test_images_that_wait_for_the_next_node_of_a_pool_are_included(stopped, kubus):
    nodes = stopped() / "nodes"
    nodes.mkdir()
    (nodes / "image-1234.tar").write_text("layers")
    assert "Included images:\n  nodes/image-1234.tar  6 B" in kubus("snapshot save file --images")
    assert "Not restored: these images:" in kubus("snapshot restore file --no-images --data-dir without")
    kubus("snapshot restore file --data-dir new")
    assert [path.read_text() for path in Path("new").glob(image_stores.PENDING_IMAGE_ARCHIVES_GLOB)] == ["layers"]
    assert not Path("without/nodes").exists()


def test_a_purge_in_a_script_needs_yes_only_for_data_that_it_would_delete(stopped, kubus, tmp_path):
    data_dir = stopped()
    assert "add --yes" in kubus("down --purge", status=1)
    (data_dir / "volumes/pv-m1/rows").rename(tmp_path / "rows")
    (data_dir / "volumes/pv-linked").symlink_to(tmp_path)
    (private := data_dir / "nodes/w1/rootfs/data").mkdir(parents=True)
    (private / "file").touch()
    for flags in ("", "--only w1"):
        assert "add --yes" in kubus(f"down --purge {flags}", status=1) and private.exists()
    kubus("down --purge --only w1 --yes"), kubus("down --purge")
    assert not data_dir.exists()


def test_a_purge_in_a_script_lists_the_volumes(stopped, kubus, tmp_path):
    data_dir = stopped()
    (tmp_path / "disk").mkdir()
    (data_dir / "volumes" / "pv-linked").symlink_to(tmp_path / "disk")
    (data_dir / "nodes/w1/rootfs/data").mkdir(parents=True)
    output = kubus("down --purge --yes")
    assert "This deletes the hostPath and local volumes and other files of node w1:\n  w1:/data  0 B" in output
    assert f"This deletes the data of 1 volume in {data_dir / 'volumes'}:\n{VOLUME_LINE}" in output
    assert f"The data of volume pv-linked stays in {tmp_path / 'disk'}" in output
    assert not data_dir.exists() and (tmp_path / "disk").exists()


def test_a_purge_of_one_node_keeps_the_volumes(stopped, kubus):
    data_dir = stopped()
    (data_dir / "nodes" / "w1").mkdir(parents=True)
    assert "were kept" in kubus("down --purge --only w1")
    assert (data_dir / "volumes/pv-m1/rows").exists()


@pytest.mark.parametrize(
    ("options", "typed", "is_deleted"),
    [((), b"\n", False), ((), b"y\n", True), (("--yes",), b"", True), (("--only", "w1"), b"\n", False)],
)
def test_a_purge_on_a_terminal_prompts_first(stopped, options, typed, is_deleted):
    data_dir = stopped()
    (data_dir / "nodes/w1/rootfs/data").mkdir(parents=True)
    keyboard, terminal = pty.openpty()
    with open(keyboard, "r+b", buffering=0) as user, open(terminal, "r+b", buffering=0) as device:
        user.write(typed)
        command = installed.command("down", "--purge", *options)
        done = subprocess.run(command, stdin=device, stdout=device, stderr=device, timeout=60)
        assert (b"Delete it?" in user.read(10_000)) == ("--yes" not in options)
    assert (done.returncode, data_dir.exists()) == ((0, False) if is_deleted else (1, True))


def test_a_snapshot_of_a_named_cluster_has_that_name_and_not_that_of_its_config(stopped, kubus):
    Path(CLUSTERS_DIRECTORY).mkdir()
    named = stopped().rename(Path(CLUSTERS_DIRECTORY, "shop"))
    kubus(f"snapshot save file --data-dir {named}")
    assert "Verified file: shop as of " in kubus("snapshot verify file")
    assert "Restored shop as of " in kubus("snapshot restore file --data-dir new")
