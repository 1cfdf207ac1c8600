"""Pods survive a containerd crash, an API server outage and a reboot.

Containers record each start in a host file. KUBUS_API_AWAY_S extends the outage. KUBUS_NODE_STORMS sets the number of
random runs, and KUBUS_SEED the first seed.
"""

import contextlib
import os
import random
import signal
import subprocess
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from kubus.actors.kubelet.runtime.cgroups import Cgroups
from kubus.actors.kubelet.runtime.runtime import Resources
from kubus.api.machine.network import bridge_name
from kubus.cluster.purge import purge
from kubus.cluster.purge.leftovers import find_machine_resources
from kubus.cluster.purge.removal import ActionKind, execute_actions
from kubus.cluster.up.records import recorded_config
from kubus.containerd.paths import containerd_paths
from tests.conftest import brought_up
from tests.containers.faults.control import Control
from tests.judges.conformance.access import Api, Object, enter
from tests.judges.conformance.pods import (
    SLEEP,
    Space,
    container,
    has_ended,
    is_ready,
    pod,
    restarts,
    secret,
    space_of,
    status_of,
    with_volumes,
)
from tests.support import traces
from tests.support.cluster import REAL_CONFIG, Cluster
from tests.support.polling import eventually
from tests.support.processes import kill, kill_container, processes_of
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(300)]

AWAY_S = float(os.environ.get("KUBUS_API_AWAY_S", "6"))
STORMS = range(int(os.environ.get("KUBUS_SEED", "3")), int(os.environ.get("KUBUS_SEED", "3")) + int(
    os.environ.get("KUBUS_NODE_STORMS", "1")))  # fmt: skip
STROKES = 30  # of a storm, each followed by up to 0.4 s of calm
KUBELET, CONTAINERD, API = "kubelet@w1", "containerd@w1", "apiserver@m1"
ON_DISK = "/var/lib/cni"  # libcni's records of what it made
STAY = "; trap 'exit 0' TERM; sleep 1000000 & wait"


class Marks:
    """The container starts that were recorded in host files."""

    def __init__(self, folder: Path):
        self.folder = folder
        folder.chmod(0o777)

    def pod(self, name: str, script: str = STAY, **spec: object) -> Object:
        """Return a Pod whose container records each start and then runs a script."""
        sources = {
            "/marks": {"hostPath": {"path": str(self.folder)}},
            "/secret": {"secret": {"secretName": "s"}},
            "/memory": {"emptyDir": {"medium": "Memory"}},
        }
        made, volumes = with_volumes(container(f"echo $$ >> /marks/{name}{script}"), sources)
        return pod(made, name=name, volumes=volumes, **spec)

    def starts(self, name: str) -> int:
        path = self.folder / name
        return len(path.read_text().splitlines()) if path.exists() else 0

    def wait_for_starts(self, **expected: int) -> None:
        """Wait for exactly these counts. A Pod can be ready before its container has recorded the start."""

        def recorded() -> bool:
            assert {name: self.starts(name) for name in expected} == expected
            return True

        eventually(recorded, "the containers have recorded their starts")


@pytest.fixture(scope="module")
def own_real_cluster() -> Iterator[Cluster]:
    """A cluster whose restart back-off is capped at a few seconds."""
    need_real()
    options = "lease_renew_s: 2, max_container_restart_period_s: 2"
    yield from brought_up(real=True, config=REAL_CONFIG.replace("lease_renew_s: 2", options))


@pytest.fixture(scope="module")
def control(own_real_cluster: Cluster):
    made = Control(own_real_cluster)
    yield made
    made.close()


@pytest.fixture(scope="module")
def space(own_real_cluster: Cluster):
    with space_of(Api(own_real_cluster), "faults") as made:
        made.create("secrets", secret("s", {"k": "v"}))
        yield made


@pytest.fixture
def marks(tmp_path: Path) -> Marks:
    return Marks(tmp_path)


