"""Runs the workloads of `diagnosis_workloads.yaml` side by side in real containers, each in its own namespace.

A broken workload counts if its first three lines show its cause, and are identical in `wait`, `kubus trace`, the
dashboard and chaos. Chaos cannot select a Service or a CronJob, so these are compared in the other three places.
`pytest -s` prints every diagnosis.
"""

import asyncio
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import kubus
from kubus.api.client import ApiClient
from kubus.api.meta import Object
from kubus.chaos.faults import PodSelection
from kubus.chaos.faults.pods import explain_selection
from kubus.cli.running_cluster import load_actor_directory
from kubus.cli.shared_options import require_running_cluster
from kubus.client.objects import WaitError
from kubus.cluster.client.connection import create_async_client
from kubus.dashboard.details import DetailReader
from tests.containers.e2e.diagnosis_cases import (
    OBSERVATIONS,
    WORKLOADS,
    change,
    names_cause,
    namespace_of,
    prepare,
    resource_of,
    start,
    wait_for_causes,
)
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

BROKEN, HEALTHY = WORKLOADS["broken"], WORKLOADS["healthy"] | OBSERVATIONS["healthy"]
MAX_MISSES = 3
LATER_S = 10.0
STARTUP_TIMEOUT_S = 180.0
POLL_INTERVAL_S = 0.5
READINGS = 3  # the places are read in turn, and a container can restart in between
CONFIG = f"""
apiserver: {{bind: {NODE_ADDRESS}}}
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager]}}
  w1: {{roles: [kubelet, proxy], runtime: containerd}}
  w2: {{roles: [kubelet], runtime: simulated}}
"""


def from_wait(client: Any, name: str, case: Object) -> str:
    """Return the diagnosis, which is empty if the object works."""
    try:
        target = f"{resource_of(case)}/app"
        client.wait(target, condition=kubus.Health.WORKING, namespace=namespace_of(name), timeout_s=0)
    except WaitError as error:
        return error.verdict.reasons[0]
    return ""


async def from_dashboard_and_chaos(data_dir: Path, resource: str, namespace: str) -> list[str]:
    directory = load_actor_directory(data_dir, require_running_cluster(data_dir)[0])
    bus = create_async_client(data_dir)
    try:
        api = ApiClient(bus, directory.work_of_role("apiserver"))
        sections = await DetailReader(api, bus, lambda: directory, data_dir).describe(resource, f"{namespace}/app")
        (row,) = sections["findings"]["items"]
        texts = [f"{row['summary']}\n{row['message']}"]
        if resource not in ("services", "cronjobs"):
            texts.append((await explain_selection(api, PodSelection((namespace,), "app=app"))).removeprefix(":"))
        return texts
    finally:
        bus.close()


def read_openings(cluster: Cluster, client: Any, name: str, case: Object) -> set[str]:
    """Return the distinct first three lines of all places."""
    resource, namespace = resource_of(case), namespace_of(name)
    for _ in range(READINGS):
        texts = [cluster.kubus("trace", f"{resource}/app", "-n", namespace).stdout, from_wait(client, name, case)]
        texts += asyncio.run(from_dashboard_and_chaos(cluster.data_dir, resource, namespace))
        openings = {"\n".join(line.strip() for line in text.splitlines()[:3]) for text in texts}
        if len(openings) == 1:
            break
    return openings


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    need_real()
    cluster = Cluster(real=True, config=CONFIG)
    try:
        cluster.up()
        cluster.kubectl("taint", "node", "w2", "dedicated=batch:NoSchedule")
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


@pytest.fixture(scope="module")
def histories(cluster: Cluster) -> dict[str, list[str]]:
    """Start all workloads, and return the diagnoses of each healthy one until all of these work."""
    cases, due_s = BROKEN | HEALTHY, {}
    seen: dict[str, list[str]] = {name: [] for name in HEALTHY}
    with kubus.connect(cluster.data_dir) as client:
        for name, case in cases.items():
            prepare(client, name, case)
        for name, case in cases.items():
            start(client, name, case)
            due_s[name] = time.monotonic() + LATER_S
        deadline_s = time.monotonic() + STARTUP_TIMEOUT_S
        while (due_s or any(texts[-1] for texts in seen.values())) and time.monotonic() < deadline_s:
            for name in [name for name, at_s in due_s.items() if at_s <= time.monotonic()]:
                change(client, name, cases[name])
                del due_s[name]
            for name, case in HEALTHY.items():
                seen[name].append(from_wait(client, name, case))
            time.sleep(POLL_INTERVAL_S)
    return seen


@pytest.mark.parametrize("name", HEALTHY)
def test_a_healthy_workload_is_never_called_failed_and_works_in_the_end(histories, name):
    failures = [text for text in histories[name] if "/app has failed" in text]
    assert not failures, failures[0]
    assert histories[name][-1] == ""


@pytest.mark.usefixtures("histories")
def test_broken_workloads_get_their_cause_in_every_place(cluster):
    misses = {}
    with kubus.connect(cluster.data_dir) as client:
        for name, case in BROKEN.items():
            first, *others = openings = read_openings(cluster, client, name, case)
            if others or not names_cause(first.splitlines(), case):
                misses[name] = openings
            print(f"\n{name}: {'missed' if name in misses else 'explained'}", *openings, sep="\n")
    print(f"\n{len(BROKEN) - len(misses)} of {len(BROKEN)} explained")
    assert len(misses) <= MAX_MISSES, misses


def test_the_components_report_the_causes_that_ci_leaves_out(cluster):
    wait_for_causes(cluster, {name: case for name, case in OBSERVATIONS["broken"].items() if not case.get("quick")})
