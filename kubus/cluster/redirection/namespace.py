"""A mount namespace in which a program finds its cluster in place of each of the user's kubeconfigs.

An ordinary user also gets a user namespace, in which that user keeps its IDs.
"""

import os
import shutil
import sys
from collections.abc import Collection, Sequence
from pathlib import Path
from subprocess import DEVNULL, Popen, SubprocessError

from kubus.cluster.redirection.other_clusters import SERVICE_ACCOUNT_DIR
from kubus.runtime.linux import libc

Covers = Sequence[tuple[str, str]]  # the source and the target of each bind mount


def prepare_covers(kube_dir: Path, files: Collection[Path], homes: Collection[Path], directory: Path) -> Covers:
    """Cover each home's `.kube` with `kube_dir`. Create in `directory` what covers the files and a service account."""
    (empty_dir := directory / "empty").mkdir()
    copy = shutil.copy(kube_dir / "config", directory / "kubeconfig")  # Kubus could not replace a mounted file
    kube_dirs = {(home / ".kube").resolve() for home in homes if os.path.isdir(home / ".kube")}
    covers = [(str(copy), str(file)) for file in files if not any(map(file.is_relative_to, kube_dirs))]
    covers += [(str(kube_dir), str(target)) for target in kube_dirs]
    if os.path.isdir(SERVICE_ACCOUNT_DIR):
        covers.append((str(empty_dir), str(SERVICE_ACCOUNT_DIR)))
    return covers


def enter(covers: Covers) -> None:
    """Move this process, which must have no other threads, into a new namespace. Raises OSError."""
    working_directory = os.getcwd()
    try:
        libc.unshare_mounts()
    except PermissionError:
        libc.unshare_user()
        libc.unshare_mounts()
    for source, target in covers:
        if os.path.exists(target):  # the user may have deleted it meanwhile
            libc.mount(source, target, libc.MS_BIND)
    os.chdir(working_directory)  # it may be one of the covered directories


def can_enter(covers: Covers) -> bool:
    """Only an attempt tells, because a container or AppArmor can deny any of the steps."""
    if sys.platform != "linux":
        return False
    try:
        return Popen(["/bin/sh", "-c", ""], stdin=DEVNULL, preexec_fn=lambda: enter(covers)).wait() == 0
    except SubprocessError:
        return False
