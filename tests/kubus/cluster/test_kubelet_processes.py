"""Tests for the distribution of simulated nodes over kubelet processes."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from kubus.actors.apiserver.authentication.bus_identity import BusIdentities
from kubus.actors.apiserver.request.kubelets import BusKubeletClient
from kubus.actors.kubelet.messages import NodeRequest
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine.added_nodes import AddedNodes
from kubus.bus import Directory
from kubus.cluster.compose import compose
from kubus.runtime.system.capacity import CORES_VARIABLE

pytestmark = pytest.mark.processes


def cluster(count: int, address: str = "", **others: NodeConfig) -> ClusterConfig:
    workers = NodeConfig(roles=["kubelet"], runtime="simulated", count=count, address=address)
    return ClusterConfig(nodes={"m1": NodeConfig(["state", "apiserver"], address=address), "w1": workers, **others})


NAME_COLLISION = cluster(500, **{"w1.2": NodeConfig(roles=["kubelet"], runtime="simulated")})


@pytest.mark.parametrize(
    ("config", "cores", "processes"),
    [
        (cluster(3), 64, 1),
        (cluster(499), 64, 1),
        (cluster(5000), 1, 1),
        (cluster(5000), 3, 1),
        (cluster(500), 4, 2),
        (cluster(750), 6, 3),
        (cluster(5000), 64, 4),
        (cluster(5000, "127.0.1.1"), 64, 1),
        (NAME_COLLISION, 64, 1),
    ],
)
def test_only_many_nodes_with_spare_cores_get_several_processes(tmp_path, monkeypatch, config, cores, processes):
    monkeypatch.setenv(CORES_VARIABLE, str(cores))
    composition = compose(config, tmp_path, tmp_path)
    names = [spec.name for spec in composition.specs if spec.node == "w1"]
    assert names == ["kubelet@w1", "kubelet@w1.2", "kubelet@w1.3", "kubelet@w1.4"][:processes]
    assert set(names) <= set(composition.actors)


def test_api_server_calls_the_process_of_a_node(tmp_path):
    async def return_endpoint(endpoint, request, timeout_s):
        return endpoint

    directory = Directory(Path("/run"), ["kubelet@w1", "kubelet@w1.2", "kubelet@w1.3"])
    client = BusKubeletClient(SimpleNamespace(request=return_endpoint), directory, cluster(5000), AddedNodes(tmp_path))
    called = [asyncio.run(client.request(f"w1-{number}", NodeRequest("", "/"))) for number in range(6)]
    assert called == directory.work_of_role("kubelet") * 2


def test_additional_process_has_the_identity_of_the_first():
    identities = BusIdentities(cluster(500))
    assert identities.for_sender("kubelet@w1.2", "kubelet") == identities.for_sender("kubelet@w1", "kubelet")


@pytest.mark.parametrize("config", [cluster(3), cluster(500, "127.0.1.1"), NAME_COLLISION])
def test_node_with_a_numeric_suffix_keeps_its_own_identity(config):
    assert BusIdentities(config).for_sender("kubelet@w1.2", "kubelet").nodes == {"w1.2"}
