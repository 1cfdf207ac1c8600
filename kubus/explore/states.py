"""Normalizes the objects of a cluster, and compares them with those of fault-free runs.

An object becomes a map from field paths to values, without the values that Kubernetes generates. Objects whose names
differ only in a generated part have the same identity, and are compared as a group. `Expectations` also learns which
names and fields differ between fault-free runs.
"""

import base64
import dataclasses
import functools
import hashlib
import itertools
import json
import operator
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from kubus.api.meta import Object
from kubus.api.quantity import BadQuantity, format_quantity, parse_quantity

Identity = tuple[str, str]  # the resource, and NAMESPACE/NAME
Snapshot = Mapping[Identity, Object]
Fields = dict[str, str]
State = dict[Identity, list[Fields]]

# Built-in controllers derive these from other objects, or keep them as a history.
DERIVED_RESOURCES = frozenset({"endpoints", "endpointslices.discovery.k8s.io", "controllerrevisions.apps"})
CRD_RESOURCE = "customresourcedefinitions.apiextensions.k8s.io"
GENERATED_SUFFIX_CHARS = 5
MIN_RANDOM_CHARS = 8  # shorter values can be equal by chance
MAX_SHOWN_CHARS = 100
# Successive states share most objects, and all runs share most texts. Beyond these limits, work is repeated.
MAX_CACHED_OBJECTS, MAX_CACHED_TEXTS = 1024, 16_384
MISSING, SURPLUS, UNSET = "is missing", "exists, but should not", "not set"
REPLACED = "was deleted and created again, but survives without the fault"
SKIPPED = "happens only without the fault"
_IGNORED_PATH = re.compile(
    r"metadata\.(uid|resourceVersion|generation|managedFields|creationTimestamp|deletionGracePeriodSeconds)$"
    r"|metadata\.annotations\.(deployment\.kubernetes\.io/|.*/touch-dummy$)|status\.kopf\.dummy$"
    r"|.*\.conditions\[[^]]*\]\.(message|observedGeneration|last\w+Time)$"
)
_IGNORED_PATH_BY_RESOURCE = {
    "pods": re.compile(r"spec\.nodeName$|status\.(?!phase$|conditions)|metadata\.labels\.pod-template-generation$"),
    "daemonsets.apps": re.compile(r"metadata\.annotations\.deprecated\.daemonset\.template\.generation$"),
    "nodes": re.compile(r"status$|spec\.podCIDR"),
    "services": re.compile(r".*\.(nodePort|healthCheckNodePort)$"),
    "persistentvolumeclaims": re.compile(r".*/selected-node$"),
    "persistentvolumes": re.compile(r"spec\.(nodeAffinity|local|hostPath|claimRef\.resourceVersion)|metadata\.annot"),
    CRD_RESOURCE: re.compile(r"status$|.*\.schema$"),
}
TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)?")
_UID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_IP = re.compile(r"\b(?:10|172|192)(?:\.\d{1,3}){3}\b|\bfd[0-9a-f]{2}:[0-9a-f:]+")  # as the cluster allocates them
_NAME = re.compile(r"[a-z0-9][a-z0-9-]*")
_TOKEN_VOLUME = re.compile(r"kube-api-access-\w{5}")
_QUANTITY_PATH = re.compile(r"\.(limits|requests)\.")


@dataclass(frozen=True)
class Difference:
    """How an object deviates from the fault-free runs. `path` names a field, or is empty for the whole object."""

    resource: str
    name: str
    path: str
    message: str
    # What the message says, for decisions. Each pair has the actual and the expected state.
    counts: tuple[int, int] | None = dataclasses.field(default=None, compare=False)  # of the objects
    values: tuple[str | None, str | None] = dataclasses.field(default=("", ""), compare=False)  # None if it is not set

    @property
    def is_set(self) -> tuple[bool, bool]:
        return self.values[0] is not None, self.values[1] is not None

    @property
    def place(self) -> tuple[str, str, str]:
        return self.resource, self.name, self.path

    def __str__(self) -> str:
        return ": ".join(filter(None, (f"{self.resource} {self.name}".strip(), self.path, self.message)))


def places_of(differences: Sequence[Difference]) -> set[tuple[str, str, str]]:
    return {each.place for each in differences}


