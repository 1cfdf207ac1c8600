"""Runs generated Pods on both kubelets, and compares their status, their Events and the reports of their containers.

    python -m tests.judges.differential.node.campaign --seeds 0:100

A Pod is compared when it has settled after its creation, and after each of its steps. The two sides agree if their
descriptions stay equal for `AGREEMENT_S`. Messages of Events and of waiting containers are not compared.
"""

import argparse
import json
import os
import re
import sys
import time
from collections.abc import Generator, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

from kubus.api.durations import parse_duration_s
from kubus.api.meta import parse_time
from kubus.api.quantity import parse_quantity
from tests.judges.conformance.access import MERGE, STRATEGIC
from tests.judges.differential import intended
from tests.judges.differential.node import histories
from tests.judges.differential.node.kubelets import SIDES, Nodes, started
from tests.judges.differential.node.pods import END_OF_REPORT, SHARED_OBJECTS, Case, Object, generated
from tests.support.report import excuse

CONCURRENCY = 20  # Pods on each node at a time, apart from those that wait for a restart of the kubelets
MAX_RETRIED_SHARE = 0.05  # of the Pods, and one more; further retries point to a race in Kubus
POLL_S = 1.0
AGREEMENT_S = 4.0
DISAGREEMENT_S = 60.0  # without any change on either side; a busy machine delays the reference by tens of seconds
STAGE_TIMEOUT_S = 240.0
DELETION_MARGIN_S = 10.0  # in which a busy kubelet must see a deletion, before it would restart a container
INITIAL_BACKOFF_S = 10
SPAM_FILTER_BURST = 25  # Events of one type that client-go sends about an object before it drops them
STATUS_LISTS = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
STARTING_REASONS = ("ContainerCreating", "PodInitializing")
# Kubernetes reports the first two while its watch of a ConfigMap or Secret is starting, or has just been stopped. Kubus
# reports the third if it needs a sandbox in the moment after its restart.
COLD_CACHE = re.compile(r"failed to sync \w+ cache|object \S+ not registered|waiting for the node's podCIDR")
RANDOM_TEXT = (
    (r"\.\.\d{4}(_\d\d){5}\.\w+", "..<time>"),
    (r"\d{4}-\d\d-\d\dT[\d:.]+Z", "<time>"),
    (r"containerd://[0-9a-f]{64}", "<container ID>"),
    (r"kube-api-access-\w{5}", "kube-api-access"),
    (r"eyJ[\w-]+\.[\w-]+\.[\w-]+", "<token>"),
    (r"-(kubus|reference)\b", "-<side>"),
)

# A case yields None to wait for the next poll. After `KUBELETS_DOWN`, both kubelets are stopped until its next yield.
KUBELETS_DOWN = "down"
Run = Generator[str | None, None, list[str]]


