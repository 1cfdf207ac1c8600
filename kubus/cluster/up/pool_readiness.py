"""Waits until every node pool has its minimum number of nodes, so that `kubus up` reports a pool that cannot work.

A node on this machine counts when it is Ready and its actors serve. A node that a hook created counts once it has
registered: an outage of another machine must not keep this one from starting.
"""

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence

from kubus.api.client import ApiClient
from kubus.api.config import PoolConfig
from kubus.api.errors import ApiError
from kubus.api.meta import condition_of, parse_time
from kubus.api.objects.node_pools import POOL_LABEL
from kubus.bus import BusError
from kubus.cluster.up.readiness import NotReadyError
from kubus.runtime.objects import Object

POLL_INTERVAL_S = 0.1
HOOK_DEADLINE_S = 900.0  # clouds take minutes; the pool controller gives a new node as long


async def wait_for_minimum_pool_sizes(
    api: ApiClient, pools: Mapping[str, PoolConfig], serves: Callable[[str], bool], deadline: float, since_s: float
) -> int:
    """Return the number of pool nodes once each pool has its minimum.

    `serves` returns whether all actors of a local node are serving. Raises NotReadyError at the monotonic `deadline`,
    or if the pool controller has reported after the wall-clock time `since_s` that it cannot create a missing node.
    """
    if any(pool.hook for pool in pools.values()):
        deadline = max(deadline, time.monotonic() + HOOK_DEADLINE_S)
    problem = "the nodes of the pools could not be listed"
    while time.monotonic() < deadline:
        try:
            nodes = (await api.list("nodes", label_selector=POOL_LABEL))["items"]
            members = {name: _nodes_of_pool(name, nodes) for name in pools}
            usable = {
                name: [node for node in members[name] if _counts_toward_pool_minimum(node, pool, serves)]
                for name, pool in pools.items()
            }
            short = [name for name, pool in pools.items() if len(usable[name]) < pool.bounds[0]]
            if not short:
                return sum(map(len, usable.values()))
            problem = "; ".join(
                f"pool {name} has {len(usable[name])} of {pools[name].bounds[0]} nodes" for name in short
            )
            missing = {node["metadata"]["name"] for name in short for node in members[name] if node not in usable[name]}
            events = await api.list("events", field_selector="reason=MachineFailed")
        except (ApiError, BusError) as error:
            problem = f"the nodes of the pools could not be listed: {error.message}"
        else:
            if failure := _node_creation_failure(events["items"], missing, since_s):
                raise NotReadyError(f"{problem}: {failure}")
        await asyncio.sleep(POLL_INTERVAL_S)
    raise NotReadyError(f"{problem}; see `kubectl describe nodes`")


def _nodes_of_pool(pool: str, nodes: Sequence[Object]) -> list[Object]:
    return [
        node
        for node in nodes
        if node["metadata"]["labels"][POOL_LABEL] == pool and "deletionTimestamp" not in node["metadata"]
    ]


def _counts_toward_pool_minimum(node: Object, pool: PoolConfig, serves: Callable[[str], bool]) -> bool:
    ready = condition_of(node, "Ready")
    if ready is None:
        return False
    if pool.hook:
        return ready.get("reason") != "NodeStatusNeverUpdated"
    return ready["status"] == "True" and serves(node["metadata"]["name"])


def _node_creation_failure(events: Sequence[Object], nodes: set[str], since_s: float) -> str:
    for event in events:
        node = event["involvedObject"].get("name")
        if node in nodes and parse_time(event.get("lastTimestamp") or event["eventTime"]) >= int(since_s):
            return f"node {node} was not created: {event['message']}"
    return ""
