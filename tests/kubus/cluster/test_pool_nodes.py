"""Tests of node pool validation, pool node settings, and readiness at startup."""

import asyncio
import time
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kubus.actors.apiserver.resources.bootstrap import system_objects
from kubus.api.addresses import address_for_pods, node_bus_addresses, nodes_gateway
from kubus.api.config import ClusterConfig, NodeConfig, PoolConfig
from kubus.api.objects.node_pools import POOL_LABEL
from kubus.cluster import exits
from kubus.cluster.node_network.addressing import assign_node_addresses
from kubus.cluster.up.checks import check
from kubus.cluster.up.plan import load_cluster, with_absolute_paths
from kubus.cluster.up.pool_nodes import with_current_pool_configs, with_saved_pool_nodes
from kubus.cluster.up.pool_readiness import wait_for_minimum_pool_sizes
from kubus.cluster.up.readiness import NotReadyError
from kubus.runtime.config import ConfigError, LoadedConfig
from tests.support.cluster import Cluster

pytestmark = pytest.mark.processes


M1 = "nodes: {m1: {roles: [state, apiserver, scheduler, controller-manager]}}\n"
REAL = "pools: {web: {count: 2, node: {roles: [kubelet]}}}\n"


def load(folder: Path, text: str) -> ClusterConfig:
    """Return a config as a new cluster runs with it."""
    (folder / "cluster.yaml").write_text(text)
    return assign_node_addresses(None, load_cluster(folder / "cluster.yaml").value, [], [], print)


def with_members(config: ClusterConfig, *addresses: str) -> ClusterConfig:
    model = config.pools["web"].node
    members = {
        f"web-{number}": msgspec.structs.replace(model, address=address, labels={POOL_LABEL: "web"})
        for number, address in enumerate(addresses)
    }
    return msgspec.structs.replace(config, nodes=config.nodes | members)


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("nodes: {m1: {roles: [state, apiserver]}}\n" + REAL, "no node has the role controller-manager"),
        (M1 + REAL.replace("]}", "], containerd_socket: /c.sock}"), "several nodes cannot share one containerd"),
        (M1 + REAL.replace("]}", ", balancer]}"), "would need the same port"),
        (
            M1 + REAL.replace("]}", "], runtime: simulated, own_network: true}"),
            "own_network: allowed only for nodes whose",
        ),
        (M1 + REAL + "network: {node_cidr: 10.9.0.0/30}", "node_cidr: has 1 addresses for up to 2 nodes"),
    ],
)
def test_a_pool_that_cannot_work_is_refused(tmp_path: Path, text: str, complaint: str):
    with pytest.raises(ConfigError, match=complaint):
        load(tmp_path, text)


def test_the_control_plane_is_prepared_for_a_pool_without_nodes(tmp_path: Path):
    config = load(tmp_path, M1 + REAL)
    assert config.pools["web"].node.roles == ["kubelet", "proxy", "dns"]
    assert nodes_gateway(config) == "10.212.0.1" and "proxy" in config.nodes["m1"].roles
    assert system_objects.is_dns_enabled(config) and address_for_pods(config, "m1") is not None
    assert load(tmp_path, M1 + REAL + "dns: {enabled: false}").pools["web"].node.roles == ["kubelet", "proxy"]


def test_pool_nodes_are_local_and_counted_once(tmp_path: Path):
    config = load(tmp_path, M1 + REAL + "network: {pod_cidr: 10.244.0.0/23}")
    check(LoadedConfig(with_members(config, "10.212.0.2", "10.212.0.3"), "cluster.json"))


def test_existing_nodes_take_new_settings_but_keep_their_runtime(tmp_path: Path):
    nodes = with_members(load(tmp_path, M1 + REAL), "10.212.0.2").nodes

    def restarted(setting: str) -> NodeConfig:
        changed = load(tmp_path, M1 + REAL.replace("]}", f"], {setting}}}"))
        return with_current_pool_configs(msgspec.structs.replace(changed, nodes=nodes)).nodes["web-0"]

    relabeled = restarted("labels: {disk: ssd}")
    assert (relabeled.labels, relabeled.address) == ({"disk": "ssd", POOL_LABEL: "web"}, "10.212.0.2")
    assert restarted("runtime: simulated") == nodes["web-0"]


def test_a_restore_with_a_config_file_keeps_the_nodes_of_its_pools(tmp_path: Path):
    saved = with_members(load(tmp_path, M1 + REAL), "10.212.0.2")
    restored = with_saved_pool_nodes(load(tmp_path, M1 + REAL), saved).nodes["web-0"]
    assert (restored.labels, restored.own_network, restored.address) == ({POOL_LABEL: "web"}, True, "")
    assert list(with_saved_pool_nodes(load(tmp_path, M1), saved).nodes) == ["m1"]


def test_simulated_nodes_do_not_shift_the_ports_of_other_nodes(tmp_path: Path):
    config = load(tmp_path, M1 + REAL)
    simulated = {"played": NodeConfig(roles=["kubelet"], runtime="simulated")}
    assert node_bus_addresses(msgspec.structs.replace(config, nodes=simulated | config.nodes)) == node_bus_addresses(
        config
    )


def test_a_relative_hook_is_found_from_any_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.chdir(tmp_path)
    config = load(tmp_path, M1 + REAL.replace("count", "hook: [./make.sh, a/b], count"))
    assert with_absolute_paths(config).pools["web"].hook == [str(tmp_path / "make.sh"), "a/b"]


class OneNode:
    """An API with one Node of the pool `web`."""

    def __init__(self, status: str) -> None:
        metadata = {"name": "web-0", "labels": {POOL_LABEL: "web"}}
        self._node = {"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": status}]}}

    async def list(self, resource: str, **selectors: str) -> dict[str, Any]:
        return {"items": [self._node] if resource == "nodes" else []}


def wait(status: str, *, serves: bool, hook: tuple[str, ...] = ()) -> int:
    api: Any = OneNode(status)
    pools = {"web": PoolConfig(NodeConfig(), count=1, hook=list(hook))}
    return asyncio.run(wait_for_minimum_pool_sizes(api, pools, lambda _: serves, time.monotonic() + 0.2, time.time()))


def test_up_waits_for_local_nodes_but_not_for_another_machine_that_is_down():
    assert wait("True", serves=True) == wait("Unknown", serves=False, hook=("make",)) == 1
    for status, serves in (("Unknown", True), ("True", False)):
        with pytest.raises(NotReadyError, match="pool web has 0 of 1 nodes"):
            wait(status, serves=serves)


def test_up_fails_with_the_error_of_a_hook():
    pool = "pools: {web: {count: 1, hook: [sh, -c, 'echo no $0 >&2; exit 1'], node: {roles: [kubelet]}}}"
    cluster = Cluster(real=False, config=f"{M1}apiserver: {{port: 0}}\n{pool}")
    try:
        done = cluster.kubus("up", "--config", str(cluster.config), "--detach", status=exits.NOT_READY)
    finally:
        cluster.purge()
        cluster.forget()
    assert "pool web has 0 of 1 nodes" in done.stderr and ": no add" in done.stderr
    assert "Ready in" not in done.stdout
