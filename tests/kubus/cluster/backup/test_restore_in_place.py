"""`kubus snapshot restore` on a data directory that has a stopped cluster."""

import contextlib
import errno
import itertools
import os
import shutil
from pathlib import Path

import msgspec
import pytest

from kubus.actors.state.messages import Put
from kubus.actors.state.snapshots.offline import read_stopped_member
from kubus.api.messages import ADMIN_LEASE_KEY
from kubus.cluster.backup import snapshot_restore
from kubus.cluster.backup.restore_transaction import RestoreTransaction
from kubus.cluster.keys import pki
from kubus.cluster.up.records import recorded_config
from kubus.runtime.supervisor.datadir import DataDir
from tests.kubus.cluster.backup.conftest import ONE, SEVERAL

pytestmark = pytest.mark.processes

UNCLAIMED = "no controller deletes them:\n  pv-new  3 B  (claim shop/new)\n"


class KilledError(BaseException):
    pass


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def content(directory: Path) -> dict[str, bytes]:
    files = (path for path in directory.rglob("*") if path.is_file() and path.name != "lock")
    return {str(path.relative_to(directory)): path.read_bytes() for path in files}


@pytest.fixture
def changed(stopped, kubus) -> Path:
    """A cluster that has changed since the snapshots `plain` and `full`."""
    data_dir = stopped()
    kubus("snapshot save plain"), kubus("snapshot save full --volumes")
    for path in ("volumes/pv-m1/rows", "volumes/pv-new/rows", "pki/own.key", "actors/keeper@m1/notes", "time-offset"):
        write(data_dir / path, "new")
    write(data_dir / "volumes/.claims/pv-new", "shop/new\n")
    write(data_dir / "nodes/w1/rootfs/srv/file", "new")
    write(data_dir / "nodes/w1/containerd/root/layer", "new")
    return data_dir


def test_only_the_datastore_keys_and_config_are_replaced_and_nothing_is_deleted(changed, kubus):
    before = content(changed)
    output = kubus("snapshot restore plain")
    (replaced,) = changed.glob("replaced/*")
    assert "Kept volumes:\n  pv-m1  3 B" in output and UNCLAIMED in output and f"is in {replaced}." in output
    assert "purge" not in output and "accept-data-loss" not in output
    assert {path.split("/")[0] for path in content(replaced)} == {
        *("actors", "cluster.json", "pki", "snapshot-series", "time-offset")
    }
    now = content(changed) | content(replaced)
    assert {path: now[path] for path in before} == before
    assert (changed / "actors/keeper@m1/notes").exists() and not (changed / "time-offset").exists()
    assert (changed / "pki/own.key").read_text() == ""
    old, new = (read_stopped_member(each / "actors/state@m1").machine.store for each in (replaced, changed))
    assert new.revision > old.revision


def test_a_saved_volume_replaces_the_present_one_which_a_purge_still_protects(changed, kubus):
    output = kubus("snapshot restore full")
    assert UNCLAIMED in output and "after the snapshot:\n  pv-m1  3 B" in output
    assert (changed / "volumes/pv-m1/rows").stat().st_size == 2500
    assert [path.read_text() for path in changed.glob("replaced/*/volumes/pv-m1/rows")] == ["new"]
    assert sorted(os.listdir(changed / "volumes/.claims")) == ["pv-m1", "pv-new"]
    shutil.rmtree(changed / "volumes"), shutil.rmtree(changed / "nodes")
    refusal = kubus("down --purge", status=1)
    assert "add --yes" in refusal and "pv-m1  3 B" in refusal


def test_a_closed_cluster_stays_closed(changed, kubus):
    config = msgspec.json.decode((changed / "cluster.json").read_bytes())
    config.setdefault("network", {})["serve_other_hosts"] = False
    (changed / "cluster.json").write_bytes(msgspec.json.encode(config))
    kubus("snapshot restore plain")
    assert msgspec.json.decode((changed / "cluster.json").read_bytes())["network"]["serve_other_hosts"] is False


