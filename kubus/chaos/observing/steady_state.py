"""The background workload of a chaos test, and the collection of its results.

In a dedicated namespace, the workload creates ConfigMaps, records which creations were acknowledged, and repeatedly
rolls out a Deployment. The ConfigMaps are never updated, so a lost response leaves the state of only one object
unknown. A cluster that cannot run Pods gets only the ConfigMaps.
"""

import asyncio
from collections.abc import Awaitable, Collection
from typing import Any

import structlog

from kubus.api.client import ApiClient, path_of
from kubus.api.errors import ApiError
from kubus.api.objects.pods import phase
from kubus.bus import BusError
from kubus.chaos.checks.observations import CLEANUP_FAILED_EVENT
from kubus.chaos.recording.observer import NotSteady, Observer
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.chaos.workload.datastore import NAMESPACE, config_map_manifest
from kubus.diagnosis.reader import Diagnostician
from kubus.runtime.informer import Informer
from kubus.runtime.objects import Object

MANAGED_BY_LABELS = {"app.kubernetes.io/managed-by": "kubus-chaos"}
WRITE_INTERVAL_S = 0.2
ROLLOUT_INTERVAL_S = 3.0
FAULT_CHECKS_PER_ROLLOUT = 12  # so that a rollout begins early in a fault of one second
REQUEST_TIMEOUT_S = 2.0  # timeout for one request, in case the API server is paused
FIRST_ROLLOUT_TIMEOUT_S = 60.0  # for the first rollout, before any fault
FINAL_ROLLOUT_TIMEOUT_S = 90.0  # for the last rollout, after all faults; a Node may first become NotReady and recover
POLL_INTERVAL_S = 0.2


