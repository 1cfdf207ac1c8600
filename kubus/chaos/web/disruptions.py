"""Replaces a workload's Pods as routine operations do: by a rollout, a scale-down or a drain.

A drain evicts only the workload's Pods, all at once as `kubectl drain` does, from the node that has most of them. If no
other node could take them, that node is not cordoned, and so stands in for the spare node of a production cluster.
"""

import asyncio
import json
import sys
from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from http import HTTPStatus
from typing import TYPE_CHECKING

from msgspec.structs import replace

from kubus.actors.controller_manager.messages import LagEndpointsRequest
from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, controller_of, is_terminating, key_of
from kubus.api.objects.drain import eviction_of
from kubus.api.objects.nodes import is_simulated
from kubus.api.objects.pods import is_active, is_ready, is_terminal
from kubus.api.objects.rollout import is_rolled_out, replicas_of
from kubus.api.objects.taints import untolerated_taints
from kubus.bus import Refused, RemoteError
from kubus.bus.address import role_of
from kubus.chaos.faults import Disrupt, InvalidFaultsError, PodSelection
from kubus.chaos.faults.pod_selection import uid_of
from kubus.chaos.faults.pods import FaultProof, delete_pod, explain_selection
from kubus.chaos.faults.processes import (
    ActorProcesses,
    NoEffectError,
    event_loop_time,
    new_holder_id,
    renewing,
    running,
)
from kubus.chaos.faults.site import LocalClusterLayout
from kubus.chaos.web.application import RESOURCES, find_budget, find_workload, selector_of
from kubus.diagnosis.model import subject_of

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

POLL_INTERVAL_S = 0.25
REQUEST_TIMEOUT_S = 5.0
PROGRESS_TIMEOUT_S = 90.0  # for a block, which has no recovery timeout
BLOCKED_TIMEOUT_S = 10.0  # for a budget to allow an eviction after all Pods are available
RESTARTED_AT = "kubectl.kubernetes.io/restartedAt"
UNDO_PROGRAM = """
import json, kubus, sys
with kubus.connect(sys.argv[1]) as cluster:
    cluster.patch(*json.loads(sys.argv[2]))
"""


def why_inapplicable(kind: str, workload: Object) -> str:
    """Return why a kind of disruption never happens to such a workload, or ""."""
    if workload["kind"] == "DaemonSet" and kind in ("scale-down", "drain"):
        return f"a {kind} does not remove the Pods of a DaemonSet"
    if workload["kind"] == "StatefulSet" and kind == "scale-down" and replicas_of(workload) == 1:
        return "a StatefulSet with one replica cannot be scaled down"
    return ""


class Disruptor:
    """`timeout_s` limits the time in which no further Pod is replaced, besides their grace period."""

    def __init__(self, api: ApiClient, layout: LocalClusterLayout, timeout_s: float = PROGRESS_TIMEOUT_S) -> None:
        self.api, self.timeout_s = api, timeout_s
        self._layout, self._processes = layout, ActorProcesses(layout.machines)

    async def validate(self, pods: PodSelection, effect: Disrupt) -> Object:
        """Return the workload. Raises InvalidFaultsError, ApiError or BusError."""
        workload = await find_workload(self.api, pods.namespaces[0], pods.labels)
        strategy, reason = workload["spec"].get("updateStrategy") or {}, why_inapplicable(effect.kind, workload)
        is_partitioned = (strategy.get("rollingUpdate") or {}).get("partition")
        is_held = workload["spec"].get("paused") or strategy.get("type") == "OnDelete" or is_partitioned
        if effect.kind == "rollout" and is_held:
            reason = "a rollout would not replace its Pods, because it is paused, partitioned or updated OnDelete"
        if reason:
            raise InvalidFaultsError(f"{subject_of(workload)}: {reason}")
        return workload

    @asynccontextmanager
    async def holding(
        self, pods: PodSelection, effect: Disrupt, *, awaits_exit: bool = True
    ) -> AsyncIterator[FaultProof]:
        """Begin when the first Pod terminates, and end when the workload is whole again. Raises NoEffectError.

        Without `awaits_exit`, a Deployment's old Pods can still be terminating at the end.
        """
        try:
            workload = await self.validate(pods, effect)
            async with self._lagging(workload, effect.lag_s):
                if effect.kind == "lag":
                    yield FaultProof([], f"the controller manager applies a lag of {effect.lag_s:g} s")
                else:
                    async with _Disruption(self, workload, effect, awaits_exit).holding() as proof:
                        yield proof
        except (ApiError, InvalidFaultsError) as error:
            raise NoEffectError(str(error)) from None

    @asynccontextmanager
    async def _lagging(self, workload: Object, lag_s: float) -> AsyncIterator[None]:
        request = LagEndpointsRequest(new_holder_id(), workload["metadata"]["namespace"], selector_of(workload), lag_s)
        pids = await self._processes.fetch_pids() if lag_s else {}
        actors = [name for name, pid in pids.items() if pid and role_of(name) == "controller-manager"]
        if lag_s and not actors:
            raise NoEffectError("the endpoint lag needs a running controller manager")

        async def hold() -> None:
            for actor in actors:
                try:
                    await self._processes.request(actor, request, REQUEST_TIMEOUT_S, "work")
                except (Refused, RemoteError) as error:
                    raise NoEffectError(f"{actor} cannot apply an endpoint lag: {error.message}") from None

        try:
            await hold()
            async with renewing(hold):
                yield
        finally:
            await self._processes.notify(actors, replace(request, lag_s=0.0), REQUEST_TIMEOUT_S, "work")

    @asynccontextmanager
    async def changed(self, resource: str, target: Object, field: str, value: object) -> AsyncIterator[None]:
        """Set a field of an object's spec. If this process dies or cannot restore it, a waiting shell does."""
        name, namespace = target["metadata"]["name"], target["metadata"].get("namespace")
        undo = resource, name, {"spec": {field: target["spec"].get(field)}}, namespace
        command = sys.executable, "-P", "-c", UNDO_PROGRAM, str(self._layout.data_dir), json.dumps(undo)
        pipe, script = asyncio.subprocess.PIPE, 'read _ || exec "$@"'
        guard = await asyncio.create_subprocess_exec(
            "sh", "-c", script, "sh", *command, stdin=pipe, start_new_session=True
        )
        assert guard.stdin is not None
        try:
            await self.api.patch(resource, name, {"spec": {field: value}}, namespace)
            yield
        finally:
            try:
                await self.api.patch(*undo)
                guard.stdin.write(b"\n")
            finally:
                guard.stdin.close()
                await guard.wait()