class _NormalizedObject:
    """The fields of an object. They stay valid while the names and UIDs that it mentions keep their replacements."""

    def __init__(self, resource: str, obj: Object, identity: Identity) -> None:
        self.identity = identity
        self._resource = resource
        self._object = obj
        self._latest: tuple[set[str], object, Fields] | None = None  # replaced as a whole, because jobs share it

    def fields(self, names: dict[str, str], uids: dict[str, str]) -> Fields:
        def replacements(words: set[str]) -> object:
            return [{word: table[word] for word in words.intersection(table)} for table in (names, uids)]

        if (latest := self._latest) and latest[1] == replacements(latest[0]):
            return latest[2]
        mentioned: set[str] = set()

        def scrub(text: str) -> str:
            words, scrubbed = _scan(text)
            mentioned.update(words)
            return scrubbed if names.keys().isdisjoint(words) and "<UID>" not in scrubbed else _scrub(text, names, uids)

        fields = _object_fields(self._resource, self._object, scrub)
        self._latest = mentioned, replacements(mentioned), fields
        return fields


class Normalizer:
    """`patterns` are names in which `*` stands for a part that the operator generates.

    Results are cached, so neither an object nor the fields of a state may be modified.
    """

    def __init__(self, patterns: Collection[str] = (), stable_names: Collection[str] = ()) -> None:
        specific_first = sorted(patterns, key=lambda each: (each.count("*"), each))
        self._patterns = {each: re.compile(re.escape(each).replace(r"\*", "[a-z0-9*]+")) for each in specific_first}
        self._stable_names = stable_names
        self._objects: dict[int, _NormalizedObject] = {}  # by `id`, which stays unique because an entry has its object

    def name(self, name: str, generate_name: str = "") -> str:
        if generate_name and name[:-GENERATED_SUFFIX_CHARS] == generate_name:
            name = f"{generate_name}*"
        name = _UID.sub("*", name)
        if name in self._stable_names:
            return name
        return next((each for each, pattern in self._patterns.items() if pattern.fullmatch(name)), name)

    def identity(self, resource: str, obj: Object) -> Identity:
        metadata = obj["metadata"]
        name, namespace = self.name(metadata["name"], metadata.get("generateName", "")), metadata.get("namespace")
        return resource, f"{self.name(namespace)}/{name}" if namespace else name

    def state(self, snapshot: Snapshot) -> State:
        if len(self._objects) > MAX_CACHED_OBJECTS + len(snapshot):
            self._objects = {}
        objects = [(resource, obj, self._normalized(resource, obj)) for (resource, _), obj in snapshot.items()]
        uids = {obj["metadata"].get("uid"): f"<UID of {' '.join(entry.identity)}>" for _, obj, entry in objects}
        names = {obj["metadata"]["name"]: entry.identity[1].rpartition("/")[2] for _, obj, entry in objects}
        names = {name: pattern for name, pattern in names.items() if name != pattern}
        state: State = {}
        for resource, obj, entry in objects:
            if not _is_old_replica_set(resource, obj):
                state.setdefault(entry.identity, []).append(entry.fields(names, uids))
        for group in state.values():
            if len(group) > 1:
                group.sort(key=lambda fields: sorted(fields.items()))
        return state

    def _normalized(self, resource: str, obj: Object) -> _NormalizedObject:
        if (entry := self._objects.get(id(obj))) is None:
            entry = self._objects[id(obj)] = _NormalizedObject(resource, obj, self.identity(resource, obj))
        return entry


def _scrub(text: str, names: Mapping[str, str], uids: Mapping[str, str]) -> str:
    text = _NAME.sub(lambda match: names.get(match[0], match[0]), _TOKEN_VOLUME.sub("kube-api-access-*", text))
    text = _UID.sub(lambda match: uids.get(match[0], "<UID>"), TIMESTAMP.sub("<time>", text))
    return _IP.sub("<IP>", text)


@functools.lru_cache(maxsize=MAX_CACHED_TEXTS)
def _scan(text: str) -> tuple[tuple[str, ...], str]:
    """Return the words of a text that may refer to an object, and the scrubbed text if none of them does."""
    return (*_NAME.findall(_TOKEN_VOLUME.sub("*", text)), *_UID.findall(text)), _scrub(text, {}, {})


