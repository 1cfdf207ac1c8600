"""Loads and applies the workloads of `diagnosis_workloads.yaml` and `diagnosis_observations.yaml`."""

import re
from functools import partial
from pathlib import Path
from typing import Any

import yaml

import kubus
from kubus.api.meta import Object
from tests.support.cluster import Cluster
from tests.support.polling import eventually

WORKLOADS, OBSERVATIONS = [
    yaml.safe_load(Path(__file__).with_name(f"diagnosis_{name}.yaml").read_text())
    for name in ("workloads", "observations")
]
NAMES = [name for file in (WORKLOADS, OBSERVATIONS) for group in file.values() for name in group]
CAUSE_TIMEOUT_S = 120.0


def kind_of(case: Object) -> str:
    return case.get("kind", "Deployment")


def resource_of(case: Object) -> str:
    return "services" if "service" in case else f"{kind_of(case).lower()}s"


def workload_of(case: Object, name: str) -> Object:
    kind, labels = kind_of(case), {"app": name}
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
    metadata = {"name": name, "labels": labels}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec | case.get("spec", {})}


def namespace_of(name: str) -> str:
    """Return a neutral name, because the name of a case would put its cause into every diagnosis."""
    return f"n{NAMES.index(name)}"


def apply(client: Any, name: str, objects: list[Object]) -> None:
    for each in objects:
        client.apply({"apiVersion": "v1"} | each, namespace_of(name))


def prepare(client: Any, name: str, case: Object) -> None:
    metadata = {"name": namespace_of(name), "labels": case.get("labels", {})}
    client.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    client.wait("serviceaccounts/default", condition=kubus.Health.WORKING, namespace=namespace_of(name))
    apply(client, name, case.get("before", []))
    for key, version, kind in (("services", "v1", "Service"), ("policies", "networking.k8s.io/v1", "NetworkPolicy")):
        for own_name, spec in case.get(key, {}).items():
            apply(client, name, [{"apiVersion": version, "kind": kind, "metadata": {"name": own_name}, "spec": spec}])


def start(client: Any, name: str, case: Object) -> None:
    for own_name, part in (case.get("peers", {}) | {"app": case}).items():
        apply(client, name, [workload_of(part, own_name)])
        if "service" in part:
            apply(client, name, [{"kind": "Service", "metadata": {"name": own_name}, "spec": part["service"]}])


def change(client: Any, name: str, case: Object) -> None:
    apply(client, name, case.get("later", []))
    if update := case.get("update"):
        client.patch(resource_of(case), "app", update, namespace_of(name))


def diagnosis_of(client: Any, name: str, case: Object) -> kubus.Diagnosis:
    try:
        return client.trace(f"{resource_of(case)}/app", namespace_of(name)).diagnosis
    except kubus.NoTraceError as error:
        return error.diagnosis


def names_cause(lines: list[str], case: Object) -> bool:
    return all(re.search(pattern, "\n".join(lines[:3]), re.IGNORECASE) for pattern in case["cause"])


def wait_for_causes(cluster: Cluster, cases: dict[str, Object]) -> None:
    """Start broken workloads, and wait until the diagnosis of each names its cause. Changes follow all others."""

    def is_explained(name: str) -> bool:
        lines = diagnosis_of(client, name, cases[name]).summary()
        print(name, *lines, sep="\n")
        return names_cause(lines, cases[name])

    with kubus.connect(cluster.data_dir) as client:
        for name, case in cases.items():
            prepare(client, name, case)
            start(client, name, case)
        for name in sorted(cases, key=lambda name: "update" in cases[name] or "later" in cases[name]):
            change(client, name, cases[name])
            eventually(
                partial(is_explained, name), f"the cause of {name}", CAUSE_TIMEOUT_S, interval_s=1.0, retry_on=()
            )
