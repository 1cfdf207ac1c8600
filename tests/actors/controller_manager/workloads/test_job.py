"""Tests for Job counting, retries, indexes, policies and suspension, with seeded faults."""

import pytest

from kubus.actors.controller_manager.workloads.job.controller import JobController, JobOrphanController
from kubus.actors.controller_manager.workloads.job.indexes import IndexSet
from kubus.actors.controller_manager.workloads.job.job_pod import TRACKING_FINALIZER, completion_index, new_pod
from kubus.actors.controller_manager.workloads.job.policies import match_failure_policy
from kubus.actors.controller_manager.workloads.job.reconcile import reconcile
from kubus.api.meta import condition_of, rfc3339
from kubus.api.objects.pods import is_active, is_terminal, phase
from tests.actors.controller_manager.objects import Object, job
from tests.actors.controller_manager.simulation import Simulation
from tests.support.seeds import tiered

SEEDS = range(10)
FAULTS = {"conflict": 0.05, "lost_request": 0.05, "lost_answer": 0.05, "crash": 0.01}
JOBS = "jobs.batch"


class World(Simulation):
    """A simulation of one Job whose Pods run and then exit with the code that `fate` returns for each."""

    def __init__(self, seed: int, found: Object, faults: dict[str, float] = FAULTS, fate=lambda pod: 0):
        super().__init__(seed, [JobController, JobOrphanController], **faults)
        self.fate = fate
        self.ended: dict[str, str] = {}
        self.world.put(JOBS, found)

    @property
    def job(self) -> Object:
        return self.world.objects[JOBS]["default/work"]

    @property
    def active(self) -> list[Object]:
        return [pod for pod in self.world.all("pods") if is_active(pod)]

    def why(self, kind: str) -> str | None:
        found = condition_of(self.job, kind)
        return found["reason"] if found and found["status"] == "True" else None

    def _may_move(self, pod: Object) -> bool:
        if "deletionTimestamp" in pod["metadata"]:
            return not pod["metadata"].get("finalizers") or not is_terminal(pod)
        return not is_terminal(pod) and (phase(pod) != "Running" or self.fate(pod) is not None)

    def move(self, pod: Object) -> None:
        key = f"default/{pod['metadata']['name']}"
        if "deletionTimestamp" in pod["metadata"] and pod["metadata"].get("finalizers"):
            self.end(pod, 143)
        elif "deletionTimestamp" not in pod["metadata"] and phase(pod) == "Running":
            self.end(pod, self.fate(pod))
        else:
            super().move(self.world.objects["pods"][key])

    def end(self, pod: Object, code: int) -> None:
        how = "Failed" if code else "Succeeded"
        self.ended[pod["metadata"]["uid"]] = how
        terminated = {"exitCode": code, "finishedAt": rfc3339(self.clock.wall())}
        containers = [{"name": "web", "state": {"terminated": terminated}}]
        status = {"phase": how, "containerStatuses": containers, "conditions": [{"type": "Ready", "status": "False"}]}
        self.world.edit("pods", f"default/{pod['metadata']['name']}", {"status": status}, "status")


def test_completed_indexes_are_written_as_ranges():
    found = IndexSet.parse("1,3-5,7,8,20-90", 30) | [2, 6]
    assert str(found) == "1-8,20-29" and len(found) == 18
    assert [index in found for index in (0, 1, 8, 9, 20, 29, 30)] == [False, True, True, False, True, True, False]
    assert found.first_missing(4, 22) == [0, 9, 10, 11] and IndexSet([(0, 4)]).first_missing(3, 5) == []
    assert str(IndexSet.parse("x,,2-1,4", 9)) == "4" and str(IndexSet.parse("3,4", 9)) == "3,4"
    assert str(IndexSet.parse(f"+1,{'0' * 5000}3,٥,7-{'9' * 5000}", 9)) == "1,3"


