"""Table-driven tests for `compute_pod_actions`."""

import dataclasses

import pytest

from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.pods.kuberuntime.compute import (
    KillContainerAction,
    PodActions,
    ProbeHealth,
    StartContainerAction,
    backoff_key,
    backoff_prefix,
    compute_pod_actions,
    exit_time_s,
)
from kubus.actors.kubelet.pods.kuberuntime.observed import has_exited, has_succeeded, is_running
from kubus.actors.kubelet.runtime.runtime import RESTART_COUNT
from tests.actors.kubelet.sample_pods import NOW_S, container, instance, pod, runtime, sandbox

WEB, SIDE = container("web"), container("side")
INIT1, INIT2 = container("init1"), container("init2")
PROXY = container("proxy", restartPolicy="Always")
PROBED_PROXY = container("proxy", restartPolicy="Always", startupProbe={"tcpSocket": {"port": 1}})


def decide(spec, observed, healths=None, backoff=None) -> PodActions:
    return compute_pod_actions(spec, observed, healths or {}, backoff or Backoff(), NOW_S)


def summary(actions: PodActions) -> str:
    """Render actions as one readable line."""
    words = []
    if actions.kill_pod:
        words.append("kill-pod")
    if actions.create_sandbox:
        words.append(f"sandbox/{actions.sandbox_attempt}")
    words += [f"kill:{item.container_id}" for item in actions.kill]
    words += [f"remove:{item}" for item in actions.remove]
    for item in actions.start:
        words.append(f"start:{item.name}/{item.restart_count}" + (f"={item.adopts}" if item.adopts else ""))
    words += [f"hold:{name}@{due - NOW_S:+.0f}" for name, due in actions.back_off.items()]
    if actions.finished:
        words.append("finished")
    return " ".join(words)


def exited(of, code=0, **how):
    return instance(of, "exited", exit_code=code, **how)


def given_up(of):
    """Return a container that never ran but has a finish time, and that containerd reports as "created"."""
    return dataclasses.replace(instance(of, "created"), finished_ns=1)


def changed(status, **fields):
    return dataclasses.replace(status, container=dataclasses.replace(status.container, **fields))


NONE = runtime(sandboxes=())
ON_HOST = (dataclasses.replace(sandbox(ips=()), host_network=True),)
REPLACED = (sandbox(0, ready=False), sandbox(1))
DEAD = (sandbox(ready=False),)

