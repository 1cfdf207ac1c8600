"""Finds the custom actors that keep failing. Their objects may look fine, because nothing updates their status."""

import asyncio
from collections.abc import Sequence

import msgspec

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.cluster.client.actor_problems import BUILT_IN_ROLES, MAX_CRASHES
from kubus.cluster.client.machine import Machine, MachineStatus
from kubus.diagnosis.inspections import EXPECTED_TO_RESPOND, actor_problem, inspect_actor, silent_actor
from kubus.diagnosis.problems import Problem
from kubus.diagnosis.reader import describe_unredacted, read_redactor
from kubus.runtime.own_methods import WORK_REPORT_KEY, WorkReport
from kubus.runtime.supervisor.messages import ChildStatus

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
    silent = [silent_actor(name, "its failures") for name, text in failures.items() if text is None]
    if not any(failures.values()):
        return silent
    try:
        redactor = await read_redactor(api)
        texts = {name: redactor.redact(text) for name, text in failures.items() if text}
    except ApiError as error:
        texts = {name: describe_unredacted(error) for name, text in failures.items() if text}
    return [actor_problem(name, text) for name, text in texts.items()] + silent


async def _find_failure(machine: Machine, actor: ChildStatus, namespace: str | None) -> str | None:
    """Return None if the actor does not respond."""
    is_crashing = actor.last_failure and actor.restarts >= MAX_CRASHES and actor.uptime_s < RECOVERED_UPTIME_S
    if not namespace and (actor.health == "failed" or (is_crashing and actor.health != "stopped")):
        return f"it keeps crashing: {actor.last_failure or actor.reason}"
    if actor.health not in EXPECTED_TO_RESPOND:
        return ""
    if (state := await inspect_actor(machine, actor.name)) is None:
        return None
    failures = msgspec.convert(state.get(WORK_REPORT_KEY, {}), WorkReport).lasting_failures
    return failures.get(namespace, "") if namespace else next(iter(failures.values()), "")
