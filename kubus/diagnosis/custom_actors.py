"""Finds the custom actors that keep failing. Their objects may look fine, because nothing updates their status."""

import asyncio
from collections.abc import Sequence

import msgspec

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.cluster.client.actor_problems import BUILT_IN_ROLES, HEALTH_TIMEOUT_S, MAX_CRASHES
from kubus.cluster.client.machine import SERVING, Machine, MachineStatus
from kubus.diagnosis.model import Cause, Diagnosis, Health
from kubus.diagnosis.problems import Problem
from kubus.diagnosis.reader import describe_unredacted, read_redactor
from kubus.runtime.messages import InspectRequest
from kubus.runtime.own_methods import WORK_REPORT_KEY, WorkReport
from kubus.runtime.supervisor.messages import ChildStatus

RESOURCE = "actor"
RECOVERED_UPTIME_S = 10.0  # an actor in a crash loop serves briefly after each restart


async def find_failing_actors(
    api: ApiClient, survey: Sequence[MachineStatus], namespace: str | None = None
) -> list[Problem]:
    """Return one problem for each actor. With a namespace, only its keys count. Raises BusError."""
    checks = {
        actor.name: _find_failure(each.machine, actor, namespace)
        for each in survey
        for actor in (each.status.actors if each.status else ())
        if actor.role not in BUILT_IN_ROLES
    }
    failures = dict(zip(checks, await asyncio.gather(*checks.values()), strict=True))
    if not any(failures.values()):
        return []
    try:
        redactor = await read_redactor(api)
        texts = {name: redactor.redact(text) for name, text in failures.items() if text}
    except ApiError as error:
        texts = {name: describe_unredacted(error) for name, text in failures.items() if text}
    return [
        Problem(RESOURCE, "", name, Diagnosis(Health.FAILED, (Cause(f"Actor {name}", text),)))
        for name, text in texts.items()
    ]


async def _find_failure(machine: Machine, actor: ChildStatus, namespace: str | None) -> str:
    is_crashing = actor.last_failure and actor.restarts >= MAX_CRASHES and actor.uptime_s < RECOVERED_UPTIME_S
    if not namespace and (actor.health == "failed" or (is_crashing and actor.health != "stopped")):
        return f"it keeps crashing: {actor.last_failure or actor.reason}"
    if actor.health != SERVING:
        return ""
    try:
        reply = await machine.client.request(
            machine.endpoint_of(actor.name), InspectRequest(), timeout_s=HEALTH_TIMEOUT_S
        )
    except BusError:  # the supervisor's health checks report an actor that does not respond
        return ""
    failures = msgspec.convert(reply.state.get(WORK_REPORT_KEY, {}), WorkReport).lasting_failures
    return failures.get(namespace, "") if namespace else next(iter(failures.values()), "")