@pytest.mark.parametrize("has_disks", [False, True])
def test_a_restore_and_its_repetition_can_be_killed_at_every_step(changed, monkeypatch, tmp_path, has_disks):
    before, rename, left = content(changed), Path.rename, 0
    pristine = shutil.copytree(changed, tmp_path / "pristine")

    def rename_within_disk(source: Path, target: Path) -> Path:
        if has_disks and source.is_relative_to(changed / "volumes") != Path(target).is_relative_to(changed / "volumes"):
            raise OSError(errno.EXDEV, "Invalid cross-device link")
        return rename(source, target)

    def sync_until_killed(_: int) -> None:
        nonlocal left
        if (left := left - 1) < 0:
            raise KilledError

    def restore(steps: int) -> bool:
        nonlocal left
        left = steps
        with contextlib.suppress(KilledError):  # which also ends the rollback, at its first step
            plan = snapshot_restore.plan_restore(Path("full"), changed, snapshot_restore.RestoreOptions())
            return bool(snapshot_restore.execute_restore(plan))
        return False

    monkeypatch.setattr(Path, "rename", rename_within_disk)
    monkeypatch.setattr(os, "fsync", sync_until_killed)
    monkeypatch.setattr("kubus.cluster.backup.restore_transaction.sync_trees", lambda _: sync_until_killed(0))
    monkeypatch.setattr(snapshot_restore, "sync_trees", lambda _: sync_until_killed(0))
    for steps in itertools.count():
        if restore(steps):
            break
        if (changed / "restoring").exists() and not restore(steps // 2) and (changed / "restoring").exists():
            left = 10**6
            RestoreTransaction(changed).roll_back()
            assert content(changed) == before, steps
        assert restore(10**6) and (changed / "volumes/pv-m1/rows").stat().st_size == 2500
        assert b"new" in [path.read_bytes() for path in changed.glob("replaced/*/volumes/pv-m1/rows")], steps
        shutil.rmtree(changed), shutil.copytree(pristine, changed)
    assert steps > 30


def test_a_failed_restore_leaves_the_cluster_as_it_was(changed, kubus, monkeypatch):
    def fill_disk(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    before = content(changed)
    monkeypatch.setattr(snapshot_restore.file_trees, "write_tree", fill_disk)
    kubus("snapshot restore full", status=1)
    assert content(changed) == before and not (changed / "replaced").exists()


def test_a_volume_whose_deletion_was_pending_is_retained(stopped, kubus):
    def volume(name: str) -> Put:
        spec = {"local": {"path": f"/volumes/{name}"}, "persistentVolumeReclaimPolicy": "Delete"}
        spec["claimRef"] = {"namespace": "shop", "name": name, "uid": "1"}
        return Put(
            f"/registry/persistentvolumes/{name}".encode(),
            msgspec.json.encode({"metadata": {"name": name}, "spec": spec}),
        )

    claims = {"bound": {"uid": "1"}, "other": {"uid": "2"}, "ending": {"uid": "1", "deletionTimestamp": "now"}}
    objects = [
        Put(f"/registry/persistentvolumeclaims/shop/{name}".encode(), msgspec.json.encode({"metadata": metadata}))
        for name, metadata in claims.items()
    ]
    data_dir = stopped(objects=[*objects, *map(volume, [*claims, "gone"])])
    values = read_stopped_member(data_dir / "actors/state@m1").machine.store.current_key_values()
    assert {kv.key.split(b"/")[-1] for kv in values if b'"Retain"' in kv.value} == {b"other", b"ending", b"gone"}


def test_several_masters_restore_their_own_files_and_the_same_objects(stopped, kubus):
    for node in ("m1", "m2", "w1"):
        kubus(f"snapshot save {node}.snapshot --data-dir {stopped(node)}")
    assert "but this machine runs m2" in kubus("snapshot restore m1.snapshot --data-dir m2", status=1)
    assert "pass it with --state-from" in kubus("snapshot restore m2.snapshot --data-dir m2", status=1)
    old_group = Path("m1/actors/state@m1/group").read_text()
    for node, flags in (("m1", "--state-from m1.snapshot"), ("m2", "--state-from m1.snapshot"), ("w1", "")):
        assert f"Kept volumes:\n  pv-{node}" in kubus(f"snapshot restore {node}.snapshot --data-dir {node} {flags}")
        assert Path(node, "pki/own.key").read_text() == node
    assert Path("m1/actors/state@m1/group").read_text() == Path("m2/actors/state@m2/group").read_text() != old_group


def test_the_lock_of_the_command_that_saved_the_snapshot_is_not_restored(stopped):
    other = ADMIN_LEASE_KEY + b"-other"
    data_dir = stopped("m1", objects=[Put(key, b"{}") for key in (ADMIN_LEASE_KEY, other)])
    store = read_stopped_member(data_dir / "actors/state@m1").machine.store
    assert store.get(ADMIN_LEASE_KEY) is None and store.get(other) is not None


def test_only_the_voters_of_the_snapshot_become_members(stopped, kubus):
    data_dir = stopped("m1", votes={"state@m1": True, "state@m2": False})  # m2 is catching up, and m3 never came
    assert read_stopped_member(data_dir / "actors/state@m1").members == {"state@m1": True}
    kubus("snapshot save m1.snapshot --data-dir m1")
    assert "state@m1 (of 1 in total)" in kubus("snapshot restore m1.snapshot --data-dir m1")

    m4 = msgspec.structs.replace(SEVERAL.nodes["m1"], address="10.0.0.5")
    grown = msgspec.structs.replace(SEVERAL, nodes=SEVERAL.nodes | {"m4": m4})
    options = snapshot_restore.RestoreOptions(grown, ("m1",))
    assert snapshot_restore.plan_restore(Path("m1.snapshot"), Path("new"), options).members == ["state@m1", "state@m4"]


def test_a_machine_whose_member_the_snapshot_lacks_has_to_join(stopped, kubus):
    kubus(f"snapshot save m1.snapshot --data-dir {stopped('m1', votes={'state@m1': True})}")
    kubus(f"snapshot save m2.snapshot --data-dir {stopped('m2')}")
    output = kubus("snapshot restore m2.snapshot --state-from m1.snapshot --data-dir m2")
    assert "they have to join: state@m2" in output and "Start it with `kubus up --join" in output
    assert not Path("m2/actors/state@m2").exists() and "key-of-m1" in Path("m2/pki/encryption.yaml").read_text()
    assert recorded_config(Path("m2")).state.initial_members == ["state@m1"]


def test_a_running_cluster_and_another_cluster_are_refused(changed, kubus):
    with contextlib.closing(DataDir(changed)):
        assert "stop it first with `kubus down" in kubus("snapshot restore plain", status=1)
    shutil.rmtree(changed / "pki")
    pki.ensure_pki(changed, ONE)
    before = content(changed)
    assert "contains another cluster" in kubus("snapshot restore plain", status=1)
    assert content(changed) == before
