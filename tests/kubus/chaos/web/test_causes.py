"""The verdict on recorded traffic. The Pod `old` is deleted at 10 s, and gets traffic until 12 s."""

import json
import shlex
from collections import defaultdict

import click
import msgspec
import pytest
from msgspec.structs import replace

from kubus import Traffic
from kubus.actors.kubelet.lifecycles.messages import ContainerStop
from kubus.chaos.checks.observations import FAULT_INJECTED, FAULT_VERIFIED, Event
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import Disrupt, PodFault, PodSelection, ScheduledFault
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.programs.replay import plan_replay, replay_options
from kubus.chaos.recording.timeline import Timeline
from kubus.chaos.web.account import why_unsteady
from kubus.chaos.web.application import read_settings
from kubus.chaos.web.reach import Round, Window, shows_reach
from kubus.chaos.web.records import (
    CUT,
    REFUSED,
    RESET,
    TIMED_OUT,
    UNSENT,
    HttpRequest,
    PodLife,
    PreStop,
    Settings,
    TrafficRecord,
)
from kubus.chaos.web.traffic import redact
from kubus.cli.debugging.chaos import _plan_replay
from tests.kubus.chaos.timelines import timeline
from tests.support.advice import commands_in

ANSWERED = [HttpRequest(number / 10, number / 10 + 0.01) for number in range(500)]
NEW = PodLife("new", True, ["new-ip"], ready_s=9.9, starting_s=9.0, listening_s=9.02)
LATE = replace(NEW, ready_s=13.0)
UNEXPLAINED = "No start or stop of a Pod explains"


def old(signalled_s=15.0, closed_s=15.01, exited_s=15.1, grace_s=25.0, exit_code=0, **changes) -> PodLife:
    stop = ContainerStop("web", "SIGTERM", signalled_s, grace_s, exited_s, exit_code)
    pod = PodLife(
        "old", False, ["old-ip"], -1.0, 10.0, unlisted_s=12.0, listening_s=-1.0, closed_s=closed_s, stops=[stop]
    )
    return replace(pod, **changes)


def flipping(*times_s: float) -> PodLife:
    return replace(NEW, readiness_flips_s=list(times_s))


def failed(error: str, start_s: float, end_s: float = 0.0, pod: str = "", **fields) -> HttpRequest:
    return HttpRequest(start_s, end_s or start_s, error, peer=pod and f"{pod}-ip", **fields)


def run_with(pods, *failures, answered=ANSWERED, allowed=0.0, **settings) -> Timeline:
    record = TrafficRecord(Traffic("http://shop/a", max_error_percent=allowed), "default", "app=shop", settled_s=49.0)
    record.settings = replace(Settings("Deployment", "shop", "app=shop", 2, "web", 80), **settings)
    record.pods, record.requests = pods, sorted([*answered, *failures], key=lambda each: each.start_s)
    step = ScheduledFault(0.1, PodFault(PodSelection(("default",), "app=shop"), Disrupt("rollout")))
    events = [Event(0.1, what, "", 0) for what in (FAULT_INJECTED, FAULT_VERIFIED)]
    return timeline(steps=[step], events=events, probe="", traffic=record, applications=["Deployment default/shop"])


def verdict(*arguments, **options) -> str:
    return str(evaluate_timeline(msgspec.json.decode(run_with(*arguments, **options).json(), type=Timeline)))


EARLY = old(10.0, 10.01, 10.1)


