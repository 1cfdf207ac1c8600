"""Replaces what is random in the objects of a scenario, and lists the differences between two control planes.

UIDs, times, IP addresses, template hashes and generated names become placeholders. Objects with generated names are
compared as multisets. A difference is described as `KIND/NAME PATH: kubus=VALUE reference=VALUE`, or as
`KIND/NAME: only in SIDE`, followed by `, owned by a terminating KIND` if that is so.
"""

import functools
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

import orjson

from tests.judges.differential.scenarios.clusters import View
from tests.judges.differential.scenarios.steps import EXACT_PLACEMENT, INTERCHANGEABLE, Object

HASH_LABELS = ("pod-template-hash", "controller.kubernetes.io/hash", "controller-revision-hash")
PLACEHOLDERS = {
    "uid": r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}",
    # The scheduled times of a CronJob are not random.
    "time": r'(?<!ScheduleTime":")(?<!scheduled-timestamp":")\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z',
    "ip": r"\b10\.(?:96|244)\.\d+\.\d+",
    "suffix": r"(?<=kube-api-access-)\w{5}",
    "pod": r'(?<=pods \\")[^\\]+(?=\\" is forbidden)',
    "replica_set": r'(?<=Failed to create new replica set \\")[^\\]+',
    "version": r'(?<="resourceVersion":")\d+',
    "port": r'(?<="nodePort":)\d+',
}
RANDOM = re.compile("|".join(f"(?P<{name}>{pattern})" for name, pattern in PLACEHOLDERS.items()))
# The number of writes to these kinds depends on how their controller happens to batch changes.
BATCHED_KINDS = {"ReplicaSet", "EndpointSlice"}
# Kubernetes records these Events when a controller loses a race, for example against its own stale cache.
RACE_EVENTS = {
    ("Endpoints", "FailedToUpdateEndpoint"),
    ("Endpoints", "FailedToCreateEndpoint"),
    ("Service", "FailedToUpdateEndpointSlices"),
    ("StatefulSet", "SuccessfulUpdate"),
    ("Node", "CIDRAssignmentFailed"),
    ("Pod", "FailedScheduling"),  # the PodScheduled condition is compared instead
    ("PersistentVolumeClaim", "WaitForPodScheduled"),  # only if the claim is synced before the Pod is scheduled
}
# Messages of Events that only report a write from a stale cache. Kubus retries such a write without an Event.
STALE_CACHE = re.compile(r'pods "[^"]+" not found|already exists|the object has been modified|went missing')
ABSENT = "<absent>"


class Entry(NamedTuple):
    """An object without its random parts, and the object itself."""

    kind: str
    name: str
    content: Object
    original: Object


def entries(view: View, kind: str = "") -> list[Entry]:
    """Return the objects of a scenario, or those of one kind, in an order that does not depend on random values."""
    aliases = _generated_names(view) | _hashes(view)
    aliases |= _interchangeable_nodes(view, aliases)
    return _entries(view, aliases, kind)


def _entries(view: View, aliases: dict[str, str], kind: str = "") -> list[Entry]:
    replacements = sorted([*aliases.items(), (view.id, "$ID")], key=lambda pair: -len(pair[0]))
    found = []
    for (its_kind, _), obj in view.objects.items():
        if kind in ("", its_kind):
            text = orjson.dumps(obj | {"metadata": obj["metadata"] | {"managedFields": None}}).decode()
            for name, alias in replacements:  # longest first, because the alias of a name can contain a hash
                text = text.replace(name, alias)
            content = _normalized(its_kind, text)
            found.append(Entry(its_kind, content["metadata"]["name"], content, obj))
    return sorted(found, key=lambda entry: (entry.kind, entry.name, _text(entry.content)))


@functools.lru_cache(maxsize=4096)  # most objects do not change in a step
def _normalized(kind: str, text: str) -> Object:
    text = RANDOM.sub(lambda match: "0" if match["port"] else f"<{match.lastgroup}>", text)
    return _without_empty(_without_chance(kind, orjson.loads(text)))


def _generated_names(view: View) -> dict[str, str]:
    aliases = {}
    for (_, name), obj in view.seen.items():
        prefix = obj["metadata"].get("generateName")
        if prefix and len(name) == len(prefix) + 5:
            aliases[name] = f"{prefix}*"
    return aliases


def _hashes(view: View) -> dict[str, str]:
    """Number the template hashes of each workload in the order in which they appeared."""
    aliases: dict[str, str] = {}
    counts: Counter[str] = Counter()
    for (kind, name), obj in view.seen.items():
        workload, _, suffix = name.rpartition("-")
        labels = obj["metadata"].get("labels") or {}
        is_hash = kind in ("ReplicaSet", "ControllerRevision") and suffix in map(labels.get, HASH_LABELS)
        if is_hash and len(suffix) > 5 and suffix not in aliases:
            counts[workload] += 1
            aliases[suffix] = f"<hash{counts[workload]}>"
    return aliases


def _interchangeable_nodes(view: View, aliases: dict[str, str]) -> dict[str, str]:
    """Number the interchangeable Nodes by their content and their Pods. A DaemonSet updates them in random order."""
    nodes = [name for (kind, name), obj in view.seen.items() if kind == "Node" and INTERCHANGEABLE in _labels(obj)]
    if not nodes:
        return {}
    contents: dict[str, list[str]] = {name: [] for name in nodes}
    for entry in _entries(view, aliases | dict.fromkeys(nodes, "<node>")):
        text = _text(entry.original)
        for name in nodes:
            if f'"{name}"' in text:
                contents[name].append(_text(entry.content))
    return {name: f"<node{number}>" for number, name in enumerate(sorted(nodes, key=contents.__getitem__))}


