"""Runs the workloads of `diagnosis_workloads.yaml` side by side in real containers, each in its own namespace.

A broken workload counts if its first three lines show its cause, and are identical in `wait`, `kubus trace`, the
dashboard and chaos. Chaos cannot select a Service or a CronJob, so these are compared in the other three places.
`pytest -s` prints every diagnosis.
"""

import asyncio
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

import kubus
from kubus.api.client import ApiClient
from kubus.api.meta import Object
from kubus.chaos.faults import PodSelection
from kubus.chaos.pods import explain_selection
from kubus.cli.running_cluster import load_actor_directory
from kubus.cli.shared_options import require_running_cluster
from kubus.client.wait_timeout import WaitError
from kubus.cluster.client.connection import create_async_client
from kubus.dashboard.details import DetailReader
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

CASES = yaml.safe_load(Path(__file__).with_name("diagnosis_workloads.yaml").read_text())
BROKEN, HEALTHY = CASES["broken"], CASES["healthy"]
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


def kind_of(case: Object) -> str:
    return case.get("kind", "Deployment")


def resource_of(case: Object) -> str:
    return "services" if "service" in case else f"{kind_of(case).lower()}s"


def workload_of(case: Object) -> Object:
    kind, labels = kind_of(case), {"app": "app"}
    command = ["sh", "-c", case.get("script", "exec httpd -f -p 8080")]
    container = {"name": "main", "image": "kubus.local/toolbox:latest", "command": command} | case.get("container", {})
    pod = {
        "containers": [container],
        "restartPolicy": "Never" if kind.endswith("Job") else "Always",
        "terminationGracePeriodSeconds": 1,
    } | case.get("pod", {})
    template = {"template": {"metadata": {"labels": labels}, "spec": pod}}
    version, spec = {
        "Pod": ("v1", pod),
        "Job": ("batch/v1", template),
        "CronJob": ("batch/v1", {"schedule": "* * * * *", "jobTemplate": {"spec": template}}),
    }.get(kind, ("apps/v1", template | {"selector": {"matchLabels": labels}}))
    metadata = {"name": "app", "labels": labels}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec | case.get("spec", {})}


def namespace_of(name: str) -> str:
    """Return a neutral name, because the name of a case would put its cause into every diagnosis."""
    return f"n{[*BROKEN, *HEALTHY].index(name)}"


def apply(client: Any, name: str, objects: list[Object]) -> None:
    for each in objects:
        client.apply({"apiVersion": "v1"} | each, namespace_of(name))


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
            metadata = {"name": namespace_of(name), "labels": case.get("labels", {})}
            client.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
            client.wait("serviceaccounts/default", condition=kubus.Health.WORKING, namespace=namespace_of(name))
            apply(client, name, case.get("before", []))
        for name, case in cases.items():
            apply(client, name, [workload_of(case)])
            if "service" in case:
                apply(client, name, [{"kind": "Service", "metadata": {"name": "app"}, "spec": case["service"]}])
            due_s[name] = time.monotonic() + LATER_S
        deadline_s = time.monotonic() + STARTUP_TIMEOUT_S
        while (due_s or any(texts[-1] for texts in seen.values())) and time.monotonic() < deadline_s:
            for name in [name for name, at_s in due_s.items() if at_s <= time.monotonic()]:
                apply(client, name, cases[name].get("later", []))
                if update := cases[name].get("update"):
                    client.patch(resource_of(cases[name]), "app", update, namespace_of(name))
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
            if others or not all(re.search(pattern, first, re.IGNORECASE) for pattern in case["cause"]):
                misses[name] = openings
            print(f"\n{name}: {'missed' if name in misses else 'explained'}", *openings, sep="\n")
    print(f"\n{len(BROKEN) - len(misses)} of {len(BROKEN)} explained")
    assert len(misses) <= MAX_MISSES, misses
