"""Tests for `generate_pod_status` in each phase of a Pod's lifecycle."""

import dataclasses
from typing import Any

import pytest

from kubus.actors.kubelet.pods.kuberuntime.compute import ProbeHealth
from kubus.actors.kubelet.status.container_status import StatusInputs, TerminationReason, WaitingReason
from kubus.actors.kubelet.status.pod_status import generate_pod_status
from kubus.api import features
from tests.actors.kubelet.sample_pods import NOW_S, container, instance, pod, runtime, sandbox
from tests.support.speed import growth_trials

WEB, SIDE, INIT = container("web"), container("side"), container("init")
PROXY = container("proxy", restartPolicy="Always")
READY_WEB = container("web", readinessProbe={"tcpSocket": {"port": 80}})
NONE = runtime(sandboxes=())


def status(spec, observed, previous: dict[str, Any] | None = None, **facts: Any) -> dict[str, Any]:
    facts.setdefault("host_ips", ("192.0.2.1",))
    return generate_pod_status(spec, observed, previous or {}, StatusInputs(NOW_S, runtime_name="containerd", **facts))


def conditions(made: dict[str, Any]) -> str:
    letters = {"PodReadyToStartContainers": "S", "Initialized": "I", "Ready": "R", "ContainersReady": "C"}
    return "".join(letters.get(item["type"], "") for item in made["conditions"] if item["status"] == "True")


def exited(of, code=0, **how):
    return instance(of, "exited", exit_code=code, **how)


PHASES = {
    "nothing yet": (pod(WEB), NONE, {}, "Pending", "I"),
    "sandbox only": (pod(WEB), runtime(), {}, "Pending", "SI"),
    "init waits": (pod(WEB, inits=(INIT,)), runtime(), {}, "Pending", "S"),
    "init runs": (pod(WEB, inits=(INIT,)), runtime(instance(INIT)), {}, "Pending", "S"),
    "init failed, tried again": (pod(WEB, inits=(INIT,)), runtime(exited(INIT, 1)), {}, "Pending", "S"),
    "init failed for good": (
        pod(WEB, inits=(INIT,), restartPolicy="Never"),
        runtime(exited(INIT, 1)),
        {},
        "Failed",
        "",
    ),
    "one of two runs": (pod(WEB, SIDE), runtime(instance(WEB)), {}, "Pending", "SI"),
    "all run": (pod(WEB, SIDE), runtime(instance(WEB), instance(SIDE)), {}, "Running", "SIRC"),
    "unready by probe": (pod(READY_WEB), runtime(instance(READY_WEB)), {}, "Running", "SI"),
    "crashed, comes back": (pod(WEB), runtime(exited(WEB, 1)), {}, "Running", "SI"),
    "Never, all ended well": (pod(WEB, restartPolicy="Never"), runtime(exited(WEB)), {}, "Succeeded", "I"),
    "Never, ended badly": (pod(WEB, restartPolicy="Never"), runtime(exited(WEB, 3)), {}, "Failed", "I"),
    "Never, one of two ended": (
        pod(WEB, SIDE, restartPolicy="Never"),
        runtime(exited(WEB, 3), instance(SIDE)),
        {},
        "Running",
        "SI",
    ),
    "OnFailure, failed": (pod(WEB, restartPolicy="OnFailure"), runtime(exited(WEB, 3)), {}, "Running", "SI"),
    "ended, but a sidecar still runs": (
        pod(WEB, inits=(PROXY,), restartPolicy="Never"),
        runtime(instance(PROXY), exited(WEB)),
        {"phase": "Running"},
        "Running",
        "SI",
    ),
    "a terminal phase stays": (pod(WEB), runtime(exited(WEB)), {"phase": "Failed"}, "Failed", "I"),
    "deleted while it ran: killed": (pod(WEB), runtime(exited(WEB, 137)), {"phase": "Running"}, "Running", "SI"),
}