class _Disruption:
    def __init__(self, disruptor: Disruptor, workload: Object, effect: Disrupt, awaits_exit: bool) -> None:
        self._disruptor, self._api, self._workload, self._effect = disruptor, disruptor.api, workload, effect
        self._awaits_exit = awaits_exit or workload["kind"] != "Deployment"
        self._resource, self._subject = RESOURCES[workload["kind"]], subject_of(workload)
        self._name, self._namespace = workload["metadata"]["name"], workload["metadata"]["namespace"]
        self._undo = AsyncExitStack()
        self._pods: dict[str, Pod] = {}  # the unfinished ones, by UID
        self._old_pods: dict[str, Pod] = {}  # those that the disruption can remove
        self._is_draining = False
        self._blocked_since_s: float | None = None

    @asynccontextmanager
    async def holding(self) -> AsyncIterator[FaultProof]:
        await self._wait_until(self._is_whole, "could not begin")
        if not self._active_pods():
            raise NoEffectError(f"{self._subject} has no Pods")
        async with self._undo:
            begin = {"rollout": self._roll_out, "scale-down": self._scale_down, "drain": self._drain}
            action = await begin[self._effect.kind]()
            await self._wait_until(self._removed_pods, "removed no Pod")
            keys = sorted(map(key_of, self._removed_pods()))
            proof = FaultProof(keys, f"{action}; {', '.join(keys)} began to terminate")
            proof.struck = keys
            async with running(self._complete()) as completion:
                yield proof
                await asyncio.wait([completion])
        await self._wait_until(self._is_whole, "left Pods unavailable")

    async def _complete(self) -> None:
        expected = 1 if self._effect.kind == "scale-down" else len(self._old_pods)
        await self._wait_until(lambda: len(self._removed_pods()) >= expected, "did not finish")
        await asyncio.sleep(self._effect.lag_s)
        if self._awaits_exit:
            await self._wait_until(lambda: not any(map(is_terminating, self._pods.values())), "left Pods terminating")
        if self._is_draining:  # without the cordon, a replacement could return to the node
            await self._wait_until(self._has_scheduler_seen_all, "left Pods without a replacement")

    async def _roll_out(self) -> str:
        self._old_pods = self._active_pods()
        template = {"metadata": {"annotations": {RESTARTED_AT: datetime.now(UTC).isoformat()}}}
        await self._api.patch(self._resource, self._name, {"spec": {"template": template}}, self._namespace)
        return f"restarted {self._subject}"

    async def _scale_down(self) -> str:
        replicas, changed = replicas_of(self._workload), self._disruptor.changed
        if replicas == 1:  # no service survives the removal of its last Pod
            async with changed(self._resource, self._workload, "replicas", 2):
                await self._wait_until(self._is_whole, "could not add a Pod to remove")
                self._old_pods = self._active_pods()
            return f"scaled {self._subject} to 2 and back to 1"
        self._old_pods = self._active_pods()
        if await self._is_autoscaled():  # the autoscaler could restore the replicas before any Pod is removed
            pod = max(self._old_pods.values(), key=key_of)
            await delete_pod(self._api, dict(pod), pod["spec"]["terminationGracePeriodSeconds"])
            return f"deleted one Pod, because an autoscaler controls the replicas of {self._subject}"
        await self._undo.enter_async_context(changed(self._resource, self._workload, "replicas", replicas - 1))
        return f"scaled {self._subject} from {replicas} to {replicas - 1}"

    async def _is_autoscaled(self) -> bool:
        scalers = (await self._api.list("horizontalpodautoscalers.autoscaling", self._namespace))["items"]
        targets = [each["spec"]["scaleTargetRef"] for each in scalers]
        return any((each["kind"], each["name"]) == (self._workload["kind"], self._name) for each in targets)

    async def _drain(self) -> str:
        ((name, _),) = Counter(sorted(pod["spec"]["nodeName"] for pod in self._active_pods().values())).most_common(1)
        self._old_pods = {uid: pod for uid, pod in self._active_pods().items() if pod["spec"]["nodeName"] == name}
        others = {each["metadata"]["name"]: each for each in (await self._api.list("nodes"))["items"]}
        node, tolerations = others.pop(name), self._workload["spec"]["template"]["spec"].get("tolerations")
        self._is_draining = True
        for other in others.values():
            taints = untolerated_taints(other["spec"].get("taints"), tolerations, ("NoSchedule", "NoExecute"))
            if not (taints or other["spec"].get("unschedulable")) and is_simulated(other) == is_simulated(node):
                if not node["spec"].get("unschedulable"):
                    await self._undo.enter_async_context(self._disruptor.changed("nodes", node, "unschedulable", True))
                return f"cordoned {name}"
        return f"{name} is the only schedulable node, so it also takes the replacements"

    async def _evict_old_pods(self) -> None:
        remaining = [pod for uid, pod in self._active_pods().items() if uid in self._old_pods]
        accepted = await asyncio.gather(*map(self._evict, remaining))
        if self._blocked_since_s is None or any(accepted) or not remaining or not self._is_whole():
            self._blocked_since_s = event_loop_time()
        elif event_loop_time() - self._blocked_since_s > BLOCKED_TIMEOUT_S:
            budget = await find_budget(self._api, self._workload)
            raise NoEffectError(
                f"PodDisruptionBudget {budget} allows no eviction although all Pods are available, so a drain would "
                "never end; add a replica, or let it allow one unavailable Pod"
            )

    async def _evict(self, pod: Pod) -> bool:
        try:
            await self._api.create("pods", eviction_of(pod), subresource="eviction", name=pod["metadata"]["name"])
        except ApiError as error:
            if error.code not in (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                raise
            return False
        return True

    async def _wait_until(self, condition: Callable[[], object], problem: str) -> None:
        """Poll the workload and its Pods. During a drain, each round also repeats the evictions that were refused."""
        limit_s = self._disruptor.timeout_s + self._workload["spec"].get("minReadySeconds", 0)
        changed_s, removed = event_loop_time(), 0
        while True:
            await self._refresh()
            if condition():
                return
            if self._is_draining:
                await self._evict_old_pods()
            if len(self._removed_pods()) > removed:
                changed_s, removed = event_loop_time(), len(self._removed_pods())
            grace_s = self._workload["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] if removed else 0
            if event_loop_time() - changed_s > limit_s + grace_s:
                causes = await explain_selection(self._api, PodSelection((self._namespace,)), self._subject)
                raise NoEffectError(f"the {self._effect.kind} {problem} after {limit_s + grace_s:g} s{causes}")
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _refresh(self) -> None:
        self._workload = await self._api.get(self._resource, self._name, self._namespace)
        listed = await self._api.list("pods", self._namespace, label_selector=selector_of(self._workload))
        self._pods = {uid_of(pod): pod for pod in listed["items"] if self._owns(pod) and not is_terminal(pod)}

    def _owns(self, pod: Pod) -> bool:
        """The Pods of a Job or a canary can have the same labels."""
        kind, name = self._workload["kind"], self._name
        if kind == "Deployment":
            kind, name = "ReplicaSet", f"{name}-{pod['metadata']['labels'].get('pod-template-hash')}"
        return (owner := controller_of(pod)) is not None and (owner["kind"], owner["name"]) == (kind, name)

    def _active_pods(self) -> dict[str, Pod]:
        return {uid: pod for uid, pod in self._pods.items() if is_active(pod)}

    def _removed_pods(self) -> list[Pod]:
        active = self._active_pods()
        return [pod for uid, pod in self._old_pods.items() if uid not in active]

    def _is_whole(self) -> bool:
        """The workload's status can be older than an eviction, so the Pods must agree."""
        return is_rolled_out(self._workload) and all(map(is_ready, self._active_pods().values()))

    def _has_scheduler_seen_all(self) -> bool:
        seen = [pod for pod in self._active_pods().values() if pod["status"].get("conditions")]
        return len(seen) >= replicas_of(self._workload)
