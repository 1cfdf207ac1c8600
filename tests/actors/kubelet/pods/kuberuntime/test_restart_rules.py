"""Tests for container restart policies and exit code rules."""

import dataclasses
from typing import Any

import pytest

from kubus.actors.kubelet.pods.kuberuntime.backoff import Backoff
from kubus.actors.kubelet.pods.kuberuntime.compute import compute_pod_actions
from kubus.actors.kubelet.pods.kuberuntime.restart_rules import should_restart_after_exit, should_restart_after_kill
from kubus.actors.kubelet.runtime.runtime import ContainerStatus
from kubus.actors.kubelet.status.container_status import StatusInputs
from kubus.actors.kubelet.status.pod_status import generate_pod_status
from tests.actors.kubelet.sample_pods import NOW_S, NS, container, instance, pod, runtime

RULES = [{"action": "Restart", "exitCodes": {"operator": "In", "values": [42]}}]


@pytest.mark.parametrize(
    ("policy", "own", "code", "expected"),
    [
        ("Always", None, 0, True),
        ("OnFailure", None, 0, False),
        ("OnFailure", None, 1, True),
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
    assert not should_restart_after_kill(pod(other), other)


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
