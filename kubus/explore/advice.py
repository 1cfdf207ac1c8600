"""Guesses what an operator waits for, and writes the entries of a scenario that supply it. All of it is pure.

The clues are its requests, its output and the objects. They choose only the advice, and never the verdict.
"""

import json
import re
from collections.abc import Iterable, Iterator, Sequence

from kubus.api.meta import Object
from kubus.explore.completion import is_unanswered, objects_of
from kubus.explore.faults import StepTrace
from kubus.explore.health import ignore_entry
from kubus.explore.scenario import Scenario
from kubus.explore.states import Difference, Normalizer, Snapshot

MAX_ENTRIES = 8  # of each section; the later ones usually repeat the first for further Pods
_MISSING_KIND = re.compile(r'no matches for kind "(\w+)" in version "([\w.-]+)/(\w+)"')
_MISSING_OBJECT = re.compile(r'(?i)\b(secret|configmap)s? "?(?:[\w-]+/)?([\w.-]+)"?:? (?:not found|it does not exist)')
_FAILED_CONNECTION = re.compile(r"(?i)dial |refused|unreachable|no such host|resol|not known|connect|timed? ?out")
_ADDRESS = re.compile(r'(?:(?:(\w+) ")?(https?)://|(lookup ))?([a-z0-9][\w.-]*)(?::(\d{2,5})\b)?(/[\w./-]*)?')
_REQUIRED_LABEL = re.compile(r"(?:^|,)([\w./-]+)(?:==?| in \(|(?=,|$))([\w.-]*)")
_NODES = """nodes:
  m1: {roles: [state, apiserver, controller-manager, scheduler]}
  w1: {roles: [kubelet], runtime: simulated, count: 3}"""

Entry = tuple[str, Object, str]  # a section of a scenario, its entry, and a comment


def advise(run: Sequence[StepTrace], problems: Sequence[Difference], scenario: Scenario, output: str = "") -> str:
    """Return the lines with which the next exploration gets further, or ""."""
    snapshot = {key: obj for trace in run for key, obj in trace.snapshot.items()}
    statuses = [json.dumps(obj.get("status")) for obj in snapshot.values()]
    text = "\n".join([output, *(trace.output for trace in run), *statuses, *map(str, problems)]).replace("\\", "")
    entries = [*_objects(snapshot, text, problems), *_answers(run, snapshot, scenario), *_servers(snapshot, text)]
    sections: dict[str, dict[str, str]] = {}
    selectors = [each["spec"].get("selector") or {} for each in objects_of(snapshot, "services")]
    for section, entry, comment in entries or _labels(snapshot, selectors):  # a cache hides the operator's selectors
        sections.setdefault(section, {})[json.dumps(entry)] = comment
    if "Unschedulable" in text and "setup" not in sections:
        return f"A Pod fits on no node. Pass --config with more nodes, or their `labels` or `capacity`:\n\n{_NODES}\n"
    purpose = "supply what the operator seems to wait for"
    if not sections and problems:
        purpose = "explore only as far as the operator gets now"
        sections["ignore"] = dict.fromkeys(map(ignore_entry, problems), "if that is intended")
    lines = [f"To {purpose}, add these lines to a scenario file, and name it after `kubus explore`:\n"]
    for section, comments in sections.items():
        lines += [f"{section}:", *[f"  - {entry}  # {comment}" for entry, comment in comments.items()][:MAX_ENTRIES]]
    return "\n".join([*lines, ""]) if sections else ""


def _apply(api_version: str, kind: str, metadata: Object, comment: str, **fields: object) -> Entry:
    return "setup", {"apply": {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}}, comment


