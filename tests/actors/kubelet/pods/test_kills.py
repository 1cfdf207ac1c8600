"""Tests for the hooks, grace periods and restarts of containers that the kubelet kills while their Pod lives."""

import asyncio
from dataclasses import replace

import pytest

from kubus.actors.kubelet.runtime.runtime import ExecResult
from tests.actors.kubelet.node.world import World, kill_sandbox, scenario
from tests.actors.kubelet.pods.programs import Programs
from tests.actors.kubelet.sample_pods import container

PRE_STOP = {"preStop": {"exec": {"command": ["preStop"]}}}


@pytest.mark.parametrize("probe", ["Liveness", "Startup"])
@pytest.mark.parametrize(
    ("name", "fields"),
    [
        ("web", {"restartPolicy": "OnFailure"}),
        ("own", {"restartPolicy": "Never"}),
        ("sidecar", {"inits": (container("sidecar", restartPolicy="Always"),)}),
    ],
)
def test_container_that_fails_a_probe_long_after_a_crash_restarts_at_once(tmp_path, monkeypatch, probe, name, fields):
    async def play(world: World) -> None:
        programs = Programs(world, monkeypatch)
        world.create(container("own", restartPolicy="OnFailure") if name == "own" else container(), **fields)
        await world.until(world.ready)
        programs.exit(1, name)
        await programs.until_run(1, name)
        await asyncio.sleep(11)
        programs.fail_probe(probe, name)
        assert await programs.until_run(2, name) < 1

    scenario(tmp_path, play)


@pytest.mark.parametrize(("stop_s", "delay_s"), [(0, 10), (4, 14), (12, 12)])
def test_kill_soon_after_a_crash_is_followed_by_a_backoff_unless_it_outlasts_it(tmp_path, monkeypatch, stop_s, delay_s):
    async def play(world: World) -> None:
        programs = Programs(world, monkeypatch, stop_s)
        world.create()
        await world.until(world.ready)
        programs.exit(1)
        await programs.until_run(1)
        programs.fail_probe()
        assert round(await programs.until_run(2)) == delay_s

    scenario(tmp_path, play)


def test_first_kill_starts_no_backoff(tmp_path, monkeypatch):
    async def play(world: World) -> None:
        programs, delays_s = Programs(world, monkeypatch), []
        world.create()
        await world.until(world.ready)
        for count in range(1, 5):
            programs.fail_probe()
            delays_s.append(round(await programs.until_run(count)))
        assert delays_s == [0, 0, 10, 20]

    scenario(tmp_path, play)


@pytest.mark.parametrize(("grace_s", "calls"), [(7, ["postStart", "preStop", 7]), (0, ["postStart", 2])])
def test_failed_post_start_hook_stops_the_container_gracefully(tmp_path, monkeypatch, grace_s, calls):
    async def play(world: World) -> None:
        programs = Programs(world, monkeypatch)
        hooks = PRE_STOP | {"postStart": {"exec": {"command": ["postStart"]}}}
        world.create(container(lifecycle=hooks), restartPolicy="Never", terminationGracePeriodSeconds=grace_s)
        await world.until(lambda: world.status().get("phase") == "Succeeded")
        assert programs.calls == calls
        assert [event["message"] for event in world.api.events if event["reason"] == "Killing"] == [
            "FailedPostStartHook"
        ]

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    ("policy", "others", "grace_s"), [("Always", (), 5), ("Never", (container("other"),), 5), ("Never", (), 30)]
)
def test_grace_period_of_a_probe_applies_unless_the_whole_pod_ends(tmp_path, monkeypatch, policy, others, grace_s):
    async def play(world: World) -> None:
        programs = Programs(world, monkeypatch)
        world.create(container(lifecycle=PRE_STOP), *others, restartPolicy=policy)
        await world.until(world.ready)
        programs.fail_probe(grace_s=5)
        await world.until(lambda: len(programs.calls) == 2)
        assert programs.calls == ["preStop", grace_s]

    scenario(tmp_path, play)


