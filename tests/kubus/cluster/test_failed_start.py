"""Tests for the state in which a failed `kubus up` leaves its data directory."""

from types import SimpleNamespace

import pytest

from kubus.cluster import exits
from kubus.cluster.up import bringup
from kubus.runtime.supervisor.datadir import DataDir

pytestmark = pytest.mark.processes


def test_data_directory_is_unlocked_when_the_failure_is_reported(tmp_path, monkeypatch):
    def fail_to_start(*arguments):
        raise bringup.StartupError("the port is in use", exits.BAD_CONFIG)

    def lock_and_record(message, status):
        DataDir(tmp_path / "data").close()
        reported.append((message, status))

    reported = []
    monkeypatch.setattr(bringup, "_serve_locked_data_dir", fail_to_start)
    status = bringup.serve(SimpleNamespace(data_dir=tmp_path / "data"), SimpleNamespace(failed=lock_and_record))
    assert (status, reported) == (exits.BAD_CONFIG, [("the port is in use", exits.BAD_CONFIG)])
