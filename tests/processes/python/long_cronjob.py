"""The chaos test of examples/cronjob, with real processes."""

import re
import subprocess

import pytest

from tests.processes.python.cronjob_deadlock import EXAMPLE, FAILED, PASSED, with_deadlock
from tests.support import installed

pytestmark = [pytest.mark.long, pytest.mark.processes, pytest.mark.timeout(400)]


@pytest.mark.parametrize("has_deadlock", [False, True])
def test_the_script_passes_unless_a_deadlock_is_planted(tmp_path, has_deadlock):
    directory = with_deadlock(tmp_path) if has_deadlock else EXAMPLE
    command = [installed.bin_directory() / "python", "run_chaos.py"]
    result = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, text=True)
    print(result.stdout)
    assert re.match(FAILED if has_deadlock else PASSED, result.stdout) and bool(result.returncode) == has_deadlock
