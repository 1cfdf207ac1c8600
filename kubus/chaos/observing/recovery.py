"""Checks that the Pods that worked before the faults work again."""

import asyncio
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError, none_if_not_found
from kubus.api.meta import Object
from kubus.api.objects.pods import is_ready, is_terminal, is_terminating, phase
from kubus.api.selectors import parse_label_selector
from kubus.bus import BusError
from kubus.chaos.checks.observations import extend_limit_s
from kubus.chaos.faults import RECOVERY_TIMEOUT_S, Fault, PodSelection, sides_of
from kubus.chaos.faults.pod_selection import list_pods, matching_pods
from kubus.chaos.faults.pods import explain_selection, longest_back_off_s, working_pods
from kubus.chaos.faults.processes import event_loop_time
from kubus.chaos.observing.crashes import CrashCollector
from kubus.chaos.recording.observer import NotSteady, Observer
from kubus.chaos.recording.timeline import TimelineRecorder
from kubus.diagnosis.model import subject_of
from kubus.diagnosis.observations import is_simulated
from kubus.diagnosis.reader import Diagnostician, list_workloads

POLL_INTERVAL_S = 0.2
WATCH_INTERVAL_S = 1.0  # during the faults
LIST_TIMEOUT_S = 5.0  # a fault may have struck the API server
STEADY_TIMEOUT_S = 60.0  # as for the first rollout
# After the faults. A program that finds a stale lock or damaged data often retries for some seconds before it exits.
RECOVERED_UPTIME_S = 10.0