CASES = {
    "a new pod gets a sandbox and all its containers": (pod(WEB, SIDE), NONE, "sandbox/0 start:web/0 start:side/0"),
    "a new pod with init containers begins with the first": (
        pod(WEB, inits=(INIT1, INIT2)),
        NONE,
        "sandbox/0 start:init1/0",
    ),
    "all running: nothing to do": (pod(WEB, SIDE), runtime(instance(WEB), instance(SIDE)), ""),
    "one exited is restarted, the other left alone": (
        pod(WEB, SIDE),
        runtime(exited(WEB, 1), instance(SIDE)),
        "start:web/1",
    ),
    "Always restarts what succeeded": (pod(WEB), runtime(exited(WEB)), "start:web/1"),
    "OnFailure restarts what failed": (pod(WEB, restartPolicy="OnFailure"), runtime(exited(WEB, 2)), "start:web/1"),
    "OnFailure ends with success": (pod(WEB, restartPolicy="OnFailure"), runtime(exited(WEB)), "finished"),
    "Never ends with failure": (pod(WEB, restartPolicy="Never"), runtime(exited(WEB, 1)), "finished"),
    "Never waits for the other container": (
        pod(WEB, SIDE, restartPolicy="Never"),
        runtime(exited(WEB, 1), instance(SIDE)),
        "",
    ),
    "a created but never started container is the one to start": (
        pod(WEB),
        runtime(instance(WEB, "created")),
        "start:web/0=web-0",
    ),
    "a created one of an older definition is replaced without a count": (
        pod(WEB),
        runtime(instance(WEB, "created", hashed="old")),
        "remove:web-0 start:web/0",
    ),
    "a created one of a lost sandbox is replaced without a count": (
        pod(WEB),
        runtime(instance(WEB, "created"), sandboxes=DEAD),
        "kill-pod sandbox/1 remove:web-0 start:web/0",
    ),
    "one whose start was given up is replaced without a count": (
        pod(WEB),
        runtime(given_up(WEB)),
        "remove:web-0 start:web/0",
    ),
    "an unknown container is killed, then started": (
        pod(WEB),
        runtime(instance(WEB, "unknown")),
        "kill:web-0 start:web/1",
    ),
    "a changed image kills and starts": (pod(WEB), runtime(instance(WEB, hashed="old")), "kill:web-0 start:web/1"),
    "a changed image restarts also under Never": (
        pod(WEB, restartPolicy="Never"),
        runtime(instance(WEB, hashed="old")),
        "kill:web-0 start:web/1",
    ),
    "older dead instances are removed": (
        pod(WEB),
        runtime(instance(WEB, attempt=3), exited(WEB, attempt=2), exited(WEB, attempt=1), exited(WEB, attempt=0)),
        "remove:web-0 remove:web-1",
    ),
    "a dead sandbox is replaced with everything in it": (
        pod(WEB, SIDE),
        runtime(exited(WEB, 137), exited(SIDE, 137), sandboxes=DEAD),
        "kill-pod sandbox/1 start:web/1 start:side/1",
    ),
    "a dead sandbox with a living container is killed first": (
        pod(WEB),
        runtime(instance(WEB), sandboxes=DEAD),
        "kill-pod sandbox/1 start:web/1",
    ),
    "a dead sandbox begins with init containers again": (
        pod(WEB, inits=(INIT1,)),
        runtime(exited(INIT1), exited(WEB, 137), sandboxes=DEAD),
        "kill-pod sandbox/1 start:init1/1",
    ),
    "a dead sandbox under Never is the end": (
        pod(WEB, restartPolicy="Never"),
        runtime(exited(WEB, 137), sandboxes=DEAD),
        "finished",
    ),
    "a dead sandbox under OnFailure brings back only what failed": (
        pod(WEB, SIDE, restartPolicy="OnFailure"),
        runtime(exited(WEB), exited(SIDE, 137), sandboxes=DEAD),
        "kill-pod sandbox/1 start:side/1",
    ),
    "a dead sandbox after success is the end": (
        pod(WEB, restartPolicy="OnFailure"),
        runtime(exited(WEB), sandboxes=DEAD),
        "finished",
    ),
    "a sandbox without address is replaced": (
        pod(WEB),
        runtime(sandboxes=(sandbox(ips=()),)),
        "kill-pod sandbox/1 start:web/0",
    ),
    "two living sandboxes are one too many": (
        pod(WEB),
        runtime(sandboxes=(sandbox(0), sandbox(1))),
        "kill-pod sandbox/2 start:web/0",
    ),
    "a replaced sandbox is left alone": (pod(WEB), runtime(instance(WEB, sandbox_id="s1"), sandboxes=REPLACED), ""),
    "only the newest sandbox counts": (
        pod(WEB),
        runtime(sandboxes=(sandbox(1, ready=False), sandbox(0))),
        "kill-pod sandbox/2 start:web/0",
    ),
    "a sandbox on the host's network needs no address": (
        pod(WEB, hostNetwork=True),
        runtime(sandboxes=ON_HOST),
        "start:web/0",
    ),
    "a sandbox on the wrong network is replaced": (
        pod(WEB),
        runtime(sandboxes=ON_HOST),
        "kill-pod sandbox/1 start:web/0",
    ),
    "also the other way around": (pod(WEB, hostNetwork=True), runtime(), "kill-pod sandbox/1 start:web/0"),
    "a container without a sandbox is killed before another starts": (
        pod(WEB),
        runtime(instance(WEB, "unknown"), sandboxes=()),
        "kill-pod sandbox/0 start:web/1",
    ),
    "a dead sandbox under Never is replaced if nothing ran in it": (
        pod(WEB, restartPolicy="Never"),
        runtime(sandboxes=DEAD),
        "kill-pod sandbox/1 start:web/0",
    ),
    "a dead sandbox under Never is the end even after an init container": (
        pod(WEB, inits=(INIT1,), restartPolicy="Never"),
        runtime(exited(INIT1), sandboxes=DEAD),
        "finished",
    ),
    "a first sandbox under Never is for what has not run": (
        pod(WEB, SIDE, restartPolicy="Never"),
        runtime(exited(WEB), sandboxes=()),
        "sandbox/0 start:side/0",
    ),
    "a container that outlived its sandbox has not succeeded": (
        pod(WEB, restartPolicy="OnFailure"),
        runtime(instance(WEB), sandboxes=DEAD),
        "kill-pod sandbox/1 start:web/1",
    ),
    "no init container runs again after success": (
        pod(WEB, inits=(INIT1,), restartPolicy="OnFailure"),
        runtime(exited(INIT1), exited(WEB), sandboxes=DEAD),
        "finished",
    ),
    "initialization in an earlier sandbox does not count": (
        pod(WEB, inits=(INIT1,)),
        runtime(exited(INIT1), exited(WEB, 137), sandboxes=REPLACED),
        "start:init1/1",
    ),
    "a created container of an earlier sandbox is not started": (
        pod(WEB),
        runtime(instance(WEB, "created"), sandboxes=REPLACED),
        "remove:web-0 start:web/0",
    ),
    "a created container starts under Never too": (
        pod(WEB, restartPolicy="Never"),
        runtime(instance(WEB, "created")),
        "start:web/0=web-0",
    ),
    "a created container is removed only when its successor starts": (
        pod(WEB, SIDE),
        runtime(instance(WEB, "created"), instance(WEB, attempt=1)),
        "start:side/0",
    ),
    "each container keeps its last dead instance": (
        pod(WEB, SIDE),
        runtime(*(exited(each, attempt=attempt) for each in (WEB, SIDE) for attempt in (0, 1))),
        "remove:side-0 remove:web-0 start:web/2 start:side/2",
    ),
    "the higher attempt is the newer one, even if the clock was set back": (
        pod(WEB),
        runtime(instance(WEB, attempt=1, ago_s=50), exited(WEB, ago_s=5)),
        "",
    ),
    "a container without a recorded definition is left running": (
        pod(WEB),
        runtime(changed(instance(WEB), annotations={})),
        "",
    ),
    "a created init container is the one to start": (
        pod(WEB, inits=(INIT1,), restartPolicy="Never"),
        runtime(instance(INIT1, "created")),
        "start:init1/0=init1-0",
    ),
    "a sidecar starts before what follows it": (
        pod(WEB, inits=(INIT1, PROXY, INIT2)),
        runtime(exited(INIT1)),
        "start:proxy/0",
    ),
    "a sidecar that has exited is waited for again": (
        pod(WEB, inits=(PROXY, INIT1)),
        runtime(exited(PROXY)),
        "start:proxy/1",
    ),
    "so is a sidecar that is being replaced": (
        pod(WEB, inits=(PROXY,)),
        runtime(instance(PROXY, hashed="0")),
        "kill:proxy-0 start:proxy/1",
    ),
    "after initialization nothing waits for a sidecar": (
        pod(WEB, inits=(PROXY,)),
        runtime(exited(PROXY), exited(WEB)),
        "start:proxy/1 start:web/1",
    ),
    "an ephemeral container starts during initialization": (
        pod(WEB, inits=(INIT1,), ephemeralContainers=[SIDE]),
        runtime(instance(INIT1)),
        "start:side/0",
    ),
    "a running init container is waited for": (pod(WEB, inits=(INIT1,)), runtime(instance(INIT1)), ""),
    "the second init container follows the first": (
        pod(WEB, inits=(INIT1, INIT2)),
        runtime(exited(INIT1)),
        "start:init2/0",
    ),
    "after the last init container the others start": (
        pod(WEB, SIDE, inits=(INIT1,)),
        runtime(exited(INIT1)),
        "start:web/0 start:side/0",
    ),
    "a failed init container is tried again": (pod(WEB, inits=(INIT1,)), runtime(exited(INIT1, 1)), "start:init1/1"),
    "any other status than 0 is a failure": (pod(WEB, inits=(INIT1,)), runtime(exited(INIT1, -1)), "start:init1/1"),
    "a failed init container under Never is the end": (
        pod(WEB, inits=(INIT1,), restartPolicy="Never"),
        runtime(exited(INIT1, 1)),
        "finished",
    ),
    "init containers are done once a regular one was made": (
        pod(WEB, inits=(INIT1,)),
        runtime(instance(WEB)),
        "",
    ),
    "a sidecar that runs lets the next one start": (
        pod(WEB, inits=(PROXY, INIT1)),
        runtime(instance(PROXY)),
        "start:init1/0",
    ),
    "a sidecar with a startup probe is waited for": (
        pod(WEB, inits=(PROBED_PROXY,)),
        runtime(instance(PROBED_PROXY)),
        "",
    ),
    "a sidecar is restarted while the pod runs": (
        pod(WEB, inits=(PROXY,)),
        runtime(exited(PROXY, 1), instance(WEB)),
        "start:proxy/1",
    ),
    "a sidecar does not keep a pod from ending": (
        pod(WEB, inits=(PROXY,), restartPolicy="OnFailure"),
        runtime(instance(PROXY), exited(WEB)),
        "finished",
    ),
    "a sidecar is restarted even under Never": (
        pod(WEB, inits=(PROXY,), restartPolicy="Never"),
        runtime(exited(PROXY), instance(WEB)),
        "start:proxy/1",
    ),
}


