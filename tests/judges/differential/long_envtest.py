"""Starts the real programs and those of `kubus envtest` with envtest's command lines, and compares what a client sees.

The regular tests compare the drop-in with tests/processes/envtest/expected.yaml. To update that file from the real
programs, run `python -m tests.judges.differential.long_envtest`.
"""

import tempfile
from pathlib import Path

import pytest
import yaml

from tests.judges.differential import reference
from tests.processes.envtest import contract
from tests.processes.envtest.control_plane import create_assets, programs_in, real_programs

pytestmark = pytest.mark.long

HEADER = "# What a client sees with the real programs. Written by `python -m tests.judges.differential.long_envtest`.\n"


@pytest.mark.parametrize("name", contract.RECORDERS)
def test_a_client_sees_the_same_as_with_the_real_programs(name: str, tmp_path: Path):
    real = contract.RECORDERS[name](real_programs(), tmp_path)
    assets = create_assets(tmp_path, "--kubernetes-version", reference.VERSION)
    assert contract.RECORDERS[name](programs_in(assets), tmp_path) == real
    assert contract.expected(name) == real


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        records = {name: record(real_programs(), Path(directory)) for name, record in contract.RECORDERS.items()}
    contract.EXPECTED_FILE.write_text(HEADER + yaml.safe_dump(records, width=110))
