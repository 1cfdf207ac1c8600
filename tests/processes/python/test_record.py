"""The user's own code inside `Cluster.record` and as a fault, on one cluster with simulated nodes."""

import asyncio
import contextlib
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import kubus
from kubus import unchecked
from kubus.chaos.observing import observers
from kubus.chaos.programs.replay import read_timeline
from tests.processes.python.workloads import workload
from tests.support.polling import eventually

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def cluster():
    with kubus.temporary_cluster(nodes="simulated") as started:
        yield started


@pytest.fixture
def deploy(cluster, monkeypatch):
    """Starts the Deployment `web` in a new namespace, and returns the arguments that select its two Pods."""
    monkeypatch.setattr(observers, "RECOVERED_UPTIME_S", 0.0)

    def start() -> dict:
        namespace = cluster.create("namespaces", {"metadata": {"generateName": "test-"}})["metadata"]["name"]
        manifest = workload("Deployment")
        manifest["metadata"]["namespace"], manifest["spec"]["replicas"] = namespace, 2
        cluster.wait(cluster.create("deployments", manifest, namespace))
        return {"pods": "app=web", "namespace": namespace}

    return start


def change(cluster, web, **spec):
    cluster.patch("deployments", "web", {"spec": spec}, web["namespace"])


def lacks_only_containers(replay):
    """Without the recording's own code, the simulated Pods are the subject."""
    (reason,) = replay.result.reasons
    return replay.result.outcome == "inconclusive" and "ran no program" in reason


def test_the_faults_of_all_threads_and_named_code_are_steps_that_can_be_replayed(cluster, deploy):
    web, calls = deploy(), []
    with cluster.record(**web) as run, ThreadPoolExecutor() as threads:
        with cluster.pause("scheduler"):
            threads.submit(cluster.kill_containers, count=1, **web).result()
        with run.step("migrate"):
            assert not run
            eventually(lambda: run.crashes, "the exit of the container is recorded")
    killing = f"kill the containers of a Pod with app=web in {web['namespace']}"
    assert run and run.result.evidence.faults == ("pause scheduler", killing, "migrate")
    assert [step.overlaps for step in run.steps] == [False, True, False]
    assert [(crash.pod,) for crash in run.crashes] == [event.pods for event in run.events if event.pods]
    with pytest.raises(RuntimeError, match="inside the block"), run.step("late"):
        pass
    actions = [kubus.Action("pause scheduler", lambda: cluster.pause("scheduler"))]
    with pytest.warns(UserWarning, match="not the code between"):
        with pytest.raises(ValueError, match="no code for the step 'migrate'"):
            cluster.chaos(replay=run, faults=actions)
        replay = cluster.chaos(replay=run, faults=[*actions, kubus.Action("migrate", lambda: calls.append(1))])
    assert lacks_only_containers(replay)
    assert calls == [1]


def test_the_faults_of_actors_are_replayed_from_a_file_without_their_code(cluster, deploy, tmp_path):
    with cluster.record(**deploy()) as run:
        cluster.crash(cluster.leader("scheduler"))
        with (
            cluster.delay_messages(["scheduler", "kubelet"], "apiserver", delay_ms=1),
            cluster.shift_clock("kubelet", 1),
        ):
            pass
    (path := tmp_path / "run.json").write_text(run.json())
    with pytest.warns(UserWarning, match="not the code between"):
        replay = cluster.chaos(replay=path)
    assert lacks_only_containers(replay)
    assert replay.steps == run.steps and replay.result.evidence.faults == run.result.evidence.faults
    assert (run.steps[1].fault.target, run.steps[1].fault.peers) == (("scheduler", "kubelet"), "apiserver")


def test_a_fault_without_a_with_block_is_named(cluster, deploy):
    async def forget_one_of_two():
        async with cluster.connect_async() as client, client.record(**web) as run:
            client.isolate("scheduler")
            async with client.pause("scheduler"):
                return run

    with cluster.record(**(web := deploy())) as run:
        cluster.rollout(**web)
    assert str(run.result).startswith("inconclusive: roll out the Pods") and "never began" in str(run.result)
    run = asyncio.run(forget_one_of_two())
    assert run.unbegun == ["isolate()"] and str(run.result).startswith("inconclusive: isolate(): the fault never began")
    rollout, isolation = unchecked.open_duties()
    assert "roll out the Pods" in str(rollout) and "isolate(): it never began" in str(isolation)
    rollout.close()
    isolation.close()


OPERATOR = """
import kubus

class Operator(kubus.Actor):
    async def start(self):
        self.spawn(self.reconcile(self.informer("configmaps", label_selector="job"), self.work), "work")

    async def work(self, key):  # after a restart, this is a conflict
        await self.api.create("configmaps", {"metadata": {"name": "child"}}, "default")
"""


def test_a_recording_judges_the_custom_actor_that_it_strikes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "forgetful.py").write_text(OPERATOR)
    node = {"roles": ["state", "apiserver"], "actors": {"op": "forgetful:Operator", "idle": "kubus:Actor"}}
    with kubus.temporary_cluster({"nodes": {"m1": node}}, nodes="simulated") as cluster:
        cluster.kubectl("create", "clusterrolebinding", "op", "--clusterrole=cluster-admin", "--user=kubus:op")
        cluster.create("configmaps", {"metadata": {"name": "job", "labels": {"job": "1"}}})
        cluster.wait("configmap/child")
        with cluster.record(recovery_timeout_s=10) as run:
            cluster.crash(["op", "idle"])
            cluster.restart("idle")
    (reason,) = run.result.reasons
    assert run.result.outcome == "failed" and reason.startswith("op@m1 keeps failing to reconcile")