@pytest.mark.parametrize("case", CASES.values(), ids=CASES.keys())
def test_pod_actions_follow_from_spec_and_runtime(case) -> None:
    spec, observed, expected = case
    assert summary(actions := decide(spec, observed)) == expected
    assert actions.is_idle == (expected in ("", "finished"))


@pytest.mark.parametrize("field", ["kill_pod", "create_sandbox", "kill", "remove", "start", "back_off"])
def test_any_action_needs_a_sync(field) -> None:
    assert not PodActions(**{field: True}).is_idle


UNKNOWN_STATE = "Container is in unknown state, try killing it before restart"
DEAD_LOCKED, NOT_STARTED = ProbeHealth(failed="Liveness", grace_s=3.0), ProbeHealth(started=False, failed="Startup")
NEVER = pod(WEB, restartPolicy="Never")


@pytest.mark.parametrize(
    ("spec", "status", "health", "reason", "grace_s", "restarts"),
    [
        (pod(WEB), instance(WEB), DEAD_LOCKED, "Container web failed liveness probe, will be restarted", 3.0, True),
        (NEVER, instance(WEB), NOT_STARTED, "Container web failed startup probe", None, False),
        (NEVER, instance(WEB, "unknown"), DEAD_LOCKED, UNKNOWN_STATE, None, True),
        (
            NEVER,
            instance(WEB, hashed="old"),
            DEAD_LOCKED,
            "Container web definition changed, will be restarted",
            None,
            True,
        ),
        (pod(WEB, inits=(INIT1,)), instance(INIT1, "unknown"), None, "Init container is in unknown state", None, True),
        (
            pod(WEB, inits=(PROXY,), restartPolicy="Never"),
            instance(PROXY),
            DEAD_LOCKED,
            "Container proxy failed liveness probe, will be restarted",
            3.0,
            True,
        ),
    ],
)
def test_a_kill_has_its_reason_and_grace_period(spec, status, health, reason, grace_s, restarts) -> None:
    identity, name = status.container.id, status.container.name
    assert decide(spec, runtime(status), {identity: health}) == PodActions(
        kill=(KillContainerAction(identity, name, reason, grace_s),),
        start=(StartContainerAction(name, 1, status),) * restarts,
    )