class Side:
    """The Pods of one kubelet, which are in a namespace of their own."""

    def __init__(self, nodes: Nodes, name: str) -> None:
        self.name, self.api, self.path = name, nodes.api, f"/api/v1/namespaces/pods-{name}"
        self.nodes = nodes
        self.pods: dict[str, Object] = {}
        self.without_sandbox_at_restart: set[str] = set()  # the Pods whose sandbox a new kubelet has found stopped
        self._config_maps: dict[str, set[str]] = {}  # those that exist, for each Pod that is a history
        self._events: list[Object] = []
        self._logs: dict[str, str] = {}  # complete reports, by container ID
        self._host_directory = nodes.directory / "host"
        self._host_directory.mkdir(exist_ok=True)
        self.api.json("POST", "/api/v1/namespaces", {"metadata": {"name": f"pods-{name}"}})
        self.api.send_request("POST", f"{self.path}/serviceaccounts", {"metadata": {"name": "default"}})
        made = {kind: self.api.json("POST", f"{self.path}/{kind}", obj) for kind, obj in SHARED_OBJECTS.items()}
        allocatable = self.api.json("GET", f"/api/v1/nodes/node-{name}")["status"]["allocatable"]
        self._values = {made["services"]["spec"]["clusterIP"]: "<Service IP>"}
        for resource in ("memory", "ephemeral-storage"):
            self._values[str(int(parse_quantity(allocatable[resource])))] = f"<allocatable {resource}>"

    def create(self, case: Case, name: str) -> None:
        if case.config_maps is not None:
            self._directory(name).mkdir()
            (self._directory(name) / "program").write_text(histories.PROGRAM)
            for container in set(re.findall(r'"NAME", "value": "(\w+)"', json.dumps(vars(case), sort_keys=True))):
                os.mkfifo(self._directory(name) / f"{container}.commands")
            self._config_maps[name] = set()
            for config_map in case.config_maps:
                self._write_config_map(name, config_map, "first")
        text = json.dumps(case.pod).replace("$POD", name).replace("$SIDE", self.name)
        pod, node = json.loads(text.replace("$HOST", str(self._host_directory))), f"node-{self.name}"
        pod["spec"] |= {} if case.is_bound_later else {"nodeName": node}
        self.api.json("POST", f"{self.path}/pods", pod)
        if case.is_bound_later:
            binding = {"metadata": {"name": name}, "target": {"kind": "Node", "name": node}}
            self.api.json("POST", f"{self.path}/pods/{name}/binding", binding)

    def is_history(self, name: str) -> bool:
        return name in self._config_maps

    def take(self, name: str, step: Object) -> None:
        path, directory = f"{self.path}/pods/{name}", self._directory(name)
        match step["do"]:
            case "patch":
                self.api.json("PATCH", f"{path}/{step.get('subresource', '')}".rstrip("/"), step["patch"], STRATEGIC)
            case "tell":
                with (directory / f"{step['container']}.commands").open("r+b", buffering=0) as commands:
                    commands.write(f"{step['command']}\n".encode())
            case "fail":
                (directory / f"{step['container']}.{step['probe']}").unlink(missing_ok=True)
            case "write":
                self._write_config_map(name, step["name"], step["value"])
            case "sandbox":
                self.nodes.kill_sandbox(self.name, self.pods[name]["metadata"]["uid"])
            case "delete":
                self.api.json("DELETE", path, **({"gracePeriodSeconds": step["grace_s"]} if "grace_s" in step else {}))

    def _write_config_map(self, pod: str, name: str, value: str) -> None:
        body = {"metadata": {"name": f"{pod}-{name}"}, "data": {"key": value}}
        if name in self._config_maps[pod]:
            self.api.json("PUT", f"{self.path}/configmaps/{pod}-{name}", body)
        else:
            self.api.json("POST", f"{self.path}/configmaps", body)
        self._config_maps[pod].add(name)

    def _directory(self, name: str) -> Path:
        return self._host_directory / f"{name}-{self.name}"

    def refresh(self) -> None:
        self.pods = {pod["metadata"]["name"]: pod for pod in self.api.json("GET", f"{self.path}/pods")["items"]}
        self._events = self.api.json("GET", f"{self.path}/events")["items"]

    def remove(self, name: str) -> None:
        self.api.json("DELETE", f"{self.path}/pods/{name}")
        self.api.json("PATCH", f"{self.path}/pods/{name}", {"metadata": {"finalizers": None}}, MERGE)
        self.api.json("DELETE", f"{self.path}/events", fieldSelector=f"involvedObject.name={name}")

    def missing(self, name: str, lines: set[str]) -> list[str]:
        """Return the other side's `lines`, except for Events that this kubelet's spam filter has dropped.

        A container that keeps restarting exhausts the filter, and the sides restart it at slightly different times.
        """
        events, dropped = [event for event in self._events if event["involvedObject"]["name"] == name], ()
        for kind in ("Normal", "Warning"):
            if sum(event.get("count", 1) for event in events if event["type"] == kind) >= SPAM_FILTER_BURST:
                dropped += (f"event {kind} " if self.is_history(name) else f"event {kind} Killing ",)
        return sorted(line for line in lines if not line.startswith(dropped))

    def describe(self, name: str, *, is_deleted: bool) -> tuple[set[str], bool]:
        """Return the facts about a Pod as lines, and whether it has settled."""
        pod = self.pods[name]
        status = pod["status"]
        lines = set(_flatten("status", _comparable(status)))
        events = [event for event in self._events if event["involvedObject"]["name"] == name]
        events = [event for event in events if not COLD_CACHE.search(event.get("message", ""))]
        if is_deleted or self.is_history(name) or any(event["reason"] == "Killing" for event in events):
            # A probe fails only if it happens to run while its container starts or stops.
            events = [event for event in events if event["reason"] != "Unhealthy"]
        lines |= {f"event {e['type']} {e['reason']} {e['involvedObject'].get('fieldPath', '')}" for e in events}
        has_reports = True
        if self.is_history(name):
            for container, journal in histories.journals(self._directory(name)).items():
                lines |= {f"journal {container} {number} {line}" for number, line in enumerate(journal)}
        for container in () if is_deleted or self.is_history(name) else _container_statuses(status):
            log = self._log(name, container)
            has_reports &= END_OF_REPORT in log or "running" not in container["state"]
            racing = _directories_of_later_subpaths(pod, container["name"])
            lines |= {f"report {container['name']} {line}" for line in log.splitlines() if not line.startswith(racing)}
        values = self._values | {pod["metadata"]["uid"]: "<UID>"}
        values |= {status[field]: f"<{field}>" for field in ("podIP", "hostIP") if field in status}
        text = re.sub(rf"\b({'|'.join(map(re.escape, values))})\b", lambda found: values[found[0]], "\n".join(lines))
        for pattern, replacement in RANDOM_TEXT:
            text = re.sub(pattern, replacement, text)
        # Kubernetes merges the resolver options in a map, so their order is random.
        text = re.sub(r"(?<=resolv\.conf:\d:options ).*", lambda options: " ".join(sorted(options[0].split())), text)
        return set(text.split("\n")), has_reports and self._has_settled(name, {event["reason"] for event in events})

    def _has_settled(self, name: str, event_reasons: set[str]) -> bool:
        pod = self.pods[name]
        if _has_ended(pod):
            return True
        if "deletionTimestamp" in pod["metadata"] or "activeDeadlineSeconds" in pod["spec"]:
            return False
        if pod["status"].get("observedGeneration") != pod["metadata"]["generation"]:
            return False
        if self._config_maps.get(name) == set(histories.CONFIG_MAPS):
            return histories.is_at_rest(pod, self._directory(name))
        return _has_started_or_is_blocked(pod["status"], event_reasons)

    def _log(self, pod: str, container: Object) -> str:
        identity = container.get("containerID")
        if identity and identity not in self._logs:
            response = self.api.send_request("GET", f"{self.path}/pods/{pod}/log", container=container["name"])
            log = response.body.decode(errors="replace") if response.code == 200 else ""
            if END_OF_REPORT not in log:
                return log
            self._logs[identity] = log
        return self._logs.get(identity or "", "")


