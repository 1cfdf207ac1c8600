"""Tests that nodes added at run time must match a node or pool of the config."""

import asyncio
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from kubus.api import supervisor_messages
from kubus.api.config import ClusterConfig, NodeConfig, PoolConfig
from kubus.bus import RemoteError
from kubus.cluster.nodes.local_nodes import LocalNodeManager, is_node_config_allowed

pytestmark = pytest.mark.processes

WORKER = NodeConfig(roles=["kubelet", "proxy"], actors={"greeter": "greeter:Greeter"}, labels={"disk": "fast"})
POOLED = NodeConfig(roles=["kubelet"], runtime="simulated", capacity={"cpu": "4"})
CONFIG = ClusterConfig(
    nodes={"m1": NodeConfig(roles=["state", "apiserver"]), "w1": WORKER},
    pools={"p": PoolConfig(POOLED, count=2), "elsewhere": PoolConfig(NodeConfig(roles=["dns"]), hook=["make"])},
)


def like(node: NodeConfig, **other: Any) -> NodeConfig:
    return msgspec.structs.replace(node, **other)


@pytest.mark.parametrize("node", [WORKER, like(WORKER, roles=["kubelet"], labels={}), like(POOLED, labels={"a": "b"})])
def test_nodes_that_match_the_config_or_a_pool_are_allowed(node: NodeConfig):
    assert is_node_config_allowed(CONFIG, node)


@pytest.mark.parametrize(
    "node",
    [
        like(WORKER, actors={"mine": "os:system"}),
        like(WORKER, containerd_socket="/tmp/mine.sock"),
        like(WORKER, roles=["kubelet", "apiserver"]),
        like(POOLED, runtime="containerd"),
        like(POOLED, count=1000),
        NodeConfig(roles=["dns"]),
    ],
)
def test_other_nodes_are_rejected_before_any_change(node: NodeConfig):
    supervisor = SimpleNamespace(register=lambda request, handler: None)  # which has nothing else that could be done
    nodes = LocalNodeManager(supervisor, CONFIG, ())  # type: ignore[arg-type]
    with pytest.raises(RemoteError, match="matches no node or pool") as refused:
        asyncio.run(nodes.add("w2", node))
    assert refused.value.kind == supervisor_messages.BAD_NODE
