"""The standard log layout for log collectors.

Logs are stored in /var/log/pods/NAMESPACE_NAME_UID/CONTAINER/N.log, with symlinks named
/var/log/containers/POD_NAMESPACE_CONTAINER-ID.log. Collectors mount only /var/log, so the real files are there.

A node without a mount namespace of its own uses the machine's /var/log. Its directory then has a symlink per Pod, which
marks this cluster's logs on a shared machine and lets a purge find them.

Logs stay in the data directory if /var/log is not writable, if another cluster has a Pod with the same UID, or if the
Pod predates this layout.
"""

import contextlib
import os
from collections.abc import Iterable, Sequence
from pathlib import Path

from kubus.node.standard_paths import LOG_DIR
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.system import deletion

MAX_CREATE_ATTEMPTS = 3
MAX_LINK_NAME_LENGTH = 251  # Kubernetes truncates symlink names to this length, before the extension


class SystemLogs:
    def __init__(self, own: Path, system: Path = LOG_DIR):
        """Manage the Pod logs under /var/log. `own` is the directory that only this node uses for them."""
        self._own, self._pods, self._containers = own, system / "pods", system / "containers"

    def create_pod_log_directory(self, folder: str, containers: Iterable[str]) -> None:
        """Create a Pod's log directory, with a subdirectory for each container."""
        own, shown = self._own / folder, self._pods / folder
        if not is_symlink(own) and not is_directory(own):
            self._own.mkdir(parents=True, exist_ok=True)
            if own == shown or not self._create_linked_directory(own, shown):
                own.mkdir()
        place = own.resolve()
        for name in containers:
            (place / name).mkdir(parents=True, exist_ok=True)

    def _create_linked_directory(self, own: Path, shown: Path) -> bool:
        """Create a Pod's log directory under /var/log. Its symlink is created first, so that a crash cannot leak it."""
        if path_exists(shown):
            return False
        own.symlink_to(shown)
        for _ in range(MAX_CREATE_ATTEMPTS):
            try:
                shown.mkdir(parents=True)
                return True
            except FileNotFoundError:
                continue  # another cluster's purge has just removed the empty parent directory
            except OSError:
                break
        own.unlink()
        return False

    def add_link(self, folder: str, log: str, link: str) -> None:
        """Create the symlink to a container's log in /var/log/containers. Errors are ignored."""
        with contextlib.suppress(OSError):
            self._containers.mkdir(parents=True, exist_ok=True)
            path = self._containers / link
            path.unlink(missing_ok=True)
            target = (self._own / folder).resolve() / log
            # A node's own /var/log is also read at other paths: in the data directory, and below a mount of `/`.
            path.symlink_to(os.path.relpath(target, self._containers) if self._own == self._pods else target)

    def remove_link(self, link: str) -> None:
        (self._containers / link).unlink(missing_ok=True)

    def remove(self, folder: str) -> None:
        """Remove a Pod's log files and the symlinks to them."""
        own = self._own / folder
        namespace, _, rest = folder.partition("_")
        kept = own.resolve()
        for link, target in _read_links(self._containers, f"{rest.partition('_')[0]}_{namespace}_").items():
            if target.is_relative_to(kept):
                link.unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # logs must not block a Pod's deletion; the link remains for a purge
            if is_symlink(own) and kept == (self._pods / folder).resolve():
                deletion.remove_tree(self._pods / folder, inside=self._pods)
            deletion.remove_tree(own, inside=self._own)


def container_log_link_name(pod: str, namespace: str, container: str, identity: str) -> str:
    return f"{pod}_{namespace}_{container}-{identity}"[:MAX_LINK_NAME_LENGTH] + ".log"


def find_system_logs(own: Iterable[Path], system: Path = LOG_DIR) -> tuple[Sequence[Path], Sequence[Path]]:
    """Return the symlinks and Pod log directories in /var/log of the nodes whose log directories are in `own`."""
    directories = [target for root in own for target in _read_links(root).values()]
    claimed = {
        directory for directory in directories if directory.parent == system / "pods" and os.path.lexists(directory)
    }
    links = _read_links(system / "containers") if claimed else {}
    return [link for link, target in links.items() if target.parent.parent in claimed], sorted(claimed)


def _read_links(directory: Path, prefix: str = "") -> dict[Path, Path]:
    """Return the targets of a directory's symlinks. Another cluster may remove a link or the directory at any time."""
    try:
        names = os.listdir(directory)
    except FileNotFoundError, NotADirectoryError:
        return {}
    targets = {}
    for link in (directory / name for name in names if name.startswith(prefix)):
        with contextlib.suppress(FileNotFoundError):
            if is_symlink(link):
                targets[link] = Path(os.path.normpath(directory / os.readlink(link)))
    return targets


def remove_empty_log_dirs(system: Path = LOG_DIR) -> None:
    """Remove /var/log/pods and /var/log/containers if they are empty."""
    for name in ("pods", "containers"):
        with contextlib.suppress(OSError):
            (system / name).rmdir()
