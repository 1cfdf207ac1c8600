"""A replay keeps the options of the recorded run."""

import msgspec
import pytest

from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import InvalidFaultsError
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.replay import plan_replay, read_timeline
from kubus.chaos.recording.timeline import Timeline
from kubus.chaos.web.records import TrafficRecord
from kubus.chaos.web.traffic import Traffic, redact
from tests.kubus.chaos.timelines import timeline

URL = "http://localhost:8080/"
UNRECORDED_OPTIONS = {
    *("faults", "pods", "peers", "namespace", "targets", "fault_duration_s"),  # the recorded steps are their result
    *("shrink", "repeat", "omitted_probe", "untested"),  # the replay chooses them
    *("ports", "overlap", "endpoint_lag_s", "thorough"),  # they also only shape the steps
    *("actions", "on_verdict"),  # code
}
RECORDED_AS = {"watched_pods": "pods", "recovery_timeout_s": "given_recovery_timeout_s"}


def test_every_option_of_a_run_is_restored():
    recorded = timeline(probe=URL, probe_timeout_s=0.5, actors=["state"], leader="role=primary")
    recorded.pods, recorded.given_recovery_timeout_s, recorded.skipped = ("data", "app=db"), 7.0, ("a step",)
    replay = plan_replay(msgspec.json.decode(recorded.json(), type=Timeline))
    assert replay.options == {
        name: getattr(recorded, RECORDED_AS.get(name, name))
        for name in ChaosOptions.__struct_fields__
        if name not in UNRECORDED_OPTIONS
    }


@pytest.mark.parametrize("recorded", [{"probe": "make check"}, {"probe": "", "omitted_probe": "make check"}])
@pytest.mark.parametrize(
    ("arguments", "probe", "omitted"),
    [({}, "", "make check"), ({"may_run_command": True}, "make check", ""), ({"probe": "true"}, "true", "")],
)
def test_a_recorded_command_runs_only_on_request_and_is_needed_for_a_pass(recorded, arguments, probe, omitted):
    replay = plan_replay(timeline(**recorded), **arguments)
    assert (replay.options["probe"], replay.options["gap_s"], replay.omitted_probe) == (probe, 2.0, omitted)
    assert evaluate_timeline(timeline(probe=probe, omitted_probe=omitted)).exit_status == (7 if omitted else 0)


@pytest.mark.parametrize(("word", "outcome"), [("held", "passed"), ("broken", "failed"), ("unproved", "inconclusive")])
def test_a_timeline_without_a_result_keeps_its_verdict_and_is_replayed(tmp_path, word, outcome):
    stored = {"seed": 1, "duration_s": 2, "steps": [], "verdict": {"outcome": word, "reasons": ["kept 3 objects"]}}
    (tmp_path / "old.json").write_bytes(msgspec.json.encode(stored))
    recorded = read_timeline(tmp_path / "old.json")
    assert recorded.result.outcome == outcome and "kept 3 objects" in str(recorded.result)
    assert plan_replay(recorded).options["probe_timeout_s"] == 30


def test_a_replay_needs_the_method_and_the_body_of_the_recorded_requests():
    post = Traffic("http://web/", method="POST", body="order", headers={"Content-Type": "text/plain"})
    recorded = timeline()
    recorded.traffic = TrafficRecord(redact(post), "default", "app=web")
    assert plan_replay(recorded, traffic=post).options["traffic"] == post
    with pytest.raises(InvalidFaultsError, match="URL, method, headers, body"):
        plan_replay(recorded)
    for given in (Traffic("http://web/"), Traffic("http://web/", method="POST")):
        with pytest.raises(InvalidFaultsError, match="the method POST and a body"):
            plan_replay(recorded, traffic=given)
