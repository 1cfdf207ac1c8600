"""Compute the status of a CRD from the CRD and the other CRDs in its group.

The functions are pure, so all API servers compute the same status from the same CRDs. A name is accepted if no other
CRD in the group already holds it. A CRD becomes established once its names are accepted, and stays established.
"""

from collections.abc import Iterable
from urllib.parse import urlsplit

from kubus.api.meta import Object, has_true_condition, set_condition

NAMES_ACCEPTED, ESTABLISHED, TERMINATING = "NamesAccepted", "Established", "Terminating"
APPROVAL_CONDITION = "KubernetesAPIApprovalPolicyConformant"
APPROVAL_ANNOTATION = "api-approved.kubernetes.io"
MISSING, INVALID = "MissingAnnotation", "InvalidAnnotation"
APPROVAL_HELP_URL = "https://github.com/kubernetes/enhancements/pull/1111"

Condition = Object
CrdNames = Object


def is_established(definition: Object) -> bool:
    return has_true_condition(definition, ESTABLISHED)


def desired_status(definition: Object, others: Iterable[Object], now: str) -> Object:
    """Return the desired status of a CRD. It equals the current status if no update is needed."""
    status = definition.get("status") or {}
    accepted, conflict = _accepted_names(definition, others)
    found = list(status.get("conditions") or [])
    if conflict is None:
        found = set_condition(found, NAMES_ACCEPTED, "True", "NoConflicts", "no conflicts found", now)
        if not is_established(definition):
            reason, message = "InitialNamesAccepted", "the initial names have been accepted"
            found = set_condition(found, ESTABLISHED, "True", reason, message, now)
    else:
        found = set_condition(found, NAMES_ACCEPTED, "False", conflict[0], conflict[1], now)
        if not is_established(definition):
            message = "not all names are accepted"
            found = set_condition(found, ESTABLISHED, "False", "NotAccepted", message, now)
    found = _with_approval_condition(definition, found, now)
    stored = list(status.get("storedVersions") or ())
    for version in definition["spec"]["versions"]:
        if version.get("storage") and version["name"] not in stored:
            stored.append(version["name"])
    return {**status, "acceptedNames": accepted, "conditions": found, "storedVersions": stored}


def _with_approval_condition(definition: Object, found: list[Condition], now: str) -> list[Condition]:
    """Set the API approval condition for a CRD in a protected group, and remove it for any other CRD."""
    if not is_protected_group(definition["spec"]["group"]):
        return [one for one in found if one["type"] != APPROVAL_CONDITION]
    annotation = (definition["metadata"].get("annotations") or {}).get(APPROVAL_ANNOTATION, "")
    return set_condition(found, APPROVAL_CONDITION, *approval_condition(annotation), now)


def approval_condition(annotation: str) -> tuple[str, str, str]:
    """Return the status, reason and message of a CRD's API approval condition, given its api-approved annotation."""
    needed = f'protected groups must have approval annotation "{APPROVAL_ANNOTATION}"'
    if not annotation:
        return "False", MISSING, f"{needed}, see {APPROVAL_HELP_URL}"
    if annotation.startswith("unapproved"):
        return "False", "UnapprovedAnnotation", f'not approved: "{annotation}"'
    parts = urlsplit(annotation)
    if parts.scheme and parts.netloc:
        return "True", "ApprovedAnnotation", f"approved in {annotation}"
    return (
        "False",
        INVALID,
        f'{needed} with either a URL or a reason starting with "unapproved", see {APPROVAL_HELP_URL}',
    )


def is_protected_group(group: str) -> bool:
    """Return whether the group is reserved for APIs that the Kubernetes project has approved."""
    return group.endswith((".k8s.io", ".kubernetes.io")) or group in ("k8s.io", "kubernetes.io")


def with_deletion_pending(found: list[Condition], now: str) -> list[Condition]:
    """Return the conditions of a CRD that has been marked for deletion."""
    message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon"
    return set_condition(found, TERMINATING, "True", "InstanceDeletionPending", message, now)


def with_deletion_in_progress(found: list[Condition], now: str) -> list[Condition]:
    message = "CustomResource deletion is in progress"
    return set_condition(found, TERMINATING, "True", "InstanceDeletionInProgress", message, now)


def with_deletion_completed(found: list[Condition], now: str) -> list[Condition]:
    message = "removed all instances"
    return set_condition(found, TERMINATING, "False", "InstanceDeletionCompleted", message, now)


# the first conflict in this order is reported
_CONFLICT_PRIORITY = ("ListKind", "Kind", "ShortNames", "Singular", "Plural")


def _accepted_names(definition: Object, others: Iterable[Object]) -> tuple[CrdNames, tuple[str, str] | None]:
    """Return a CRD's status.acceptedNames, and (reason, message) if another CRD already uses one of the names."""
    requested = definition["spec"]["names"]
    before = (definition.get("status") or {}).get("acceptedNames") or {}
    resources, kinds = _names_in_use(definition, others)
    accepted: CrdNames = {}
    conflicts: dict[str, str] = {}
    for name, word, taken in (
        ("plural", "Plural", resources),
        ("singular", "Singular", resources),
        ("kind", "Kind", kinds),
        ("listKind", "ListKind", kinds),
    ):
        wanted = requested.get(name, "")
        if wanted in taken:
            conflicts[word] = f'"{wanted}" is already in use'
            accepted[name] = before.get(name, "")
        else:
            accepted[name] = wanted
    short = requested.get("shortNames") or []
    if clashing := [one for one in short if one in resources]:
        shown = ", ".join(f'"{one}" is already in use' for one in clashing)
        conflicts["ShortNames"] = shown if len(clashing) == 1 else f"[{shown}]"
        short = before.get("shortNames") or []
    if short:
        accepted["shortNames"] = list(short)
    if requested.get("categories"):
        accepted["categories"] = list(requested["categories"])
    conflict = next(((f"{word}Conflict", conflicts[word]) for word in _CONFLICT_PRIORITY if word in conflicts), None)
    return {name: value for name, value in accepted.items() if value or name in ("plural", "kind")}, conflict


def _names_in_use(definition: Object, others: Iterable[Object]) -> tuple[set[str], set[str]]:
    """Return the resource names and the kinds that other CRDs in the group already hold."""
    resources: set[str] = set()
    kinds: set[str] = set()
    for other in others:
        same = other["metadata"]["uid"] == definition["metadata"]["uid"]
        if same or other["spec"]["group"] != definition["spec"]["group"]:
            continue
        given = (other.get("status") or {}).get("acceptedNames") or {}
        resources.update((given.get("plural", ""), given.get("singular", ""), *(given.get("shortNames") or ())))
        kinds.update((given.get("kind", ""), given.get("listKind", "")))
    return resources - {""}, kinds - {""}
