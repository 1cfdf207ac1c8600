"""A scheduler core with PersistentVolumeClaims and StorageClasses."""

from typing import Any

from kubus.actors.scheduler.claims.volumes import StorageCache
from kubus.actors.scheduler.core import BindDecision, SchedulerCore
from tests.actors.scheduler.objects import Object, node


def claim(name: str = "data", **spec: Any) -> Object:
    amount = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    annotations = {"pv.kubernetes.io/bind-completed": "yes"} if "volumeName" in spec else {}
    metadata = {"name": name, "namespace": "default", "uid": f"uid-{name}", "annotations": annotations}
    return {"metadata": metadata, "spec": amount | spec}


def storage_class(provisioner: str, mode: str = "WaitForFirstConsumer") -> Object:
    return {"metadata": {"name": "local"}, "provisioner": provisioner, "volumeBindingMode": mode}


class Cluster:
    def __init__(self) -> None:
        self.core = SchedulerCore(1)
        for name in ("n1", "n2", "n3"):
            self.core.node_changed(None, node(name), 0.0)

    def learn(
        self, *, claims: tuple[Object, ...] = (), volumes: tuple[Object, ...] = (), of: Object | None = None
    ) -> None:
        view: StorageCache = self.core.volumes
        for item in claims:
            view.claim_changed(f"default/{item['metadata']['name']}", item)
        for item in volumes:
            view.volume_changed(item["metadata"]["name"], item)
        if of is not None:
            view.class_changed("local", of)
        self.core.volumes_changed(0.0)

    def schedule(self, now_s: float = 0.0) -> str:
        (decision,) = self.core.schedule(now_s, 10)
        return decision.node if isinstance(decision, BindDecision) else decision.message.split(" preemption: ")[0]

    def create(self, made: Object) -> None:
        self.core.pod_changed(f"default/{made['metadata']['name']}", None, made, 0.0)


def unbound(name: str = "data", **annotations: str) -> Object:
    made = claim(name, storageClassName="local")
    return made | {"metadata": made["metadata"] | {"annotations": annotations}}