@pytest.mark.parametrize(
    ("pods", "failure", "expected"),
    [
        ([EARLY, NEW], failed(REFUSED, 11), "old stopped listening 0.01 s after SIGTERM, and got traffic for 2.0 s"),
        ([EARLY, NEW], failed(RESET, 10, pod="old"), "Add a preStop sleep"),
        ([EARLY, NEW], failed(RESET, 7, 10.01, "old"), "Add a preStop sleep"),
        ([EARLY, NEW], failed("status 503", 11, 13, pod="proxy"), "Add a preStop sleep"),
        ([old(10.0), NEW], failed("status 503", 11, pod="old"), "old failed new requests after SIGTERM"),
        ([old(), replace(NEW, starting_s=11.0, listening_s=11.02)], failed(REFUSED, 10.5), "Add a readiness probe"),
        ([old(), NEW], failed("status 503", 10.2, pod="new"), '"httpGet":{"port":80,"path":"/a",'),
        ([old(), NEW], failed(CUT, 14, 15.05, "old", is_reused=True), "old failed requests after SIGTERM"),
        ([old(), NEW], failed("status 500", 14, 15.05, "old", is_reused=True), "old failed requests after SIGTERM"),
        ([old(), NEW], failed("status 500", 11, 15.05, "old"), "turn on its graceful shutdown"),
        ([old(), NEW], failed(TIMED_OUT, 14, 24, "old"), "turn on its graceful shutdown"),
        ([old(15, 15.1, 17.2, 2, 137), NEW], failed(CUT, 14, 17, "old"), "Lengthen the grace period"),
        ([old(15, 40.1, 40.2, 25, 137), NEW], failed(CUT, 39, 40, "old"), "still listened when it was killed"),
        ([old(15, 15.1, 40.2, 25, 137), NEW], failed(CUT, 39, 40, "old"), "kept its connections open"),
        ([old(15, 15.1, 25.0), NEW], failed(CUT, 24.9, 25, "old"), "on them until it exited, 10 s after SIGTERM"),
        ([old(15, 15.1, 21.2, 6, 137), NEW], failed(CUT, 14, 21, "old"), "Lengthen the grace period"),
        ([old(), LATE], failed(REFUSED, 11), "No Pod was ready for 3.0 s, because all were deleted"),
        ([old(is_evicted=True), LATE], failed(REFUSED, 11), "kubectl create pdb shop --selector app=shop"),
        ([old(), flipping(29, 34)], failed(REFUSED, 30), "ready for 5.0 s, because new had stopped being ready"),
        ([old(), flipping(9.95, 13)], failed(REFUSED, 11), "ready for 3.0 s, because new had stopped being ready"),
        ([old(), flipping(20, 21, 29)], failed(REFUSED, 30), "ready any more, because new had stopped being ready"),
        ([old(), flipping(20, 21)], failed(REFUSED, 30), UNEXPLAINED),
        ([old(), flipping(29, 34), replace(NEW, name="third")], failed(REFUSED, 30), UNEXPLAINED),
        ([EARLY, NEW], failed(REFUSED, 30), UNEXPLAINED),
        ([EARLY, replace(NEW, is_new=False)], failed("status 500", 11, pod="new"), UNEXPLAINED),
        ([old(), NEW], failed(REFUSED, 11), UNEXPLAINED),
        ([old(stops=[]), NEW], failed(CUT, 14, 15, "old"), UNEXPLAINED),
    ],
)
def test_a_cause_needs_both_its_evidence_and_a_request_that_fits(pods, failure, expected):
    text = verdict(pods, failure)
    assert text.startswith("failed: the rollout dropped 1 of 501 requests") and expected in text
    assert verdict(pods).startswith("passed: Deployment default/shop answered 500 of 500 requests")


def test_the_advised_probe_encodes_the_path_as_the_requests_do():
    run = run_with([old(), NEW], failed("status 503", 10.2, pod="new"))
    run.traffic.traffic = Traffic("http://shop/a`b c?d=\x1b")
    assert '"path":"/a%60b%20c?d=%1B"' in "".join(commands_in(str(evaluate_timeline(run))))


def test_a_pod_that_always_fails_some_requests_is_not_said_to_warm_up_or_to_stop_badly():
    failures = [failed("status 500", at_s / 2, pod="old") for at_s in range(31)]
    failures += [failed("status 500", at_s / 2, pod="new") for at_s in range(20, 100)]
    assert f"111 with status 500: {UNEXPLAINED}" in verdict([old(), NEW], *failures)


@pytest.mark.parametrize(
    ("pods", "settings", "expected"),
    [
        (
            [EARLY, NEW],
            {"grace_s": 3, "readiness_probe": "exec"},
            '{"seconds":5}}}}],"terminationGracePeriodSeconds":10}',
        ),
        ([EARLY, NEW], {"pre_stop": "sleep", "sleep_s": 9, "grace_s": 1}, "which ends the preStop sleep"),
        ([EARLY, NEW], {"pre_stop": "exec"}, "preStop hook sleep for 5 s first"),
        ([old(), LATE], {"kind": "DaemonSet"}, 'daemonset/shop -p \'{"spec":{"updateStrategy"'),
        ([old(), LATE], {"kind": "StatefulSet", "replicas": 1}, 'statefulset/shop -p \'{"spec":{"replicas":2'),
        ([old(is_evicted=True), LATE], {"replicas": 1}, "Run a second replica. Add a PodDisruptionBudget"),
        ([old(is_evicted=True), LATE], {"budget": "lax"}, "kubectl patch pdb/lax"),
    ],
)
def test_the_advice_fits_the_workload(pods, settings, expected):
    assert expected in verdict(pods, failed(REFUSED, 11), **settings)


