"""The roster: the cluster's record of its control-plane nodes, with their addresses and public bus keys.

The datastore holds it, and each machine keeps a copy. A config or a bundle is only a machine's first contact: the
roster adds the nodes that the config lacks, and takes out the removed ones. It never changes a machine's own nodes.

A node that is absent from the roster stays as the config has it. It may be yet to join.

This module does no I/O.
"""

from collections.abc import Collection, Mapping
from typing import Any

import msgspec
from msgspec.structs import replace

from kubus.api.addresses import MASTER_ROLES, PORTS_PER_NODE, nodes_of_role
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.bus.address import node_of
from kubus.bus.keys import ACTOR_NAME_PATTERN, is_z85_key
from kubus.cluster.up.checks import MAX_STATE_MEMBERS
from kubus.runtime.names import parse_node_name
from kubus.runtime.supervisor.messages import MASTERS_ROLE

SHARED_KEY_NAME = f"{MASTERS_ROLE}@Cluster"  # no node's name has a capital letter
MAX_VOID_KEYS = 100  # for each node; enough for about ten replacements
ADDRESS_FIELDS = ("roles", "actors", "address", "bus_port")  # all that another machine must know of a node


class Master(msgspec.Struct, frozen=True, omit_defaults=True):
    config: dict[str, Any]  # plain data, because a later release may add keys
    keys: dict[str, str] = {}  # by actor
    void_keys: list[str] = []  # of the machines that had this name before
    is_removed: bool = False

    @property
    def node(self) -> NodeConfig:
        try:
            return msgspec.convert(self.config, NodeConfig)
        except msgspec.ValidationError:
            known = {key: self.config[key] for key in ADDRESS_FIELDS if key in self.config}
            return msgspec.convert(known, NodeConfig)


class Roster(msgspec.Struct, frozen=True, omit_defaults=True):
    masters: dict[str, Master] = {}
    shared_key: str = ""  # the public key of SHARED_KEY_NAME
    replaced_ids: list[str] = []  # the datastore's cluster IDs before each reset


def decode_roster(data: bytes) -> Roster:
    """Raises ValueError."""
    try:
        roster = msgspec.json.decode(data or b"{}", type=Roster)
        for name, master in roster.masters.items():
            if not is_master(master.node) or not master.node.address:
                raise ValueError(f"{parse_node_name(name)} lacks an address or a role of the control plane")
            for actor, key in master.keys.items():
                if not (ACTOR_NAME_PATTERN.fullmatch(actor) and node_of(actor) == name and is_z85_key(key.encode())):
                    raise ValueError(f"{name} has an invalid key for {actor!r}")
            parse_node_name(name)
    except (msgspec.MsgspecError, ValueError) as error:
        raise ValueError(f"the record of the control-plane nodes is invalid: {error}") from error
    return roster


def is_master(node: NodeConfig) -> bool:
    return not MASTER_ROLES.isdisjoint(node.roles)


def with_master(
    roster: Roster, name: str, node: NodeConfig, keys: Mapping[str, str], former_keys: Collection[str] = ()
) -> Roster:
    """Return the roster with a node added or changed. Its other keys, and `former_keys`, become void."""
    known = roster.masters.get(name, Master({}))
    void = dict.fromkeys([*known.void_keys, *known.keys.values(), *former_keys])
    kept = [key for key in void if key not in keys.values()][-MAX_VOID_KEYS:]
    config = msgspec.json.decode(msgspec.json.encode(node))  # as it compares after it has been stored
    return replace(roster, masters=roster.masters | {name: Master(config, dict(sorted(keys.items())), kept)})


def without_master(roster: Roster, name: str, node: NodeConfig, former_keys: Collection[str]) -> Roster:
    """Return the roster with a node marked as removed. The entry stays, because a config may still name the node."""
    masters = with_master(roster, name, node, {}, former_keys).masters
    return replace(roster, masters=masters | {name: replace(masters[name], is_removed=True)})


def is_void(roster: Roster, name: str, keys: Mapping[str, str]) -> bool:
    """Return whether the machine that has these keys for a node was removed or replaced."""
    return not set(roster.masters[name].void_keys).isdisjoint(keys.values())


