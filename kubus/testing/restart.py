"""Runs pytest's command line again in a child process, which has the suite's environment from its start.

pytest imports its plugins before any of them sees the command line, and nothing tells what they have read by then.
The first process therefore only owns the cluster. The child runs the tests, and makes all reports.
"""

import json
import os
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

VARIABLE = "KUBUS_RESTARTED_SUITE"  # JSON with the description of the cluster
PYTEST_PROGRAMS = ("pytest", "py.test")


def can_restart(config: pytest.Config) -> bool:
    """A program that calls `pytest.main()` would run twice, and a second debugger would need the first one's port."""
    if "pydevd" in sys.modules:
        return False
    program = Path(sys.argv[0] if sys.argv else "")
    is_pytest = program.name in PYTEST_PROGRAMS or program.parts[-2:] == ("pytest", "__main__.py")
    return is_pytest and tuple(sys.argv[1:]) == tuple(config.invocation_params.args)


def run_again(
    config: pytest.Config, environment: Mapping[str, str], enter: Callable[[], None] | None, handover: dict[str, Any]
) -> int:
    """Return the exit status of the child. Raises OSError."""
    from kubus.harness.suite_command import run_command

    if capture := config.pluginmanager.get_plugin("capturemanager"):
        capture.stop_global_capturing()
    command = [sys.executable, *sys.orig_argv[1:]]
    return run_command(command, {**environment, VARIABLE: json.dumps(handover)}, enter).status


def take_handover() -> dict[str, Any] | None:
    """Return what the first process has passed to this one, and to none of its children."""
    handover: dict[str, Any] | None = json.loads(os.environ.pop(VARIABLE, "null"))
    return handover
