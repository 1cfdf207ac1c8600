"""The resources that a Pod holds during a resize."""

from typing import Any

import pytest

from kubus.api.objects.held_resources import held_spec
from kubus.api.objects.quota.amounts import to_resource_list
from kubus.api.objects.quota.usage import usage

GIVEN = {"requests": {"cpu": "1"}, "limits": {"cpu": "2"}}
ASKED = {"requests": {"cpu": "5"}, "limits": {"cpu": "6"}}


def resized(asked: dict[str, Any], given: dict[str, Any], reason: str = "", of: int = 2) -> dict[str, Any]:
    told = {"name": "c", "resources": given, "allocatedResources": given["requests"]}
    pending = [{"type": "PodResizePending", "reason": reason, "observedGeneration": of}] if reason else []
    return {
        "metadata": {"name": "p", "generation": 2},
        "spec": {"containers": [{"name": "c", "resources": asked}, {"name": "new"}]},
        "status": {"phase": "Running", "conditions": pending, "containerStatuses": [told]},
    }


@pytest.mark.parametrize(
    ("pod", "held"),
    [
        (resized(ASKED, GIVEN, "Infeasible"), GIVEN),
        (resized(ASKED, GIVEN, "Infeasible", of=1), ASKED),  # what was said of another spec
        (resized(ASKED, GIVEN, "Deferred"), ASKED),  # it waits for this room, and nobody else gets it
        (resized(ASKED, GIVEN), ASKED),
        (resized(GIVEN, ASKED), ASKED),  # not given back yet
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
    pod["spec"]["resources"] = ASKED
    pod["status"] |= {"resources": GIVEN, "allocatedResources": GIVEN["requests"]}
    assert held_spec(pod)["resources"] == GIVEN