@pytest.mark.parametrize(("cause", "calls"), [("exit", {2}), ("deadline", {2}), ("deletion", {"preStop", 2})])
def test_only_a_stop_from_outside_runs_a_hook_without_a_grace_period(tmp_path, monkeypatch, cause, calls):
    async def play(world: World) -> None:
        programs, sidecar = (
            Programs(world, monkeypatch),
            container("sidecar", restartPolicy="Always", lifecycle=PRE_STOP),
        )
        world.create(inits=(sidecar,), restartPolicy="Never", terminationGracePeriodSeconds=0)
        await world.until(world.ready)
        if cause == "exit":
            programs.exit(0)
        elif cause == "deadline":
            world.api.edit("pods", "default/p", {"spec": {"activeDeadlineSeconds": 1}})
        else:
            world.api.drop("pods", "default/p")
        await asyncio.sleep(10)
        assert set(programs.calls) == calls

    scenario(tmp_path, play)


def test_restart_of_all_containers_skips_hooks_and_the_grace_period(tmp_path, monkeypatch):
    async def play(world: World) -> None:
        programs = Programs(world, monkeypatch)
        rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [3]}}
        watcher = container("watcher", restartPolicy="Never", restartPolicyRules=[rule])
        world.create(container(lifecycle=PRE_STOP), watcher)
        await world.until(world.ready)
        await asyncio.sleep(1)
        programs.exit(3, "watcher")
        await programs.until_run(1)
        assert programs.calls == [2]

    scenario(tmp_path, play)


def test_container_that_was_created_before_the_kubelet_saw_the_exit_restarts_with_all(tmp_path, monkeypatch):
    async def play(world: World) -> None:
        programs, create = Programs(world, monkeypatch), world.driver.create_container

        async def create_after_the_exit(sandbox_id, spec):
            if (spec.name, spec.attempt) == ("web", 0):
                programs.exit(3, "watcher")
                await asyncio.sleep(1)
            return await create(sandbox_id, spec)

        monkeypatch.setattr(world.driver, "create_container", create_after_the_exit)
        rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [3]}}
        watcher = container("watcher", restartPolicy="Never", restartPolicyRules=[rule])
        world.create(watcher, container(), inits=(container("first"),))
        await world.until(world.ready)
        await asyncio.sleep(60)
        statuses = [*world.status()["initContainerStatuses"], *world.status()["containerStatuses"]]
        assert {item["name"]: item["restartCount"] for item in statuses} == {"first": 1, "watcher": 1, "web": 1}

    scenario(tmp_path, play)


@pytest.mark.parametrize(("other", "delay_s"), [("web", 8), ("init", 0), ("debug", 0)])
def test_sidecar_waits_only_for_regular_containers(tmp_path, monkeypatch, other, delay_s):
    async def play(world: World) -> None:
        def running() -> dict[str, str]:
            return {one.id: one.name for one in world.driver.running_containers()}

        async def stop(container_id, grace_s, signal=""):
            await asyncio.sleep(8 * (running().get(container_id) == other))
            world.driver._mark_exited(container_id, 0)

        monkeypatch.setattr(world.driver, "stop_container", stop)
        inits = [container("sidecar", restartPolicy="Always"), *([container("init")] if other == "init" else [])]
        world.create(inits=inits, rules={"container.init.run-seconds": "9999"})
        if other == "debug":
            await world.until(world.ready)
            patch = {"spec": {"ephemeralContainers": [container("debug")]}}
            world.api.edit("pods", "default/p", patch, "ephemeralcontainers")
        await world.until(lambda: other in running().values())
        world.api.request_deletion("p", 30)
        assert round(await world.until(lambda: "sidecar" not in running().values())) == delay_s

    scenario(tmp_path, play)


