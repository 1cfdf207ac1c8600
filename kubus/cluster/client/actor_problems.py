"""Reads what keeps an actor from working: why it does not start, or the problems that it reports while it runs."""

import json
import os
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from kubus.api.addresses import DNS, ROLES
from kubus.bus.address import Directory
from kubus.bus.client import Client
from kubus.bus.errors import BusError
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE
from kubus.runtime.messages import HealthRequest
from kubus.runtime.problems import MAX_PROBLEM_CHARS
from kubus.runtime.process.stack_dump import location_in_traceback
from kubus.runtime.supervisor.messages import ChildStatus

HEALTH_TIMEOUT_S = 2.0  # short, so that a paused actor does not delay the caller for long
MAX_CRASHES = 3  # before a command stops waiting; the supervisor itself gives up only after half a minute
LOG_TAIL_BYTES = 64 * 1024  # holds the last error with its traceback
RECENT_WARNINGS_S = 330.0  # a little longer than the interval at which a lasting failure is logged again
MAX_WARNING_KINDS = 3  # for each actor, so that the status still fits on a screen
STANDARD_LOG_FIELDS = frozenset({"actor", "event", "exception", "level", "timestamp"})
BUILT_IN_ROLES = frozenset({*ROLES, DNS, NON_ACTOR_ROLE})


async def fetch_problems(client: Client, directory: Directory, actor: ChildStatus) -> list[str]:
    """Return one line for each problem of a running actor."""
    if actor.role == NON_ACTOR_ROLE or actor.health not in ("starting", "serving") or not actor.pid:
        return []
    try:
        health = await client.request(directory.control(actor.name), HealthRequest(), timeout_s=HEALTH_TIMEOUT_S)
    except BusError:  # the supervisor's health checks report an actor that does not respond
        return []
    return [_printable(line) for line in health.detail.splitlines()]


class ActorFailedError(Exception):
    """An actor that a command waits for does not start. The message gives the cause."""


def check_actors_are_starting(data_dir: Path, actors: Iterable[ChildStatus], earlier_restarts: int = 0) -> None:
    """Raise ActorFailedError if the supervisor has given up on an actor, or if the actor keeps crashing."""
    for actor in actors:
        if actor.health == "failed":
            raise ActorFailedError(f"{actor.name} failed: {_printable(actor.reason)}")
        if actor.health == "backoff" and actor.restarts - earlier_restarts >= MAX_CRASHES:
            cause = _last_logged_error(data_dir, actor) or actor.reason
            raise ActorFailedError(f"{actor.name} keeps crashing: {_printable(cause)}")


def recent_warnings(data_dir: Path, actor: ChildStatus, now_s: float) -> list[str]:
    """Return one line for each kind of warning or error that the actor's present process has logged recently.

    This shows the user every failure that has no Event, condition or problem of its own. The newest kind comes last.
    """
    since = datetime.fromtimestamp(now_s - min(actor.uptime_s, RECENT_WARNINGS_S), UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")
    by_event: dict[str, list[dict[str, Any]]] = {}
    for record in _last_records(data_dir, actor):
        if record.get("level") in ("warning", "error") and str(record.get("timestamp", "")) >= since:
            event = str(record.get("event"))
            by_event[event] = [*by_event.pop(event, ()), record]
    for event in ("degraded", "request denied"):
        by_event.pop(event, None)  # the status shows these while they last; afterwards, their advice would mislead
    return [_describe_warnings(event, records) for event, records in by_event.items()][-MAX_WARNING_KINDS:]


def _describe_warnings(event: str, records: list[dict[str, Any]]) -> str:
    fields = ", ".join(f"{key}={value}" for key, value in records[-1].items() if key not in STANDARD_LOG_FIELDS)
    repeats = f" ({len(records)} times)" if len(records) > 1 else ""
    return _printable(f"{event}{repeats}{fields and ': '}{fields}")[:MAX_PROBLEM_CHARS]


def _last_logged_error(data_dir: Path, actor: ChildStatus) -> str:
    """Return the last error in an actor's log, or "" if there is none."""
    errors = [record for record in _last_records(data_dir, actor) if record.get("level") == "error"]
    if not errors:
        return ""
    location = location_in_traceback(str(errors[-1].get("exception", "")))
    return str(errors[-1].get("error") or errors[-1].get("event")) + (location and f" at {location}")


def _last_records(data_dir: Path, actor: ChildStatus) -> Iterator[dict[str, Any]]:
    try:
        with (data_dir / "logs" / f"{actor.name}.log").open("rb") as log:
            log.seek(max(0, os.fstat(log.fileno()).st_size - LOG_TAIL_BYTES))
            lines = log.read(LOG_TAIL_BYTES).splitlines()
    except OSError:  # the actor has not started yet, and the supervisor's status says so
        return
    for line in lines:
        try:
            record = json.loads(line)
        except ValueError, RecursionError:  # an actor may also print plain text
            continue
        if isinstance(record, dict):
            yield record


def _printable(text: str) -> str:
    """Remove control characters. A custom actor controls the text, which is printed to a terminal."""
    return "".join(filter(str.isprintable, text.replace("\n", " ")))
