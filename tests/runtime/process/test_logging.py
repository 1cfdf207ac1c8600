"""The modules that logging imports."""

import subprocess
import sys

import pytest

SCRIPT = """
import sys
import kubus.images.build_command
import kubus.runtime.process.logging
loaded = [name for name in sys.modules if name.partition(".")[0] in ("rich", "pygments")]
assert not loaded, loaded
kubus.runtime.process.logging.configure_logging(console=True)
kubus.runtime.process.logging.actor_logger("a").error("it says so", exc_info=ValueError("why"))
"""


@pytest.mark.processes
def test_logging_does_not_import_rich():
    done = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 0, done.stderr
    assert "it says so" in done.stderr
    assert "ValueError: why" in done.stderr
