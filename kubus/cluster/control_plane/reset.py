"""Resets the datastore to one member after the loss of quorum.

`plan_reset` checks everything and changes nothing. `begin_reset` copies the state directories and the bus keys, then
writes `DATA/reset.json`; from then on `kubus up` refuses to start. `finish_reset` derives everything from that copy, so
it can be repeated after an interruption at any point.

Lost members that return must not be trusted, because two of them can still form a quorum of the old group. The reset
therefore replaces the bus keys of their nodes with keys that no machine holds; `kubus.cluster.up.after_reset`
distributes those. The old key of a lost state actor stays known under a role without any permission. When that member
connects, the refusal names the role, and the member stops.
"""

import asyncio
import time
from collections.abc import Collection, Mapping
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from kubus.actors.state.group.group import RETIRED_ROLE, cluster_reset_message
from kubus.actors.state.messages import ROSTER_PREFIX, StatusReply
from kubus.actors.state.snapshots.offline import StoppedMemberState, UnreadableStateError, read_stopped_member
from kubus.actors.state.snapshots.restoration import write_single_member_group
from kubus.api.addresses import bus_endpoints, nodes_of_role
from kubus.api.config import ClusterConfig
from kubus.api.machine.state_inventory import ROSTER_COPY
from kubus.api.quorum import fetch_member_statuses
from kubus.bus import keys
from kubus.bus.address import node_of, with_server_name
from kubus.cluster.client.identity import create_bus_client
from kubus.cluster.control_plane import founders, reset_record, state_copies
from kubus.cluster.control_plane.reset_record import ResetRecord
from kubus.cluster.control_plane.roster import decode_roster
from kubus.cluster.keys import bus_keys
from kubus.cluster.placement import local_nodes

PEER_RESPONSE_TIMEOUT_S = 3.0  # for another member to respond; longer than one attempt to connect to a machine


class ResetError(Exception):
    """`kubus member reset` was refused, and nothing has changed. The message is for the user."""


@dataclass(frozen=True)
class ResetPlan:
    survivor: str
    revision: int
    lost: list[str]  # empty: the survivor is the only member already
    fenced_nodes: list[str]


def plan_reset(data_dir: Path, config: ClusterConfig, here: Collection[str]) -> ResetPlan:
    """Choose the local, stopped datastore member whose data `kubus member reset` keeps. Raises ResetError."""
    local = _read_local_members(data_dir)
    survivor = max(local, key=_log_position)
    lost = sorted(_members_before_reset(survivor).keys() - {survivor.name})
    if lost:
        remote = asyncio.run(_fetch_remote_statuses(data_dir, config, here, lost))
        check_quorum_is_lost(survivor, local, remote)
    # A machine that the config names may have joined after the survivor stopped receiving the log.
    nodes = {*map(node_of, lost), *nodes_of_role(config, "state")} - local_nodes(config, here).keys()
    return ResetPlan(survivor.name, survivor.machine.store.revision, lost, sorted(nodes))


def check_quorum_is_lost(
    survivor: StoppedMemberState, local: Collection[StoppedMemberState], remote: Mapping[str, StatusReply]
) -> None:
    """Raise ResetError if the datastore still has a quorum, or if a running member has newer data than `survivor`."""
    cluster_id = survivor.group.cluster_id
    running = {name: status for name, status in remote.items() if status.cluster_id == cluster_id and status.last_index}
    voters = {name for name, votes in _members_before_reset(survivor).items() if votes}
    intact = {each.name for each in local if each.group.cluster_id == cluster_id and not each.is_repaired}
    intact |= {name for name, status in running.items() if status.can_vote}
    if len(intact & voters) > len(voters) // 2:
        raise ResetError(
            f"{', '.join(sorted(intact & voters))} form a quorum, so no reset is needed. Start this machine with "
            "`kubus up`, and remove each lost member with `kubus member remove NODE`"
        )
    for name, status in running.items():
        if status.commit_index > survivor.machine.applied:
            raise ResetError(
                f"{name} is running and has writes that {survivor.name} lacks. "
                f"Run `kubus down` there, then `kubus member reset` on {node_of(name)} instead"
            )


