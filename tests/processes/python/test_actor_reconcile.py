"""The arguments of a custom actor's `reconcile`, and what its exceptions do."""

import asyncio

import pytest
from msgspec.structs import replace

import kubus
from kubus.cluster.client.machine import Machine, MachineStatus
from kubus.diagnosis.custom_actors import find_failing_actors
from kubus.runtime.messages import HealthRequest, InspectRequest, ProgressRequest
from kubus.runtime.own_methods import WORK_REPORT_KEY
from kubus.runtime.supervisor.messages import ChildStatus, Status
from kubus.simulation.machine import ActorFailedError
from tests.simulated.control_plane.support import grant
from tests.support.in_process import spaces_of

CONFIG = f"""
python_path: []
nodes:
  m1: {{roles: [state, apiserver], actors: {{failing: "{__name__}:Failing"}}}}
"""


class Failing(kubus.Actor):
    error: type[Exception] = KeyError
    attempts = 0

    async def start(self) -> None:
        informer = self.informer("namespaces", field_selector="metadata.name=default")
        self.spawn(self.reconcile(informer, self.work), "reconcile")

    async def work(self, key: str) -> None:
        self.attempts += 1
        raise self.error(key)


class Blocking(kubus.Actor):
    """Reconciles in terms that the test begins. No key is finished until `is_released` is set."""

    async def start(self) -> None:
        self.queue, self.begun, self.is_released = kubus.WorkQueue(self.clock), [], asyncio.Event()
        self.namespaces = self.informer("namespaces", field_selector="metadata.name=default")

    async def begin_term(self, workers: int, **options) -> asyncio.Task:
        return self.spawn(
            self.reconcile(self.namespaces, self.work, queue=self.queue, workers=workers, **options), "term"
        )

    async def add(self, *keys: str) -> None:
        for key in keys:
            self.queue.add(key)

    async def work(self, key: str) -> None:
        self.begun.append(key)
        await self.is_released.wait()


@pytest.fixture
def blocking(start_cluster):
    cluster = start_cluster(CONFIG.replace(":Failing", ":Blocking"))
    grant(spaces_of(cluster)[1], "kubus:failing", "*", "", "namespaces")
    return cluster, cluster.actors["failing@m1"]


@pytest.mark.parametrize(("workers", "begun"), [(1, ["default"]), (3, ["default", "a", "b"])])
def test_each_worker_takes_a_key_of_the_given_queue(blocking, workers, begun):
    cluster, actor = blocking
    cluster.run(actor.begin_term(workers))
    cluster.advance(5)
    cluster.run(actor.add("a", "b", "c"))
    cluster.advance(1)
    assert actor.begun == begun


def test_the_given_queue_keeps_its_keys_for_the_next_term(blocking):
    cluster, actor = blocking
    cluster.run(actor.add("interrupted", "waiting"))
    term = cluster.run(actor.begin_term(1))
    cluster.advance(5)
    term.get_loop().call_soon(term.cancel)
    cluster.advance(1)
    cluster.run(actor.add("between terms"))
    cluster.advance(1)
    assert actor.begun == ["interrupted"]
    actor.is_released.set()
    cluster.run(actor.begin_term(1))
    cluster.advance(1)
    assert actor.begun == ["interrupted", "waiting", "default", "interrupted", "between terms"]


@pytest.mark.parametrize(
    ("results", "own_delay_s", "times"),
    [
        pytest.param([8, 8], None, [0, 4, 12], id="a later delay"),
        pytest.param([8, None], None, [0, 4], id="no delay"),
        pytest.param([8, None], 6, [0, 4, 6], id="the delay of add_after stays"),
    ],
)
def test_the_latest_result_of_work_replaces_the_earlier_delay(blocking, results, own_delay_s, times):
    async def work(key):
        calls.append(actor.clock.monotonic())
        if len(calls) == 1:
            actor.spawn(change_later(key), "change")
            if own_delay_s:
                actor.queue.add_after(key, own_delay_s)
        return next(remaining, None)

    async def change_later(key):
        await actor.clock.sleep(4)
        actor.queue.add(key)

    (cluster, actor), calls, remaining = blocking, [], iter(results)
    actor.work = work
    cluster.run(actor.begin_term(1))
    cluster.advance(30)
    assert [round(call - calls[0]) for call in calls] == times


