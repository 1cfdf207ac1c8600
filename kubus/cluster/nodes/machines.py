"""Admits and removes workers on other machines while the cluster runs, without reconfiguring the control plane.

A Secret records each worker and its public keys, and every API server watches those Secrets
(`kubus.api.machine.joined_nodes`). The worker's secret keys exist only in its bundle. If the bundle is lost, creating a
new one revokes the old keys.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Mapping
from typing import Any

import msgspec

from kubus.api.addresses import DNS, MASTER_ROLES, PORTS_PER_NODE, is_loopback, is_unspecified
from kubus.api.client import ApiClient
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.errors import ApiError
from kubus.api.machine import joined_nodes
from kubus.api.machine.joined_nodes import JoinedNode
from kubus.api.meta import has_true_condition
from kubus.api.objects.node_pools import machine_creator, pool_of
from kubus.cluster.up.checks import check
from kubus.runtime.config import ConfigError, LoadedConfig

DEFAULT_WORKER_ROLES = ("kubelet", "proxy", "dns", "balancer")  # the default roles if there is no worker to copy
POLL_INTERVAL_S = 1.0  # interval for checking that a node is still Ready
MAX_UPDATE_ATTEMPTS = 5  # attempts to update a record after a conflict
MAX_REVOKED_KEYS = 100  # revoked keys remembered per node, enough for about thirty rejoins

JoinRecordUpdate = Callable[[JoinedNode], JoinedNode]


class JoinError(Exception):
    """A machine cannot join the cluster. The message is for the user."""


def check_all_have_addresses(config: ClusterConfig) -> None:
    """Raises JoinError."""
    if lacking := [name for name, node in config.nodes.items() if not node.address]:
        raise JoinError(
            f"other machines cannot reach {', '.join(lacking)}: set `address` for these nodes in the config first"
        )


def check_is_reachable(config: ClusterConfig, address: str) -> None:
    """Raise JoinError if the other machines could not connect to a new node at this address."""
    has_network = not all(is_loopback(node.address) for node in config.nodes.values())
    if address and (is_unspecified(address) or (has_network and is_loopback(address))):
        raise JoinError(f"the other machines cannot reach a node at {address}; give the address of its machine")


def with_remote_worker(config: ClusterConfig, name: str, address: str, model: NodeConfig | None) -> ClusterConfig:
    """Return the config with a worker on another machine added. `model` is its template. Raises JoinError."""
    check_all_have_addresses(config)
    known = config.nodes.get(name)
    if known is not None and address not in ("", known.address):
        raise JoinError(f"{name} already has the address {known.address} in the cluster's config")
    if known is None:
        check_is_reachable(config, address)
    node = known or _worker_config(config, address, model)
    if not MASTER_ROLES.isdisjoint(node.roles):
        raise JoinError(f"{name} is a control-plane node; create its bundle with `kubus bundle create {name}`")
    wanted = msgspec.structs.replace(config, nodes={**config.nodes, name: node})
    try:
        check(LoadedConfig(wanted, "the new node"))
    except ConfigError as error:
        raise JoinError(str(error)) from error
    return wanted


def _worker_config(config: ClusterConfig, address: str, model: NodeConfig | None) -> NodeConfig:
    if model is None:
        model = NodeConfig(roles=[role for role in DEFAULT_WORKER_ROLES if role != DNS or config.dns.enabled])
    return msgspec.structs.replace(model, address=address, own_network=False, bus_port=NodeConfig().bus_port)


async def register_worker(api: ApiClient, name: str, node: NodeConfig, keys: Mapping[str, str]) -> None:
    """Make all API servers trust a worker's new public keys instead of its old ones. Raises JoinError or ApiError."""
    there = await find_node(api, name)
    if there is not None and not is_unprovisioned_pool_node(there):
        raise JoinError(f"node {name} already exists; remove it first with `kubus node remove {name}`")
    await check_address_is_free(api, name, node)
    await _update_join_record(
        api, name, lambda known: msgspec.structs.replace(_with_keys_revoked(known), config=node, keys=dict(keys))
    )


async def check_address_is_free(api: ApiClient, name: str, node: NodeConfig) -> None:
    """Raise JoinError if a worker that the config lacks, because it was added later, is at a new node's address."""
    listed = await api.list("secrets", joined_nodes.NAMESPACE, field_selector=f"type={joined_nodes.TYPE}")
    for secret in listed["items"]:
        other, known = (
            secret["metadata"]["name"].removeprefix(joined_nodes.PREFIX),
            joined_nodes.node_from_secret(secret),
        )
        if other == name or known is None or known.config is None or known.config.address != node.address:
            continue
        if abs(known.config.bus_port - node.bus_port) < PORTS_PER_NODE:
            advice = f"choose another one, or first run `kubus node remove {other}`"
            raise JoinError(f"{node.address} is the address of {other}; {advice}")


