"""Stopped data directories, and a way to run commands on them in this process."""

import signal
from collections.abc import Sequence
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from kubus.actors.state.messages import Put, Txn
from kubus.actors.state.snapshots import archive, image
from kubus.actors.state.state_machine.commands import TxnCommand
from kubus.actors.state.state_machine.machine import StateMachine
from kubus.api import shared_keys
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cli import root

ROLES = ["state", "apiserver"]
ONE = ClusterConfig(nodes={"m1": NodeConfig(roles=ROLES)})
SEVERAL = ClusterConfig(
    nodes={
        **{f"m{number}": NodeConfig(roles=ROLES, address=f"10.0.0.{number}") for number in (1, 2, 3)},
        "w1": NodeConfig(roles=["kubelet"], runtime="simulated", address="10.0.0.4"),
    }
)


def _volume(name: str, provisioner: str) -> Put:
    volume = {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": name, "annotations": {"pv.kubernetes.io/provisioned-by": provisioner}},
        "spec": {"capacity": {"storage": "1Gi"}, "claimRef": {"namespace": "shop", "name": f"of-{name}"}},
    }
    return Put(f"/registry/persistentvolumes/{name}".encode(), msgspec.json.encode(volume))


@pytest.fixture
def kubus(tmp_path, monkeypatch):
    """Run a command line in `tmp_path`, check its exit status, and return its output."""

    def run(line: str, status: int = 0) -> str:
        done = CliRunner().invoke(root.kubus, line, catch_exceptions=False)
        assert done.exit_code == status, done.output
        return done.output

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBUS_DATA_DIR", str(tmp_path / "data"))
    handler = signal.getsignal(signal.SIGTERM)
    yield run
    signal.signal(signal.SIGTERM, handler)


@pytest.fixture
def stopped(tmp_path, kubus):
    """Create a stopped data directory: `data` for a one-machine cluster, or `NODE` for one of several machines.

    The cluster has the PersistentVolumes pv-m1, pv-m2 and pv-w1 of the default class, and pv-csi. Each machine holds
    the volume that is named after it.
    """

    def create(node: str = "", objects: Sequence[Put] = (), votes: dict[str, bool] | None = None) -> Path:
        machine = StateMachine()
        volumes = [
            *(_volume(f"pv-{name}", "kubus.dev/hostpath") for name in ("m1", "m2", "w1")),
            _volume("pv-csi", "csi"),
        ]
        machine.apply(1, TxnCommand(Txn([], [*volumes, *objects])))
        taken = image.capture_state(machine, 1, votes)
        manifest = archive.manifest_from_header(taken.head, "kubus", "state@m1", "2026-01-01T00:00:00Z")
        manifest = msgspec.structs.replace(manifest, inventory=archive.BackupInventory([node] if node else []))
        encryption = shared_keys.render_encryption_file(
            "", [{"name": f"key-of-{node}", "secret": "c2VjcmV0" * 4}], writes=True
        )
        files = [
            archive.StoredFile("cluster.json", 0o644, msgspec.json.encode(SEVERAL if node else ONE)),
            archive.StoredFile("pki/ca.crt", 0o644, b"authority"),
            *([] if node == "w1" else [archive.StoredFile("pki/ca.key", 0o600, b"key")]),
            archive.StoredFile("pki/own.key", 0o600, node.encode()),
            archive.StoredFile("pki/encryption.yaml", 0o600, encryption.encode()),
        ]
        (tmp_path / "seed").write_bytes(b"".join(archive.encode_archive(manifest, files, taken.chunks())))
        data_dir, name = tmp_path / (node or "data"), f"pv-{node or 'm1'}"
        kubus(f"snapshot restore seed --data-dir {data_dir}")
        (data_dir / "volumes" / name).mkdir(parents=True)
        (data_dir / "volumes" / name / "rows").write_text("x" * 2500)
        (data_dir / "volumes" / ".claims").mkdir()
        (data_dir / "volumes" / ".claims" / name).write_text(f"shop/of-{name}\n")
        return data_dir

    return create
