"""A stand-in for the user's home directory, which has a link to each of its entries except `.kube`."""

import itertools
import os
import shutil
from pathlib import Path

from kubus.path_checks import is_symlink


def create_stand_in(home: Path, stand_in: Path, kubeconfig: Path) -> None:
    stand_in.mkdir(0o700)
    for name in os.listdir(home) if os.access(home, os.R_OK) else ():
        if name != ".kube":
            (stand_in / name).symlink_to(home / name)
    (stand_in / ".kube").mkdir(0o700)
    (stand_in / ".kube/config").symlink_to(kubeconfig)


def keep_changes(stand_in: Path, home: Path) -> list[str]:
    """Move what a program has put into the stand-in to the real home. Return messages for the user. Raises OSError.

    An entry that it has replaced is set aside, because the program may have moved only the link to it elsewhere.
    """
    messages = []
    for entry in sorted(stand_in.iterdir()) if os.path.isdir(stand_in) and os.access(home, os.W_OK) else ():
        target = home / entry.name
        if entry.name == ".kube" or (is_symlink(entry) and entry.readlink() == target):
            continue
        if os.path.lexists(target):
            names = (target.with_name(f"{target.name}.replaced-{number}") for number in itertools.count(1))
            aside = target.rename(next(name for name in names if not os.path.lexists(name)))
            messages.append(f"{target} was replaced during the test, and its former content is in {aside}")
        shutil.move(entry, target)
    return messages
