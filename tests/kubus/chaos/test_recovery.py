"""Which Pods must work again after the faults, and how long they get. A Pod works here if it is ready."""

import asyncio
from unittest import mock

import pytest

from kubus import Workload
from kubus.actors.kubelet.faults.messages import DropPackets, KillContainers
from kubus.api.errors import ApiError
from kubus.api.objects.pods import is_ready
from kubus.bus import Unavailable
from kubus.chaos.faults import RECOVERY_TIMEOUT_S, DeletePods, KillFault, PodFault, PodKillFault, PodSelection, pods
from kubus.chaos.faults.pods import FaultProof, PodKiller, delete_pod
from kubus.chaos.faults.processes import NoEffectError
from kubus.chaos.observing import recovery
from kubus.chaos.observing.recovery import RECOVERED_UPTIME_S, STEADY_TIMEOUT_S, RecoveryCheck
from kubus.chaos.programs.options import ChaosOptions
from kubus.chaos.recording.observer import NotSteady
from tests.simulated.faults import virtual_time

DB, WEB = PodSelection(("default",), "app=db"), PodSelection(("default",), "app=web")
KILL, POD_KILL = PodFault(DB, KillContainers()), PodKillFault("default", "app=db")
POLL_S = 5.0


def pod(name: str, owner="StatefulSet db", *, ready=True, restarts=0, policy="Always", **labels) -> dict:
    """Return a running Pod, whose label `app` is the first word of its name."""
    metadata = {"name": name, "uid": name, "namespace": "default", "labels": {"app": name.split("-")[0], **labels}}
    if owner:
        metadata["ownerReferences"] = [dict(zip(("kind", "name"), owner.split(), strict=True), uid=owner)]
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}]}
    if restarts:
        status["containerStatuses"] = [{"restartCount": restarts}]
    return {"metadata": metadata, "spec": {"restartPolicy": policy}, "status": status}


def terminating(made: dict) -> dict:
    return made | {"metadata": made["metadata"] | {"deletionTimestamp": "2020-01-01T00:00:00Z"}}


class ScriptedApi:
    """Has the Pods, or an error, by the time from which they hold."""

    def __init__(self, script: dict) -> None:
        self._script, self.delete = script, mock.AsyncMock()

    async def list(self, resource, namespace, label_selector="", field_selector=""):
        now_s = asyncio.get_running_loop().time()
        if isinstance(found := next(each for at_s, each in reversed(self._script.items()) if at_s <= now_s), Exception):
            raise found.with_traceback(None)
        return {"apiVersion": "v1", "kind": "PodList", "items": found if resource == "pods" else []}


class ReadinessDiagnostician:
    def __init__(self, api, min_uptime_s=0.0) -> None:
        pass

    async def evaluate(self, rule, objects):
        return [mock.Mock(is_working=is_ready(each)) for each in objects]

    async def not_working(self, objects):
        return [each for each in objects if not is_ready(each)]

    async def explain_problems(self, objects):
        return [f"{each['metadata']['name']} is not ready" for each in await self.not_working(objects)]


@pytest.fixture(autouse=True)
def judge_by_readiness(monkeypatch):
    for module in (pods, recovery):
        monkeypatch.setattr(module, "Diagnostician", ReadinessDiagnostician)
        monkeypatch.setattr(module, "POLL_INTERVAL_S", POLL_S)


def recover(script: dict, faults=(KILL,), members=None, limit_s=RECOVERY_TIMEOUT_S) -> tuple[list[str], str]:
    """Return the workloads that are checked, and the problem after faults that end at 1 s."""
    check = RecoveryCheck(ScriptedApi(script), faults, [members] if members else [], limit_s)

    async def scenario():
        await check.take_baseline()
        await asyncio.sleep(1)
        return await asyncio.wait_for(check.wait(), 1000)

    problem = virtual_time.run(scenario())
    return check.workloads, problem


