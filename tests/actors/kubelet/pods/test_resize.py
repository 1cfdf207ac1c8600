"""Tests for allocating, applying and reporting in-place Pod resizes."""

from typing import Any

from kubus.actors.kubelet.pods.resize import (
    ResizeState,
    desired_resources,
    needs_restart,
    pending_resize_reason,
    recover_allocation,
    with_resources,
)
from kubus.actors.kubelet.status.container_status import TerminationReason
from kubus.api import features
from tests.actors.kubelet.sample_pods import container, instance, pod, runtime


def pod_requesting(cpu: str, memory: str = "64Mi", **fields: Any) -> dict[str, Any]:
    amounts = {"cpu": cpu, "memory": memory}
    return pod(container("web", resources={"requests": amounts, "limits": amounts}, **fields))


def of(item: dict[str, Any]) -> dict[str, Any]:
    return item["spec"]["containers"][0]


RUNNING = runtime(instance(of(pod_requesting("100m"))))
NO_ROOM = TerminationReason("Deferred", "Node didn't have enough resource: cpu")


def resizing(status: dict[str, Any] | None = None) -> ResizeState:
    made = ResizeState()
    made.admit(pod_requesting("100m"), status or {}, {})
    made.record_resources_of_new_containers(RUNNING)
    return made


def test_unchanged_resources_need_no_resize() -> None:
    state = resizing()
    state.allocate(pod_requesting("100m"), lambda pod: NO_ROOM)
    assert state.pending_container_resizes(pod_requesting("100m"), RUNNING) == []
    assert state.conditions == {}
    assert not state.needs_retry


def test_resize_is_allocated_applied_and_reported() -> None:
    state, wanted = resizing(), pod_requesting("200m")
    state.allocate(wanted, lambda pod: None)
    (change,) = state.pending_container_resizes(wanted, RUNNING)
    assert (change.resources.cpu_quota_us, change.restarts) == (20_000, False)
    assert list(state.conditions) == ["PodResizeInProgress"]
    fields = state.container_resource_statuses(RUNNING)["web"]
    assert fields["allocatedResources"]["cpu"] == "200m"
    assert fields["resources"]["requests"]["cpu"] == "100m", "what it has, not what it will have"
    state.mark_applied(change)
    state.mark_pod_cgroup_resized()
    assert state.pending_container_resizes(wanted, RUNNING) == []
    assert state.conditions == {}
    assert state.container_resource_statuses(RUNNING)["web"]["resources"]["requests"]["cpu"] == "200m"


def test_exited_container_reports_its_allocated_resources() -> None:
    state, exited = resizing(), runtime(instance(of(pod_requesting("100m")), "exited"))
    state.allocate(pod_requesting("200m"), lambda pod: None)
    assert state.container_resource_statuses(exited)["web"]["resources"]["requests"]["cpu"] == "200m"


def test_resize_that_does_not_fit_is_deferred() -> None:
    state, wanted = resizing(), pod_requesting("900m")
    state.allocate(wanted, lambda pod: NO_ROOM)
    assert state.conditions == {"PodResizePending": ("Deferred", NO_ROOM.message)}
    assert state.needs_retry
    assert desired_resources(state.pod_with_allocated_resources(wanted)) == desired_resources(pod_requesting("100m")), (
        "it goes on with what it has"
    )
    state.allocate(wanted, lambda pod: None)
    assert len(state.pending_container_resizes(wanted, RUNNING)) == 1


def test_failed_resize_is_reported_and_retried() -> None:
    state, wanted = resizing(), pod_requesting("100m", "32Mi")
    state.allocate(wanted, lambda pod: None)
    state.pending_container_resizes(wanted, RUNNING)
    state.mark_failed("device or resource busy")
    assert state.conditions["PodResizeInProgress"] == ("Error", "device or resource busy")
    assert state.needs_retry


