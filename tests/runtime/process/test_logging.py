"""The modules that logging imports, and the detection of a blocked log."""

import contextlib
import io
import os
import subprocess
import sys

import pytest
import structlog

from kubus.runtime.process import logging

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


def test_the_log_is_blocked_while_its_pipe_is_full(monkeypatch):
    monkeypatch.setattr("logging.basicConfig", lambda **options: None)
    before, (reader, writer) = structlog.get_config(), os.pipe()
    os.set_blocking(writer, False)
    try:
        with open(reader, "rb", buffering=0) as source, open(writer, "w") as stream:
            logging.configure_logging(stream=stream)
            assert not logging.is_blocked()
            with contextlib.suppress(BlockingIOError):
                while True:
                    os.write(writer, bytes(4096))
            assert logging.is_blocked()
            source.read(1 << 20)
            assert not logging.is_blocked()
        logging.configure_logging(stream=io.StringIO())
        assert not logging.is_blocked()
    finally:
        structlog.configure(**before)