def patched_pod(text: str) -> dict:
    (command,) = commands_in(text)
    return json.loads(shlex.split(command)[-1])["spec"]["template"]["spec"]


def test_all_causes_share_one_patch_with_the_strictest_probe():
    slow = replace(NEW, starting_s=13.0, listening_s=13.02)
    failures = failed(REFUSED, 11), failed(REFUSED, 12.9), failed("status 503", 13.5, pod="new")
    text = verdict([EARLY, slow], *failures, readiness_probe="exec")
    assert all(evidence in text for evidence in ("stopped listening", "before it listened", "failed requests in its"))
    (container,) = patched_pod(text)["containers"]
    assert container["lifecycle"] == {"preStop": {"sleep": {"seconds": 5}}}
    probe = container["readinessProbe"]
    assert probe["exec"] is None and "httpGet" in probe and "tcpSocket" not in probe


@pytest.mark.parametrize("options", [{"method": "POST"}, {"headers": {"Authorization": ""}}])
def test_no_probe_is_suggested_that_the_server_could_reject(options):
    run = run_with([old(), NEW], failed("status 503", 10.2, pod="new"), pre_stop="sleep")
    run.traffic.traffic = Traffic("http://shop/", **options)
    assert "with a path that fails until" in (text := str(evaluate_timeline(run))) and not commands_in(text)


@pytest.mark.parametrize("closed_s", [15.1, 40.1])
def test_a_server_that_never_exits_gets_what_it_needs_next_and_no_longer_grace_period(closed_s):
    patch = patched_pod(verdict([old(15, closed_s, 40.2, 25, 137), NEW], failed(CUT, 39, 40, "old")))
    assert list(patch) == ["containers"] and list(patch["containers"][0]) == ["name", "lifecycle", "readinessProbe"]


@pytest.mark.parametrize("hook", [PreStop(), PreStop("sleep", 5), PreStop("exec", 5)])
def test_an_application_must_outlive_its_proxy(hook):
    signalled_s = 10.0 + hook.sleep_s
    pod = old(stops=[ContainerStop("app", "SIGTERM", signalled_s, 30.0, signalled_s, 0), *old().stops])
    settings = {"pre_stop": "sleep", "sleep_s": 5, "readiness_probe": "exec", "other_hooks": {"app": hook}}
    text = verdict([pod, NEW], failed("status 502", signalled_s + 0.05, pod="old"), **settings)
    assert "after its container app had got SIGTERM" in text
    expected = {"sleep": {"seconds": 8}} | ({"exec": None} if hook.handler == "exec" else {})
    assert patched_pod(text) == {"containers": [{"name": "app", "lifecycle": {"preStop": expected}}]}


@pytest.mark.parametrize(
    ("field", "proxy", "expected"),
    [
        ("containers", {"ports": [{"containerPort": 80}]}, ("proxy", False, False)),
        ("containers", {"readinessProbe": {"tcpSocket": {"port": 80}}}, ("proxy", False, False)),
        ("containers", {}, ("app", False, True)),
        ("initContainers", {"ports": [{"containerPort": 80}], "restartPolicy": "Always"}, ("proxy", True, False)),
    ],
)
def test_the_serving_container_is_found_or_said_to_be_a_guess(field, proxy, expected):
    app = {"name": "app", "lifecycle": {"preStop": {"exec": {"command": ["/bin/sh", "-c", "sleep 7"]}}}}
    pod = {"containers": [app], "initContainers": [], "terminationGracePeriodSeconds": 30}
    pod[field].append({"name": "proxy", **proxy})
    spec = {"selector": {"matchLabels": {"app": "shop"}}, "template": {"spec": pod}}
    found = read_settings({"kind": "Deployment", "metadata": {"name": "shop"}, "spec": spec, "status": {}}, 80, "")
    assert (found.container, found.is_sidecar, found.is_guessed) == expected
    assert found.other_hooks.get("app", found).sleep_s == 7


def test_no_probe_is_suggested_for_a_port_on_which_no_pod_has_listened():
    pods = [replace(each, listening_s=None, starting_s=50.0, closed_s=None) for each in (EARLY, NEW)]
    text = verdict(pods, failed(REFUSED, 11), failed(REFUSED, 30))
    assert "preStop" in text and "readiness" not in text


