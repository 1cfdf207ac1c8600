"""Reads what keeps an actor from working: why it does not start, or the problems that it reports while it runs."""

import json
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from kubus.api.addresses import DNS, ROLES
from kubus.bus.address import ipc_endpoint
from kubus.bus.blocking import BlockingClient
from kubus.bus.errors import BusError
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE
from kubus.runtime.messages import HealthRequest
from kubus.runtime.supervisor.messages import ChildStatus

HEALTH_TIMEOUT_S = 2.0  # short, so that a paused actor does not delay the caller for long
MAX_CRASHES = 3  # before a command stops waiting; the supervisor itself gives up only after half a minute
LOG_TAIL_BYTES = 64 * 1024  # holds the last error with its traceback
BUILT_IN_ROLES = frozenset({*ROLES, DNS, NON_ACTOR_ROLE})


def fetch_problems(client: BlockingClient, run_dir: Path, actor: ChildStatus) -> list[str]:
    """Return one line for each problem of a running actor on this machine."""
    if actor.role == NON_ACTOR_ROLE or actor.health not in ("starting", "serving") or not actor.pid:
        return []
    try:
        health: Any = client.request(
            ipc_endpoint(run_dir, actor.name, "control"), HealthRequest(), timeout_s=HEALTH_TIMEOUT_S
        )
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
            cause = _last_logged_error(data_dir / "logs" / f"{actor.name}.log") or actor.reason
            raise ActorFailedError(f"{actor.name} keeps crashing: {_printable(cause)}")


def _last_logged_error(path: Path) -> str:
    """Return the last error in an actor's log, or "" if there is none."""
    try:
        with path.open("rb") as log:
            log.seek(max(0, os.fstat(log.fileno()).st_size - LOG_TAIL_BYTES))
            lines = log.read(LOG_TAIL_BYTES).splitlines()
    except OSError:  # the supervisor's reason is reported instead
        return ""
    for line in reversed(lines):
        try:
            record = json.loads(line)
        except ValueError:  # an actor may also print plain text
            continue
        if isinstance(record, dict) and record.get("level") == "error":
            return str(record.get("error") or record.get("event"))
    return ""


def _printable(text: str) -> str:
    """Remove control characters. A custom actor controls the text, which is printed to a terminal."""
    return "".join(filter(str.isprintable, text.replace("\n", " ")))