def test_pod_that_gets_no_new_sandbox_ends_although_its_container_would_restart(tmp_path, monkeypatch):
    async def play(world: World) -> None:
        Programs(world, monkeypatch)
        world.create(container(restartPolicy="Always"), restartPolicy="Never")
        await world.until(world.ready)
        kill_sandbox(world)
        await world.until(lambda: world.status()["phase"] == "Succeeded")

    scenario(tmp_path, play)


@pytest.mark.parametrize(("shorter_s", "stop_s"), [(20, 8), (3, 4)])
def test_hook_goes_on_within_a_shortened_grace_period(tmp_path, monkeypatch, shorter_s, stop_s):
    async def play(world: World) -> None:
        async def slow_hook(*_):
            await asyncio.sleep(8)
            return ExecResult(0, b"", b"")

        programs = Programs(world, monkeypatch)
        monkeypatch.setattr(world.driver, "exec_sync", slow_hook)
        world.create(container(lifecycle=PRE_STOP))
        await world.until(world.ready)
        world.api.request_deletion("p", 30)
        await asyncio.sleep(1)
        world.api.request_deletion("p", shorter_s)
        assert 1 + round(await world.until(lambda: programs.calls)) == stop_s

    scenario(tmp_path, play)


@pytest.mark.parametrize("probes", [{}, {"readinessProbe": {"exec": {"command": ["true"]}}}])
def test_sidecar_that_exits_at_once_does_not_let_the_next_container_start(tmp_path, probes):
    async def play(world: World) -> None:
        rules = {"container.sidecar.run-seconds": "0", "container.sidecar.exit-code": "1"}
        world.create(inits=(container("sidecar", restartPolicy="Always", **probes),), rules=rules)
        await asyncio.sleep(60)
        assert world.status()["initContainerStatuses"][0]["restartCount"] >= 2
        assert world.only()["state"]["waiting"]["reason"] == "PodInitializing"

    scenario(tmp_path, play)


@pytest.mark.parametrize(
    ("code", "is_deleted", "reason"),
    [(1, False, "ContainerStatusUnknown"), (0, False, "Completed"), (1, True, "Error")],
)
def test_final_state_of_a_sidecar_that_waits_for_a_restart(tmp_path, monkeypatch, code, is_deleted, reason):
    async def play(world: World) -> None:
        def sidecar():
            return world.status()["initContainerStatuses"][0]

        programs = Programs(world, monkeypatch)
        world.create(inits=(container("sidecar", restartPolicy="Always"),), restartPolicy="Never")
        world.api.edit("pods", "default/p", {"metadata": {"finalizers": ["example.com/keep"]}})
        await world.until(world.ready)
        programs.exit(code, "sidecar")
        await programs.until_run(1, "sidecar")
        programs.exit(code, "sidecar")
        await world.until(lambda: "waiting" in sidecar()["state"])
        if not is_deleted:
            programs.exit(0)
            await world.until(lambda: world.status()["phase"] == "Succeeded")
        world.api.delete("pods", "default/p")
        await asyncio.sleep(5)
        assert (world.status()["phase"], sidecar()["state"]["terminated"]["reason"]) == ("Succeeded", reason)
        exit_field = "lastState" if reason == "ContainerStatusUnknown" else "state"
        assert sidecar()[exit_field]["terminated"]["exitCode"] == code

    scenario(tmp_path, play)


def test_slow_restart_leaves_the_status_of_a_finished_pod_unchanged(tmp_path, monkeypatch):
    async def play(world: World) -> None:
        async def slow_stop(sandbox_id):
            await asyncio.sleep(3)

        world.create(restartPolicy="Never", rules={"run-seconds": "1"})
        await world.until(lambda: world.status().get("phase") == "Succeeded")
        await asyncio.sleep(5)
        final = world.status()
        await world.kill()
        for key, status in world.driver._sandboxes.items():  # as containerd reports a stopped sandbox
            world.driver._sandboxes[key] = replace(status, ips=())
        monkeypatch.setattr(world.driver, "stop_sandbox", slow_stop)
        await world.start()
        await asyncio.sleep(10)
        assert world.status() == final and final["podIP"]

    scenario(tmp_path, play)
