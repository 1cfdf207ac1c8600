"""What the background workload records about a cluster that works, loses responses, or does not recover."""

import asyncio
import contextlib

import pytest

from kubus.api.client import ApiClient, path_of
from kubus.api.errors import ApiError
from kubus.bus import Unavailable
from kubus.chaos.observing import steady_state
from kubus.chaos.observing.steady_state import NAMESPACE, BackgroundWorkload, namespace_manifest
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.recording.timeline import Timeline, TimelineRecorder
from tests.simulated.faults import virtual_time

LOST, REFUSED = Unavailable("no reply"), ApiError(403, "Forbidden", "it is denied")
GONE, EXISTS = ApiError(404, "NotFound", "not found"), ApiError(409, "AlreadyExists", "it exists")
WORKING, BROKEN = {"problem": ""}, {"problem": "0 of 2 Pods are ready"}
LEFT = f"namespace {NAMESPACE} was not deleted in time; run `kubectl delete namespace {NAMESPACE}`"


class ScriptedApi(ApiClient):
    """Gives the responses of each verb in order, and repeats the last. LIST stands for a GET of the ConfigMaps."""

    def __init__(self, **responses: list) -> None:
        self.responses, self.verbs = responses, []

    async def call(self, verb, path, *arguments, **options):
        verb = "LIST" if (verb, path) == ("GET", path_of("configmaps", NAMESPACE)) else verb
        self.verbs.append(verb)
        script = self.responses[verb]
        if isinstance(response := script.pop(0) if len(script) > 1 else script[0], Exception):
            raise response.with_traceback(None)
        return response


class ScriptedDiagnostician:
    def __init__(self, api, min_uptime_s) -> None:
        pass

    async def not_working(self, objects):
        return [each for each in objects if await self.explain(each)]

    async def explain(self, found):
        if isinstance(found["problem"], Exception):
            raise found["problem"].with_traceback(None)
        return found["problem"]


@pytest.fixture
def perform(monkeypatch):
    """Return a function that runs one step of the workload, and returns its result and the timeline."""
    monkeypatch.setattr(steady_state, "Diagnostician", ScriptedDiagnostician)
    monkeypatch.setattr(steady_state, "POLL_INTERVAL_S", 5.0)

    def perform(step, api: ScriptedApi) -> tuple[object, Timeline]:
        recorder = TimelineRecorder(Timeline(0, 1.0, []), lambda: 0.0, lambda event: None)
        return virtual_time.run(asyncio.wait_for(step(BackgroundWorkload(api, recorder)), 1000)), recorder.timeline

    return perform


def listing(*names: str) -> dict:
    return {"items": [{"metadata": {"name": name}} for name in names]}


def test_the_workload_runs_in_a_cluster_and_leaves_nothing(start_cluster):
    cluster, timeline = start_cluster(nodes=1), Timeline(0, 1.0, [])
    workload = BackgroundWorkload(cluster.api, TimelineRecorder(timeline, lambda: 0.0, lambda event: None))

    async def scenario():
        await workload.set_up()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1.5 * steady_state.ROLLOUT_INTERVAL_S):
                await asyncio.gather(workload.run_write_loop(), workload.run_rollout_loop())
        await workload.collect_final_state()
        pods = (await cluster.api.list("pods", NAMESPACE))["items"]
        await workload.delete_stale_namespace()
        return pods, (await cluster.api.list("namespaces"))["items"]

    pods, namespaces = cluster.run(scenario())
    assert (timeline.rollouts, timeline.behind) == (3, "")
    assert {pod["metadata"]["annotations"]["rollout"] for pod in pods} == {"3"}
    assert len(timeline.acknowledged) > 2 and set(timeline.acknowledged) <= set(timeline.found)
    assert NAMESPACE not in {each["metadata"]["name"] for each in namespaces}


def test_only_an_answered_creation_is_acknowledged_and_no_name_is_used_twice(perform):
    async def write(workload):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(workload.run_write_loop(), 10 * steady_state.WRITE_INTERVAL_S)

    _, timeline = perform(write, ScriptedApi(POST=[WORKING, LOST, REFUSED, WORKING, EXISTS]))
    assert timeline.acknowledged == ["object-000000", "object-000003"]


