"""Each excuse covers its harmless trait, and not the damage right beside it."""

import itertools
from functools import partial

import pytest

from kubus.explore import excuses
from kubus.explore.report import FindingGroup, Outcome
from kubus.explore.scenario import Scenario
from kubus.explore.states import SURPLUS, Difference
from tests.kubus.explore.fake_testbed import WIDGETS
from tests.kubus.explore.scripts import explore_variants, on_each_spec, set_spec

TWO_STEPS = Scenario([], [set_spec("1"), set_spec("2")], [])
NUMBERS = itertools.count()


def timer(api, store, is_restart):
    store("early")
    yield 0.1 if is_restart else 30.0
    store("late")


def random_value(api, store, is_restart):
    store(str(next(NUMBERS)))
    yield 0.1


REASONS = {timer: excuses.TIMER, random_value: excuses.VARIES}


def test_a_write_that_is_lost_after_its_owner_has_finished_is_a_finding(explore):
    def handle(api, previous):
        store = partial(api.put, "tables", "t", verb="patch", metadata={"ownerReferences": [{"uid": "owner"}]})
        if "owner" not in api.stored:
            store(data={"location": "pending"})
            api.put(WIDGETS, "owner", status={"completionTime": "now"})
            if api.write({}):
                store(data={"location": "bucket"})
        api.write({})

    report = explore(on_each_spec(handle), step=set_spec("1").work, replay="kill:1:patch:configmaps:default/a:1")
    assert [difference.path for finding in report.findings for difference in finding.differences] == ["data.location"]


@pytest.mark.parametrize("trait", REASONS)
@pytest.mark.parametrize("damage", [None, ("1", "rows"), ("2", "rows"), ("2", "trait")])
def test_an_excuse_covers_one_field_in_one_step(explore, trait, damage):
    def script(api):
        is_restart = bool(api.spec_value)

        def store(value):
            data = {"trait": value, "rows": "kept"}
            if is_restart and damage and damage[0] == api.spec_value:
                data[damage[1]] = "wiped"
            api.put("tables", "t", verb="patch", metadata={"ownerReferences": [{"uid": "owner"}]}, data=data)

        api.send("list")
        while not api.spec_value:
            yield 0.1
        api.write({})
        for pause_s in trait(api, store, is_restart):
            until = api.now + pause_s
            while api.now < until and api.spec_value == "1":
                yield 0.1
        while api.spec_value == "1":
            yield 0.1
        store("final")

    report = explore(script, scenario=TWO_STEPS, replay="kill:1:patch:configmaps:default/a:1")
    found = [(each.after.split()[1], one.path[5:]) for each in report.findings for one in each.differences]
    assert found == ([damage] if damage else []) and report.verdict.passed == (not damage)
    assert f"step 1: tables default/t: data.trait ({REASONS[trait]})" in report.conclusion()


@pytest.mark.parametrize(("keeps_image", "verdict"), [(False, "passed"), (True, "finding")])
def test_an_update_compares_a_job_that_is_deleted_at_once(explore, keeps_image, verdict):
    def handle(api, previous):
        api.put("jobs.batch", "work", verb="create", spec={"image": (keeps_image and previous) or api.spec_value})
        api.put("jobs.batch", "work")

    assert explore_variants(explore, on_each_spec(handle), "large")["update:2@large"] == verdict


def test_a_fault_compares_a_job_that_is_deleted_at_once(explore):
    def script(api):
        is_retry = not api.write({}) and api.write({})
        api.put("jobs.batch", "work", verb="create", spec={"command": "format" if is_retry else "check"})
        api.put("jobs.batch", "work")
        yield 0.1

    (finding,) = explore(script, replay="500:0:patch:configmaps:default/a:1").findings
    assert [each.path for each in finding.differences] == ["spec.command"]


@pytest.mark.parametrize(("creation", "verdict"), [("2", "passed"), ("1", "finding")])
def test_a_missed_step_excuses_only_a_claim_that_has_never_existed(explore, creation, verdict):
    def handle(api, previous):
        if api.spec_value == creation:
            api.put("persistentvolumeclaims", "data", verb="create", spec={})
        elif "data" in api.stored and not previous:
            api.put("persistentvolumeclaims", "data", verb="delete")

    report = explore(on_each_spec(handle), scenario=Scenario([], [*map(set_spec, "123")], []), replay="down:2-3")
    assert [each.verdict for each in report.outcomes] == [verdict]


def test_a_loss_comes_before_the_leak_of_the_same_run(explore):
    def script(api):
        is_retry = not api.write({}) and api.write({})
        api.put(*(("configmaps", "leak") if is_retry else ("secrets", "key")), verb="create", data={})
        yield 0.1

    (bug,) = explore(script, replay="500:0:patch:configmaps:default/a:1").bugs
    assert "secrets default/key is missing" in bug.headline
    assert explore(script, replay=bug.findings[0].fault, accepted=[f"{bug.findings[0].cause}:leak"]).bugs


def test_the_offered_line_accepts_a_leak(explore):
    def script(api):
        while not api.write({}):
            api.store({"left": "over"})
            yield 0.1

    (bug,) = explore(script).bugs
    assert bug.accepting_lines == ["cause:write-error:configmaps:leak"]
    assert explore(script, accepted=bug.accepting_lines).verdict


@pytest.mark.parametrize(("roles", "verdict"), [("replica primary", "passed"), ("primary primary", "finding")])
def test_pods_may_exchange_their_roles_in_an_update(explore, roles, verdict):
    def handle(api, previous):
        for name, role in zip("ab", (roles if previous else "primary replica").split(), strict=True):
            api.put("pods", name, verb="patch", metadata={"labels": {"role": role}}, spec={})

    assert explore_variants(explore, on_each_spec(handle), "large")["update:2@large"] == verdict


def test_each_offered_line_says_what_it_accepts():
    leak = Difference("secrets", "default/a", "", SURPLUS)
    causes = {"500:0": "cause:write-error:configmaps", "kill:0": "cause:interruption:pods/status"}
    findings = [Outcome(fault, "", "finding", differences=(leak,), cause=cause) for fault, cause in causes.items()]
    assert FindingGroup(tuple(findings)).instructions()[:4] == [
        "To accept it, add to the file of --accepted: cause:interruption:pods/status:leak",
        "  This line accepts surplus objects of any kind after an interrupted write of pods/status.",
        "To accept it, add to the file of --accepted: cause:write-error:configmaps:leak",
        "  This line accepts surplus objects of any kind after a failed write of configmaps.",
    ]