@functools.lru_cache(maxsize=MAX_CACHED_TEXTS)
def _is_ignored(resource: str, path: str) -> bool:
    own = _IGNORED_PATH_BY_RESOURCE.get(resource)
    return bool(_IGNORED_PATH.match(path) or (own is not None and own.match(path)))


def without_generated_values(text: str) -> str:
    return _IP.sub("<IP>", _UID.sub("<UID>", TIMESTAMP.sub("<time>", text)))


def conditions_of(obj: Object) -> list[Object]:
    """Return the well-formed conditions. A custom status can have any shape."""
    status = obj.get("status")
    conditions = status.get("conditions") if isinstance(status, dict) else None
    return [item for item in conditions if isinstance(item, dict)] if isinstance(conditions, list) else []


def _is_old_replica_set(resource: str, obj: Object) -> bool:
    is_owned = resource == "replicasets.apps" and obj["metadata"].get("ownerReferences")
    return bool(is_owned) and not obj["spec"].get("replicas") and not obj.get("status", {}).get("replicas")


def _object_fields(resource: str, obj: Object, scrub: Callable[[str], str]) -> Fields:
    fields: Fields = {}

    def flatten(path: str, value: Any) -> None:
        if value is None or _is_ignored(resource, path):
            return
        if isinstance(value, dict):
            for key, item in value.items():
                flatten(f"{path}.{scrub(key)}" if path else key, item)
        elif isinstance(value, list):
            for key, item in _keyed_items(value, scrub):
                flatten(f"{path}[{key}]", item)
        elif path == "status.observedGeneration":
            fields[path] = "<current>" if value == obj["metadata"].get("generation") else "<outdated>"
        elif resource == "secrets" and path.startswith("data."):
            fields[path] = _secret_digest(base64.b64decode(value))
        elif _QUANTITY_PATH.search(path) and (quantity := _canonical_quantity(str(value))):
            fields[path] = quantity
        else:
            fields[path] = scrub(value) if isinstance(value, str) else json.dumps(value)

    flatten("", obj)
    return fields


def _keyed_items(items: list[Any], scrub: Callable[[str], str]) -> Iterator[tuple[object, Any]]:
    """Yield the items of a list with keys that do not depend on their order."""
    for field in ("name", "type"):
        keys = [scrub(str(item[field])) for item in items if isinstance(item, dict) and field in item]
        if len(set(keys)) == len(items):
            return zip(keys, items, strict=True)
    return enumerate(sorted(items, key=lambda item: scrub(json.dumps(item, sort_keys=True))))


def _canonical_quantity(text: str) -> str | None:
    """A custom resource keeps the spelling `2000m` until an operator in Go writes the object back with `2`."""
    try:
        return format_quantity(parse_quantity(text), binary=text.endswith("i"))
    except BadQuantity:
        return None


def _secret_digest(value: bytes) -> str:
    return f"<secret {hashlib.sha256(value).hexdigest()[:12]}>"


def learn_names(runs: Sequence[Sequence[Snapshot]], written: Sequence[Collection[Identity]]) -> Normalizer:
    """Return a normalizer for the names that differ between runs. `written` adds the objects that did not last."""
    plain = Normalizer()
    seen = [set(identities) for identities in written]
    for run, names in zip(runs, seen, strict=True):
        identities = (plain.identity(resource, obj) for snapshot in run for (resource, _), obj in snapshot.items())
        names.update((resource, name.rpartition("/")[2]) for resource, name in identities)
    stable = set.intersection(*seen)
    patterns = set()
    for names, others in zip(seen, [*seen[1:], seen[0]], strict=True):
        for resource, name in names - others:
            merged = [_merge_names(name, other) for kind, other in others - names if kind == resource]
            patterns.add(min(filter(None, merged), key=lambda pattern: (pattern.count("*"), pattern), default=""))
    return Normalizer(patterns - {""}, {name for _, name in stable})


def _merge_names(name: str, other: str) -> str:
    parts, others = re.split(r"([-.])", name), re.split(r"([-.])", other)
    if len(parts) != len(others):
        return ""
    return "".join(part if part == each else "*" for part, each in zip(parts, others, strict=True))


