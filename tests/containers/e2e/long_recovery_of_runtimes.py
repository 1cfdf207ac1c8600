"""The rows of `recovery.py` for shims, Docker nodes and rootless clusters."""

import contextlib
import ctypes
import os
import signal
import subprocess
import uuid
from collections.abc import Iterator

import psutil
import pytest

from kubus.cluster.rootless import health, namespaces
from kubus.runtime.supervisor import process
from tests.containers.e2e.recovery import OF_OTHER_CLUSTERS, OTHER_PROCESSES
from tests.containers.e2e.recovery_steps import IMAGE, WAIT_S, damage_all, empty, remove, sessions_running
from tests.support.cluster import RESTARTING_CONFIG, Cluster
from tests.support.docker_daemon import docker_cluster
from tests.support.ordinary_user import UserSession, user_session
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(600)]

ROOTLESS_CONFIG = """
nodes:
  m1: {roles: [state, apiserver, scheduler, controller-manager]}
  w1: {roles: [kubelet, proxy], runtime: containerd, kubelet: {max_container_restart_period_s: 1}}
"""


@contextlib.contextmanager
def halted(hung: psutil.Process) -> Iterator[None]:
    """Halt a process as a debugger does, so that only a request reveals it."""
    ptrace, attach, detach, any_thread = ctypes.CDLL(None).ptrace, 16, 17, 0x40000000
    with contextlib.ExitStack() as stack:
        for thread in hung.threads():
            assert ptrace(attach, thread.id, None, None) == 0
            stack.callback(ptrace, detach, thread.id, None, None)
            os.waitpid(thread.id, any_thread)
        yield


class Workload:
    """A Pod in a running cluster, whose container must always come back exactly once."""

    def __init__(self, cluster: Cluster | UserSession, name: str = "steady", *options: str) -> None:
        self.cluster, self._name, self._mark = cluster, name, f"steady-{uuid.uuid4().hex}"
        self.expect("kubectl", "run", name, IMAGE, *options, "--", "sh", "-c", f"sleep 9999; echo {self._mark}")
        self.assert_works()

    def expect(self, *command: str, failure: str = "") -> None:
        """Repeat a command until it succeeds, or until it fails with the given text."""
        environment = self.cluster.environment() | {"KUBECONFIG": str(self.cluster.data_dir / "kubeconfig")}

        def attempt() -> bool:
            words = self.cluster.inside(list(command))
            done = subprocess.run(words, env=environment, cwd="/", capture_output=True, text=True, timeout=WAIT_S)
            print(output := done.stdout + done.stderr)
            return bool(done.returncode) == bool(failure) and failure in output

        eventually(attempt, f"{' '.join(command)} {failure}", WAIT_S, interval_s=1.0)

    def containers(self) -> set[int]:
        return set(sessions_running(self._mark))

    def assert_works(self) -> None:
        eventually(self.containers, "a container", WAIT_S, interval_s=0.5)
        self.expect("kubectl", "exec", self._name, "--", "true")
        self.expect("kubus", "status")
        assert len(self.containers()) == 1

    def assert_is_replaced(self, before: set[int]) -> None:
        eventually(lambda: not before & self.containers(), "the container to end", WAIT_S, interval_s=0.5)
        self.assert_works()

    def pause(self, name: str, pid: int) -> None:
        before = self.containers()
        os.kill(pid, signal.SIGSTOP)
        try:
            if cause := OTHER_PROCESSES[name][0]:
                self.expect("kubus", "status", failure=f"{cause} by a signal; resume it with `kill -CONT {pid}`")
                assert process.is_stopped(pid), "Kubus only names this process"
            else:
                log = self.cluster.data_dir / "logs/supervisor.log"
                eventually(lambda: f"resumed {name}," in log.read_text(), f"the pause of {name} to end", WAIT_S)
                assert not process.is_stopped(pid)
        finally:
            os.kill(pid, signal.SIGCONT)
        self.assert_works()
        assert self.containers() == before

    def kill(self, name: str, pid: int) -> None:
        os.kill(pid, signal.SIGKILL)
        self.expect("kubus", "status", failure=OTHER_PROCESSES[name][1])

    def pause_and_kill_shim(self) -> None:
        (container,) = self.containers()
        shim = psutil.Process(container).parent()
        assert "containerd-shim" in shim.cmdline()[0]
        with halted(shim):
            self.expect("kubus", "status", failure=f"default/steady (pid {shim.pid}) has not responded")
        self.pause("shim", shim.pid)
        self.kill("shim", shim.pid)
        self.assert_is_replaced({container})


