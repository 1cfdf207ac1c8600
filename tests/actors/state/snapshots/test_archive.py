"""Snapshot archives are restored completely or rejected."""

import hashlib
import os
import random

import msgspec
import pytest
from click.testing import CliRunner

from kubus.actors.state.messages import Put, Txn
from kubus.actors.state.snapshots import archive, restoration
from kubus.actors.state.snapshots.archive import InvalidArchiveError, StoredFile
from kubus.actors.state.state_machine.commands import TxnCommand
from kubus.actors.state.wal import frames
from kubus.actors.state.wal.data_dir import Storage
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cli import root
from kubus.cluster.backup import snapshot_restore as snapshots
from kubus.cluster.machine import runtime_choice
from kubus.cluster.up import bringup
from kubus.cluster.up.options import UpOptions
from kubus.cluster.up.plan import load_cluster
from kubus.cluster.up.report import ConsoleReport
from kubus.runtime.system.disk import DirectoryDisk
from tests.actors.state.alone import core_of, work
from tests.actors.state.snapshots.archives import a_core, save


def shown(store):
    return store.revision, store.compact_revision, store.current_key_values(), sorted(store.leases.items())


def test_saved_archive_is_read_back(tmp_path):
    core = a_core()
    file = StoredFile("pki/ca.key", 0o600, b"key")
    found = archive.read_archive(save(tmp_path / "s", core, [file]))
    assert (tmp_path / "s").stat().st_size % archive.BLOCK_BYTES == archive.DIGEST_BYTES
    assert (found.manifest.revision, found.manifest.cluster_id) == (core.machine.store.revision, "0123456789abcdef")
    assert found.files == [file]
    assert shown(found.restored_state.machine.store) == shown(core.machine.store)


@pytest.mark.parametrize("names", [["state@m1"], ["state@m1", "state@m2", "state@m3"]])
def test_each_member_of_the_new_group_begins_with_all_of_it(tmp_path, names):
    core = a_core()
    found = archive.read_archive(save(tmp_path / "s", core))
    begun = restoration.group_for_restored_cluster(found, names)
    assert begun == restoration.group_for_restored_cluster(archive.read_archive(tmp_path / "s"), names[::-1])
    assert begun.cluster_id != restoration.group_for_restored_cluster(found, [*names, "state@m9"]).cluster_id
    for name in names:
        restoration.restore_member(tmp_path / name, found, begun)
        storage = Storage(DirectoryDisk(tmp_path / name), 1 << 20, name)
        recovered = storage.recover()
        assert shown(recovered.machine.store) == shown(core.machine.store)
        assert (recovered.members, storage.group.cluster_id) == (dict.fromkeys(names, True), begun.cluster_id)
        if len(names) == 1:
            again = core_of(recovered, name)
            again.propose(TxnCommand(Txn([], [Put(b"/new", b"")])))
            work(again, storage)
            assert again.machine.store.revision == core.machine.store.revision + 1
        storage.close()


def test_damage_anywhere_is_refused(tmp_path):
    path = save(tmp_path / "s", a_core())
    good = path.read_bytes()
    randomness = random.Random(1)
    for _ in range(100):
        bad = bytearray(good)
        bad[randomness.randrange(len(good))] ^= 1 << randomness.randrange(8)
        path.write_bytes(bad)
        with pytest.raises(InvalidArchiveError):
            archive.read_archive(path)
    for size_bytes in (0, 1, 40, 544, len(good) - 1, len(good) - 512):
        path.write_bytes(good[:size_bytes])
        with pytest.raises(InvalidArchiveError):
            archive.read_archive(path)


def sealed(content):
    """Return content with a valid checksum, as a forged or foreign file could have."""
    content += bytes(-len(content) % archive.BLOCK_BYTES)
    return content + hashlib.sha256(content).digest()


def test_foreign_file_with_a_valid_checksum_is_rejected(tmp_path):
    path = save(tmp_path / "s", a_core())
    content = path.read_bytes()[: -archive.DIGEST_BYTES]
    newer = frames.FileHeader(archive.MAGIC, 0, 1, archive.FORMAT + 1).pack()
    cut = content[: len(content) // 2 // 8 * 8]
    for bad, words in (
        (newer + content[32:], "this release supports formats up to"),
        (cut, "ends before its end"),
        (frames.FileHeader(archive.MAGIC, 0, 1).pack(), "does not begin with a manifest"),
        (frames.FileHeader(archive.MAGIC, 0, 1).pack() + frames.pack_frame(0, 1, b"\xc1"), "cannot be decoded"),
    ):
        path.write_bytes(sealed(bad))
        with pytest.raises(InvalidArchiveError, match=words):
            archive.read_archive(path)


@pytest.mark.parametrize("path", ["../x", "/etc/x", "pki/../../x", "actors/state@m1/x", "lock", ""])
def test_a_snapshot_writes_nowhere_else(tmp_path, path):
    file = save(tmp_path / "s", a_core(), [StoredFile(path, 0o600, b"")])
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["state", "apiserver"])})
    with pytest.raises(snapshots.RestoreError, match="it contains the unexpected path"):
        snapshots.plan_restore(file, tmp_path / "data", snapshots.RestoreOptions(config))
    assert not (tmp_path / "data").exists()