EVERYTHING = [
    *(pod("db-0"), pod("db-bare", ""), pod("db-once", "", policy="Never"), pod("db-job", "Job db", policy="Never")),
    *(pod("web-0", "ReplicaSet web-5d", **{"pod-template-hash": "5d"}), pod("web-1", "ReplicaSet plain")),
]
ALL_DB, ALL_WEB = (
    ["Job default/db", "Pod default/db-bare", "Pod default/db-once", "StatefulSet default/db"],
    ["Deployment default/web", "ReplicaSet default/plain"],
)


@pytest.mark.parametrize(
    ("faults", "members", "workloads"),
    [
        ([KillFault("state@m1")], None, []),
        ([KillFault("state@m1")], WEB, ALL_WEB),
        ([KILL], None, ALL_DB),
        ([KILL, PodFault(DB, DeletePods())], None, ALL_DB),
        ([POD_KILL], None, ALL_DB),
        ([PodFault(WEB, DropPackets(), peers=DB)], None, [*ALL_DB, *ALL_WEB]),
        ([PodFault(WEB, DropPackets(), peers=PodSelection(("default",), part="others"))], None, ALL_WEB),
    ],
)
def test_every_struck_workload_is_checked(faults, members, workloads):
    assert recover({0: EVERYTHING}, faults, members) == (sorted(workloads), "")


BOTH, LIMIT_S = [pod("db-0"), pod("db-1")], 1 + RECOVERY_TIMEOUT_S
ONE, RESTARTED = ([pod("db-0"), pod("db-1", ready=False, restarts=restarts)] for restarts in (0, 3))
DOWN = "StatefulSet default/db had only 1 of 2 Pods ready"


@pytest.mark.parametrize(
    ("script", "problem"),
    [
        ({1: [pod("db-2"), pod("db-3")]}, ""),
        ({1: [pod("db-0"), pod("web-0", "StatefulSet web")]}, DOWN),
        ({RECOVERED_UPTIME_S: ONE}, DOWN),  # it fails soon after the faults
        ({1: ONE, LIMIT_S - POLL_S: BOTH}, ""),
        ({1: ONE, LIMIT_S + 2 * POLL_S: BOTH}, DOWN),
        ({1: RESTARTED, LIMIT_S + 80 - POLL_S: BOTH}, ""),  # the kubelet's backoff after three restarts
        ({1: RESTARTED, LIMIT_S + 80 + 2 * POLL_S: BOTH}, DOWN),
        ({1: ONE, 30: RESTARTED, LIMIT_S + 2 * POLL_S: BOTH}, DOWN),  # later crashes gain no time
        ({1: [*ONE, pod("web-0", "", restarts=3)], LIMIT_S + 2 * POLL_S: BOTH}, DOWN),  # nor do those of other Pods
        ({1: Unavailable("no reply"), 30: RESTARTED, LIMIT_S + 2 * POLL_S: BOTH}, ""),
        ({1: Unavailable("no reply")}, "StatefulSet default/db had only 0 of 2 Pods ready"),
    ],
)
def test_a_workload_needs_as_many_working_pods_as_before_in_time(script, problem):
    found = recover({0: BOTH} | script)[1]
    assert found.startswith(problem) and bool(found) == bool(problem)


@pytest.mark.parametrize(("limit_s", "back_s", "problem"), [(300, 290, ""), (20, 35, DOWN), (2, 9, DOWN), (2, 2, "")])
def test_the_limit_is_the_users(limit_s, back_s, problem):
    assert recover({0: BOTH, 1: ONE, back_s: BOTH}, limit_s=limit_s)[1][: len(DOWN)] == problem


def test_a_longer_limit_also_applies_before_the_faults():
    assert recover({0: ONE, 290: BOTH}, limit_s=300)[1] == ""


def test_a_pod_without_an_owner_must_come_back():
    problem = recover({0: [*BOTH, pod("db-bare", "")], 1: BOTH}, [PodFault(DB, DeletePods())])[1]
    assert problem.startswith("Pod default/db-bare had only 0 of 1") and problem.endswith("has no owner")


def test_a_job_need_not_work_before_the_faults_but_must_afterwards():
    problem = recover({0: [pod("db-0", "Job db", ready=False)]})[1]
    assert problem.startswith("Job default/db had only 0 of 1 Pods ready") and problem.endswith(": db-0 is not ready")