@pytest.fixture(autouse=True)
def nothing_left(own_real_cluster: Cluster, space: Space, control: Control):
    """After each test, delete its Pods and check for leaks."""
    yield
    space.delete_all("pods", "")
    eventually(lambda: not space.list("pods"), "the pods are gone", 40)

    def clean() -> bool:
        assert traces.of_pods(own_real_cluster.data_dir, "w1", own_real_cluster.inside([])) == []
        assert traces.of_descriptors(control.actor(KUBELET).pid, own_real_cluster.data_dir, "w1") == []
        return True

    eventually(clean, "nothing is left of them", 40)


def container_id(found: Object) -> str:
    return str(status_of(found)["containerID"]).removeprefix("containerd://")


def test_pods_survive_a_containerd_crash(own_real_cluster: Cluster, space: Space, control: Control, marks: Marks):
    count = "; i=0; while :; do i=$((i + 1)); echo line $i; sleep 0.1; done"
    calm_pod = marks.pod("calm", count, restartPolicy="Always")
    probe = {"exec": {"command": ["true"]}, "periodSeconds": 1, "failureThreshold": 1, "timeoutSeconds": 10}
    calm_pod["spec"]["containers"][0] |= {"livenessProbe": probe, "readinessProbe": probe}
    for made in (
        calm_pod,
        marks.pod("struck", restartPolicy="Always"),
        marks.pod("leaving"),
    ):
        space.start(made)
    calm, struck = space.ready("calm"), space.ready("struck")
    space.ready("leaving")
    marks.wait_for_starts(calm=1, struck=1)
    with control.away(CONTAINERD):
        kill_container(container_id(struck))
        space.delete("pods", "leaving")
        space.start(marks.pod("late"))
        assert processes_of(container_id(calm)), "containers outlive containerd"
        event_messages = lambda: [event["message"] for event in space.list("events") if event["reason"] == "Unhealthy"]  # noqa: E731
        eventually(
            lambda: any("probe errored" in text for text in event_messages()), "an Event reports the probe errors"
        )
    space.gone("leaving")
    space.ready("late")
    space.when("struck", lambda found: restarts(found) == 1 and is_ready(found), "it was started again")
    assert container_id(space.ready("calm")) == container_id(calm)
    marks.wait_for_starts(calm=1, struck=2, late=1)
    line_count = len(space.log("calm").splitlines())
    text = space.read_until("calm", lambda text: len(text.splitlines()) > line_count + 3, "goes on")
    lines = text.splitlines()
    assert lines == [f"line {number}" for number in range(1, len(lines) + 1)]
    assert space.api.json("GET", "/api/v1/nodes/w1")["metadata"]["name"] == "w1"


def test_pods_survive_an_api_server_outage(own_real_cluster: Cluster, space: Space, control: Control, marks: Marks):
    """Containers keep running and restart by policy, even if the kubelet crashes. Statuses catch up afterwards."""
    for made in (
        marks.pod("calm", restartPolicy="Always"),
        marks.pod("struck", restartPolicy="Always"),
        marks.pod("once", "; sleep 1; exit 3"),
    ):
        space.start(made)
    calm, struck = space.ready("calm"), space.ready("struck")
    marks.wait_for_starts(calm=1, struck=1)
    kubelet = control.actor(KUBELET).pid
    begun = time.monotonic()
    with control.away(API):
        kill_container(container_id(struck))
        eventually(lambda: marks.starts("struck") == 2, "it is started again without the API")
        eventually(lambda: time.monotonic() - begun > AWAY_S, "the time is over", AWAY_S + 5)
        os.kill(kubelet, signal.SIGKILL)  # the next one is up before the API server is
        assert processes_of(container_id(calm)), "containers outlive the kubelet"
    space.when("struck", lambda found: restarts(found) == 1 and is_ready(found), "its status catches up")
    ended = space.when("once", has_ended, "its status catches up")
    assert (ended["status"]["phase"], status_of(ended)["state"]["terminated"]["exitCode"]) == ("Failed", 3)
    assert container_id(space.ready("calm")) == container_id(calm)
    assert {name: marks.starts(name) for name in ("calm", "struck", "once")} == {"calm": 1, "struck": 2, "once": 1}


