"""Gives a machine the certificates of a cluster that was created before its clock was set."""

import datetime
import shutil
import tempfile
from pathlib import Path

from kubus.cluster.keys.pki import RenewalOptions, ensure_pki
from kubus.cluster.up.records import recorded_config


def certificates_of_1970(data_dir: Path) -> dict[str, bytes]:
    """Return certificates for the keys of a control-plane machine, by file name."""
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(data_dir / "pki", Path(copy, "pki"), ignore=shutil.ignore_patterns("*.crt"))
        options = RenewalOptions(datetime.datetime.fromtimestamp(0, datetime.UTC))
        pki = ensure_pki(Path(copy), recorded_config(data_dir), options)
        return {path.name: path.read_bytes() for path in pki.directory.glob("*.crt")}
