"""A stand-in for the user's home directory. Its `.kube` leads to the cluster, and its other entries can be links."""

import itertools
import os
import re
import shutil
import tempfile
from pathlib import Path

from kubus.path_checks import is_directory, is_regular_file, is_symlink

KUBE_DIR = ".kube"
_KUBECTL_CACHE_ENTRY = re.compile(  # with the temporary files of an interrupted write
    r"\.kube/(cache/discovery/.+/server(groups|resources)\.json(\.\d+)?"
    r"|(cache/http|http-cache)/([0-9a-f]{32}|[0-9a-f]{64}|\.diskv-temp/\d+))"
)


def create_stand_in(stand_in: Path, kubeconfig: Path) -> None:
    stand_in.mkdir(0o700)
    (stand_in / KUBE_DIR).mkdir(0o700)
    (stand_in / KUBE_DIR / "config").symlink_to(kubeconfig)  # so that a context that the program adds is in both


def link_entries(stand_in: Path, home: Path) -> None:
    for name in os.listdir(home) if os.access(home, os.R_OK) else ():
        if name != KUBE_DIR:
            (stand_in / name).symlink_to(home / name)


def keep_changes(stand_in: Path, home: Path | None) -> list[str]:
    """Move what a program has put into the stand-in to the real home. Return messages for the user. Raises OSError.

    An entry that it has replaced is set aside, because the program may have moved only the link to it elsewhere.
    Files that belong in `.kube` or in a read-only home go to a directory of their own.
    """
    messages, homeless = [], []
    for entry in sorted(stand_in.iterdir()) if is_directory(stand_in) else ():
        if entry.name == KUBE_DIR or home is None or not os.access(home, os.W_OK):
            if _has_data(entry, stand_in):
                homeless.append(entry)
            continue
        target = home / entry.name
        if is_symlink(entry) and entry.readlink() == target:
            continue
        if os.path.lexists(target):
            names = (target.with_name(f"{target.name}.replaced-{number}") for number in itertools.count(1))
            aside = target.rename(next(name for name in names if not os.path.lexists(name)))
            messages.append(f"{target} was replaced during the test, and its former content is in {aside}")
        shutil.move(entry, target)
    if homeless:
        kept = Path(tempfile.mkdtemp(prefix="kubus-kept-"))
        for entry in homeless:
            shutil.move(entry, kept)
            messages.append(f"the files that the test has put into ~/{entry.name} are in {kept / entry.name}")
    return messages


def _has_data(path: Path, stand_in: Path) -> bool:
    """Links and the entries of kubectl's caches do not count."""
    if is_symlink(path) or _KUBECTL_CACHE_ENTRY.fullmatch(str(path.relative_to(stand_in))):
        return False
    return any(_has_data(entry, stand_in) for entry in path.iterdir()) if is_directory(path) else is_regular_file(path)
