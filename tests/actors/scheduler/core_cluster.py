"""A scheduler core that tests fill with Nodes and Pods."""

from kubus.actors.scheduler.core import BindDecision, SchedulerCore
from tests.actors.scheduler.objects import Object


class Cluster:
    """A core, and the objects that a watch would have shown it."""

    def __init__(self, *nodes: Object, seed: int = 1) -> None:
        self.core = SchedulerCore(seed)
        self.now_s = 0.0
        self.objects: dict[str, Object] = {}
        for obj in nodes:
            self.node(obj)

    def node(self, obj: Object) -> None:
        name = obj["metadata"]["name"]
        self.core.node_changed(self.objects.get(name), obj, self.now_s)
        self.objects[name] = obj

    def delete_node(self, name: str) -> None:
        self.core.node_changed(self.objects.pop(name), None, self.now_s)

    def pod(self, obj: Object) -> None:
        key = f"default/{obj['metadata']['name']}"
        self.core.pod_changed(key, self.objects.get(key), obj, self.now_s)
        self.objects[key] = obj

    def delete_pod(self, name: str) -> None:
        key = f"default/{name}"
        self.core.pod_changed(key, self.objects.pop(key), None, self.now_s)

    def schedule(self) -> dict[str, str]:
        """Return each Pod's node or failure message, without the part about preemption."""
        decided = {}
        for decision in self.core.schedule(self.now_s, 10_000):
            name = decision.key.removeprefix("default/")
            decided[name] = (
                decision.node if isinstance(decision, BindDecision) else decision.message.split(" preemption: ")[0]
            )
        self.core.arrays.validate()
        self.core.queue.validate()
        return decided

    def bound(self, name: str, on: str) -> None:
        """The watch shows the binding."""
        obj = self.objects[f"default/{name}"]
        self.pod(obj | {"spec": obj["spec"] | {"nodeName": on}})
