"""Table columns for CertificateSigningRequests, FlowSchemas and PriorityLevelConfigurations."""

from kubus.actors.apiserver.resources.columns.cells import AGE, NAME, NONE, UNSET, computed, number, read, text
from kubus.actors.apiserver.resources.columns.durations import human_duration
from kubus.actors.apiserver.resources.resource import Column


def _count(name: str, path: str) -> Column:
    return Column(name, lambda obj, now: len(read(obj, path, None) or ()), type="integer")


def _param_kind(obj: dict) -> str:
    kind = read(obj, "spec.paramKind")
    return f"{kind.get('apiVersion', '')}/{kind.get('kind', '')}" if kind else UNSET


def _param_ref(obj: dict) -> str:
    reference = read(obj, "spec.paramRef")
    if not reference:
        return UNSET
    name = reference.get("name") or "*"
    return f"{reference['namespace']}/{name}" if reference.get("namespace") else name


WEBHOOK_CONFIGURATION: tuple[Column, ...] = (NAME, _count("Webhooks", "webhooks"), AGE)
VALIDATING_POLICY: tuple[Column, ...] = (
    NAME,
    _count("Validations", "spec.validations"),
    computed("ParamKind", _param_kind),
    AGE,
)
MUTATING_POLICY: tuple[Column, ...] = (
    NAME,
    _count("Mutations", "spec.mutations"),
    computed("ParamKind", _param_kind),
    AGE,
)
POLICY_BINDING: tuple[Column, ...] = (
    NAME,
    text("PolicyName", "spec.policyName", ""),
    computed("ParamRef", _param_ref),
    AGE,
)
RUNTIME_CLASS: tuple[Column, ...] = (NAME, text("Handler", "handler", ""), AGE)


def _requested_duration(obj: dict) -> str:
    seconds = read(obj, "spec.expirationSeconds")
    return NONE if seconds is None else human_duration(seconds)


def _condition(obj: dict) -> str:
    """Return Pending, Approved or Denied, followed by Failed and Issued if they apply."""
    types = [c.get("type", "") for c in read(obj, "status.conditions", [])]
    shown = ["Denied"] if "Denied" in types else ["Approved"] if "Approved" in types else ["Pending"]
    if "Failed" in types:
        shown.append("Failed")
    if read(obj, "status.certificate"):
        shown.append("Issued")
    return ",".join(shown)


CERTIFICATE_SIGNING_REQUEST: tuple[Column, ...] = (
    NAME,
    AGE,
    text("SignerName", "spec.signerName"),
    text("Requestor", "spec.username", ""),
    computed("RequestedDuration", _requested_duration),
    computed("Condition", _condition),
)


def _missing_level(obj: dict) -> str:
    found = [c.get("status", "?") for c in read(obj, "status.conditions", []) if c.get("type") == "Dangling"]
    return found[0] if found else "?"


FLOW_SCHEMA: tuple[Column, ...] = (
    NAME,
    text("PriorityLevel", "spec.priorityLevelConfiguration.name"),
    number("MatchingPrecedence", "spec.matchingPrecedence"),
    text("DistinguisherMethod", "spec.distinguisherMethod.type"),
    AGE,
    computed("MissingPL", _missing_level),
)


def _of_limited(name: str, path: str) -> Column:
    def value(obj: dict) -> str:
        found = read(obj, f"spec.limited.{path}")
        return NONE if found is None else str(found)

    return computed(name, value)


PRIORITY_LEVEL: tuple[Column, ...] = (
    NAME,
    text("Type", "spec.type", UNSET),
    _of_limited("NominalConcurrencyShares", "nominalConcurrencyShares"),
    _of_limited("Queues", "limitResponse.queuing.queues"),
    _of_limited("HandSize", "limitResponse.queuing.handSize"),
    _of_limited("QueueLengthLimit", "limitResponse.queuing.queueLengthLimit"),
    AGE,
)
