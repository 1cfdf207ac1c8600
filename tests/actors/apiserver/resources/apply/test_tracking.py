"""Tests for managedFields on create and update requests."""

import pytest

from kubus.actors.apiserver.resources.apply import managers
from kubus.actors.apiserver.resources.apply.kind_types import merge_type_for_kind
from kubus.actors.apiserver.resources.apply.tracking import differs_only_in_timestamps
from kubus.api.errors import ApiError
from tests.actors.apiserver.resources.apply.appliers import Applied
from tests.actors.apiserver.resources.objects import MINIMAL, created

LABELS = "f:labels"


def test_the_creator_owns_what_it_sets():
    live = Applied()
    live.create("kubectl-create", "{metadata: {labels: {a: b}}, data: {k: v}}")
    (entry,) = live.entries
    assert entry == {
        "manager": "kubectl-create",
        "operation": "Update",
        "apiVersion": "v1",
        "time": "2026-05-01T12:00:01Z",
        "fieldsType": "FieldsV1",
        "fieldsV1": {"f:metadata": {LABELS: {".": {}, "f:a": {}}}, "f:data": {".": {}, "f:k": {}}},
    }


def test_deployment_managed_fields_match_kubernetes():
    live = Applied("Deployment")
    live.create("kubectl", created("Deployment"))
    assert live.entries[0]["fieldsV1"]["f:spec"] == {
        "f:progressDeadlineSeconds": {},
        "f:replicas": {},
        "f:revisionHistoryLimit": {},
        "f:selector": {},
        "f:strategy": {"f:rollingUpdate": {".": {}, "f:maxSurge": {}, "f:maxUnavailable": {}}, "f:type": {}},
        "f:template": {
            "f:metadata": {LABELS: {".": {}, "f:app": {}}},
            "f:spec": {
                "f:containers": {
                    'k:{"name":"c"}': {
                        ".": {},
                        "f:image": {},
                        "f:imagePullPolicy": {},
                        "f:name": {},
                        "f:resources": {},
                        "f:terminationMessagePath": {},
                        "f:terminationMessagePolicy": {},
                    }
                },
                "f:dnsPolicy": {},
                "f:restartPolicy": {},
                "f:schedulerName": {},
                "f:securityContext": {},
                "f:terminationGracePeriodSeconds": {},
            },
        },
    }


def test_creator_does_not_own_the_status():
    live = Applied("Deployment")
    live.create("kubectl", {**created("Deployment"), "status": {"replicas": 3}})
    assert "f:status" not in live.entries[0]["fieldsV1"]


def test_update_takes_ownership_of_changed_fields():
    live = Applied()
    live.create("one", "{data: {a: '1', b: '2', c: '3'}}")
    live.update("two", data={"a": "1", "b": "x", "d": "4"})
    assert live.owned("one", "Update") == [".data", ".data.a"]
    assert live.owned("two", "Update") == [".data.b", ".data.d"]
    live.update("two", data={"a": "1"})
    assert live.owned("two", "Update") == [], "an entry that owns nothing goes"


def test_an_update_that_changes_nothing_changes_no_entry():
    live = Applied()
    live.create("one", "{data: {a: '1'}}")
    before = live.obj
    live.update("two")
    assert live.obj is before
    live.update("two", metadata={"managedFields": None})
    assert live.obj is before


def test_writes_of_one_manager_share_an_entry_and_its_time_is_the_last():
    live = Applied()
    live.create("one", "{data: {a: '1'}}")
    live.update("one", data={"a": "1", "b": "2"})
    (entry,) = live.entries
    assert entry["time"] == "2026-05-01T12:00:02Z"
    assert live.owned("one", "Update") == [".data", ".data.a", ".data.b"]


def test_a_subresource_has_entries_of_its_own():
    live = Applied("Deployment")
    live.create("kubectl", created("Deployment"))
    status = {"replicas": 1, "conditions": [{"type": "Available", "status": "True"}]}
    live.update("kube-controller-manager", "status", status=status)
    assert live.owned("kube-controller-manager", "Update", "status") == [
        ".status.conditions",
        '.status.conditions[type="Available"]',
        '.status.conditions[type="Available"].lastTransitionTime',
        '.status.conditions[type="Available"].lastUpdateTime',
        '.status.conditions[type="Available"].status',
        '.status.conditions[type="Available"].type',
        ".status.replicas",
    ]
    live.update("x", "status", metadata={"managedFields": []}, status=status | {"replicas": 2})
    assert live.entries, "the entries are not for a subresource to reset"


