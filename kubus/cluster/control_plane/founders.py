"""Decides whether new datastore members (state actors) create a Raft group or join one, so that only one exists.

A state actor with an empty data directory bootstraps a group from `state.initial_members`, or from all state actors of
the config. That is correct only when all of them are new. Two nodes that are added later could form a separate group
and serve an empty cluster, so they are rejected without --join. If this machine cannot detect the case, the state
actors query each other before bootstrapping (`kubus.actors.state.group.bootstrap`).
"""

from collections.abc import Collection
from pathlib import Path

import msgspec

from kubus.actors.state.group import group
from kubus.api.addresses import nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.path_checks import find_paths, is_directory, path_exists
from kubus.runtime.system import deletion


class BootstrapError(Exception):
    """Starting would create a second datastore cluster, or there is none to join. The message is for the user."""


def members_without_data(config: ClusterConfig, data_dir: Path, here: Collection[str]) -> list[str]:
    """Return the datastore members on this machine that have no data yet."""
    return [name for name in _local_state_actors(config, here) if not _has_data(data_dir, name)]


def delete_members_waiting_to_bootstrap(config: ClusterConfig, data_dir: Path, here: Collection[str]) -> None:
    """Delete the directories of members that still wait to create a datastore, so that they can join one instead."""
    for name in _local_state_actors(config, here):
        if _has_data(data_dir, name) and _is_waiting_to_bootstrap(data_dir, name):
            deletion.remove_tree(data_dir / "actors" / name, inside=data_dir / "actors")


def _local_state_actors(config: ClusterConfig, here: Collection[str]) -> list[str]:
    return [f"state@{node}" for node in nodes_of_role(config, "state") if not here or node in here]


def with_initial_members(config: ClusterConfig, data_dir: Path, here: Collection[str], *, join: bool) -> ClusterConfig:
    """Return the config with `initial_members` set to the members that create the datastore. Raises BootstrapError."""
    new = members_without_data(config, data_dir, here)
    every = [f"state@{node}" for node in nodes_of_role(config, "state")]
    if not new:
        return config
    if join:
        others = [name for name in every if name not in new]
        if not others:
            raise BootstrapError(
                f"--join: {', '.join(new)} cannot join, because this config has no other state actor; without --join "
                "they bootstrap a new cluster"
            )
        return _replace_initial_members(config, others)
    _check_initial_members_kept_data(config, data_dir, new, every)
    for old in (name for name in every if _has_data(data_dir, name)):
        founders = _initial_members(data_dir, old)
        late = [name for name in new if name not in founders]
        if late:
            raise BootstrapError(
                f"{', '.join(late)} cannot start: {old} bootstrapped this cluster before "
                f"{'it was' if len(late) == 1 else 'they were'} added to the config. Run `kubus up --join` to join "
                "the existing datastore"
            )
    return config


def _check_initial_members_kept_data(config: ClusterConfig, data_dir: Path, new: list[str], every: list[str]) -> None:
    """Raise BootstrapError if initial datastore members ran on this machine before and have lost their data.

    They would not wait for any other member, and would serve an empty cluster beside the real one.
    """
    initial = config.state.initial_members
    if not initial or not set(initial) <= set(new) or new == every:
        return
    for name in initial:
        if path_exists(data_dir / "logs" / f"{name}.log"):
            raise BootstrapError(
                f"the data of {name} is gone, and it would start an empty cluster beside the other members. If the "
                f"data is on a separate disk, mount it. Otherwise run `kubus member remove {name}` on another "
                "control-plane machine, then `kubus up --join` here"
            )


def members_with_data(data_dir: Path) -> list[str]:
    """Return the datastore members that have data on this machine, whether or not the config lists them."""
    names = [directory.name for directory in find_paths(data_dir, "actors/state@*")]
    return [name for name in names if _has_data(data_dir, name) and not _is_waiting_to_bootstrap(data_dir, name)]


def _is_waiting_to_bootstrap(data_dir: Path, name: str) -> bool:
    """Return whether a member is still waiting to create the datastore, and so has no data and has never voted."""
    found = read_raft_group(data_dir, name)
    return found is not None and found.begun is False


def _replace_initial_members(config: ClusterConfig, names: list[str]) -> ClusterConfig:
    return msgspec.structs.replace(config, state=msgspec.structs.replace(config.state, initial_members=names))


def _has_data(data_dir: Path, name: str) -> bool:
    directory = data_dir / "actors" / name
    return is_directory(directory) and any(
        path.name == group.FILE_NAME or path.suffix in (".log", ".snapshot") for path in directory.iterdir()
    )


def _initial_members(data_dir: Path, name: str) -> Collection[str]:
    """Return the founding members of the Raft group of member `name`. Without a group file, that is only `name`."""
    if not path_exists(data_dir / "actors" / name / group.FILE_NAME):
        return [name]
    found = read_raft_group(data_dir, name)
    return found.founders if found is not None else []


def read_raft_group(data_dir: Path, name: str) -> group.Group | None:
    """Return the content of a datastore member's Raft group file, or None if the file is unreadable."""
    try:
        return msgspec.json.decode((data_dir / "actors" / name / group.FILE_NAME).read_bytes(), type=group.Group)
    except FileNotFoundError, msgspec.DecodeError:
        return None
