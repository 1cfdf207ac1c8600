"""The own files of nodes in the snapshots and purges of stopped data directories."""

import json
import os
import shutil
import stat
from pathlib import Path

import pytest

from kubus.actors.state.messages import Put
from kubus.actors.state.snapshots import archive
from kubus.actors.state.snapshots.restoration import group_for_restored_cluster
from kubus.api.machine.state_inventory import nodes_with_runtime_state
from kubus.api.objects.local_volumes import INSTANCE_LABEL
from kubus.cluster.backup import file_trees, node_files, snapshot_writer
from kubus.cluster.backup.snapshot_restore import RestoreOptions, plan_restore
from kubus.cluster.node_namespaces import layout
from kubus.cluster.node_namespaces.user_files import MAX_NAMED_ENTRIES, layout_record, record_layout, user_paths
from kubus.cluster.purge.data_files import is_deleted_with_node
from tests.actors.kubelet.volumes.static_objects import volume

pytestmark = pytest.mark.processes

LISTING = "  w1:/var/log/app.log  4 B\n  w1:/mnt/empty  0 B\n  w1:/mnt/ledger  4 B\n"


def write(path: Path, text: str = "rows") -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.fixture
def root(stopped, tmp_path) -> Path:
    """The root directory of a private node on which no Pod has written."""
    root, hosts = stopped() / "nodes/w1/rootfs", tmp_path / "hosts"
    for path in ("opt/venv/python", "etc/hosts", "../logs/pods/0.log", "../namespaces/machine-id"):
        write(root / path, "")
    write(hosts)
    shutil.copy2(hosts, root / "etc/hosts")
    (root / "bin").symlink_to("usr/bin")
    record_layout(root, [layout.Mount(Path("/opt/venv/python"), hosts)])  # of an earlier installation
    record_layout(root, [layout.Copy(Path("/etc/hosts"), hosts), layout.Link(Path("/bin"), "usr/bin")])
    return root


@pytest.fixture
def used(root) -> Path:
    write(root / "mnt/ledger/rows")
    write(root.parent / "logs/app.log")
    (root / "mnt/empty").mkdir()
    return root


def test_only_what_is_exactly_as_recorded_belongs_to_the_layout(root):
    write(root / "tmp/runc-process123")
    assert user_paths(root) == []
    for path in ("etc/hosts", "opt/venv/own", *(f"srv/{number}" for number in range(MAX_NAMED_ENTRIES + 1))):
        write(root / path, "edited")
    assert user_paths(root) == ["/etc/hosts", "/opt/venv/own", "/srv"]
    layout_record(root).write_text("{")
    assert user_paths(root) == ["/bin", "/etc/hosts", "/opt/venv", "/srv"]


def test_a_snapshot_carries_the_users_files_without_the_machines_layout(used, kubus):
    assert f"` includes them):\n{LISTING}" in kubus("snapshot save file")
    assert f"Included files of nodes:\n{LISTING}" in kubus("snapshot save file --volumes")
    assert f"Verified files of nodes:\n{LISTING}" in kubus("snapshot verify file")
    assert f"Restored files of nodes:\n{LISTING}" in kubus("snapshot restore file --data-dir new")
    restored = Path("new/nodes/w1")
    files = {str(path.relative_to(restored)): path.read_text() for path in restored.rglob("*") if not path.is_dir()}
    assert files == {"logs/app.log": "rows", "rootfs/mnt/ledger/rows": "rows"}
    assert user_paths(restored / "rootfs") == ["/mnt/empty", "/mnt/ledger"]


def test_a_snapshot_names_the_shares_that_it_omits(used, kubus, monkeypatch):
    write(used / "mnt/ledger/share/remote", "of the server")
    points = [used.resolve() / path for path in ("etc/hosts", "mnt/ledger/share", "mnt/ledger/share/nested")]
    monkeypatch.setattr(file_trees, "share_mount_points", lambda: points)
    warnings = [line for line in kubus("snapshot save file --volumes").splitlines() if "FUSE" in line]
    assert len(warnings) == 1 and "the copy of nodes/w1/rootfs omits '/mnt/ledger/share'" in warnings[0]
    assert b"of the server" not in Path("file").read_bytes()