def _container_statuses(status: Object) -> list[Object]:
    return [container for field in STATUS_LISTS for container in status.get(field) or ()]


def _directories_of_later_subpaths(pod: Object, name: str) -> tuple[str, ...]:
    """Return the report lines of directories that the kubelet may create for a later container while this one runs."""
    containers = [*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]]
    names = [container["name"] for container in containers]
    if name not in names:
        return ()
    own, *later = containers[names.index(name) :]
    found = []
    for other in later:
        for mount in other.get("volumeMounts", ()):
            path = PurePosixPath(mount.get("subPath") or mount.get("subPathExpr", "").replace("$(NAME)", other["name"]))
            roots = [each["mountPath"] for each in own.get("volumeMounts", ()) if each["name"] == mount["name"]]
            found += [f"file {root}/{part} directory " for root in roots for part in (path, *path.parents) if part.name]
    return tuple(found)


def _has_ended(pod: Object) -> bool:
    return pod["status"]["phase"] in ("Succeeded", "Failed")


def _has_started_or_is_blocked(status: Object, event_reasons: set[str]) -> bool:
    waiting = [
        one["state"]["waiting"].get("reason") for one in _container_statuses(status) if "waiting" in one["state"]
    ]
    is_blocked = bool(event_reasons & {"FailedMount", "FailedCreatePodSandBox"}) or any(
        reason not in STARTING_REASONS for reason in waiting
    )
    return is_blocked or not waiting


def _comparable(status: Object) -> Object:
    """Return a copy of a status without the values that depend on when it is read, or on the OCI runtime."""
    status = json.loads(json.dumps(status))
    status["conditions"] = {condition["type"]: condition for condition in status.get("conditions") or ()}
    status["orderOfConditions"] = " ".join(status["conditions"])
    for container in _container_statuses(status):
        container["restartCount"] = min(container["restartCount"], 1)
        for state in (container["state"], container.get("lastState") or {}):
            if waiting := state.get("waiting"):
                waiting["message"] = bool(waiting.get("message"))
                waiting["reason"] = waiting.get("reason", "").replace("ErrImagePull", "ImagePullBackOff")
            if state.get("terminated", {}).get("reason") == "StartError":
                state["terminated"]["message"] = bool(state["terminated"].get("message"))
    return status


def _flatten(path: str, value: Any) -> Iterator[str]:
    if isinstance(value, dict) and value:
        for key, item in value.items():
            yield from _flatten(f"{path}.{key}", item)
    elif isinstance(value, list) and value:
        for index, item in enumerate(value):
            yield from _flatten(f"{path}[{index}]", item)
    elif value not in (None, {}, []):
        yield f"{path} = {json.dumps(value)}"