def test_a_config_gets_the_saved_ports_and_cidrs_that_it_does_not_set(tmp_path):
    config = load_cluster(None).value
    saved = msgspec.structs.replace(
        config,
        network=msgspec.structs.replace(config.network, pod_cidr="10.245.0.0/16", service_cidr="10.97.0.0/16"),
        apiserver=msgspec.structs.replace(config.apiserver, port=6543),
    )
    file = save(tmp_path / "s", a_core(), [StoredFile("cluster.json", 0o600, msgspec.json.encode(saved))])
    assert snapshots.plan_restore(file, tmp_path / "data", snapshots.RestoreOptions(config)).config == saved
    explicit = snapshots.RestoreOptions(config, set_keys=(("network", "service_cidr"),))
    with pytest.raises(snapshots.RestoreError, match="cannot be changed"):
        snapshots.plan_restore(file, tmp_path / "data", explicit)


def test_restore_plan_needs_a_state_actor(tmp_path):
    file = save(tmp_path / "s", a_core())
    with pytest.raises(snapshots.RestoreError, match="specify one with --config"):
        snapshots.plan_restore(file, tmp_path / "data", snapshots.RestoreOptions())
    config = ClusterConfig(nodes={"m1": NodeConfig(roles=["apiserver"])})
    with pytest.raises(snapshots.RestoreError, match="no state actors"):
        snapshots.plan_restore(file, tmp_path / "data", snapshots.RestoreOptions(config))
    config = ClusterConfig(nodes={name: NodeConfig(roles=["state"]) for name in ("m1", "m2")})
    with pytest.raises(snapshots.RestoreError, match="no node m3"):
        snapshots.plan_restore(file, tmp_path / "data", snapshots.RestoreOptions(config, ("m3",)))
    assert snapshots.plan_restore(file, tmp_path / "data", snapshots.RestoreOptions(config, ("m2",))).here == [
        "state@m2"
    ]


TWO = ClusterConfig(nodes={name: NodeConfig(roles=["state", "apiserver"]) for name in ("m1", "m2")})


def restore(tmp_path):
    file = save(tmp_path / "s", a_core(), [StoredFile("pki/ca.key", 0o600, b"key")])
    snapshots.execute_restore(snapshots.plan_restore(file, tmp_path / "data", snapshots.RestoreOptions(TWO)))


def what_is_in(data_dir):
    return sorted(path.name for path in data_dir.iterdir() if path.name not in ("kubus-data-dir", "lock", "logs"))


@pytest.mark.parametrize("is_there", [False, True])
@pytest.mark.parametrize("error", [restoration.DiskFullError("full"), PermissionError("no"), KeyboardInterrupt()])
def test_a_restoration_that_fails_leaves_nothing_and_may_be_repeated(tmp_path, monkeypatch, is_there, error):
    if is_there:
        (tmp_path / "data").mkdir()
    make = restoration.restore_member

    def fail_with_the_second(directory, *rest):
        if directory.name == "state@m2":
            raise error
        make(directory, *rest)

    monkeypatch.setattr(restoration, "restore_member", fail_with_the_second)
    with pytest.raises((OSError, KeyboardInterrupt)):
        restore(tmp_path)
    assert what_is_in(tmp_path / "data") == [] if is_there else not (tmp_path / "data").exists()
    monkeypatch.undo()
    restore(tmp_path)
    assert what_is_in(tmp_path / "data") == ["actors", "cluster.json", "pki", "snapshot-series"]
    assert what_is_in(tmp_path / "data" / "actors") == ["state@m1", "state@m2"]


def test_killed_restore_does_not_start_and_can_be_repeated(tmp_path, monkeypatch):
    with monkeypatch.context() as killed:
        killed.setattr(snapshots.RestoreTransaction, "commit", lambda self: None)
        restore(tmp_path)
    assert "restoring" in what_is_in(tmp_path / "data")
    with pytest.raises(bringup.StartupError, match="was interrupted"):
        bringup._prepare_startup(tmp_path / "data", UpOptions(TWO, tmp_path / "data", 0.0), ConsoleReport())
    restore(tmp_path)
    assert what_is_in(tmp_path / "data") == ["actors", "cluster.json", "pki", "snapshot-series"]


def test_a_restore_prints_why_the_cluster_cannot_be_rootless(tmp_path, monkeypatch):
    file = save(tmp_path / "s", a_core())
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(runtime_choice, "why_real_nodes_cannot_run", lambda *_: "real nodes need containerd")
    options = ["--config", "single", "--data-dir", str(tmp_path / "data")]
    done = CliRunner().invoke(root.kubus, ["snapshot", "restore", str(file), *options])
    assert done.exit_code == 1 and "real nodes need containerd" in done.output and "--config simulated" in done.output
    assert not (tmp_path / "data" / "cluster.json").exists()
