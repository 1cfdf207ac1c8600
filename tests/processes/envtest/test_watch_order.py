"""Tests that a suite's informers receive a change no later than the client that made it."""

import contextlib
import select
from pathlib import Path

import pytest

from tests.processes.envtest.contract import DEFAULT, named
from tests.processes.envtest.control_plane import ControlPlane, programs_in

pytestmark = pytest.mark.processes

CONFIG_MAPS = f"{DEFAULT}/configmaps"
ROUNDS = 100


def count_late_events(plane: ControlPlane) -> int:
    """Return how many writes were answered before their watch event was sent."""
    admin, late = plane.admin, 0
    admin.create(CONFIG_MAPS, named("first"))
    with contextlib.closing(admin.connect()) as connection:
        connection.request("GET", f"{CONFIG_MAPS}?watch=1")
        events = connection.getresponse()
        events.readline()
        for method, path, body in ROUNDS * [("POST", CONFIG_MAPS, named("a")), ("DELETE", f"{CONFIG_MAPS}/a", None)]:
            assert admin.request(method, path, body)[0] < 300
            late += not select.select([connection.sock], [], [], 0)[0]
            events.readline()
    return late


def test_a_watch_event_is_sent_before_the_response_to_its_write(assets: Path, tmp_path: Path):
    with ControlPlane(programs_in(assets), tmp_path) as plane:
        assert count_late_events(plane) == 0
