"""Tests the controllers of `kubus envtest --controllers`, and that the programs leave no process or file behind."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.processes.envtest.contract import DEFAULT, named, pod
from tests.processes.envtest.control_plane import TIMEOUT_S, ControlPlane, create_assets, programs_in
from tests.support.polling import eventually

pytestmark = [pytest.mark.long, pytest.mark.processes]

DEPLOYMENTS = "/apis/apps/v1/namespaces/team/deployments"
# Stands for a suite that starts both programs and then dies without stopping them.
SUITE = """
import json, subprocess, sys
for command in json.loads(sys.argv[1]):
    print(subprocess.Popen(command, process_group=0).pid, flush=True)
sys.stdin.read()
"""


@pytest.fixture(scope="module")
def with_controllers(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    return programs_in(create_assets(tmp_path_factory.mktemp("cache"), "--controllers"))


def process_tree(*pids: int) -> list[psutil.Process]:
    return [each for pid in pids for each in (psutil.Process(pid), *psutil.Process(pid).children(recursive=True))]


def wait_for_exit(processes: list[psutil.Process]) -> None:
    def has_exited(process: psutil.Process) -> bool:
        try:
            return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
        except psutil.NoSuchProcess:
            return True

    eventually(lambda: all(map(has_exited, processes)), "the exit of all processes", TIMEOUT_S)


def test_controllers_run_workloads_and_collect_garbage(with_controllers: dict[str, str], tmp_path: Path):
    with ControlPlane(with_controllers, tmp_path) as plane:
        admin = plane.admin
        assert admin.names("/api/v1/nodes") == ["w1-0", "w1-1", "w1-2"]
        admin.create("/api/v1/namespaces", named("team"))
        template = pod("") | {"metadata": {"labels": {"app": "web"}}}
        spec = {"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": template}
        admin.create(DEPLOYMENTS, named("web") | {"spec": spec})
        eventually(lambda: admin.get(f"{DEPLOYMENTS}/web")["status"].get("readyReplicas") == 2, "Pods", TIMEOUT_S)
        root_ca = eventually(lambda: admin.get(f"{DEFAULT}/configmaps/kube-root-ca.crt"), "the root CA", TIMEOUT_S)
        assert (plane.cert_dir / "apiserver.crt").read_text() in root_ca["data"]["ca.crt"]

        # A SIGKILL for the API server alone ends its children too, and a new one continues their work.
        server = process_tree(plane.processes["kube-apiserver"].pid)
        assert len(server) == 4
        server[0].kill()
        plane.processes["kube-apiserver"].wait()
        wait_for_exit(server)
        plane.start_apiserver()
        admin.request("DELETE", f"{DEPLOYMENTS}/web")
        eventually(lambda: not admin.names("/api/v1/pods"), "garbage collection", TIMEOUT_S)
        admin.request("DELETE", "/api/v1/namespaces/team")
        eventually(lambda: "team" not in admin.names("/api/v1/namespaces"), "namespace deletion", TIMEOUT_S)

        processes = process_tree(*(process.pid for process in plane.processes.values()))
        assert [plane.stop("kube-apiserver"), plane.stop("etcd")] == [0, 0]
        assert [process for process in processes if process.is_running()] == []


def test_the_programs_clean_up_after_a_suite_that_was_killed(with_controllers: dict[str, str], tmp_path: Path):
    deep, home = tmp_path / ("long" * 30), tmp_path / "home"  # too long for the path of a Unix socket
    deep.mkdir()
    home.mkdir()
    plane = ControlPlane(with_controllers, deep)
    commands = [
        [with_controllers["etcd"], *plane.etcd_flags()],
        [with_controllers["kube-apiserver"], *plane.apiserver_flags()],
    ]
    environment = os.environ | dict.fromkeys(("HOME", "TMPDIR", "XDG_RUNTIME_DIR"), str(home))
    arguments = [sys.executable, "-c", SUITE, json.dumps(commands)]
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=home, env=environment) as suite:
        assert suite.stdout is not None
        pids = [int(suite.stdout.readline()) for _ in commands]
        eventually(lambda: is_healthy(plane), "the API server", TIMEOUT_S)
        processes = process_tree(*pids)
        suite.kill()
    wait_for_exit(processes)
    assert [path for path in (plane.data_dir, plane.cert_dir, *home.iterdir()) if path.exists()] == []


def is_healthy(plane: ControlPlane) -> bool:
    try:
        return plane.admin.request("GET", "/healthz")[0] == 200
    except ConnectionError:
        return False


def test_suites_run_side_by_side_and_data_survives_sigkill(assets: Path, tmp_path: Path):
    programs = programs_in(assets)
    with ControlPlane(programs, tmp_path) as first, ControlPlane(programs, tmp_path) as second:
        first.admin.create(f"{DEFAULT}/configmaps", named("kept"))
        for program, flags in (("etcd", second.etcd_flags()), ("kube-apiserver", first.apiserver_flags())):
            if program == "etcd":
                flags += [f"--data-dir={first.data_dir}"]
                second.stop("etcd")
            done = subprocess.run([programs[program], *flags], capture_output=True, text=True, timeout=TIMEOUT_S)
            assert done.returncode == 1 and f"another {program} is using {first.data_dir}" in done.stderr
        second.start_etcd()  # the API server reconnects
        assert eventually(lambda: second.admin.get(f"{DEFAULT}/configmaps"), "the datastore", TIMEOUT_S)["items"] == []

        for program in ("kube-apiserver", "etcd"):
            assert first.stop(program, signal.SIGKILL) == -signal.SIGKILL
        first.start()
        assert first.admin.names(f"{DEFAULT}/configmaps") == ["default/kept"]
