"""`diagnose`, which chooses the rule for a kind, and the rules for deletions and for kinds without one of their own."""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, cast

from kubus.api.meta import is_terminating
from kubus.diagnosis.controllers import mappings, status_of, unobserved_generation
from kubus.diagnosis.facts import GRACE_S, Facts
from kubus.diagnosis.jobs import diagnose_cron_job
from kubus.diagnosis.model import Diagnosis, amended, because, failed, joined, progressing, working, worst
from kubus.diagnosis.ownership import (
    POD_OWNERS,
    WORKLOAD_RESOURCES,
    pod_labels,
    pods_of,
    top_owner,
    type_of,
    without_dependents,
)
from kubus.diagnosis.pods import describe_deletion, diagnose_pod
from kubus.diagnosis.references import diagnose_claim
from kubus.diagnosis.resources import CRDS
from kubus.diagnosis.scheduling import diagnose_node
from kubus.diagnosis.services import diagnose_ingress, diagnose_service
from kubus.diagnosis.traffic import follow_traffic
from kubus.diagnosis.waits import describe_waits, explain_blocker
from kubus.diagnosis.workloads import diagnose_autoscaler, diagnose_available_pods, diagnose_budget, diagnose_owner
from kubus.runtime.objects import ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Pod

__all__ = [
    "POD_OWNERS",
    "WORKLOAD_RESOURCES",
    "diagnose",
    "diagnose_available_pods",
    "pod_labels",
    "pods_of",
    "top_owner",
    "type_of",
    "without_dependents",
]

DELETION_GRACE_S = GRACE_S + 30  # an object may wait for the default grace period of a Pod
CUSTOM_GROUPS = ("gateway.networking.k8s.io", "snapshot.storage.k8s.io")  # despite their domain
# The usual condition types of custom resources, and of built-in kinds without a rule of their own.
GOOD_CONDITIONS = ("Ready", "Available", "Established", "NamesAccepted", "Accepted", "Programmed", "ResolvedRefs")
BAD_CONDITIONS = ("Stalled", "Failed", "Degraded")


def diagnose(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    """Return whether an object of any kind works, and why not. Raises MissingFactsError."""
    diagnosis = _apply_rule(found, facts)
    return follow_traffic(diagnosis, facts) if facts.explains else diagnosis


def _apply_rule(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    if type_of(found) == ("v1", "Pod"):
        return diagnose_pod(cast("Pod", found), facts)
    if is_terminating(found):
        return _diagnose_deletion(found, facts)
    rule = _RULES.get((found["apiVersion"].rpartition("/")[0], found["kind"]), _diagnose_by_convention)
    return unobserved_generation(found, facts) or rule(found, facts)


def _diagnose_deletion(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    metadata, text = found["metadata"], describe_deletion(found)
    if not facts.explains:
        return progressing(found, text)
    if type_of(found) == ("v1", "Namespace"):
        conditions = mappings(status_of(found).get("conditions"))
        text = joined(text, "; ".join(each.get("message", "") for each in conditions if each["status"] == "True"))
    own = failed(found, text, when=facts.age_s(metadata["deletionTimestamp"]) > DELETION_GRACE_S)
    return because(amended(own, *describe_waits(found, facts)), explain_blocker(found, facts))


def _diagnose_by_convention(found: ReadOnlyObject, facts: Facts) -> Diagnosis:
    """Use the conditions that most controllers write. A custom resource also depends on the workloads that it owns."""
    own = worst(_reported_problems(found))
    if own is None and any(each.get("type") == "Ready" for each in mappings(status_of(found).get("conditions"))):
        return working(found, "it is ready")
    group, cause = found["apiVersion"].rpartition("/")[0], None
    if "." in group and (not group.endswith(".k8s.io") or group in CUSTOM_GROUPS):
        owned = [each for name in (*POD_OWNERS.values(), "pods") for each in facts.owned(found, name)]
        cause = worst(facts.map(_apply_rule, owned))
        if not (found.get("status") or owned) and _expects_status(found, facts):
            return progressing(found, joined("no controller has written its status", facts.current_warning(found)))
        if not (own or cause) and (warning := facts.current_warning(found)):
            return working(found, f"it reports no problem, but its latest Event is a warning: {warning}")
    return because(own or working(found, "an object of it does not work" if cause else "it reports no problem"), cause)


def _expects_status(found: ReadOnlyObject, facts: Facts) -> bool:
    """A kind without a status is only data, like a ConfigMap."""
    for spec in (each["spec"] for each in facts.select(CRDS)):
        for version in spec["versions"] or ():
            if (f"{spec['group']}/{version['name']}", spec["names"]["kind"]) == type_of(found):
                schema = (version.get("schema") or {}).get("openAPIV3Schema") or {}
                return "status" in (version.get("subresources") or {}) or "status" in (schema.get("properties") or {})
    return False


def _reported_problems(found: ReadOnlyObject) -> Iterator[Diagnosis]:
    status = status_of(found)
    for part in (status, *mappings(status.get("parents"))):  # a route of Gateway API has a status for each parent
        for each in mappings(part.get("conditions")):
            kind, value, observed = each.get("type"), str(each.get("status")), each.get("observedGeneration")
            text = joined(f"its condition {kind} is {value}", each.get("reason"), each.get("message"))
            is_stale = isinstance(observed, int) and observed < found["metadata"].get("generation", 0)
            if kind in GOOD_CONDITIONS and is_stale:
                yield progressing(found, f"its condition {kind} is for the earlier generation {observed}")
            elif kind in ((*BAD_CONDITIONS, "Reconciling") if value == "True" else GOOD_CONDITIONS):
                yield failed(found, text, when=kind in BAD_CONDITIONS and not is_stale)
    if (state := status.get("phase")) in ("Pending", "Failed", "Error"):
        yield failed(found, joined(f"its phase is {state}", status.get("message")), when=state != "Pending")


_RULES: dict[tuple[str, str], Callable[[Any, Facts], Diagnosis]] = {  # by API group and kind
    **{(version.rpartition("/")[0], kind): diagnose_owner for version, kind in POD_OWNERS},
    ("", "Node"): diagnose_node,
    ("", "PersistentVolumeClaim"): diagnose_claim,
    ("", "Service"): diagnose_service,
    ("batch", "CronJob"): diagnose_cron_job,
    ("autoscaling", "HorizontalPodAutoscaler"): diagnose_autoscaler,
    ("networking.k8s.io", "Ingress"): diagnose_ingress,
    ("policy", "PodDisruptionBudget"): diagnose_budget,
}