@pytest.mark.parametrize(("started", "expected"), [(True, "start:web/0"), (False, "")])
def test_a_sidecar_must_have_started_but_need_not_be_ready(started, expected) -> None:
    healths = {"proxy-0": ProbeHealth(started=started, ready=False)}
    assert summary(decide(pod(WEB, inits=(PROBED_PROXY,)), runtime(instance(PROBED_PROXY)), healths)) == expected


def retried(spec, *names: str) -> Backoff:
    backoff = Backoff()
    for name in names:
        backoff.record_retry(backoff_key(spec, name), NOW_S - 100, NOW_S - 100)
    return backoff


@pytest.mark.parametrize(
    ("web", "expected"),
    [
        (exited(WEB, ago_s=9), "start:side/1 hold:web@+1"),
        (exited(WEB, ago_s=10), "start:web/1 start:side/1"),
        (exited(WEB, ago_s=-500), "start:side/1 hold:web@+10"),  # the clock was set back
        (instance(WEB, "unknown"), "kill:web-0 start:web/1 start:side/1"),  # checked after the kill
        (instance(WEB, "created"), "start:web/0=web-0 start:side/1"),
    ],
)
def test_the_backoff_counts_from_the_exit_and_delays_only_its_container(web, expected) -> None:
    spec = pod(WEB, SIDE)
    assert summary(decide(spec, runtime(web, exited(SIDE)), backoff=retried(spec, "web"))) == expected


