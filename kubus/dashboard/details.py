"""Reads the content of the side panel on demand: the Events, history, problems, state and log of the selection."""

import asyncio
import itertools
import json
import os
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.objects.pods import MIRROR_ANNOTATION, container_statuses
from kubus.bus import BusError, Client, Directory, ipc_endpoint
from kubus.bus.address import role_of
from kubus.cluster.client.method_calls import NON_ACTOR_ROLE
from kubus.cluster.history.reader import UnknownResourceError, object_history, recent_history
from kubus.cluster.history.revisions import History, Revision
from kubus.cluster.history.text import describe_cause
from kubus.dashboard.rows import diagnosis_row
from kubus.diagnosis.model import ContainerLog
from kubus.diagnosis.reader import Diagnostician, read_log
from kubus.diagnosis.redaction import plain_text
from kubus.diagnosis.rules import diagnose
from kubus.runtime.messages import Inspection, InspectRequest
from kubus.runtime.objects import Object
from kubus.tracing.model import NoTraceError
from kubus.tracing.reader import ObjectReader

TIMEOUT_S = 5.0  # for each section of the panel; after that, the section shows an error
LOG_LINES = 12  # as many as fit in the panel
MAX_LOG_BYTES = 16 * 1024  # longer output is truncated
INSPECT_TIMEOUT_S = 1.0  # short, because the log of a paused or crashed actor is sent together with its state
ACTOR_LOG_LINES = 30  # the newest lines; `kubus logs` prints older ones
MAX_LINE_LENGTH = 2000  # characters of a line of an actor's log, which can hold a traceback; the middle is cut out
MAX_STATE_FIELDS = 150  # enough for all controllers and caches of a controller manager; the rest is counted
MAX_EVENTS = 10  # the newest Events of an object
MAX_REVISIONS = 30  # the newest revisions; `kubus history` prints older ones
MAX_CHANGES = 12  # changed fields listed for each revision
MAX_VALUE_LENGTH = 160  # characters of a changed value; the rest is cut off
_PROCESS_FIELDS = ("name", "pid", "state")  # of an actor's state; the panel already shows them


class DetailReader:
    def __init__(self, api: ApiClient, client: Client, directory: Callable[[], Directory], data_dir: Path) -> None:
        """Create the reader. `directory` returns the current actors, because control-plane nodes can join and leave."""
        self._api = api
        self._client = client
        self._directory = directory
        self._data_dir = data_dir

    async def recent_changes(self) -> Object:
        """Return the section with the latest revisions of all objects."""
        history = recent_history(self._client, self._directory(), MAX_REVISIONS, conditions_by_type=True)
        return await _section(_revision_rows(history))

    async def describe(self, resource: str, key: str) -> Object:
        """Return the panel's sections for the object `[NAMESPACE/]NAME`. Each section has `items` or an `error`."""
        namespace, _, name = key.rpartition("/")
        history = object_history(
            self._client, self._directory(), resource, name, namespace, limit=MAX_REVISIONS, conditions_by_type=True
        )
        readers = {"history": _revision_rows(history), "events": self._events(resource, name, namespace)}
        readers["findings"] = self._findings(resource, name, namespace)
        if resource == "pods":
            readers["log"] = self._log(name, namespace)
        return dict(zip(readers, await asyncio.gather(*map(_section, readers.values())), strict=True))

    async def describe_actor(self, name: str) -> Object:
        """Return the panel's sections for an actor on this machine. The caller must have checked the name."""
        sections = {} if role_of(name) == NON_ACTOR_ROLE else {"state": await _section(self._actor_state(name))}
        try:
            return sections | {"log": {"items": _read_log_entries(self._data_dir / "logs" / f"{name}.log")}}
        except OSError as error:
            return sections | {"log": {"error": f"cannot read {error.filename}: {error.strerror}"}}

    async def _actor_state(self, name: str) -> list[Object]:
        endpoint = ipc_endpoint(self._directory().run_dir, name, "control")
        response: Inspection = await self._client.request(endpoint, InspectRequest(), timeout_s=INSPECT_TIMEOUT_S)
        fields = _state_fields({key: value for key, value in response.state.items() if key not in _PROCESS_FIELDS})
        shown = list(itertools.islice(fields, MAX_STATE_FIELDS))
        omitted = sum(1 for _ in fields)
        return [*shown, {"path": "…", "value": f"{omitted} more"}] if omitted else shown

    async def _findings(self, resource: str, name: str, namespace: str) -> list[Object]:
        diagnosis = await ObjectReader(self._client, self._directory()).diagnose(f"{resource}/{name}", namespace)
        return [diagnosis_row(diagnosis)] if diagnosis else []

    async def _log(self, name: str, namespace: str) -> list[Object]:
        """Return the log that explains a Pod's problem, or else that of a container that has started."""
        pod: Object = await self._api.get("pods", name, namespace)
        (diagnosis,) = await Diagnostician(self._api).evaluate(diagnose, [pod], explains=True)
        started = (
            ContainerLog(namespace, name, status["name"], previous=False)
            for state in ("running", "terminated")
            for status in container_statuses(pod)
            if state in (status.get("state") or {})
        )
        if (log := diagnosis.log or next(started, None)) is None:
            return []
        text = plain_text(await read_log(self._api, log, LOG_LINES, MAX_LOG_BYTES))
        return [{"container": log.container, "previous": log.previous, "text": text}]

    async def _events(self, resource: str, name: str, namespace: str) -> list[Object]:
        escaped = name.replace("\\", "\\\\").replace(",", "\\,").replace("=", "\\=")
        found = await self._api.list("events", namespace or None, field_selector=f"involvedObject.name={escaped}")
        events = [each for each in found["items"] if _is_kind_of(each["involvedObject"], resource)]
        if current := await none_if_not_found(self._api.get(resource, name, namespace or None)):
            metadata = current["metadata"]
            # The kubelet identifies its Node by the name, and a static Pod by the hash of its manifest.
            own = {None, "", metadata["uid"], name, (metadata.get("annotations") or {}).get(MIRROR_ANNOTATION)}
            events = [each for each in events if each["involvedObject"].get("uid") in own]
        rows = map(_event_row, events)
        return sorted(rows, key=lambda row: (row["at"], row["warning"]))[::-1][:MAX_EVENTS]


