"""Reads and changes the roster in the datastore, and keeps this machine's copy of it."""

import asyncio
import hmac
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import cast

import msgspec
from zmq import curve_public
from zmq.utils import z85

from kubus.actors.state.messages import RosterRequest, SetRosterRequest, StoredRoster
from kubus.api.config import ClusterConfig
from kubus.api.machine.state_inventory import ROSTER_COPY
from kubus.bus import BusError, Client, Directory, Keyring, Request, keys
from kubus.bus.errors import ProtocolViolation
from kubus.bus.record import decode, encode
from kubus.cluster.control_plane import members
from kubus.cluster.control_plane.roster import SHARED_KEY_NAME, Roster, decode_roster, is_void, key_changes, with_roster
from kubus.cluster.keys.bus_keys import key_directory
from kubus.cluster.keys.pki_files import PkiPaths
from kubus.cluster.placement import local_nodes
from kubus.runtime.system.files import atomic_write, make_directory

READ_TIMEOUT_S = 1.0  # a member answers from memory


class SharedKeyring(Keyring):
    """The bus identity that all control-plane machines share. It may only offer a roster to a supervisor.

    A machine that was away may know none of the present control-plane nodes, and still has to accept their roster. The
    key is derived from the CA's key, so every control-plane machine has it, also one from an earlier release. It adds
    no power to the CA's key, with which the holder can already become the cluster's administrator.
    """

    def __init__(self, data_dir: Path) -> None:
        """Raises OSError."""
        super().__init__(key_directory(data_dir), SHARED_KEY_NAME)
        ca_key = b"".join(PkiPaths(data_dir / "pki").ca_key.read_bytes().split())
        self._secret: bytes = z85.encode(hmac.digest(ca_key, SHARED_KEY_NAME.encode(), "sha256"))
        self.public_key: str = curve_public(self._secret).decode()

    def secret(self) -> bytes:
        return self._secret


def read_copy(data_dir: Path) -> StoredRoster:
    """A copy that is missing or damaged counts as empty, because the cluster provides a new one."""
    try:
        stored: StoredRoster = decode((data_dir / ROSTER_COPY.pattern).read_bytes(), StoredRoster)
        decode_roster(stored.data)
    except FileNotFoundError, ProtocolViolation, ValueError:
        return StoredRoster()
    return stored


def write_copy(data_dir: Path, stored: StoredRoster) -> None:
    make_directory((data_dir / ROSTER_COPY.pattern).parent)
    atomic_write(data_dir / ROSTER_COPY.pattern, encode(stored), 0o644)


def with_known_masters(
    data_dir: Path, config: ClusterConfig, here: Collection[str]
) -> tuple[ClusterConfig, tuple[str, ...]]:
    """Return the config with the nodes that this machine has learned of, and the nodes that run here."""
    roster, local = decode_roster(read_copy(data_dir).data), tuple(local_nodes(config, here))
    local = tuple(name for name in local if name not in nodes_to_leave_out(data_dir, roster, local))
    merged = with_roster(config, roster, local)
    return merged, () if not here and merged.nodes.keys() == set(local) else local


def nodes_to_leave_out(data_dir: Path, roster: Roster, here: Collection[str]) -> list[str]:
    """Return the removed nodes of a machine that has others too. A machine without others stops instead."""
    removed = [name for name in void_nodes(data_dir, roster, here) if roster.masters[name].is_removed]
    return removed if len(removed) < len(here) else []


def void_nodes(data_dir: Path, roster: Roster, here: Collection[str]) -> list[str]:
    """Return the nodes of this machine that were removed, or replaced by another machine."""
    return [name for name in here if name in roster.masters and is_void(roster, name, public_keys(data_dir, name))]


def exclusion_message(data_dir: Path, here: Collection[str], roster: Roster | None = None) -> str:
    """Return why this machine must not run, or "" if any of its nodes still belongs to the cluster."""
    roster = roster or decode_roster(read_copy(data_dir).data)
    if not here or len(void := void_nodes(data_dir, roster, here)) < len(here):
        return ""
    fate = "removed from the cluster" if roster.masters[void[0]].is_removed else "replaced by another machine"
    return f"{void[0]} was {fate}, so this machine does not serve. Delete its data with `kubus down --purge`"


def removed_members(data_dir: Path) -> set[str]:
    return {
        f"state@{name}" for name, each in decode_roster(read_copy(data_dir).data).masters.items() if each.is_removed
    }


def update_keys(data_dir: Path, before: Roster, roster: Roster, here: Collection[str]) -> None:
    """Trust the roster's keys, and revoke the void ones. Raises BadKeys or OSError."""
    directory = key_directory(data_dir)
    trusted = {name: key.decode() for name, key in keys.trusted_keys(directory).items()}
    keys.update_trusted_keys(directory, *key_changes(before, roster, trusted, here))


def replace_void_keys(data_dir: Path, here: Collection[str]) -> None:
    """Raises BadKeys or OSError."""
    roster = decode_roster(read_copy(data_dir).data)
    update_keys(data_dir, roster, roster, here)


def public_keys(data_dir: Path, node: str) -> dict[str, str]:
    return {name: key.decode() for name, key in keys.node_public_keys(key_directory(data_dir), node).items()}


def member_endpoints(directory: Directory) -> dict[str, str]:
    return {name: directory.work(name) for name in directory.of_role("state")}


async def fetch_newest(client: Client, endpoints: Collection[str]) -> StoredRoster | None:
    """Return the newest roster that one of these members has, or None if none of them responds."""

    async def fetch(endpoint: str) -> StoredRoster | None:
        try:
            stored: StoredRoster = await client.request(endpoint, RosterRequest(), timeout_s=READ_TIMEOUT_S)
        except BusError:  # it is down
            return None
        return stored

    found = filter(None, await asyncio.gather(*map(fetch, endpoints)))
    return max(found, key=lambda stored: stored.revision, default=None)


async def change_roster(
    client: Client, endpoints: Mapping[str, str], change: Callable[[Roster], Roster], *, within_s: float
) -> StoredRoster:
    """Apply an idempotent change until the datastore has it. Raises NoLeaderError, BusError or ValueError."""

    async def call(request: Request) -> StoredRoster:
        return cast(StoredRoster, await members.call_leader(client, endpoints, request, within_s=within_s))

    stored = await call(RosterRequest(from_leader=True))
    while (wanted := change(current := decode_roster(stored.data))) != current:
        stored = await call(SetRosterRequest(stored.revision, msgspec.json.encode(wanted)))
    return stored