def key_changes(
    before: Roster, roster: Roster, trusted: Mapping[str, str], here: Collection[str]
) -> tuple[dict[str, str], list[str]]:
    """Return the keys that a machine must trust, and the actors that it must no longer trust.

    An entry that has not changed only replaces void keys, as an old bundle brings them back. Other differences come
    from a command that ran while the datastore had no quorum, and so are newer than the entry.
    """
    new, revoked = {SHARED_KEY_NAME: roster.shared_key} if roster.shared_key else {}, []
    for name, master in roster.masters.items():
        if name in here:
            continue
        void = [actor for actor, key in trusted.items() if node_of(actor) == name and key in master.void_keys]
        has_changed = name not in before.masters or before.masters[name].keys != master.keys
        new |= {actor: key for actor, key in master.keys.items() if has_changed or actor in void}
        revoked += [actor for actor in void if actor not in master.keys]
    return {actor: key for actor, key in new.items() if trusted.get(actor) != key}, revoked


def disputed_nodes(config: ClusterConfig, roster: Roster, here: Collection[str]) -> list[str]:
    """Return the nodes of other machines for which the config and the roster have different addresses."""
    return [
        name
        for name, master in roster.masters.items()
        if name in config.nodes and name not in here and not master.is_removed
        if place_of(config.nodes[name]) != place_of(master.node)
    ]


def place_of(node: NodeConfig) -> tuple[str, int]:
    return node.address, node.bus_port


def with_roster(
    config: ClusterConfig, roster: Roster, here: Collection[str], moved: Collection[str] = ()
) -> ClusterConfig:
    """Return the config with the roster's nodes. A disputed node gets the roster's address only if it is in `moved`.

    The config's address is needed after all machines were renumbered, because they cannot correct the roster until
    they have found each other. The result remains valid, so it lacks a node that could only displace another one.
    """
    remote = {name: master for name, master in roster.masters.items() if name not in here}
    removed = [name for name, master in remote.items() if master.is_removed]
    nodes = {name: node for name, node in config.nodes.items() if not (name in removed and is_master(node))}
    disputed, fixed = set(disputed_nodes(config, roster, here)) - set(moved), {*here, *remote} - set(removed)
    for name, master in remote.items():
        if not master.is_removed and name not in disputed:
            displaced = _displaced_nodes(nodes, name, master.node, fixed)
            if fixed.isdisjoint(displaced):
                nodes = {other: node for other, node in nodes.items() if other not in displaced} | {name: master.node}
    return with_nodes(config, nodes)


def with_nodes(config: ClusterConfig, nodes: dict[str, NodeConfig]) -> ClusterConfig:
    """Return the config with other nodes, and without the settings that concern a node that is gone."""
    changed = replace(config, nodes=nodes)
    members = nodes_of_role(changed, "state")
    if not {f"state@{name}" for name in members}.issuperset(config.state.initial_members):
        # With a shorter list, a member that has lost its data could bootstrap a second datastore by itself.
        changed = replace(changed, state=replace(config.state, initial_members=[]))
    if members[:1] != nodes_of_role(config, "state")[:1]:
        changed = replace(changed, manifests=msgspec.UNSET)  # their paths are those of the first member's machine
    return changed


def describe_missed(reasons: Mapping[str, str]) -> list[str]:
    return [f"Not confirmed by {node}: {reason}. It is told when it is back." for node, reason in reasons.items()]


def _displaced_nodes(nodes: Mapping[str, NodeConfig], name: str, node: NodeConfig, fixed: Collection[str]) -> list[str]:
    """Return the nodes that have the ports of a new node, or that would exceed the limit of datastore members."""
    others = {other: each for other, each in nodes.items() if other != name}
    displaced = [
        other
        for other, each in others.items()
        if each.address == node.address and abs(each.bus_port - node.bus_port) < PORTS_PER_NODE
    ]
    members = [other for other, each in others.items() if "state" in each.roles and other not in displaced]
    if "state" in node.roles:
        displaced += sorted(members, key=lambda other: other not in fixed)[MAX_STATE_MEMBERS - 1 :]
    return displaced
