"""Startup steps after `kubus member reset`, for the machine whose data was kept and for machines that it excluded."""

import asyncio
from collections.abc import Callable, Collection, Iterable
from pathlib import Path

import msgspec

from kubus.actors.state.group import group
from kubus.bus import BusError, Client, keys
from kubus.bus.address import node_of, role_of
from kubus.cluster.control_plane import founders, reset_record, state_copies
from kubus.cluster.control_plane.reset_record import ResetRecord
from kubus.cluster.keys import bus_keys
from kubus.cluster.placement import local_nodes
from kubus.cluster.up.changes import ConfigChangeError
from kubus.cluster.up.options import UpOptions
from kubus.runtime.supervisor.shell import ClusterSettings

RETRY_DELAY_S = 5.0  # between attempts to send the new keys to machines that are not reachable


def excluded_member_message(data_dir: Path, names: Iterable[str]) -> str:
    """Return an error message if `kubus member reset` has excluded one of these datastore members, or else ""."""
    outdated = _members_excluded_by_reset(data_dir)
    return next((group.cluster_reset_message(name, outdated[name]) for name in names if name in outdated), "")


def handle_outdated_data(
    data_dir: Path, up_options: UpOptions, report: Callable[[str], None], bundle: bytes | None = None
) -> tuple[str, ...]:
    """Refuse to start if `kubus member reset` was interrupted or has made this machine's datastore files obsolete.

    With --join, obsolete files are moved to a backup instead, and their members are returned. `bundle` is the content
    of --bundle, from which a machine that was off learns of the reset. Raises ConfigChangeError or OSError.
    """
    record = reset_record.read(data_dir)
    if record is not None and not record.is_finished:
        raise ConfigChangeError("`kubus member reset` was interrupted. Run `kubus member reset` again to finish it")
    outdated = _members_excluded_by_reset(data_dir)
    local = local_nodes(up_options.config, up_options.here)
    is_elsewhere = True
    if outdated:
        name, reported_by = next(iter(outdated.items()))
        is_elsewhere = node_of(reported_by) not in local
        if is_elsewhere and not (up_options.join and up_options.bundle):
            raise ConfigChangeError(group.cluster_reset_message(name, reported_by))
        if not up_options.join:
            raise ConfigChangeError(
                f"the cluster was reset without {name}, so its data is outdated. Run `kubus up --join`"
            )
    from_bundle = _members_excluded_by_bundle(data_dir, up_options, bundle) if up_options.join else []
    if not (names := tuple(dict.fromkeys([*outdated, *from_bundle]))):
        return ()
    copy = state_copies.create_backup_copy(data_dir, names)
    if is_elsewhere:
        _delete_secret_keys(bus_keys.key_directory(data_dir), keep=local)
    for each in names:
        state_copies.empty_state_directory(data_dir, each)
    report(f"The outdated data of {', '.join(names)} was moved to {copy}.")
    return names


def _members_excluded_by_bundle(data_dir: Path, up_options: UpOptions, text: bytes | None) -> list[str]:
    """Return the local datastore members whose group a bundle lists as replaced. Raises ConfigChangeError."""
    if text is None:
        return []
    from kubus.cluster.keys.machine_bundle import BundleError, parse_own_bundle  # most starts have no bundle

    config = up_options.config
    try:
        replaced_ids = parse_own_bundle(data_dir, config, up_options.here or tuple(config.nodes), text).replaced_ids
    except BundleError as error:
        raise ConfigChangeError(f"{up_options.bundle}: {error}") from error
    if replaced_ids is msgspec.UNSET:
        return []
    groups = {name: founders.read_raft_group(data_dir, name) for name in founders.members_with_data(data_dir)}
    return [name for name, each in groups.items() if each is not None and each.cluster_id in replaced_ids]


def _members_excluded_by_reset(data_dir: Path) -> dict[str, str]:
    """Return the local datastore members that `kubus member reset` excluded, each with the member that reported it."""
    found = {name: founders.read_raft_group(data_dir, name) for name in founders.members_with_data(data_dir)}
    groups = {name: each for name, each in found.items() if each is not None}
    successors = {old: name for name, each in groups.items() for old in each.replaced_ids}
    reporters = {name: each.superseded_by or successors.get(each.cluster_id, "") for name, each in groups.items()}
    return {name: reporter for name, reporter in reporters.items() if reporter}


def _delete_secret_keys(directory: Path, keep: Collection[str]) -> None:
    """Delete the secret bus keys that a reset has revoked, so that this machine does not trust them again."""
    for name in keys.trusted_keys(directory):
        if node_of(name) not in keep and keys.has_secret_key(directory, name):
            keys.revoke_keys(directory, name)


async def distribute_replaced_keys(
    up_options: UpOptions, cluster: ClusterSettings, client: Client, log: Callable[[str, str], None]
) -> None:
    """Send the bus keys that `kubus member reset` created to all other machines, and then delete `reset.json`."""
    logged = ""
    while (record := reset_record.read(cluster.data_dir)) is not None:
        try:
            missed = await _send_keys(up_options, cluster, client, record)
        except (BusError, OSError) as error:
            missed = str(error)
        if missed:
            if missed != logged:
                log("reset", f"the keys of the lost members are not yet revoked everywhere; will retry: {missed}")
            logged = missed
            await asyncio.sleep(RETRY_DELAY_S)
        else:
            (cluster.data_dir / reset_record.FILE_NAME).unlink()
            log("reset", "all other machines have revoked the keys of the lost members")


async def _send_keys(up_options: UpOptions, cluster: ClusterSettings, client: Client, record: ResetRecord) -> str:
    """Try once to send other machines the keys that a datastore reset replaced, and describe failed deliveries."""
    from kubus.api.client import ApiClient  # most starts do not follow a reset
    from kubus.api.errors import ApiError
    from kubus.cluster.keys import key_distribution
    from kubus.runtime.key_messages import TrustKeysRequest

    if not record.fenced_nodes:
        return ""
    api = ApiClient(client, cluster.directory.work_of_role("apiserver"))
    try:
        # While the API is unavailable, `endpoints_with_joined_nodes` omits joined workers.
        await api.get("namespaces", "default")
    except ApiError as error:
        return error.message
    actors = key_distribution.key_recipient_per_node(
        await key_distribution.endpoints_with_joined_nodes(api, up_options.config)
    )
    skipped = {*record.fenced_nodes, *record.notified, *local_nodes(up_options.config, up_options.here)}
    pending = {name: endpoint for name, endpoint in actors.items() if node_of(name) not in skipped}
    current, previous = (
        _replaced_public_keys(top, record) for top in (cluster.data_dir, cluster.data_dir / record.copy)
    )
    request = TrustKeysRequest(current, sorted(previous.keys() - current.keys()))
    missed = await key_distribution.send_keys(client, pending, request)
    if reached := [node_of(name) for name in pending if name not in missed]:
        reset_record.write(cluster.data_dir, msgspec.structs.replace(record, notified=[*record.notified, *reached]))
    return ", ".join(missed)


def _replaced_public_keys(data_dir: Path, record: ResetRecord) -> dict[str, str]:
    return {
        name: key.decode()
        for name, key in keys.trusted_keys(bus_keys.key_directory(data_dir)).items()
        if node_of(name) in record.fenced_nodes and role_of(name) != group.RETIRED_ROLE
    }