def test_only_the_statuses_of_init_containers_keep_the_order_of_the_spec() -> None:
    spec = pod(WEB, SIDE, inits=(PROXY, INIT), ephemeralContainers=[container("trace"), container("debug")])
    made = status(spec, NONE)
    names = {field: [each["name"] for each in made[field]] for field in made if field.endswith("Statuses")}
    assert names == {
        "containerStatuses": ["side", "web"],
        "initContainerStatuses": ["proxy", "init"],
        "ephemeralContainerStatuses": ["debug", "trace"],
    }


@pytest.mark.parametrize("case", PHASES.values(), ids=PHASES.keys())
def test_a_pod_has_its_phase_and_conditions(case) -> None:
    spec, observed, previous, phase, held = case
    made = status(spec, observed, previous)
    assert (made["phase"], conditions(made)) == (phase, held)


def test_running_pod_has_a_complete_status() -> None:
    made = status(pod(WEB), runtime(instance(WEB)))
    assert made["podIP"] == "10.0.0.2"
    assert made["podIPs"] == [{"ip": "10.0.0.2"}]
    assert made["hostIP"] == "192.0.2.1"
    assert made["startTime"] == "2023-11-14T22:13:20Z"
    assert made["qosClass"] == "BestEffort"
    assert made["observedGeneration"] == 1
    assert made["containerStatuses"] == [
        {
            "name": "web",
            "state": {"running": {"startedAt": "2023-11-14T22:13:18Z"}},
            "lastState": {},
            "ready": True,
            "started": True,
            "resources": {},
            "restartCount": 0,
            "image": "web:1",
            "imageID": "sha256:web",
            "containerID": "containerd://web-0",
        }
    ]


