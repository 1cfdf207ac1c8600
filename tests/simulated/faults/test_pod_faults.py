"""Faults of Pods in an in-process cluster: the kubelet's lease, the selection, the refusals and the verdict."""

import msgspec
import pytest

from kubus.actors.kubelet.faults.messages import (
    FAULT_LEASE_S,
    DropPackets,
    FailDns,
    HoldFaultRequest,
    KillContainers,
    PauseContainers,
    StopContainers,
    Stress,
)
from kubus.api.objects.pods import is_ready
from kubus.chaos.checks.observations import FAULT_REVERTED, FAULT_VERIFIED, UNPROVED, Event
from kubus.chaos.checks.verdict import evaluate_timeline
from kubus.chaos.faults import (
    DeletePods,
    InvalidFaultsError,
    PodFault,
    PodKillFault,
    PodSelection,
    ScheduledFault,
)
from kubus.chaos.faults.hosts import resolve_hosts
from kubus.chaos.faults.pod_selection import matching_pods
from kubus.chaos.faults.processes import NoEffectError
from kubus.chaos.faults.restarts import PodRestarter
from kubus.chaos.observing.recovery import RecoveryCheck
from kubus.chaos.observing.steady_state import deployment_manifest
from kubus.chaos.planning.stores import add_final_restarts
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.recording.observer import NotSteady
from kubus.chaos.reports.report import summarize
from kubus.simulation.cluster import InProcessCluster
from tests.simulated.faults.chaos_runs import disturb, injector_of

APP = PodSelection(("default",), "app=rollout")


@pytest.fixture
def cluster(start_cluster) -> InProcessCluster:
    started = start_cluster(nodes=1)
    started.run(started.api.create("deployments.apps", deployment_manifest(), "default"))
    started.settle()
    return started


def pods_of(cluster: InProcessCluster) -> list[dict]:
    return cluster.run(cluster.api.list("pods", "default"))["items"]


def as_if_real(run):
    """Return the verdict that the run would have had on real nodes. On simulated ones, it cannot pass."""
    assert run.result.outcome == "inconclusive" and "ran no program" in run.result.reasons[0]
    return evaluate_timeline(msgspec.structs.replace(run, simulated_pods=[]))


def test_a_fault_lasts_while_it_is_renewed_and_ends_with_its_lease(cluster: InProcessCluster):
    metadata = pods_of(cluster)[0]["metadata"]
    request = HoldFaultRequest("test", "default", metadata["name"], metadata["uid"], StopContainers())
    injections = set()
    for _ in range(3):
        injections.add(cluster.run(cluster.bus.request(cluster.directory.work("kubelet@w1"), request, timeout_s=5)))
        cluster.advance(FAULT_LEASE_S - 1)
        assert list(map(is_ready, pods_of(cluster))) == [False, True]
    assert [status.evidence for status in injections] == ["no container is running"]
    cluster.advance(2)
    assert list(map(is_ready, pods_of(cluster))) == [True, True]


def test_a_fault_that_has_ended_early_is_reported(cluster: InProcessCluster):
    holding = injector_of(cluster).holding(PodFault(APP, StopContainers()))
    assert len(cluster.run(holding.__aenter__()).pods) == 2
    cluster.kill("kubelet@w1")
    cluster.advance(5)
    with pytest.raises(NoEffectError, match="interrupted"):
        cluster.run(holding.__aexit__(None, None, None))


def test_faults_that_cannot_work_are_refused(cluster: InProcessCluster):
    async def refusal(fault: PodFault) -> str:
        with pytest.raises(InvalidFaultsError) as raised:
            await injector_of(cluster).validate([fault])
        return str(raised.value)

    for effect in (DropPackets(), FailDns(), PauseContainers(), Stress(cpu_workers=1)):
        assert "the node is simulated" in cluster.run(refusal(PodFault(APP, effect)))
    assert "no container 'side'" in cluster.run(refusal(PodFault(APP, KillContainers(("side",)))))
    for selection, reason in (
        (PodSelection(("default",), "app=none"), "selects no running Pod"),
        (PodSelection(("default",), percent=0), "selects no running Pod"),
        (PodSelection(("default",), "app in"), "cannot select"),
        (PodSelection(("default",), fields="spec.image=x"), "'spec.image'"),
    ):
        assert reason in cluster.run(refusal(PodFault(selection, KillContainers())))


def test_each_condition_of_a_selection_counts(cluster: InProcessCluster):
    pods = pods_of(cluster)
    pods[0]["metadata"]["annotations"] = {"a": "b"}
    name = pods[0]["metadata"]["name"]
    for conditions, count in (
        ({"annotations": {"a": "b"}}, 1),
        ({"names": (f"default/{name}",)}, 1),
        ({"fields": f"metadata.name!={name}"}, 1),
        ({"nodes": ("w2",)}, 0),
        ({"node_labels": "kubernetes.io/hostname=w1"}, 2),
        ({"node_labels": "kubernetes.io/hostname=w2"}, 0),
    ):
        assert len(cluster.run(matching_pods(cluster.api, PodSelection(("default",), **conditions), pods))) == count


