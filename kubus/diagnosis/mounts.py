"""Chooses what the kubelet has seen in a container's mounts that agrees with the program's error.

A mount is named only if its state can produce the error, and not merely because the error has its path.
"""

import re
import stat
from collections.abc import Iterator

from kubus.api.pod_reports import FileEntry, MountReport, Setup
from kubus.diagnosis.model import listed

PERMISSION_ERROR = "permission|not permitted|eacces|accessdenied|ownership|not writ|owned by|world access"
READ_ONLY_ERROR = "read-only|erofs"
ABSENCE_ERROR = r"no such|not ?found|enoent|n[o']t (exist|find)|nonexistent|missing|no module"
_TYPE_ERROR = "(is|not) a (directory|file|regular)|eisdir|enotdir"
_SPACE_ERROR = "no space|enospc|disk full|bus error|sigbus"
_CONFLICT_ERROR = r"already (run|start|exist)|(?<![bc])lock|stale|pid.?file|\bexists|not empty|another (proc|inst)"
_LOCK_FILE = re.compile(r"(^|[._-])(pid|lock|lck)(file)?$", re.IGNORECASE)


def describe_mounts(setup: Setup, error: str) -> Iterator[str]:
    for mount in setup.mounts:
        if mount.created_sub_path and mount.is_projected:
            yield f"{_title(mount)} has no key for the subPath {mount.sub_path}, so the kubelet created a directory"
        else:
            yield from _MountCheck(mount, setup, error).describe()


def names_only_mounted_paths(setup: Setup, error: str) -> bool:
    paths = _paths_in(error)
    return bool(paths) and all(_mount_of(path, setup) for path in paths)


class _MountCheck:
    def __init__(self, mount: MountReport, setup: Setup, error: str) -> None:
        self._mount, self._setup, self._error, self._title = mount, setup, error, _title(mount)
        paths = _paths_in(error)
        own = [path for path in paths if _mount_of(path, setup) is mount]
        self._is_named, self._may_be_meant = bool(own), bool(own or not paths)
        # The entries of the mount that the error names. A relative path may be in any mount.
        self._names = {path.removeprefix(mount.path).lstrip("/").partition("/")[0] for path in own} - {""}
        self._words = set(re.findall(r"(?<![\w/.-])(?:\./)?([\w.-]*\w)(?=['\"`:/]|$)", error, re.MULTILINE))
        self._basenames = {path.rpartition("/")[2] for path in paths}

    def describe(self) -> Iterator[str]:
        mount = self._mount
        if self._says(ABSENCE_ERROR) and mount.root and not mount.has_more:
            yield from self._describe_absence()
        if self._says(_TYPE_ERROR) and self._may_be_meant:
            yield from self._describe_type()
        if self._says(READ_ONLY_ERROR) and mount.is_readonly and self._is_named:
            yield f"{self._title} is {'always' if mount.is_projected else 'mounted'} read-only"
        if self._says("busy") and ((self._is_named and not self._names) or self._may_be_rename_target()):
            yield f"{self._title} is a mount point, which cannot be replaced or removed"
        if self._says(PERMISSION_ERROR) and (entry := self._named_entry()):
            yield f"{entry.name and f'{entry.name} in '}{self._title} has {_describe_access(entry)}"
        if self._says(_SPACE_ERROR) and mount.full_bytes and not mount.is_readonly:
            yield f"{self._title} is full, with a size of {mount.full_bytes / 2**20:.0f} MiB"
        if self._says(_CONFLICT_ERROR) and self._may_be_meant and not mount.is_readonly:
            yield from self._describe_conflict()

    def _may_be_rename_target(self) -> bool:
        """Programs replace a file with a temporary one beside it, and may name only that."""
        paths = _paths_in(self._error) if self._mount.sub_path and self._says("rename") else []
        return len(paths) == 1 and paths[0].rpartition("/")[0] == self._mount.path.rpartition("/")[0]

    def _describe_absence(self) -> Iterator[str]:
        present = [entry.name for entry in self._mount.entries]
        if hidden := sorted((self._names | self._words).intersection(self._mount.hidden).difference(present)):
            yield f"{self._title} hides the image's {listed(hidden)}"
        elif self._names.difference(present):
            yield f"{self._title} has only {listed(present)}" if present else f"{self._title} is empty"
        elif not self._is_named and (namesakes := sorted(self._basenames.intersection(present))):
            yield f"{namesakes[0]} is in {self._title}"
        # Linux reports a missing interpreter as if the script were missing.
        elif (entry := self._named_entry()) and entry.interpreter and self._is_called_absent(entry):
            yield f"the script exists in {self._title}, and its #! line needs {entry.interpreter!r}"

    def _named_entry(self) -> FileEntry | None:
        named = (each for each in self._mount.entries if each.name in self._names)
        return next(named, self._mount.root) if self._is_named else None

    def _is_called_absent(self, entry: FileEntry) -> bool:
        path = f"{self._mount.path}/{entry.name}".rstrip("/")
        return self._says(rf"{re.escape(path)}\W+({ABSENCE_ERROR})")

    def _describe_type(self) -> Iterator[str]:
        mount = self._mount
        if mount.created_sub_path and not mount.entries:
            yield f"the kubelet created the missing subPath {mount.sub_path} of {self._title} as a directory"
        elif mount.root and stat.S_ISDIR(mount.root.mode) and not self._names:
            name = mount.path.rpartition("/")[2]
            if self._is_named or any(entry.name == name for entry in mount.entries):
                yield f"{self._title} is a directory" + ("" if mount.sub_path else ", because its mount has no subPath")

    def _describe_conflict(self) -> Iterator[str]:
        entries = self._mount.entries
        if not (self._is_named and not self._names and self._says("not empty")):
            entries = tuple(each for each in entries if each.name in self._names or _LOCK_FILE.search(each.name))
        if self._mount.other_users and (entries or self._is_named):
            yield f"{self._title} is also in use by Pod {listed(self._mount.other_users)}"
        elif old := [each.name for each in entries if each.modified_s < self._setup.created_s]:
            yield f"{self._title} still has {listed(map(repr, old))} from before this run of the container"

    def _says(self, pattern: str) -> bool:
        return bool(re.search(pattern, self._error, re.IGNORECASE))


def _title(mount: MountReport) -> str:
    return f"the {mount.kind} volume {mount.volume} at {mount.path}"


def _describe_access(entry: FileEntry) -> str:
    return f"the mode {stat.S_IMODE(entry.mode):04o} and the owner {entry.uid}:{entry.gid}"


def _paths_in(error: str) -> list[str]:
    """Omit the script in which a shell has met the error, as in `/run.sh: line 3: ...`."""
    return [path.rstrip("./") for path in re.findall(r"(?<![\w/.-])(?:/[\w.+@-]+)++(?!: (?:line )?\d+:)", error)]


def _mount_of(path: str, setup: Setup) -> MountReport | None:
    mounts = (mount for mount in setup.mounts if f"{path}/".startswith(f"{mount.path}/"))
    return max(mounts, key=lambda mount: len(mount.path), default=None)
