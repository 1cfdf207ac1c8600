"""Reads the content of the side panel on demand: an object's Events and history, and a Pod's problems and log."""

import asyncio
import json
import re
from collections.abc import Awaitable, Callable
from typing import Any
from urllib.parse import urlencode

from kubus.api.client import ApiClient
from kubus.api.client.api_client import path_of
from kubus.api.errors import ApiError
from kubus.bus import BusError, Client, Directory
from kubus.cluster.history.reader import UnknownResourceError, object_history, recent_history
from kubus.cluster.history.revisions import History, Revision
from kubus.cluster.history.text import describe_cause
from kubus.dashboard.diagnosis import diagnose_pod, log_source
from kubus.runtime.objects import Object

TIMEOUT_S = 5.0  # for each section of the panel; after that, the section shows an error
LOG_LINES = 12  # as many as fit in the panel
MAX_LOG_BYTES = 16 * 1024  # longer output is truncated
MAX_EVENTS = 10  # the newest Events of an object
MAX_REVISIONS = 30  # the newest revisions; `kubus history` prints older ones
MAX_CHANGES = 12  # changed fields listed for each revision
MAX_VALUE_LENGTH = 160  # characters of a changed value; the rest is cut off
# Instructions for a terminal (ECMA-48), which a browser would display as text. A size limit can cut off the last one.
_TERMINAL_CODES = re.compile(
    r"\x1b\[[0-?]*[ -/]*[@-~]?"  # colors and cursor movements
    r"|\x1b\][^\x07\x1b\n]*"  # window titles and the targets of links
    r"|\x1b[ -/]*[0-~]"  # other escape sequences
    r"|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]"
)


class DetailReader:
    def __init__(self, api: ApiClient, client: Client, directory: Callable[[], Directory]) -> None:
        """Create the reader. `directory` returns the current actors, because control-plane nodes can join and leave."""
        self._api = api
        self._client = client
        self._directory = directory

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
        if resource == "pods":
            readers |= {"findings": self._findings(name, namespace), "log": self._log(name, namespace)}
        return dict(zip(readers, await asyncio.gather(*map(_section, readers.values())), strict=True))

    async def _findings(self, name: str, namespace: str) -> list[Object]:
        findings = diagnose_pod(await self._api.get("pods", name, namespace))
        return [{"summary": summary, "message": _plain_text(message)} for summary, message in findings]

    async def _log(self, name: str, namespace: str) -> list[Object]:
        source = log_source(await self._api.get("pods", name, namespace))
        if source is None:
            return []
        query = {"container": source.container, "previous": str(source.previous).lower()}
        text = await self._api.call(
            "GET",
            path_of("pods", namespace, name, "log"),
            urlencode({**query, "tailLines": LOG_LINES, "limitBytes": MAX_LOG_BYTES}),
            decode=lambda body: bytes(body).decode(errors="replace"),
        )
        return [{**source._asdict(), "text": _plain_text(text or "")}]

    async def _events(self, resource: str, name: str, namespace: str) -> list[Object]:
        escaped = name.replace("\\", "\\\\").replace(",", "\\,").replace("=", "\\=")
        found = await self._api.list("events", namespace or None, field_selector=f"involvedObject.name={escaped}")
        rows = [_event_row(each) for each in found["items"] if _is_kind_of(each["involvedObject"], resource)]
        return sorted(rows, key=lambda row: (row["at"], row["warning"]))[::-1][:MAX_EVENTS]


async def _section(reader: Awaitable[list[Object]]) -> Object:
    try:
        async with asyncio.timeout(TIMEOUT_S):
            return {"items": await reader}
    except (ApiError, BusError) as error:
        return {"error": error.message}
    except UnknownResourceError as error:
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


def _plain_text(output: str) -> str:
    """Remove terminal codes from a container's output, which termination messages and Events can also quote."""
    return _TERMINAL_CODES.sub("", output)


def _format_value(value: Any) -> str | None:
    if value is None:
        return None
    text = json.dumps(value, ensure_ascii=False)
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
        "message": _plain_text(event.get("message", "")),
        "count": series.get("count") or event.get("count") or 1,
    }
