"""Sets up the unprivileged user that the control plane runs as when root starts the cluster.

Before each start, the user becomes the owner of the keys and of its actors' directories, even if they came from an
earlier release, a snapshot or a copy. The user may enter the data directory but not list it. A child process then
switches to the user and checks that all required files are accessible. Root opens most files of the config for the
user, as described in `file_opener`, and the others must be accessible. Only a machine that cannot switch users, or
cannot give the user the data directory, makes the control plane run as root.
"""

import asyncio
import contextlib
import os
import stat
import sys
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig
from kubus.api.machine import file_opener
from kubus.bus.address import role_of
from kubus.cluster.compose import UNPRIVILEGED_ROLES
from kubus.cluster.keys.child_process import ChildProcess, ForkedTaskError
from kubus.cluster.placement import actor_names
from kubus.path_checks import is_directory, is_symlink, path_exists
from kubus.runtime.config import ConfigError
from kubus.runtime.forkserver.drop_privileges import drop_privileges
from kubus.runtime.forkserver.link import IMPORT_ROOT
from kubus.runtime.forkserver.messages import PrivilegeDropSpec
from kubus.runtime.forkserver.path_access import expose_paths
from kubus.runtime.linux.processes import set_all_ids
from kubus.runtime.supervisor.datadir import LOCK_FILE
from kubus.runtime.system.user_namespace import is_root

DEFAULT_USER_ID = 60643  # neither distributions nor systemd allocate this ID; it needs no entry in /etc/passwd
SHARED_SUBDIRECTORIES = ("logs", "cache")  # subdirectories that other users also write to, like the run directory
POLL_INTERVAL_S = 2.0  # interval for checking the ownership of the keys
ENTER, SHARE = 0o710, 0o1770  # modes that let the group traverse a directory, or create files and delete its own


class UserAccessError(Exception):
    """The control-plane user cannot access a required file. The message is shown to the administrator."""


def files_referenced_by_config(config: ClusterConfig, data_dir: Path, user: int) -> list[Path]:
    """Return the existing files and sockets of the config that the API server or the DNS server opens by itself."""
    by_role = (file_opener.NamedPaths(config, data_dir, role, user).inputs() for role in file_opener.ROLES)
    return [path for inputs in by_role for path, root_may_open in inputs.items() if not root_may_open]


def privilege_drop_for(config: ClusterConfig, data_dir: Path, run_dir: Path) -> PrivilegeDropSpec | None:
    """Return the user and restrictions for control-plane actors, or None if they run as the invoking user."""
    if not is_root() or sys.platform != "linux" or config.control_plane_user == 0:
        return None
    user = config.control_plane_user or DEFAULT_USER_ID
    places = _own_places(data_dir, run_dir)
    places += [str(path.parent) for path in files_referenced_by_config(config, data_dir, user)]
    places.append(str(_audit_log_directory(config, data_dir, user) or ""))
    by_role = [file_opener.NamedPaths(config, data_dir, role, user) for role in file_opener.ROLES]
    names_files = any(paths.needs_root_for_log() or any(paths.inputs().values()) for paths in by_role)
    prepare = f"{file_opener.__name__}:{file_opener.start.__name__}" if names_files else ""
    return PrivilegeDropSpec(user, tuple(dict.fromkeys(place for place in places if place)), prepare=prepare)


def _own_places(data_dir: Path, run_dir: Path) -> list[str]:
    return [
        place for place in (sys.prefix, sys.base_prefix, IMPORT_ROOT, *sys.path, str(data_dir), str(run_dir)) if place
    ]


def grant_and_verify_access(
    privilege_drop: PrivilegeDropSpec, config: ClusterConfig, data_dir: Path, run_dir: Path, here: Collection[str]
) -> str:
    """Give the control plane's user access to its files. Return any remaining access problem, or an empty string."""
    give = partial(_grant_access, config, data_dir, run_dir, actor_names(config, here), privilege_drop.user)
    return _run_checks_in_child(privilege_drop, [give, partial(_check_as_user, privilege_drop, config, data_dir)])


def is_usable_on_this_machine(user: int, config: ClusterConfig, data_dir: Path, run_dir: Path) -> bool:
    """Return whether the control plane could run as a user if the config named no files."""
    plain = ClusterConfig({}, pools=config.pools)
    return not grant_and_verify_access(
        PrivilegeDropSpec(user, tuple(_own_places(data_dir, run_dir))), plain, data_dir, run_dir, ()
    )


def find_access_problem(privilege_drop: PrivilegeDropSpec, config: ClusterConfig, data_dir: Path) -> str:
    """Return why the control plane cannot run as its unprivileged user, or an empty string. Changes nothing."""
    return _run_checks_in_child(privilege_drop, [partial(_check_as_user, privilege_drop, config, data_dir)])


def require_readable_python(user: int, config_key: str) -> None:
    """Raise ConfigError if a user cannot read Python or Kubus, which must never make an actor run as root."""
    try:
        ChildProcess([partial(_check_python_as_user, user)]).wait()
    except ForkedTaskError as error:
        raise ConfigError(
            f"actors run as user {user}, who cannot read Python ({sys.base_prefix}) or Kubus ({IMPORT_ROOT}): {error}. "
            f"Install both where all users can read them, such as below /opt, or set `{config_key}: 0` to run as root."
        ) from error


def python_files() -> list[Path]:
    """Return a file of the standard library, one of the dependencies, and one of Kubus."""
    return [Path(file) for file in (os.__file__, msgspec.__file__, __file__)]