@pytest.mark.parametrize("reset", [[], [{}]])
def test_resetting_managed_fields_stops_tracking(reset):
    live = Applied()
    live.create("one", "{data: {a: '1'}}")
    live.update("one", metadata={"managedFields": reset})
    assert live.entries == [] and "managedFields" not in live.obj["metadata"]
    live.update("one", data={"a": "2"})
    assert live.entries == []


def test_client_can_set_managed_fields():
    live = Applied()
    live.create("one", "{data: {a: '1'}}")
    own = {
        "manager": "me", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1",
        "fieldsV1": {"f:data": {"f:a": {".": {}}}},
    }  # fmt: skip
    live.update("one", metadata={"managedFields": [own]})
    assert live.entries == [{**own, "fieldsV1": {"f:data": {"f:a": {}}}}]
    for unreadable in ({"fieldsV1": {"data": {}}}, {"operation": "Steal"}, {"fieldsType": "FieldsV2"}):
        live.update("one", metadata={"managedFields": [own | {"manager": "other"} | unreadable]})
        assert live.owned("me") == [".data.a"], "those of before stay"


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"manager": "m" * 129}, "Too long"),
        ({"manager": "a\nb"}, "invalid character U+000A (at position 1)"),
        ({"subresource": "s" * 257}, "Too long"),
    ],
)
def test_invalid_managed_fields_are_rejected(entry, message):
    live = Applied()
    live.create("one", "{data: {a: '1'}}")
    whole = {"manager": "me", "operation": "Apply", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": {}}
    with pytest.raises(ApiError) as refused:
        live.update("one", metadata={"managedFields": [whole | entry]})
    assert refused.value.reason == "Invalid" and message in refused.value.message


def test_oldest_update_entries_are_merged():
    live = Applied()
    live.create("m00", {"data": {"k00": "0"}})
    for i in range(1, 15):
        live.update(f"m{i:02}", data={**live.obj["data"], f"k{i:02}": "0"})
    names = [entry["manager"] for entry in live.entries]
    assert names == [managers.ANCIENT_CHANGES_MANAGER, *(f"m{i:02}" for i in range(6, 15))]
    assert live.owned(managers.ANCIENT_CHANGES_MANAGER, "Update") == [".data", *(f".data.k{i:02}" for i in range(6))]
    assert live.entries[0]["time"] == "2026-05-01T12:00:06Z"


def test_appliers_are_not_counted_as_old_updates():
    live = Applied()
    for i in range(15):
        live.apply(f"m{i:02}", {"data": {f"k{i:02}": "0"}})
    assert len(live.entries) == 15


def test_a_manager_is_named_by_parameter_or_user_agent():
    assert managers.manager_name("given", "kubectl/v1.37") == "given"
    assert managers.manager_name("", "kubectl/v1.37 (linux)") == "kubectl"
    assert managers.manager_name("", "a\x00b" + "x" * 200) == "ab" + "x" * 126
    live = Applied()
    live.create("", "{data: {a: '1'}}")
    assert live.entries[0]["manager"] == "unknown"


def test_change_detection_distinguishes_one_from_true():
    old = {"kind": "W", "apiVersion": "v1", "metadata": {"name": "a"}, "spec": {"a": 1}}
    assert differs_only_in_timestamps({**old, "spec": {"a": 1}}, old)
    assert not differs_only_in_timestamps({**old, "spec": {"a": True}}, old)
    assert not differs_only_in_timestamps({**old, "spec": {"a": 1.0}}, old)


@pytest.mark.parametrize("kind", sorted(MINIMAL))
def test_creator_owns_fields_that_differ_from_a_blank_object(kind):
    obj = created(kind)
    obj["metadata"] |= {"labels": {"a": "b"}, "finalizers": ["x/y"], "annotations": {}}
    obj["status"] = {"conditions": [{"type": "Ready"}]}
    of = merge_type_for_kind(obj["apiVersion"], kind)
    assert of.fields_set_on_create(obj) == of.compare({}, obj)[0]
    assert of.fields_set_on_create(of.zeros) == {}
    odd = {**obj, "metadata": {**obj["metadata"], "labels": None}, "status": 1}
    assert of.fields_set_on_create(odd) == of.compare({}, odd)[0]
