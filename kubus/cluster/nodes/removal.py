"""The steps of `kubus node remove` that use the Kubernetes API. Each step can be repeated after an interruption.

A node of this machine is drained, annotated, stopped, and then deleted. The annotation lets a second run recognize the
node after the supervisor has forgotten it. A node of a pool is only drained and deleted here, and the pool controller
removes its machine.
"""

import asyncio
import time
from collections.abc import Callable
from dataclasses import dataclass

from kubus import progress
from kubus.api.client import ApiClient
from kubus.api.objects.node_pools import SUPERVISOR, machine_creator, pool_of
from kubus.api.objects.node_volumes import DISCARD_VOLUMES, volumes_only_on
from kubus.cluster.nodes import machines, node_drain
from kubus.runtime.objects import Object

REMOVING_ANNOTATION = "kubus.io/removing"  # an annotation of a Node that the supervisor is about to stop
POLL_INTERVAL_S = 0.2


class RemovalError(Exception):
    """A node was not removed. The message is for the user."""


@dataclass(frozen=True)
class NodeToRemove:
    """A node that is to be removed. `node` is None if the API has no such Node."""

    name: str
    node: Object | None
    volumes: list[Object]  # the PersistentVolumes that no other node can use

    @property
    def pool(self) -> str:
        return (pool_of(self.node) if self.node is not None else None) or ""

    @property
    def is_managed_by_hook(self) -> bool:
        """Whether the node belongs to a node pool whose user-supplied hook command deletes the node's machine."""
        return self.node is not None and bool(self.pool) and machine_creator(self.node) != SUPERVISOR

    @property
    def is_terminating(self) -> bool:
        return self.node is not None and "deletionTimestamp" in self.node["metadata"]

    @property
    def is_blocked_by_volumes(self) -> bool:
        """Whether volumes on the node prevent the pool controller from destroying its machine."""
        annotations = (self.node["metadata"].get("annotations") or {}) if self.node is not None else {}
        return bool(self.volumes) and annotations.get(DISCARD_VOLUMES) != "true"

    @property
    def is_marked(self) -> bool:
        return is_marked_for_removal(self.node)


def is_marked_for_removal(node: Object | None) -> bool:
    """Return whether the removal of a Node has begun."""
    return node is not None and REMOVING_ANNOTATION in (node["metadata"].get("annotations") or {})


async def fetch_node_to_remove(api: ApiClient, name: str) -> NodeToRemove:
    """Fetch a Node and the PersistentVolumes that are stored on it. Raises ApiError."""
    nodes = (await api.list("nodes"))["items"]
    node = next((each for each in nodes if each["metadata"]["name"] == name), None)
    if node is None:
        return NodeToRemove(name, None, [])
    staying = [each for each in nodes if "deletionTimestamp" not in each["metadata"]]
    return NodeToRemove(name, node, volumes_only_on(node, staying, (await api.list("persistentvolumes"))["items"]))


async def drain_for_removal(
    api: ApiClient, name: str, *, is_fenced: bool, force: bool, within_s: float, report: Callable[[str], None]
) -> None:
    """Drain a node before its removal, if its kubelet responds. Raises ApiError, DrainError or RemovalError.

    `is_fenced` means that removing the node kills its containers, so the kubelet need not confirm their termination.
    """
    ready = await machines.get_node_readiness(api, name)
    if ready:
        work = node_drain.drain(api, name, force=force, within_s=within_s, report=report)
        await (machines.run_while_node_ready(api, name, work) if force or is_fenced else work)
    elif ready is False and not force:
        if not is_fenced:
            raise RemovalError(
                f"{name} is unresponsive, and its Pods may still be running; if its machine is permanently off, use "
                "--force to remove it"
            )
        await node_drain.check_drain_is_safe(api, name)


async def mark_for_removal(api: ApiClient, target: NodeToRemove) -> None:
    """Annotate a Node as being removed, so that an interrupted removal can be resumed. Raises ApiError."""
    if target.node is not None:
        await api.patch("nodes", target.name, {"metadata": {"annotations": {REMOVING_ANNOTATION: "true"}}})


async def delete_pool_node(api: ApiClient, target: NodeToRemove) -> None:
    """Delete a pool's Node, and mark its volumes as safe to discard. Raises ApiError."""
    if target.volumes:
        await api.patch("nodes", target.name, {"metadata": {"annotations": {DISCARD_VOLUMES: "true"}}})
    if not target.is_terminating:
        await api.delete("nodes", target.name)


async def wait_until_removed(api: ApiClient, name: str, within_s: float, report: Callable[[str], None]) -> None:
    """Wait until the pool controller has removed a node, and report its new warnings. Raises ApiError, RemovalError."""
    deadline, reported = time.monotonic() + within_s, set[str]()
    selector = f"involvedObject.kind=Node,involvedObject.name={name},type=Warning"
    earlier = (await api.list("events", field_selector=selector))["items"]
    earlier_versions = {event["metadata"]["resourceVersion"] for event in earlier}
    with progress.waiting(f"Waiting for the pool to remove {name}"):
        while await machines.get_node_readiness(api, name) is not None:
            for event in (await api.list("events", field_selector=selector))["items"]:
                if (
                    event["metadata"]["resourceVersion"] not in earlier_versions
                    and event.get("message") not in reported
                ):
                    reported.add(event.get("message"))
                    report(f"warning: {event.get('message')}")
            if time.monotonic() > deadline:
                advice = f"The pool controller keeps retrying; see `kubectl describe node {name}`"
                raise RemovalError(f"the pool has not removed {name} after {within_s:g} s. {advice}")
            await asyncio.sleep(POLL_INTERVAL_S)
