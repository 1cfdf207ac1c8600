"""The trace of a run for people: faults, the logs of all actors and the changes of objects, in the order of time."""

from collections.abc import Iterator
from typing import Any

import orjson

from kubus.simulation.changes import Change
from kubus.simulation.cluster import PERIODIC_PREFIXES, InProcessCluster
from kubus.simulation.world.process import EPOCH_S

MAX_VALUE_CHARS = 120
HIDDEN_FIELDS = ("managedFields", "resourceVersion")


def format_trace(cluster: InProcessCluster) -> list[str]:
    lines = [(line.time_s, str(line)) for line in cluster.world.log]
    for change in cluster.feed.changes:
        if not change.key.startswith(PERIODIC_PREFIXES):
            time_s, name = change.time_s - EPOCH_S, change.key.removeprefix("/registry/")
            lines.append((time_s, f"{time_s:9.3f} r{change.revision:<6} {name}: {_describe(change)}"))
    return [text for _, text in sorted(lines, key=lambda line: line[0])]


def _describe(change: Change) -> str:
    if change.old is None or change.new is None:
        return "deleted" if change.new is None else "created"
    if change.key.startswith("/registry/secrets/"):
        return "changed"
    return " ".join(_differences(change.old, change.new, ""))


def _differences(old: Any, new: Any, path: str) -> Iterator[str]:
    if path.endswith(".conditions") and isinstance(new, list) and all(isinstance(item, dict) for item in new):
        old, new = (
            {str(item.get("type")): item.get("status") for item in items if isinstance(item, dict)}
            for items in (old if isinstance(old, list) else (), new)
        )
    if isinstance(old, dict) and isinstance(new, dict):
        for key in old | new:
            if key not in HIDDEN_FIELDS:
                yield from _differences(old.get(key), new.get(key), f"{path}.{key}")
    elif old != new:
        yield f"{path}={orjson.dumps(new).decode()[:MAX_VALUE_CHARS]}"