def test_any_error_of_a_frontend_can_come_from_a_stopped_pod():
    run = run_with([EARLY, NEW], failed("status 500", 11.5, pod="front"))
    run.traffic.is_direct, run.traffic.frontend = False, "default/front"
    assert "old stopped listening" in str(evaluate_timeline(run))


@pytest.mark.parametrize(
    ("pod", "changes", "note"),
    [
        (old(15, 40.1, 40.2, 25, 137), {}, "in 1 Pod, the container web did not exit on SIGTERM"),
        (old(), {"is_redirected": True}, "all answers were redirects"),
        (NEW, {"peer": "canary-ip"}, "other Pods of the Service answered 500 requests"),
        (NEW, {}, "no Pod was deleted"),
    ],
)
def test_a_pass_says_what_weakens_it(pod, changes, note):
    text = verdict([pod, NEW], answered=[replace(each, **changes) for each in ANSWERED])
    assert text.startswith("passed") and note in text
    assert verdict([old(), NEW], answered=[replace(each, peer="old-ip") for each in ANSWERED]).endswith("lag of 2 s")


def test_a_shutdown_is_tested_only_by_a_pod_that_has_answered():
    answered = [replace(each, peer="new-ip") for each in ANSWERED]
    assert verdict([old(), NEW], answered=answered).startswith("inconclusive: no deleted Pod had answered a request")
    text = verdict([old(), old(ips=NEW.ips), NEW], answered=answered)
    assert text.startswith("passed") and "1 of 2 deleted Pods had answered no request" in text


@pytest.mark.parametrize(
    ("segments", "is_shown"),
    [
        ([(10, 200)] * 2, True),
        ([(10, 200)], False),
        ([(10, 200), (10, 10)], False),
        ([(500, 700)] * 4, False),
        ([(500, 700)] * 5, True),
        ([(500, 510)] * 5, False),
        ([(500, 600), (700, 800), (900, 1000), (1100, 1200), (1300, 1400)], False),
    ],
)
def test_only_packets_that_follow_the_requests_show_that_they_reach_the_pods(segments, is_shown):
    assert shows_reach([Round(Window(0, paused), Window(50, sending)) for paused, sending in segments]) == is_shown


def test_a_pod_that_still_warms_up_at_the_end_is_explained_by_an_earlier_one():
    last, failure = PodLife("last", True, ["last-ip"], ready_s=49.0), failed("status 503", 49.5, pod="last")
    assert UNEXPLAINED in verdict([NEW, last], failure)
    assert UNEXPLAINED not in verdict([NEW, last], failure, failed("status 503", 10, pod="new"))


def test_the_report_shows_the_dropped_requests_and_the_life_of_each_pod():
    run = run_with([EARLY, NEW], failed(REFUSED, 11))
    run.result = evaluate_timeline(run)
    page = run.html()
    assert "<title>1 refused</title>" in page and "<td>10.01 s</td><td>12.00 s</td>" in page
    assert page.index("<details open>") < page.index("Add a preStop sleep") < page.index("<svg")


def test_the_allowed_share_of_errors_does_not_cover_a_lasting_failure():
    assert "answered 500 of 505" in verdict([EARLY, NEW], *[failed(REFUSED, 11)] * 5, allowed=1)
    assert "dropped 6 of 506 requests (1 % are allowed)" in verdict([], *[failed(REFUSED, 11)] * 6, allowed=1)
    assert verdict([], *[failed(REFUSED, 49.5)] * 5, allowed=1).startswith("failed: 5 of 14 requests still failed")


def test_repeats_that_could_hide_a_cut_are_named_and_pass_only_if_they_are_rare():
    unread = HttpRequest(15.0, 15.01, is_retried=True)
    ambiguous = replace(unread, may_be_cut=True)
    text = verdict([], ambiguous, *[unread] * 9)
    assert text.startswith("passed") and "repeated 9 requests because" in text and "1 request that the server" in text
    assert verdict([], *[ambiguous] * 6).startswith("inconclusive: 6 of 506 requests were answered only when repeated")
    assert verdict([], *[ambiguous] * 6, allowed=1).startswith("passed")