def test_a_success_replaces_the_pending_retry(blocking):
    async def work(key):
        calls.append(actor.clock.monotonic())
        if len(calls) == 1:
            actor.queue.add(key)  # as the change does that has caused a conflict
            raise KeyError(key)
        return 8 if len(calls) == 2 else None

    (cluster, actor), calls = blocking, []
    actor.work = work
    cluster.run(actor.begin_term(1))
    cluster.advance(30)
    assert [round(call - calls[0]) for call in calls] == [0, 0, 8]


def test_data_error_is_retried_and_another_exception_ends_the_actor(start_cluster):
    cluster = start_cluster(CONFIG)
    actor = cluster.actors["failing@m1"]
    grant(spaces_of(cluster)[1], "kubus:failing", "*", "", "namespaces")
    cluster.advance(5)
    assert actor.attempts > 1
    actor.error = RuntimeError
    with pytest.raises(ActorFailedError, match="RuntimeError"):
        cluster.advance(30)
    assert any("RuntimeError('default') (to retry default instead" in str(line) for line in cluster.world.log)


def failing_actors(cluster, namespace=None, **status) -> list[str]:
    child = replace(ChildStatus("failing@m1", "failing", "m1", 1, "serving", None, 1.0, 0, 0.0), **status)
    survey = [MachineStatus(Machine.local(cluster.bus, cluster.directory.run_dir), Status(None, [child]))]
    return list(map(str, cluster.run(find_failing_actors(cluster.api, survey, namespace))))


@pytest.mark.parametrize("retry_on", [Exception, (RuntimeError, OSError)])
def test_retry_on_spares_the_other_keys_and_a_lasting_failure_is_a_problem(blocking, retry_on):
    async def connect(key):
        if key == "shop/db" and not actor.is_released.is_set():
            raise ConnectionRefusedError
        actor.begun.append(key)

    cluster, actor = blocking
    actor.work = connect
    cluster.advance(5)
    cluster.run(actor.add("shop/db"))
    cluster.run(actor.begin_term(1, retry_on=retry_on))
    cluster.advance(1)
    assert (actor.begun, failing_actors(cluster)) == (["default"], [])
    cluster.advance(10)
    (problem,) = failing_actors(cluster)
    assert "shop/db keeps failing with ConnectionRefusedError() at test_actor_reconcile.py:" in problem
    assert (failing_actors(cluster, "shop"), failing_actors(cluster, "default")) == ([problem], [])
    actor.is_released.set()
    cluster.advance(30)
    assert (actor.begun, failing_actors(cluster)) == (["default", "shop/db"], [])


def test_a_crash_loop_is_a_problem_until_the_actor_stays_up(blocking):
    cluster, crashes = blocking[0], {"restarts": 3, "last_failure": "OSError()"}
    assert failing_actors(cluster, **crashes) == ["Actor failing@m1 has failed: it keeps crashing: OSError()"]
    assert not failing_actors(cluster, **crashes, uptime_s=60)


@pytest.mark.parametrize("retry_on", [True, "OSError", OSError(), BaseException, (OSError, None)])
def test_retry_on_takes_only_exception_classes(blocking, retry_on):
    cluster, actor = blocking
    with pytest.raises(TypeError, match="retry_on must be"):
        cluster.run(actor.reconcile(actor.namespaces, actor.work, retry_on=retry_on))


