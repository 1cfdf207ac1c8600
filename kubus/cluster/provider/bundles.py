"""Generates the keys of a new cluster, and the bundle with which each container joins it.

Usually the first machine generates the keys, and the others wait for their bundles. Here the host does so while the
containers are being created, so that all machines start at the same time.
"""

import tempfile
from pathlib import Path

from kubus.cluster.keys.generation import prepare_keys
from kubus.cluster.keys.machine_bundle import create_bundle
from kubus.cluster.provider import layout
from kubus.cluster.provider.record import Record
from kubus.runtime.system import deletion


def generate_bundles(record: Record, data_dir: Path) -> dict[str, str]:
    """Return the bundles by machine. The keys exist only in them. Raises OSError."""
    config = layout.config_for_containers(record)
    # A kill leaves the keys in the data directory, where a purge finds them.
    (data_dir / "pki").mkdir(exist_ok=True)
    scratch = Path(tempfile.mkdtemp(prefix="bundles-", dir=data_dir / "pki"))
    try:
        prepare_keys(scratch, config, ())
        return {each.name: create_bundle(scratch, config, list(each.nodes)).decode() for each in record.machines}
    finally:
        deletion.remove_tree(scratch, inside=data_dir)
