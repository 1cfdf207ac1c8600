"""Convert the changes of a RUN into a layer, omitting mount points that were created only for its container."""

import posixpath
import tarfile
from collections.abc import Collection, Iterable
from pathlib import Path

from kubus.actors.kubelet.containerd.images.tar_reader import normalize_member_path
from kubus.images.files import Files
from kubus.images.saving import copy_member, tar


def missing(files: Files, places: Iterable[str]) -> set[str]:
    """Return the mount points in `places`, and their parent directories, that do not exist in the image."""
    found = set[str]()
    for place in places:
        path = files.resolve(place)
        while path and not files.has(path):
            found.add(path)
            path = posixpath.dirname(path)
    return found


def normalized(changes: Path, output: Path, made: Collection[str]) -> None:
    """Copy containerd's diff, without the mount points in `made` that are still empty."""
    with tarfile.open(changes, encoding="utf-8") as diff, tar(output) as layer:
        for member in _without_mount_points(diff.getmembers(), made):
            copy_member(diff, member, layer, member.mtime)


def _without_mount_points(members: list[tarfile.TarInfo], made: Collection[str]) -> list[tarfile.TarInfo]:
    """Drop the empty mount points from `members`, which must list each directory before its contents."""
    found, needed = list[tarfile.TarInfo](), set[str]()
    for member in reversed(members):
        path = normalize_member_path(member.name)
        if path in made and path not in needed and not member.size and (member.isreg() or member.isdir()):
            continue
        needed.add(posixpath.dirname(path))
        found.append(member)
    return found[::-1]