def test_a_long_reconcile_is_named_after_its_limit_and_continues(blocking):
    def progress():
        (queue,) = cluster.run(cluster.bus.request(control, ProgressRequest(), timeout_s=1)).queues
        health = cluster.run(cluster.bus.request(control, HealthRequest(), timeout_s=1))
        return queue.waiting, queue.working, health.detail

    cluster, actor = blocking
    control = cluster.directory.control(actor.name)
    cluster.advance(5)
    cluster.run(actor.begin_term(1, stuck_after_s=100))
    cluster.advance(90)
    cluster.run(actor.add("a", "b"))
    assert progress() == (2, 1, "")
    cluster.advance(110)
    line = f"test_actor_reconcile.py:{Blocking.work.__code__.co_firstlineno + 2} in work"
    assert progress() == (2, 1, f"reconcile of namespaces: default has not finished after 200 s, and waits at {line}")
    actor.is_released.set()
    cluster.advance(1)
    assert (progress(), actor.begun) == ((0, 0, ""), ["default", "a", "b"])


def report_after_a_minute(cluster, actor, **options) -> dict:
    cluster.run(actor.add("other"))
    cluster.run(actor.begin_term(2, **options))
    cluster.advance(60)
    request = cluster.bus.request(cluster.directory.control(actor.name), InspectRequest(), timeout_s=1)
    return cluster.run(request).state[WORK_REPORT_KEY]


@pytest.mark.parametrize(("limit_s", "is_exceeded"), [(None, False), (30, True), (100, False)])
def test_only_a_stated_limit_can_be_exceeded(blocking, limit_s, is_exceeded):
    report = report_after_a_minute(*blocking, stuck_after_s=limit_s)
    assert (report["exceeds_stated_limit"], report["is_deadlocked"]) == (is_exceeded, False)


class Locks:
    def __init__(self, kind) -> None:
        self.first, self.second = kind(), kind()

    async def twice(self, key):
        async with self.first, self.first:
            pass

    async def crosswise(self, key):
        async with self.first if key == "other" else self.second:
            await asyncio.sleep(10)
            await (self.second if key == "other" else self.first).acquire()

    async def beside_slow_work(self, key):
        await (asyncio.sleep(600) if key == "other" else self.twice(key))

    async def released_by_a_timer(self, key):
        lock = self.first
        await lock.acquire()
        asyncio.get_running_loop().call_later(600, lock.release)
        async with lock:
            pass

    async def slow(self, key):
        async with self.first:
            await asyncio.sleep(600)

    async def slow_without_a_block(self, key):
        await self.first.acquire()
        await asyncio.sleep(600)
        self.first.release()

    async def behind_a_slow_task(self, key):
        background = asyncio.create_task(self.slow(key))
        try:
            await asyncio.sleep(1)
            await self.slow(key)
        finally:
            background.cancel()


DEADLOCKS = ["twice", "crosswise", "beside_slow_work"]
SLOW_WORK = ["slow", "slow_without_a_block", "behind_a_slow_task", "released_by_a_timer"]


@pytest.mark.parametrize("kind", [asyncio.Lock, asyncio.Semaphore])
@pytest.mark.parametrize("work", DEADLOCKS + SLOW_WORK)
def test_a_deadlock_is_told_from_slow_work(blocking, work, kind):
    cluster, actor = blocking
    actor.work = getattr(Locks(kind), work)
    report = report_after_a_minute(cluster, actor)
    assert report["stuck_keys"]
    assert report["is_deadlocked"] == (work in DEADLOCKS)


@pytest.mark.parametrize(
    ("resource", "program"), [("ingresses.networking.k8s.io", "kubectl"), ("a.example.com", "(echo")]
)
def test_the_permission_for_a_missing_resource_is_printed_as_a_manifest(start_cluster, monkeypatch, resource, program):
    async def start(actor):
        actor.informer(resource)

    monkeypatch.setattr(Failing, "start", start)
    cluster = start_cluster(CONFIG)
    cluster.advance(5)
    (problem,) = cluster.actors["failing@m1"].api.problems()
    assert f"run: {program} " in problem
