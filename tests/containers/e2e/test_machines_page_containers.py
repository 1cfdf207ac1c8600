"""Runs docs/guides/machines.md up to the first workers, with real containers."""

import json
from collections.abc import Iterator

import pytest

from tests.actors.kubelet.containerd.images.archives import docker_archive
from tests.containers.e2e.machine_pods import PODS
from tests.containers.e2e.machines_guide import BEGIN, CONFIG, GROW, JOIN, LOOK, Manual
from tests.containers.faults.machines import Machines
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(300)]

KUBECTL = "kubectl --kubeconfig admin.conf"
MASTERS, WORKERS = ("m1", "m2", "m3"), {"w1": "10.77.0.4", "w2": "10.77.0.5"}


@pytest.fixture
def manual() -> Iterator[Manual]:
    need_real()
    machines = Machines("", (*MASTERS, *WORKERS))
    (machines.home / "cluster.yaml").write_text(CONFIG)
    try:
        yield Manual(machines)
    finally:
        machines.purge()
        machines.forget()


def test_worker_pods_are_reachable_from_workers_and_the_control_plane(manual: Manual) -> None:
    for example in (BEGIN, GROW, JOIN, LOOK):
        manual.do(example)
    (manual.machines.home / "pods.yaml").write_text("".join(PODS.format(node=node) for node in WORKERS))
    manual.type("w1", f"{KUBECTL} apply -f pods.yaml")
    manual.type("w1", f"{KUBECTL} wait pod -l app=web --for=condition=Ready --timeout=55s")
    for source, target in (("w1", "w2"), ("w2", "w1")):
        found = json.loads(manual.type("m1", f"{KUBECTL} get pod/on-{target} service/at-{target} -o json"))["items"]
        pod, service = f"{found[0]['status']['podIP']}:8080", found[1]["spec"]
        node_ports = [f"{address}:{service['ports'][0]['nodePort']}" for address in WORKERS.values()]
        for url in (pod, service["clusterIP"], f"at-{target}", *node_ports):
            answers(manual, source, f"{KUBECTL} exec on-{source} -- wget -T 5 -qO- http://{url}", target)
        for master in MASTERS:
            answers(manual, master, f"timeout 5 busybox wget -qO- http://{pod}", target)
    assert_images_stay_on_their_machine(manual)


def assert_images_stay_on_their_machine(manual: Manual) -> None:
    (manual.machines.home / "image.tar").write_bytes(docker_archive(["imported:1"], b"imported"))
    manual.type("w1", "kubus image import image.tar")
    assert [worker for worker in WORKERS if "imported:1" in manual.type(worker, "kubus image list")] == ["w1"]


def answers(manual: Manual, machine: str, command: str, target: str) -> None:
    """Wait until a worker's Pod is reachable from a machine."""
    eventually(lambda: manual.type(machine, command, status=None).strip() == target, f"{machine}$ {command}", 20)
