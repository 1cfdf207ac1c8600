"""The resources that a Pod holds during a resize."""

from typing import Any

import pytest

from kubus.api.objects.held_resources import held_spec
from kubus.api.objects.quota.amounts import to_resource_list
from kubus.api.objects.quota.usage import usage

GIVEN = {"requests": {"cpu": "1"}, "limits": {"cpu": "2"}}
REQUESTED = {"requests": {"cpu": "5"}, "limits": {"cpu": "6"}}


def resized(requested: dict[str, Any], given: dict[str, Any], reason: str = "", of: int = 2) -> dict[str, Any]:
    container_status = {"name": "c", "resources": given, "allocatedResources": given["requests"]}
    pending = [{"type": "PodResizePending", "reason": reason, "observedGeneration": of}] if reason else []
    return {
        "metadata": {"name": "p", "generation": 2},
        "spec": {"containers": [{"name": "c", "resources": requested}, {"name": "new"}]},
        "status": {"phase": "Running", "conditions": pending, "containerStatuses": [container_status]},
    }


@pytest.mark.parametrize(
    ("pod", "held"),
    [
        (resized(REQUESTED, GIVEN, "Infeasible"), GIVEN),
        (resized(REQUESTED, GIVEN, "Infeasible", of=1), REQUESTED),  # the condition is for an earlier generation
        (resized(REQUESTED, GIVEN, "Deferred"), REQUESTED),  # it waits for this room, and nobody else gets it
        (resized(REQUESTED, GIVEN), REQUESTED),
        (resized(GIVEN, REQUESTED), REQUESTED),  # not given back yet
        (resized(GIVEN, {**GIVEN, "requests": {"cpu": "1000m"}}), GIVEN),
    ],
)
def test_resources_held_by_a_container(pod: dict[str, Any], held: dict[str, Any]) -> None:
    assert held_spec(pod)["containers"][0]["resources"] == held
    used = to_resource_list(usage("pods", pod, 0.0))
    assert (used["requests.cpu"], used["limits.cpu"]) == (held["requests"]["cpu"], held["limits"]["cpu"])


def test_pod_without_a_resize_is_not_copied() -> None:
    pod = resized(GIVEN, GIVEN)
    assert held_spec(pod) is pod["spec"]
    assert held_spec({"spec": pod["spec"]}) is pod["spec"]


def test_a_pod_as_a_whole() -> None:
    pod = resized(GIVEN, GIVEN, "Infeasible")
    pod["spec"]["resources"] = REQUESTED
    pod["status"] |= {"resources": GIVEN, "allocatedResources": GIVEN["requests"]}
    assert held_spec(pod)["resources"] == GIVEN
