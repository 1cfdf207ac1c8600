"""What the rules know about the cluster: the time, and the answers to their queries."""

import dataclasses
import functools
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from kubus.actors.controller_manager.messages import WAITS_PATH
from kubus.api.meta import Object, parse_time
from kubus.api.pod_reports import DENIALS_PATH, REPORT_PATH, SETUP_PATH, TRAFFIC_PATH
from kubus.diagnosis.resources import PODS
from kubus.runtime.objects import ReadOnlyObject, ResourceName

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Event, Pod
    from kubus.diagnosis.model import Diagnosis

# Covers an interpreter that fails while it loads the program, and the kubelet's delay in reporting the exit.
MIN_UPTIME_S = 2.0
SLOW_START_S = 60.0  # a program may need this long, whatever the thresholds of its readiness probe
RECENT_S = 600.0  # how far back the rules look; the kubelet resets a container's back-off after as long
TIMESTAMP_RESOLUTION_S = 1.0
GRACE_S = 15.0  # for obstacles that often pass, such as a full node; kstatus gives the scheduler as long
RUNNING_PODS = "runningpods"  # not a resource, but the kubelet's own list; empty if the kubelet does not respond
KUBELET_PATHS = (RUNNING_PODS, REPORT_PATH, SETUP_PATH, TRAFFIC_PATH)  # their queries have the node as `name`
CONTROL_PLANE_PATHS = (WAITS_PATH, DENIALS_PATH)  # each has one answer for all objects
SAMPLED_LEASES = 5  # to read the cluster's time, even if some nodes are down

Instance = tuple[str, str, str, int]  # a run of a container: the Pod's UID, the name, the ID and the restart count


class Query(NamedTuple):
    resource: str
    namespace: str = ""
    name: str = ""
    field_selector: str = ""  # for a kubelet, the query string
    limit: int = 0


class MissingFactsError(Exception):
    """The rules cannot continue without the answers to these queries."""

    def __init__(self, queries: Iterable[Query]) -> None:
        self.queries = sorted(set(queries))


@dataclasses.dataclass(frozen=True)
class Facts:
    """Every method raises MissingFactsError if its answer is not among `answers`."""

    now_s: float  # by the caller's wall clock, before any answer was read
    answers: Mapping[Query, list[Object]]
    watched_s: Mapping[Instance, float] = dataclasses.field(default_factory=dict)  # how long each was seen running
    min_uptime_s: float = MIN_UPTIME_S
    explains: bool = True  # if false, only `is_working` of the result counts, which saves requests in a poll
    look_up: Callable[[Query], list[Object] | None] = lambda query: None  # answers that need no request
    pod_diagnoses: dict[str, Diagnosis] = dataclasses.field(default_factory=dict, init=False)  # by UID
    _by_owner: dict[Query, dict[str, list[Any]]] = dataclasses.field(default_factory=dict)
    _by_label: dict[str, dict[tuple[str, str], list[Pod]]] = dataclasses.field(default_factory=dict)

    def ask(self, query: Query) -> list[Any]:
        if (answer := self.answers.get(query)) is None and (answer := self.look_up(query)) is None:
            raise MissingFactsError([query])
        return answer

    def get[ObjectT: ReadOnlyObject = Object](
        self, resource: ResourceName[ObjectT] | str, name: str, namespace: str = ""
    ) -> ObjectT | None:
        return next(iter(self.ask(Query(str(resource), namespace, name))), None) if name else None

    def select[ObjectT: ReadOnlyObject = Object](
        self, resource: ResourceName[ObjectT] | str, namespace: str = "", fields: str = ""
    ) -> list[ObjectT]:
        return self.ask(Query(str(resource), namespace, field_selector=fields))

    def beside[ObjectT: ReadOnlyObject = Object](
        self, found: ReadOnlyObject, resource: ResourceName[ObjectT] | str
    ) -> list[ObjectT]:
        """Return the objects of a resource in the namespace of an object."""
        return self.select(resource, namespace_of(found))

    def labeled_pods(self, namespace: str, labels: Mapping[str, str]) -> list[Pod]:
        """Return the Pods that have all the labels. As for a Service, no labels select no Pods."""
        if namespace not in self._by_label:
            pods = self.select(PODS, namespace)
            index = self._by_label[namespace] = {}
            for pod in pods:
                for label in (pod["metadata"].get("labels") or {}).items():
                    index.setdefault(label, []).append(pod)
        candidates = min((self._by_label[namespace].get(label, []) for label in labels.items()), key=len, default=[])
        return [pod for pod in candidates if labels.items() <= pod["metadata"]["labels"].items()]

    def owned[ObjectT: ReadOnlyObject = Object](
        self, owner: ReadOnlyObject, resource: ResourceName[ObjectT] | str
    ) -> list[ObjectT]:
        """Return the objects of a resource that belong to an owner, newest first."""
        query = Query(str(resource), namespace_of(owner))
        if query not in self._by_owner:
            objects = sorted(self.ask(query), key=lambda each: each["metadata"]["creationTimestamp"], reverse=True)
            index = self._by_owner[query] = {}
            for each in objects:
                for uid in owner_uids(each):
                    index.setdefault(uid, []).append(each)
        return self._by_owner[query].get(owner["metadata"]["uid"], [])

    def events(self, found: ReadOnlyObject) -> list[Event]:
        """Return the Events of an object, newest first."""
        query = Query("events", namespace_of(found), field_selector=f"involvedObject.uid={found['metadata']['uid']}")
        return sorted(self.ask(query), key=lambda event: -int(event["metadata"]["resourceVersion"]))

    def current_warning(self, found: ReadOnlyObject) -> str:
        """Return the message of an object's latest Event if that is a warning. A later Event shows progress."""
        events = self.events(found)[:1] if self.explains else []
        return "".join(each.get("message", "") for each in events if each.get("type") == "Warning")

    def age_s(self, timestamp: str | None) -> float:
        return self._cluster_time_s - parse_time(timestamp) if timestamp else 0.0

    @functools.cached_property
    def _cluster_time_s(self) -> float:
        """The Leases of nodes show whether the cluster's time has been advanced."""
        leases = self.ask(Query("leases.coordination.k8s.io", "kube-node-lease", limit=SAMPLED_LEASES))
        renewals = filter(None, ((lease.get("spec") or {}).get("renewTime") for lease in leases))
        return max([self.now_s, *map(parse_time, renewals)])

    def is_overdue(self, found: ReadOnlyObject) -> bool:
        return self.age_s(found["metadata"].get("creationTimestamp")) > GRACE_S

    def map[Item, Result](self, rule: Callable[[Item, Facts], Result], items: Iterable[Item]) -> list[Result]:
        """Apply a rule to each item. Their missing facts are raised together, so that one round fetches them all."""
        results, queries = [], []
        for item in items:
            try:
                results.append(rule(item, self))
            except MissingFactsError as error:
                queries += error.queries
        if queries:
            raise MissingFactsError(queries)
        return results


def namespace_of(found: ReadOnlyObject) -> str:
    return found["metadata"].get("namespace") or ""


def owner_uids(found: ReadOnlyObject) -> list[str]:
    return [owner["uid"] for owner in found["metadata"].get("ownerReferences") or ()]


def seconds_of(timestamp: str | None) -> float:
    return parse_time(timestamp) if timestamp else 0.0


def created_s(found: ReadOnlyObject) -> float:
    return seconds_of(found["metadata"].get("creationTimestamp"))


def changed_s(found: ReadOnlyObject) -> float:
    writes = (seconds_of(entry.get("time")) for entry in found["metadata"].get("managedFields") or ())
    return max([created_s(found), *writes])