def stop_machine(cluster: Cluster) -> None:
    """Simulate a shutdown: remove processes, mounts, devices, rules and cgroups, but keep the disk."""
    places = containerd_paths(cluster.data_dir, "w1")
    status = cluster.status()
    pids = [status["supervisor"]["pid"], *(actor["pid"] for actor in status["actors"])]
    kill(pids)
    eventually(lambda: not any(psutil.pid_exists(pid) for pid in pids), "all have ended")
    config = recorded_config(cluster.data_dir)
    assert config is not None
    scope = purge.build_purge_scope(cluster.data_dir, bridge_name(cluster.data_dir, config), places.instance)

    def end() -> list[str]:
        enter(cluster.namespace)
        actions = purge.plan_purge(scope, find_machine_resources(places.instance, [places]))
        lost = [action for action in actions if action.verb not in (ActionKind.REMOVE_TREE, ActionKind.REMOVE_DATA_DIR)]
        return execute_actions([action for action in lost if not action.target.startswith(ON_DISK)])

    with ThreadPoolExecutor(1) as aside:
        assert aside.submit(end).result() == []


def test_pods_restart_after_a_reboot(own_real_cluster: Cluster, space: Space, marks: Marks):
    keep = "; echo $$ > /memory/file" + STAY
    for made in (
        marks.pod("always", keep, restartPolicy="Always"),
        marks.pod("onfailure", restartPolicy="OnFailure"),
        marks.pod("never"),
        marks.pod("once", "", restartPolicy="OnFailure"),
    ):
        space.start(made)
    before = {name: space.ready(name) for name in ("always", "onfailure", "never")}
    assert space.ended("once")["status"]["phase"] == "Succeeded"
    marks.wait_for_starts(always=1, onfailure=1, never=1, once=1)
    stop_machine(own_real_cluster)
    own_real_cluster.up()
    for name in ("always", "onfailure"):
        again = space.when(name, lambda found: restarts(found) == 1 and is_ready(found), "it is back", 60)
        assert again["metadata"]["uid"] == before[name]["metadata"]["uid"]
        assert container_id(again) != container_id(before[name])
    assert space.when("never", has_ended, "it stays ended")["status"]["phase"] == "Failed"
    assert space.get("pods", "once")["status"]["phase"] == "Succeeded"
    marks.wait_for_starts(always=2, onfailure=2, never=1, once=1)


def test_orphaned_pod_cgroup_is_removed(own_real_cluster: Cluster):
    """An OCI runtime that outlives its kubelet and containerd can create a cgroup for a deleted Pod."""
    node = Cgroups(containerd_paths(own_real_cluster.data_dir, "w1").cgroup)
    uid = str(uuid.uuid4())
    node.ensure_pod_cgroup(uid, Resources(), "BestEffort")
    assert uid in node.pod_uids()
    eventually(lambda: uid not in node.pod_uids(), "it goes", 20)


def shims_of(cluster: Cluster) -> list[psutil.Process]:
    """Return the shims of a cluster's containerd."""
    found = psutil.process_iter(["cmdline"])
    address = str(containerd_paths(cluster.data_dir, "w1").socket)
    return [each for each in found if address in (each.info["cmdline"] or ()) and "-id" in each.info["cmdline"]]


def test_a_dead_sandbox_keeps_no_shim(own_real_cluster: Cluster, space: Space, marks: Marks):
    """Its exited container keeps the sandbox from being removed."""
    space.start(marks.pod("unpaused", restartPolicy="Always"))
    space.ready("unpaused")
    marks.wait_for_starts(unpaused=1)
    (shim,) = shims_of(own_real_cluster)
    (pause,) = [child for child in shim.children() if child.cmdline()[:1] == ["/pause"]]
    pause.kill()
    marks.wait_for_starts(unpaused=2)
    eventually(lambda: shim not in shims_of(own_real_cluster), "the shim of the dead sandbox has exited", 20)