class Expectations:
    """What fault-free runs have in common. Each run has one snapshot for the operator's start and for each step.

    A field that differs between the runs is excused in that step. `periodic` and `random` fields are excused in all.
    """

    def __init__(
        self,
        runs: Sequence[Sequence[Snapshot]],
        normalizer: Normalizer,
        periodic: Collection[tuple[Identity, str]] = (),
        random: Collection[tuple[Identity, str]] = (),
    ) -> None:
        self.normalizer = normalizer
        self.periodic = frozenset(periodic)
        self._runs = runs
        self._states = [[normalizer.state(snapshot) for snapshot in step] for step in zip(*runs, strict=True)]
        self.varying_by_step: list[set[tuple[Identity, str]]] = []
        for states in self._states:
            varying = {field for field in (*periodic, *random) if any(field[0] in state for state in states)}
            self.varying_by_step.append(varying)
            for identity in {identity for state in states for identity in state}:
                groups = [state[identity] for state in states if identity in state]
                for path in {path for group in groups for fields in group for path in fields}:
                    if len({frozenset(fields.get(path) for fields in group) for group in groups}) > 1:
                        varying.add((identity, path))
        self.varying = set(periodic).union(*self.varying_by_step)

    def unstable_counts(self) -> list[tuple[int, Identity]]:
        """Return the objects of which the fault-free runs have different numbers, with each step in which they do."""
        return [
            (step, key)
            for step, states in enumerate(self._states)
            for key in sorted(set[Identity]().union(*states))
            if len({len(state.get(key, ())) for state in states}) > 1
        ]

    def compare(self, step: int, snapshot: Snapshot, earlier: tuple[int, Snapshot] | None = None) -> list[Difference]:
        """Return the differences after a step. `earlier` is the last step and snapshot that were as expected."""
        state, expected = self.normalizer.state(snapshot), self._states[step]
        found = []
        for identity in sorted({*state, *(identity for each in expected for identity in each)}):
            group, groups = state.get(identity, []), [each.get(identity, []) for each in expected]
            counts = sorted(map(len, groups))
            if not counts[0] <= len(group) <= counts[-1]:
                found.append(count_difference(identity, len(group), counts[0]))
            elif group not in groups:
                found += self._compare_fields(step, identity, group, [fields for each in groups for fields in each])
        found += self._broken_copies(step, state)
        if earlier is not None:
            known = {(each.resource, each.name) for each in found if not each.path}
            found += [each for each in self._replaced(step, snapshot, *earlier) if each.place[:2] not in known]
        return list(dict.fromkeys(found))

    def without_retained_claims(self, step: int, differences: list[Difference]) -> list[Difference]:
        """Return the differences without missing claims that no Pod uses, and without their volumes.

        A scale-down retains such claims. An operator that has missed the larger size correctly never creates them.
        """
        used = {
            f"{pod['metadata']['namespace']}/{volume['persistentVolumeClaim']['claimName']}"
            for (resource, _), pod in self._runs[0][step].items()
            if resource == "pods"
            for volume in pod["spec"].get("volumes") or ()
            if "persistentVolumeClaim" in volume
        }
        missing = [each for each in differences if (each.resource, each.message) == ("persistentvolumeclaims", MISSING)]
        kept = [each for each in differences if each not in missing or each.name in used]
        return kept if kept == differences else [each for each in kept if each.resource != "persistentvolumes"]

    def _compare_fields(
        self, step: int, identity: Identity, group: list[Fields], allowed: list[Fields]
    ) -> Iterator[Difference]:
        varying = self.varying_by_step[step]

        def differing(fields: Fields, other: Fields) -> list[str]:
            return [
                path
                for path in sorted({*fields, *other})
                if fields.get(path) != other.get(path)
                and ((identity, path) not in varying or (path not in fields and all(path in x for x in allowed)))
            ]

        for fields in group:
            closest = min(allowed, key=lambda other: len(differing(fields, other)))
            for path in differing(fields, closest):
                values = _shortened_values(fields.get(path), closest.get(path))
                yield Difference(*identity, path, _describe_values(*values), values=values)

    def _broken_copies(self, step: int, state: State) -> Iterator[Difference]:
        """Yield the random values that equal another field in all fault-free runs, but not in this state."""
        copies: dict[tuple[str, ...], list[tuple[Identity, str]]] = defaultdict(list)
        for identity, path in sorted(self.varying - self.periodic):
            values = tuple(_comparable_value(each, identity, path) for each in self._states[step])
            if all(values) and len(set(values)) == len(values):
                copies[values].append((identity, path))
        for (identity, path), *others in copies.values():
            value = _comparable_value(state, identity, path)
            for other, other_path in others:
                if value and _comparable_value(state, other, other_path) not in ("", value):
                    yield Difference(*other, other_path, f"should equal {path} of {' '.join(identity)}")

    def _replaced(self, step: int, snapshot: Snapshot, earlier_step: int, earlier: Snapshot) -> Iterator[Difference]:
        """Yield the objects and Secret values that last from one step to the other only with or without the fault."""
        kept, existed = self._kept(earlier, snapshot), self._kept(earlier, earlier)
        expected = [self._kept(run[earlier_step], run[step]) for run in self._runs]
        for identity, path in sorted(expected[0]):
            if kept[identity, path] >= min(each[identity, path] for each in (existed, *expected)):
                continue
            if not path:
                yield Difference(*identity, "", REPLACED)
            elif kept[identity, ""]:
                yield Difference(*identity, path, "has changed, but keeps its value without the fault")
        if step != earlier_step + 1:  # the steps that an operator has missed may cancel each other
            return
        for (identity, path), count in sorted(kept.items()):
            if count <= max(counts[identity, path] for counts in expected) or (identity, path) in self.periodic:
                continue
            if not path:
                yield Difference(*identity, "", "survives, but is replaced without the fault")
            elif expected[0][identity, ""] and (identity, path) in self.varying:  # a fixed value is compared anyway
                yield Difference(*identity, path, "keeps its value, but gets a new one without the fault")

    def _kept(self, before: Snapshot, after: Snapshot) -> dict[tuple[Identity, str], int]:
        counts: dict[tuple[Identity, str], int] = defaultdict(int)
        for key, obj in before.items():
            if key in after and after[key]["metadata"].get("uid") == obj["metadata"].get("uid"):
                if _is_old_replica_set(key[0], obj) or _is_old_replica_set(key[0], after[key]):
                    continue
                identity = self.normalizer.identity(key[0], obj)
                counts[identity, ""] += 1
                for name, value in (obj.get("data") or {}).items() if key[0] == "secrets" else ():
                    counts[identity, f"data.{name}"] += (after[key].get("data") or {}).get(name) == value
        return counts


