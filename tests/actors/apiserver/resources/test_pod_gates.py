"""Tests for updates of Pods with scheduling gates."""

from typing import Any

import pytest

from kubus.api.errors import ApiError
from tests.actors.apiserver.resources.objects import causes, created, updated

Object = dict[str, Any]

TERMS = "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms"
SSD, ZONE = ({"key": key, "operator": "Exists"} for key in ("ssd", "zone"))
LIKES_SSD = {
    "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "preference": {"matchExpressions": [SSD]}}]
}
WITH_WEB = {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]}


def on(*terms: list[Object]) -> Object:
    return {"requiredDuringSchedulingIgnoredDuringExecution": {
        "nodeSelectorTerms": [{"matchExpressions": term} for term in terms]}}  # fmt: skip


def gated(node: Object | None = None) -> Object:
    spec: Object = {"containers": [{"name": "c", "image": "i"}], "schedulingGates": [{"name": "a/b"}, {"name": "a/c"}]}
    spec["nodeSelector"] = {"disk": "ssd"}
    return created(
        "Pod", {"metadata": {"name": "p"}, "spec": spec | ({"affinity": {"nodeAffinity": node}} if node else {})}
    )


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (None, on([SSD], [ZONE])),
        (on([SSD]), on([SSD, ZONE])),
        (on([SSD]), on([SSD]) | LIKES_SSD),
        (LIKES_SSD, on([ZONE])),
    ],
)
def test_gated_pod_placement_can_be_narrowed(before: Object | None, after: Object) -> None:
    changed = updated("Pod", gated(before), spec__affinity={"nodeAffinity": after})
    assert changed["spec"]["affinity"]["nodeAffinity"] == after


@pytest.mark.parametrize(
    ("change", "field", "message"),
    [
        ({"affinity": {"nodeAffinity": on([SSD], [ZONE])}}, TERMS, "no additions/deletions to non-empty"),
        ({"affinity": None}, TERMS, "no additions/deletions to non-empty"),
        ({"affinity": {"nodeAffinity": on([ZONE])}}, f"{TERMS}[0]", "only additions are allowed"),
        ({"affinity": {"nodeAffinity": on([SSD]), "podAffinity": WITH_WEB}}, "spec", '+  "PodAffinity": {'),
        ({"nodeSelector": {"disk": "hdd"}}, "spec.nodeSelector", "only additions to spec.nodeSelector are allowed"),
        (
            {"schedulingGates": [{"name": "a/b"}, {"name": "x/y"}]},
            "spec.schedulingGates[1].name",
            "only deletion is allowed, but found new scheduling gate 'x/y'",
        ),
    ],
)
def test_other_changes_to_gated_pod_are_rejected(change: Object, field: str, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        updated("Pod", gated(on([SSD])), **{f"spec__{name}": value for name, value in change.items()})
    assert message in causes(caught.value)[field]