class RecoveryCheck:
    """Checks that each workload that faults can affect works before them, and has as many working Pods afterwards.

    With `follows_changes`, the user's code can scale, update, add and delete the workloads of the `subjects`. One whose
    spec has changed must then have what it asks for now. A Pod without an owner is a workload that never changes.
    """

    def __init__(
        self,
        api: ApiClient,
        faults: Sequence[Fault],
        subjects: Sequence[PodSelection] = (),
        limit_s: float = RECOVERY_TIMEOUT_S,
        *,
        follows_changes: bool = False,
    ) -> None:
        self._api, self._subjects, self._limit_s, self.follows_changes = api, subjects, limit_s, follows_changes
        self.selections = [*subjects, *(side for fault in faults for side in sides_of(fault))]
        self._ready_before: Counter[str] = Counter()
        self._owner_paths: dict[str, str] = {}  # by workload, if changes are followed
        self._revisions: dict[str, object] = {}  # of those owners, before the faults

    @property
    def workloads(self) -> list[str]:
        return sorted(self._ready_before)

    async def take_baseline(self) -> None:
        """Wait until the workloads work, and count their Pods. Raises NotSteady, ApiError or BusError."""
        workloads = await self._select_workloads(self.selections)
        # A Job works only once it has finished, and then no fault can strike it.
        await self._wait_until_working({name for name in workloads if not name.startswith("Job ")})
        await self._count_pods(workloads)

    async def include(self, fault: Fault) -> None:
        """Also check the workloads that this fault is about to strike. Raises ApiError or BusError."""
        if sides := [side for side in sides_of(fault) if side not in self.selections]:
            self.selections += sides
            await self._count_pods(await self._select_workloads(sides) - self._ready_before.keys())

    async def _select_workloads(self, selections: Sequence[PodSelection]) -> set[str]:
        pods = await list_pods(self._api, selections)
        return {_workload_of(pod) for each in selections for pod in await matching_pods(self._api, each, pods)}

    async def _count_pods(self, workloads: set[str]) -> None:
        pods = [pod for pod in await list_pods(self._api, self.selections) if _workload_of(pod) in workloads]
        self._ready_before |= Counter(map(_workload_of, filter(_is_up, pods))) | Counter(workloads)
        for name, pod in {_workload_of(pod): pod for pod in pods if self.follows_changes}.items():
            if path := await _find_owner_path(self._api, pod):
                self._owner_paths[name] = path
                self._revisions[name] = _revision_of(await none_if_not_found(self._api.call("GET", path)))

    async def _wait_until_working(self, workloads: set[str]) -> None:
        diagnostician = Diagnostician(self._api)
        deadline_s = event_loop_time() + extend_limit_s(STEADY_TIMEOUT_S, self._limit_s)
        namespaces = sorted({namespace for selection in self.selections for namespace in selection.namespaces})
        while workloads:
            objects = [each for namespace in namespaces for each in await list_workloads(self._api, namespace)]
            known = [each for each in objects if subject_of(each) in workloads]
            custom = workloads - set(map(subject_of, known))  # an operator's own kind is judged by its Pods
            pods = [each for each in objects if each["kind"] == "Pod" and _workload_of(each) in custom]
            if not (broken := await diagnostician.not_working(known + pods)):
                return
            if event_loop_time() > deadline_s and (problems := await diagnostician.explain_problems(broken)):
                raise NotSteady("the application does not work: " + "\n".join(map(str, problems)))
            await asyncio.sleep(2 * POLL_INTERVAL_S)

    async def list_pods(self) -> list[Object]:
        """Return the Pods of the workloads. Raises ApiError or BusError."""
        pods = await list_pods(self._api, self.selections)
        for pod in pods if self.follows_changes else ():
            if (name := _workload_of(pod)) not in self._ready_before and self._is_subject(pod):
                if path := await _find_owner_path(self._api, pod):
                    self._owner_paths[name] = path
                self._ready_before[name] = 0
        return [pod for pod in pods if _workload_of(pod) in self._ready_before]

    def _is_subject(self, pod: Object) -> bool:
        metadata = pod["metadata"]
        return not (is_terminal(pod) or is_terminating(pod)) and any(
            metadata["namespace"] in each.namespaces
            and parse_label_selector(each.labels).matches(metadata.get("labels"))
            for each in self._subjects
        )

    async def wait(self, min_uptime_s: float = RECOVERED_UPTIME_S) -> str:
        """Return which workload has not recovered, or "".

        The limit is the application's time. The kubelet's back-off and the proof that a Pod stays up are added to it.
        """
        if not self._ready_before:
            return ""
        began_s, back_off_s = event_loop_time(), None
        lasting, momentary = Diagnostician(self._api, min_uptime_s), Diagnostician(self._api, 0.0)
        await asyncio.sleep(min(min_uptime_s, self._limit_s))
        while True:
            waited_s = event_loop_time() - began_s
            try:
                pods = await self.list_pods()
                if pods and back_off_s is None:
                    back_off_s = longest_back_off_s(pods)
                problem = await self._find_problem(lasting, pods)
                is_up = not (problem and min_uptime_s and await self._find_problem(momentary, pods))
            except ApiError, BusError:  # a fault may have struck the API server
                problem, is_up = _find_shortfall(self._ready_before, Counter()), False
            # The uptime that a container had before the faults ended does not count.
            if not problem and waited_s >= min_uptime_s:
                return ""
            if problem and waited_s > self._limit_s + (back_off_s or 0.0) + min_uptime_s * is_up:
                name, text = problem
                return f"{name} {text} {waited_s:.0f} s after the faults{await self._explain(name)}"
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _find_problem(self, diagnostician: Diagnostician, pods: Sequence[Object]) -> tuple[str, str] | None:
        """Return a workload that does not work, and what is wrong with it."""
        expected, changed = self._ready_before.copy(), {}
        present = Counter(_workload_of(pod) for pod in pods if not (is_terminating(pod) or is_terminal(pod)))
        expected |= Counter({name: present[name] for name in expected if not expected[name]})
        for name, path in list(self._owner_paths.items()):
            if (owner := await none_if_not_found(self._api.call("GET", path))) is None:
                expected[name] = 0
            elif _revision_of(owner) != self._revisions.get(name):
                replicas = (owner.get("spec") or {}).get("replicas")
                expected[name], changed[name] = replicas if isinstance(replicas, int) else present[name] or 1, owner
        ready = Counter(map(_workload_of, await working_pods(diagnostician, pods)))
        # To remove every Pod is no recovery.
        if shortfall := _find_shortfall(expected if expected.total() else self._ready_before, ready):
            return shortfall
        for name, owner in changed.items():  # the old Pods of a stuck rollout still work
            if owner["kind"] != "Job" and await diagnostician.not_working([owner]):
                return name, "had not completed its change"
        return None

    async def _explain(self, workload: str) -> str:
        namespace = workload.split()[1].split("/")[0]
        selection = next((each for each in self.selections if namespace in each.namespaces), PodSelection((namespace,)))
        causes = await explain_selection(self._api, selection, workload)
        return causes or ("; nothing replaces a Pod that has no owner" if workload.startswith("Pod ") else "")