@pytest.mark.parametrize(
    ("inits", "instances", "expected"),
    [
        ((PROXY, INIT1), (exited(INIT1),), "start:web/0 hold:proxy@+9"),
        ((PROXY, INIT1, INIT2), (exited(INIT1),), "start:init2/0 hold:proxy@+9"),
        ((PROXY, INIT1), (exited(INIT1, 1),), "start:init1/1 hold:proxy@+9"),
        ((PROXY, INIT1), (), "hold:proxy@+9"),
    ],
)
def test_a_sidecar_that_crashes_after_its_turn_does_not_hold_up_initialization(inits, instances, expected) -> None:
    spec = pod(WEB, inits=inits)
    assert summary(decide(spec, runtime(exited(PROXY, 1), *instances), backoff=retried(spec, "proxy"))) == expected


@pytest.mark.parametrize(("started", "expected"), [(False, ""), (True, "kill:proxy-0 start:proxy/1")])
def test_a_sidecar_gets_a_new_image_only_after_its_startup_probe(started, expected) -> None:
    observed, healths = runtime(instance(PROBED_PROXY, hashed="old")), {"proxy-0": ProbeHealth(started=started)}
    assert summary(decide(pod(WEB, inits=(PROBED_PROXY,)), observed, healths)) == expected


def test_the_next_sync_is_due_when_the_first_backoff_ends() -> None:
    spec, crashed = pod(WEB, SIDE, container("new")), runtime(exited(WEB, ago_s=1), exited(SIDE, ago_s=4))
    actions = decide(spec, crashed, backoff=retried(spec, "web", "side", "new"))
    assert actions == PodActions(
        start=(StartContainerAction("new", 0),), back_off={"web": NOW_S + 9, "side": NOW_S + 6}
    )
    assert actions.wait_until_s == NOW_S + 6
    assert decide(spec, crashed).wait_until_s is None
    assert [exit_time_s(each, NOW_S) for each in (exited(WEB, ago_s=4), instance(WEB))] == [NOW_S - 4, NOW_S]


