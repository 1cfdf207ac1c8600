"""The effect of each option of `kubus chaos` and `Cluster.chaos`, on an in-process cluster."""

import asyncio
import contextlib
import functools
import json
import signal
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

import kubus
from kubus.chaos.checks.observations import FAULT_VERIFIED, WorkloadRecord
from kubus.chaos.faults import DeletePods, PodFault, PodSelection, ScheduledFault
from kubus.chaos.observing.steady_state import deployment_manifest
from kubus.chaos.programs import run
from kubus.chaos.programs.replay import read_timeline
from kubus.chaos.recording.timeline import Timeline
from kubus.cli.debugging import chaos
from kubus.cluster import exits
from kubus.cluster.client import connection
from tests.kubus.chaos.manifests import manifest
from tests.simulated.faults.chaos_runs import disturb

DATABASE = {"pods": "app=db", "namespace": "data"}
FLAGS = {
    "ports": "--port",
    "targets": "--target",
    "actors": "--actor",
}  # the others follow from the names of the keywords
KILL_ONE = ScheduledFault(1.0, PodFault(PodSelection(("data",), "app=db", count=1), DeletePods()))


def deployment(name: str, replicas: int, **labels: str) -> dict:
    obj = deployment_manifest()
    obj["metadata"] = {"name": name, "namespace": "data"}
    obj["spec"] |= {"replicas": replicas, "selector": {"matchLabels": labels}}
    obj["spec"]["template"]["metadata"]["labels"] = labels
    return obj


OBJECTS = (
    {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "data"}},
    deployment("primary", 1, app="db", role="primary"),
    deployment("replica", 4, app="db", role="replica"),
    deployment("web", 1, app="web"),
)


@pytest.fixture(autouse=True)
def _in_process(monkeypatch, tmp_path):
    """Replace only the connection to a running cluster."""

    async def run_chaos(client, data_dir, run_dir, options, on_event):
        return await asyncio.to_thread(disturb, options, objects=OBJECTS, on_event=on_event)

    monkeypatch.setattr(run, "run_chaos", run_chaos)
    monkeypatch.setattr(connection, "open_run_dir", contextlib.nullcontext)
    monkeypatch.setattr(signal, "signal", lambda number, handler: None)
    monkeypatch.chdir(tmp_path)


def command(*words: str, status: int = exits.OK) -> str:
    result = CliRunner().invoke(chaos.command, ["--data-dir=.", *words], catch_exceptions=False)
    assert result.exit_code == status, result.output
    return result.output


def with_command(**options) -> Timeline:
    """Raises ValueError for invalid options, as the method does."""
    words = ["--data-dir=.", "--timeline=timeline.json"]
    for name, value in options.items():
        text = ",".join(value) if isinstance(value, list) else value
        text = ":".join(map(str, value)) if isinstance(value, tuple) else text
        flag = FLAGS.get(name) or "--" + name.removesuffix("_s").replace("_", "-")
        words.append(flag if value is True else f"{flag}={text}")
    result = CliRunner().invoke(chaos.command, words, catch_exceptions=False)
    if result.exit_code == exits.USAGE:
        raise ValueError(result.output)
    return read_timeline(Path("timeline.json"))


def is_flawless(timeline: Timeline) -> bool:
    """Return whether a run has passed, or is inconclusive only because its Pods are simulated."""
    return all("ran no program" in reason for reason in timeline.result.reasons)


def with_method(**options) -> Timeline:
    with kubus.connect(".") as cluster:
        timeline = cluster.chaos(**options)
    assert is_flawless(timeline), timeline.result
    return timeline


both_forms = pytest.mark.parametrize("inject", [with_command, with_method])


def struck_pods(timeline: Timeline) -> list[list[str]]:
    """Return the Deployments of the Pods that each fault has struck."""
    proofs = [event for event in timeline.events if event.what == FAULT_VERIFIED]
    return [sorted(pod.removeprefix("data/").partition("-")[0] for pod in proof.pods) for proof in proofs]


@pytest.mark.parametrize(
    ("inject", "target", "count"),
    [(with_command, "minority", 2), (with_method, "majority", 3)],
)
def test_the_target_decides_how_many_of_the_pods_are_struck(inject, target, count):
    timeline = inject(seed=1, duration_s=1, faults=["kill"], targets=[target], **DATABASE)
    (struck,) = struck_pods(timeline)
    assert is_flawless(timeline) and len(struck) == count and "web" not in struck


@both_forms
def test_the_leader_is_the_default_target_and_is_recorded_for_a_replay(inject):
    timeline = inject(seed=1, duration_s=1, faults=["kill"], leader="role=primary", **DATABASE)
    Path("first.json").write_text(timeline.json())
    assert struck_pods(timeline) == struck_pods(inject(replay="first.json")) == [["primary"]]


