"""How a client finds and addresses supervisors. tests/e2e/test_cluster_wide.py has real ones."""

import asyncio
import enum
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.api.addresses import ROLES, bus_endpoints, supervisor_address
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.cluster.client import machine
from kubus.cluster.client.machine import Machine
from kubus.cluster.client.machines import Machines
from kubus.runtime.supervisor.messages import ChildStatus, KillRequest, Status, SupervisorStatus


@pytest.mark.parametrize(("roles", "custom", "port"), [(ROLES, 6, 7453), (["kubelet"], 7, 7452), (ROLES, 7, None)])
def test_a_supervisor_takes_a_port_of_its_node_that_no_actor_has(roles, custom, port):
    node = NodeConfig(list(roles), address="192.0.2.1", actors={f"own{number}": "a:B" for number in range(custom)})
    found = supervisor_address("n", node)
    assert (found and found[0].port) == port
    assert {"work": f"tcp://192.0.2.1:{port}"} not in bus_endpoints(ClusterConfig(nodes={"n": node})).values()


def reporting(supervisor: str, *actors: str) -> Mock:
    children = [ChildStatus(name, *name.split("@"), 1, "serving", None, 0, 0, 0) for name in actors]
    status = Status(SupervisorStatus(1, 0, 0, 0, 0, "", "", name=supervisor), children)
    return Mock(request=AsyncMock(return_value=status))


def test_a_worker_cannot_report_the_name_or_the_actors_of_another(tmp_path):
    workers = [
        Machine(reporting("supervisor@w1", "kubelet@w1"), "supervisor@w1", "1", ("w1",), address="192.0.2.1"),
        Machine(reporting("supervisor@w1", "kubelet@w1", "dns@w2"), "supervisor@w2", "2", ("w2",), address="192.0.2.2"),
    ]
    machines = Machines(tmp_path, Path("/run"), reporting("supervisor@m1", "state@m1"), Mock())
    machines._others = Mock(known=lambda: workers, discover=AsyncMock(), connect=AsyncMock(return_value=None))
    survey = asyncio.run(machines.survey())
    found = {each.machine.name: [child.name for child in each.status.actors] for each in survey}
    assert found == {"supervisor@m1": ["state@m1"], "supervisor@w1": ["kubelet@w1"], "supervisor@w2": ["dns@w2"]}


@pytest.mark.parametrize(("on_macos", "on_linux"), [(17, 19), (19, 18), (9, 9)])
def test_a_mac_sends_the_signal_numbers_of_linux_to_a_container(monkeypatch, on_macos, on_linux):
    signals = enum.IntEnum("Signals", {"SIGKILL": 9, "SIGSTOP": 17, "SIGCONT": 19})
    monkeypatch.setattr(machine, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(machine, "signal", SimpleNamespace(Signals=signals))
    client = AsyncMock()
    asyncio.run(Machine(client, "supervisor@w1", "endpoint").kill("kubelet@w1", on_macos))
    assert client.request.call_args.args[1] == KillRequest("kubelet@w1", on_linux)