def test_a_backoff_belongs_to_one_pod_and_ends_with_it() -> None:
    spec, other = pod(WEB, inits=(INIT1,)), pod(WEB, inits=(INIT1,))
    other["metadata"]["uid"] = "u10"
    backoff, crashed = retried(other, "init1"), runtime(exited(INIT1, 1))
    assert summary(decide(spec, crashed, backoff=backoff)) == "start:init1/1"
    backoff.forget_with_prefix(backoff_prefix("u1"))
    assert summary(decide(other, crashed, backoff=backoff)) == "hold:init1@+9"
    backoff.forget_with_prefix(backoff_prefix("u10"))
    assert summary(decide(other, crashed, backoff=backoff)) == "start:init1/1"


def test_image_change_skips_the_backoff() -> None:
    spec, backoff = pod(WEB), Backoff()
    backoff.record_retry(backoff_key(spec, "web"), NOW_S - 1, NOW_S)
    renewed = pod(container("web", image="web:2"))
    assert summary(decide(renewed, runtime(exited(WEB, 1)), backoff=backoff)) == "start:web/1"


@pytest.mark.parametrize(
    ("instances", "recorded", "count"),
    [
        ([], {"restartCount": 4, "containerID": "containerd://gone"}, 5),
        ([], {"containerID": "containerd://gone"}, 1),
        ([], {"restartCount": 0}, 0),  # it is still waiting for its first start
        ([exited(WEB, attempt=4)], {"restartCount": 4, "containerID": "containerd://web-4"}, 5),
        ([exited(WEB, attempt=4)], {"restartCount": 1, "containerID": "containerd://web-1"}, 5),
        ([exited(WEB)], {"restartCount": 4, "containerID": "containerd://gone"}, 5),
        ([instance(WEB, "created", 4)], {"restartCount": 4, "containerID": "containerd://web-4"}, 4),
        ([instance(WEB, "created", 4)], {"restartCount": 4, "containerID": "containerd://other-web-4"}, 5),
        ([changed(exited(WEB, attempt=7), annotations={RESTART_COUNT: "4"})], {}, 5),
        ([changed(exited(WEB, attempt=4), annotations={})], {}, 5),
    ],
)
def test_the_restart_count_never_goes_back_and_counts_each_start_once(instances, recorded, count) -> None:
    spec = pod(WEB)
    spec["status"]["containerStatuses"] = [{"name": "web", **recorded}]
    assert [start.restart_count for start in decide(spec, runtime(*instances)).start] == [count]


def test_a_container_without_an_instance_neither_runs_nor_has_ended() -> None:
    assert [check(None) for check in (is_running, has_exited, has_succeeded)] == [False] * 3


def test_the_newest_sandbox_has_the_highest_attempt_and_then_the_latest_creation() -> None:
    def made(attempt, created_ns, ready):
        status = sandbox(attempt, ready)
        return dataclasses.replace(status, sandbox=dataclasses.replace(status.sandbox, created_ns=created_ns))

    newest, ready, oldest = made(1, 2, False), made(1, 1, True), made(0, 3, True)
    observed = runtime(sandboxes=(newest, oldest, ready))
    assert (observed.sandboxes, observed.sandbox, observed.ready_sandbox) == ((newest, ready, oldest), newest, ready)
    assert runtime(sandboxes=DEAD).ready_sandbox is None
    assert runtime(instance(WEB, ago_s=1), exited(WEB, ago_s=5)).newest_instance("web") == instance(WEB, ago_s=1)


def test_an_ephemeral_container_starts_once() -> None:
    debugger = container("debugger")
    spec = pod(WEB)
    spec["spec"]["ephemeralContainers"] = [debugger]
    assert summary(decide(spec, runtime(instance(WEB)))) == "start:debugger/0"
    assert summary(decide(spec, runtime(instance(WEB), exited(debugger)))) == ""