def test_transition_times_are_preserved() -> None:
    old = {"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}
    previous = {"phase": "Running", "startTime": "2020-01-01T00:00:00Z", "conditions": [old]}
    ready = {item["type"]: item for item in status(pod(WEB), runtime(instance(WEB)), previous)["conditions"]}
    assert ready["Ready"]["lastTransitionTime"] == "2020-01-01T00:00:00Z"
    unready = {item["type"]: item for item in status(pod(WEB), runtime(exited(WEB, 1)), previous)["conditions"]}
    assert unready["Ready"]["lastTransitionTime"] == "2023-11-14T22:13:20Z"
    assert unready["Ready"]["reason"] == "ContainersNotReady"
    assert unready["Ready"]["message"] == "containers with unready status: [web]"


def test_crash_loop_reports_waiting_reason_and_last_state() -> None:
    waiting = {"web": WaitingReason("CrashLoopBackOff", "back-off 10s restarting failed container")}
    made = status(pod(WEB), runtime(exited(WEB, 1, attempt=2)), waiting=waiting)
    only = made["containerStatuses"][0]
    assert only["state"]["waiting"]["reason"] == "CrashLoopBackOff"
    assert only["lastState"]["terminated"]["exitCode"] == 1
    assert only["restartCount"] == 2
    assert made["phase"] == "Running"


def test_container_in_backoff_has_an_unknown_state_after_the_kubelet_fails_its_pod() -> None:
    inputs = {"waiting": {"web": WaitingReason("CrashLoopBackOff")}, "finished": True}
    failed = status(pod(WEB), runtime(exited(WEB, 1)), ending=TerminationReason("DeadlineExceeded", ""), **inputs)
    (only,) = failed["containerStatuses"]
    assert only["state"]["terminated"]["reason"] == "ContainerStatusUnknown"
    assert only["lastState"]["terminated"]["exitCode"] == 1
    (deleted,) = status(pod(WEB), runtime(exited(WEB, 1)), **inputs)["containerStatuses"]
    assert deleted["state"]["terminated"]["exitCode"] == 1


def test_resize_condition_has_a_probe_time_and_is_removed_when_the_pod_finishes() -> None:
    pending = {"more_conditions": {"PodResizePending": ("Infeasible", "too large")}}
    *_, resizing = status(pod(WEB), runtime(instance(WEB)), **pending)["conditions"]
    assert (resizing["type"], resizing["lastProbeTime"]) == ("PodResizePending", resizing["lastTransitionTime"])
    finished = status(pod(WEB), runtime(exited(WEB, 0)), finished=True, **pending)
    assert "PodResizePending" not in [condition["type"] for condition in finished["conditions"]]


def test_a_message_that_quotes_a_huge_value_is_cut() -> None:
    made = status(pod(WEB), runtime(), waiting={"web": WaitingReason("CreateContainerConfigError", "x" * 2_000_000)})
    assert made["containerStatuses"][0]["state"]["waiting"]["message"] == "x" * 4096 + "..."


def test_failed_image_pull_is_reported() -> None:
    made = status(pod(WEB), runtime(), waiting={"web": WaitingReason("ImagePullBackOff", "Back-off pulling image")})
    assert made["phase"] == "Pending"
    assert made["containerStatuses"][0]["state"] == {
        "waiting": {"reason": "ImagePullBackOff", "message": "Back-off pulling image"}
    }


def test_last_state_comes_from_the_runtime_or_the_previous_status() -> None:
    now = instance(WEB, attempt=1)
    both = status(pod(WEB), runtime(now, exited(WEB, 7)))["containerStatuses"][0]
    assert both["lastState"]["terminated"]["exitCode"] == 7
    ended = {"exitCode": 9, "containerID": "containerd://web-0"}
    previous = {"containerStatuses": [{"name": "web", "state": {"terminated": ended}, "restartCount": 0}]}
    kept = status(pod(WEB), runtime(now), previous)["containerStatuses"][0]
    assert kept["lastState"] == {"terminated": ended}
    assert kept["restartCount"] == 1


@pytest.mark.parametrize("version", ["1.32", "1.34", "1.37"])
def test_deleted_pod_keeps_its_last_state(version) -> None:
    deleted = pod(WEB)
    deleted["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    with features.using(features.FeatureSet(version)):
        final = status(deleted, runtime(exited(WEB, attempt=1), exited(WEB, 7)), finished=True)
    assert final["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] == 7


def test_final_instance_in_backoff_is_not_also_the_last_state() -> None:
    waiting = {"web": WaitingReason("CrashLoopBackOff")}
    before = status(pod(WEB), runtime(exited(WEB, 1, attempt=2)), waiting=waiting)
    only = status(pod(WEB), runtime(exited(WEB, 1, attempt=2)), before)["containerStatuses"][0]
    assert (only["state"]["terminated"]["exitCode"], only["lastState"]) == (1, {})


def test_termination_messages_outlast_their_files() -> None:
    instances = [exited(WEB, 1, attempt=1), exited(WEB, 1)]
    with_files = [dataclasses.replace(one, message=f"run {one.container.attempt}") for one in instances]
    before = status(pod(WEB, restartPolicy="Never"), runtime(*with_files), finished=True)
    after = status(pod(WEB, restartPolicy="Never"), runtime(*instances), before, finished=True)["containerStatuses"][0]
    assert [after[field]["terminated"].get("message") for field in ("state", "lastState")] == ["run 1", "run 0"]
    later = status(pod(WEB), runtime(exited(WEB, 1, attempt=2)), before)["containerStatuses"][0]
    assert "message" not in later["state"]["terminated"]


def test_lost_container_is_reported_as_unknown() -> None:
    before = {"name": "web", "state": {"running": {}}, "restartCount": 1, "containerID": "containerd://x"}
    previous = {"phase": "Running", "containerStatuses": [before]}
    coming_back = status(pod(WEB), NONE, previous)
    assert coming_back["containerStatuses"][0]["lastState"]["terminated"]["reason"] == "ContainerStatusUnknown"
    assert coming_back["phase"] == "Running"
    over = status(pod(WEB, restartPolicy="Never"), NONE, previous, finished=True)
    assert over["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 137
    assert over["phase"] == "Failed"


def test_pod_terminated_before_starting_reports_its_reason() -> None:
    """A rejected Pod has no container statuses, so that kubectl shows the reason. Unstarted containers are unknown."""
    refused = TerminationReason("SysctlForbidden", "Pod was rejected: no")
    made = status(pod(WEB), NONE, ending=refused)
    assert (made["phase"], made["reason"], made.get("containerStatuses")) == ("Failed", "SysctlForbidden", None)
    assert status(pod(WEB), NONE, made, ending=refused, finished=True).get("containerStatuses") is None
    begun = status(pod(WEB), NONE)
    late = status(pod(WEB), NONE, begun, ending=TerminationReason("Evicted", "no room"), finished=True)
    assert late["containerStatuses"][0]["state"]["terminated"]["reason"] == "ContainerStatusUnknown"
    waits = pod(WEB, initContainers=[container("init")])
    made = status(waits, NONE, status(waits, NONE), ending=TerminationReason("Evicted", "no room"), finished=True)
    assert made["containerStatuses"][0]["state"] == {"waiting": {"reason": "PodInitializing"}}


def test_exceeded_deadline_fails_the_pod() -> None:
    made = status(
        pod(WEB), runtime(exited(WEB, 137)), ending=TerminationReason("DeadlineExceeded", "too long"), finished=True
    )
    assert (made["phase"], made["reason"]) == ("Failed", "DeadlineExceeded")


def test_unmet_readiness_gate_keeps_the_pod_unready() -> None:
    spec = pod(WEB, readinessGates=[{"conditionType": "lb"}])
    assert conditions(status(spec, runtime(instance(WEB)))) == "SIC"
    spec["status"]["conditions"] = [{"type": "lb", "status": "True"}]
    assert conditions(status(spec, runtime(instance(WEB)))) == "SIRC"


def test_probes_decide_readiness() -> None:
    unready = {"web-0": ProbeHealth(ready=False)}
    made = status(pod(READY_WEB), runtime(instance(READY_WEB)), healths=unready)
    assert made["containerStatuses"][0]["ready"] is False
    made = status(pod(READY_WEB), runtime(instance(READY_WEB)), healths={"web-0": ProbeHealth()})
    assert made["containerStatuses"][0]["ready"] is True


def test_a_pod_on_the_host_network_has_the_nodes_address() -> None:
    made = status(pod(WEB, hostNetwork=True), runtime(instance(WEB), sandboxes=(sandbox(ips=()),)))
    assert made["podIP"] == "192.0.2.1"


def test_terminated_pod_keeps_its_last_ip() -> None:
    previous = {"phase": "Running", "podIPs": [{"ip": "10.0.0.9"}], "podIP": "10.0.0.9"}
    over = status(pod(WEB), runtime(exited(WEB), sandboxes=(sandbox(ready=False, ips=()),)), previous, finished=True)
    assert over["podIP"] == "10.0.0.9"


def test_status_reports_volume_mounts_and_user() -> None:
    mounts = [
        {"name": "a", "mountPath": "/a"},
        {"name": "b", "mountPath": "/b", "readOnly": True},
        {"name": "c", "mountPath": "/c", "readOnly": True, "recursiveReadOnly": "IfPossible"},
    ]
    mounting = container("a", volumeMounts=mounts)
    running = runtime(dataclasses.replace(instance(mounting), user=(1000, 3000, (2000,))))
    for possible, mode in ((True, "Enabled"), (False, "Disabled")):
        (reported,) = status(pod(mounting), running, recursive_readonly=possible)["containerStatuses"]
        assert reported["volumeMounts"] == [
            {"name": "a", "mountPath": "/a"},
            {"name": "b", "mountPath": "/b", "readOnly": True, "recursiveReadOnly": "Disabled"},
            {"name": "c", "mountPath": "/c", "readOnly": True, "recursiveReadOnly": mode},
        ]
        assert reported["user"] == {"linux": {"uid": 1000, "gid": 3000, "supplementalGroups": [2000]}}


def test_status_time_is_linear_in_the_number_of_init_containers():
    for trial in growth_trials(10_000, 1.0):
        many = pod(initContainers=[container(f"i{number}") for number in range(trial.size)])
        with trial.step():
            status = generate_pod_status(many, runtime(), {}, StatusInputs(NOW_S))
        assert status["phase"] == "Pending" and len(status["initContainerStatuses"]) == trial.size


def test_container_that_will_not_restart_stays_terminated_when_the_runtime_loses_it() -> None:
    """The API server rejects a status in which such a container is waiting again."""
    done = {
        "name": "web",
        "state": {"terminated": {"exitCode": 0}},
        "lastState": {},
        "ready": False,
        "containerID": "a://x",
    }
    debugged = pod(WEB, restartPolicy="OnFailure", ephemeralContainers=[container("debug")])
    previous = {
        "phase": "Running",
        "containerStatuses": [done],
        "ephemeralContainerStatuses": [done | {"name": "debug"}],
    }
    for policy, state in (("OnFailure", "terminated"), ("Always", "waiting")):
        debugged["spec"]["restartPolicy"] = policy
        made = status(debugged, NONE, previous)
        assert list(made["containerStatuses"][0]["state"]) == [state]
        assert made["ephemeralContainerStatuses"] == previous["ephemeralContainerStatuses"]


def by_type(made: dict[str, Any]) -> dict[str, dict[str, Any]]:
    return {item["type"]: item for item in made["conditions"]}


def test_pod_scheduled_is_reported_and_keeps_the_schedulers_transition_time() -> None:
    assert by_type(status(pod(WEB), NONE))["PodScheduled"]["status"] == "True"
    scheduled = {"type": "PodScheduled", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}
    made = status(pod(WEB) | {"status": {"conditions": [scheduled]}}, NONE)
    assert by_type(made)["PodScheduled"]["lastTransitionTime"] == "2020-01-01T00:00:00Z"


def test_rejected_pod_has_no_conditions_or_addresses() -> None:
    made = status(pod(WEB, hostNetwork=True), NONE, ending=TerminationReason("NodeAffinity", "rejected"), finished=True)
    assert (made["phase"], made["conditions"], made.keys() & {"hostIP", "podIP"}) == ("Failed", [], set())


def test_mounts_and_host_network_address_are_reported_before_the_sandbox_exists() -> None:
    mounts = [{"name": "data", "mountPath": "/data"}]
    made = status(pod(container("web", volumeMounts=mounts), hostNetwork=True), NONE)
    assert (made["podIP"], made["containerStatuses"][0]["volumeMounts"]) == ("192.0.2.1", mounts)


def test_init_container_reports_resources_and_ephemeral_container_omits_started() -> None:
    init, debug = container("init", resources={"requests": {"cpu": "1"}}), container("debug")
    made = status(pod(WEB, inits=(init,), ephemeralContainers=[debug]), runtime(instance(init), instance(debug)))
    assert made["initContainerStatuses"][0]["allocatedResources"] == {"cpu": "1"}
    assert "started" not in made["ephemeralContainerStatuses"][0]


def test_pod_that_finishes_before_its_sidecar_starts_is_not_initialized() -> None:
    waiting = {"proxy": WaitingReason("CreateContainerConfigError", "no such Secret")}
    made = status(pod(WEB, inits=(PROXY,)), runtime(), waiting=waiting, finished=True)
    assert by_type(made)["Initialized"]["status"] == "False"
    assert made["initContainerStatuses"][0]["state"]["terminated"]["reason"] == "ContainerStatusUnknown"
    assert made["containerStatuses"][0]["state"] == {"waiting": {"reason": "PodInitializing"}}


@pytest.mark.parametrize(("started_ns", "state"), [(0, "waiting"), (10**18, "terminated")])
def test_pod_whose_sidecar_only_failed_to_start_is_not_initialized(started_ns, state) -> None:
    sidecar = dataclasses.replace(exited(PROXY, 128), started_ns=started_ns)
    made = status(pod(WEB, inits=(PROXY,)), runtime(sidecar), finished=True)
    assert list(made["containerStatuses"][0]["state"]) == [state]


@pytest.mark.parametrize(
    ("waiting", "initialized"), [({}, "True"), ({"web": WaitingReason("CrashLoopBackOff")}, "False")]
)
def test_stopped_sidecar_makes_a_pod_uninitialized_only_if_its_container_waits(waiting, initialized) -> None:
    ending = TerminationReason("DeadlineExceeded", "too late")
    observed = runtime(exited(PROXY), exited(WEB, 9))
    made = status(pod(WEB, inits=(PROXY,)), observed, waiting=waiting, ending=ending, finished=True)
    assert by_type(made)["Initialized"]["status"] == initialized
