"""A stand-in for the user's home directory, which has a link to each of its entries except `.kube`."""

import os
import shutil
from pathlib import Path


def create_stand_in(home: Path, stand_in: Path, kubeconfig: Path) -> None:
    stand_in.mkdir(0o700)
    for name in os.listdir(home) if os.access(home, os.R_OK) else ():
        if name != ".kube":
            (stand_in / name).symlink_to(home / name)
    (stand_in / ".kube").mkdir(0o700)
    (stand_in / ".kube/config").symlink_to(kubeconfig)


def move_new_entries(stand_in: Path, home: Path) -> None:
    """Keep what a program has created, such as a report or Go's module cache, as it would be kept in the real home."""
    if os.path.isdir(stand_in) and os.access(home, os.W_OK):
        for entry in stand_in.iterdir():
            is_own_link = entry.is_symlink() and entry.readlink() == home / entry.name
            if not (is_own_link or entry.name == ".kube" or os.path.lexists(home / entry.name)):
                shutil.move(entry, home / entry.name)
