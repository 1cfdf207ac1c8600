"""Finds the Services and Pods with a port that leads elsewhere. Their status does not show it, and Events expire."""

import asyncio
from collections.abc import Sequence

import msgspec

from kubus.api.machine.port_claims import CONFLICTS_KEY
from kubus.cluster.client.machine import MachineStatus
from kubus.diagnosis.inspections import EXPECTED_TO_RESPOND, inspect_actor, silent_actor
from kubus.diagnosis.model import Cause, Diagnosis, Health
from kubus.diagnosis.problems import Problem

_RESOURCE_AND_KIND_BY_ROLE = {"kubelet": ("pods", "Pod"), "proxy": ("services", "Service")}


async def find_port_conflicts(survey: Sequence[MachineStatus], namespace: str | None = None) -> list[Problem]:
    """Return one problem for each object, from what the kubelets and proxies observe now."""
    actors = [
        (each.machine, actor)
        for each in survey
        for actor in (each.status.actors if each.status else ())
        if actor.role in _RESOURCE_AND_KIND_BY_ROLE and actor.health in EXPECTED_TO_RESPOND
    ]
    answers = await asyncio.gather(*(inspect_actor(machine, actor.name) for machine, actor in actors))
    found: dict[tuple[str, str, str], set[str]] = {}
    silent = []
    for (_, actor), state in zip(actors, answers, strict=True):
        if state is None:
            silent.append(silent_actor(actor.name, "its port conflicts"))
            continue
        for key, messages in msgspec.convert(state.get(CONFLICTS_KEY, {}), dict[str, list[str]]).items():
            if not namespace or key.startswith(f"{namespace}/"):
                found.setdefault((*_RESOURCE_AND_KIND_BY_ROLE[actor.role], key), set()).update(messages)
    return [_problem(*subject, messages) for subject, messages in sorted(found.items())] + silent


def _problem(resource: str, kind: str, key: str, messages: set[str]) -> Problem:
    namespace, _, name = key.partition("/")
    cause = Cause(f"{kind} {key}", "; ".join(sorted(messages)))
    return Problem(resource, namespace, name, Diagnosis(Health.FAILED, (cause,)))