def test_resize_policy_can_require_a_restart() -> None:
    policy = [{"resourceName": "memory", "restartPolicy": "RestartContainer"}]
    item = of(pod_requesting("100m", resizePolicy=policy))
    assert needs_restart(item, item["resources"], of(pod_requesting("100m", "128Mi"))["resources"])
    assert not needs_restart(item, item["resources"], of(pod_requesting("200m"))["resources"])


def test_allocation_is_recovered_from_the_status_after_a_restart() -> None:
    status = {"containerStatuses": [{"name": "web", "resources": of(pod_requesting("300m"))["resources"]}]}
    saved = {"web": of(pod_requesting("400m"))["resources"]}
    assert recover_allocation(pod_requesting("100m"), status, saved)["web"]["requests"]["cpu"] == "300m"
    state = resizing(status)
    state.allocate(pod_requesting("100m"), lambda pod: None)
    assert len(state.pending_container_resizes(pod_requesting("100m"), RUNNING)) == 1


def test_resource_claims_are_preserved_after_a_restart() -> None:
    made = pod_requesting("100m")
    of(made)["resources"]["claims"] = [{"name": "gpu"}]
    state = ResizeState()
    state.admit(
        made, {"containerStatuses": [{"name": "web", "resources": of(pod_requesting("100m"))["resources"]}]}, {}
    )
    state.allocate(made, lambda pod: NO_ROOM)
    assert state.conditions == {}  # nothing of it has changed
    assert of(state.pod_with_allocated_resources(made))["resources"]["claims"] == [{"name": "gpu"}]


@features.using(features.FeatureSet.of("1.35"))
def test_without_the_gate_sidecars_are_resized_but_init_containers_are_not() -> None:
    made = pod(container("web"), inits=(container("s", restartPolicy="Always"), container("i")))
    assert set(desired_resources(made)) == {"web", "s"}
    given = with_resources(made, {"s": {"requests": {"cpu": "1"}}})
    assert given["spec"]["initContainers"][0]["resources"] == {"requests": {"cpu": "1"}}
    assert "resources" not in given["spec"]["containers"][0]


def test_infeasible_and_deferred_resizes_are_distinguished() -> None:
    text = "Pod was rejected: Node didn't have enough resource: cpu, requested: 9, used: {}, capacity: 4"
    never, later = TerminationReason("OutOfcpu", text.format(0)), TerminationReason("OutOfcpu", text.format(3))
    found = pending_resize_reason(pod(), never, never)
    assert found == TerminationReason("Infeasible", "Node didn't have enough capacity: cpu, requested: 9, capacity: 4")
    deferred = pending_resize_reason(pod(), None, later)
    assert deferred is not None
    assert deferred.reason == "Deferred"
    assert pending_resize_reason(pod(), None, None) is None


def test_pod_without_pod_level_resources_reports_the_totals_of_its_containers() -> None:
    limited = {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"cpu": "1", "memory": "64Mi"}}
    other = {"requests": {"cpu": "900m", "memory": "64Mi"}, "limits": {"memory": "128Mi"}}
    made, state = pod(container("a", resources=limited), container("b", resources=other)), ResizeState()
    state.admit(made, {}, {})
    requests = {"cpu": "1", "memory": "128Mi"}
    expected = {"allocatedResources": requests, "resources": {"requests": requests, "limits": {"memory": "192Mi"}}}
    assert state.pod_level_status(made) == expected
    with features.using(features.FeatureSet.of("1.35")):
        assert state.pod_level_status(made) == {}


def test_pod_level_resources_that_a_resize_adds_count_only_once_they_fit() -> None:
    state, wanted = resizing(), pod_requesting("100m")
    wanted["spec"]["resources"] = {"requests": {"cpu": "2"}}
    state.allocate(wanted, lambda pod: NO_ROOM)
    assert "resources" not in state.pod_with_allocated_resources(wanted)["spec"]
    assert state.pod_level_status(wanted)["allocatedResources"]["cpu"] == "100m"
    state.allocate(wanted, lambda pod: None)
    assert state.pod_level_status(wanted)["allocatedResources"] == {"cpu": "2"}