def test_a_workload_that_does_not_recover_is_named(cluster: InProcessCluster):
    check = RecoveryCheck(cluster.api, [PodFault(APP, KillContainers())])
    cluster.run(check.take_baseline())
    assert cluster.run(check.wait()) == ""
    cluster.run(cluster.api.patch("deployments.apps", "rollout", {"spec": {"replicas": 1}}, "default"))
    cluster.settle()
    assert "Deployment default/rollout had only 1 of 2 Pods ready" in cluster.run(check.wait())


def test_a_replacement_that_gives_up_after_some_seconds_has_not_recovered(cluster: InProcessCluster):
    check = RecoveryCheck(cluster.api, [PodKillFault("default", "app=rollout")])
    cluster.run(check.take_baseline())
    annotations = {"simulated.kubus.dev/exit-code": "1", "simulated.kubus.dev/run-seconds": "5"}
    patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    cluster.run(cluster.api.patch("deployments.apps", "rollout", patch, "default"))
    cluster.advance(1)
    outcome, cause = cluster.run(check.wait()).splitlines()
    assert "had only 0 of 2 Pods ready" in outcome and "exited with status 1" in cause
    assert outcome.count("Deployment default/rollout") == outcome.count("0 of 2") == 1


def test_the_check_waits_for_a_container_that_exits_soon_after_the_faults(cluster: InProcessCluster):
    annotations = {"simulated.kubus.dev/exit-code": "1", "simulated.kubus.dev/run-seconds": "40"}
    patch = {"spec": {"template": {"metadata": {"annotations": annotations}}}}
    cluster.run(cluster.api.patch("deployments.apps", "rollout", patch, "default"))
    cluster.advance(35)
    check = RecoveryCheck(cluster.api, [PodFault(APP, KillContainers())])
    cluster.run(check.take_baseline())
    cluster.run(check.wait())
    assert [pod["status"]["containerStatuses"][0]["restartCount"] for pod in pods_of(cluster)] == [1, 1]


def test_a_run_proves_each_fault_and_summarizes_them():
    one = PodSelection(("default",), "app=rollout", count=1)
    faults = PodFault(one, KillContainers()), PodFault(one, StopContainers(), 3), PodFault(APP, DeletePods())
    steps = tuple(ScheduledFault(float(number), fault) for number, fault in enumerate(faults))
    deployment = deployment_manifest() | {"metadata": {"name": "app", "namespace": "default"}}
    run = disturb(ChaosOptions(0, 1.0, None, steps=steps), objects=[deployment])
    assert as_if_real(run).passed, run.result
    interrupted = msgspec.structs.replace(run, events=[*run.events, Event(2.0, UNPROVED, "it was interrupted", 1)])
    assert as_if_real(interrupted).reasons == (f"{faults[1]}: it was interrupted",)
    heading, *lines = summarize(run)
    assert heading == "3 of 3 faults took effect:"
    assert all(
        map(str.endswith, lines, ("container sleeper exited)", "no container is running)", "deleted)"), strict=False)
    )


def test_a_workload_that_does_not_work_before_the_faults_is_refused(cluster: InProcessCluster):
    patch = {"spec": {"template": {"spec": {"nodeSelector": {"no": "node"}}}}}
    cluster.run(cluster.api.patch("deployments.apps", "rollout", patch, "default"))
    with pytest.raises(NotSteady, match="does not work: .*Deployment default/rollout"):
        cluster.run(RecoveryCheck(cluster.api, [PodFault(APP, KillContainers())]).take_baseline())


@pytest.mark.parametrize(("target", "count"), [("leader", 1), ("minority", 2), ("majority", 3), ("all", 5)])
def test_faults_strike_their_target_and_the_verdict_names_the_application(target, count):
    members = deployment_manifest() | {"kind": "StatefulSet", "metadata": {"name": "db", "namespace": "default"}}
    members["spec"] |= {"replicas": 5, "podManagementPolicy": "Parallel"}
    aim = {"pods": "app=rollout", "targets": (target,), "leader": "apps.kubernetes.io/pod-index=3"}
    run = disturb(ChaosOptions(0, 1.0, ("kill",), repeat=2, **aim), objects=[members])
    (struck,) = [event.pods for event in run.events if event.pods]
    assert len(struck) == count and (target != "leader" or struck == ("db-3",))
    assert str(as_if_real(run)).startswith("passed: StatefulSet default/db recovered") and len(run.repeats) == 2


