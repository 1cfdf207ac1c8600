"""Keeps the list of `kubus problems` up to date while a browser shows the dashboard."""

import asyncio
from collections.abc import Sequence
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.bus import BusError
from kubus.cluster.client.machine import Machine, MachineStatus
from kubus.dashboard.state import DashboardState
from kubus.diagnosis.custom_actors import find_failing_actors
from kubus.diagnosis.model import Health
from kubus.diagnosis.port_conflicts import find_port_conflicts
from kubus.diagnosis.problems import Problem, find_problems

# Each pass lists the whole cluster, so a pause is many times as long as the pass.
PAUSE_FACTOR, MIN_PAUSE_S, MAX_PAUSE_S = 20, 3.0, 30.0
MAX_SHOWN_PROBLEMS = 100  # the page counts the others, and names the command that prints them


async def poll_problems(state: DashboardState, api: ApiClient, machine: Machine, has_browser: asyncio.Event) -> None:
    loop = asyncio.get_running_loop()
    while await has_browser.wait():
        began_s = loop.time()
        try:
            survey = [MachineStatus(machine, await machine.processes())]
            reported = await find_failing_actors(api, survey) + await find_port_conflicts(survey)
            state.set_row("problems", "", problems_row(reported + await find_problems(api)))
            took_s = loop.time() - began_s
        except (ApiError, BusError) as error:
            state.set_row("problems", "", problems_row([]) | {"error": error.message})
            took_s = 0.0
        await asyncio.sleep(min(max(PAUSE_FACTOR * took_s, MIN_PAUSE_S), MAX_PAUSE_S))


def problems_row(problems: Sequence[Problem]) -> dict[str, Any]:
    items = [
        {
            "resource": problem.resource,
            "key": f"{problem.namespace}/{problem.name}".removeprefix("/"),
            "health": problem.diagnosis.health,
            "subject": problem.diagnosis.causes[0].subject,
            "lines": [line.strip() for line in str(problem).splitlines()],
        }
        for problem in problems[:MAX_SHOWN_PROBLEMS]
    ]
    failed = sum(problem.diagnosis.health is Health.FAILED for problem in problems)
    return {"items": items, "total": len(problems), "failed": failed}
