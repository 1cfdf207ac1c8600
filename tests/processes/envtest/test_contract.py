"""Checks that a client of the programs of `kubus envtest` sees what it sees with the real etcd and kube-apiserver."""

from pathlib import Path

import pytest

from tests.judges.differential import reference
from tests.processes.envtest import contract
from tests.processes.envtest.control_plane import create_assets, programs_in

pytestmark = pytest.mark.processes


@pytest.mark.parametrize("name", contract.RECORDERS)
def test_a_client_sees_what_the_real_programs_show(name: str, tmp_path: Path):
    assets = create_assets(tmp_path, "--kubernetes-version", reference.VERSION)
    assert contract.RECORDERS[name](programs_in(assets), tmp_path) == contract.expected(name)
