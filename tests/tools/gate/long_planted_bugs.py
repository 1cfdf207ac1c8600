"""A bug that is committed to a clone of the repository turns a required unit red, for the expected reason."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.pages import ROOT
from tests.tools.gate.record import LOGS, RECORD
from tests.tools.gate.units import all_units

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

BUGS = [
    pytest.param(
        "actors/state/raft/leader.py",
        ("index = node.members.quorum_match_index(match)", "index = node.log.stable"),
        "components",
        "AssertionError: seed ",
        id="Raft commits without a quorum",
    ),
    pytest.param(
        "actors/kubelet/eviction/eviction.py",
        ("if limit and _is_disk_backed(volume)", "if limit and not _is_disk_backed(volume)"),
        "nodes",
        "FAILED tests/containers/nodes/test_node_pressure.py::test_pods_that_exceed_their_local_storage_are_evicted",
        id="the kubelet ignores the limit of a volume",
    ),
    pytest.param(
        "actors/kubelet/pods/pod.py",
        (r"{container_name}\0{image}", r"{image}\0{container_name}"),
        "upgrade",
        "] == [0, 0]\nE ",  # the restart counts
        id="an upgrade restarts containers",
    ),
]


@pytest.mark.parametrize(("file", "edit", "unit", "symptom"), BUGS)
def test_a_planted_bug_turns_a_unit_red(tmp_path, file, edit, unit, symptom):
    assert all_units()[unit].is_required
    subprocess.run(["git", "clone", "--quiet", ROOT, tmp_path], check=True)
    source = (tmp_path / file).read_text()
    assert source.count(edit[0]) == 1, f"adapt the bug to the current source of {file}"
    (tmp_path / file).write_text(source.replace(*edit))
    author = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    subprocess.run(["git", *author, "commit", "--quiet", "--all", "--message=plant"], cwd=tmp_path, check=True)

    command = [sys.executable, "-m", "tests.tools.gate", "--exitfirst", unit]
    assert subprocess.run(command, cwd=tmp_path, env=os.environ | {"KUBUS_TEST_WHEEL": "1"}).returncode == 1
    assert json.loads((tmp_path / RECORD).read_text())[unit]["outcome"] == "failed"
    assert symptom in (tmp_path / LOGS / f"{unit}.log").read_text()
