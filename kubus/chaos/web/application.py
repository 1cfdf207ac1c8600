"""Finds the Deployment, StatefulSet or DaemonSet whose Pods a selector names."""

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kubus.api import selectors
from kubus.api.client import ApiClient
from kubus.api.meta import Object
from kubus.api.objects.pods import sidecars
from kubus.api.objects.rollout import replicas_of
from kubus.chaos.faults import InvalidFaultsError
from kubus.chaos.web.records import PreStop, Settings
from kubus.diagnosis.model import subject_of
from kubus.diagnosis.rules import pod_labels

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Container, LifecycleHandler, Probe, Service

RESOURCES = {"Deployment": "deployments.apps", "StatefulSet": "statefulsets.apps", "DaemonSet": "daemonsets.apps"}
HANDLERS = ("exec", "grpc", "httpGet", "sleep", "tcpSocket")
SLEEP_COMMAND = re.compile(r"(?:[\w/]*sh -c )?(?:[\w/]*/)?sleep (\d+)s?")


async def find_workload(api: ApiClient, namespace: str, selector: str) -> Object:
    """Raises InvalidFaultsError unless there is exactly one, and ApiError or BusError."""
    labels = selectors.parse_label_selector(selector)
    listed: list[Object] = [
        each | {"kind": kind} for kind in RESOURCES for each in (await api.list(RESOURCES[kind], namespace))["items"]
    ]
    if not (found := [each for each in listed if labels.matches(pod_labels(each))]):
        raise InvalidFaultsError(
            f"no Deployment, StatefulSet or DaemonSet in the namespace {namespace} has Pods with {selector}"
        )
    if len(found) > 1:
        raise InvalidFaultsError(f"{selector} selects the Pods of {' and '.join(map(subject_of, found))}; select one")
    return found[0]


def selector_of(workload: Object) -> str:
    return selectors.format_selector(workload["spec"]["selector"])


def selects(service: Service, workload: Object) -> bool:
    selector = service["spec"].get("selector")
    is_beside = service["metadata"]["namespace"] == workload["metadata"]["namespace"]
    return bool(is_beside and selector and selector.items() <= pod_labels(workload).items())


def find_target_port(services: Sequence[Service], workload: Object) -> int | str:
    """Return the port at which a frontend most likely calls a workload's Pods, or 0."""
    ports = [port for each in services if selects(each, workload) for port in each["spec"].get("ports") or ()]
    containers = workload["spec"]["template"]["spec"]["containers"]
    declared = (port["containerPort"] for each in containers for port in each.get("ports") or ())
    return ports[0]["targetPort"] if ports else next(declared, 0)


async def find_budget(api: ApiClient, workload: Object) -> str:
    """Return the name of the PodDisruptionBudget of a workload's Pods, or ""."""
    budgets = (await api.list("poddisruptionbudgets.policy", workload["metadata"]["namespace"]))["items"]
    found = (each for each in budgets if selectors.matches(each["spec"].get("selector"), pod_labels(workload)))
    return next((each["metadata"]["name"] for each in found), "")


def read_settings(workload: Object, target: int | str, budget: str) -> Settings:
    """`target` is the Service's targetPort."""
    template = workload["spec"]["template"]
    containers: list[Container] = template["spec"]["containers"]
    (container, *alternatives), port = _find_servers(containers, list(sidecars(template["spec"])), target)
    pre_stop = _pre_stop_of(container)
    return Settings(
        kind=workload["kind"],
        name=workload["metadata"]["name"],
        selector=selector_of(workload),
        replicas=workload["status"].get("desiredNumberScheduled") or replicas_of(workload),
        container=container["name"],
        port=port,
        grace_s=template["spec"]["terminationGracePeriodSeconds"],
        pre_stop=pre_stop.handler,
        sleep_s=pre_stop.sleep_s,
        readiness_probe=_handler_type(container.get("readinessProbe")),
        other_hooks={each["name"]: _pre_stop_of(each) for each in containers if each is not container},
        budget=budget,
        is_sidecar=container not in containers,
        is_guessed=bool(alternatives),
    )


def _find_servers(ordinary: list[Container], others: list[Container], target: int | str) -> tuple[list[Container], int]:
    """Return the containers that could serve a target port, and its number."""
    for container in (*ordinary, *others):
        for port in container.get("ports") or ():
            if target in (port["containerPort"], port.get("name")):
                return [container], port["containerPort"]
    probed = [each for each in (*ordinary, *others) if _probed_port(each) == target]
    # A container that declares only other ports is the least likely.
    candidates = probed or sorted(ordinary, key=lambda each: bool(each.get("ports")))
    return candidates, target if isinstance(target, int) else 0


def _probed_port(container: Container) -> int | str | None:
    probe = container.get("readinessProbe") or {}
    return (probe.get("httpGet") or {}).get("port") or (probe.get("tcpSocket") or {}).get("port")


def _pre_stop_of(container: Container) -> PreStop:
    hook = (container.get("lifecycle") or {}).get("preStop") or {}
    sleep = SLEEP_COMMAND.fullmatch(" ".join((hook.get("exec") or {}).get("command") or ()))
    return PreStop(_handler_type(hook), int(sleep[1]) if sleep else (hook.get("sleep") or {}).get("seconds", 0))


def _handler_type(action: LifecycleHandler | Probe | None) -> str:
    return next((name for name in HANDLERS if name in (action or ())), "")
