"""The Kubus config that a translation builds, with everything that it could not translate exactly."""

import contextlib
import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

from kubus.kind import KindError

Settings = dict[str, Any]

# Copies, aliases and the patches that every node inherits multiply a file's size. This bounds the bytes that a
# translation handles, and still allows 100 nodes with 4 kB of patches each.
MAX_EXPANDED_BYTES = 512 * 1024
HOSTS_DIRECTORY = "/etc/containerd/certs.d"  # kind's containerd reads it without a patch


@dataclass
class Draft:
    config: Settings = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    rejections: list[str] = field(default_factory=list)  # both lists can have repeated lines
    expanded_bytes: int = 0

    def warn(self, setting: str, difference: str) -> None:
        self.warnings.append(f"{setting}: {difference}")

    def reject(self, setting: str, reason: str) -> None:
        self.rejections.append(f"{setting}: {reason}")

    def spend(self, size_bytes: int) -> None:
        """Account for work that the file's own size does not bound. Raises KindError."""
        self.expanded_bytes += size_bytes
        if self.expanded_bytes > MAX_EXPANDED_BYTES:
            limit = f"{MAX_EXPANDED_BYTES // 1024} KiB"
            raise KindError(f"the config expands to more than {limit}; use fewer nodes, or fewer and smaller patches")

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
    path = posixpath.normpath(path) + "/"
    containing = (mount for mount in mounts if path.startswith(mount[1].rstrip("/") + "/"))
    source, target = max(containing, key=lambda mount: len(mount[1]), default=("", ""))
    return source and posixpath.normpath(f"{source}/{path.removeprefix(target)}").replace("//", "/")


def host_file(path: str, mounts: Sequence[tuple[str, str]]) -> str:
    """Return the machine's path of a file on a node. Raises ValueError."""
    if not (source := mount_source(path, mounts)):
        raise ValueError(f"{path} is not on this machine; provide it with extraMounts")
    return source
