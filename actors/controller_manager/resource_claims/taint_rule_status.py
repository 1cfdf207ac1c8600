"""Computes the EvictionInProgress condition of a DeviceTaintRule.

A rule with the effect None is a dry run. Its condition reports what NoExecute would evict, once for each generation.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.objects.conditions import with_observed_condition
from kubus.api.meta import Object, get_condition, split_key

if TYPE_CHECKING:
    from kubus.api_types.resource_v1 import DeviceTaintRule


CONDITION = "EvictionInProgress"


class RuleImpact(NamedTuple):
    published_devices: int
    allocated_devices: int
    intolerant_pods: Collection[str]  # keys of the Pods that NoExecute evicts, now or when their toleration expires
    evicted_pods: int


def needs_status(rule: DeviceTaintRule) -> bool:
    reported = get_condition((rule.get("status") or {}).get("conditions"), CONDITION) or {}
    is_outdated = reported.get("observedGeneration") != rule["metadata"]["generation"]
    return is_outdated or rule["spec"]["taint"]["effect"] == "NoExecute"


def rule_status(rule: DeviceTaintRule, impact: RuleImpact, now_s: float) -> Object:
    effect, pending = rule["spec"]["taint"]["effect"], len(impact.intolerant_pods)
    pods = _count(pending, "pod")
    namespaces = _count(len({split_key(key)[0] for key in impact.intolerant_pods}), "namespace")
    status, reason, sentences = "False", f"Effect{effect}", []
    if effect == "None":
        reason = "NoEffect"
        sentences = [
            f"{_count(impact.published_devices, 'published device')} selected.",
            f"{_count(impact.allocated_devices, 'allocated device')} selected.",
            f"{pods} would be evicted in {namespaces} if the effect was NoExecute.",
            "This information will not be updated again. Recreate the DeviceTaintRule to trigger an update.",
        ]
    elif effect == "NoExecute" and pending:
        status, reason = "True", "PodsPendingEviction"
        sentences = [f"{pods} {'needs' if pending == 1 else 'need'} to be evicted in {namespaces}."]
    elif effect == "NoExecute":
        reason = "Completed" if impact.evicted_pods else "NotStarted"
    if impact.evicted_pods:
        sentences.append(f"{_count(impact.evicted_pods, 'pod')} evicted since starting the controller.")
    return with_observed_condition(rule, CONDITION, status, reason, " ".join(sentences), now_s)


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"
