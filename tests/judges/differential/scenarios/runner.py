"""Runs scenarios on Kubus and the reference in lockstep, and shrinks those that differ.

After each step, the runner waits until both control planes are quiet and agree. If they stay quiet and disagree, the
scenario differs. Events are compared after the last step, because both sides send them late under load. Kubernetes
has races of its own, so a difference counts only if it occurs in every attempt.
"""

import asyncio
import itertools
import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

import orjson

from kubus.api.meta import rfc3339
from kubus.api.objects.volume_matching import claims_of_pod, selected_node
from tests.judges.differential import intended
from tests.judges.differential.scenarios import snapshot
from tests.judges.differential.scenarios.clusters import ControlPlane, View
from tests.judges.differential.scenarios.steps import RESOURCES, Object, Step

POLL_S = 0.2  # for looking at the views; it causes no requests
QUIET_S = 0.3
BATCHING_QUIET_S = 1.3  # for Jobs, whose controller collects changes for a second, and after the last step
PATIENCE_S = 6.0  # exceeds the delays of the garbage collector and the scheduler's first backoffs
BACKLOG_PATIENCE = 10  # multiplies the patience while a controller or the scheduler has not observed a change yet
MAX_CHANGED_POLLS = 200  # a control plane that is seen to write this often after one step is in a loop
ATTEMPTS = 3
OBSERVING_KINDS = {"Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet"}
UNUSED_UID = "00000000-0000-0000-0000-000000000000"
ADDRESS_STRIDE = 173  # is coprime to 250, and orders addresses differently by time, as numbers and as text
KUBELET_CONDITIONS = {"Ready": 1, "PodScheduled": 2}  # a kubelet puts them after those of others, in this order
TERMINAL_PHASES = {"succeeded": "Succeeded", "failed": "Failed"}

_numbers = itertools.count(1)


@dataclass
class Outcome:
    """The result of a scenario. `steps` is the number of steps that ran; any `differences` follow the last of them."""

    steps: int
    differences: list[str]
    intended: set[str] = field(default_factory=set)  # ids of the intended differences that were observed
    unrepeated: list[str] = field(default_factory=list)  # the differences of earlier attempts

    @property
    def subjects(self) -> set[str]:
        """Return the kinds and paths that differ, without names and values."""
        return {re.sub(r"^(?!Event)(\w+)/[^ :]+", r"\1", line).partition(": ")[0] for line in self.differences}