def _comparable_value(state: State, identity: Identity, path: str) -> str:
    """Return a digest that is equal for a Secret's value and its copy elsewhere, or "" for a value of no interest."""
    group = state.get(identity, ())
    value = group[0].get(path, "") if len(group) == 1 else ""
    if len(value) < MIN_RANDOM_CHARS or value.replace(".", "").isdigit():
        return ""
    return value if value.startswith("<secret ") else _secret_digest(value.encode())


def changed_fields(before: State, after: State) -> set[tuple[Identity, str]]:
    """Return the fields that differ. The path is empty where the number of objects differs."""
    found = set()
    for identity in {*before, *after}:
        old, new = before.get(identity, []), after.get(identity, [])
        if len(old) != len(new):
            found.add((identity, ""))
        elif old != new:
            for one, other in zip(old, new, strict=True):
                found |= {(identity, path) for path, _ in one.items() ^ other.items()}
    return found


def count_difference(identity: Identity, count: int, expected: int) -> Difference:
    return Difference(*identity, "", _describe_count(count, expected), counts=(count, expected))


def _describe_count(count: int, expected: int) -> str:
    if (count, expected) == (0, 1):
        return MISSING
    return SURPLUS if (count, expected) == (1, 0) else f"{count} object{'s' if count != 1 else ''}, expected {expected}"


def _shortened_values(value: str | None, expected: str | None) -> tuple[str | None, str | None]:
    first, second = shortened_pair(value or "", expected or "")
    return None if value is None else first, None if expected is None else second


def _describe_values(*values: str | None) -> str:
    return "is {}, expected {}".format(*(UNSET if value is None else json.dumps(value) for value in values))


def shortened_pair(*texts: str) -> list[str]:
    """Shorten two texts so that the place where they differ remains."""
    common = sum(itertools.takewhile(bool, map(operator.eq, *texts, strict=False)))  # the length of the prefix
    if common >= MAX_SHOWN_CHARS:
        texts = tuple(f"...{text[common - MAX_SHOWN_CHARS // 2 :]}" for text in texts)
    return [text if len(text) <= MAX_SHOWN_CHARS else f"{text[:MAX_SHOWN_CHARS]}..." for text in texts]
