"""The Kubus config that a translation builds, with everything that it could not translate exactly."""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Any

Settings = dict[str, Any]


@dataclass
class Draft:
    config: Settings = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    rejections: list[str] = field(default_factory=list)

    def warn(self, setting: str, difference: str) -> None:
        if (line := f"{setting}: {difference}") not in self.warnings:
            self.warnings.append(line)

    def reject(self, setting: str, reason: str) -> None:
        if (line := f"{setting}: {reason}") not in self.rejections:
            self.rejections.append(line)

    @contextlib.contextmanager
    def translating(self, setting: str) -> Iterator[None]:
        """Turn a ValueError into a rejection of `setting` and continue, so that one run reports all rejections."""
        try:
            yield
        except ValueError as error:
            self.reject(setting, str(error))


def assign(settings: Settings, dotted_key: str, value: Any) -> None:
    """Set a nested key. A map is merged into the existing one."""
    *sections, key = dotted_key.split(".")
    for section in sections:
        settings = settings.setdefault(section, {})
    settings[key] = merged(settings.get(key), value)


def merged(target: Any, patch: Any) -> Any:
    """Return the result of a JSON Merge Patch (RFC 7396)."""
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = merged(result.get(key), value)
    return result


def leaves(value: Any, place: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yield the key path and value of everything in nested maps that is not a map."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from leaves(item, (*place, key))
    else:
        yield place, value


def mount_source(path: str, mounts: Sequence[tuple[str, str]]) -> str:
    """Return where a path comes from, given the source and target of each mount, or "" if no mount contains it."""
    for source, target in sorted(mounts, key=lambda mount: -len(mount[1])):
        if PurePosixPath(path).is_relative_to(target):
            return str(source / PurePosixPath(path).relative_to(target))
    return ""


def host_file(path: str, mounts: Sequence[tuple[str, str]]) -> str:
    """Return the machine's path of a file on a node. Raises ValueError."""
    if not (source := mount_source(path, mounts)):
        raise ValueError(f"{path} is not on this machine; provide it with extraMounts")
    return source