def test_an_overloaded_machine_gives_neither_a_pass_nor_a_failure():
    paused = [replace(each, error=UNSENT) if 10 < each.start_s < 12 else each for each in ANSWERED]
    assert verdict([], answered=paused).startswith("inconclusive: the traffic generator missed 19 requests")
    assert verdict([], failed(REFUSED, 30), answered=paused).startswith("failed")
    assert verdict([], answered=[]).startswith("inconclusive")
    assert verdict([old(unlisted_s=16.0), NEW], failed(REFUSED, 15.5)).startswith("inconclusive")


@pytest.mark.parametrize(
    ("is_skipped", "errors", "outcome"),
    [
        pytest.param(lambda number: 200 <= number < 330 and number % 26 < 13, 0, "passed", id="short-pauses"),
        pytest.param(lambda number: number % 100 < 40, 0, "inconclusive", id="many-longer-pauses"),
        pytest.param(lambda number: number % 3, 0, "inconclusive", id="a-third-of-the-load"),
        pytest.param(lambda number: number < 60, 0, "inconclusive", id="pause-at-the-start"),
        pytest.param(lambda number: number > 1140, 0, "inconclusive", id="pause-at-the-end"),
        pytest.param(lambda number: 500 < number < 510, 10, "inconclusive", id="pause-among-allowed-errors"),
        pytest.param(lambda number: 800 < number < 810, 10, "passed", id="pause-after-allowed-errors"),
    ],
)
def test_skipped_requests_spoil_a_pass_only_if_they_could_hide_a_failure(is_skipped, errors, outcome):
    requests = [HttpRequest(number / 50, number / 50, UNSENT * bool(is_skipped(number))) for number in range(1200)]
    text = verdict([], *[failed(REFUSED, 10)] * errors, answered=requests, allowed=errors / 10)
    assert text.startswith(outcome) and "generator" in text


def test_a_service_must_work_and_keep_up_before_the_faults():
    traffic, sent = Traffic("http://shop/"), ANSWERED[:10]
    assert why_unsteady(traffic, sent) == ""
    assert "1 with status 404" in why_unsteady(traffic, [*sent, failed("status 404", 1)])
    assert "lower the rate" in why_unsteady(traffic, [replace(each, end_s=2 * each.start_s) for each in sent])


def test_the_command_and_the_client_warn_about_a_replay_without_a_recorded_header(tmp_path, capsys):
    run, traffic = run_with([]), Traffic("http://shop/", headers={"accept": "text/html"})
    run.traffic.traffic = Traffic("http://shop/", headers={"Accept": "", "Authorization": ""})
    warning = "the replay's requests lack these headers of the recorded ones: Authorization"
    with pytest.warns(UserWarning, match=warning):
        replay_options(run, ChaosOptions(0, 30.0, None, traffic=traffic), None, None)
    (tmp_path / "run.json").write_text(run.json())
    values, given = defaultdict(lambda: None, replay=tmp_path / "run.json"), defaultdict(lambda: None, traffic=traffic)
    with click.Context(click.Command("chaos")):
        _plan_replay(values, given)
    assert capsys.readouterr().err == f"Warning: {warning}.\n"


def test_a_replay_has_the_recorded_traffic_unless_it_had_headers():
    run = run_with([], allowed=3)
    assert plan_replay(run).options["traffic"].max_error_percent == 3
    run.traffic.traffic = Traffic("http://shop/", headers={"Authorization": ""})
    with pytest.raises(ValueError, match="headers"):
        plan_replay(run)
    [warning] = plan_replay(run, traffic=Traffic("http://shop/")).warnings
    assert warning.endswith("recorded ones: Authorization")
    assert plan_replay(run, traffic=Traffic("http://shop/", headers={"authorization": "x"})).warnings == []
    run.traffic.traffic = redact(Traffic("http://shop/", method="POST", body="hunter2"))
    assert "hunter2" not in run.json()
    with pytest.raises(ValueError, match="body"):
        plan_replay(run)


def test_starvation_excuses_requests_that_timed_out_but_not_those_that_a_stopped_server_refused():
    def outcome(run, load):
        run.load = [(30.0, 1.0), (40.0, load)]
        return evaluate_timeline(run).outcome

    timeout, refusal = failed(TIMED_OUT, 30, 40), failed(REFUSED, 11)
    assert outcome(run_with([old(), NEW], timeout), 1.0) == "failed"
    assert outcome(run_with([old(), NEW], timeout), 45.0) == "inconclusive"
    assert outcome(run_with([EARLY, NEW], timeout, refusal), 45.0) == "failed"
