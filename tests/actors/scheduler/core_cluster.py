"""A scheduler core that tests fill with Nodes and Pods."""

import numpy as np

from kubus.actors.scheduler.cache.arrays import NodeArrays
from kubus.actors.scheduler.core import BindDecision, SchedulerCore
from kubus.actors.scheduler.queue import QueueState, SchedulingQueue
from kubus.api.scheduler_profiles import parse_profiles
from tests.actors.scheduler.objects import Object, configuration


class Cluster:
    """A core, and the objects that a watch would have shown it."""

    def __init__(self, *nodes: Object, seed: int = 1, profiles: list[Object] | None = None, **plugins: type) -> None:
        self.core = SchedulerCore(seed, parse_profiles(configuration(*profiles or ()), plugins))
        self.core.load_plugins({name: f"{kind.__module__}:{kind.__name__}" for name, kind in plugins.items()}, [])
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
        validate_arrays(self.core.arrays)
        validate_queue(self.core.queue)
        return decided

    def bound(self, name: str, on: str) -> None:
        """The watch shows the binding."""
        obj = self.objects[f"default/{name}"]
        self.pod(obj | {"spec": obj["spec"] | {"nodeName": on}})


def validate_arrays(arrays: NodeArrays) -> None:
    assert (arrays.requested >= 0).all() and (arrays.nonzero >= 0).all()
    assert sorted(arrays.rows.values()) == np.flatnonzero(arrays.valid).tolist()
    assert all(arrays.names[row] == name for name, row in arrays.rows.items())
    assert not arrays.requested[:, ~arrays.valid].any()


def validate_queue(queue: SchedulingQueue) -> None:
    assert sum(queue._counts.values()) == len(queue._pods)
    assert all(count == sum(p.state is s for p in queue._pods.values()) for s, count in queue._counts.items())
    waiting = {key for keys in queue._unschedulable.values() for key in keys}
    assert waiting == {key for key, pod in queue._pods.items() if pod.state is QueueState.UNSCHEDULABLE}