def is_intended(line: str, pod: Object, *, had_no_sandbox: bool) -> bool:
    """Return whether a difference is listed for the situation of `pod`, which is the reference's copy."""
    if place := re.search(r"status\.(\w+Statuses)\[(\d+)]", line):
        for container in pod["status"].get(place[1], [])[int(place[2]) :][:1]:
            line += (
                " (exited after a restart)"
                if container["restartCount"] > 0 and "terminated" in container["state"]
                else ""
            )
    line += " (ended without a sandbox for the new kubelet)" if had_no_sandbox and _has_ended(pod) else ""
    return intended.match("node", line) is not None


def _compare(sides: list[Side], name: str, stage: str) -> Run:
    """Yield until the sides agree or have stopped changing, and return the differences that are not intended."""
    started_s = changed_s = time.monotonic()
    previous = None
    while True:
        yield
        described = [side.describe(name, is_deleted=stage == "deleted") for side in sides]
        (ours, is_ours_settled), (theirs, is_theirs_settled) = described
        found = [f"{stage}: only in kubus: {line}" for line in sides[1].missing(name, ours - theirs)]
        found += [f"{stage}: only in reference: {line}" for line in sides[0].missing(name, theirs - ours)]
        pod, had_no_sandbox = sides[1].pods[name], name in sides[1].without_sandbox_at_restart
        found = [line for line in found if not is_intended(line, pod, had_no_sandbox=had_no_sandbox)]
        now_s = time.monotonic()
        if described != previous:
            previous, changed_s = described, now_s
        is_settled = is_ours_settled and is_theirs_settled
        if is_settled and now_s - changed_s >= (DISAGREEMENT_S if found else AGREEMENT_S):
            return found
        if now_s - started_s > STAGE_TIMEOUT_S:
            return found or [f"{stage}: the Pod did not settle"]


def _backoffs_left_s(pod: Object) -> Iterator[float]:
    """Yield the time until the next start of each container in a crash loop."""
    for container in _container_statuses(pod["status"]):
        if backoff := re.match(r"back-off (\w+) restarting", container["state"].get("waiting", {}).get("message", "")):
            ended_s = parse_time(container["lastState"]["terminated"]["finishedAt"])
            yield ended_s + parse_duration_s(backoff[1]) - time.time()


def _await_long_backoff(sides: list[Side], name: str) -> Generator[None]:
    """Yield until no crash loop is about to restart, so that a deletion does not meet a container on one side only.

    The backoff doubles, so such a moment comes.
    """

    def left_s() -> list[float]:
        return [seconds for side in sides for seconds in _backoffs_left_s(side.pods[name])]

    loops, deadline_s = len(left_s()), time.monotonic() + STAGE_TIMEOUT_S
    while sum(seconds >= DELETION_MARGIN_S for seconds in left_s()) < loops and time.monotonic() < deadline_s:
        yield


def _await_end_of_backoff(sides: list[Side], name: str) -> Generator[None]:
    """Yield until no earlier exit can delay the restart after a kill, so that the outcome does not depend on timing."""
    ends_s = [
        parse_time(one["lastState"]["terminated"]["finishedAt"]) + INITIAL_BACKOFF_S * 2 ** (one["restartCount"] - 1)
        for side in sides
        for one in _container_statuses(side.pods[name]["status"])
        if "running" in one["state"] and one.get("lastState")
    ]
    while time.time() < max(ends_s, default=0):
        yield


def _applies(step: Object, pod: Object, *, is_history: bool) -> bool:
    statuses = _container_statuses(pod["status"])
    if not statuses:  # Kubernetes rewrites the status of a rejected Pod after any update, which Kubus does not do
        return False
    if "container" in step:
        return any(one["name"] == step["container"] and "running" in one["state"] for one in statuses)
    return step["do"] == "delete" or not (is_history and _has_ended(pod))


