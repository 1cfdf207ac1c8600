"""What the controller of an object reports: the generation that it has seen, refused requests and lost Pods."""

import re
from typing import TYPE_CHECKING

from kubus.api.meta import key_of
from kubus.api.objects.pods import is_active
from kubus.diagnosis.facts import GRACE_S, RECENT_S, Facts, created_s, namespace_of
from kubus.diagnosis.model import Diagnosis, failed, joined, listed
from kubus.diagnosis.ownership import WORKLOAD_RESOURCES, type_of
from kubus.diagnosis.resources import EVENTS, NODES, PODS
from kubus.diagnosis.scheduling import format_taint
from kubus.runtime.objects import Object, ReadOnlyObject

if TYPE_CHECKING:
    from kubus.api_types.core_v1 import Event

REFUSAL_GRACE_S = 2 * GRACE_S  # a controller doubles its delay, so it can take as long again to notice a remedy
MIN_CALM_S = 2 * GRACE_S  # without a lost Pod; the kubelet needs two measurements of a Pod's usage to evict it
MAX_NAME_PREFIX = 58  # the API server cuts `generateName` to this length
# The reasons of the Events with which the cluster ends or rejects a Pod. A deletion, drain or rollout has none of them.
_LOSS_REASON = re.compile("Evicted|Preempt|OutOf|SysctlForbidden|NodeAffinity|NodePorts|UnexpectedAdmission|AppArmor")
_ROUTINE_REASONS = "Scheduled FailedScheduling Pulling Pulled Created Started Killing Unhealthy Failed BackOff"
_UNUSUAL_POD_EVENTS = ",".join(["involvedObject.kind=Pod", *(f"reason!={each}" for each in _ROUTINE_REASONS.split())])


def status_of(found: ReadOnlyObject) -> Object:
    """The status of a custom resource can have any type."""
    return status if isinstance(status := found.get("status"), dict) else {}


def mappings(items: object) -> list[Object]:
    return [each for each in items if isinstance(each, dict)] if isinstance(items, list) else []


def unobserved_generation(found: ReadOnlyObject, facts: Facts) -> Diagnosis | None:
    observed = status_of(found).get("observedGeneration", 0 if type_of(found) in WORKLOAD_RESOURCES else None)
    generation = found["metadata"].get("generation", 0)
    if not isinstance(observed, int) or observed >= generation:
        return None
    warning = facts.current_warning(found)  # a controller that fails may not get to write the status
    text = warning or f"its controller has not observed generation {generation}"
    return failed(found, text, when=bool(warning) and not observed and _is_refusal_overdue(found, facts))


def creation_failure(owner: ReadOnlyObject, facts: Facts, message: str | None = None) -> Diagnosis | None:
    """Return why a controller's requests are refused, for example by a quota or an admission webhook."""
    if not message and facts.explains:
        events = [each for each in facts.events(owner) if each.get("reason") in ("FailedCreate", "SuccessfulCreate")]
        message = events[0].get("message") if events and events[0]["reason"] == "FailedCreate" else None
    return failed(owner, message, when=_is_refusal_overdue(owner, facts)) if message else None


def _is_refusal_overdue(owner: ReadOnlyObject, facts: Facts) -> bool:
    conditions = mappings(status_of(owner).get("conditions")) if type_of(owner) in WORKLOAD_RESOURCES else []
    since = next((each.get("lastTransitionTime") for each in conditions if each["type"] == "ReplicaFailure"), None)
    return facts.age_s(since or owner["metadata"].get("creationTimestamp")) > REFUSAL_GRACE_S


def lost_pods(owner: ReadOnlyObject, facts: Facts) -> list[Event]:
    """Return an Event for each Pod that the cluster has recently taken from its direct owner, oldest first."""
    own_name = re.compile(re.escape(f"{owner['metadata']['name']}-"[:MAX_NAME_PREFIX]) + r"(\d+|[a-z\d]{5})")
    losses = {
        event["involvedObject"].get("uid"): event
        for event in facts.select(EVENTS, namespace_of(owner), _UNUSUAL_POD_EVENTS)
        if own_name.fullmatch(event["involvedObject"].get("name", "")) and created_s(event) >= created_s(owner)
        if facts.age_s(event["metadata"].get("creationTimestamp")) < RECENT_S
        if _LOSS_REASON.match(event.get("reason", "")) or (_is_taint_eviction(event) and _evicting_taints(owner, facts))
    }
    return sorted(losses.values(), key=created_s)


def _is_taint_eviction(event: Event) -> bool:
    return event.get("reason") == "TaintManagerEviction" and event.get("message", "").startswith("Marking")


def _evicting_taints(owner: ReadOnlyObject, facts: Facts) -> str:
    """Return the taints that threaten the replacements too. Pods that have left a failed node have recovered."""
    names = {pod["spec"].get("nodeName") for pod in facts.owned(owner, PODS) if is_active(pod)}
    taints = (
        taint for node in facts.select(NODES) if key_of(node) in names for taint in node["spec"].get("taints") or ()
    )
    return listed(format_taint(taint) for taint in taints if taint["effect"] == "NoExecute")


def explain_loss(event: Event, owner: ReadOnlyObject, facts: Facts) -> Diagnosis:
    message = event.get("message")
    if _is_taint_eviction(event):
        message = f"it has no toleration without tolerationSeconds for the taint {_evicting_taints(owner, facts)}"
    return failed({"kind": "Pod", "metadata": event["involvedObject"]}, joined(event["reason"], message))


def repeated_loss(owner: ReadOnlyObject, replicas: int, facts: Facts) -> Diagnosis | None:
    """Return the latest loss if replacements were lost too, until the Pods have lasted twice as long as those."""
    if not replicas or len(losses := lost_pods(owner, facts)) <= replicas:
        return None
    lifetime_s = created_s(losses[-1]) - created_s(losses[-1 - replicas])
    is_over = facts.age_s(losses[-1]["metadata"]["creationTimestamp"]) > max(2 * lifetime_s, MIN_CALM_S)
    return None if is_over else explain_loss(losses[-1], owner, facts)