def begin_reset(data_dir: Path, plan: ResetPlan) -> ResetRecord:
    """Back up the data that a datastore reset replaces, and record that the reset has started. Raises OSError."""
    copy = state_copies.create_backup_copy(data_dir, [plan.survivor, *plan.lost])
    record = ResetRecord(plan.survivor, plan.lost, plan.fenced_nodes, str(copy.relative_to(data_dir)))
    reset_record.write(data_dir, record)
    return record


def finish_reset(data_dir: Path, record: ResetRecord) -> None:
    """Complete a datastore reset that has begun. Idempotent. Raises OSError, BadKeys or UnreadableStateError."""
    copy = data_dir / record.copy
    survivor = _with_earlier_resets(read_stopped_member(copy / "actors" / record.survivor))
    for name in (record.survivor, *record.lost):
        state_copies.empty_state_directory(data_dir, name)
    write_single_member_group(data_dir / "actors" / record.survivor, survivor, time.time())
    for node in record.fenced_nodes:
        previous = keys.node_public_keys(bus_keys.key_directory(copy), node)
        _replace_node_keys(bus_keys.key_directory(data_dir), node, previous, was_member=f"state@{node}" in record.lost)
    (data_dir / ROSTER_COPY.pattern).unlink(missing_ok=True)  # it has the keys of the lost members
    reset_record.write(data_dir, msgspec.structs.replace(record, is_finished=True))


def _with_earlier_resets(member: StoppedMemberState) -> StoppedMemberState:
    """A member that joined after a reset knows of it only from the roster, and a worker may have missed both resets."""
    stored = member.machine.store.get(ROSTER_PREFIX + member.group.cluster_id.encode())
    try:
        earlier = decode_roster(stored.value if stored else b"").replaced_ids
    except ValueError:  # the reset replaces the roster, and must work without it
        return member
    replaced_ids = list(dict.fromkeys([*earlier, *member.group.replaced_ids]))
    return replace(member, group=msgspec.structs.replace(member.group, replaced_ids=replaced_ids))


def _replace_node_keys(directory: Path, node: str, previous: Mapping[str, bytes], *, was_member: bool) -> None:
    retired = f"{RETIRED_ROLE}@{node}"
    for name in previous.keys() - {retired}:
        keys.replace_trusted_key(directory, name, keys.generate_key_pair()[0])
    # A node that has not joined since an earlier reset still has the key that was retired then.
    if (was_member or retired not in previous) and (key := previous.get(f"state@{node}")):
        keys.trust_key(directory, retired, key)


def _read_local_members(data_dir: Path) -> list[StoppedMemberState]:
    members, errors = [], []
    for name in founders.members_with_data(data_dir):
        try:
            member = read_stopped_member(data_dir / "actors" / name)
        except UnreadableStateError as error:
            errors.append(str(error))
            continue
        if member.group.superseded_by:
            raise ResetError(cluster_reset_message(name, member.group.superseded_by))
        members.append(member)
    if not members:
        reason = "; ".join(errors) or "run the reset on a control-plane machine that still has its data"
        raise ResetError(f"{data_dir} has no readable member: {reason}")
    replaced_ids = {each for member in members for each in member.group.replaced_ids}
    return [member for member in members if member.group.cluster_id not in replaced_ids]


def _members_before_reset(member: StoppedMemberState) -> dict[str, bool]:
    """Return the datastore's members before the reset, including any that a repair of the Raft log removed."""
    return dict.fromkeys(member.contacts if member.is_repaired else (), True) | member.members


def _log_position(member: StoppedMemberState) -> tuple[int, int]:
    """Return a sort key that compares members' logs by how up to date they are, as a Raft election does."""
    return member.term, member.machine.applied


async def _fetch_remote_statuses(
    data_dir: Path, config: ClusterConfig, here: Collection[str], members: Collection[str]
) -> dict[str, StatusReply]:
    local = local_nodes(config, here)
    endpoints = {
        name: with_server_name(sockets["work"], name)
        for name, sockets in bus_endpoints(config).items()
        if name in members and node_of(name) not in local
    }
    with closing(create_bus_client(data_dir, config, here, "cli@reset")) as client:
        return await fetch_member_statuses(client, endpoints, PEER_RESPONSE_TIMEOUT_S)
