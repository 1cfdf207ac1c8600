"""What a finding says, in which order, and which findings belong together."""

from dataclasses import replace

import pytest

from kubus.explore.changes import FIRST_ITEM, Change, FieldChange
from kubus.explore.conduct import ConductReport
from kubus.explore.excuses import VARIES, Excuse
from kubus.explore.report import Outcome, Report
from kubus.explore.samples import with_generated_steps
from kubus.explore.scenario import Scenario, Variant
from kubus.explore.states import MISSING, Difference
from tests.kubus.explore.scripts import on_each_spec, set_spec


def test_generated_changes_know_both_values():
    spec = {"replicas": 1, "text": "x" * 200 + " 7."}
    sample = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": spec}
    variants = with_generated_steps(Scenario([], [], []), [sample], [], 20).variants
    changes = {variant.field: str(variant.updated.change) for variant in variants}
    assert changes["spec.replicas"] == "spec.replicas from 1 to 2"
    assert changes["spec.text"] == f'spec.text from ...{"x" * 49} 7." to ...{"x" * 49} 8."'
    added = Change(("rules", FIRST_ITEM, "tls"), {}).applied_to({"rules": [{}]})
    assert str(added) == "rules[0].tls from not set to {}"


@pytest.mark.parametrize(
    ("fault", "text"),
    [
        ("update:2@size", 'an update of size from "b" to "a" ends'),
        ("update:3@size", 'an update of size from "c" to "b" ends'),
        ("500:2:patch:configmaps:default/a:1@size", '(500) (step 2 changes size from "b" to "c")'),
    ],
)
def test_a_finding_names_the_changed_field_and_both_values(explore, fault, text):
    def handle(api, previous):
        if not previous or api.spec_value == "c":
            api.write({"size": api.spec_value})

    create, value = set_spec("b"), "a" if fault == "update:2@size" else "c"
    updated = Scenario([], [create, set_spec(value), create], [], change=FieldChange("size", "b", value))
    variants = [Variant("size", updated, Scenario([], [set_spec(value)], []))]
    report = explore(on_each_spec(handle), step=create.work, variants=variants, replay=fault, patience_s=12)
    assert text in str(report.findings[0]) and text in report.conclusion()


def test_an_edit_names_its_field_and_both_values(explore):
    def script(api):
        api.store({"size": "1"})
        api.send("create", "b", code=201, changed=True, uid="b")
        yield 0.1

    (group,) = explore(script, fault="edited").to_confirm
    assert 'is edited by another client, which changes data.size from "1" to "edited"' in group.headline


def groups_of(*findings: tuple[str, str, Difference]) -> list[list[str]]:
    report = Report(
        [Outcome(fault, "", "finding", differences=(what,), cause=cause) for fault, cause, what in findings]
    )
    return [[finding.fault for finding in group.findings] for group in report.titled_groups().values()]


@pytest.mark.parametrize("cause", ["update", "rejected-update"])
def test_updates_that_leave_different_fields_behind_are_separate_findings(cause):
    image, replicas = (Difference("deployments.apps", "default/db", path, "differs") for path in ("image", "replicas"))
    faults = {"update:2@image": image, "update:2@replicas": replicas, "update:2@tag": image}
    groups = groups_of(*((fault, f"cause:{cause}:deployments.apps", what) for fault, what in faults.items()))
    assert groups == [["update:2@image", "update:2@tag"], ["update:2@replicas"]]


def test_different_objects_that_stay_deleted_are_separate_findings_unless_they_are_replicas():
    names = ("db-0", "db-1", "proxy")
    groups = groups_of(*((name, "cause:deleted:pods", Difference("pods", name, "", MISSING)) for name in names))
    assert groups == [["db-0", "db-1"], ["proxy"]]


def test_three_kinds_of_mishandling_one_object_are_no_race():
    missing, causes = Difference("secrets", "default/a", "", MISSING), ("interruption", "write-error", "read-error")
    assert len(groups_of(*((cause, f"cause:{cause}:secrets", missing) for cause in causes))) == 3


def test_advice_comes_before_details():
    def assert_order(text, *parts):
        assert sorted(parts, key=text.index) == list(parts)

    missing = (Difference("secrets", "default/a", "", MISSING),)
    finding = Outcome(
        "kill:1",
        "",
        "finding",
        "",
        missing,
        ("a write",),
        "a log",
        "a command",
        "cause:interruption:secrets",
        waited_s=12,
    )
    assert_order(str(finding), "is missing", "--patience", "a command", "a write", "a log")
    report = Report([finding, replace(finding, fault="kill:2")], conduct=ConductReport("", {}, {}, {}, []))
    report.advice, report.excuses = "To supply", {Excuse(VARIES, "pods", "a", "", 1)}
    text = report.conclusion(with_conduct=True)
    assert_order(text, "--patience", "--accepted", "Also kill:2", "To supply", "Excused", "Least RBAC", "failed: ")
