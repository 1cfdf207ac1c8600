"""Executes the steps of a workload.

A write that timed out can still commit after later writes. Updates therefore carry a resourceVersion and deletions a
UID, so that a late write cannot restore an interim spec, cordon a node again or delete a successor.
"""

import asyncio
from collections.abc import Sequence
from functools import partial

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError, conflict, none_if_not_found
from kubus.api.meta import Object, controller_of, deep_copy, owner_reference
from kubus.api.quantity import cpu_millis
from kubus.bus import BusError
from kubus.simulation.invariants import Violation
from kubus.simulation.invariants.fields import CONTROLLERS_ONLY, is_active, is_terminating, node_of
from kubus.simulation.workload.counter import run_counter
from kubus.simulation.workload.manifests import APP_LABEL
from kubus.simulation.workload.retries import RETRY_PERIOD_S, is_transient, retry, run_concurrently
from kubus.simulation.workload.step import Step


async def run_workload(api: ApiClient, steps: Sequence[Step], other_clients: Sequence[ApiClient] = ()) -> None:
    """Run all steps to completion, which can take until the faults have ended. Raises Violation.

    The counter also uses `other_clients`. With one for each API server, it notices a server that returns stale data.
    """
    workload = _Workload(api, other_clients)
    scenarios: dict[str, list[Step]] = {}
    for step in steps:
        scenarios.setdefault(step.scenario, []).append(step)
    await run_concurrently(map(workload.run_scenario, scenarios.values()))
    await workload.check_acknowledged_writes()


