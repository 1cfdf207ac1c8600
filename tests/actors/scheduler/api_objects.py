"""Builds Pods and reads their bindings and Events through the API."""

from tests.actors.control_plane import ControlPlane
from tests.actors.scheduler.objects import Object


def a_pod(name: str, cpu: str, **spec) -> Object:
    container = {"name": "main", "image": "busybox", "resources": {"requests": {"cpu": cpu}}}
    metadata = {"name": name, "namespace": "default"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container], **spec}}


async def bound_to(plane: ControlPlane, name: str) -> str:
    return (await plane.api.get("pods", name, "default"))["spec"].get("nodeName", "")


async def events(plane: ControlPlane, reason: str, about: str = "") -> list[str]:
    """Return the Event messages with a reason, for one Pod or for all."""
    listed = (await plane.api.list("events", "default"))["items"]
    return [
        event["message"]
        for event in listed
        if event["reason"] == reason and about in ("", event["involvedObject"]["name"])
    ]
