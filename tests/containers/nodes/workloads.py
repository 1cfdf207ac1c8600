"""Pods and Deployments of the toolbox image, and what the tests read of them."""

import json
from typing import Any

from tests.containers.e2e.node_pools import WAIT_S, is_ready
from tests.support.cluster import Cluster
from tests.support.polling import eventually

Object = dict[str, Any]

IDLE = "trap exit TERM; sleep 100000 & wait"


def pod_spec(script: str = IDLE, container: Object | None = None, **spec: Any) -> Object:
    main = {"name": "main", "image": "kubus.local/toolbox", "command": ["sh", "-c", script]}
    return {"containers": [main | (container or {})], "terminationGracePeriodSeconds": 5} | spec


def create(cluster: Cluster, api_version: str, kind: str, name: str, **fields: Any) -> None:
    cluster.apply(json.dumps({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}} | fields))


def run_pod(cluster: Cluster, name: str, spec: Object) -> None:
    create(cluster, "v1", "Pod", name, spec=spec)


def run_workload(cluster: Cluster, kind: str, name: str, spec: Object, **more: Any) -> None:
    template = {"metadata": {"labels": {"app": name}}, "spec": spec}
    create(
        cluster, "apps/v1", kind, name, spec={"selector": {"matchLabels": {"app": name}}, "template": template} | more
    )


def until_ready(cluster: Cluster, name: str) -> None:
    eventually(lambda: is_ready(cluster.get("pod", name)), f"{name} is Ready", WAIT_S)


def until_failed(cluster: Cluster, name: str) -> Object:
    """Return a Pod's status once its phase is Failed."""
    eventually(lambda: cluster.get("pod", name)["status"]["phase"] == "Failed", f"{name} has failed", WAIT_S)
    return cluster.get("pod", name)["status"]


def nodes_of(cluster: Cluster, app: str) -> list[str]:
    """Return the node of each Ready Pod of an application."""
    pods = [pod for pod in cluster.get("pods")["items"] if pod["metadata"].get("labels", {}).get("app") == app]
    return sorted(pod["spec"]["nodeName"] for pod in pods if is_ready(pod))


def clear(cluster: Cluster) -> None:
    kinds = "hpa,cronjobs,jobs,deployments,daemonsets,statefulsets,poddisruptionbudgets,persistentvolumeclaims,pods"
    cluster.kubectl("delete", kinds, "--all", "--wait=false")
    eventually(lambda: not cluster.get("pods")["items"], "all Pods are gone", WAIT_S)
