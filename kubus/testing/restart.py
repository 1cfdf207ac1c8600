"""Runs pytest's command line again in a child process, which has the suite's environment from its start.

The first process owns the cluster and runs no test. The child uses that cluster, and makes all reports.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from typing import Any

import pytest

from kubus.harness.suite import SuiteCluster

VARIABLE = "KUBUS_RESTARTED_SUITE"  # JSON with the data directory, and the description of the cluster
PYTEST_PROGRAMS = ("pytest", "py.test")


def can_restart(config: pytest.Config) -> bool:
    """A program that calls `pytest.main()` would run twice, and a second debugger would need the first one's port."""
    if "pydevd" in sys.modules:
        return False
    program = Path(sys.argv[0] if sys.argv else "")
    is_pytest = program.name in PYTEST_PROGRAMS or program.parts[-2:] == ("pytest", "__main__.py")
    return is_pytest and tuple(sys.argv[1:]) == tuple(config.invocation_params.args)


def run_again(config: pytest.Config, cluster: SuiteCluster, description: dict[str, Any]) -> int:
    """Return the exit status of the child. Raises OSError."""
    from kubus.harness.suite_command import run_command

    if capture := config.pluginmanager.get_plugin("capturemanager"):
        capture.stop_global_capturing()
    handover = json.dumps(description | {"data_dir": str(cluster.data_dir)})
    command = cluster.prepare_command([sys.executable, *sys.orig_argv[1:]])
    return run_command(command, cluster.prepare_environment() | {VARIABLE: handover}).status


def take_handover(*, shares_cluster: bool) -> dict[str, Any] | None:
    """Return what the first process has passed to this one. With `shares_cluster`, xdist's workers get it too."""
    text = os.environ.get(VARIABLE) if shares_cluster else os.environ.pop(VARIABLE, None)
    handover: dict[str, Any] | None = json.loads(text) if text else None
    return handover if handover and handover["data_dir"] == os.environ.get("KUBUS_DATA_DIR") else None