async def _section(reader: Awaitable[list[Object]]) -> Object:
    try:
        async with asyncio.timeout(TIMEOUT_S):
            return {"items": await reader}
    except (ApiError, BusError) as error:
        return {"error": error.message}
    except (UnknownResourceError, NoTraceError) as error:
        return {"error": str(error)}
    except TimeoutError:
        return {"error": f"the API server did not respond within {TIMEOUT_S:.0f} s"}


async def _revision_rows(reader: Awaitable[History]) -> list[Object]:
    """Return the warnings of a history, and then its revisions, newest first."""
    history = await reader
    return [*({"warning": text} for text in history.warnings), *map(revision_row, reversed(history))]


def revision_row(revision: Revision) -> Object:
    """Convert a revision to the data that the panel displays. The row omits the object, which can be large."""
    changes = [(each.path, _format_value(each.old), _format_value(each.new)) for each in revision.changes[:MAX_CHANGES]]
    return {
        "resource": revision.resource,
        "key": f"{revision.namespace}/{revision.name}".removeprefix("/"),
        "version": revision.resource_version,
        "at": revision.time and revision.time.timestamp(),
        "event": revision.event,
        "request": f"{revision.verb} {revision.subresource}".rstrip(),
        "author": revision.author,
        "trigger": describe_cause(revision.trigger) if revision.trigger else "",
        "notes": revision.notes,
        "changes": changes,
        "omitted": len(revision.changes) - len(changes),
    }


def _state_fields(state: dict[Any, Any], prefix: str = "") -> Iterator[Object]:
    """Yield the path and value of each field of an actor's state. A mapping that is too long for one value is split."""
    for key, value in state.items():
        text = _format_value(value) or "null"
        if isinstance(value, dict) and len(text) > MAX_VALUE_LENGTH:
            yield from _state_fields(value, f"{prefix}{key}.")
        else:
            yield {"path": f"{prefix}{key}"[:MAX_VALUE_LENGTH], "value": text}


def _read_log_entries(path: Path) -> list[Object]:
    """Return the last lines of an actor's log, newest first."""
    with path.open("rb") as log:
        start = log.seek(max(0, os.fstat(log.fileno()).st_size - MAX_LOG_BYTES))
        lines = log.read(MAX_LOG_BYTES).decode(errors="replace").rstrip("\n").split("\n")
    if start and len(lines) > 1:
        del lines[0]  # it begins in the middle
    return [_log_entry(line) for line in reversed(lines[-ACTOR_LOG_LINES:]) if line]


def _log_entry(line: str) -> Object:
    try:
        fields = json.loads(line)
        at, level, event = (str(fields.pop(key)) for key in ("timestamp", "level", "event"))
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:  # from `print`, or from containerd
        return {"at": None, "level": "", "event": "", "text": _shorten_line(line)}
    text = " ".join(f"{key}={value}" for key, value in fields.items() if key != "actor")
    return {"at": at, "level": level, "event": _shorten_line(event), "text": _shorten_line(text)}


def _shorten_line(line: str) -> str:
    text, half = plain_text(line), MAX_LINE_LENGTH // 2
    return text if len(text) <= MAX_LINE_LENGTH else f"{text[:half]} … {text[-half:]}"


def _format_value(value: Any) -> str | None:
    if value is None:
        return None
    text = json.dumps(value, ensure_ascii=False, skipkeys=True, default=repr)  # an actor's state need not be JSON
    return text if len(text) <= MAX_VALUE_LENGTH else f"{text[:MAX_VALUE_LENGTH]}…"


def _is_kind_of(reference: Object, resource: str) -> bool:
    """Return whether an object reference, which has only a kind, refers to a resource such as `deployments.apps`."""
    kind = str(reference.get("kind", "")).lower()
    return resource.partition(".")[0] in (kind, f"{kind}s", f"{kind}es", f"{kind[:-1]}ies")


def _event_row(event: Object) -> Object:
    series = event.get("series") or {}
    at = series.get("lastObservedTime") or event.get("lastTimestamp") or event["metadata"]["creationTimestamp"]
    return {
        "at": at,
        "warning": event.get("type") == "Warning",
        "reason": event.get("reason", ""),
        "message": plain_text(event.get("message", "")),
        "count": series.get("count") or event.get("count") or 1,
    }
