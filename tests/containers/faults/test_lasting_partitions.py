"""The cluster works during each shape of partition. nftables drops the packets, so Kubus knows of no fault."""

import contextlib
import http.client
import json
import subprocess
import sys
from collections.abc import Iterator
from typing import NamedTuple
from urllib.parse import urlsplit

import pytest

from kubus.actors.state.messages import MoveLeaderRequest
from kubus.runtime.messages import TrafficRequest
from tests.containers.e2e.machine_pods import PODS
from tests.containers.faults.api_history import PATH, Door
from tests.containers.faults.machines import MASTERS, STATE, Machines
from tests.judges.differential.reference import entered
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(400)]

WORKERS = ("w1", "w2")
CONFIG = """
name: partitions
apiserver: {port: 6444}
balancer: {port: 6443}
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.1}
  m2: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.2}
  m3: {roles: [state, apiserver, scheduler, controller-manager], address: 10.77.0.3}
  w1: {roles: [kubelet, proxy, dns, balancer], address: 10.77.0.4}
  w2: {roles: [kubelet, proxy, dns], address: 10.77.0.5}
"""
SERVICE_ADDRESS, BALANCER_ADDRESS = "10.96.0.1:443", "127.0.0.1:6443"
LIMIT_S = 90  # for each step; a partition never ends by itself, so a generous limit hides nothing
SCRIPT = """
import sys, kubus
with kubus.connect(data_dir=sys.argv[1]) as cluster:
    cluster.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": sys.argv[2]}})
    print(cluster.get("configmaps", sys.argv[2], "default")["metadata"]["name"])
"""


class Shape(NamedTuple):
    masters: int = 2  # from how many the victim is split
    workers: tuple[str, ...] = ()
    hooks: tuple[str, ...] = ("input", "output")
    port: int = 0


SHAPES = {
    "split": Shape(),
    "isolated": Shape(workers=WORKERS),
    "deaf": Shape(hooks=("input",)),
    "mute": Shape(hooks=("output",)),
    "partial": Shape(masters=1),
    "datastore": Shape(port=STATE),
}


@pytest.fixture(scope="module")
def machines() -> Iterator[Machines]:
    need_real()
    made = Machines(CONFIG, (*MASTERS, *WORKERS))
    try:
        made.up()
        yield made
    finally:
        try:
            made.purge()
        finally:
            made.forget()


def run(machines: Machines, name: str, *command: str, text: str = "") -> str:
    done = subprocess.run(machines[name].inside([*command]), input=text, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def kubectl(machines: Machines, *words: str, text: str = "") -> str:
    return run(machines, "w1", "kubectl", f"--kubeconfig={machines.kubeconfig}", *words, text=text)


@contextlib.contextmanager
def https_get(machines: Machines, address: str, path: str, timeout_s: float) -> Iterator[http.client.HTTPResponse]:
    """Send a request from the machine w1, whose own connections to a Service follow the same rules as its Pods'."""
    door = Door(machines.kubeconfig)
    door.address = urlsplit(f"https://{address}")
    with contextlib.closing(door.connect()) as connection:
        connection.timeout = timeout_s
        with entered(machines["w1"].namespace):
            connection.request("GET", path)
        with connection.getresponse() as response:
            assert response.status == 200
            yield response


def master_of_the_first_kubelet(machines: Machines) -> str:
    def request_count(name: str) -> int:
        traffic = machines[name].send_request(f"apiserver@{name}", TrafficRequest(), "control")
        return sum(traffic.peers.get("kubelet@w1", {}).values())

    before = {name: request_count(name) for name in MASTERS}
    return eventually(lambda: [name for name in MASTERS if request_count(name) > before[name]], "it sends a request")[0]


def move_raft_leader(machines: Machines, name: str) -> bool:
    if (leader := machines.leader()) != name:
        machines[leader].send_request(f"state@{leader}", MoveLeaderRequest(f"state@{name}"))
    return leader == name


def check_new_pods_and_services(machines: Machines, namespace: str) -> None:
    head = json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
    text = f"---\n{head}\n---" + "".join(PODS.format(node=worker) for worker in WORKERS)
    eventually(lambda: kubectl(machines, "apply", "-n", namespace, "-f", "-", text=text), "they exist", LIMIT_S)
    for source, target in (WORKERS, WORKERS[::-1]):
        words = "exec", "-n", namespace, f"on-{source}", "--", "wget", "-T", "3", "-qO-", f"http://at-{target}"
        page = eventually(lambda words=words: kubectl(machines, *words), f"{source} reaches {target}", LIMIT_S)
        assert page == target


def is_service_reliable(machines: Machines) -> bool:
    for _ in range(20):  # each connection gets a random endpoint
        with https_get(machines, SERVICE_ADDRESS, PATH, timeout_s=3) as response:
            response.read()
    return True


@pytest.mark.parametrize("name", SHAPES)
def test_the_cluster_works_during_a_partition(machines: Machines, name: str):
    shape = SHAPES[name]
    eventually(machines.is_whole, "the datastore has recovered", LIMIT_S)
    victim = master_of_the_first_kubelet(machines)
    majority = [master for master in MASTERS if master != victim]
    is_partial = shape.masters < len(majority)
    eventually(lambda: move_raft_leader(machines, majority[0] if is_partial else victim), "the leader moves", LIMIT_S)
    # A server cannot end the watch of a client that it no longer reaches.
    direct = [f"{machines[master].address}:6444" for master in (majority if shape.workers else MASTERS)]
    with contextlib.ExitStack() as stack:
        watches = [
            stack.enter_context(https_get(machines, address, f"{PATH}?watch=1", LIMIT_S))
            for address in (*direct, *[BALANCER_ADDRESS] * len(MASTERS))
        ]
        machines.split(victim, [*majority[: shape.masters], *shape.workers], shape.hooks, shape.port)
        stack.callback(machines.ungag, victim)

        host = victim if is_partial or shape.port else majority[0]
        assert run(machines, host, sys.executable, "-P", "-c", SCRIPT, str(machines[host].data_dir), name) == name
        check_new_pods_and_services(machines, name)
        eventually(lambda: is_service_reliable(machines), "the Service kubernetes has only working servers", LIMIT_S)
        delivered = 0
        for watch in watches:  # a silent one raises TimeoutError
            with contextlib.suppress(ConnectionError, http.client.IncompleteRead):
                delivered += any(json.loads(line)["object"]["metadata"]["name"] == name for line in watch)
        assert delivered >= len(majority)