class BackgroundWorkload(Observer):
    def __init__(
        self,
        api: ApiClient,
        recorder: TimelineRecorder,
        limit_s: float | None = None,
        missing_roles: Collection[str] = (),
    ) -> None:
        self._api = api
        self._missing_roles = missing_roles
        self._rolls_out = True
        self._recorder = recorder
        self._timeline = recorder.timeline
        self._limit_s = limit_s or FINAL_ROLLOUT_TIMEOUT_S
        self._owns_namespace = False
        self._loops: list[asyncio.Task[None]] = []

    async def prepare(self) -> None:
        await self.delete_stale_namespace()
        self._owns_namespace = True
        if obstacle := await self._why_no_pods():
            self._rolls_out = False
            self._timeline.notes.append(f"no rollout was tested, because the cluster has no {obstacle}")
        else:
            self._recorder.report_progress("for the first rollout")
        await self.set_up()

    async def _why_no_pods(self) -> str:
        """Nodes can join without being in the config."""
        if "kubelet" in self._missing_roles and not (await self._api.list("nodes", limit=1))["items"]:
            return "workers"
        return "controller manager" if "controller-manager" in self._missing_roles else ""

    async def run(self) -> None:
        rollouts = [self.run_rollout_loop(), self._record_pod_starts()] if self._rolls_out else []
        async with asyncio.TaskGroup() as tasks:
            self._loops = [tasks.create_task(loop) for loop in (self.run_write_loop(), *rollouts)]

    async def settle(self) -> None:
        for loop in self._loops:
            loop.cancel()
        rollout = "for the last rollout and " if self._rolls_out else ""
        self._recorder.report_progress(f"{rollout}for all actors to recover")
        await self.collect_final_state()

    async def close(self) -> None:
        if self._owns_namespace and (left := await self.delete_namespace()):
            self._timeline.left = left
            self._recorder.record_event(CLEANUP_FAILED_EVENT, left)

    async def delete_stale_namespace(self) -> None:
        """Delete the namespace that a killed chaos test left behind.

        Raises NotSteady if the API server does not respond, or if `kubus chaos` did not create the namespace.
        """
        path = path_of("namespaces", name=NAMESPACE)
        try:
            found = await self._send_request("GET", path)
        except ApiError as error:
            if error.code == 404:
                return
            raise NotSteady(error.message) from error
        except BusError as error:
            raise NotSteady(f"the API server is not responding: {error.message}") from error
        if not MANAGED_BY_LABELS.items() <= (found["metadata"].get("labels") or {}).items():
            raise NotSteady(f"namespace {NAMESPACE} exists, but this command did not create it; delete it first")
        if left := await self.delete_namespace():
            raise NotSteady(left)

    async def set_up(self) -> None:
        """Create the test's namespace and Deployment, and wait until the rollout completes. Raises NotSteady."""
        try:
            async with asyncio.timeout(FIRST_ROLLOUT_TIMEOUT_S):
                await self._retry_request("POST", path_of("namespaces"), namespace_manifest())
                if not self._rolls_out:
                    return
                await self._retry_request("POST", path_of("deployments.apps", NAMESPACE), deployment_manifest())
        except TimeoutError:
            raise NotSteady("cannot create the test objects: the API server does not accept writes") from None
        if behind := await self._wait_for_rollout(FIRST_ROLLOUT_TIMEOUT_S):
            raise NotSteady(f"the test Deployment did not roll out within {FIRST_ROLLOUT_TIMEOUT_S:g} s: {behind}")

    async def run_write_loop(self) -> None:
        """Create ConfigMaps until canceled, so that the chaos test can check that no write is lost."""
        number = 0
        while True:
            name = f"object-{number:06}"
            if await self._result_or_none(
                self._send_request("POST", path_of("configmaps", NAMESPACE), config_map_manifest(name))
            ):
                self._timeline.acknowledged.append(name)
            number += 1
            await asyncio.sleep(WRITE_INTERVAL_S)

    async def run_rollout_loop(self) -> None:
        """Begin a rollout of the test's Deployment every few seconds and in each lasting fault, until canceled."""
        while True:
            faults = self._timeline.lasting_cluster_faults()
            await self._begin_rollout()
            for _ in range(FAULT_CHECKS_PER_ROLLOUT):
                await asyncio.sleep(ROLLOUT_INTERVAL_S / FAULT_CHECKS_PER_ROLLOUT)
                if self._timeline.lasting_cluster_faults() != faults:
                    break

    async def _record_pod_starts(self) -> None:
        starts = self._timeline.pod_starts = []
        pending_since_s: dict[str, float] = {}

        def observe(key: str, old: Object | None, new: Object | None) -> None:
            if old is None and pods.has_synced:
                pending_since_s[key] = self._recorder.elapsed_s()
            if new is None:
                pending_since_s.pop(key, None)
            elif key in pending_since_s and phase(new) == "Running":
                starts.append((pending_since_s.pop(key), self._recorder.elapsed_s()))

        log = structlog.wrap_logger(structlog.ReturnLogger())  # its retries are expected, and must not be printed
        pods: Informer[Object] = Informer(self._api.source("pods", NAMESPACE), name="pods", log=log)
        pods.on_change(observe)
        await pods.run()

    async def collect_final_state(self) -> None:
        """After all faults, run a final rollout and record which ConfigMaps exist."""
        if not self._rolls_out:
            self._timeline.behind, self._timeline.found = "", await self._list_config_maps()
            return
        try:
            async with asyncio.timeout(self._limit_s):
                await self._begin_rollout()
        except TimeoutError:
            self._timeline.behind = "the API server did not accept the Deployment update"
            return
        self._timeline.behind = await self._wait_for_rollout(self._limit_s)
        self._timeline.found = await self._list_config_maps()

    async def _list_config_maps(self) -> list[str] | None:
        """Return the names of the ConfigMaps, or None on timeout. One failed request does not fail the test."""
        try:
            async with asyncio.timeout(self._limit_s):
                while True:
                    if objects := await self._result_or_none(self._api.list("configmaps", NAMESPACE)):
                        return [found["metadata"]["name"] for found in objects["items"]]
                    await asyncio.sleep(POLL_INTERVAL_S)
        except TimeoutError:
            return None

    async def delete_namespace(self) -> str:
        """Delete the test's namespace and wait until it is gone. Return an error message on timeout, or else ""."""
        path = path_of("namespaces", name=NAMESPACE)
        try:
            async with asyncio.timeout(FINAL_ROLLOUT_TIMEOUT_S):
                while True:
                    if await self._delete_and_check_gone(path):
                        return ""
                    await asyncio.sleep(POLL_INTERVAL_S)
        except TimeoutError:
            return f"namespace {NAMESPACE} was not deleted in time; run `kubectl delete namespace {NAMESPACE}`"

    async def _delete_and_check_gone(self, path: str) -> bool:
        try:
            if "controller-manager" in self._missing_roles:  # nothing else would empty and finalize the namespace
                await self._send_request("DELETE", path_of("configmaps", NAMESPACE))
                await self._send_request("PUT", f"{path}/finalize", namespace_manifest() | {"spec": {"finalizers": []}})
            await self._send_request("DELETE", path)
        except ApiError as error:
            return error.code == 404
        except BusError:
            pass
        return False

    async def _begin_rollout(self) -> None:
        number = self._timeline.rollouts + 1
        template = {"metadata": {"annotations": {"rollout": str(number)}}}
        path = path_of("deployments.apps", NAMESPACE, "rollout")
        await self._retry_request("PATCH", path, {"spec": {"template": template}}, "application/merge-patch+json")
        self._timeline.rollouts = number
        self._recorder.record_event("rollout", f"rollout {number} started")

    async def _wait_for_rollout(self, limit_s: float) -> str:
        """Wait until the test Deployment is rolled out. On timeout, return why it is not; otherwise return ""."""
        diagnostician = Diagnostician(self._api, min_uptime_s=0)  # its program only sleeps
        path, latest = path_of("deployments.apps", NAMESPACE, "rollout"), None
        try:
            async with asyncio.timeout(limit_s):
                while True:
                    if found := await self._result_or_none(self._send_request("GET", path)):
                        latest = found
                        if await self._result_or_none(diagnostician.not_working([found])) == []:
                            return ""
                    await asyncio.sleep(POLL_INTERVAL_S)
        except TimeoutError:
            diagnosis = latest and await self._result_or_none(diagnostician.explain(latest))
            return str(diagnosis or "the API server is not responding")

    async def _retry_request(self, verb: str, path: str, body: Object, kind: str = "application/json") -> None:
        """Retry an API request until it succeeds. AlreadyExists counts as success, because responses can be lost."""
        while True:
            try:
                await self._send_request(verb, path, body, kind)
                return
            except ApiError as error:
                if error.reason == "AlreadyExists":
                    return
            except BusError:
                pass
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _result_or_none(self, request: Awaitable[Any]) -> Any:
        """Await an API request, and return its result, or None if the request failed."""
        try:
            return await request
        except ApiError, BusError:
            return None

    async def _send_request(
        self, verb: str, path: str, body: Object | None = None, kind: str = "application/json"
    ) -> Any:
        return await self._api.call(verb, path, body=body, content_type=kind, timeout_s=REQUEST_TIMEOUT_S)


def namespace_manifest() -> Object:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": MANAGED_BY_LABELS}}


def deployment_manifest() -> Object:
    """Return the manifest of the chaos test's Deployment: two Pods with an image that every node has."""
    labels = {"app": "rollout"}
    container = {"name": "sleeper", "image": "kubus.local/toolbox:latest", "command": ["sleep", "1000000"]}
    pod = {"terminationGracePeriodSeconds": 0, "containers": [container]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "rollout"}, "spec": spec}