class _Workload:
    def __init__(self, api: ApiClient, other_clients: Sequence[ApiClient]):
        self._api, self._other_clients = api, other_clients
        self._now_s = asyncio.get_running_loop().time
        self._began_s = self._now_s()
        # The last acknowledged resourceVersion of each object that nothing may delete, by resource, name and namespace.
        self._acknowledged: dict[tuple[str, str, str | None], int] = {}

    async def run_scenario(self, steps: list[Step]) -> None:
        for step in steps:
            await asyncio.sleep(max(0.0, self._began_s + step.at_s - self._now_s()))
            match step.action:
                case "apply":
                    if step.interim is not None:
                        await retry(str(step), partial(self._apply, step, step.interim))
                        await asyncio.sleep(step.duration_s)
                    await retry(str(step), partial(self._apply, step, step.body))
                case "delete":
                    await retry(str(step), partial(self._delete, step))
                case "delete-pod":
                    if pod := await retry(str(step), partial(self._choose_pod, step)):
                        await retry(str(step), partial(self._delete_pod, pod["metadata"]))
                case "drain":
                    if pod := await retry(str(step), partial(self._choose_pod, step)):
                        await self._drain(step, node_of(pod))
                case "count":
                    await run_counter([self._api, *self._other_clients], step)

    async def check_acknowledged_writes(self) -> None:
        for resource, name, namespace in self._acknowledged:
            await retry(f"get {resource}/{name}", partial(self._read, resource, name, namespace))

    async def _read(self, resource: str, name: str, namespace: str | None = None) -> Object | None:
        acknowledged = self._acknowledged.get((resource, name, namespace), 0)
        obj = await none_if_not_found(self._api.get(resource, name, namespace))
        version = int(obj["metadata"]["resourceVersion"]) if obj else 0
        if version < acknowledged:
            state = f"has version {version}" if obj else "is missing"
            raise Violation("acknowledged-write-kept", f"{resource}/{name} {state} after a write at {acknowledged}")
        return obj

    async def _apply(self, step: Step, body: Object) -> None:
        if step.namespace not in (None, "default") and not await self._read("namespaces", str(step.namespace)):
            namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": step.namespace}}
            await self._api.create("namespaces", namespace)
        obj = await self._complete(step, body)
        current = await self._read(step.resource, step.name, step.namespace)
        if current is None:
            written = await self._api.create(step.resource, obj, step.namespace)
        elif is_terminating(current):
            raise conflict(step.resource, step.name, "the previous object is still terminating")
        else:
            obj["metadata"]["resourceVersion"] = current["metadata"]["resourceVersion"]
            written = await self._api.patch(step.resource, step.name, obj, step.namespace)
        if not step.owners:
            self._acknowledged[step.resource, step.name, step.namespace] = int(written["metadata"]["resourceVersion"])

    async def _complete(self, step: Step, body: Object) -> Object:
        """Return the body with its name and with the values that depend on the cluster."""
        obj = deep_copy(body)
        obj.setdefault("metadata", {})["name"] = step.name
        for resource, name in step.owners:
            if owner := await self._read(resource, name, step.namespace):
                reference = owner_reference(owner, controller=False) | {"blockOwnerDeletion": True}
                obj["metadata"].setdefault("ownerReferences", []).append(reference)
        if step.cpu_percent:
            nodes = [node for node in (await self._api.list("nodes"))["items"] if "allocatable" in node["status"]]
            smallest = min((cpu_millis(node["status"]["allocatable"]["cpu"]) for node in nodes), default=0)
            (container,) = obj["spec"]["template"]["spec"]["containers"]
            container["resources"]["requests"]["cpu"] = f"{smallest * step.cpu_percent // 100}m"
        return obj

    async def _delete(self, step: Step) -> None:
        target = (step.resource, step.name, step.namespace)
        current = await self._read(*target)
        for key in list(self._acknowledged):
            if key == target or (step.resource == "namespaces" and key[2] == step.name):
                del self._acknowledged[key]
        if current is not None and not is_terminating(current):
            uid = current["metadata"]["uid"]
            await none_if_not_found(self._api.delete(*target, uid=uid, propagation=step.propagation))

    async def _choose_pod(self, step: Step) -> Object | None:
        """Return a scheduled Pod of the step's workload. The step's random start time selects it."""
        listed = await self._api.list("pods", step.namespace, label_selector=f"{APP_LABEL}={step.name}")
        pods = [pod for pod in listed["items"] if is_active(pod) and node_of(pod)]
        return pods[round(step.at_s * 1000) % len(pods)] if pods else None

    async def _delete_pod(self, metadata: Object) -> None:
        """Delete a Pod, after withdrawing the promise that only controllers delete it."""
        name, namespace = metadata["name"], metadata["namespace"]
        pod = await self._read("pods", name, namespace)
        if pod is not None and pod["metadata"]["uid"] == metadata["uid"]:
            patch = {"resourceVersion": pod["metadata"]["resourceVersion"], "annotations": {CONTROLLERS_ONLY: None}}
            await none_if_not_found(self._api.patch("pods", name, {"metadata": patch}, namespace))
            await none_if_not_found(self._api.delete("pods", name, namespace, uid=metadata["uid"]))

    async def _drain(self, step: Step, node_name: str) -> None:
        """Like kubectl, spare the Pods of DaemonSets and the Pods that no controller would replace."""
        await retry(str(step), partial(self._set_unschedulable, node_name, True))
        listed = await retry(str(step), partial(self._api.list, "pods", field_selector=f"spec.nodeName={node_name}"))
        pods = [pod for pod in listed["items"] if (owner := controller_of(pod)) and owner["kind"] != "DaemonSet"]
        deadline_s = self._now_s() + step.duration_s
        await run_concurrently(self._evict(pod["metadata"], deadline_s) for pod in pods if is_active(pod))
        await retry(str(step), partial(self._set_unschedulable, node_name, False))

    async def _set_unschedulable(self, node_name: str, unschedulable: bool) -> None:
        if node := await self._read("nodes", node_name):
            precondition = {"resourceVersion": node["metadata"]["resourceVersion"]}
            patch = {"metadata": precondition, "spec": {"unschedulable": unschedulable}}
            await none_if_not_found(self._api.patch("nodes", node_name, patch))

    async def _evict(self, metadata: Object, deadline_s: float) -> None:
        """Try to evict a Pod until the deadline. Its PodDisruptionBudget may never allow that."""
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": metadata["name"], "namespace": metadata["namespace"]},
            "deleteOptions": {"preconditions": {"uid": metadata["uid"]}},
        }
        while self._now_s() < deadline_s:
            try:
                await self._api.create("pods", eviction, subresource="eviction", name=metadata["name"])
                return
            except (ApiError, BusError) as error:
                if isinstance(error, ApiError) and error.code in (403, 404, 409):
                    return  # the namespace is terminating, or the Pod is gone or has been replaced
                if not is_transient(error):
                    raise Violation("valid-request-accepted", f"evict {metadata['name']}: {error}") from error
            await asyncio.sleep(RETRY_PERIOD_S)
