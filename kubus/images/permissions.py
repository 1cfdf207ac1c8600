"""File ownership and modes in an image build.

The users and groups of USER and `--chown` are resolved in the image's /etc/passwd and /etc/group. `--chmod` takes an
octal mode, or a symbolic one as in chmod(1). No umask applies.
"""

import re
from dataclasses import dataclass

from kubus.images.errors import BuildError
from kubus.images.files import FileTree
from kubus.node.images.tar_reader import MAX_UID_OR_GID

OCTAL_MODE_PATTERN = re.compile(r"0*[0-7]{1,4}")
ACTION_PATTERN = re.compile(r"([-+=])([ugo]|[rwxXst]*)")
CLAUSE_PATTERN = re.compile(rf"([ugoa]*)((?:{ACTION_PATTERN.pattern})+)")
MASK_BY_USER_CLASS = {"u": 0o4700, "g": 0o2070, "o": 0o1007, "a": 0o7777}
PERMISSIONS = {"r": 0o444, "w": 0o222, "x": 0o111, "s": 0o6000, "t": 0o1000}
SHIFT_BY_USER_CLASS = {"u": 6, "g": 3, "o": 0}
EXECUTE_BITS = PERMISSIONS["x"]


@dataclass(frozen=True)
class ChmodMode:
    """A parsed `--chmod` value: either `octal`, or symbolic `actions` as (affected bits, operator, permissions)."""

    octal: int | None = None
    actions: tuple[tuple[int, str, str], ...] = ()

    def apply(self, mode: int, *, is_directory: bool) -> int:
        """Return the mode that a file has after this `--chmod` value is applied to it."""
        if self.octal is not None:
            return self.octal
        for affected, operator, permissions in self.actions:
            bits = affected & _permission_bits(permissions, mode, is_directory)
            mode = {"+": mode | bits, "-": mode & ~bits, "=": mode & ~affected | bits}[operator]
        return mode


def parse_mode(text: str) -> ChmodMode:
    """Parse a `--chmod` value. An empty string leaves modes unchanged. Raises BuildError if it is invalid."""
    if OCTAL_MODE_PATTERN.fullmatch(text):
        return ChmodMode(octal=int(text, 8))
    actions = []
    for clause in text.split(",") if text else ():
        match = CLAUSE_PATTERN.fullmatch(clause)
        if match is None:
            raise BuildError(f"invalid chmod parameter: '{text}'. Use an octal mode up to 7777, or one like u+x,go-w")
        affected = 0
        for letter in match[1] or "a":
            affected |= MASK_BY_USER_CLASS[letter]
        actions += [(affected, operator, permissions) for operator, permissions in ACTION_PATTERN.findall(match[2])]
    return ChmodMode(actions=tuple(actions))


def _permission_bits(permissions: str, mode: int, is_directory: bool) -> int:
    if permissions in SHIFT_BY_USER_CLASS:  # as in g=u
        return (mode >> SHIFT_BY_USER_CLASS[permissions] & 0o7) * 0o111
    letters = permissions.replace("X", "x" if is_directory or mode & EXECUTE_BITS else "")
    return sum(PERMISSIONS[letter] for letter in set(letters))


NUMERIC_ID_PATTERN = re.compile(r"[0-9]{1,10}")
ROOT_RECORD = ["root", "x", "0", "0"]  # the user and the group exist even if the image does not list them


@dataclass(frozen=True)
class RunUser:
    uid: int = 0
    gid: int = 0
    groups: tuple[int, ...] = ()  # supplementary


def resolve_user(text: str, files: FileTree) -> RunUser:
    """Return the identity that RUN has after `USER user[:group]`. Raises BuildError."""
    name, _, group = text.partition(":")
    record = _find_account_record("passwd", name or "0", files)
    if record is None:
        return RunUser(int(name or 0), _resolve_group_id(group, files) if group else 0)
    if group:
        return RunUser(int(record[2]), _resolve_group_id(group, files))
    groups = (int(line[2]) for line in _read_account_records("group", files) if record[0] in line[3].split(","))
    return RunUser(int(record[2]), _primary_group(record), tuple(groups))


def resolve_owner(text: str, files: FileTree) -> tuple[int, int] | None:
    """Return the IDs for `--chown=user[:group]`. A numeric user alone is also the group. Raises BuildError."""
    if not text:
        return None
    name, _, group = text.partition(":")
    record = None if not name or _is_numeric_id(name) else _find_account_record("passwd", name, files)
    uid, gid = (int(name or 0),) * 2 if record is None else (int(record[2]), _primary_group(record))
    return uid, _resolve_group_id(group, files) if group else gid


def _resolve_group_id(name: str, files: FileTree) -> int:
    record = None if _is_numeric_id(name) else _find_account_record("group", name, files)
    return int(name if record is None else record[2])


def _primary_group(record: list[str]) -> int:
    return int(record[3]) if _is_numeric_id(record[3]) else 0


def _find_account_record(database: str, name: str, files: FileTree) -> list[str] | None:
    """Return the passwd or group record for a name or ID, or None for an unknown ID. Unknown names raise BuildError."""
    record = next((line for line in _read_account_records(database, files) if name in (line[0], line[2])), None)
    if record is not None or _is_numeric_id(name):
        return record
    if name == ROOT_RECORD[0]:
        return ROOT_RECORD
    kind = "user" if database == "passwd" else "group"
    raise BuildError(f"unable to find {kind} {name}: no matching entries in {database} file")


def _read_account_records(database: str, files: FileTree) -> list[list[str]]:
    lines = (line.split(":") for line in files.read_text(f"etc/{database}").splitlines())
    return [line for line in lines if len(line) > 3 and _is_numeric_id(line[2])]


def _is_numeric_id(text: str) -> bool:
    return NUMERIC_ID_PATTERN.fullmatch(text) is not None and int(text) <= MAX_UID_OR_GID