@pytest.mark.parametrize("is_private", ["false", "true"])
def test_shim(is_private: str):
    need_real()
    cluster = Cluster(real=True, config=f"{RESTARTING_CONFIG}\nprivate_host_paths: {is_private}\n")
    try:
        cluster.up()
        Workload(cluster).pause_and_kill_shim()
    finally:
        cluster.purge()
        cluster.forget()


class TestDocker:
    @pytest.fixture(scope="class")
    @staticmethod
    def workload() -> Iterator[Workload]:
        with docker_cluster() as cluster:
            cluster.up()
            yield Workload(cluster, "steady", '--overrides={"spec": {"terminationGracePeriodSeconds": 1}}')

    def test_daemon_is_named(self, workload: Workload):
        docker = workload.cluster.docker
        pid = int((docker.directory / "docker.pid").read_text())
        workload.pause("dockerd", pid)
        try:
            workload.kill("dockerd", pid)
        finally:
            docker.stop()
            docker.socket.unlink(missing_ok=True)
            docker.start()
        workload.assert_works()

    @pytest.mark.parametrize("damage", [remove, empty])
    @pytest.mark.parametrize("state", ["running", "stopped"])
    def test_files_are_recreated(self, workload: Workload, damage, state: str):
        cluster, before = workload.cluster, workload.containers()
        if state == "stopped":
            cluster.kubus("down")
        (directory,) = damage_all(cluster, damage, [OF_OTHER_CLUSTERS["docker"]])
        if state == "stopped":
            cluster.up()
        workload.assert_is_replaced(before)
        assert len(list(cluster.data_dir.glob("nodes/w1/cni/addresses/*/*.*.*.*"))) == 1, "the old address is released"
        record = directory / "socket-path"
        eventually(lambda: record.exists() and record.read_text() == str(cluster.docker.socket), str(record), WAIT_S)

    def test_pod_in_the_host_network_gets_new_files(self, workload: Workload):
        overrides = '--overrides={"spec": {"hostNetwork": true, "terminationGracePeriodSeconds": 1}}'
        on_host = Workload(workload.cluster, "host", overrides)
        before = on_host.containers()
        damage_all(workload.cluster, remove, ["nodes/*/docker/sandboxes"])
        on_host.assert_is_replaced(before)


class TestRootless:
    @pytest.fixture(scope="class")
    @staticmethod
    def workload() -> Iterator[Workload]:
        with user_session() as session:
            (session.home / "config.yaml").write_text(ROOTLESS_CONFIG)
            session.type("kubus up --detach --config config.yaml")
            yield Workload(session)

    def test_shim(self, workload: Workload):
        workload.pause_and_kill_shim()

    def test_status_names_a_silent_slirp4netns(self, workload: Workload):
        chain = "chain output { type filter hook output priority 0; oifname tap0 drop; }"
        workload.cluster.type(f"kubus shell nft 'table ip silence {{ {chain}; }}'")
        try:
            workload.expect("kubus", "status", failure="slirp4netns does not respond")
        finally:
            workload.cluster.type("kubus shell nft delete table ip silence")
        workload.assert_works()

    @pytest.mark.parametrize("name", ["RootlessKit", "the child of RootlessKit", "slirp4netns"])
    def test_processes(self, workload: Workload, name: str):
        session, before = workload.cluster, workload.containers()
        pid = namespaces.find_running(session.data_dir).network_pids()[name]
        assert pid
        workload.pause(name, pid)
        workload.kill(name, pid)
        session.type("kubus down; kubus up --detach")
        workload.assert_is_replaced(before)

    def test_emptied_files_are_recreated(self, workload: Workload):
        before = workload.containers()
        damage_all(workload.cluster, empty, [OF_OTHER_CLUSTERS["rootless"]])
        eventually(lambda: namespaces.find_running(workload.cluster.data_dir), "the record", WAIT_S)
        workload.assert_works()
        assert workload.containers() == before

    @pytest.mark.parametrize(("damage", "state"), [(remove, "running"), (remove, "stopped"), (empty, "stopped")])
    def test_a_start_recreates_the_files(self, workload: Workload, damage, state: str):
        session, before = workload.cluster, workload.containers()
        if state == "stopped":
            session.type("kubus down")
        damage_all(session, damage, [OF_OTHER_CLUSTERS["rootless"]])
        if state == "running":
            workload.expect("kubus", "status", failure=f"api.sock was removed; {health.RESTART_ADVICE}")
            session.type("kubus down")
        session.type("kubus up --detach")
        workload.assert_is_replaced(before)