def test_a_snapshot_follows_no_link_that_a_pod_has_made(root, kubus, tmp_path):
    write(tmp_path / "machine/file", "not of the node")
    for link in ("logs/link", "rootfs/mnt"):
        (root.parent / link).symlink_to(tmp_path / "machine")
    kubus("snapshot save file --volumes")
    assert b"not of the node" not in Path("file").read_bytes()
    kubus("snapshot restore file --data-dir new")
    assert os.readlink("new/nodes/w1/logs/link") == os.readlink("new/nodes/w1/rootfs/mnt") == str(tmp_path / "machine")


@pytest.mark.parametrize(("is_current", "nodes"), [(True, ()), (False, ("w1",))])
@pytest.mark.parametrize("machine", ["", "m1"])
def test_an_earlier_releases_static_volumes_count_as_written(stopped, kubus, monkeypatch, machine, is_current, nodes):
    objects = {
        b"/registry/nodes/w1": {"metadata": {"name": "w1", "labels": {INSTANCE_LABEL: "1"}}},
        b"/registry/nodes/simulated": {"metadata": {"name": "simulated"}},
        b"/registry/persistentvolumes/ledger": volume("/data", {}),
    }
    data_dir = stopped(machine, [Put(key, json.dumps(value).encode()) for key, value in objects.items()])
    if not is_current:
        monkeypatch.setattr(snapshot_writer, "BackupInventory", inventory_of_an_earlier_release)
    kubus(f"snapshot save file --data-dir {data_dir}")
    plan = plan_restore(Path("file"), Path("new"), RestoreOptions(state_from=Path("file")))
    assert plan.persistent_volumes()["ledger"].nodes == nodes
    revision = plan.state.restored_state.machine.store.revision
    assert group_for_restored_cluster(plan.state, plan.members).restored_revision == (revision if machine else None)


def inventory_of_an_earlier_release(*fields, tracks_static_volumes, **named) -> archive.BackupInventory:
    return archive.BackupInventory(*fields, **named)


def test_a_restore_keeps_the_files_that_a_node_already_has(used, kubus):
    kubus("snapshot save file --volumes")
    write(Path("new/nodes/w1/rootfs/newer"))
    write(Path("new/kubus-data-dir"), "")
    kubus("snapshot restore file --data-dir new")
    assert len(list(Path("new").glob("replaced/*/nodes/w1/rootfs/newer"))) == 1


@pytest.mark.parametrize(
    "path",
    ["pki/ca.key", "/nodes/w1/rootfs", "nodes/../rootfs", "nodes/w1/pods", "nodes/w1/rootfs/a", "nodes/W/rootfs"],
)
def test_a_snapshot_cannot_place_a_tree_elsewhere(path):
    directory, name = os.path.split(path)
    with pytest.raises(archive.InvalidArchiveError, match="unexpected path"):
        node_files.tree_of(archive.VolumeFileEntry(0, name.encode(), stat.S_IFDIR, 0, 0, 0, 0, directory=directory))


def test_a_purge_of_a_node_keeps_or_deletes_what_it_lists(used, kubus):
    assert "rootfs" in kubus("down --purge --only w1 --dry-run")
    assert "rootfs" not in kubus("down --purge --only w1 --dry-run --keep-files")
    assert nodes_with_runtime_state(used.parents[2]) == ["w1"]
    assert f"finds them:\n{LISTING}" in kubus("down --purge --only w1 --keep-files")
    assert (used / "mnt/ledger/rows").exists() and nodes_with_runtime_state(used.parents[2]) == []
    assert f"of node w1:\n{LISTING}" in kubus("down --purge --only w1 --yes")
    assert not used.parent.exists()


def test_nothing_is_kept_of_a_node_without_files_of_the_user(root, kubus):
    assert "requires --purge and --only" in kubus("down --purge --keep-files", status=2)
    assert "Kept" not in kubus("down --purge --only w1 --keep-files")
    assert not root.parent.exists()


def test_the_volumes_that_end_with_their_node(root):
    temporary = ["/var/run/a", "/dev/shm/a", "/var/lib/cni/a", "/var/log/pods"]
    paths = ["/mnt/a", "/var/log", "/var/log/a", "/var/lib/kubelet/a", *temporary]
    volumes = {path: {"metadata": {"name": "pv"}, "spec": {"local": {"path": path}}} for path in paths}
    assert [path for path in paths if is_deleted_with_node(root.parents[2], "w1", volumes[path])] == temporary
