"""Guesses what an operator waits for, and writes the entries of a scenario that supply it. All of it is pure.

The clues are its requests, connections and output, and the objects. They choose only the advice, and never the verdict.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from kubus.api.meta import Object
from kubus.explore.completion import is_unanswered, objects_of
from kubus.explore.connections import HOSTS, Target
from kubus.explore.faults import StepTrace
from kubus.explore.health import OUTPUT, find_unreached, ignore_entry
from kubus.explore.scenario import Scenario
from kubus.explore.states import Difference, Normalizer, Snapshot

TO_SUPPLY = "To supply what the operator seems to wait for"
TO_IGNORE = "To explore only as far as the operator gets now"
_MISSING_KIND = re.compile(r'no matches for kind "(\w+)" in version "([\w.-]+)/(\w+)"')
_MISSING_OBJECT = re.compile(r'(?i)\b(secret|configmap)s? "?(?:[\w-]+/)?([\w.-]+)"?:? (?:not found|it does not exist)')
_REQUIRED_LABEL = re.compile(r"(?:^|,)([\w./-]+)(?:==?| in \(|(?=,|$))([\w.-]*)")
_NODES = """A Pod fits on no node. Pass --config with more nodes, or their `labels` or `capacity`:

nodes:
  m1: {roles: [state, apiserver, controller-manager, scheduler]}
  w1: {roles: [kubelet], runtime: simulated, count: 3}
