"""Kills and pauses every process of a cluster, and removes and empties its recreatable files, after `recovery.py`."""

import json
import os
import signal
import subprocess
import uuid
from collections.abc import Iterator

import pytest

from kubus.cluster import exits
from kubus.runtime.supervisor import process
from tests.containers.e2e.recovery import KEEPS_CONTAINERS, ON_DEMAND, PROCESSES, RECREATED
from tests.containers.e2e.recovery_steps import IMAGE, WAIT_S, damage_all, empty, remove, sessions_running
from tests.support.cluster import NODE_ADDRESS, Cluster
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

CODE = """
import kubus

class Notes(kubus.Actor):
    @kubus.method
    async def echo(self, text: str) -> str:
        events = self.subscribe("notes")
        self.publish("noted", text)
        return (await anext(events)).body

class Any(kubus.FilterPlugin):
    def filter(self, pod, node):
        return None
"""
CONFIG = f"""
apiserver: {{bind: {NODE_ADDRESS}}}
balancer: {{port: 0}}
private_host_paths: true
nodes:
  m1: {{roles: [state, apiserver, scheduler, controller-manager, balancer], actors: {{notes: "own:Notes"}}}}
  w1: {{roles: [kubelet, proxy], runtime: containerd, kubelet: {{max_container_restart_period_s: 1}}}}
scheduler: {{plugins: {{Any: "own:Any"}}}}
python_path: [PROJECT]
"""
MARK = f"steady-{uuid.uuid4().hex}"  # in the command line of a container that must always run exactly once


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    need_real()
    project = tmp_path_factory.mktemp("project")
    (project / "own.py").write_text(CODE)
    cluster = Cluster(real=True, config=CONFIG.replace("PROJECT", str(project)))
    try:
        cluster.up()
        cluster.kubectl("run", "steady", IMAGE, "--", "sh", "-c", f"while sleep 0.5; do echo {MARK}; done")
        cluster.kubectl("create", "ingress", "web", "--rule=/*=web:80")
        assert_works(cluster)
        yield cluster
    finally:
        cluster.purge()
        cluster.forget()


def succeeds(cluster: Cluster, command: list[str], expected: str = "") -> None:
    outputs = [""]

    def attempt() -> bool:
        done = subprocess.run(
            cluster.inside(command), env=cluster.environment(), cwd="/", capture_output=True, text=True
        )
        outputs[0] = done.stdout + done.stderr
        return done.returncode == 0 and expected in done.stdout

    try:
        eventually(attempt, " ".join(command), WAIT_S, interval_s=0.5)
    finally:
        print(outputs[0])


def assert_works(cluster: Cluster) -> None:
    """A Job that resolves a name needs every role."""
    name, lookup = f"job-{uuid.uuid4().hex[:8]}", "timeout 2 nslookup kubernetes.default.svc.cluster.local"
    succeeds(cluster, cluster.command("status"))
    succeeds(cluster, ["kubectl", "create", "job", name, IMAGE, "--", "sh", "-c", f"until {lookup}; do sleep 1; done"])
    succeeds(cluster, ["kubectl", "describe", "pods", "-l", f"job-name={name}"], "Succeeded")
    succeeds(cluster, ["kubectl", "logs", "steady", "--since=2s"], MARK)
    succeeds(cluster, ["kubectl", "exec", "steady", "--", "true"])
    succeeds(cluster, cluster.command("call", "notes", "echo", json.dumps({"text": name})), name)
    succeeds(cluster, ["kubectl", "delete", "job", name])
    eventually(lambda: len(steady_containers()) == 1, "exactly one container", WAIT_S)


def steady_containers() -> set[int]:
    return set(sessions_running(MARK))


def pids_of(cluster: Cluster) -> dict[str, int]:
    succeeds(cluster, cluster.command("status"))
    status = cluster.status()
    pids = {actor["role"]: actor["pid"] for actor in status["actors"]}
    return pids | {
        "haproxy": eventually(lambda: sessions_running("haproxy\0-db").get(pids["proxy"]), "HAProxy", WAIT_S),
        "init": json.loads((cluster.data_dir / "nodes/w1/namespaces/init.json").read_text())["pid"],
        "warm-parent": status["supervisor"]["warm_parent_pid"],
    }


@pytest.mark.parametrize("number", [signal.SIGSTOP, signal.SIGKILL], ids=["pause", "kill"])
@pytest.mark.parametrize("names", PROCESSES, ids="+".join)
def test_processes_recover(cluster: Cluster, names: tuple[str, ...], number: int):
    pids, containers = pids_of(cluster), steady_containers()
    assert pids.keys() == {name for row in PROCESSES for name in row}
    for name in names:
        os.kill(pids[name], number)
    if number == signal.SIGSTOP:
        eventually(lambda: all(process.is_stopped(pids[name]) for name in names))
        for name in set(names) - {"init"}:  # it only holds the namespaces, which it also does while it is paused
            eventually(lambda name=name: not process.is_stopped(pids[name]), f"the pause of {name} to end", WAIT_S)
    assert_works(cluster)
    assert "init" in names or steady_containers() == containers


def test_status_names_a_paused_or_killed_supervisor(cluster: Cluster):
    pid = cluster.status()["supervisor"]["pid"]
    os.kill(pid, signal.SIGSTOP)
    try:
        assert "the supervisor is paused" in cluster.kubus("status", status=exits.FAILURE).stderr
    finally:
        os.kill(pid, signal.SIGKILL)
    eventually(lambda: not process.start_time(pid))
    assert "run `kubus up" in cluster.kubus("status", status=exits.NOT_RUNNING).stderr
    cluster.up()
    assert_works(cluster)


@pytest.mark.parametrize("damage", [remove, empty])
@pytest.mark.parametrize("row", RECREATED)
def test_files_are_recreated_while_the_cluster_runs(cluster: Cluster, row: str, damage):
    containers = steady_containers()
    damage_all(cluster, damage, (*ON_DEMAND, "children.json"))
    paths = damage_all(cluster, damage, RECREATED[row])
    if damage is remove and row not in KEEPS_CONTAINERS:
        eventually(lambda: not containers & steady_containers(), "the node to restart", WAIT_S)
    assert_works(cluster)
    for path, size in paths.items():
        eventually(lambda path=path, size=size: path.exists() and path.stat().st_size >= size, str(path), WAIT_S)
    assert row not in KEEPS_CONTAINERS or steady_containers() == containers


@pytest.mark.parametrize("damage", [remove, empty])
def test_files_are_recreated_by_a_start(cluster: Cluster, damage):
    cluster.kubus("down")
    damage_all(cluster, damage, (*ON_DEMAND, *(pattern for row in RECREATED.values() for pattern in row)))
    if damage is remove:  # without both the marker and the lock, nothing shows that the directory belongs to Kubus
        refusal = cluster.kubus("up", "--detach", status=None).stderr
        (cluster.data_dir / "kubus-data-dir").touch()
        assert "nor a data directory of Kubus" in refusal
    cluster.up()
    assert_works(cluster)
