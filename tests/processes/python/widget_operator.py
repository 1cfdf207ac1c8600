"""A custom actor that creates a ConfigMap for each Widget, and the manifests that it needs."""

from typing import Any

import kubus
from kubus.runtime.informer import Informer

CRD = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "widgets.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}
ADMIN_BINDING = {
    "apiVersion": "rbac.authorization.k8s.io/v1",
    "kind": "ClusterRoleBinding",
    "metadata": {"name": "widgets"},
    "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
    "subjects": [{"kind": "User", "name": "kubus:widgets"}],
}


def widget(name: str, **fields: Any) -> dict[str, Any]:
    return {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name}, **fields}


class QueueWithoutBackoff(kubus.WorkQueue):
    """Never retries a key, so that only a granted permission can trigger a retry."""

    def add_rate_limited(self, key: str) -> None:
        pass


class Widgets(kubus.Actor):
    async def start(self) -> None:
        self.pauses: list[float] = []
        back_off = Informer._wait_before_retry

        async def record_pause(informer: Informer, failure: Exception | None, backoff) -> None:
            self.pauses.append(backoff.delay_s)
            await back_off(informer, failure, backoff)

        Informer._wait_before_retry = record_pause
        self.widgets = self.informer("widgets.example.com")
        self.spawn(self.reconcile(self.widgets, self.serve, queue=QueueWithoutBackoff(self.clock)), "widgets")

    async def serve(self, key: str) -> None:
        if found := self.widgets.get(key):
            metadata = {"name": found["metadata"]["name"], "namespace": "default"}
            await self.api.apply("configmaps", {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})

    def inspect(self) -> dict[str, Any]:
        return {"keys": list(self.widgets.keys()), "pauses": self.pauses, "requests": self.api.answers.total()}
