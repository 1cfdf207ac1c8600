"""The conduct report, which describes how an operator uses the API. It is a pure function of recorded requests."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kubus.actors.apiserver.fault_injection.messages import RecordedRequest
from kubus.api.meta import Object, key_of
from kubus.explore.least_rbac import RBAC_GROUP, least_rbac
from kubus.explore.states import Difference

# A hot loop repeats a request this often within the window. That is the rate to which client-go limits retries.
HOT_LOOP_REQUESTS = 20
HOT_LOOP_WINDOW_S = 2.0
# A starting operator may check each of its permissions. The recording cannot tell these access reviews apart.
STARTUP_REVIEWS_S = 5.0
MAX_LINES = 10  # of each list in the text, so that one misbehavior does not hide the others

# Writes to these groups and subresources never store anything.
_REVIEW_GROUPS = frozenset({"authentication.k8s.io", "authorization.k8s.io"})
_ACTION_SUBRESOURCES = frozenset({"attach", "exec", "portforward", "proxy", "token"})
ROUTINE_ERRORS = (404, 409)  # from operators that create or delete an object in each reconcile
_UNOWNED_BY_DESIGN = frozenset({"events", "leases"})  # Events expire, and the next leader reuses the Lease
DENIED = "is denied"
Requests = Sequence[RecordedRequest]


@dataclass(frozen=True)
class ConductReport:
    """The mappings count requests by their description, such as `patch secrets default/password`."""

    rbac: str  # YAML with the roles and bindings that the operator needs
    denied: dict[str, int]
    unchanged_writes: dict[str, int]
    hot_loops: dict[str, int]
    left_behind: list[str]  # objects that the operator created and that the garbage collector will never delete

    def __str__(self) -> str:
        sections = {
            "Denied requests": _with_counts(self.denied),
            "Writes that changed nothing": _with_counts(self.unchanged_writes),
            "Hot loops": _with_counts(self.hot_loops),
            "Objects left behind without an owner": self.left_behind,
        }
        lines = []
        for title, entries in sections.items():
            lines.append(f"{title}:" if entries else f"{title}: none")
            lines += [f"  {entry}" for entry in entries[:MAX_LINES]]
            if len(entries) > MAX_LINES:
                lines.append(f"  and {len(entries) - MAX_LINES} more")
        lines.append("Least RBAC:" if self.rbac else "Least RBAC: none")
        return "\n".join([*lines, *(f"  {line}" for line in self.rbac.splitlines())])


def conduct_report(
    recording: Requests,
    objects: Iterable[Object],
    *,
    user: str,
    faulted: Requests = (),
    usual: Requests = (),
) -> ConductReport:
    """Describe the conduct of the operator that authenticates as `user`.

    `recording` is a run without faults, and `objects` are the cluster's objects at its end. `faulted` holds the
    requests of the other runs. They count only for RBAC and denials, because a repeated write is a correct reaction to
    a fault. `usual` is the part of them that occurred without one.
    """
    objects = list(objects)
    denied = Counter(_describe(request) for request in faulted if request.code == 403)
    return ConductReport(
        rbac=least_rbac([*recording, *(each for each in usual if each.group != RBAC_GROUP)], faulted, objects, user),
        denied={**denied, **Counter(_describe(request) for request in recording if request.code == 403)},
        unchanged_writes=dict(Counter(_describe(request) for request in recording if _changed_nothing(request))),
        hot_loops=_hot_loops(recording),
        left_behind=_left_behind(recording, objects),
    )


def stuck_requests(recordings: Sequence[Requests]) -> list[Difference]:
    """Return the requests that are denied in every fault-free run, and the actions whose retries keep failing."""
    first, *others = map(_repeated_failures, recordings)
    return [failure for failure in first if all(failure in other for other in others)]


def is_action(request: RecordedRequest) -> bool:
    return request.is_write or request.subresource in _ACTION_SUBRESOURCES


def place_of(request: RecordedRequest) -> tuple[str, str, str]:
    """Return the resource, name and path by which a scenario ignores the failure of a request."""
    name = f"{request.generate_name}*" if request.generate_name else request.name
    verb = f"{request.verb} {request.subresource}".strip()
    return request.group_resource, f"{request.namespace}/{name}".strip("/"), verb


def _repeated_failures(recording: Requests) -> list[Difference]:
    codes: dict[tuple[str, str, str], list[int]] = defaultdict(list)
    for request in recording:
        if request.resource not in ("", "events"):
            counts = is_action(request) or request.code == 403  # a read may probe for an optional API
            codes[place_of(request)].append(request.code if counts else 200)
    return [
        Difference(*target, DENIED if attempts[-1] == 403 else f"keeps failing with status {attempts[-1]}")
        for target, attempts in codes.items()
        if attempts[-1] == 403 or sum(code >= 400 and code not in ROUTINE_ERRORS for code in attempts[-2:]) == 2
    ]


def _changed_nothing(request: RecordedRequest) -> bool:
    can_store = request.group not in _REVIEW_GROUPS and request.subresource not in _ACTION_SUBRESOURCES
    return request.is_write and can_store and request.code < 300 and not request.changed


def _hot_loops(recording: Requests) -> dict[str, int]:
    """Return the requests that the operator repeats rapidly without progress, with their total numbers.

    The first change of an object is progress: an operator may read its custom resource once for each of many Pods.
    """
    times: dict[str, list[float]] = defaultdict(list)
    changed, hot = set(), set()
    for request in recording:
        if request.group in _REVIEW_GROUPS and request.time < recording[0].time + STARTUP_REVIEWS_S:
            continue
        target = (request.group_resource, request.namespace, request.name)
        if request.changed and target not in changed and request.resource != "events":
            changed.add(target)
            times.clear()
        description = _describe(request)
        repeats = times[description]
        repeats.append(request.time)
        if len(repeats) >= HOT_LOOP_REQUESTS and request.time - repeats[-HOT_LOOP_REQUESTS] <= HOT_LOOP_WINDOW_S:
            hot.add(description)
    return dict(Counter(description for description in map(_describe, recording) if description in hot))


def _left_behind(recording: Requests, objects: Sequence[Object]) -> list[str]:
    created = {
        request.uid: request.group_resource
        for request in recording
        if request.code == 201 and not request.subresource and request.resource not in _UNOWNED_BY_DESIGN
    }
    return sorted(
        f"{created[obj['metadata']['uid']]} {key_of(obj)}"
        for obj in objects
        if obj["metadata"].get("uid") in created and not obj["metadata"].get("ownerReferences")
    )


def _describe(request: RecordedRequest) -> str:
    if not request.resource:
        return f"{request.verb} {request.path}"
    resource = "/".join(filter(None, (request.group_resource, request.subresource)))
    if request.name and request.resource != "events":  # their random names would crowd out all other requests
        return f"{request.verb} {resource} {request.key}"
    return f"{request.verb} {resource}" + (f" in {request.namespace}" if request.namespace else "")


def _with_counts(counts: dict[str, int]) -> list[str]:
    return [name if count == 1 else f"{name} ({count} times)" for name, count in Counter(counts).most_common()]