async def update_worker_keys(api: ApiClient, name: str, keys: Mapping[str, str]) -> None:
    """Store a joined node's new public keys in its Secret, so that the API servers trust them. Raises ApiError."""

    def replace_keys(known: JoinedNode) -> JoinedNode:
        replaced = {actor: key for actor, key in known.keys.items() if keys.get(actor) != key}  # empty on a retry
        voided = _with_keys_revoked(msgspec.structs.replace(known, keys=replaced))
        return msgspec.structs.replace(voided, config=known.config, keys=dict(keys))

    if await _get_or_none(api, "secrets", joined_nodes.secret_name(name), joined_nodes.NAMESPACE) is not None:
        await _update_join_record(api, name, replace_keys)


async def unregister_worker(api: ApiClient, name: str, keys: Collection[str], now_s: float) -> None:
    """Revoke a machine's keys and certificates, and delete its Node and Pods, which invalidates their tokens.

    `keys` are the node's public keys that this machine knows. The call is idempotent. Raises ApiError.
    """

    def revoke(known: JoinedNode) -> JoinedNode:
        void_before = max(now_s, known.void_before)  # a clock that was set back must not undo a revocation
        return msgspec.structs.replace(_with_keys_revoked(known, keys), void_before=void_before)

    await _update_join_record(api, name, revoke)
    await delete_node(api, name)


async def delete_node(api: ApiClient, name: str) -> None:
    """Delete a Node that has no kubelet any more, and the Pods that are left on it. Raises ApiError."""
    for pod in (await api.list("pods", field_selector=f"spec.nodeName={name}"))["items"]:
        metadata = pod["metadata"]
        await _force_delete(api, "pods", metadata["name"], metadata["namespace"])
    await _force_delete(api, "nodes", name)


async def find_node(api: ApiClient, name: str) -> dict[str, Any] | None:
    return await _get_or_none(api, "nodes", name)


def is_unprovisioned_pool_node(node: dict[str, Any]) -> bool:
    """Return whether a Node belongs to a node pool whose hook has not yet provisioned its machine."""
    return pool_of(node) is not None and not machine_creator(node) and "deletionTimestamp" not in node["metadata"]


async def get_node_readiness(api: ApiClient, name: str) -> bool | None:
    """Return whether a Node is Ready, or None if it does not exist. Raises ApiError."""
    node = await _get_or_none(api, "nodes", name)
    if node is None:
        return None
    return has_true_condition(node, "Ready")


async def run_while_node_ready(api: ApiClient, name: str, work: Coroutine[Any, Any, None]) -> None:
    """Await the coroutine `work`, but cancel it if the named Node stops being Ready."""
    task = asyncio.create_task(work)
    try:
        while not (await asyncio.wait((task,), timeout=POLL_INTERVAL_S))[0]:
            if not await get_node_readiness(api, name):
                return
        await task
    finally:
        task.cancel()


def _with_keys_revoked(known: JoinedNode, keys: Collection[str] = ()) -> JoinedNode:
    void = dict.fromkeys([*known.void_keys, *known.keys.values(), *keys])
    return JoinedNode(void_keys=list(void)[-MAX_REVOKED_KEYS:], void_before=known.void_before)


async def _update_join_record(api: ApiClient, name: str, change: JoinRecordUpdate) -> None:
    """Update the Secret that records a joined node, retrying on conflicts. Raises ApiError."""
    for left in reversed(range(MAX_UPDATE_ATTEMPTS)):
        secret = await _get_or_none(api, "secrets", joined_nodes.secret_name(name), joined_nodes.NAMESPACE)
        known = (joined_nodes.node_from_secret(secret) if secret is not None else None) or JoinedNode()
        wanted = joined_nodes.secret_of(name, change(known))
        try:
            if secret is None:
                await api.create("secrets", wanted, joined_nodes.NAMESPACE)
            else:
                await api.update("secrets", {**secret, "data": wanted["data"]})
        except ApiError as error:
            if not left or error.reason not in ("Conflict", "AlreadyExists"):
                raise
        else:
            return


async def _get_or_none(api: ApiClient, resource: str, name: str, namespace: str | None = None) -> dict[str, Any] | None:
    try:
        return await api.get(resource, name, namespace)
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        return None


async def _force_delete(api: ApiClient, resource: str, name: str, namespace: str | None = None) -> None:
    """Delete an object without a grace period, if it exists. Raises ApiError."""
    try:
        await api.delete(resource, name, namespace, grace_period_s=0)
    except ApiError as error:
        if error.reason != "NotFound":
            raise
