"""How a client finds and addresses supervisors. tests/containers/e2e/test_cluster_wide.py has real ones."""

import asyncio
import enum
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from kubus.api.addresses import ROLES, bus_endpoints, supervisor_address
from kubus.api.config import ClusterConfig, NodeConfig
from kubus.bus.errors import StreamLost, Unavailable
from kubus.bus.pubsub import Hint
from kubus.cli.debugging import logs
from kubus.cluster.client import machine
from kubus.cluster.client.machine import Machine, MachineStatus, Tap
from kubus.cluster.client.machines import Machines
from kubus.cluster.client.method_calls import UnknownActorError
from kubus.runtime.supervisor.messages import ChildStatus, KillRequest, Status, SupervisorStatus
from tests.simulated.faults import virtual_time

pytestmark = pytest.mark.processes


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


def worker(node: str, obstacle: str = "") -> Machine:
    name, actor = f"supervisor@{node}", f"kubelet@{node}"
    return Machine(reporting(name, actor), name, node, (node,), (actor,), obstacle=obstacle)


def with_workers(data_dir: Path, workers: list[Machine]) -> Machines:
    machines = Machines(data_dir, Path("/run"), reporting("supervisor@m1", "state@m1"), Mock())
    machines._others = Mock(known=lambda: workers, discover=AsyncMock(), connect=AsyncMock(return_value=None))
    return machines


def test_a_tap_follows_each_machine_that_starts_or_joins_later_once(tmp_path, monkeypatch):
    async def hints(self, topic):
        for sender in ("", self.name):
            yield Hint(topic, sender, 0, 0, None, gap=False)
        await asyncio.Future()

    async def scenario():
        machines = with_workers(tmp_path, workers := [worker("w1", "stopped")])
        tap = Tap(present := [(await machines.survey())[0].machine], "")
        tap.extend(machines.arrivals(present))
        later = asyncio.get_running_loop().call_later
        machines._others.discover.side_effect = [Unavailable("Docker restarts"), *[None] * 100]
        later(10, workers.__setitem__, 0, worker("w1"))
        later(20, workers.append, worker("w2"))
        later(60, tap.close)
        return [(hint.sender[-2:], hint.gap) async for hint in tap.receive()]

    monkeypatch.setattr(Machine, "hints", hints)
    assert virtual_time.run(scenario()) == [("m1", False), ("w1", True), ("w1", False), ("w2", True), ("w2", False)]


def test_only_a_machine_that_should_respond_has_unreachable_actors(tmp_path):
    survey = [MachineStatus(worker(health), None, health, "why") for health in ("unreachable", "absent", "unsupported")]
    (actor,) = with_workers(tmp_path, [each.machine for each in survey]).unreachable_actors(survey)
    assert (actor.name, actor.health, actor.reason) == ("kubelet@unreachable", "unreachable", "why")


def test_errors_about_a_supervisor_name_it_and_the_next_step(tmp_path, capsys):
    with pytest.raises(UnknownActorError, match=r"supervisor@w1 is not an actor.*`kubus up`"):
        asyncio.run(with_workers(tmp_path, [worker("w1")]).locate("supervisor@w1"))
    cluster = Mock(_run=Mock(side_effect=StreamLost("ipc://")))
    with pytest.raises(SystemExit):
        logs._print_from_machines(cluster, [(worker("w1"), "dns")], 0, follow=True)
    assert "lost the connection to supervisor@w1" in capsys.readouterr().err