@pytest.mark.parametrize("seed", tiered(range(20)))
def test_each_pod_is_counted_once(seed):
    """The status counts match the Pods despite lost requests and crashes."""
    world = World(seed, job(12, 4, backoffLimit=100), fate=lambda pod: int(pod["metadata"]["uid"][-1] in "37"))

    def never_too_many():
        assert len(world.active) <= 4

    world.check = never_too_many
    world.run(60_000)
    status = world.job["status"]
    ends = list(world.ended.values())
    assert status["succeeded"] == ends.count("Succeeded") == 12
    assert status.get("failed", 0) == ends.count("Failed")
    assert (world.why("SuccessCriteriaMet"), world.why("Complete")) == ("CompletionsReached", "CompletionsReached")
    assert status["uncountedTerminatedPods"] == {} and "active" not in status and status["completionTime"]
    assert all(TRACKING_FINALIZER not in pod["metadata"].get("finalizers", ()) for pod in world.world.all("pods"))
    writes = world.world.writes
    world.run()
    assert world.world.writes == writes


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_each_index_succeeds_once(seed):
    world = World(
        seed,
        job(9, 4, completionMode="Indexed", backoffLimit=99),
        fate=lambda pod: int(pod["metadata"]["uid"][-1] in "5"),
    )
    world.run(60_000)
    assert world.job["status"]["completedIndexes"] == "0-8" and world.job["status"]["succeeded"] == 9
    done = sorted(completion_index(pod) for pod in world.world.all("pods") if phase(pod) == "Succeeded")
    assert done == list(range(9))
    pod = next(pod for pod in world.world.all("pods") if completion_index(pod) == 4)
    assert pod["spec"]["hostname"] == "work-4" and pod["metadata"]["name"].startswith("work-4-")
    assert pod["spec"]["containers"][0]["env"][0]["name"] == "JOB_COMPLETION_INDEX"


@pytest.mark.parametrize("mode", ["NonIndexed", "Indexed"])
def test_uncounted_succeeded_pod_is_not_replaced(mode):
    """More have ended than a status may list at a time."""
    found = job(600, 600, completionMode=mode)
    found["metadata"] |= {"uid": "a", "resourceVersion": "1"}
    pods = [{**new_pod(found, index if mode == "Indexed" else None, None), "status": {"phase": "Succeeded"}}
            for index in range(599)]  # fmt: skip
    for index, pod in enumerate(pods):
        pod["metadata"] |= {"name": f"work-{index}", "uid": f"{index}", "resourceVersion": "1"}
    update, release, create = reconcile(found, pods, 1000)
    assert len(release.writes) == 500 and len(create.writes) == 1
    listed = update.obj["status"]["uncountedTerminatedPods"].get("succeeded", [])
    assert (len(listed), update.obj["status"].get("completedIndexes")) == (
        (0, "0-598") if mode == "Indexed" else (500, None)
    )


def test_failures_are_retried_with_backoff_up_to_limit():
    world = World(1, job(1, 1, backoffLimit=3), {}, fate=lambda pod: 1)
    began = world.clock.monotonic()
    world.run()
    assert (
        world.job["status"]["failed"] == 4
        and world.why("Failed") == world.why("FailureTarget") == "BackoffLimitExceeded"
    )
    assert world.clock.monotonic() - began == pytest.approx(10 + 20 + 40, abs=3)


def test_work_queue_job_completes_after_success_when_all_pods_finish():
    world = World(2, job(None, 3), {}, fate=lambda pod: 0)
    world.run()
    assert world.job["status"]["succeeded"] == 3 and world.why("Complete") == "CompletionsReached"


def test_active_deadline_deletes_pods():
    world = World(3, job(2, 2, activeDeadlineSeconds=30), {}, fate=lambda pod: None)
    world.run()
    assert world.why("Failed") == "DeadlineExceeded" and world.active == []
    assert world.job["status"]["failed"] == 2 and world.job["status"]["terminating"] == 0


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_suspended_job_has_no_pods_and_resumes(seed):
    world = World(seed, job(4, 2), fate=lambda pod: None)
    world.run()
    assert len(world.active) == 2
    world.world.edit(JOBS, "default/work", {"spec": {"suspend": True}})
    world.run()
    assert world.active == [] and world.why("Suspended") == "JobSuspended" and "failed" not in world.job["status"]
    world.fate = lambda pod: 0
    world.world.edit(JOBS, "default/work", {"spec": {"suspend": False}})
    world.run()
    assert world.why("Complete") and world.why("Suspended") is None and world.job["status"]["succeeded"] == 4


def rules(action: str, *codes: int) -> Object:
    return {"rules": [{"action": action, "onExitCodes": {"operator": "In", "values": list(codes)}}]}


def test_failure_policy_ignores_or_fails_by_exit_code():
    fates: dict[str, int] = {}
    world = World(4, job(1, 1, backoffLimit=0, podFailurePolicy=rules("Ignore", 7)), {},
                  fate=lambda pod: fates.setdefault(pod["metadata"]["uid"], 7 if len(fates) < 3 else 0))  # fmt: skip
    world.run()
    assert world.why("Complete") and "failed" not in world.job["status"]
    ended = World(5, job(5, 2, podFailurePolicy=rules("FailJob", 42)), {}, fate=lambda pod: 42)
    ended.run()
    assert ended.why("Failed") == "PodFailurePolicy"
    assert "failed with exit code 42 matching FailJob rule at index 0" in condition_of(ended.job, "Failed")["message"]


