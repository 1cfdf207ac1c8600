"""Tests that concurrent callers share one stats request per kubelet."""

import asyncio
from pathlib import Path

import pytest

from kubus.actors.apiserver.request import kubelets as kubelets_module
from kubus.actors.apiserver.request.kubelets import STATS_TIMEOUT_S, UNRESPONSIVE_TIMEOUT_S, BusKubeletClient
from kubus.actors.kubelet.messages import StatsReply
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.api.machine import added_nodes
from kubus.api.machine.added_nodes import AddedNodes
from kubus.bus import DeadlineExceeded


class Client:
    def __init__(self) -> None:
        self.requests: list[str] = []
        self.waited_s: list[float] = []
        self.silent = ""

    async def request(self, endpoint: str, request: object, timeout_s: float) -> StatsReply:
        self.requests.append(endpoint)
        await asyncio.sleep(0)
        if endpoint == self.silent:
            self.waited_s.append(timeout_s)
            raise DeadlineExceeded("no answer")
        return StatsReply([])


class Directory:
    names = ("kubelet@w1", "kubelet@w2", "kubelet@removed", "kubelet@simulated")

    def work(self, name: str) -> str:
        return f"tcp://{name}"


def test_concurrent_callers_share_one_stats_request(tmp_path: Path) -> None:
    async def run() -> None:
        client = Client()
        config = ClusterConfig(nodes={"simulated": NodeConfig(count=2)})
        nodes = ["w1", "w2", "added", "simulated-0", "simulated-1", "by-hand"]
        added_nodes.write(tmp_path, {"added": NodeConfig(roles=["kubelet"])})
        kubelets = BusKubeletClient(client, Directory(), config, AddedNodes(tmp_path))  # type: ignore[arg-type]
        leaving = asyncio.create_task(kubelets.stats(nodes))
        await asyncio.sleep(0)
        leaving.cancel()  # the first caller is cancelled, and the others still get the response
        assert await asyncio.gather(*(kubelets.stats(nodes) for _ in range(50))) == [[]] * 50
        assert client.requests == [
            "tcp://kubelet@w1",
            "tcp://kubelet@w2",
            "tcp://kubelet@added",
            "tcp://kubelet@simulated",
        ]

    asyncio.run(run())


def test_unresponsive_kubelet_delays_callers_only_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(kubelets_module, "STATS_TTL_S", -1.0)

    async def run() -> list[float]:
        client = Client()
        kubelets = BusKubeletClient(client, Directory(), ClusterConfig(nodes={}), AddedNodes(tmp_path))  # type: ignore[arg-type]
        for silent in ("tcp://kubelet@w1", "tcp://kubelet@w1", "", "tcp://kubelet@w1"):
            client.silent = silent
            await kubelets.stats(["w1", "w2"])
        return client.waited_s

    assert asyncio.run(run()) == [STATS_TIMEOUT_S, UNRESPONSIVE_TIMEOUT_S, STATS_TIMEOUT_S]
