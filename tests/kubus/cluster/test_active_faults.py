"""What an advance of time and the live status make of active faults, and how an actor undoes its own faults."""

import click
import pytest
from msgspec.structs import asdict

from kubus.actors.kubelet.faults.messages import HoldFaultRequest, StopContainers
from kubus.api.supervisor_messages import Findings
from kubus.bus.link_faults import LinkFault
from kubus.cli.lifecycle.status import fit_to_screen
from kubus.cluster.client.active_faults import active_faults
from kubus.cluster.client.actor_load import Load
from kubus.cluster.client.cluster_status import merge_statuses
from kubus.cluster.client.machine import Machine, MachineStatus
from kubus.cluster.time_advance import quiet
from kubus.cluster.time_advance.reach import Reach
from kubus.runtime.messages import Activity, InspectRequest, NextTimer, UndoFaultsRequest
from kubus.runtime.supervisor.messages import ChildStatus, HoldRequest, Status, SupervisorStatus

M1, M2, M3 = (tuple(f"{role}@m{n}" for role in ("state", "apiserver", "controller-manager")) for n in (1, 2, 3))
ACTORS = (*M1, *M2, *M3, "kubelet@w1", "balancer@w1")


def reach(**hold) -> Reach:
    return Reach(ACTORS, active_faults([HoldRequest("id", **hold)]), ["state@m1"])


@pytest.mark.parametrize(
    ("hold", "cut_off"),
    [
        ({"links": LinkFault(M1)}, M1),
        ({"links": LinkFault(M1, direction="to")}, M1),
        ({"links": LinkFault(M1, M2 + M3)}, M1),
        ({"links": LinkFault(M1, M2)}, ["state@m2"]),
        ({"links": LinkFault(M1, delay_s=1)}, []),
        ({"links": LinkFault(M1, loss_percent=5)}, []),
        ({"names": ("apiserver@m1",), "mode": "pause"}, ["apiserver@m1"]),
        ({"names": ("state@m2", "state@m3")}, ACTORS),
    ],
)
def test_an_actor_is_cut_off_without_a_path_to_a_quorum(hold, cut_off):
    assert reach(**hold).cut_off == set(cut_off)


def test_an_advance_waits_until_the_majority_has_left_the_minority():
    reports = {
        "apiserver@m1": Activity(["a request is in progress"], sent_items={"watch": 1, "ports": 1}),
        "controller-manager@m1": Activity([], leader=True, next_timer=NextTimer(5, "retry")),
        "controller-manager@m2": Activity([], leader=False),
        "kubelet@w1": Activity([], read_items={"watch": 1}),
        "balancer@w1": Activity([], read_items={"ports": 1}),
    }
    relevant = reach(links=LinkFault(M1, M2 + M3)).relevant(reports)
    assert quiet.busy_reasons(relevant) == [
        "controller-manager@m2: its role has no leader",
        "kubelet@w1: has not received all events of its watches",
    ]
    assert quiet.next_timer(relevant, has_changes=False).due_s == 5


@pytest.mark.parametrize("workers", [0, 10, 11, 100])
def test_the_live_status_fits_a_small_terminal_and_keeps_what_is_wrong(tmp_path, workers):
    names = [*M1, *M2, *M3, *(f"kubelet@w{number}" for number in range(workers))]
    actors = [ChildStatus(name, *name.split("@"), 1, "serving", None, 9.0, 0, 100.0) for name in names]
    actors.append(ChildStatus("dns@w1", "dns", "w1", 0, "backoff", None, 0.0, 9, 0.0, 30 * "long "))
    supervisor = SupervisorStatus(1, 9.0, 1.0, 2, 1.0, "", "", holds=[HoldRequest("id", links=LinkFault(M1))])
    document = merge_statuses([MachineStatus(Machine.local(None, tmp_path), Status(supervisor, actors))], [Findings()])
    for row in document["actors"]:
        row |= asdict(Load())
    lines = list(map(click.unstyle, fit_to_screen(document | {"datastore": None}, 80, 23)))
    assert len(lines) <= 23 and max(map(len, lines)) == 80 and lines[0].endswith("OLDEST")
    assert "injected fault: messages between m1 and all other actors are dropped" in lines
    assert any(line.split()[:2] == ["dns@w1", "backoff"] for line in lines)
    assert any("do not fit" in line for line in lines) == (workers > 10)


def test_a_kubelet_undoes_the_faults_of_its_pods(start_cluster):
    def send(socket: str, request):
        return cluster.run(cluster.bus.request(cluster.directory.endpoint("kubelet@w1", socket), request, timeout_s=5))

    cluster = start_cluster(nodes=1)
    pod = {"metadata": {"name": "db"}, "spec": {"containers": [{"name": "main", "image": "db"}]}}
    uid = cluster.run(cluster.api.create("pods", pod, "default"))["metadata"]["uid"]
    cluster.settle()
    send("work", HoldFaultRequest("test", "default", "db", uid, StopContainers()))
    assert send("control", InspectRequest()).state["pod_faults"]
    assert send("control", UndoFaultsRequest()).had_faults
    assert not send("control", InspectRequest()).state["pod_faults"]