def test_failure_policy_does_not_judge_a_pod_that_the_job_has_deleted():
    world = World(0, job(1, 1, podFailurePolicy=rules("FailJob", 143)), {}, fate=lambda pod: None)
    world.run()
    world.world.edit(JOBS, "default/work", {"spec": {"suspend": True}})
    (pod,) = world.active
    metadata = pod["metadata"] | {"finalizers": [], "deletionTimestamp": rfc3339(world.clock.wall())}
    status = {"phase": "Failed", "containerStatuses": [{"name": "web", "state": {"terminated": {"exitCode": 143}}}]}
    update = reconcile(world.job, [pod | {"metadata": metadata, "status": status}], world.clock.wall())[0]
    assert [condition["type"] for condition in update.obj["status"]["conditions"]] == ["Suspended"]


def test_failure_policy_names_a_regular_container_before_a_sidecar():
    killed = {"state": {"terminated": {"exitCode": 137}}}
    status = {"initContainerStatuses": [{"name": "agent", **killed}], "containerStatuses": [{"name": "main", **killed}]}
    failed = {"metadata": {"namespace": "default", "name": "work-a"}, "status": status}
    match = match_failure_policy(job(1, 1, podFailurePolicy=rules("FailJob", 137)), failed)
    assert match.message.startswith("Container main for pod default/work-a ")


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_failures_are_counted_per_index(seed):
    limits = {"completionMode": "Indexed", "backoffLimitPerIndex": 1, "backoffLimit": 2**31 - 1}
    world = World(seed, job(5, 5, **limits), fate=lambda pod: int(completion_index(pod) in (1, 3)))
    world.run(60_000)
    status = world.job["status"]
    assert (status["completedIndexes"], status["failedIndexes"]) == ("0,2,4", "1,3")
    assert world.why("Failed") == "FailedIndexes" and status["failed"] == 4
    most = World(seed, job(9, 1, **limits, maxFailedIndexes=0), {}, fate=lambda pod: 1)
    most.run()
    assert most.why("Failed") == "MaxFailedIndexesExceeded"


def test_success_policy_deletes_remaining_pods():
    policy = {"rules": [{"succeededIndexes": "0-2", "succeededCount": 1}]}
    world = World(6, job(5, 5, completionMode="Indexed", successPolicy=policy), {},
                  fate=lambda pod: 0 if completion_index(pod) == 2 else None)  # fmt: skip
    world.run()
    assert world.why("Complete") == "SuccessPolicy" and world.active == []
    assert world.job["status"]["completedIndexes"] == "2"


@pytest.mark.parametrize("seed", tiered(SEEDS))
def test_pods_of_deleted_job_lose_finalizer(seed):
    world = World(seed, job(4, 2), fate=lambda pod: None)
    world.run()
    world.world.remove(JOBS, world.job)
    for pod in world.active:
        world.world.remove("pods", pod)
    world.run()
    assert world.world.all("pods") == []


def test_terminating_job_counts_its_remaining_pods():
    world = World(0, job(4, 2), faults={}, fate=lambda pod: None)
    world.run()
    assert world.job["status"]["active"] == 2
    world.world.edit(JOBS, "default/work", {"metadata": {"finalizers": ["example.com/hold"]}})
    world.world.remove(JOBS, world.job)
    world.run()
    world.world.remove("pods", world.active[0])
    world.run()
    assert (world.job["status"]["active"], len(world.active)) == (1, 1)


def test_of_equal_pods_the_lowest_index_is_deleted_first():
    world = World(0, job(3, 3, completionMode="Indexed"), faults={}, fate=lambda pod: None)
    world.run()
    world.world.edit(JOBS, "default/work", {"spec": {"parallelism": 1}})
    world.run()
    assert [completion_index(pod) for pod in world.active] == [2]


def test_of_two_pods_with_one_index_the_newer_is_deleted():
    world = World(0, job(1, 1, completionMode="Indexed"), faults={}, fate=lambda pod: None)
    world.run()
    (old,) = world.active
    later = rfc3339(world.clock.wall() + 60)
    new = old | {"metadata": old["metadata"] | {"name": "a", "uid": "new", "creationTimestamp": later}}
    assert [write.name for write in reconcile(world.job, [old, new], world.clock.wall())[-1].writes] == ["a"]


def hold_in_deletion(world: World) -> None:
    world.run()
    world.world.edit(JOBS, "default/work", {"metadata": {"finalizers": ["example.com/hold"]}})
    world.world.remove(JOBS, world.job)