def test_scaling_down_loses_no_pod(cluster, deploy):
    async def scenario():
        async with (
            cluster.connect_async() as client,
            client.record(**web, probe=lambda: True, gap_s=30, probe_timeout_s=40) as run,
        ):
            await client.patch("deployments", "web", {"spec": {"replicas": 1}}, web["namespace"])
        return run

    web = deploy()
    run = asyncio.run(scenario())
    assert run and len(run.retired) == 1 and str(run.result).endswith("no faults were requested")
    assert run.answers and (run.gap_s, run.probe_timeout_s) == (30, 40)


def test_the_pods_that_a_fault_strikes_must_recover_even_if_they_were_not_selected(cluster, deploy):
    web, other = deploy(), deploy()
    with cluster.record(**web, recovery_timeout_s=1) as run:
        cluster.kill_containers(count=1, **other)
        change(cluster, other, template={"spec": {"nodeSelector": {"no": "node"}}})
    assert str(run.result).startswith(f"failed: Deployment {other['namespace']}/web had")


def test_an_error_undoes_the_faults_and_leaves_a_report(cluster, deploy, tmp_path):
    with contextlib.ExitStack() as outer:
        with pytest.raises(KeyError), cluster.record(**deploy(), report=tmp_path / "run.html") as run:
            outer.enter_context(cluster.pause("scheduler"))
            raise KeyError("version")
        assert not any(actor.is_paused for actor in cluster.status().values())
    reasons = "the test ended before its final checks: KeyError: 'version'", "pause scheduler: it was interrupted"
    assert (run.result.outcome, run.result.reasons) == ("inconclusive", reasons)
    assert reasons[1] in (tmp_path / "run.html").read_text()


def test_a_report_replaces_only_an_earlier_report(cluster, deploy, tmp_path):
    web, page = deploy(), tmp_path / "run.html"
    for name in ("first step", "second step"):
        with cluster.record(**web, report=page) as run, run.step(name):
            pass
        assert name in page.read_text()
    page.write_text("<!doctype html>my page")
    with pytest.raises(OSError, match="run.html"), cluster.record(**web, report=page):
        pytest.fail("the block has begun")
    assert page.read_text() == "<!doctype html>my page"


def test_ctrl_c_ends_the_final_checks(cluster, deploy):
    def interrupt(event):
        if "to recover" in event.text:
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    web, previous = deploy(), signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt), cluster.record(**web, on_event=interrupt) as run:
            change(cluster, web, replicas=0)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert str(run.result) == "inconclusive: the test ended before its final checks: it was interrupted"


def test_a_step_that_fails_counts_even_if_its_error_is_caught(cluster, deploy):
    web = deploy()
    with cluster.record(**web) as run:
        with pytest.raises(ValueError, match="simulated"), cluster.partition(**web):
            pass
        with pytest.raises(OSError), run.step("backup"):
            raise OSError("no space")
    assert run.result.outcome == "inconclusive" and len(run.result.reasons) == 2


def test_only_recordings_of_different_namespaces_run_at_once(cluster, deploy):
    web, other = deploy(), deploy()
    with cluster.record(**web) as first, cluster.record(**other) as second:
        cluster.kill_containers(count=1, **other)
        for arguments in (web, {"workload": "datastore"}):
            with pytest.raises(kubus.NotSteady, match="already running"), cluster.record(**arguments):
                pass
    assert first and second and (len(first.steps), len(second.steps)) == (0, 1)


@pytest.mark.parametrize("arguments", [{"pods": "app=none"}, {"pods": None}, {"report": ""}, {"recovery_timeout_s": 0}])
def test_a_wrong_argument_is_refused_before_the_block(cluster, arguments):
    with pytest.raises(ValueError), cluster.record(**arguments):
        pytest.fail("the block has begun")


def test_a_function_is_a_fault_from_which_the_pods_must_recover(cluster, deploy):
    def upgrade():
        change(cluster, web, template={"spec": {"nodeSelector": {"no": "node"}}})

    web = deploy()
    run = cluster.chaos(faults=[upgrade], duration_s=1, recovery_timeout_s=3, **web)
    assert run.result.evidence.faults == ("upgrade",) and "web had not completed its change" in str(run.result)


def test_a_command_is_a_fault_that_a_timeline_does_not_keep(cluster, tmp_path):
    path, action = tmp_path / "run.json", "--action=mark=kubectl create configmap marked"
    cluster.run("kubus", "chaos", action, "--seed=1", "--duration=1", "--recovery-timeout=80", f"--timeline={path}")
    assert cluster.get("configmaps", "marked") and "configmap marked" not in path.read_text()
    assert read_timeline(path).recovery_timeout_s == 80
    with pytest.raises(kubus.CommandFailedError, match="no code for the step 'mark'"):
        cluster.run("kubus", "chaos", f"--replay={path}")
