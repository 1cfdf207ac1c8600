"""Asks an actor for its state. Its silence is a problem, because it could hide any other."""

from typing import Any

from kubus.bus import BusError
from kubus.cluster.client.actor_problems import HEALTH_TIMEOUT_S
from kubus.cluster.client.machine import SERVING, Machine
from kubus.diagnosis.model import Cause, Diagnosis, Health
from kubus.diagnosis.problems import Problem
from kubus.runtime.messages import InspectRequest

EXPECTED_TO_RESPOND = (SERVING, "unhealthy", "paused")


async def inspect_actor(machine: Machine, actor: str) -> dict[str, Any] | None:
    """Return None if the actor does not respond."""
    try:
        reply = await machine.client.request(machine.endpoint_of(actor), InspectRequest(), timeout_s=HEALTH_TIMEOUT_S)
    except BusError:
        return None
    return dict(reply.state)


def actor_problem(actor: str, text: str, health: Health = Health.FAILED) -> Problem:
    return Problem("actor", "", actor, Diagnosis(health, (Cause(f"Actor {actor}", text),)))


def silent_actor(actor: str, unknown: str) -> Problem:
    return actor_problem(actor, f"it does not respond, so {unknown} are unknown", Health.PROGRESSING)
