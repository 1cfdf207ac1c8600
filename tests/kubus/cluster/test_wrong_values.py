"""No command harms files, processes or another cluster when a name or a path is empty, absolute, `..` or a link."""

import json
import os
import subprocess
import sys
import tempfile

import pytest

from tests.support.pages import ROOT

pytestmark = pytest.mark.processes

SEED = int(os.environ.get("KUBUS_WRONG_VALUES_SEED", "1"))


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", [SEED, *(pytest.param(SEED + step, marks=pytest.mark.long) for step in (1, 2))])
def test_wrong_names_and_paths_leave_the_canaries_untouched(seed):
    isolation = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
    isolation.append("--net" if os.geteuid() == 0 else "--map-current-user")
    if not os.environ.get("CI") and subprocess.run(f"{' '.join(isolation)} true", shell=True).returncode:
        pytest.skip("this user cannot create a PID namespace")
    with tempfile.TemporaryDirectory(dir="/tmp") as top:
        result = subprocess.run(
            [*isolation, sys.executable, "-m", "tests.kubus.cluster.wrong_values", top, str(seed)],
            cwd=ROOT,
            env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DOCKER_HOST": os.environ["DOCKER_HOST"]},  # see conftest.py
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
        )
    assert result.returncode == 0, result.stderr
    report = json.loads(result.stdout)
    assert report["violations"] == [], "\n".join(report["violations"])
    assert report["runs"] > 500