class PodObserver(Observer):
    """Records whether the application's Pods recover, which of them crash, and which are removed on purpose."""

    def __init__(self, api: ApiClient, check: RecoveryCheck, recorder: TimelineRecorder, min_uptime_s: float) -> None:
        self._check, self._recorder, self._timeline = check, recorder, recorder.timeline
        self._min_uptime_s = min_uptime_s
        self._crashes = CrashCollector(api, recorder)
        self._seen: set[str] = set()  # the names of Pods
        self._present: set[str] = set()

    async def prepare(self) -> None:
        if self._check.selections:
            self._recorder.report_progress("for the application to work")
        try:
            await self._check.take_baseline()
            self._crashes.ignore(pods := await self._check.list_pods())
        except ApiError as error:
            raise NotSteady(f"cannot list the Pods: {error.message}") from error
        self._timeline.simulated_pods = [pod["metadata"]["name"] for pod in pods if is_simulated(pod)]
        self._timeline.applications = self._check.workloads

    async def run(self) -> None:
        while True:
            await self._look()
            await asyncio.sleep(WATCH_INTERVAL_S)

    async def _look(self) -> None:
        with suppress(ApiError, BusError, TimeoutError):  # a fault may have struck the API server
            async with asyncio.timeout(LIST_TIMEOUT_S):
                pods = await self._check.list_pods()
            self._present = {pod["metadata"]["name"] for pod in pods if not is_terminating(pod)}
            self._seen |= self._present
            await self._crashes.collect(pods)

    async def expect(self, fault: Fault) -> None:
        try:
            await self._check.include(fault)
        except (ApiError, BusError) as error:
            self._timeline.skipped.append(f"the check of the Pods of {str(fault)!r}: {error.message}")

    async def wait_until_working(self) -> bool:
        has_begun = any(event.step >= 0 for event in self._timeline.events)
        return not has_begun or await self._wait(0.0)

    async def watch_for_relapse(self) -> None:
        await self._wait(0.0)  # the workload's own limit counts from the recovery of its Pods

    async def check_steps(self, count: int, *, ends_promise: bool) -> bool:
        return await self._wait(self._min_uptime_s * ends_promise)

    async def settle(self) -> None:
        if self._timeline.workload and self._timeline.workload.check.anomalies:  # the test has stopped early
            await self._look()
            return
        if self._check.workloads:
            self._recorder.report_progress("for the application to recover")
        await self._wait(self._min_uptime_s)

    async def _wait(self, min_uptime_s: float) -> bool:
        timeline = self._timeline
        timeline.unreplaced = timeline.unreplaced or await self._check.wait(min_uptime_s)
        timeline.applications = self._check.workloads
        await self._look()
        if self._check.follows_changes and not timeline.unreplaced:
            timeline.retired = sorted(self._seen - self._present)
        return not timeline.unreplaced


def _find_shortfall(expected: Counter[str], ready: Counter[str]) -> tuple[str, str] | None:
    name = min(expected - ready, default=None)
    return None if name is None else (name, f"had only {ready[name]} of {expected[name]} Pods ready")


def _owner_of(pod: Object) -> Object | None:
    """Return a reference to the Pod's owner. The ReplicaSets of a Deployment count as one, because it may roll out."""
    metadata = pod["metadata"]
    owner: Object | None = next(iter(metadata.get("ownerReferences") or ()), None)
    if owner and owner["kind"] == "ReplicaSet" and (suffix := (metadata.get("labels") or {}).get("pod-template-hash")):
        return owner | {"kind": "Deployment", "name": owner["name"].removesuffix(f"-{suffix}")}
    return owner


def _workload_of(pod: Object) -> str:
    owner = _owner_of(pod) or {"kind": "Pod", "name": pod["metadata"]["name"]}
    return f"{owner['kind']} {pod['metadata']['namespace']}/{owner['name']}"


async def _find_owner_path(api: ApiClient, pod: Object) -> str:
    """Return the API path of a Pod's owner, which can be a custom resource, or "" if it has none."""
    if (owner := _owner_of(pod)) is None:
        return ""
    prefix = f"/{'apis' if '/' in owner['apiVersion'] else 'api'}/{owner['apiVersion']}"
    for resource in (await none_if_not_found(api.call("GET", prefix)) or {}).get("resources", ()):
        if resource["kind"] == owner["kind"] and "/" not in resource["name"]:
            scope = f"/namespaces/{pod['metadata']['namespace']}" if resource["namespaced"] else ""
            return f"{prefix}{scope}/{resource['name']}/{owner['name']}"
    return ""


def _revision_of(owner: Object | None) -> object:
    return owner and (owner["metadata"]["uid"], owner["metadata"].get("generation"))


def _is_up(pod: Object) -> bool:
    return phase(pod) == "Succeeded" or (is_ready(pod) and not is_terminating(pod))