def test_the_pods_that_were_ready_or_had_succeeded_are_expected_again():
    succeeded = pod("db-1", "Job db", ready=False)
    succeeded["status"]["phase"] = "Succeeded"
    before = [pod("db-0", "Job db"), succeeded, pod("db-2", "Job db", ready=False), terminating(pod("db-3", "Job db"))]
    assert recover({0: before, 1: []})[1].startswith("Job default/db had only 0 of 2 Pods ready")


def test_a_workload_that_no_fault_strikes_need_not_work():
    assert recover({0: [*BOTH, pod("web-0", "StatefulSet web", ready=False), pod("web-1", "", ready=False)]})[1] == ""


@pytest.mark.parametrize(("workload_s", "option_s", "limit_s"), [(5, None, 90), (200, None, 200), (200, 5, 5)])
def test_only_the_option_shortens_the_time_of_the_pods(workload_s, option_s, limit_s):
    workload = Workload("true", "true", recovery_timeout_s=workload_s)
    assert ChaosOptions(0, 1.0, None, workload=workload, recovery_timeout_s=option_s).recovery_limit_s == limit_s


def test_the_time_to_recover_counts_from_the_end_of_the_faults():
    assert recover({0: ONE, STEADY_TIMEOUT_S: BOTH, STEADY_TIMEOUT_S + 1: ONE, 2 * STEADY_TIMEOUT_S: BOTH})[1] == ""


def test_the_faults_wait_for_the_application_and_count_its_pods_only_then():
    assert recover({0: ONE, STEADY_TIMEOUT_S: BOTH, STEADY_TIMEOUT_S + 1: ONE})[1].startswith(DOWN)
    with pytest.raises(NotSteady, match="the application does not work: db-1 is not ready"):
        recover({0: ONE, STEADY_TIMEOUT_S + 5 * POLL_S: BOTH})


def kill(api: ScriptedApi, fault: PodKillFault = POD_KILL) -> tuple[list[str], str]:
    async def crash(pods) -> FaultProof:
        await delete_pod(api, pods[0], 0)
        return FaultProof([], "killed")

    evidence = []
    return evidence, virtual_time.run(PodKiller(api).kill(fault, crash, lambda text, facts: evidence.append(text)))


@pytest.mark.parametrize(
    ("afterwards", "is_replaced"),
    [([pod("db-2")], True), (BOTH, False), ([pod("db-2", ready=False)], False), (Unavailable("no reply"), False)],
)
def test_a_killed_pod_needs_a_new_pod_that_works(afterwards, is_replaced):
    evidence, problem = kill(ScriptedApi({0: BOTH, 1: afterwards}))
    assert evidence == ["Pod default/db-0 was killed"]
    assert (
        problem.startswith("Pod default/db-0 had no ready replacement") != is_replaced and bool(problem) != is_replaced
    )


def test_only_a_ready_pod_with_an_owner_is_killed_and_its_deletion_is_retried():
    spared = [pod("db-a", ""), pod("db-b", "Node w1"), terminating(pod("db-c")), pod("db-d", ready=False)]
    api = ScriptedApi({0: [pod("db-z"), *spared, pod("db-y")]})
    busy = ApiError(429, "TooManyRequests", "", {"retryAfterSeconds": 1})
    api.delete.side_effect = [Unavailable(""), ApiError(500, "InternalError", ""), busy, ApiError(409, "Conflict", "")]
    assert kill(api, PodKillFault("default", "app=db", 3))[0] == ["Pod default/db-z was killed"]
    assert api.delete.call_args_list == [mock.call("pods", "db-z", "default", uid="db-z", grace_period_s=0)] * 4
    with pytest.raises(NoEffectError, match="no ready Pod could be killed"):
        kill(ScriptedApi({0: spared}))
    api.delete.side_effect = ApiError(403, "Forbidden", "denied by a policy")
    with pytest.raises(NoEffectError, match="denied by a policy"):
        kill(api)