def test_a_rollout_counts_once_it_is_accepted_and_the_next_follows_after_a_pause(perform):
    async def roll_out(workload):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(workload.run_rollout_loop(), 1.5 * steady_state.ROLLOUT_INTERVAL_S)

    _, timeline = perform(roll_out, ScriptedApi(PATCH=[WORKING]))
    assert (timeline.rollouts, [event.what for event in timeline.events]) == (2, ["rollout"] * 2)


@pytest.mark.parametrize(
    ("responses", "expected"),
    [
        ({}, (1, "", ["a", "b"])),
        ({"PATCH": [LOST, REFUSED, WORKING]}, (1, "", ["a", "b"])),
        ({"PATCH": [LOST]}, (0, "the API server did not accept the Deployment update", None)),
        ({"PATCH": [REFUSED]}, (0, "the API server did not accept the Deployment update", None)),
        ({"GET": [LOST, REFUSED, BROKEN, WORKING]}, (1, "", ["a", "b"])),
        ({"GET": [{"problem": "earlier"}, BROKEN, LOST]}, (1, BROKEN["problem"], ["a", "b"])),
        ({"GET": [LOST]}, (1, "the API server is not responding", ["a", "b"])),
        ({"GET": [{"problem": LOST}]}, (1, "the API server is not responding", ["a", "b"])),
        ({"LIST": [LOST, REFUSED, listing("b")]}, (1, "", ["b"])),
        ({"LIST": [listing()]}, (1, "", [])),
        ({"LIST": [LOST]}, (1, "", None)),
    ],
)
def test_the_final_state_is_retried_and_never_assumed(perform, responses, expected):
    api = ScriptedApi(**{"PATCH": [WORKING], "GET": [WORKING], "LIST": [listing("a", "b")]} | responses)
    _, timeline = perform(BackgroundWorkload.collect_final_state, api)
    assert (timeline.rollouts, timeline.behind, timeline.found) == expected


def test_a_creation_whose_response_was_lost_has_succeeded(perform):
    perform(BackgroundWorkload.set_up, api := ScriptedApi(POST=[LOST, EXISTS, REFUSED, WORKING], GET=[WORKING]))
    assert api.verbs == ["POST"] * 4 + ["GET"]


@pytest.mark.parametrize(
    ("responses", "reason"),
    [
        ({"POST": [WORKING, REFUSED]}, "the API server does not accept writes"),
        ({"POST": [WORKING], "GET": [BROKEN]}, "did not roll out within .* s: 0 of 2 Pods are ready"),
    ],
)
def test_a_cluster_that_does_not_work_before_the_faults_is_not_tested(perform, responses, reason):
    with pytest.raises(NotSteady, match=reason):
        perform(BackgroundWorkload.set_up, ScriptedApi(**responses))


@pytest.mark.parametrize(
    ("responses", "left"), [([WORKING, LOST, REFUSED, GONE], ""), ([WORKING], LEFT), ([LOST], LEFT), ([REFUSED], LEFT)]
)
def test_the_namespace_is_deleted_only_when_it_is_not_found(perform, responses, left):
    assert perform(BackgroundWorkload.delete_namespace, ScriptedApi(DELETE=responses))[0] == left


def test_a_stale_namespace_is_deleted_if_there_is_one(perform):
    labels = namespace_manifest()["metadata"]["labels"] | {"kubernetes.io/metadata.name": NAMESPACE}
    for found, verbs in (GONE, []), (namespace_manifest(), ["DELETE"]), ({"metadata": {"labels": labels}}, ["DELETE"]):
        perform(BackgroundWorkload.delete_stale_namespace, api := ScriptedApi(GET=[found], DELETE=[GONE]))
        assert api.verbs == ["GET", *verbs]


@pytest.mark.parametrize(
    ("found", "reason"),
    [
        ({"metadata": {}}, "this command did not create it"),
        ({"metadata": {"labels": {"app.kubernetes.io/managed-by": "helm"}}}, "this command did not create it"),
        (REFUSED, "it is denied"),
        (LOST, "the API server is not responding: no reply"),
    ],
)
def test_a_namespace_that_may_be_the_users_is_never_deleted(perform, found, reason):
    with pytest.raises(NotSteady, match=reason):
        perform(BackgroundWorkload.delete_stale_namespace, api := ScriptedApi(GET=[found]))
    assert api.verbs == ["GET"]


def test_no_run_begins_among_the_objects_of_an_earlier_one(perform):
    with pytest.raises(NotSteady, match=LEFT):
        perform(BackgroundWorkload.delete_stale_namespace, ScriptedApi(GET=[namespace_manifest()], DELETE=[WORKING]))
