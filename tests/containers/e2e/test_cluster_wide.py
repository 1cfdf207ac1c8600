"""Commands and scripts on a control-plane machine reach the actors of two workers, which cannot reach each other's.

w1 is in the config, and shares its machine with the node x1. w2 joins the running cluster.
"""

import json
from collections.abc import Iterator

import pytest

from tests.containers.e2e.machines_guide import CONTROL, Manual
from tests.containers.faults.machines import Machines
from tests.support import installed
from tests.support.pages import examples

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]

CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.1, runtime: simulated}
  w1: {roles: [kubelet], address: 10.77.0.2, runtime: simulated}
  x1: {roles: [balancer], address: 10.77.0.2, bus_port: 7460, runtime: simulated}
"""
CLIENT = """
import kubus
from kubus.chaos.faults import ClockSkewFault, KillFault, PauseFault
from kubus.chaos.faults import ScheduledFault

with kubus.connect() as cluster:
    assert cluster.call("kubelet@w2", "control.inspect")["state"]["pid"] == cluster.status()["kubelet@w2"].pid
    assert cluster.call("supervisor@x1", "status")["supervisor"]["name"] == "supervisor@w1"
    cluster.set_tracing()
    pod = {"metadata": {"name": "web"}, "spec": {"nodeName": "w2", "containers": [{"name": "web", "image": "web"}]}}
    cluster.wait(cluster.create("pods", pod))
    assert "kubelet@w2" in {span.actor for span in cluster.trace("pod/web").spans}
    faults = KillFault("kubelet@w2"), PauseFault("kubelet@w1", 0.1), ClockSkewFault("balancer@x1", 5, 0.1)
    run = cluster.chaos(steps=[ScheduledFault(0.2, fault) for fault in faults], duration_s=0.3)
    assert run.result.passed, run.result
    assert any(event.text.startswith("kubelet@w2 exited") for event in run.events if event.what == "actor")
    with cluster.isolate("w2"):
        late = cluster.create("pods", pod | {"metadata": {"name": "late"}})
        cluster.wait(cluster.create("pods", {"metadata": {"name": "later"}, "spec": pod["spec"] | {"nodeName": "w1"}}))
        assert cluster.get(late)["status"]["phase"] == "Pending"
    cluster.wait(late)
"""
WITH_KEY_OF_WORKER = """
import pathlib
from kubus.bus import BlockingClient, Keyring, Refused
from kubus.runtime.supervisor.messages import KillRequest, RunsRequest, StatusRequest

for sender in ("kubelet@w2", "cli@m1"):
    with BlockingClient(sender, keyring=Keyring(pathlib.Path("w2/pki/bus"), "kubelet@w2")) as client:
        for address, actor in {"10.77.0.1": "state@m1", "10.77.0.3": "kubelet@w2"}.items():
            for request in (StatusRequest(), RunsRequest(), KillRequest(actor)):
                try:
                    client.request(f"tcp://{address}:7453/{actor}", request)
                except Refused:
                    print("refused")
"""
THROUGH_A_RESTART = """
import subprocess, sys, kubus

with kubus.connect() as cluster:
    hints = cluster.tap("supervisor.lifecycle", timeout_s=120)
    subprocess.run(sys.argv[1:], check=True)
    hint = next(hints)
    assert (hint.sender, hint.gap) == ("supervisor@w2", True), hint
    cluster.kill("kubelet@w2")
    assert next(hints).body["name"] == "kubelet@w2"
"""


@pytest.fixture(scope="module")
def manual() -> Iterator[Manual]:
    machines = Machines(CONFIG, ("m1", "w1", "w2"))
    manual = Manual(machines)
    try:
        manual.type("m1", "kubus up --config ha.yaml --only m1 --detach")
        assert "supervisor@w1: absent" in manual.type("m1", "kubus status")
        manual.type("m1", "kubus bundle create w1 x1 -o w1.bundle")
        manual.type("m1", "kubus node add w2 --like w1 --address 10.77.0.3 -o w2.bundle")
        for worker in ("w1", "w2"):
            manual.type(worker, f"kubus up --bundle {worker}.bundle --detach")
        yield manual
    finally:
        machines.purge()
        machines.forget()


def run_script(manual: Manual, machine: str, script: str, *arguments: str) -> str:
    (manual.machines.home / "script.py").write_text(script)
    return manual.type(machine, f"{installed.bin_directory() / 'python'} script.py {' '.join(arguments)}")


def test_the_script_of_the_guide_kills_a_workers_kubelet_and_follows_its_restart(manual: Manual):
    before = manual.machines["w1"].process_of("kubelet@w1").pid
    lines = run_script(manual, "m1", *examples("python.md", "Control actors from Python")).splitlines()
    assert lines == ["state@m1", "kubelet@w1 exited", "kubelet@w1 starting", "kubelet@w1 serving"]
    assert manual.machines["w1"].process_of("kubelet@w1").pid != before


def test_the_commands_of_the_guide(manual: Manual):
    _, log, status = manual.do(CONTROL)
    assert log.splitlines() == manual.machines["w1"].log_of("supervisor").splitlines()[-5:]
    names = [line.split()[0] for line in status.splitlines()[5:11]]
    assert names == ["kubelet@w1", "balancer@x1", "kubelet@w2", "supervisor@m1", "supervisor@w1", "supervisor@w2"]
    assert "one of kubelet@w1, kubelet@w2" in manual.type("m1", "kubus kill kubelet", status=1)


def test_calls_traces_and_faults_reach_a_worker_that_is_not_in_the_config(manual: Manual):
    run_script(manual, "m1", CLIENT)


def test_a_workers_key_grants_nothing_at_a_supervisor(manual: Manual):
    assert run_script(manual, "w2", WITH_KEY_OF_WORKER).split() == ["refused"] * 12
    assert not list(manual.machines.home.glob("w?/pki/bus/cli@*.key"))
    assert "only a control-plane machine" in manual.type("w2", "kubus kill state@m1", status=1)


def test_a_machine_that_is_down_fails_the_status_and_leaves_a_gap(manual: Manual):
    w2 = manual.machines["w2"]
    w2.down()
    status = json.loads(manual.type("m1", "kubus status -o json", status=1))
    assert [each["health"] for each in status["supervisors"]] == ["serving", "serving", "unreachable"]
    assert "kubelet@w1" in [actor["name"] for actor in status["actors"]]
    assert "@w" not in manual.type("m1", "kubus status --local")
    refusal = manual.type("m1", "kubus restart w1 w2", status=1)
    assert "Kubus is not running at 10.77.0.3" in refusal and "serving again" not in refusal
    run_script(manual, "m1", THROUGH_A_RESTART, *w2.inside(installed.command("up", "--detach", "--data-dir", "w2")))