@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("StatefulSet", {"replicas": 3}),
        ("Deployment", {"replicas": 3}),
        ("Deployment", {"replicas": 1, "strategy": {"type": "Recreate"}}),
    ],
)
def test_the_final_restarts_take_each_pod_four_times_and_only_when_all_are_ready(kind, spec, monkeypatch):
    async def count_and_restart(restarter, pod, down_s=0.0):
        ready.append(sum(map(is_ready, pods := await restarter.select(APP))))
        originals.extend([] if originals else [each["metadata"]["name"] for each in pods])
        templates.add(pod["metadata"]["labels"].get("pod-template-hash"))
        return await restart(restarter, pod, down_s)

    restart, ready, templates, count = PodRestarter.restart, [], set(), spec["replicas"]
    originals = []
    monkeypatch.setattr(PodRestarter, "restart", count_and_restart)
    members = deployment_manifest() | {"kind": kind, "metadata": {"name": "db", "namespace": "default"}}
    members["spec"] |= spec
    members["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 30
    steps = add_final_restarts([ScheduledFault(0, PodFault(APP, DeletePods()))], APP)
    run = disturb(ChaosOptions(0, 1.0, None, steps=tuple(steps)), objects=[members])
    assert as_if_real(run) and len(run.result.evidence.faults) == 4 and ready == [count] * 4 * count
    _, double, graceful, crash = run.proofs().values()
    assert double.text.count("SIGKILL") == 2 * count
    if kind == "StatefulSet":
        assert double.pods == ("db-0", "db-0", "db-1", "db-1", "db-2", "db-2")
    else:  # each second crash strikes a replacement
        assert [name in originals for name in double.pods] == [True, False] * count
    assert graceful.text.count("stopped within") == crash.text.count("SIGKILL") == len(set(crash.pods)) == count
    assert (len(templates) > 1) == ("strategy" in spec), "only Recreate needs a rollout"


@pytest.mark.parametrize("has_claim", [True, False])
def test_a_pass_says_that_the_kubelet_could_not_aim_at_the_files(has_claim):
    members = deployment_manifest() | {"kind": "StatefulSet", "metadata": {"name": "db", "namespace": "default"}}
    members["spec"]["replicas"] = 1
    if has_claim:
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
        members["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    steps = add_final_restarts([ScheduledFault(0, PodFault(APP, DeletePods()))], APP)
    run = disturb(ChaosOptions(0, 1.0, None, steps=tuple(steps)), objects=[members])
    remark = "crashes at changes of files, because the kubelet could not watch the Pod's files: "
    assert (verdict := as_if_real(run)) and (remark in str(verdict).partition("Not tested:")[2]) == has_claim


def test_a_serial_step_waits_for_a_predecessor_that_is_late():
    first, second = PodFault(APP, StopContainers(), 5, name="a"), PodFault(APP, DeletePods(), name="b", after=("a",))
    deployment = deployment_manifest() | {"metadata": {"name": "app", "namespace": "default"}}
    steps = ScheduledFault(0, first), ScheduledFault(1, second)
    events = disturb(ChaosOptions(0, 1.0, None, steps=steps), objects=[deployment]).events
    assert [event.step for event in events if event.what in (FAULT_VERIFIED, FAULT_REVERTED)] == [0, 0, 1, 1]


def test_a_host_can_be_a_service(cluster: InProcessCluster):
    async def resolve(host: str) -> list[str] | str:
        try:
            return (await resolve_hosts(cluster.api, PodFault(APP, DropPackets(), hosts=(host,))))[0]
        except InvalidFaultsError as error:
            return str(error)

    for name, address in (("db", "10.96.0.77"), ("members", "None")):
        spec = {"selector": {"app": "rollout"}, "ports": [{"port": 80}], "clusterIP": address}
        cluster.run(cluster.api.create("services", {"metadata": {"name": name}, "spec": spec}, "default"))
    cluster.settle()
    for host in ("db", "DB.default", "db.default.svc", "db.default.svc.cluster.local."):
        assert cluster.run(resolve(host)) == ["10.96.0.77"]
    assert cluster.run(resolve("members.default.svc")) == sorted(pod["status"]["podIP"] for pod in pods_of(cluster))
    for host in ("db.other.svc.cluster.local", "none.members.default.svc"):
        assert "no Service has an address" in cluster.run(resolve(host))


def change_spec(**spec):
    return lambda api: api.patch("deployments.apps", "rollout", {"spec": spec}, "default")


async def replace_deployment(api):
    await api.create("deployments.apps", deployment_manifest() | {"metadata": {"name": "green"}}, "default")
    await api.delete("deployments.apps", "rollout", "default")


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        (change_spec(replicas=1), ""),
        (change_spec(replicas=3, template={"metadata": {"labels": {"version": "2"}}}), ""),
        (replace_deployment, ""),
        (change_spec(replicas=0), "had only 0 of 2 Pods ready"),
        (change_spec(template={"spec": {"nodeSelector": {"no": "node"}}}), "had not completed its change"),
    ],
)
def test_a_workload_that_the_user_changes_must_have_what_it_then_asks_for(cluster: InProcessCluster, change, problem):
    check = RecoveryCheck(cluster.api, [], [APP], limit_s=10, follows_changes=True)
    cluster.run(check.take_baseline())
    cluster.run(change(cluster.api))
    found = cluster.run(check.wait(1))
    assert problem in found and bool(found) == bool(problem)