def _labels(obj: Object) -> dict[str, str]:
    return obj["metadata"].get("labels") or {}


def _without_chance(kind: str, obj: Object) -> Object:
    """Remove what Kubernetes itself leaves to chance, and sort the lists whose order it does not define."""
    metadata, status = obj["metadata"], obj.get("status") or {}
    if kind in BATCHED_KINDS:
        generation = metadata.pop("generation", 0)
        if "observedGeneration" in status:
            status["observedGeneration"] -= generation
    if status.get("conditions"):
        status["conditions"] = {condition["type"]: condition for condition in status["conditions"]}
        # A Deployment's conditions are in the order of their last changes, and the failure of one ReplicaSet races
        # with the progress of another.
        ordered = (name for name in status["conditions"] if (kind, name) != ("Deployment", "ReplicaFailure"))
        status["orderOfConditions"] = " ".join(ordered)
    if kind == "Pod":
        is_pinned = any(owner["kind"] == "DaemonSet" for owner in metadata.get("ownerReferences") or ())
        if "apps.kubernetes.io/pod-index" in _labels(obj):  # the volumes of a StatefulSet's claims come from a map
            obj["spec"]["volumes"] = _sorted(obj["spec"].get("volumes"))
        if obj["spec"].get("nodeName") and not is_pinned and not EXACT_PLACEMENT.items() <= _labels(obj).items():
            obj["spec"]["nodeName"] = "<node>"
        # The message counts the Nodes of other scenarios.
        (status.get("conditions") or {}).get("PodScheduled", {}).pop("message", None)
    elif kind == "Node":
        status |= {"nodeInfo": None, "daemonEndpoints": None}  # only a kubelet fills them in
    elif kind in ("Endpoints", "EndpointSlice"):
        # The annotation is only set if a Pod's transition was seen in a sync of its own.
        (metadata.get("annotations") or {}).pop("endpoints.kubernetes.io/last-change-trigger-time", None)
        # Ports and subsets are ordered by a hash of Go values, and the endpoints of a slice come from a map. Only the
        # addresses of a subset have a defined order.
        for part in (*(obj.get("subsets") or ()), obj):
            part |= {field: _sorted(part[field]) for field in ("subsets", "endpoints", "ports") if field in part}
    return obj


def _without_empty(value: Any) -> Any:
    """Remove fields that are null or empty collections. The comparison of API servers covers how these are written."""
    if isinstance(value, dict):
        fields = ((name, _without_empty(item)) for name, item in value.items())
        return {name: item for name, item in fields if item not in (None, {}, [])}
    return [*map(_without_empty, value)] if isinstance(value, list) else value


def _sorted(items: list[Any] | None) -> list[Any]:
    return sorted(items or (), key=_text)


def _text(value: Any) -> str:
    return orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()


def differences(kubus: View, reference: View) -> list[str]:
    """Describe how the objects of a scenario differ."""
    groups: dict[str, tuple[list[Object], list[Object]]] = {}
    for side, view in enumerate((kubus, reference)):
        for entry in entries(view):
            groups.setdefault(f"{entry.kind}/{entry.name}", ([], []))[side].append(entry.content)
    found = []
    for name, (ours, theirs) in groups.items():
        for content in list(ours):
            if content in theirs:
                ours.remove(content)
                theirs.remove(content)
        for left, right in zip(ours, theirs, strict=False):
            found += [f"{name} {difference}" for difference in _field_differences("", left, right)]
        found += [f"{name}: only in kubus{_terminating_owner(kubus, each)}" for each in ours[len(theirs) :]]
        found += [f"{name}: only in reference{_terminating_owner(reference, each)}" for each in theirs[len(ours) :]]
    return found


def _terminating_owner(view: View, content: Object) -> str:
    for reference in content["metadata"].get("ownerReferences", ()):
        owner = view.objects.get((reference["kind"], reference["name"]))
        if owner and "deletionTimestamp" in owner["metadata"]:
            return f", owned by a terminating {reference['kind']}"
    return ""


def event_differences(kubus: View, reference: View) -> list[str]:
    """Describe the Events that only one control plane has recorded, by kind of object, type and reason."""
    found = []
    for side, view, other in (("kubus", kubus, reference), ("reference", reference, kubus)):
        for (kind, type_, reason), message in view.events.items():
            is_race = (kind, reason) in RACE_EVENTS or (view is reference and STALE_CACHE.search(message))
            if (kind, type_, reason) not in other.events and not is_race:
                found.append(f"Event/{kind} {type_} {reason}: only in {side}: {message}")
    return found


def _field_differences(path: str, ours: Any, theirs: Any) -> Iterator[str]:
    if ours == theirs:
        return
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for name in sorted(ours.keys() | theirs.keys()):
            yield from _field_differences(f"{path}.{name}", ours.get(name, ABSENT), theirs.get(name, ABSENT))
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for index, (left, right) in enumerate(zip(ours, theirs, strict=True)):
            yield from _field_differences(f"{path}[{index}]", left, right)
    else:
        yield f"{path}: kubus={_text(ours)} reference={_text(theirs)}"