def _check_python_as_user(user: int) -> None:
    try:
        os.seteuid(user)
    except OSError:
        return  # this machine has no other users, wherever Python is installed
    os.seteuid(0)
    expose_paths([sys.prefix, sys.base_prefix, IMPORT_ROOT, *(str(file.parent) for file in python_files())], user)
    os.setgroups([])
    set_all_ids(user, user)
    _check_access(python_files(), None)


def _run_checks_in_child(privilege_drop: PrivilegeDropSpec, work: list[Callable[[], None]]) -> str:
    try:
        ChildProcess(work).wait()
    except ForkedTaskError as error:
        return f"user {privilege_drop.user}: {error}"
    return ""


async def maintain_key_ownership(privilege_drop: PrivilegeDropSpec, config: ClusterConfig, data_dir: Path) -> None:
    """Periodically make the control-plane user the owner of key files that root has created or replaced."""
    pki = data_dir / "pki"
    named = (
        path
        for path in files_referenced_by_config(config, data_dir, privilege_drop.user)
        if data_dir in path.parents and pki not in path.parents
    )
    given = [pki, *named]
    while True:
        await asyncio.sleep(POLL_INTERVAL_S)
        for path in given:
            with contextlib.suppress(FileNotFoundError):  # it is being replaced
                _chown_tree(path, privilege_drop.user)


def _grant_access(config: ClusterConfig, data_dir: Path, run_dir: Path, actors: Collection[str], user: int) -> None:
    audit, logs = _audit_log_directory(config, data_dir, user), data_dir / "logs"
    chown_actor_directories(data_dir, actors, user)
    own = [data_dir / "pki"]
    if audit is not None and data_dir in audit.parents and audit != logs:
        audit.mkdir(mode=0o700, parents=True, exist_ok=True)
        own.append(audit)
    for path in (*own, *logs.glob("audit*.log"), *files_referenced_by_config(config, data_dir, user)):
        if data_dir in path.parents:
            _chown_tree(path, user)
    for directory in (data_dir, data_dir / "actors", data_dir / "nodes"):
        directory.mkdir(exist_ok=True)
        _share_with_group(directory, user, ENTER)
    _set_permissions_for_pool_hooks(data_dir, user, is_allowed=any(pool.hook for pool in config.pools.values()))
    for directory in (run_dir, *(data_dir / name for name in SHARED_SUBDIRECTORIES)):
        directory.mkdir(exist_ok=True)
        _share_with_group(directory, user, SHARE)


def _set_permissions_for_pool_hooks(data_dir: Path, user: int, *, is_allowed: bool) -> None:
    """Set the file permissions that a node pool's hook needs to run `kubus node` as the control-plane user."""
    readable = stat.S_IRGRP if is_allowed else 0
    data_dir.chmod(ENTER | readable)
    if path_exists(data_dir / LOCK_FILE):
        _share_with_group(data_dir / LOCK_FILE, user, 0o600 | readable)


def chown_keys(data_dir: Path, user: int) -> None:
    """Make the control-plane user the owner of all keys, including new ones."""
    _chown_tree(data_dir / "pki", user)


def chown_actor_directories(data_dir: Path, actors: Collection[str], user: int) -> None:
    """Give the control plane's user ownership of the directories of the components that do not run as root."""
    for name in actors:
        if role_of(name) in UNPRIVILEGED_ROLES:
            directory = data_dir / "actors" / name
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            _chown_tree(directory, user)


def _chown_tree(top: Path, user: int) -> None:
    """Make `user` the owner of a file or a directory tree.

    A compromised process of that user may be modifying the tree. Symbolic links are therefore not followed, and in the
    user's own directories, files with several hard links keep their owner.
    """
    if is_directory(top) and not is_symlink(top):
        for _, directories, files, descriptor in os.fwalk(top, topdown=False):
            is_users_directory = os.fstat(descriptor).st_uid == user
            for name in (*directories, *files):
                status = os.lstat(name, dir_fd=descriptor)
                if status.st_uid != user and not (
                    is_users_directory and status.st_nlink > 1 and stat.S_ISREG(status.st_mode)
                ):
                    os.chown(name, user, user, dir_fd=descriptor, follow_symlinks=False)
    if top.lstat().st_uid != user:
        os.chown(top, user, user, follow_symlinks=False)


def _share_with_group(folder: Path, user: int, mode: int) -> None:
    os.chown(folder, 0, user)
    folder.chmod(mode)


def _check_as_user(privilege_drop: PrivilegeDropSpec, config: ClusterConfig, data_dir: Path) -> None:
    """Switch to the user and check access to all required files. Run it in a child process.

    Raises UserAccessError or OSError.
    """
    needed = [*python_files(), *files_referenced_by_config(config, data_dir, privilege_drop.user)]
    log_directory = _audit_log_directory(config, data_dir, privilege_drop.user)
    drop_privileges(privilege_drop)
    _check_access(needed, log_directory)


def _audit_log_directory(config: ClusterConfig, data_dir: Path, user: int) -> Path | None:
    """Return the directory of the audit log, unless root opens the log for the user."""
    paths = file_opener.NamedPaths(config, data_dir, "apiserver", user)
    return None if paths.audit_log is None or paths.needs_root_for_log() else paths.audit_log.parent


def _check_access(to_read: Collection[Path], to_write: Path | None) -> None:
    """Raise UserAccessError for the first path that is not accessible."""
    for path in to_read:
        # connecting to a socket requires write access
        if not os.access(path, os.R_OK if os.path.isfile(path) else os.W_OK):
            raise UserAccessError(f"{path} is not readable")
    while to_write is not None and not path_exists(to_write):
        to_write = to_write.parent
    if to_write is not None and not os.access(to_write, os.W_OK | os.X_OK):
        raise UserAccessError(f"the audit log directory {to_write} is not writable")
