"""Finds the Services and Pods with a port that leads elsewhere. Their status does not show it, and Events expire."""

import asyncio
from collections.abc import Sequence

import msgspec

from kubus.api.machine.port_claims import CONFLICTS_KEY
from kubus.bus import BusError
from kubus.cluster.client.actor_problems import HEALTH_TIMEOUT_S
from kubus.cluster.client.machine import SERVING, Machine, MachineStatus
from kubus.diagnosis.model import Cause, Diagnosis, Health
from kubus.diagnosis.problems import Problem
from kubus.runtime.messages import InspectRequest

_RESOURCE_AND_KIND_BY_ROLE = {"kubelet": ("pods", "Pod"), "proxy": ("services", "Service")}


async def find_port_conflicts(survey: Sequence[MachineStatus], namespace: str | None = None) -> list[Problem]:
    """Return one problem for each object, from what the kubelets and proxies observe now."""
    actors = [
        (each.machine, actor)
        for each in survey
        for actor in (each.status.actors if each.status else ())
        if actor.role in _RESOURCE_AND_KIND_BY_ROLE and actor.health == SERVING
    ]
    answers = await asyncio.gather(*(_read_conflicts(machine, actor.name) for machine, actor in actors))
    found: dict[tuple[str, str, str], set[str]] = {}
    for (_, actor), conflicts in zip(actors, answers, strict=True):
        for key, messages in conflicts.items():
            if not namespace or key.startswith(f"{namespace}/"):
                found.setdefault((*_RESOURCE_AND_KIND_BY_ROLE[actor.role], key), set()).update(messages)
    return [_problem(*subject, messages) for subject, messages in sorted(found.items())]


def _problem(resource: str, kind: str, key: str, messages: set[str]) -> Problem:
    namespace, _, name = key.partition("/")
    cause = Cause(f"{kind} {key}", "; ".join(sorted(messages)))
    return Problem(resource, namespace, name, Diagnosis(Health.FAILED, (cause,)))


async def _read_conflicts(machine: Machine, actor: str) -> dict[str, list[str]]:
    try:
        reply = await machine.client.request(machine.endpoint_of(actor), InspectRequest(), timeout_s=HEALTH_TIMEOUT_S)
    except BusError:  # the supervisor's health checks report an actor that does not respond
        return {}
    return msgspec.convert(reply.state.get(CONFLICTS_KEY, {}), dict[str, list[str]])
