"""Tests for the validation of the pods/resize subresource."""

from typing import Any

from kubus.actors.apiserver.resources.kinds.pods.pod import validate_resize
from kubus.api import features
from tests.actors.apiserver.api_harness import pod, with_account, with_api


def spec(requests: dict[str, str], **more: Any) -> dict[str, Any]:
    return {"containers": [{"name": "c", "resources": {"requests": requests}, **more}], "restartPolicy": "Always"}


def paths(after: dict[str, Any], before: dict[str, Any]) -> list[str]:
    return [cause.field for cause in validate_resize(after, before)]


def test_cpu_and_memory_may_change() -> None:
    assert paths(spec({"cpu": "2", "memory": "1Gi"}), spec({"cpu": "1"})) == []


def test_other_resources_cannot_be_resized() -> None:
    after, before = spec({"example.com/gpu": "2"}), spec({"example.com/gpu": "1"})
    assert paths(after, before) == ["spec"]
    assert paths(spec({"cpu": "1"}), spec({"cpu": "1", "memory": "1"})) == ["spec.containers[0].resources.requests"]


def test_only_sidecar_init_containers_can_be_resized_without_the_gate() -> None:
    def with_init(cpu: str, **more: Any) -> dict[str, Any]:
        return {"initContainers": spec({"cpu": cpu}, **more)["containers"], "restartPolicy": "Always"}

    assert paths(with_init("2"), with_init("1")) == []
    with features.using(features.FeatureSet.of("1.35")):
        assert paths(with_init("2"), with_init("1")) == ["spec"]
    assert paths(with_init("2", restartPolicy="Always"), with_init("1", restartPolicy="Always")) == []
    restarts = {"resizePolicy": [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]}
    assert paths(with_init("2", **restarts), with_init("1", **restarts)) == ["spec.initContainers[0]"]
    assert paths(with_init("1", **restarts), with_init("1", **restarts)) == []


def test_resize_policy_cannot_change() -> None:
    policy = [{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]
    assert paths(spec({"cpu": "1"}, resizePolicy=policy), spec({"cpu": "1"})) == ["spec"]


def test_every_reordered_container_is_named() -> None:
    def named(*names: str) -> dict[str, Any]:
        return {"containers": [{"name": name} for name in names]}

    assert paths(named("b", "a", "c"), named("a", "b", "c")) == ["spec.containers[0].name", "spec.containers[1].name"]


def test_pod_level_resources_can_be_added_but_not_removed() -> None:
    plain = spec({"cpu": "1"})
    limited = plain | {"resources": {"requests": {"cpu": "1"}, "limits": {"cpu": "2"}}}
    assert paths(limited, plain) == []
    assert paths(plain, limited) == ["spec.resources"]
    assert paths(plain | {"resources": {"requests": {"cpu": "1"}}}, limited) == ["spec.resources.limits"]


def test_all_faults_of_a_resize_are_reported_together() -> None:
    causes = validate_resize(spec({}), spec({"cpu": "1", "memory": "1Gi"}))
    assert [cause.message.rpartition(": ")[2] for cause in causes] == [
        "Pod QOS Class may not change as a result of resizing",
        "resource requests cannot be removed",
    ]


@with_api()
async def test_pod_level_limits_that_a_resize_adds_are_defaulted_as_in_a_new_pod(api):
    pods, requests = "/api/v1/namespaces/default/pods", {"cpu": "50m", "memory": "20Mi"}
    await with_account(api)
    await api.must(
        "POST", pods, pod("p", containers=[{"name": "c", "image": "c", "resources": {"requests": requests}}])
    )
    status, answer = await api.patch(f"{pods}/p/resize", {"spec": {"resources": {"limits": {"memory": "10Mi"}}}})
    assert status == 422, answer
    limits = {"cpu": "500m", "memory": "100Mi"}
    status, answer = await api.patch(f"{pods}/p/resize", {"spec": {"resources": {"limits": limits}}})
    assert (status, answer["spec"]["resources"]) == (200, {"limits": limits, "requests": requests})
