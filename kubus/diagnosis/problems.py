"""Lists everything in a cluster that does not work, for `kubus problems`, the client and the dashboard."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus

from kubus.api.client import ApiClient
from kubus.api.errors import ApiError
from kubus.api.meta import Object, controller_of, is_terminating
from kubus.bus import BusError
from kubus.diagnosis.drops import find_drops
from kubus.diagnosis.facts import namespace_of
from kubus.diagnosis.model import Cause, Diagnosis, Health, failed
from kubus.diagnosis.ownership import POD_OWNERS, type_of
from kubus.diagnosis.reader import Diagnostician, list_objects, or_else, undiagnosed
from kubus.diagnosis.resources import NETWORK_POLICIES
from kubus.diagnosis.rules import diagnose
from kubus.runtime.objects import ReadOnlyObject

DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
# In the order of the result, in which causes precede their effects. Pods are listed after the statuses that count them.
RESOURCES = (
    *("nodes", "namespaces", "apiservices.apiregistration.k8s.io", DEFINITIONS),
    *("persistentvolumes", "persistentvolumeclaims"),
    *POD_OWNERS.values(),
    *("cronjobs.batch", "pods", "services", "ingresses.networking.k8s.io"),
    *("horizontalpodautoscalers.autoscaling/v2", "poddisruptionbudgets.policy"),
)
MAX_LOGS = 50  # each costs a request to a kubelet; further problems have their cause, but not the program's output
_JUDGES_OF_DEPENDENTS = {*POD_OWNERS, ("batch/v1", "CronJob")}  # a failed Pod or Job of these may be history

Finding = tuple[Object, Diagnosis]


@dataclass(frozen=True)
class Problem:
    """An object that does not work, or whose packets are dropped. `str()` has its health, the cause and the error.

    It has a `resource`, `namespace`, `name` and `diagnosis`. For a failing custom actor, `resource` is "actor".
    """

    resource: str  # such as `deployments.apps`
    namespace: str  # empty for a cluster-scoped object
    name: str  # empty if a whole resource cannot be checked
    diagnosis: Diagnosis

    def __str__(self) -> str:
        own, *deeper = self.diagnosis.causes
        return "\n".join(replace(self.diagnosis, causes=(own, *deeper[-1:])).summary())


async def find_problems(api: ApiClient, namespace: str | None = None) -> list[Problem]:
    """Return one problem for each top owner, the failed ones first.

    An object or a resource that cannot be read is a problem. Raises ApiError or BusError if the whole API fails.
    """
    if namespace:
        await api.get("namespaces", namespace)  # a misspelled one would have no problems
    known, unchecked = await _list_built_in(api)  # a cause can be in another namespace
    unlisted = await _add_custom_objects(api, known)
    by_uid = {_uid(obj): obj for objects in known.values() for obj in objects}
    subjects = [
        obj
        for obj in by_uid.values()
        if (not namespace or namespace_of(obj) == namespace) and (is_terminating(obj) or not _has_judge(obj, by_uid))
    ]
    diagnostician = Diagnostician(api)
    diagnoses = await diagnostician.evaluate(or_else(diagnose, undiagnosed), subjects, explains=True, known=known)
    judged = list(zip(subjects, diagnoses, strict=True))
    findings = _one_for_each_owner([*unlisted, *judged], by_uid)
    try:
        findings += _working_with_notes(await diagnostician.evaluate_once(find_drops, known), judged, findings, by_uid)
    except BusError:
        raise
    except Exception as error:  # noqa: BLE001 - it becomes a problem
        # Only the API's message is known to quote no object, and so no Secret.
        reason = error.message if isinstance(error, ApiError) else type(error).__name__
        unchecked.append(_resource_problem(str(NETWORK_POLICIES), f"dropped packets cannot be checked: {reason}"))
    if not findings:
        return unchecked
    completed = await diagnostician.complete(_with_first_logs([each for _, each in findings]), known.get("pods"))
    resources = {type_of(objects[0]): resource.partition("/")[0] for resource, objects in known.items() if objects}
    return unchecked + [
        Problem(resources[type_of(obj)], namespace_of(obj), obj["metadata"]["name"], diagnosis)
        for (obj, _), diagnosis in zip(findings, completed, strict=True)
    ]


async def _list_built_in(api: ApiClient) -> tuple[dict[str, list[Object]], list[Problem]]:
    """Return the objects by resource, and a problem for each resource that cannot be listed."""
    known, problems = {}, []
    for resource in RESOURCES:
        try:
            known[resource] = await list_objects(api, resource)
        except ApiError as error:
            await api.get("namespaces", "default")  # raises if the error does not concern only this resource
            problems.append(_resource_problem(resource, f"its objects cannot be listed: {error.message}"))
    return known, problems


def _resource_problem(resource: str, text: str) -> Problem:
    resource = resource.partition("/")[0]
    return Problem(resource, "", "", Diagnosis(Health.FAILED, (Cause(f"Resource {resource}", text),)))


async def _add_custom_objects(api: ApiClient, known: dict[str, list[Object]]) -> list[Finding]:
    """Add the objects of the known CRDs, and return a finding for each CRD whose objects cannot be listed."""
    unlisted = []
    for crd in known.get(DEFINITIONS, ()):
        if resource := stored_resource(crd):
            try:
                known[resource] = await list_objects(api, resource)
            except ApiError as error:
                is_served = error.code != HTTPStatus.NOT_FOUND
                unlisted.append((crd, failed(crd, f"its objects cannot be listed: {error.message}", when=is_served)))
    return unlisted


def stored_resource(crd: Object) -> str:
    """Return RESOURCE/VERSION, or "" if none is served. The storage version needs no webhook, which may be broken."""
    served = sorted(
        (version for version in crd["spec"]["versions"] if version["served"]), key=lambda v: not v["storage"]
    )
    return f"{crd['metadata']['name']}/{served[0]['name']}" if served else ""


def _one_for_each_owner(findings: Iterable[Finding], by_uid: Mapping[str, Object]) -> list[Finding]:
    """Choose a failure before progress, and then an owner before its dependents."""
    groups: dict[str, list[tuple[tuple[bool, int], Finding]]] = {}
    for obj, diagnosis in findings:
        has_failed = diagnosis.health is Health.FAILED
        if has_failed or not (diagnosis.is_working or _has_judge(obj, by_uid)):  # a rollout's deletions are routine
            lineage = _lineage(obj, by_uid)
            groups.setdefault(lineage[-1], []).append(((not has_failed, len(lineage)), (obj, diagnosis)))
    chosen = [min(group, key=lambda ranked: ranked[0])[1] for group in groups.values()]
    return sorted(chosen, key=lambda finding: finding[1].health is not Health.FAILED)


def _working_with_notes(
    notes: Iterable[tuple[ReadOnlyObject, Cause]],
    judged: Iterable[Finding],
    findings: Iterable[Finding],
    by_uid: Mapping[str, Object],
) -> list[Finding]:
    """Return the top owners of some Pods, each with one note, unless they are among the findings."""
    by_owner = {_lineage(pod, by_uid)[-1]: note for pod, note in notes}
    for obj, _ in findings if by_owner else ():
        by_owner.pop(_lineage(obj, by_uid)[-1], None)
    return [
        (obj, replace(diagnosis, notes=(by_owner[_uid(obj)],))) for obj, diagnosis in judged if _uid(obj) in by_owner
    ]


def _has_judge(obj: Object, by_uid: Mapping[str, Object]) -> bool:
    """Return whether the diagnosis of its owner decides if this Pod, ReplicaSet or Job matters."""
    owner = obj["kind"] in ("Pod", "ReplicaSet", "Job") and _owner(obj, by_uid)
    return bool(owner and type_of(owner) in _JUDGES_OF_DEPENDENTS)


def _lineage(obj: ReadOnlyObject, by_uid: Mapping[str, Object]) -> list[str]:
    """Return the UIDs from an object to its top owner. References can form a cycle."""
    uids = [_uid(obj)]
    while (owner := _owner(by_uid[uids[-1]], by_uid)) and _uid(owner) not in uids:
        uids.append(_uid(owner))
    return uids


def _owner(obj: Object, by_uid: Mapping[str, Object]) -> Object | None:
    """A Node owns its static Pods, which have nothing else in common."""
    reference = controller_of(obj)
    return by_uid.get(reference["uid"]) if reference and reference["kind"] != "Node" else None


def _uid(obj: ReadOnlyObject) -> str:
    return str(obj["metadata"]["uid"])


def _with_first_logs(diagnoses: Sequence[Diagnosis]) -> list[Diagnosis]:
    with_log = {*[index for index, diagnosis in enumerate(diagnoses) if diagnosis.log][:MAX_LOGS]}
    return [each if index in with_log else replace(each, log=None) for index, each in enumerate(diagnoses)]
