"""An actor raises its soft limit on open files."""

import subprocess
import sys

import pytest

PROGRAM = """
import resource
from kubus.runtime.process.open_files import raise_open_files_limit
resource.setrlimit(resource.RLIMIT_NOFILE, (256, 1000))
raise_open_files_limit()
print(*resource.getrlimit(resource.RLIMIT_NOFILE))
"""


@pytest.mark.processes
def test_the_soft_limit_is_raised_to_the_hard_limit():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "1000 1000\n"