"""

Entry = tuple[str, Object, str]  # a section of a scenario, its entry, and the reason for it


def advise(run: Sequence[StepTrace], problems: Sequence[Difference], scenario: Scenario, output: str = "") -> str:
    """Return the lines with which the next exploration gets further, or ""."""
    snapshot = {key: obj for trace in run for key, obj in trace.snapshot.items()}
    statuses = [json.dumps(obj.get("status")) for obj in snapshot.values()]
    text = "\n".join([output, *(trace.output for trace in run), *statuses, *map(str, problems)]).replace("\\", "")
    targets = [target for target in sorted(find_unreached(run)) if target.problem in problems]
    servers = {target.problem: list(_servers(snapshot, target)) for target in targets}
    entries = [*_objects(snapshot, text, problems), *_answers(run, snapshot, scenario), *chain(*servers.values())]
    if not entries:  # a cache hides the operator's selectors, but the Services that it creates often have the same
        services = [obj for key, obj in snapshot.items() if key[0] == "services" and key not in run[0].snapshot]
        entries = list(_labels(snapshot, (service["spec"].get("selector") or {} for service in services)))
    remaining = [problem for problem in problems if not servers.get(problem)]
    if "Unschedulable" not in text or any(section == "setup" for section, _, _ in entries):
        return _format_block(entries, remaining)
    block = _format_block(entries, [problem for problem in remaining if not _may_be_symptom(problem)])
    return "\n".join(filter(None, [_NODES, block]))


def _format_block(entries: Sequence[Entry], problems: Sequence[Difference]) -> str:
    """Return YAML with the entries, and with a line of `ignore` for each problem.

    If the entries may remove a problem, its line is a comment. Otherwise it would hide that they have not helped.
    """
    sections: dict[str, dict[str, str]] = {}
    for section, entry, reason in entries:
        sections.setdefault(section, {}).setdefault(f"- {json.dumps(entry)}", reason)
    for problem in problems:
        line, reason = f"- {ignore_entry(problem)}", problem.message or "the operator keeps printing this error"
        if entries and _may_be_symptom(problem):
            line, reason = f"# {line}", f"only if this remains: {reason}"
        sections.setdefault("ignore", {}).setdefault(line, reason)
    purpose = TO_SUPPLY if entries else TO_IGNORE
    lines = [f"{purpose}, add these lines to a scenario file, and name it after `kubus explore`:\n"]
    for section, reasons in sections.items():
        lines.append(("# " if all(line.startswith("#") for line in reasons) else "") + f"{section}:")
        lines += [f"  {line}  # {_as_comment(reason)}" for line, reason in reasons.items()]
    return "\n".join([*lines, ""]) if sections else ""


def _as_comment(text: str) -> str:
    return "".join(filter(str.isprintable, " ".join(text.split())))


def _may_be_symptom(problem: Difference) -> bool:
    """Return whether a problem can be the result of waiting for something that a scenario supplies."""
    if problem.path == "poll":
        return problem.resource in ("pods", "secrets", "configmaps")
    return problem.resource in (OUTPUT, "operator") or problem.path in ("completion", "deletion", "retry")


def _apply(api_version: str, kind: str, metadata: Object, comment: str, **fields: object) -> Entry:
    return "setup", {"apply": {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}}, comment


def _objects(snapshot: Snapshot, text: str, problems: Sequence[Difference]) -> Iterator[Entry]:
    for kind, group, version in _MISSING_KIND.findall(text):
        plural = re.sub(r"(?<![aeiou])y$", "ie", re.sub(r"s$", "se", kind.lower())) + "s"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
        spec["versions"] = [{"name": version, "served": True, "storage": True, "schema": schema}]
        metadata = {"name": f"{plural}.{group}", "annotations": {"api-approved.kubernetes.io": "unapproved"}}
        reason = "the operator uses this kind; prefer its real CRD"
        yield _apply("apiextensions.k8s.io/v1", "CustomResourceDefinition", metadata, reason, spec=spec)
    namespace = next((each.name.partition("/")[0] for each in problems if each.path and "/" in each.name), "default")
    polled = [(each.resource[:-1], each.name.partition("/")[2]) for each in problems if each.path == "poll"]
    existing = {(resource, obj["metadata"]["name"]) for (resource, _), obj in snapshot.items()}
    specs = json.dumps([obj.get("spec") for obj in snapshot.values()], sort_keys=True)
    for word, name in dict.fromkeys([*_MISSING_OBJECT.findall(text), *polled]):
        kind = {"secret": "Secret", "configmap": "ConfigMap"}.get(word.lower())
        if kind and (f"{word.lower()}s", name) not in existing:
            keys = re.findall(rf'"key": "([^"]+)", "name": "{re.escape(name)}"', specs)
            data = {"stringData" if kind == "Secret" else "data": dict.fromkeys(keys, "example")}
            yield _apply("v1", kind, {"name": name, "namespace": namespace}, "it is missing; fill in its keys", **data)
    classes = {obj["metadata"]["name"]: obj for obj in objects_of(snapshot, "storageclasses.storage.k8s.io")}
    for claim in objects_of(snapshot, "persistentvolumeclaims"):
        if classes and (name := claim["spec"].get("storageClassName")) and name not in classes:
            fields = {key: classes[min(classes)][key] for key in ("provisioner", "volumeBindingMode")}
            yield _apply("storage.k8s.io/v1", "StorageClass", {"name": name}, "a claim names this class", **fields)


def _answers(run: Sequence[StepTrace], snapshot: Snapshot, scenario: Scenario) -> Iterator[Entry]:
    requests = [each for trace in run for each in trace.requests if is_unanswered(each, snapshot, scenario, ())]
    for command in filter(None, (request.command for request in requests)):
        yield "responses", {"exec": command, "stdout": ""}, "the operator runs this command; fill in its output"
    selectors = dict.fromkeys(request.unmatched_selector for request in requests if request.resource == "pods")
    yield from _labels(snapshot, (dict(_REQUIRED_LABEL.findall(selector)) for selector in selectors))


def _labels(snapshot: Snapshot, selectors: Iterable[dict[str, str]]) -> Iterator[Entry]:
    pods, assigned = objects_of(snapshot, "pods"), set[str]()
    for wanted in selectors:
        candidates = []
        for pod in pods:
            labels = pod["metadata"].get("labels") or {}
            if all(labels.get(key, value) == value for key, value in wanted.items()):
                candidates.append((sorted(wanted.keys() - labels.keys()), Normalizer().identity("pods", pod)[1]))
        keys, name = min(candidates, key=lambda candidate: len(candidate[0]), default=([], ""))
        if keys:  # a second value of a label, such as `replica` after `primary`, is for the other Pods
            name = (name if assigned.isdisjoint(keys) else re.sub(r"\d+$", "*", name)).partition("/")[2]
            assigned.update(keys)
            yield "responses", {"labels": {key: wanted[key] for key in keys}, "pod": name}, "a selector needs it"


def _servers(snapshot: Snapshot, target: Target) -> Iterator[Entry]:
    """Yield the entries with which a target answers, if there are any."""
    name = target.name.rpartition("/")[2]
    server = {"port": target.port, "run": "SERVER --port $PORT"}
    reason = f"the operator connects to {name}:{target.port}; replace SERVER (or, for HTTP, use `responses`)"
    if target.resource == "pods":
        yield "servers", {"pod": re.sub(r"-\d+$", "-*", name), **server}, reason
    elif target.resource == HOSTS and target.port:
        response = {"http": "*", "pod": name, "port": target.port, "body": {}}
        yield "responses", response, "the operator sends requests there; fill in the real body"
    elif service := snapshot.get((target.resource, target.name)):
        yield from _labels(snapshot, [service["spec"].get("selector") or {}])
        if port := _pod_port(snapshot, service, target.port):
            yield (
                "servers",
                server | ({} if port == target.port else {"port": port, "service_port": target.port}),
                reason,
            )


def _pod_port(snapshot: Snapshot, service: Object, service_port: int) -> int | None:
    pods = objects_of(snapshot, "pods", service["metadata"]["namespace"])
    declared = [port for pod in pods for container in pod["spec"]["containers"] for port in container.get("ports", ())]
    numbers = {port.get("name"): port["containerPort"] for port in declared}
    targets = [port["targetPort"] for port in service["spec"].get("ports", ()) if port["port"] == service_port]
    return next((target if isinstance(target, int) else numbers.get(target) for target in targets), None)