@both_forms
def test_peers_are_the_other_side_of_a_partition(inject):
    with pytest.raises(ValueError, match="with app=db in data to and from the Pods with app=web in data.*simulated"):
        inject(seed=1, peers="app=web", **DATABASE)


@pytest.mark.parametrize(("inject", "duration", "limits"), [(with_command, (6, 7), (6, 7)), (with_method, 9, (9, 9))])
def test_faults_last_as_long_as_requested_and_are_repeated(inject, duration, limits):
    timeline = inject(seed=1, duration_s=1, faults=["stop"], actors="scheduler", fault_duration_s=duration, repeat=2)
    (step,) = timeline.steps
    assert step.fault.actor == "scheduler@m1" and limits[0] <= step.fault.for_s <= limits[1]
    assert timeline.repeats == ["passed", "passed"]


@both_forms
def test_ports_and_overlaps_shape_the_faults(inject, monkeypatch):
    def show(injector, faults):
        raise run.InvalidFaultsError("\n".join(map(str, faults)))

    monkeypatch.setattr(run.PodInjector, "validate", show)  # simulated nodes have no packets
    with pytest.raises(ValueError, match=r"drop the packets .* on port 2380 .*\nkill the containers") as raised:
        inject(
            seed=1,
            duration_s=1,
            faults=["partition", "kill-container"],
            targets=["one"],
            ports=2380,
            overlap=True,
            **DATABASE,
        )
    assert str(raised.value).count("kill the containers") == 2


def test_the_events_are_passed_on_and_printed_only_on_request():
    events = []
    timeline = with_method(steps=[KILL_ONE], duration_s=1, on_event=events.append)
    (proof,) = [event for event in timeline.events if event.what == FAULT_VERIFIED]
    assert proof in events
    Path("first.json").write_text(timeline.json())
    line = f" s  proved    {proof.text}"
    replay = functools.partial(command, "--replay=first.json", status=exits.INCONCLUSIVE)  # the nodes are simulated
    assert line in replay("--verbose") and line not in replay()


def test_the_namespace_of_manifests_is_that_of_a_workloads_members():
    specs = [f"action: pod-kill, selector: {{labelSelectors: {{app: {app}}}}}" for app in ("db", "web")]
    Path("faults.yaml").write_text(
        yaml.safe_dump_all(manifest("PodChaos", spec, f"f{n}") for n, spec in enumerate(specs))
    )
    Path("db.py").write_text("import kubus\nworkload = kubus.Workload('true', 'true', members='app=none')")
    words = ("--filename=faults.yaml", "--namespace=data", f"--workload={Path.cwd()}/db.py:workload")
    assert "app=none in data" in command(*words, status=exits.USAGE)
    assert "app=other in data" in command(*words, "--members=app=other", status=exits.USAGE)


@pytest.mark.parametrize(("options", "duration_s"), [({}, 6), ({"duration_s": 2}, 2)])
def test_a_workflow_is_watched_during_its_last_pause(options, duration_s):
    spec = """entry: all, templates: [
        {name: all, templateType: Serial, children: [kill, observe]},
        {name: kill, templateType: PodChaos, deadline: 1s, podChaos: {action: pod-kill, mode: one, selector: {}}},
        {name: observe, templateType: Suspend, deadline: 5s}]"""
    Path("flow.yaml").write_text(json.dumps(manifest("Workflow", spec)))
    assert with_command(filename="flow.yaml", namespace="data", **options).duration_s == duration_s


def test_a_leader_beside_manifests_causes_a_warning():
    Path("faults.yaml").write_text(json.dumps(manifest("PodChaos", "action: pod-kill, mode: one")))
    assert "--leader has no effect" in command(
        "-f", "faults.yaml", "-n", "data", "--leader=role=primary", status=exits.INCONCLUSIVE
    )


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"faults": ["stop"]}, "faults has no effect with steps"),
        ({"gap_s": 2}, "no effect without a probe"),
        ({"probe_timeout_s": 2}, "no effect without a probe"),
    ],
)
def test_an_argument_without_an_effect_is_refused(options, message):
    with pytest.raises(ValueError, match=message):
        with_method(steps=[KILL_ONE], duration_s=1, **options)


def test_a_replay_refuses_another_namespace_than_the_recorded_one():
    recorded = Timeline(0, 1, [KILL_ONE], workload=WorkloadRecord("set", "data", "app=none"))
    with pytest.raises(ValueError, match="the recorded run used 'data'"):
        with_method(replay=recorded, workload=kubus.Workload("true", "true"), namespace="other")