class Runner:
    """Runs up to `concurrency` scenarios at a time on Kubus and the reference, which `planes` has in this order."""

    def __init__(
        self,
        planes: Sequence[ControlPlane],
        concurrency: int,
        patience_s: float = PATIENCE_S,
        event_differences: Callable[[View, View], list[str]] = snapshot.event_differences,
    ) -> None:
        self._planes, self._event_differences = planes, event_differences
        self._slots = asyncio.Semaphore(concurrency)
        self._patience_s = patience_s

    async def judge(self, steps: Sequence[Step], attempts: int = ATTEMPTS) -> Outcome:
        """Run a scenario until one attempt agrees. Later attempts wait longer after each step."""
        unrepeated: list[str] = []
        async with self._slots:
            for attempt in range(attempts):
                outcome = await self._run(steps, slowness=1 + attempt)
                if not outcome.differences:
                    outcome.unrepeated = unrepeated
                    break
                unrepeated += [f"step {outcome.steps - 1}: {line}" for line in outcome.differences]
        return outcome

    async def shrink(self, steps: Sequence[Step], outcome: Outcome) -> tuple[list[int], Outcome]:
        """Return the indexes of steps that show the same difference and of which none can be left out."""
        subjects, kept = outcome.subjects, list(range(outcome.steps))
        while True:
            candidates = [[index for index in kept if index != left_out] for left_out in kept]
            results = await asyncio.gather(*(self.judge([steps[i] for i in each], attempts=1) for each in candidates))
            needless = {
                index: result for index, result in zip(kept, results, strict=True) if result.subjects & subjects
            }
            if not needless:
                return kept, outcome
            removed = list(needless)
            while True:  # steps that are needless one at a time may not be needless together
                rest = [index for index in kept if index not in removed]
                result = needless[removed[0]] if len(removed) == 1 else await self.judge([steps[i] for i in rest], 1)
                if result.subjects & subjects:
                    kept, outcome = rest[: result.steps], result
                    break
                removed = removed[: len(removed) // 2]

    async def _run(self, steps: Sequence[Step], slowness: int) -> Outcome:
        scenario = f"s{next(_numbers):06}"
        sides = [Side(plane, View(scenario)) for plane in self._planes]
        await asyncio.gather(*(side.set_up() for side in sides))
        outcome = Outcome(0, [])
        for step in steps:
            outcome.steps += 1
            ours, theirs = await asyncio.gather(*(side.execute(step) for side in sides))
            if not ours and not theirs and step["do"] != "wait" and outcome.steps < len(steps):
                continue  # the step had no target, so nothing has changed
            # With several requests, a controller may delete one target in response to the change of another.
            if min(len(ours), len(theirs)) <= 1 and [code for code, _ in ours] != [code for code, _ in theirs]:
                response = f"Response/{step['kind']} {step['do']}: kubus={ours} reference={theirs}"
                outcome.differences = _unintended([response], outcome)
            is_batching = outcome.steps == len(steps) or any(kind == "Job" for kind, _ in sides[1].view.objects)
            quiet_s = (BATCHING_QUIET_S if is_batching else QUIET_S) + QUIET_S * 2 * (slowness - 1)
            if not step.get("compare", True):
                await asyncio.gather(*(side.plane.until(partial(side.is_quiet, quiet_s)) for side in sides))
            elif not outcome.differences:
                outcome.differences = await self._compare(sides, quiet_s, self._patience_s * slowness, outcome)
            if outcome.differences:
                break
        else:
            outcome.differences = await self._compare_events(sides, self._patience_s * slowness, outcome)
        await asyncio.gather(*(side.clean_up() for side in sides))
        return outcome

    async def _compare(self, sides: list[Side], quiet_s: float, patience_s: float, outcome: Outcome) -> list[str]:
        """Return no differences as soon as both sides are quiet and agree, or else those that outlast `patience_s`."""
        observed, compared, found = set(), None, []
        while True:
            await asyncio.sleep(POLL_S)
            changes = [side.view.changed_s for side in sides]
            observed.add(max(changes))
            if len(observed) > MAX_CHANGED_POLLS:
                return [f"Control plane/{sides[changes.index(max(changes))].plane.name}: does not become quiet"]
            if not all(side.is_quiet(quiet_s) for side in sides):
                continue
            if changes != compared:
                compared, found = changes, _unintended(snapshot.differences(*(side.view for side in sides)), outcome)
            is_settled = all(side.is_settled() for side in sides)
            if is_settled and not found:
                return []
            if all(side.is_quiet(patience_s * (1 if is_settled else BACKLOG_PATIENCE)) for side in sides):
                return found

    async def _compare_events(self, sides: list[Side], patience_s: float, outcome: Outcome) -> list[str]:
        while found := _unintended(self._event_differences(*(side.view for side in sides)), outcome):
            if all(side.is_quiet(patience_s) and side.plane.has_sent_events(side.view, patience_s) for side in sides):
                break
            await asyncio.sleep(POLL_S)
        return found


def _unintended(differences: list[str], outcome: Outcome) -> list[str]:
    matches = [(line, intended.match("scenarios", line)) for line in differences]
    outcome.intended |= {entry.id for _, entry in matches if entry is not None}
    return [line for line, entry in matches if entry is None]


@dataclass
class Side:
    """One scenario on one control plane."""

    plane: ControlPlane
    view: View

    async def set_up(self) -> None:
        self.plane.views[self.view.id] = self.view
        await self.plane.require("POST", "/api/v1/namespaces", {"metadata": {"name": self.view.id}}, (409,))
        await self.plane.create_service_account(self.view.id)

    async def clean_up(self) -> None:
        """Delete the objects one by one. Deleting the namespace would cost the reference more than the scenario."""
        options = {"gracePeriodSeconds": 0, "propagationPolicy": "Background"}
        for kind, resource in RESOURCES.items():
            for name, obj in [(name, obj) for (its, name), obj in self.view.objects.items() if its == kind]:
                path = resource.path(self.view.id, name)
                await self.plane.request("DELETE", path, options)
                if obj["metadata"].get("finalizers"):
                    await self.plane.request("PATCH", path, {"metadata": {"finalizers": None}})
        del self.plane.views[self.view.id]

    def is_quiet(self, seconds: float) -> bool:
        return self.plane.is_quiet(self.view, seconds)

    def is_settled(self) -> bool:
        """Return whether the controllers have observed every workload, and the scheduler every Pod."""
        for (kind, _), obj in self.view.objects.items():
            metadata, status = obj["metadata"], obj.get("status") or {}
            if "deletionTimestamp" in metadata:
                continue
            if kind in OBSERVING_KINDS and status.get("observedGeneration") != metadata["generation"]:
                return False
            if kind == "Pod" and not obj["spec"].get("nodeName") and not status.get("conditions"):
                claims = [self.view.objects.get(("PersistentVolumeClaim", name)) for name in claims_of_pod(obj)]
                if not any(claim and selected_node(claim) for claim in claims):  # else it waits for a provisioner
                    return False
        return True

    async def execute(self, step: Step) -> list[tuple[int, str]]:
        """Run a step, and return the status code and error message of each of its requests."""
        text = orjson.dumps(step).decode().replace("$ID", self.view.id)
        step = orjson.loads(re.sub(r"\$UID\((\w+)/([^)]+)\)", self._uid, text))
        if step["do"] == "wait":
            await asyncio.sleep(step["seconds"])
            return []
        if step["do"] == "roll-back":
            return [await self._roll_back(step, target["metadata"]["name"]) for target in self._targets(step)]
        responses = []
        for method, path, body in self._requests(step):
            code, response = await self.plane.request(method, path, body)
            if code < 300 and method != "DELETE" and step["do"] != "evict":
                version = int(response["metadata"]["resourceVersion"])
                await self.plane.until(lambda version=version: self.plane.revisions[step["kind"]] >= version)
            responses.append((code, response.get("message", "") if code >= 300 else ""))
        self.plane.touch(self.view)
        return responses

    async def _roll_back(self, step: Step, name: str) -> tuple[int, str]:
        """kubectl compares a revision's bytes with the template, so its decision to skip is a part of the result."""
        words = "rollout", "undo", f"{step['kind']}/{name}", f"--to-revision={step['revision']}", "-n", self.view.id
        status, output = await self.plane.kubectl(*words)
        self.plane.touch(self.view)
        return (400 if status else 304 if "skipped rollback" in output else 200), output

    def _uid(self, match: re.Match[str]) -> str:
        known = self.view.seen.get((match[1], match[2]))
        return known["metadata"]["uid"] if known else UNUSED_UID

    def _requests(self, step: Step) -> list[tuple[str, str, Object]]:
        resource, namespace = RESOURCES[step["kind"]], self.view.id
        if step["do"] == "create":
            return [("POST", resource.path(namespace), step["object"])]
        requests = []
        for target in self._targets(step):
            name, uid = target["metadata"]["name"], target["metadata"]["uid"]
            path = resource.path(namespace, name)
            if step["do"] == "patch":
                requests.append(("PATCH", resource.path(namespace, name, step["subresource"]), step["patch"]))
            elif step["do"] == "delete":
                requests.append(("DELETE", path, step["options"] | {"preconditions": {"uid": uid}}))
            elif step["do"] == "evict":
                eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
                requests.append(("POST", f"{path}/eviction", eviction))
            elif step["state"] == "gone":
                if target["status"]["phase"] not in TERMINAL_PHASES.values():
                    status = self._pod_status(target, step | {"state": "failed", "exit_code": 137})
                    requests.append(("PATCH", f"{path}/status", {"metadata": {"uid": uid}, "status": status}))
                requests.append(("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}))
            else:
                status = self._pod_status(target, step)
                requests.append(("PATCH", f"{path}/status", {"metadata": {"uid": uid}, "status": status}))
        return requests

    def _targets(self, step: Step) -> list[Object]:
        target = step["target"]
        if isinstance(target, str):
            found = [obj] if (obj := self.view.objects.get((step["kind"], target))) else []
        else:
            found = [entry.original for entry in snapshot.entries(self.view, step["kind"])]
            found = [obj for obj in found if target["labels"].items() <= (obj["metadata"].get("labels") or {}).items()]
            for path, value in target["where"].items():
                part, name = path.split(".")
                found = [obj for obj in found if (obj.get(part) or {}).get(name) == value]
        if step["do"] == "kubelet":
            found = [pod for pod in found if _kubelet_can_report(pod, step["state"])]
        if isinstance(target, str) or target["index"] is None or not found:
            return found
        return [found[target["index"] % len(found)]]

    def _pod_status(self, pod: Object, step: Step) -> Object:
        state, at = step["state"], rfc3339(time.time() - step["age_s"])
        is_ready = state == "ready"
        container: Object = {"imageID": "", "ready": is_ready, "restartCount": step["restarts"]}
        container["state"] = {"running": {"startedAt": at}}
        if state in TERMINAL_PHASES:
            exit_code = step["exit_code"] if state == "failed" else 0
            container["state"] = {"terminated": {"exitCode": exit_code, "startedAt": at, "finishedAt": at}}
        conditions = {condition["type"]: condition for condition in pod["status"].get("conditions") or ()}
        if conditions.get("Ready", {}).get("status") != str(is_ready):
            conditions["Ready"] = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": at}
        number = list(self.view.seen).index(("Pod", pod["metadata"]["name"]))
        address = f"10.244.{number // 250}.{number * ADDRESS_STRIDE % 250 + 1}"
        containers = {
            "containerStatuses": sorted(pod["spec"]["containers"], key=lambda each: each["name"]),
            "initContainerStatuses": [
                each for each in pod["spec"].get("initContainers", ()) if "restartPolicy" in each
            ],
        }
        return {
            "phase": TERMINAL_PHASES.get(state, "Running"),
            "conditions": sorted(conditions.values(), key=lambda each: KUBELET_CONDITIONS.get(each["type"], 0)),
            "podIP": address,
            "podIPs": [{"ip": address}],
        } | {
            name: [container | {"name": each["name"], "image": each["image"]} for each in listed]
            for name, listed in containers.items()
        }


def _kubelet_can_report(pod: Object, state: str) -> bool:
    if not pod["spec"].get("nodeName"):
        return False
    if state == "gone":
        return bool(pod["metadata"].get("deletionGracePeriodSeconds")) or (
            "deletionTimestamp" in pod["metadata"] and pod["status"]["phase"] not in TERMINAL_PHASES.values()
        )
    return pod["status"]["phase"] not in TERMINAL_PHASES.values()
