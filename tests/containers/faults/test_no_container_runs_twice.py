"""No container runs beside its predecessor, whichever of the shims, the runtime and the kubelet die or are delayed.

KUBUS_TEST_SEED selects the sequence of faults. Their timing and the Pods that they hit differ from run to run.
"""

import contextlib
import os
import random
import shutil
import signal
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from kubus.cluster.backup.freezer import detect_freezer
from kubus.containerd.paths import containerd_paths
from kubus.runtime.supervisor.messages import SUPERVISOR_NAME, KillRequest
from tests.conftest import brought_up
from tests.containers.faults.control import Control
from tests.containers.faults.lock_holders import LIMIT_S, SPECS, LockHolders
from tests.judges.conformance.access import Api
from tests.judges.conformance.pods import Space
from tests.support import traces
from tests.support.cluster import RESTARTING_CONFIG, Cluster
from tests.support.docker_daemon import docker_cluster
from tests.support.ordinary_user import user_session
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.real, pytest.mark.chaos, pytest.mark.timeout(840)]

SEED = int(os.environ.get("KUBUS_TEST_SEED", "1"))
DELAY_RANGE_S = (0.1, 2.0)


def lose_container(holders: LockHolders, name: str, process: psutil.Process, state_dir: Path) -> None:
    """Kill a shim whose container then survives, as it does when containerd's clean-up times out, but without the wait.

    The clean-up finds nothing to kill, because the OCI runtime's record is gone.
    """
    shim = shim_of(process)
    for runtime in ("crun", "runc", "runtime-runc"):
        for record in state_dir.glob(f"{runtime}/*/{holders.container_id(name)}"):
            shutil.rmtree(record)
    shim.kill()


def shim_of(process: psutil.Process) -> psutil.Process:
    parent = psutil.Process(process.ppid())
    if "containerd-shim" not in parent.name():
        raise psutil.NoSuchProcess(parent.pid, msg="the shim has died")
    return parent


class Node:
    """The faults of one node. A delay ends in the background, so that it overlaps with the following faults."""

    def __init__(self, cluster: Cluster, holders: LockHolders, stack: contextlib.ExitStack):
        self.cluster, self.holders = cluster, holders
        self.random = random.Random(SEED)
        self._control = stack.enter_context(contextlib.closing(Control(cluster)))
        self._docker = getattr(cluster, "docker", None)
        self._paths = containerd_paths(cluster.data_dir, "w1")
        self._delays: list[threading.Timer] = []
        if self._docker:
            stack.callback(self._kill_empty_docker_shims)
        stack.callback(self.end_delays)

    def _kill_empty_docker_shims(self) -> None:
        """Docker's containerd leaks one if it dies during a start. It is not the cluster's, so the kubelet keeps it."""
        for shim in self._shims():
            with contextlib.suppress(psutil.NoSuchProcess):
                if not shim.children():
                    shim.kill()

    def end_delays(self) -> None:
        for delay in self._delays:
            delay.join()

    def _after_delay(self, undo: Callable[[], object]) -> None:
        def run() -> None:
            with contextlib.suppress(psutil.NoSuchProcess, OSError):  # the process or cgroup is gone
                undo()

        self._delays.append(threading.Timer(self.random.uniform(*DELAY_RANGE_S), run))
        self._delays[-1].start()

    def _delay(self, process: psutil.Process) -> None:
        process.suspend()
        self._after_delay(process.resume)

    def _shims(self) -> list[psutil.Process]:
        address = str(self._docker.directory / "containerd.sock" if self._docker else self._paths.socket)
        return [
            each for each in psutil.process_iter(["cmdline"]) if {address, "-id"} <= {*(each.info["cmdline"] or ())}
        ]

    def _any_shim(self) -> psutil.Process:
        """Return a shim, whose Pod may also be starting or stopping."""
        return self.random.choice(self._shims() or [shim_of(self._any_holder()[1])])

    def _any_holder(self) -> tuple[str, psutil.Process]:
        return self.random.choice(sorted(self.holders.wait_until_running(1).items()))

    def _kill_actor(self, name: str) -> None:
        self._control.serving(name)
        pid = self._control.send_request(SUPERVISOR_NAME, KillRequest(name, signal.SIGKILL.value)).pid
        eventually(lambda: self._control.actor(name).pid != pid, f"{name} has died")

    def freeze(self, name: str) -> Callable[[], object]:
        """Freeze a Pod's cgroup, which the OCI runtime does not thaw. Return the function that thaws it."""
        freezer, uid = detect_freezer(), self.holders.space.get("pods", name)["metadata"]["uid"]
        control = freezer.root / self._paths.cgroup[1:] / f"kubepods/besteffort/pod{uid}" / freezer.file
        control.write_text(freezer.frozen)
        return lambda: control.write_text(freezer.thawed)

    def lose(self, name: str, process: psutil.Process) -> None:
        state_dir = self._docker.directory / "exec" if self._docker else self._paths.state_dir
        lose_container(self.holders, name, process, state_dir)

    def kill_shim(self) -> None:
        self._any_shim().kill()

    def delay_shim(self) -> None:
        self._delay(self._any_shim())

    def kill_shim_without_cleanup(self) -> None:
        self.lose(*self._any_holder())

    def kill_shim_of_deleted_pod(self) -> None:
        name, process = self._any_holder()
        self.lose(name, process)
        self.holders.delete(name)

    def kill_shim_of_frozen_pod(self) -> None:
        name, process = self._any_holder()
        self._after_delay(self.freeze(name))
        shim_of(process).kill()

    def kill_kubelet(self) -> None:
        self._kill_actor("kubelet@w1")

    def delay_kubelet(self) -> None:
        self._delay(psutil.Process(self._control.serving("kubelet@w1")))

    def kill_runtime(self) -> None:
        if self._docker:
            self._docker.crash(with_containerd=self.random.random() < 0.5)
        else:
            self._kill_actor("containerd@w1")

    def delay_runtime(self) -> None:
        pids = self._docker.pids() if self._docker else [self._control.serving("containerd@w1")]
        self._delay(psutil.Process(self.random.choice(pids)))

    def is_empty(self) -> bool:
        left = [*self.holders.space.list("pods"), *traces.of_pods(self.cluster.data_dir, "w1", self.cluster.inside([]))]
        if self._docker:
            left += self._docker.run("ps", "--all", "--quiet").split()
            parents = {each.info["ppid"] for each in psutil.process_iter(["ppid"])}
            left += [shim for shim in self._shims() if shim.pid in parents]
        else:
            left += self._paths.state_dir.glob("*/k8s.io/[!.]*")  # bundles and records
        assert left == []
        return True


