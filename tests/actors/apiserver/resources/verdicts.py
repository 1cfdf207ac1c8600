"""Runs the table in verdicts.yaml against an API server.

Each entry has the `path` of a collection, a valid `object`, an optional `status` and `cases`. A case is
[verb, changes, expected], and is sent as a dry run:

    verb       `create`, `update` or the name of a subresource to update
    changes    new values by dotted path; null removes a field
    expected   the path of the field that is rejected, or else values of the result by dotted path
"""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import orjson
import yaml

Object = dict[str, Any]
Send = Callable[[str, str, Object | None], Awaitable[tuple[int, Object]]]  # (method, path, body) -> (status, body)

TABLE: list[Object] = yaml.safe_load(Path(__file__).with_suffix(".yaml").read_text())


def with_changes(obj: Object, changes: Object) -> Object:
    result = orjson.loads(orjson.dumps(obj))
    for path, value in changes.items():
        *steps, last = (int(step) if step.isdigit() else step for step in path.split("."))
        holder = result
        for step in steps:
            holder = holder[step] if isinstance(step, int) else holder.setdefault(step, {})
        if value is None:
            holder.pop(last, None)
        else:
            holder[last] = orjson.loads(orjson.dumps(value))
    return result


def _value_at(value: Any, path: str) -> Any:
    for step in path.split("."):
        value = None if value is None else value[int(step)] if step.isdigit() else value.get(step)
    return value


async def find_mismatches(entry: Object, send: Send) -> list[str]:
    """Run the cases of an entry, which leaves its object stored. Return a line for each unexpected response."""
    obj, own = entry["object"], f"{entry['path']}/{entry['object']['metadata']['name']}"
    responses = [
        (case, await send("POST", f"{entry['path']}?dryRun=All", with_changes(obj, case[1])))
        for case in entry["cases"]
        if case[0] == "create"
    ]
    status, stored = await send("POST", entry["path"], obj)
    assert status == 201, stored
    if "status" in entry:
        status, stored = await send("PUT", f"{own}/status", stored | {"status": stored["status"] | entry["status"]})
        assert status == 200, stored
    for case in entry["cases"]:
        if case[0] != "create":
            _, stored = await send("GET", own, None)
            path = own if case[0] == "update" else f"{own}/{case[0]}"
            responses.append((case, await send("PUT", f"{path}?dryRun=All", with_changes(stored, case[1]))))
    mismatches = []
    for (verb, changes, expected), (status, body) in responses:
        if isinstance(expected, str):
            found: Any = [cause.get("field") for cause in (body.get("details") or {}).get("causes") or ()]
            matches = status == 422 and expected in found
        else:
            found = {path: _value_at(body, path) for path in expected} if status < 300 else body["message"]
            matches = found == expected
        if not matches:
            mismatches.append(f"{obj['kind']} {verb} {changes}: expected {expected}, got {status} {found}")
    return mismatches
