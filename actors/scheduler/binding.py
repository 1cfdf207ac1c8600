"""Writes scheduling decisions: the Binding that assigns a Pod to a node, or the status of an unscheduled Pod.

A Binding carries the Pod's UID, so an old decision never binds a recreated Pod with the same name. The API server binds
a Pod only once and returns Conflict afterwards. If the response is lost, the Pod is read to learn the outcome.
"""

from typing import TYPE_CHECKING

from kubus.api import meta
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object
from kubus.bus import BusError
from kubus.runtime.clock import Clock
from kubus.runtime.objects import ResourceName

if TYPE_CHECKING:
    from kubus.actors.scheduler.decisions import NotScheduledDecision
    from kubus.api_types.core_v1 import Binding, Pod

POD_SCHEDULED = "PodScheduled"
MAX_STATUS_ATTEMPTS = 5  # writes that may conflict; after them, the next scheduling attempt reports the Pod
_BINDINGS = ResourceName["Binding"]("pods")  # posted to the subresource `binding`


class BindingError(Exception):
    """Binding a Pod to its node failed. The message gives the reason."""


class BindingRejectedError(BindingError):
    """The API server rejected the Binding of a Pod that is still unscheduled, for example because of a webhook."""


def build_binding(pod: Pod, node: str) -> Binding:
    metadata = pod["metadata"]
    return {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": metadata["name"], "namespace": metadata["namespace"], "uid": metadata["uid"]},
        "target": {"apiVersion": "v1", "kind": "Node", "name": node},
    }


async def bind_pod(api: ApiClient, pod: Pod, node: str) -> None:
    """Bind the Pod to the node. Raises BindingError if that failed, or BusError if the outcome is unknown."""
    metadata = pod["metadata"]
    name, namespace = metadata["name"], metadata["namespace"]
    try:
        await api.create(_BINDINGS, build_binding(pod, node), namespace, subresource="binding", name=name)
    except ApiError as error:
        is_stale = error.reason in ("Conflict", "NotFound")  # the Pod may be bound, so its status must not be changed
        raise (BindingError if is_stale else BindingRejectedError)(error.message) from error
    except BusError as error:
        if not await _is_pod_bound(api, pod, node):
            raise BindingError(f"the API server did not respond and the Pod is not bound: {error}") from error


async def _is_pod_bound(api: ApiClient, pod: Pod, node: str) -> bool:
    metadata = pod["metadata"]
    try:
        found = await api.get("pods", metadata["name"], metadata["namespace"])
    except ApiError as error:
        raise BindingError(error.message) from error
    return found["metadata"]["uid"] == metadata["uid"] and found["spec"].get("nodeName") == node


async def write_unscheduled_status(api: ApiClient, pod: Pod, decision: NotScheduledDecision, clock: Clock) -> None:
    """Record why a Pod is pending, unless it has been bound or replaced. Raises ApiError or BusError.

    The write is conditional. If it overtook a Binding, the Pod would keep PodScheduled=False while it runs.
    """
    name, namespace, uid = pod["metadata"]["name"], pod["metadata"]["namespace"], pod["metadata"]["uid"]
    for attempts_left in reversed(range(MAX_STATUS_ATTEMPTS)):
        patch = unschedulable_status_patch(pod, decision.reason, decision.message, decision.nominated, clock)
        if patch is None or pod["spec"].get("nodeName") or pod["metadata"]["uid"] != uid:
            return
        patch["metadata"] = {"resourceVersion": pod["metadata"]["resourceVersion"]}
        try:
            await api.patch("pods", name, patch, namespace, subresource="status", kind="strategic")
            return
        except ApiError as error:
            if error.reason != "Conflict" or not attempts_left:
                raise
        pod = await api.get(ResourceName["Pod"]("pods"), name, namespace)


def unschedulable_status_patch(
    pod: Pod, reason: str, message: str, nominated: str | None, clock: Clock
) -> Object | None:
    """Return the status patch that explains why the Pod is not scheduled, or None if the status is up to date.

    `nominated` sets nominatedNodeName. An empty string clears it, and None leaves it unchanged.
    """
    status, changes = pod.get("status") or {}, Object()
    before = meta.get_condition(status.get("conditions"), POD_SCHEDULED)
    if not before or (before.get("status"), before.get("reason"), before.get("message")) != ("False", reason, message):
        now = meta.now_rfc3339(clock)
        after = meta.set_condition(status.get("conditions"), POD_SCHEDULED, "False", reason, message, now)
        generation = pod["metadata"].get("generation", 0)
        changes["conditions"] = [
            one | {"observedGeneration": generation} for one in after if one["type"] == POD_SCHEDULED
        ]
    if nominated is not None and nominated != (status.get("nominatedNodeName") or ""):
        changes["nominatedNodeName"] = nominated or None
    return {"status": changes} if changes else None
