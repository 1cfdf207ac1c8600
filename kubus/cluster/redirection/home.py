"""A stand-in for the user's home directory. Its `.kube` leads to the cluster, and its other entries can be links."""

import itertools
import os
import shutil
import tempfile
from pathlib import Path

from kubus.cluster.redirection.other_clusters import CACHE_DIRECTORIES
from kubus.path_checks import is_directory, is_regular_file, is_symlink

KUBE_DIR = ".kube"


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
            if _has_data(entry):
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


def _has_data(path: Path) -> bool:
    """Links and kubectl's caches do not count."""
    if is_symlink(path) or (path.parent.name == KUBE_DIR and path.name in CACHE_DIRECTORIES):
        return False
    return any(map(_has_data, path.iterdir())) if is_directory(path) else is_regular_file(path)
