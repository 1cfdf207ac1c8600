"""Tests for container restart policies and exit code rules."""

import dataclasses
from typing import Any

import pytest

from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.pods.kuberuntime.compute import KillContainerAction, PodActions, compute_pod_actions
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import (
    has_restart_all_containers_rule,
    is_restarting_all_containers,
    should_restart_after_exit,
    should_restart_after_kill,
)
from kubus.actors.kubelet.runtime.runtime import ContainerStatus
from kubus.actors.kubelet.status.container_status import StatusInputs
from kubus.actors.kubelet.status.pod_status import generate_pod_status
from tests.actors.kubelet.sample_pods import NOW_S, NS, container, instance, pod, runtime, sandbox

RULES = [{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]


@pytest.mark.parametrize(
    ("policy", "own", "code", "expected"),
    [
        ("Always", None, 0, True),
        ("OnFailure", None, 0, False),
        ("OnFailure", None, 1, True),
        ("OnFailure", None, -1, True),
        ("Never", None, 1, False),
        ("Never", "Always", 0, True),
        ("Always", "Never", 1, False),
        ("Never", "OnFailure", 1, True),
    ],
)
def test_container_restart_policy_overrides_the_pods(policy: str, own: str | None, code: int, expected: bool) -> None:
    item = container(**({"restartPolicy": own} if own else {}))
    assert should_restart_after_exit(pod(item, restartPolicy=policy), item, code) is expected


def test_restart_rules_match_by_exit_code() -> None:
    item = container(restartPolicy="Never", restartPolicyRules=RULES)
    assert should_restart_after_exit(pod(item), item, 42)
    assert not should_restart_after_exit(pod(item), item, 1)
    other = container(
        restartPolicy="Never",
        restartPolicyRules=[{"action": "Restart", "exitCodes": {"operator": "NotIn", "values": [1]}}],
    )
    assert should_restart_after_exit(pod(other), other, 2)
    assert not should_restart_after_exit(pod(other), other, 1)
    del other["restartPolicyRules"][0]["exitCodes"]["values"]
    assert should_restart_after_exit(pod(other), other, 1)


@pytest.mark.parametrize(
    ("policy", "own", "expected"),
    [("OnFailure", None, True), ("Never", None, False), ("Never", "OnFailure", True), ("Always", "Never", False)],
)
def test_a_killed_container_restarts_unless_its_policy_is_never(policy: str, own: str | None, expected: bool) -> None:
    item = container(restartPolicy=own)
    assert should_restart_after_kill(pod(item, restartPolicy=policy), item) is expected


def outcome(*ended: tuple[dict[str, Any], int], policy: str = "Never") -> tuple[list[str], bool, str]:
    """Return (what is started, finished, phase)."""
    whole = pod(*(item for item, _ in ended), restartPolicy=policy)
    state = runtime(*(instance(item, "exited", exit_code=code, ago_s=1000) for item, code in ended))
    actions = compute_pod_actions(whole, state, {}, Backoff(), NOW_S)
    status = generate_pod_status(whole, state, {}, StatusInputs(NOW_S, finished=actions.finished))
    return [item.name for item in actions.start], actions.finished, status["phase"]


def test_decisions_and_phases_agree() -> None:
    again, once = container("again", restartPolicyRules=RULES, restartPolicy="Never"), container("once")
    assert outcome((again, 42), (once, 0)) == (["again"], False, "Running")
    assert outcome((again, 0), (once, 0)) == ([], True, "Succeeded")
    assert outcome((again, 1), (once, 0)) == ([], True, "Failed")
    never = container("never", restartPolicy="Never")
    assert outcome((never, 1), policy="Always") == ([], True, "Failed")


def test_restart_rules_apply_to_init_containers() -> None:
    init = container("init", restartPolicyRules=RULES, restartPolicy="Never")
    whole = pod(container("web"), inits=(init,), restartPolicy="Always")
    for code, finished in ((42, False), (1, True)):
        state = runtime(instance(init, "exited", exit_code=code, ago_s=1000))
        actions = compute_pod_actions(whole, state, {}, Backoff(), NOW_S)
        assert actions.finished is finished
        assert [item.name for item in actions.start] == ([] if finished else ["init"])


ALL = [{"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [88]}}]
INIT, PROXY, SIDE = container("init"), container("proxy", restartPolicy="Always"), container("side")
SOURCE = container("source", restartPolicy="Never", restartPolicyRules=ALL)
POD = pod(SOURCE, SIDE, inits=(INIT, PROXY), restartPolicy="Never")
ENDED = instance(SOURCE, "exited", exit_code=88, ago_s=100)


def made(of: dict[str, Any], state: str, ago_s: float, attempt: int = 0, ended_ago_s: float = 20) -> ContainerStatus:
    """Return a container instance of the given age."""
    status = instance(of, state, attempt=attempt, ago_s=ended_ago_s)
    created_ns = int((NOW_S - ago_s) * NS)
    return dataclasses.replace(status, container=dataclasses.replace(status.container, created_ns=created_ns))


OLD_INIT, OLD_PROXY, OLD_SIDE = made(INIT, "exited", 300), made(PROXY, "running", 250), made(SIDE, "running", 200)
ENDED_PROXY, ENDED_SIDE = made(PROXY, "exited", 250), made(SIDE, "exited", 200)
RUNNING_INIT = made(INIT, "running", 50, 1)
NEW_INIT, NEW_PROXY = made(INIT, "exited", 50, 1), made(PROXY, "running", 40, 1)


@pytest.mark.parametrize(
    ("there", "killed", "started"),
    [
        ((OLD_INIT, OLD_PROXY, OLD_SIDE), ["proxy", "side"], []),
        ((OLD_INIT, ENDED_PROXY, OLD_SIDE), ["side"], []),
        ((OLD_INIT, ENDED_PROXY, ENDED_SIDE), [], ["init/1"]),
        ((RUNNING_INIT, ENDED_PROXY, ENDED_SIDE), [], []),
        ((NEW_INIT, ENDED_PROXY, ENDED_SIDE), [], ["proxy/1"]),
        ((NEW_INIT, NEW_PROXY, ENDED_SIDE), [], ["source/1", "side/1"]),
        ((NEW_INIT, NEW_PROXY, made(SIDE, "running", 30, 1), made(SOURCE, "running", 30, 1)), [], []),
    ],
)
def test_a_rule_restarts_all_containers(
    there: tuple[ContainerStatus, ...], killed: list[str], started: list[str]
) -> None:
    """Running containers stop first. Then init containers, sidecars and regular containers start in order."""
    state = runtime(ENDED, *there)
    actions = compute_pod_actions(POD, state, {}, Backoff(), NOW_S)
    assert sorted(item.name for item in actions.kill) == killed
    assert [f"{item.name}/{item.restart_count}" for item in actions.start] == started
    assert not actions.finished
    phase = "Pending" if there[0] is RUNNING_INIT else "Running"
    assert generate_pod_status(POD, state, {"phase": "Running"}, StatusInputs(NOW_S))["phase"] == phase


@pytest.mark.parametrize(
    ("there", "expected"),
    [
        ((OLD_INIT, OLD_PROXY, OLD_SIDE), ("False", "")),
        ((ENDED, OLD_INIT, OLD_PROXY, OLD_SIDE), ("True", "RestartAllContainersStarted")),
        ((ENDED, OLD_INIT, ENDED_PROXY, ENDED_SIDE), ("True", "RestartAllContainersStarted")),
        ((ENDED, RUNNING_INIT, ENDED_PROXY, ENDED_SIDE), ("False", "")),
    ],
)
def test_restart_all_sets_a_condition_until_containers_restart(
    there: tuple[ContainerStatus, ...], expected: tuple[str, str]
) -> None:
    conditions = generate_pod_status(POD, runtime(*there), {"phase": "Running"}, StatusInputs(NOW_S))["conditions"]
    (condition,) = (item for item in conditions if item["type"] == "AllContainersRestarting")
    assert (condition["status"], condition.get("reason", "")) == expected
    plain = generate_pod_status(pod(SIDE), runtime(OLD_SIDE), {}, StatusInputs(NOW_S))["conditions"]
    assert "AllContainersRestarting" not in {item["type"] for item in plain}


def test_pod_succeeds_when_a_container_succeeds_after_restart_all() -> None:
    state = runtime(ENDED, NEW_INIT, NEW_PROXY, made(SIDE, "exited", 30, 1), made(SOURCE, "exited", 30, 1))
    assert compute_pod_actions(POD, state, {}, Backoff(), NOW_S).finished


def test_restart_all_kills_what_was_created_before_the_exit_except_ephemeral_containers() -> None:
    debugger = container("debugger")
    whole = pod(SOURCE, SIDE, inits=(PROXY,), ephemeralContainers=[debugger, container("new")])
    reason = "Container side will be restarted by a RestartAllContainers rule"
    before, since = (created_at(each, ENDED.finished_ns + after_ns) for each, after_ns in ((SIDE, -1), (PROXY, 0)))
    state = runtime(ENDED, before, since, made(debugger, "running", 200))
    assert compute_pod_actions(whole, state, {}, Backoff(), NOW_S) == PodActions(
        kill=(KillContainerAction("side-0", "side", reason, grace_s=0),)
    )


def created_at(of: dict[str, Any], created_ns: int, state: str = "running") -> ContainerStatus:
    status = instance(of, state)
    return dataclasses.replace(status, container=dataclasses.replace(status.container, created_ns=created_ns))


def test_what_was_created_an_instant_before_the_exit_runs_again() -> None:
    state = runtime(ENDED, *(created_at(each, ENDED.finished_ns - 1, "exited") for each in (INIT, SIDE)))
    assert [item.name for item in compute_pod_actions(POD, state, {}, Backoff(), NOW_S).start] == ["init"]
    assert is_restarting_all_containers(POD, state)


ANY_BUT_1 = {"action": "RestartAllContainers", "exitCodes": {"operator": "NotIn", "values": [1]}}
RULED = container("ruled", restartPolicy="Never", restartPolicyRules=[*RULES, ANY_BUT_1])
TRIGGER = instance(RULED, "exited", exit_code=88, ago_s=100)
TRIGGERS = {
    "a later rule matches": (runtime(TRIGGER), True),
    "an earlier rule takes precedence": (runtime(instance(RULED, "exited", exit_code=42)), False),
    "no rule matches": (runtime(instance(RULED, "exited", exit_code=1)), False),
    "nothing has run": (runtime(), False),
    "the state is unknown": (
        runtime(dataclasses.replace(instance(RULED, "unknown"), finished_ns=int(NOW_S) * NS)),
        False,
    ),
    "the exit was in an earlier sandbox": (runtime(TRIGGER, sandboxes=(sandbox(0, ready=False), sandbox(1))), False),
    "the sandbox is gone": (runtime(TRIGGER, sandboxes=()), False),
    "a container has started since": (runtime(TRIGGER, made(SIDE, "running", 50)), False),
    "only an ephemeral one has": (runtime(TRIGGER, made(container("debugger"), "running", 50)), True),
    "the rule matches again": (runtime(TRIGGER, instance(RULED, "exited", 1, exit_code=88, ago_s=10)), True),
}


@pytest.mark.parametrize(("state", "expected"), TRIGGERS.values(), ids=TRIGGERS)
def test_all_containers_are_restarting_after_the_last_matching_exit(state: Any, expected: bool) -> None:
    debugger = [container("debugger")]
    for whole in (
        pod(RULED, SIDE, ephemeralContainers=debugger),
        pod(SIDE, inits=(RULED,), ephemeralContainers=debugger),
    ):
        assert is_restarting_all_containers(whole, state) is expected


def test_a_container_that_restarts_all_restarts_itself() -> None:
    assert [should_restart_after_exit(pod(RULED), RULED, code) for code in (88, 1)] == [True, False]


def test_only_a_pod_with_such_a_rule_can_restart_all_containers() -> None:
    plain = container(restartPolicy="Never", restartPolicyRules=RULES)
    assert [has_restart_all_containers_rule(pod(SIDE, inits=(each,))) for each in (RULED, plain)] == [True, False]
