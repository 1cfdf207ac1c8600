"""An actor that does not answer could hide a problem."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock

from kubus.bus import DeadlineExceeded
from kubus.diagnosis.custom_actors import find_failing_actors
from kubus.diagnosis.port_conflicts import find_port_conflicts


def test_a_silent_actor_is_listed():
    machine = SimpleNamespace(
        client=SimpleNamespace(request=AsyncMock(side_effect=DeadlineExceeded("late"))), endpoint_of=str
    )
    healths = {"proxy": "serving", "kubelet": "stopped", "greeter": "unhealthy"}
    actors = [
        SimpleNamespace(name=f"{role}@w1", role=role, health=health, last_failure="")
        for role, health in healths.items()
    ]
    survey = [SimpleNamespace(machine=machine, status=SimpleNamespace(actors=actors))]
    problems = asyncio.run(find_port_conflicts(survey)) + asyncio.run(find_failing_actors(None, survey))
    assert list(map(str, problems)) == [
        "Actor proxy@w1 is progressing: it does not respond, so its port conflicts are unknown",
        "Actor greeter@w1 is progressing: it does not respond, so its failures are unknown",
    ]