ROUND = (
    *(Node.kill_shim, Node.kill_shim_without_cleanup, Node.kill_shim_of_deleted_pod, Node.kill_shim_of_frozen_pod),
    *(Node.kill_kubelet, Node.kill_runtime, Node.delay_shim, Node.delay_shim, Node.delay_kubelet, Node.delay_runtime),
)


@pytest.fixture
def node(request: pytest.FixtureRequest) -> Iterator[Node]:
    need_real()
    with contextlib.ExitStack() as stack:
        volume = stack.enter_context(tempfile.TemporaryDirectory(prefix="kubus-locks-", dir="/var/tmp"))
        config = RESTARTING_CONFIG
        if request.param == "private":
            mounts = f"runtime: containerd\n    mounts: [{{host_path: {volume}, node_path: {volume}}}]"
            config = config.replace("runtime: containerd", mounts) + "private_host_paths: true\n"
        if request.param == "docker":
            cluster = stack.enter_context(docker_cluster(config))
            cluster.up()
        else:
            cluster = stack.enter_context(contextlib.contextmanager(brought_up)(real=True, config=config))
        yield Node(cluster, LockHolders(Space(Api(cluster), "default"), Path(volume)), stack)


def run_faults(node: Node, rounds: int) -> None:
    holders = node.holders
    holders.wait_until_running()
    for fault in [fault for _ in range(rounds) for fault in node.random.sample(ROUND, len(ROUND))]:
        print(time.strftime("%T"), fault.__name__)
        while True:
            with contextlib.suppress(psutil.NoSuchProcess, FileNotFoundError):  # an earlier fault has ended the victim
                fault(node)
                break
    node.end_delays()
    holders.wait_until_running()
    holders.space.delete_all("pods", "name")
    eventually(node.is_empty, "nothing is left", LIMIT_S, interval_s=0.5)
    starts = holders.checked_starts()
    print(f"seed {SEED}: {rounds * len(ROUND)} faults, {len(starts)} starts")
    assert len(starts) >= len(SPECS) + rounds, "the faults have replaced too few containers"


@pytest.mark.parametrize(
    "node", ["containerd", "docker", pytest.param("private", marks=pytest.mark.long)], indirect=True
)
def test_each_fault_once(node: Node):
    run_faults(node, rounds=1)


@pytest.mark.long
@pytest.mark.parametrize("node", ["containerd", "docker"], indirect=True)
def test_200_faults(node: Node):
    run_faults(node, rounds=200 // len(ROUND))


@pytest.mark.long
@pytest.mark.parametrize("node", ["containerd", "docker"], indirect=True)
def test_a_pod_names_the_frozen_process_that_it_waits_for(node: Node):
    if detect_freezer().file != "freezer.state":
        pytest.skip("only with cgroup v1 does a frozen process survive SIGKILL")
    holders = node.holders
    process = holders.wait_until_running()["restarted"]
    thaw = node.freeze("restarted")
    try:
        node.lose("restarted", process)
        node.kill_kubelet()
        holders.space.when(
            "restarted", lambda pod: str(process.pid) in pod["status"].get("message", ""), "waits", LIMIT_S
        )
    finally:
        thaw()
    holders.wait_until_running()
    assert holders.checked_starts().count("restarted") == 2


@pytest.mark.long
def test_rootless_without_cgroups():
    need_real()
    with user_session() as session:
        session.type("kubus up --detach")
        (volume := session.home / "volume").mkdir()
        api = Api(SimpleNamespace(data_dir=session.data_dir, namespace=session.namespace.name))
        holders = LockHolders(Space(api, "default"), volume)
        _, *lost = holders.wait_until_running().items()
        for name, process in lost:
            lose_container(holders, name, process, containerd_paths(session.data_dir, "w1").state_dir)
        eventually(lambda: not holders.running().items() & set(lost), "the shims have died")
        holders.wait_until_running()
        assert sorted(holders.checked_starts()) == sorted([*SPECS, *dict(lost)])
