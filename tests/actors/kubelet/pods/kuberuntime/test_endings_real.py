"""Tests for Pod termination on real containerd: probes, sidecar hooks, stop signals and killed sandboxes.

They follow Kubernetes' non-conformance e2e tests for probes, container lifecycle and sidecars.
"""

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.actors.kubelet.runtime.exiting_pods import check_early_exits_are_not_ready
from tests.judges.conformance.access import Api, Object
from tests.judges.conformance.pods import (
    SLEEP,
    Space,
    condition_of,
    container,
    is_ready,
    pod,
    restarts,
    script,
    space_of,
    status_of,
    stoppable,
    with_volumes,
)
from tests.judges.conformance.watching import watching
from tests.support.cluster import Cluster
from tests.support.polling import eventually

pytestmark = [pytest.mark.real, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def space(real_cluster: Cluster) -> Iterator[Space]:
    with space_of(Api(real_cluster), "endings") as made:
        yield made


def event_messages(space: Space, name: str, reason: str) -> list[str]:
    events = (item for item in space.list("events") if item["involvedObject"]["name"] == name)
    return [item["message"] for item in events if item["reason"] == reason]


def test_a_program_that_exits_at_once_is_not_ready(space: Space) -> None:
    check_early_exits_are_not_ready(space)


def test_terminating_pod_still_reports_readiness(space: Space) -> None:
    """Readiness probes continue while a Pod terminates, but liveness and startup probes stop."""
    seen_ending = "until [ -e /d/seen ]; do sleep 0.1; done"
    ending = f"trap 'rm /ready; {seen_ending}; exit 0' TERM; touch /ready; while :; do sleep 0.1; done"

    def probe(kind: str, **fields: int) -> Object:
        command = ["sh", "-c", f"echo {kind} >> /d/probes; cat /ready"]
        return {"exec": {"command": command}, "periodSeconds": 1, "timeoutSeconds": 10, "failureThreshold": 1, **fields}

    probes = {"readinessProbe": probe("readiness"), "livenessProbe": probe("liveness", terminationGracePeriodSeconds=1)}
    probes["startupProbe"] = probe("startup", failureThreshold=30)  # the first probe may run before the script starts
    made, volumes = with_volumes(container(ending, **probes), {"/d": {"emptyDir": {}}})
    name = space.start(pod(made, name="unready", volumes=volumes, terminationGracePeriodSeconds=30))
    space.ready(name)
    folder = space.empty_dir(name, volumes[0]["name"])
    log = folder / "probes"
    eventually(lambda: "liveness" in log.read_text(), "the liveness probe runs", 20)
    space.delete("pods", name)
    found = space.when(name, lambda found: condition_of(found, "Ready") == "False", "it no longer serves", 20)
    assert found["metadata"]["deletionTimestamp"]
    assert "running" in status_of(found)["state"]
    log.write_text("")
    eventually(lambda: log.read_text().count("readiness") >= 3, "three more probe periods pass", 20)
    assert log.read_text().count("liveness") <= 1, "only a probe that began before the deletion may still run"
    assert "startup" not in log.read_text()
    with watching(space.api, space.path("pods")) as watch:
        (folder / "seen").touch()
        seen = watch.until("DELETED", name)
    assert all("failed liveness probe" not in text for text in event_messages(space, name, "Killing"))
    assert (seen["status"]["phase"], status_of(seen)["state"]["terminated"]["exitCode"]) == ("Succeeded", 0)


def test_sidecar_hooks_run_immediately_and_sidecars_stop_last(space: Space, tmp_path: Path) -> None:
    """Sidecars stop after the other containers, in reverse order. Their preStop hooks run immediately."""
    mount = {"volumeMounts": [{"name": "log", "mountPath": "/log"}]}

    def one(name: str, **fields: object) -> Object:
        command = f"trap 'echo {name} ends >> /log/all; exit 0' TERM; while :; do sleep 0.05; done"
        hook = {"preStop": {"exec": {"command": ["sh", "-c", f"echo {name} hook >> /log/all"]}}}
        return container(command, name, lifecycle=hook, **mount, **fields)

    # It ends once both hooks have run, which they do only if they don't wait for its end.
    hooked = "until [ $(wc -l < /log/all) -ge 2 ]; do sleep 0.05; done"
    ends = f"trap '{hooked}; echo c ends >> /log/all; exit 0' TERM; touch /log/all; while :; do sleep 0.05; done"
    lasting = container(ends, **mount)
    sidecars = [one(name, restartPolicy="Always") for name in ("a", "b")]
    folder = {"name": "log", "hostPath": {"path": str(tmp_path / "log"), "type": "DirectoryOrCreate"}}
    name = space.start(pod(lasting, initContainers=sidecars, volumes=[folder], terminationGracePeriodSeconds=20))
    path = tmp_path / "log/all"
    space.ready(name)
    eventually(path.exists, "it listens", 20)
    space.remove(name)
    lines = path.read_text().splitlines()
    assert sorted(lines[:2]) == ["a hook", "b hook"]
    assert lines[2:] == ["c ends", "b ends", "a ends"]


def ended_by_its_deadline(space: Space, name: str) -> Object:
    """Terminate a running Pod through its deadline, so that its status can still be inspected."""
    space.patch("pods", name, {"spec": {"activeDeadlineSeconds": 1}})
    return space.ended(name)


def test_container_is_stopped_with_its_stop_signal(space: Space) -> None:
    command = (
        "trap 'echo bye > /dev/termination-log; exit 3' USR1; trap '' TERM; echo ready; while :; do sleep 0.05; done"
    )
    made = pod(container(command, lifecycle={"stopSignal": "SIGUSR1"}), os={"name": "linux"})
    made["spec"]["terminationGracePeriodSeconds"] = 20
    name = space.start(made)
    space.read_until(name, lambda text: text == "ready\n", "it listens")
    assert status_of(space.ready(name))["stopSignal"] == "SIGUSR1"
    found = ended_by_its_deadline(space, name)
    assert status_of(found)["state"]["terminated"]["exitCode"] == 3
    assert status_of(found)["state"]["terminated"]["message"] == "bye\n"


def test_container_gets_two_seconds_after_a_hook_uses_up_the_grace_period(space: Space) -> None:
    hook = {"preStop": {"exec": {"command": ["sleep", "30"]}}}
    made = pod(container("trap 'sleep 1.1; exit 4' TERM; echo ready; while :; do sleep 0.05; done", lifecycle=hook))
    made["spec"]["terminationGracePeriodSeconds"] = 1
    name = space.start(made)
    space.read_until(name, lambda text: text == "ready\n", "it listens")
    found = ended_by_its_deadline(space, name)
    assert status_of(found)["state"]["terminated"]["exitCode"] == 4


def test_probe_that_cannot_run_does_not_kill_the_container(space: Space) -> None:
    """A missing command or an unknown port name gives no information about a container's health."""
    every = {"periodSeconds": 1, "timeoutSeconds": 10, "failureThreshold": 1}  # a timeout would count as a failure
    missing, nameless = {"exec": {"command": ["/no/such"]}, **every}, {"tcpSocket": {"port": "http"}, **every}
    name = space.start(pod(container(SLEEP, livenessProbe=missing), container(SLEEP, "d", livenessProbe=nameless)))
    unknown = "Liveness probe errored and resulted in unknown state: "
    eventually(
        lambda: len({text for text in event_messages(space, name, "Unhealthy") if unknown in text}) == 2,
        "both are reported",
    )
    found = space.ready(name)
    assert (restarts(found), restarts(found, "d")) == (0, 0)


def test_pod_does_not_start_without_prepared_devices(space: Space) -> None:
    made = script(SLEEP, name="claims")
    made["spec"] |= {"resourceClaims": [{"name": "g", "resourceClaimName": "none"}], "nodeName": "w1"}
    space.start(made)
    why = "Failed to prepare dynamic resources: fetch ResourceClaim none: "
    eventually(
        lambda: why in "".join(event_messages(space, "claims", "FailedPrepareDynamicResources")), "an Event is recorded"
    )
    assert space.get("pods", "claims")["status"]["phase"] == "Pending"
    space.remove("claims")


def _beneath(found: Object, command: str) -> list[psutil.Process]:
    """Return the Pod's processes that run a command, found by cgroup, or their shims."""
    uid = found["metadata"]["uid"]
    inside = [item for item in psutil.process_iter() if uid in _cgroups(item.pid)]
    if command == "shim":
        inside = list({parent for item in inside for parent in _parents(item)})
    return [item for item in inside if command in _name(item)]


def _parents(process: psutil.Process) -> list[psutil.Process]:
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.parents()
    return []


def _name(process: psutil.Process) -> str:
    """Return a process's name, or nothing if it has exited."""
    with contextlib.suppress(psutil.NoSuchProcess):
        return "" if process.status() == psutil.STATUS_ZOMBIE else process.name()
    return ""


def _cgroups(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return ""


@pytest.mark.parametrize("what", ["pause", "shim"])
def test_pod_is_recreated_when_its_sandbox_process_is_killed(space: Space, what: str) -> None:
    """All containers restart in a new sandbox with a new IP, which the Pod's status reports."""
    name = space.start(pod(container(SLEEP), container(SLEEP, "d"), restartPolicy="Always"))
    before = space.ready(name)
    victims = _beneath(before, what)
    assert len(victims) == 1, victims
    os.kill(victims[0].pid, signal.SIGKILL)

    def is_another(found: Object) -> bool:
        each = [status_of(found, of) for of in ("c", "d")]
        again = all(item["restartCount"] == 1 and item["lastState"].get("terminated") for item in each)
        return again and is_ready(found) and found["status"].get("podIP") != before["status"]["podIP"]

    space.when(name, is_another, "it runs again")
    eventually(lambda: event_messages(space, name, "SandboxChanged"), "an Event is recorded", 10)
    assert len(_beneath(space.get("pods", name), "pause")) == 1
    space.remove(name)
    assert _beneath(before, "pause") == []


def test_pod_limits_include_sidecars(space: Space) -> None:
    """The Pod's limit is the sum over concurrent containers, and a container without a limit inherits the Pod's."""
    limit = {"resources": {"requests": {"cpu": "50m"}, "limits": {"memory": "32Mi", "cpu": "1"}}}
    show = "cat /sys/fs/cgroup/memory/memory.limit_in_bytes /sys/fs/cgroup/memory.max 2>/dev/null; true"
    level = {"resources": {"requests": {"memory": "16Mi"}, "limits": {"memory": "48Mi"}}}
    whole = script(show, name="whole")
    whole["spec"] |= level
    assert space.run(whole).strip() == str(48 << 20)
    side = container(SLEEP, "side", restartPolicy="Always", **limit)
    fill = "dd if=/dev/zero of=/m/x bs=1M count=24 2>/dev/null; sleep 0.3; echo fits"
    mount = {"volumeMounts": [{"name": "m", "mountPath": "/m"}]}
    memory = [{"name": "m", "emptyDir": {"medium": "Memory"}}]
    hungry = {**side, "command": ["sh", "-c", stoppable(f"{fill}; sleep 1000000")], **mount}
    both = pod(container(fill, **limit, volumeMounts=[{"name": "n", "mountPath": "/m"}]), initContainers=[hungry])
    both["spec"]["volumes"] = [*memory, {**memory[0], "name": "n"}]
    assert space.run(both) == "fits\n"
