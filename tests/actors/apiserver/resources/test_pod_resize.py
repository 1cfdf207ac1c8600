"""Tests for the validation of the pods/resize subresource."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.pod import validate_resize
from kubus.api import features


def spec(requests: dict[str, str], **more: Any) -> dict[str, Any]:
    return {"containers": [{"name": "c", "resources": {"requests": requests}, **more}], "restartPolicy": "Always"}


def paths(after: dict[str, Any], before: dict[str, Any]) -> list[str]:
    return [cause.field for cause in validate_resize(after, before)]


def test_cpu_and_memory_may_change() -> None:
    assert paths(spec({"cpu": "2", "memory": "1Gi"}), spec({"cpu": "1"})) == []


def test_other_resources_cannot_be_resized() -> None:
    after, before = spec({"example.com/gpu": "2"}), spec({"example.com/gpu": "1"})
    assert paths(after, before) == ["spec.containers[0].resources.requests[example.com/gpu]"]
    assert paths(spec({"cpu": "1"}), spec({"cpu": "1", "memory": "1"})) == ["spec.containers[0].resources.requests"]


def test_only_sidecar_init_containers_can_be_resized_without_the_gate() -> None:
    def with_init(cpu: str, **more: Any) -> dict[str, Any]:
        return {"initContainers": spec({"cpu": cpu}, **more)["containers"], "restartPolicy": "Always"}

    assert paths(with_init("2"), with_init("1")) == []
    with features.using(features.FeatureSet.of("1.35")):
        assert paths(with_init("2"), with_init("1")) == ["spec.initContainers[0].resources"]
    assert paths(with_init("2", restartPolicy="Always"), with_init("1", restartPolicy="Always")) == []


def test_resize_policy_cannot_change() -> None:
    policy = [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]
    assert paths(spec({"cpu": "1"}, resizePolicy=policy), spec({"cpu": "1"})) == ["spec"]
