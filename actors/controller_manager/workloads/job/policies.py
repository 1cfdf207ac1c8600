"""Evaluates a Job's podFailurePolicy and successPolicy."""

import enum
from typing import TYPE_CHECKING, NamedTuple

from kubus.actors.controller_manager.workloads.job.indexes import IndexSet
from kubus.api.meta import condition_of, key_of

if TYPE_CHECKING:
    from kubus.api_types.batch_v1 import Job, PodFailurePolicyRule
    from kubus.api_types.core_v1 import Pod


class PodFailurePolicyAction(enum.StrEnum):
    """The action of a podFailurePolicy rule. COUNT applies if no rule matches."""

    COUNT = "Count"
    IGNORE = "Ignore"
    FAIL_INDEX = "FailIndex"
    FAIL_JOB = "FailJob"


class FailurePolicyMatch(NamedTuple):
    action: PodFailurePolicyAction
    message: str = ""


def match_failure_policy(job: Job, pod: Pod) -> FailurePolicyMatch:
    """Return the action and message of the first podFailurePolicy rule that matches a failed Pod."""
    for number, rule in enumerate((job["spec"].get("podFailurePolicy") or {}).get("rules") or ()):
        if reason := _match_exit_codes(rule, pod) or _match_pod_conditions(rule, pod):
            return FailurePolicyMatch(
                PodFailurePolicyAction(rule["action"]), f"{reason} matching {rule['action']} rule at index {number}"
            )
    return FailurePolicyMatch(PodFailurePolicyAction.COUNT)


def _match_exit_codes(rule: PodFailurePolicyRule, pod: Pod) -> str:
    wanted = rule.get("onExitCodes")
    if not wanted:
        return ""
    status = pod.get("status") or {}
    # The message names the first match, for which Kubernetes prefers the regular containers.
    for container in (*(status.get("containerStatuses") or ()), *(status.get("initContainerStatuses") or ())):
        terminated = (container.get("state") or {}).get("terminated")
        if wanted.get("containerName") not in (None, container["name"]) or not terminated or not terminated["exitCode"]:
            continue
        is_listed = terminated["exitCode"] in (wanted["values"] or ())
        if is_listed == (wanted["operator"] == "In"):
            return f"Container {container['name']} for pod {key_of(pod)} failed with exit code {terminated['exitCode']}"
    return ""


def _match_pod_conditions(rule: PodFailurePolicyRule, pod: Pod) -> str:
    for wanted in rule.get("onPodConditions") or ():
        found = condition_of(pod, wanted["type"])
        if found is not None and found.get("status") == wanted.get("status", "True"):
            return f"Pod {key_of(pod)} has condition {wanted['type']}"
    return ""


def match_success_policy(job: Job, succeeded: IndexSet, completions: int) -> str:
    """Return a message for the first successPolicy rule that is met, or "" if none is."""
    for number, rule in enumerate((job["spec"].get("successPolicy") or {}).get("rules") or ()):
        wanted = rule.get("succeededIndexes")
        indexes = IndexSet.parse(wanted, completions) if wanted is not None else IndexSet([(0, completions - 1)])
        count = rule.get("succeededCount")
        if indexes.intersection_size(succeeded) >= (len(indexes) if count is None else count):
            return f"Matched rules at index {number}"
    return ""
