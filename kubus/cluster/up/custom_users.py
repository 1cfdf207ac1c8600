"""Decides which user each user-written component (custom actor) runs as when root starts the cluster.

Each custom role has a user ID of its own. The file `pki/custom-actors.json` lists the roles in the order of their IDs,
so that a role keeps its ID. Snapshots include the file. `kubus.runtime.sandbox` does the confinement.
"""

import os
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.keys.child_process import ChildProcess, ForkedTaskError
from kubus.cluster.up import control_plane_user
from kubus.path_checks import path_exists
from kubus.runtime.config import ConfigError
from kubus.runtime.system.files import write_if_changed
from kubus.runtime.system.user_namespace import is_root

ROLE_LIST_FILE = Path("pki", "custom-actors.json")
DEFAULT_FIRST_USER_ID = 60706  # neither distributions nor systemd allocate the IDs from here to 61183
CONFIG_KEY = "custom_actor_user"


def custom_roles(config: ClusterConfig) -> list[str]:
    """Return the roles of a cluster's user-written components, including those on future nodes of node pools."""
    nodes: list[NodeConfig] = [*config.nodes.values(), *(pool.node for pool in config.pools.values())]
    return sorted({role for node in nodes for role in node.actors})


def prepare_custom_users(
    config: ClusterConfig, data_dir: Path, run_dir: Path, report: Callable[[str], None]
) -> dict[str, int]:
    """Return the UID for each user-written component, and create its socket directory. Raises ConfigError, OSError."""
    from kubus.runtime.sandbox import gateway

    users = _user_ids_by_role(config, data_dir, report)
    gateway.create_sandbox_socket_dirs(run_dir, users.values())
    return users


def _user_ids_by_role(config: ClusterConfig, data_dir: Path, report: Callable[[str], None]) -> dict[str, int]:
    roles, first = custom_roles(config), config.custom_actor_user
    if not roles or first == 0:
        return {}
    if not is_root() or sys.platform != "linux":
        if first is not msgspec.UNSET:
            report(f"{CONFIG_KEY} has no effect: only root on Linux can run custom actors as another user.")
        return {}
    users = {
        role: (first or DEFAULT_FIRST_USER_ID) + offset for role, offset in _user_id_offsets(data_dir, roles).items()
    }
    for role, user in users.items():
        if user == (config.control_plane_user or control_plane_user.DEFAULT_USER_ID):
            raise ConfigError(
                f"{CONFIG_KEY}: {role} would run as user {user}, which the control plane uses; choose another ID"
            )
    try:
        ChildProcess([partial(_check_sandbox_works_for_user, users[roles[0]], data_dir)]).wait()
    except ForkedTaskError as error:
        control_plane_user.require_readable_python(users[roles[0]], CONFIG_KEY)
        problem = f"cannot run as user {users[roles[0]]}: {error}"
        if first is not msgspec.UNSET:
            raise ConfigError(f"{CONFIG_KEY}: custom actors {problem}. Set it to 0 to run them as root.") from error
        report(f"Custom actors run as root and are not confined, because they {problem}")
        return {}
    return users


def _user_id_offsets(data_dir: Path, roles: list[str]) -> dict[str, int]:
    """Return the UID offset of each user-written role. Offsets are never reused, as removed roles may leave files."""
    path = data_dir / ROLE_LIST_FILE
    try:
        recorded = msgspec.json.decode(path.read_bytes(), type=list[str]) if path_exists(path) else []
    except msgspec.DecodeError as error:
        raise ConfigError(
            f"{path} is damaged ({error}). Replace its content with [] to assign new user IDs."
        ) from error
    recorded += [role for role in roles if role not in recorded]
    write_if_changed(path, msgspec.json.encode(recorded), 0o600)
    return {role: recorded.index(role) for role in roles}


def _check_sandbox_works_for_user(user: int, data_dir: Path) -> None:
    """Check in a child process that the user can be sandboxed and can read the Python installation. Raises OSError."""
    from kubus.runtime.sandbox.child_setup import switch_to_user

    switch_to_user(user, [data_dir / "logs"])
    for file in control_plane_user.python_files():
        if not os.access(file, os.R_OK):
            raise PermissionError(f"{file} is not readable")
