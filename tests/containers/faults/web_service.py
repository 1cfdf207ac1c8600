"""A web service in its own namespace, which tests deploy with mistakes, test and repair as a user would."""

import json
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from tests.support.advice import commands_in
from tests.support.cluster import Cluster
from tests.support.polling import eventually

LIMIT_S = 240.0
LABELS = {"app": "shop"}
PORT = 8080


@dataclass
class Shop:
    cluster: Cluster
    namespace: str

    def kubectl(self, *words: str) -> str:
        return self.cluster.kubectl("-n", self.namespace, *words, limit_s=LIMIT_S)

    def get(self, *words: str) -> dict[str, Any]:
        return self.cluster.get(*words, "-n", self.namespace)

    def chaos(self, *words: str, url: str = "http://shop/") -> subprocess.CompletedProcess[str]:
        words = ("chaos", "-n", self.namespace, "--pods", "app=shop", "--url", url, *words)
        return self.cluster.kubus(*words, status=None, limit_s=LIMIT_S)

    def follow(self, advice: str) -> None:
        for command in commands_in(advice):
            self.cluster.run(*shlex.split(command))
        self.wait()

    def wait(self) -> None:
        self.kubectl("rollout", "status", "deployment/shop")
        eventually(lambda: "deletionTimestamp" not in str(self.get("pods")), "the old Pods are gone", LIMIT_S)


def manifests(image: str, script: str, *mistakes: str) -> list[dict[str, Any]]:
    container: dict[str, Any] = {"name": "web", "image": image, "command": ["sh", "-c", script]}
    if "no-prestop" not in mistakes:
        container["lifecycle"] = {"preStop": {"sleep": {"seconds": 5}}}
    if "no-probe" not in mistakes:
        container["readinessProbe"] = {"tcpSocket": {"port": PORT}, "periodSeconds": 1}
    pod = {"containers": [container], "terminationGracePeriodSeconds": 6 if "short-grace" in mistakes else 30}
    selector = {"selector": {"matchLabels": LABELS}}
    deployment = selector | {"replicas": 2, "template": {"metadata": {"labels": LABELS}, "spec": pod}}
    if "unavailable" in mistakes:
        deployment["strategy"] = {"rollingUpdate": {"maxUnavailable": "100%"}}
    specs = [
        ("apps/v1", "Deployment", deployment),
        ("v1", "Service", {"selector": LABELS, "ports": [{"port": 80, "targetPort": PORT}]}),
    ]
    if "no-budget" not in mistakes:
        specs.append(("policy/v1", "PodDisruptionBudget", selector | {"maxUnavailable": 1}))
    return [{"apiVersion": api, "kind": kind, "metadata": {"name": "shop"}, "spec": spec} for api, kind, spec in specs]


@contextmanager
def deployed(cluster: Cluster, namespace: str, objects: list[dict[str, Any]]) -> Iterator[Shop]:
    items = [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}, *objects]
    listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    cluster.kubectl("create", "-n", namespace, "-f", "-", stdin=listed)
    try:
        yield Shop(cluster, namespace)
    finally:
        cluster.kubectl("delete", "namespace", namespace, "--wait=false")
