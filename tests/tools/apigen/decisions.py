"""List what changed in the newest Kubernetes version and cannot be generated, so that a maintainer decides about it."""

from collections.abc import Iterator, Mapping
from typing import Any

from kubus.api.features.tables import Gate
from tests.tools.apigen.inputs import Release, as_numbers, is_stable, split_name
from tests.tools.apigen.schemas import definitions_by_kind

_META_GATES = ("AllAlpha", "AllBeta")


def changed_kinds(previous: Release, newest: Release) -> Iterator[str]:
    return _differences("kind", _kinds(previous), _kinds(newest))


def changed_fields(previous: Release, newest: Release) -> Iterator[str]:
    """Yield the added and removed fields of stable types. A new type counts only through the field that has it."""
    for name in sorted(filter(is_stable, previous.definitions.keys() & newest.definitions.keys())):
        prefix = ".".join(split_name(name))
        before, after = (
            {f"{prefix}.{field}" for field in release.definitions[name].get("properties", ())}
            for release in (previous, newest)
        )
        yield from _differences("field", before, after)


def outdated_gates(
    version: str, upstream: Mapping[str, list[dict[str, Any]]], table: Mapping[str, Gate]
) -> Iterator[str]:
    """Yield the gates whose last entry in `gates.txt` is not their state in `version`, with the entry to add."""
    for name, history in sorted(upstream.items()):
        released = [entry for entry in history if _applies(entry, as_numbers(version))]
        if name in _META_GATES or not released:
            continue
        entry = released[-1]
        stage = "stable" if entry["preRelease"] == "GA" else entry["preRelease"].lower()
        state = ("locked" if entry["lockToDefault"] else stage) + "+" * entry["default"]
        if name not in table:
            yield f"new gate {name} {version}:{state}"
        elif table[name].history[-1].partition(":")[2] != state:
            yield f"changed gate {name} {version}:{state}"


def _applies(entry: Mapping[str, Any], version: list[int]) -> bool:
    """By default, a version stays compatible with the one before it."""
    return as_numbers(entry["version"]) <= version and as_numbers(entry.get("minCompatibilityVersion", "0")) < version


def _kinds(release: Release) -> set[str]:
    return {
        kind
        for kind, name in definitions_by_kind(release).items()
        if not kind.endswith("List") and split_name(name)[0] != "meta_v1"
    }


def _differences(noun: str, before: set[str], after: set[str]) -> Iterator[str]:
    yield from (f"new {noun} {name}" for name in sorted(after - before))
    yield from (f"removed {noun} {name}" for name in sorted(before - after))
