"""Resolve the users and groups of USER and `--chown` in the image's /etc/passwd and /etc/group."""

import re
from dataclasses import dataclass

from kubus.actors.kubelet.containerd.images.tar_reader import MAX_UID_OR_GID
from kubus.images.faults import BuildError
from kubus.images.files import Files

NUMBER = re.compile(r"[0-9]{1,10}")
ROOT = ["root", "x", "0", "0"]  # the user and the group exist even if the image does not list them


@dataclass(frozen=True)
class User:
    uid: int = 0
    gid: int = 0
    groups: tuple[int, ...] = ()  # supplementary


def user_of(text: str, files: Files) -> User:
    """Return the identity that RUN has after `USER user[:group]`. Raises BuildError."""
    name, _, group = text.partition(":")
    record = _find("passwd", name or "0", files)
    if record is None:
        return User(int(name or 0), _group_of(group, files) if group else 0)
    if group:
        return User(int(record[2]), _group_of(group, files))
    groups = (int(line[2]) for line in _records("group", files) if record[0] in line[3].split(","))
    return User(int(record[2]), _primary_group(record), tuple(groups))


def owner_of(text: str, files: Files) -> tuple[int, int] | None:
    """Return the IDs for `--chown=user[:group]`. A numeric user alone is also the group. Raises BuildError."""
    if not text:
        return None
    name, _, group = text.partition(":")
    record = None if not name or _is_id(name) else _find("passwd", name, files)
    uid, gid = (int(name or 0),) * 2 if record is None else (int(record[2]), _primary_group(record))
    return uid, _group_of(group, files) if group else gid


def _group_of(name: str, files: Files) -> int:
    record = None if _is_id(name) else _find("group", name, files)
    return int(name if record is None else record[2])


def _primary_group(record: list[str]) -> int:
    return int(record[3]) if _is_id(record[3]) else 0


def _find(database: str, name: str, files: Files) -> list[str] | None:
    """Return the record for a name or an ID, or None for an ID without one. Raises BuildError for an unknown name."""
    record = next((line for line in _records(database, files) if name in (line[0], line[2])), None)
    if record is not None or _is_id(name):
        return record
    if name == ROOT[0]:
        return ROOT
    kind = "user" if database == "passwd" else "group"
    raise BuildError(f"unable to find {kind} {name}: no matching entries in {database} file")


def _records(database: str, files: Files) -> list[list[str]]:
    lines = (line.split(":") for line in files.text(f"etc/{database}").splitlines())
    return [line for line in lines if len(line) > 3 and _is_id(line[2])]


def _is_id(text: str) -> bool:
    return NUMBER.fullmatch(text) is not None and int(text) <= MAX_UID_OR_GID
