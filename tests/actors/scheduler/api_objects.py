"""Builds Pods and Nodes, and reads bindings and Events through the API of an in-process cluster."""

from tests.actors.scheduler.objects import Object
from tests.judges.conformance.pods import Space


def a_pod(name: str, cpu: str, **spec) -> Object:
    container = {"name": "main", "image": "busybox", "resources": {"requests": {"cpu": cpu}}}
    metadata = {"name": name, "namespace": "default"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container], **spec}}


def add_node(whole: Space, node: Object) -> None:
    """Create a Node without a kubelet, and remove its not-ready taint as the node controller would."""
    whole.create("nodes", node)
    whole.patch("nodes", node["metadata"]["name"], {"spec": {"taints": None}})


def bound_to(space: Space, name: str) -> str:
    """Settle the cluster, and return a Pod's node."""
    space.settle()
    return space.get("pods", name)["spec"].get("nodeName", "")


def events(space: Space, reason: str, about: str = "") -> list[str]:
    """Settle the cluster, and return the Event messages with a reason, for one Pod or for all."""
    space.settle()
    return [
        event["message"]
        for event in space.list("events")
        if event["reason"] == reason and about in ("", event["involvedObject"]["name"])
    ]