def _take_step(sides: list[Side], name: str, step: Object) -> Run:
    applies = _applies(step, sides[0].pods[name], is_history=sides[0].is_history(name))
    if not applies and not step.get("is_while_down"):
        return []
    if step["do"] == "delete":
        yield from _await_long_backoff(sides, name)
    elif step["do"] in ("fail", "sandbox"):
        yield from _await_end_of_backoff(sides, name)
    if step.get("is_while_down"):
        yield KUBELETS_DOWN
        if _has_ended(sides[1].pods[name]) or step["do"] == "sandbox":
            sides[1].without_sandbox_at_restart.add(name)
    for side in sides if applies else ():
        side.take(name, step)
    if step.get("is_while_down"):
        for side in sides:  # with a new generation, the status shows when the new kubelet has seen the Pod
            tolerations = [*side.pods[name]["spec"].get("tolerations", ()), {"key": "restart", "operator": "Exists"}]
            side.take(name, {"do": "patch", "patch": {"spec": {"tolerations": tolerations}}})
        yield
    stage = {"delete": "deleted", "patch": "changed"}.get(step["do"], f"after {step['do']}")
    return (yield from _compare(sides, name, stage))


def _run_case(sides: list[Side], case: Case, name: str) -> Run:
    """Run the stages of one Pod, and return the differences of the first stage that has any."""
    for side in sides:
        side.create(case, name)
    found = yield from _compare(sides, name, "created")
    for number, step in enumerate(case.steps):
        if not found:
            found = [f"step {number} {line}" for line in (yield from _take_step(sides, name, step))]
    for side in sides:
        side.remove(name)
    return found


def _judge(sides: list[Side], case: Case, name: str, retried: dict[str, list[str]]) -> Run:
    """Run a case, and run it again if it differs, because containers race with probes and with each other."""
    first = yield from _run_case(sides, case, f"pod-{name}-0")
    second = (yield from _run_case(sides, case, f"pod-{name}-1")) if first else []
    if first and not second:
        print("\n".join(f"{name} only at first: {line}" for line in first), flush=True)
        retried[name] = first
    return second


def _run_cases(sides: list[Side], cases: Mapping[str, Case], concurrency: int) -> Iterator[tuple[str, list[str]]]:
    """Yield each name with its differences. Fail at the end if too many agreed only in their second run."""
    # The kubelets restart only when no case is active, so the others begin after the restart that these cases share.
    before_restart = {name for name, case in cases.items() if any(step.get("is_while_down") for step in case.steps)}
    waiting = sorted(cases, key=lambda name: name not in before_restart)
    retried: dict[str, list[str]] = {}
    running: dict[str, Run] = {}
    parked: set[str] = set()
    while waiting or running:
        has_room = max(len(parked), len(running) - len(parked)) < concurrency
        if waiting and has_room and (waiting[0] in before_restart or not before_restart):
            name = waiting.pop(0)
            running[name] = _judge(sides, cases[name], name, retried)
        elif parked and len(parked) == len(running):
            sides[0].nodes.stop_kubelets()
            for name in parked:
                next(running[name])
            sides[0].nodes.start_kubelets()
            before_restart -= parked
            parked.clear()
        for name in [name for name in running if name not in parked]:
            try:
                if next(running[name]) == KUBELETS_DOWN:
                    parked.add(name)
            except StopIteration as end:
                del running[name]
                before_restart.discard(name)
                yield name, end.value
        time.sleep(POLL_S)
        for side in sides:
            side.refresh()
    excuse("retried Pods", retried, limit=1 + int(MAX_RETRIED_SHARE * len(cases)))


def sides_of(nodes: Nodes) -> list[Side]:
    return [Side(nodes, name) for name in SIDES]


def compare(sides: list[Side], cases: Mapping[str, Case], concurrency: int = CONCURRENCY) -> list[str]:
    """Print the result of each case, and return the names of those that differ."""
    differing = []
    for name, found in _run_cases(sides, cases, concurrency):
        differing += [name] if found else []
        print("\n".join(f"{name} {line}" for line in found or ["agrees"]), flush=True)
    print(f"{len(differing)} of {len(cases)} Pods differ")
    return differing


def _parse_seeds(text: str) -> list[int]:
    ranges = [part.partition(":") for part in text.split(",")]
    return [seed for first, _, end in ranges for seed in range(int(first), int(end or int(first) + 1))]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=_parse_seeds, default="0:50", help="numbers and ranges, such as 3,10:20")
    parser.add_argument("--concurrency", type=int, default=CONCURRENCY, help="Pods on each node at a time")
    parser.add_argument("--show", action="store_true", help="print the cases instead of running them")
    options = parser.parse_args()
    cases = generated(options.seeds)
    if options.show:
        print(json.dumps([vars(case) for case in cases.values()], indent=2))
        return 0
    with started() as nodes:
        return int(bool(compare(sides_of(nodes), cases, options.concurrency)))


if __name__ == "__main__":
    sys.exit(main())