@pytest.mark.parametrize("case", ["restarted", "failed", "empty"])
def test_a_dead_sandbox_without_running_containers_releases_its_host_port(
    own_real_cluster: Cluster, control: Control, space: Space, case: str
):
    """The container waits for its ConfigMap in the empty sandbox. In the others, it has exited with the sandbox."""
    ports, settings = [{"containerPort": 80, "hostPort": 18080}], {"metadata": {"name": case}}
    holder = container(SLEEP, ports=ports, envFrom=[{"configMapRef": {"name": case}}])
    if case != "empty":
        space.create("configmaps", settings)
    space.start(pod(holder, name=case, restartPolicy="Never" if case == "failed" else "Always"))
    if case == "empty":
        space.when(case, lambda current: current["status"].get("podIP"), "it has a sandbox")
    else:
        space.ready(case)
    (shim,) = shims_of(own_real_cluster)
    tasks = ["ctr", "-a", containerd_paths(own_real_cluster.data_dir, "w1").socket, "-n", "k8s.io", "tasks", "ls", "-q"]
    kubelet = psutil.Process(control.actor(KUBELET).pid)
    kubelet.suspend()  # so that it does not see one process outlive the other
    try:
        kill(child.pid for child in shim.children())
        eventually(lambda: not subprocess.check_output(tasks), "containerd has deleted the tasks")
    finally:
        kubelet.resume()

    if case == "failed":
        space.ended(case)
        space.ready(space.start(pod(holder)))
    elif case == "empty":
        space.create("configmaps", settings)
        space.ready(case)
    else:
        space.when(case, lambda current: restarts(current) > 0 and is_ready(current), "it runs again")
    eventually(lambda: shim not in shims_of(own_real_cluster), "the shim of the dead sandbox has exited", 20)


def strike(dice: random.Random, cluster: Cluster, control: Control, space: Space, marks: Marks, number: int) -> None:
    """Perform one random action: create or delete a Pod, or kill a node component."""
    what = dice.choice(["make", "make", "make", "delete", "shim", "pause", KUBELET, CONTAINERD, "both", API])
    if what == "make":
        made = marks.pod(f"storm-{number}", restartPolicy=dice.choice(["Always", "OnFailure"]))
        if dice.random() < 0.3:
            made["spec"]["initContainers"] = [container("sleep 0.2", "init")]
        if dice.random() < 0.3:
            hooks = {"postStart": {"sleep": {"seconds": 0}}, "preStop": {"exec": {"command": ["sleep", "0.2"]}}}
            made["spec"]["containers"][0]["lifecycle"] = hooks
        space.start(made)
    elif what == "delete":
        there = [each["metadata"]["name"] for each in space.list("pods") if not has_ended(each)]
        if there:
            space.delete("pods", dice.choice(there), grace_s=dice.choice([None, 0]))
    elif what in ("shim", "pause"):
        shims = shims_of(cluster)
        with contextlib.suppress(psutil.NoSuchProcess):
            victim = dice.choice(shims) if shims else None
            for each in (victim.children() if what == "pause" else [victim]) if victim else ():
                if what == "shim" or each.cmdline()[:1] == ["/pause"]:
                    each.kill()
    else:
        kill([control.actor(name).pid for name in ((KUBELET, CONTAINERD) if what == "both" else (what,))])


@pytest.mark.parametrize("seed", STORMS)
def test_pods_converge_after_random_kills(
    seed: int, own_real_cluster: Cluster, space: Space, control: Control, marks: Marks
):
    """The fixture `nothing_left` checks for leaks."""
    dice = random.Random(seed)
    for number in range(STROKES):
        with contextlib.suppress(AssertionError, OSError):  # the API server was killed, and refuses or cuts off
            strike(dice, own_real_cluster, control, space, marks, number)
        time.sleep(dice.random() * 0.4)  # the storm's own pace, nothing is waited for

    def at_rest() -> bool:
        pods = space.list("pods")
        restless = [each for each in pods if not (is_ready(each) or has_ended(each))]
        assert not restless, [(each["spec"]["restartPolicy"], each["status"]) for each in restless]
        assert all(processes_of(container_id(each)) for each in pods if is_ready(each))
        ready = sum(is_ready(each) for each in pods)
        assert len(shims_of(own_real_cluster)) == ready, "a shim for each pod, and none twice"
        return True

    eventually(at_rest, f"all pods are as they shall be (seed {seed})", 120)