def test_terminating_job_without_completions_completes_with_its_last_active_pod():
    world = World(0, job(None, 2), faults={}, fate=lambda pod: None)
    world.run()
    world.end(world.active[0], 0)
    hold_in_deletion(world)
    world.world.remove("pods", world.active[0])
    world.run()
    assert world.why("SuccessCriteriaMet") == world.why("Complete") == "CompletionsReached"
    assert world.job["status"]["succeeded"] == 1 and "failed" not in world.job["status"]


def test_terminating_job_counts_a_pod_that_has_just_failed_and_keeps_its_limit():
    world = World(0, job(4, 2, backoffLimit=0), faults={}, fate=lambda pod: None)
    hold_in_deletion(world)
    world.end(world.active[0], 1)
    world.run()
    assert world.why("Failed") == "BackoffLimitExceeded" and world.active == []


def test_terminating_job_is_not_suspended():
    world = World(0, job(4, 2), faults={}, fate=lambda pod: None)
    hold_in_deletion(world)
    world.world.edit(JOBS, "default/work", {"spec": {"suspend": True}})
    world.run()
    assert world.why("Suspended") is None and len(world.active) == 2
    assert not any(pod["metadata"].get("finalizers") for pod in world.active)


def test_completion_time_is_not_before_start_time():
    """A control-plane node with a slow clock may complete the Job, and the API server would reject such a status."""
    begun = job(0) | {"status": {"startTime": rfc3339(1000)}}
    begun["metadata"] |= {"uid": "a"}
    update, *_ = reconcile(begun, [], 990)
    assert update.obj["status"]["completionTime"] == rfc3339(1000)


def test_externally_managed_job_is_ignored():
    world = World(7, job(managedBy="example.com/queue"), {})
    world.run()
    assert world.world.all("pods") == [] and world.job["status"] == {}


def test_backoff_grows_although_failed_pods_are_deleted():
    world = World(1, job(1, 1, backoffLimit=3), {}, fate=lambda pod: 1)

    def delete_counted_pods():
        for pod in world.world.all("pods"):
            if is_terminal(pod) and not pod["metadata"].get("finalizers"):
                world.world.remove("pods", pod)

    world.check = delete_counted_pods
    began = world.clock.monotonic()
    world.run()
    assert world.job["status"]["failed"] == 4
    assert world.clock.monotonic() - began == pytest.approx(10 + 20 + 40, abs=3)


def test_suspension_completes_a_work_queue_job_that_has_a_success():
    world = World(0, job(None, 2), {}, fate=lambda pod: None)
    world.run()
    first = world.active[0]["metadata"]["name"]
    world.fate = lambda pod: 0 if pod["metadata"]["name"] == first else None
    world.run()
    world.world.edit(JOBS, "default/work", {"spec": {"suspend": True}})
    world.run()
    assert world.why("Complete") and world.why("Suspended") is None


def test_suspension_fails_no_index():
    limits = {"completionMode": "Indexed", "backoffLimitPerIndex": 0}
    world = World(0, job(2, 2, **limits), {}, fate=lambda pod: None)
    world.run()
    world._may_move = lambda pod: False  # the Pods stay terminating
    world.world.edit(JOBS, "default/work", {"spec": {"suspend": True}})
    world.run()
    assert (world.job["status"]["terminating"], world.job["status"]["failedIndexes"]) == (2, "")


def test_pods_that_a_success_policy_deletes_do_not_count_as_failed():
    policy = {"rules": [{"succeededIndexes": "0"}]}
    found = job(3, 3, completionMode="Indexed", successPolicy=policy)
    world = World(0, found, {}, fate=lambda pod: None if completion_index(pod) else 0)
    world.run()
    assert world.why("Complete") == "SuccessPolicy" and "failed" not in world.job["status"]


def test_restarts_of_all_containers_count_towards_the_backoff_limit():
    found = job(1, 1, backoffLimit=2)
    found["spec"]["template"]["spec"]["restartPolicy"] = "OnFailure"
    world = World(0, found, {}, fate=lambda pod: None)
    world.run()
    containers = [{"name": name, "restartCount": 1} for name in ("web", "helper")]
    key = f"default/{world.active[0]['metadata']['name']}"
    world.world.edit("pods", key, {"status": {"containerStatuses": containers}}, "status")
    world.run()
    assert world.why("Failed") == "BackoffLimitExceeded"


def test_pod_keeps_the_finalizers_of_the_template_and_its_index_in_a_long_name():
    found = job(completionMode="Indexed")
    found["metadata"] |= {"name": "a" * 60, "uid": "a"}
    found["spec"]["template"]["metadata"]["finalizers"] = ["example.com/hold"]
    metadata = new_pod(found, 12, None)["metadata"]
    assert metadata["finalizers"] == ["example.com/hold", TRACKING_FINALIZER]
    assert metadata["generateName"] == "a" * 54 + "-12-"
