"""Table columns for the certificates API, flow control, admission webhooks and policies, and RuntimeClasses."""

from kubus.actors.apiserver.resources.columns.cells import (
    AGE_COLUMN,
    NAME_COLUMN,
    NONE,
    UNSET,
    computed_column,
    integer_column,
    read_path,
    string_column,
)
from kubus.actors.apiserver.resources.columns.durations import human_duration
from kubus.actors.apiserver.resources.resource import Column
from kubus.api.meta import true_conditions
from kubus.api.selectors import format_selector


def _count_column(name: str, path: str) -> Column:
    return Column(name, lambda obj, now: len(read_path(obj, path, None) or ()), type="integer")


def _format_param_kind(obj: dict) -> str:
    kind = read_path(obj, "spec.paramKind")
    return f"{kind.get('apiVersion', '')}/{kind.get('kind', '')}" if kind else UNSET


def _format_param_ref(obj: dict) -> str:
    reference = read_path(obj, "spec.paramRef")
    if not reference:
        return UNSET
    if not reference.get("name"):
        return format_selector(reference.get("selector")) or "*"
    return f"{reference.get('namespace') or '*'}/{reference['name']}"


WEBHOOK_CONFIGURATION_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, _count_column("Webhooks", "webhooks"), AGE_COLUMN)
VALIDATING_POLICY_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    _count_column("Validations", "spec.validations"),
    computed_column("ParamKind", _format_param_kind),
    AGE_COLUMN,
)
MUTATING_POLICY_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    _count_column("Mutations", "spec.mutations"),
    computed_column("ParamKind", _format_param_kind),
    AGE_COLUMN,
)
POLICY_BINDING_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("PolicyName", "spec.policyName", ""),
    computed_column("ParamRef", _format_param_ref),
    AGE_COLUMN,
)
RUNTIME_CLASS_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, string_column("Handler", "handler", ""), AGE_COLUMN)


def _requested_duration(obj: dict) -> str:
    seconds = read_path(obj, "spec.expirationSeconds")
    return NONE if seconds is None else human_duration(seconds)


def _format_csr_conditions(obj: dict) -> str:
    """Return Pending, Approved or Denied, followed by Failed and Issued if they apply."""
    types = [c.get("type", "") for c in read_path(obj, "status.conditions", [])]
    shown = ["Denied"] if "Denied" in types else ["Approved"] if "Approved" in types else ["Pending"]
    if "Failed" in types:
        shown.append("Failed")
    if read_path(obj, "status.certificate"):
        shown.append("Issued")
    return ",".join(shown)


CERTIFICATE_SIGNING_REQUEST_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    AGE_COLUMN,
    string_column("SignerName", "spec.signerName"),
    string_column("Requestor", "spec.username", ""),
    computed_column("RequestedDuration", _requested_duration),
    computed_column("Condition", _format_csr_conditions),
)
CLUSTER_TRUST_BUNDLE_COLUMNS: tuple[Column, ...] = (NAME_COLUMN, string_column("SignerName", "spec.signerName"))
POD_CERTIFICATE_REQUEST_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("PodName", "spec.podName"),
    string_column("ServiceAccountName", "spec.serviceAccountName"),
    string_column("NodeName", "spec.nodeName"),
    string_column("SignerName", "spec.signerName"),
    computed_column("State", lambda obj: min(true_conditions(obj), default="Pending")),
)


def _dangling_condition_status(obj: dict) -> str:
    found = [c.get("status", "?") for c in read_path(obj, "status.conditions", []) if c.get("type") == "Dangling"]
    return found[0] if found else "?"


FLOW_SCHEMA_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("PriorityLevel", "spec.priorityLevelConfiguration.name"),
    integer_column("MatchingPrecedence", "spec.matchingPrecedence", type="string"),
    string_column("DistinguisherMethod", "spec.distinguisherMethod.type"),
    AGE_COLUMN,
    computed_column("MissingPL", _dangling_condition_status),
)


def _limited_priority_level_column(name: str, path: str) -> Column:
    return computed_column(name, lambda obj: read_path(obj, f"spec.limited.{path}", NONE))


PRIORITY_LEVEL_COLUMNS: tuple[Column, ...] = (
    NAME_COLUMN,
    string_column("Type", "spec.type", UNSET),
    _limited_priority_level_column("NominalConcurrencyShares", "nominalConcurrencyShares"),
    _limited_priority_level_column("Queues", "limitResponse.queuing.queues"),
    _limited_priority_level_column("HandSize", "limitResponse.queuing.handSize"),
    _limited_priority_level_column("QueueLengthLimit", "limitResponse.queuing.queueLengthLimit"),
    AGE_COLUMN,
)