def _objects(snapshot: Snapshot, text: str, problems: Sequence[Difference]) -> Iterator[Entry]:
    for kind, group, version in _MISSING_KIND.findall(text):
        plural = re.sub(r"(?<![aeiou])y$", "ie", re.sub(r"s$", "se", kind.lower())) + "s"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}}
        spec["versions"] = [{"name": version, "served": True, "storage": True, "schema": schema}]
        metadata = {"name": f"{plural}.{group}", "annotations": {"api-approved.kubernetes.io": "unapproved"}}
        yield _apply("apiextensions.k8s.io/v1", "CustomResourceDefinition", metadata, "or the real CRD", spec=spec)
    namespace = next((each.name.partition("/")[0] for each in problems if each.path and "/" in each.name), "default")
    polled = [(each.resource[:-1], each.name.partition("/")[2]) for each in problems if each.path == "poll"]
    existing = {(resource, obj["metadata"]["name"]) for (resource, _), obj in snapshot.items()}
    specs = json.dumps([obj.get("spec") for obj in snapshot.values()], sort_keys=True)
    for word, name in dict.fromkeys([*_MISSING_OBJECT.findall(text), *polled]):
        kind = {"secret": "Secret", "configmap": "ConfigMap"}.get(word.lower())
        if kind and (f"{word.lower()}s", name) not in existing:
            keys = re.findall(rf'"key": "([^"]+)", "name": "{re.escape(name)}"', specs)
            data = {"stringData" if kind == "Secret" else "data": dict.fromkeys(keys, "example")}
            yield _apply("v1", kind, {"name": name, "namespace": namespace}, "add the keys that it needs", **data)
    classes = {obj["metadata"]["name"]: obj for obj in objects_of(snapshot, "storageclasses.storage.k8s.io")}
    for claim in objects_of(snapshot, "persistentvolumeclaims"):
        if classes and (name := claim["spec"].get("storageClassName")) and name not in classes:
            fields = {key: classes[min(classes)][key] for key in ("provisioner", "volumeBindingMode")}
            yield _apply("storage.k8s.io/v1", "StorageClass", {"name": name}, "a claim names this class", **fields)


def _answers(run: Sequence[StepTrace], snapshot: Snapshot, scenario: Scenario) -> Iterator[Entry]:
    requests = [each for trace in run for each in trace.requests if is_unanswered(each, snapshot, scenario, ())]
    for command in filter(None, (request.command for request in requests)):
        yield "responses", {"exec": command, "stdout": ""}, "fill in what this command prints in a real Pod"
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
            yield "responses", {"labels": {key: wanted[key] for key in keys}, "pod": name}, "as a real Pod would"


def _servers(snapshot: Snapshot, text: str) -> Iterator[Entry]:
    services, pods = objects_of(snapshot, "services"), objects_of(snapshot, "pods")
    declared = [port for pod in pods for container in pod["spec"]["containers"] for port in container.get("ports", ())]
    numbers = {port.get("name"): port["containerPort"] for port in declared}
    failures = "\n".join(filter(_FAILED_CONNECTION.search, text.splitlines()))
    matches = dict.fromkeys(_ADDRESS.findall(failures))
    complete = {host for _, scheme, _, host, number, _ in matches if scheme or number}
    plain_http = {host for _, scheme, _, host, _, _ in matches if scheme == "http"}
    for method, scheme, lookup, host, number, path in matches:
        names = {host, *host.split(".")[:2]}
        named = [each for each in services if names & {each["metadata"]["name"], each["spec"].get("clusterIP")}]
        ports = {port["port"]: port["targetPort"] for each in named for port in each["spec"].get("ports", ())}
        is_pod = any(host.rpartition(".")[0] == pod["status"].get("podIP", "-.").rpartition(".")[0] for pod in pods)
        if scheme == "http":
            yield "responses", {"http": f"{method.upper() or '*'} {path or '/'}", "body": {}}, "fill in the real body"
        elif (ports or is_pod) and host not in plain_http and (number or scheme or (lookup and host not in complete)):
            port = int(number or next(iter(ports), 443))
            target = numbers.get(ports.get(port, port), ports.get(port, port))
            entry = {"port": target, "run": "SERVER --port $PORT"} | ({} if target == port else {"service_port": port})
            yield "servers", entry, "replace SERVER with the Pod's program, or with a fake of it"
