"""`kubus run` and `pytest --kubus`, with the installed Kubus and simulated nodes."""

import fcntl
import json
import os
import re
import shlex
import shutil
import signal
import socketserver
import sys
import termios
import threading
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from kubus.cluster.redirection.redirection import NO_CLUSTER, UNREACHABLE_KUBECONFIG
from kubus.harness.artifacts import save_artifacts
from tests.containers.e2e import user_project
from tests.containers.e2e.user_project import IN_POD, PYTEST, RUN, Project
from tests.support import installed
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.processes, pytest.mark.timeout(300)]

LIMIT_S = 120.0
SUITES = Path(__file__).with_name("suites")
OLD_SUITE = """
import lightkube, sysconfig
from lightkube.resources.core_v1 import Namespace
print(sysconfig.get_python_version(), lightkube.Client().get(Namespace, "default").status.phase)
"""

project = user_project.project  # a fixture


def test_the_pages_lead_with_two_lines_that_work(project: Project):
    (lines,) = {
        examples("README.md", "Test")[0],
        *examples("existing-suites.md", "Run an existing test suite"),
    }
    project.write("make", "#!/bin/sh\nrecord; kubectl create configmap made")
    project.write("test_it.py", "import os\ndef test_it(): assert os.system('make') == 0")
    with_run, with_pytest = lines.splitlines()
    assert project.run(with_run.replace("kubus run", RUN))[0] == "configmap/made created\n"
    assert "kubus: simulated nodes" in project.run(with_pytest.replace("pytest", f"{PYTEST} -q", 1))[0]
    assert len(project.clusters()) == 2


def test_the_options_of_up_select_the_cluster(project: Project):
    (line,) = examples("existing-suites.md", "Run any command")
    stdout, stderr = project.run(line)
    assert len(re.findall(r" Ready .* v1\.36\.", stdout)) == 3
    assert "kubus: The nodes are simulated" in stderr


def test_simulated_nodes_keep_the_rest_of_the_config(project: Project):
    script = "kubectl -n kube-system get deployment coredns -o name; kind load docker-image absent"
    stdout, stderr = project.run(f"kubus run --simulated-nodes -- sh -ec '{script}'")
    assert stdout == "deployment.apps/coredns\n" and "No image was loaded" in stderr


def test_files_arguments_and_status_are_passed_on(project: Project):
    project.write("click.py", "raise SystemExit('a module of the project was imported')")
    script = 'record; cat; echo "[$0] $1"; echo third >&3; exit 42'
    stdout, stderr = project.run(f"{RUN} sh -c '{script}' '' --keep 3>&1", 42, "input\n")
    assert stdout == "input\n[] --keep\nthird\n"
    assert "No problems found" in stderr


@pytest.mark.parametrize(
    ("line", "status", "message"),
    [
        (RUN, 2, "Missing argument"),
        (f"{RUN} 'make e2e'", 127, "command not found; for a shell's syntax"),
        ("kubus run --config <(echo 'nodez: 1') record", 5, "nodez"),
        ("kubus run --simulated-nodes --real-nodes record", 2, "cannot be combined with --real-nodes"),
        (f"{PYTEST} --kubus --kubus-config none.yaml", 4, "none.yaml: No such file"),
        (f"{PYTEST} --kubus --kubus-kubernetes-version all", 4, "one Kubernetes version"),
        (f"{PYTEST} --kubus-keep", 4, "require --kubus"),
        (f"{PYTEST} -o kubus=perhaps", 4, "invalid truth value"),
    ],
)
def test_bad_input_runs_nothing(project: Project, line: str, status: int, message: str):
    assert message in project.run(line, status)[1]
    assert project.clusters() == []


SIGNAL_PRINTER = """
import os, signal
os.system("record")
signal.pthread_sigmask(signal.SIG_BLOCK, awaited := {signal.SIGINT, signal.SIGUSR1})
print(input(), flush=True)
while True:
    print(signal.sigwait(awaited).name, flush=True)
"""


@pytest.fixture(params=["with a terminal", "without a terminal"])
def terminal(request: pytest.FixtureRequest) -> Iterator[tuple[int, dict]]:
    """The keyboard of a command's input, and the options of Popen. Only with `preexec_fn` does it send signals."""
    if request.param == "with a terminal":
        keyboard, device = os.openpty()
        yield keyboard, {"stdin": device, "preexec_fn": lambda: fcntl.ioctl(0, termios.TIOCSCTTY, 0)}
    else:
        device, keyboard = os.pipe()  # bash would make a pseudo-terminal its controlling terminal
        yield keyboard, {"stdin": device}
    os.close(keyboard)
    os.close(device)


def test_each_signal_arrives_once(project: Project, terminal):
    keyboard, options = terminal
    with project.start(f"{RUN} --keep python -c {shlex.quote(SIGNAL_PRINTER)}", **options) as process:
        try:
            os.write(keyboard, b"typed\n")
            assert process.stdout.readline() == "typed\n"
            if "preexec_fn" in options:
                os.write(keyboard, b"\x03")
            else:
                process.send_signal(signal.SIGINT)
            assert process.stdout.readline() == "SIGINT\n"
            process.send_signal(signal.SIGUSR1)
            assert process.stdout.readline() == "SIGUSR1\n"
        finally:
            process.terminate()
        assert process.communicate()[0] == ""
    assert process.returncode == 128 + signal.SIGTERM


def test_ctrl_c_ends_a_script_around_the_command(project: Project):
    project.write("script", f"#!/bin/bash\n{RUN} sh -c 'record; echo started; exec sleep 999'\necho continued")
    with project.start("script", preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as process:
        assert process.stdout.readline() == "started\n"
        os.killpg(process.pid, signal.SIGINT)
        assert process.communicate()[0] == ""
    assert process.returncode == -signal.SIGINT


def test_a_kill_ends_the_command_and_removes_the_cluster(project: Project, terminal):
    with project.start(f"{RUN} sh -c 'trap \"\" HUP; sleep 999 & record; echo; wait'", **terminal[1]) as process:
        assert process.stdout.readline() == "\n"
        process.kill()
        process.communicate(timeout=LIMIT_S)  # `sleep` has the pipes too
    eventually(lambda: not project.leftovers(), "the cluster is removed", LIMIT_S)


KILLED_AT_ONCE = """
import os, signal, subprocess
from kubus.harness.suite_command import run_command

class KilledAtOnce(subprocess.Popen):
    def __init__(self, command, **options):
        super().__init__(command, **options)
        if command[0] == "sleep":
            os.kill(os.getpid(), signal.SIGKILL)

signal.signal(signal.SIGHUP, signal.SIG_IGN)
subprocess.Popen = KilledAtOnce
run_command(["sleep", "60"], os.environ)
"""


def test_a_kill_in_the_first_moment_ends_the_command(project: Project, terminal):
    project.write("killed.py", KILLED_AT_ONCE)
    with project.start("python killed.py", **terminal[1]) as process:
        process.communicate(timeout=30)  # `sleep` has the pipes too
    assert process.returncode == -signal.SIGKILL


def test_a_kill_of_the_whole_process_tree_removes_the_cluster(project: Project):
    with project.start(f"{RUN} sh -c 'record; echo; exec sleep 999'") as process:
        assert process.stdout.readline() == "\n"
        process.send_signal(signal.SIGSTOP)  # or it would clean up after its command
        for descendant in psutil.Process(process.pid).children(recursive=True):
            descendant.kill()
        process.kill()
    eventually(lambda: not project.leftovers(), "the cluster is removed", LIMIT_S)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_signal_during_the_start_leaves_nothing(project: Project, number: int):
    with project.start(f"{RUN} sleep 999") as process:
        parent = psutil.Process(process.pid)
        up = eventually(lambda: [child for child in parent.children() if "up" in child.cmdline()], "up", LIMIT_S)[0]
        project.write("clusters", up.environ()["KUBUS_DATA_DIR"])
        os.killpg(process.pid, number)
        process.communicate()
    assert process.returncode == (-number if number == signal.SIGKILL else 128 + number)
    eventually(lambda: not up.is_running() or up.status() == psutil.STATUS_ZOMBIE, "up ends", LIMIT_S)
    eventually(lambda: not project.leftovers(), "the cluster is removed", LIMIT_S)


def test_a_failed_removal_names_the_command_that_finishes_it(project: Project):
    project.write("sitecustomize.py", "import sys\nif 'down' in sys.orig_argv: sys.exit('planted failure')")
    _, stderr = project.run(f"env PYTHONPATH=. {RUN} sh -c 'record; kubectl get nodes'", 1)
    assert "planted failure" in stderr and project.leftovers()
    project.run(stderr.split("`")[1])


FAILING_TEST = """
import os

def test_it(kubus_cluster, monkeypatch):
    monkeypatch.setattr("subprocess.Popen", None)
    assert os.system("suite") == 0
"""
FAILING_SCRIPT = """#!/bin/sh
record
kubectl create secret generic login --from-literal password=swordfish
kubectl run stuck --image app --env COPY=swordfish --overrides '{"spec": {"nodeSelector": {"no": "node"}}}'
exit 1
"""


@pytest.mark.parametrize(
    "line", [f"{RUN} --keep --artifacts saved suite", f"{PYTEST} --kubus --kubus-keep --kubus-artifacts=saved"]
)
def test_a_failure_is_explained_saved_and_kept(project: Project, line: str):
    project.write("suite", FAILING_SCRIPT)
    project.write("test_it.py", FAILING_TEST)
    output = "".join(project.run(line, 1))
    assert re.search(r"(?s)kubus problems.*Pod default/stuck", output)
    (saved,) = project.directory.glob("saved/*")
    files = {str(path.relative_to(saved)): path.read_text() for path in saved.rglob("*") if path.is_file()}
    assert "stuck" in files["problems.txt"] and "COPY" in files["objects/pods.yaml"] and files["actors/state@m1.log"]
    assert [name for name, text in files.items() if re.search("swordfish|c3dvcmRmaXNo|PRIVATE KEY", text)] == []
    export, purge = re.search(r"(export KUBECONFIG.*)\n(.*)", output).groups()
    project.run(f"sh -ec '{export}; kubectl get pod stuck; {purge}'")


def test_artifacts_leave_an_existing_directory_alone(tmp_path: Path):
    (taken := tmp_path / "cluster").mkdir()
    (taken / "errors.txt").write_text("earlier")
    assert "cluster-2" in save_artifacts(tmp_path / "removed", taken)
    assert (taken / "errors.txt").read_text() == "earlier"
    assert "cannot read the API" in (tmp_path / "cluster-2/errors.txt").read_text()


@pytest.mark.parametrize("options", ["-k 'not redirected'", "-o kubus=true"])
def test_what_wider_fixtures_install_survives_the_reset(project: Project, options: str):
    project.write("test_it.py", (SUITES / "wider_fixtures.py.txt").read_text())
    project.run(f"{PYTEST} -W error {options}")


def test_the_default_config_is_stock_whatever_files_the_project_has(project: Project):
    project.write("stock.yaml", "apples: 3")
    project.write("test_it.py", (SUITES / "stock.py.txt").read_text())
    assert "3 passed" in project.run(f"{PYTEST} --kubus")[0]


def test_each_xdist_worker_has_a_cluster(project: Project):
    project.write("test_it.py", "import os\ndef test_it(): assert os.system('kubectl create configmap once') == 0")
    assert "2 passed" in project.run(f"{PYTEST} --kubus --kubus-keep -p xdist -n2 --dist each")[0]
    assert len(project.clusters()) == 3


@pytest.mark.parametrize(("option", "command"), [("--help", "! kubus status"), ("--collect-only", "kubus status")])
def test_listings_import_a_suite_that_loads_the_kubeconfig(project: Project, option: str, command: str):
    check = f"record && kubectl config current-context && {command}"
    project.write("conftest.py", f"import os\nassert os.system({check!r}) == 0")
    project.write("test_it.py", "def test_it(): pass")
    stdout, _ = project.run(f"{PYTEST} --kubus {option}")
    assert "could not load" not in stdout and len(project.clusters()) == 1


@pytest.fixture
def other_cluster(project: Project) -> Iterator[int]:
    """The port of a mock that refuses every request. It counts connections, so a failed TLS handshake counts too."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with (project.directory / "requests").open("a") as requests:
                requests.write("connection\n")
            self.request.recv(65536)
            self.request.sendall(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}")

    project.write("requests", "")
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield server.server_address[1]
        server.shutdown()


@pytest.mark.parametrize("source", ["variables", "home", pytest.param("pod", marks=pytest.mark.real)])
def test_no_client_reaches_the_user_s_own_cluster(project: Project, other_cluster: int, source: str):
    url, prefix = f"http://127.0.0.1:{other_cluster}", ""
    kubeconfig = json.dumps(UNREACHABLE_KUBECONFIG | {"clusters": [{"name": NO_CLUSTER, "cluster": {"server": url}}]})
    path = project.directory / (".kube/config" if source == "home" else "own")
    path.parent.mkdir(exist_ok=True)
    path.write_text(kubeconfig)
    project.write("test_it.py", (SUITES / "clients.py.txt").read_text())
    project.write("sitecustomize.py", "IS_OWN = True")
    project.write("early_plugin.py", "import kubernetes, kubernetes_asyncio, lightkube")
    project.environment |= {"PYTHONPATH": str(project.directory), "KUBUS_NAME": "own"}
    if source == "variables":
        project.environment |= {"KUBECONFIG": str(path), "HELM_KUBEAPISERVER": url, "KUBERNETES_MASTER": url}
        project.environment |= {"KUBE_CONTEXT": NO_CLUSTER, "HELM_KUBECONTEXT": NO_CLUSTER, "HTTPS_PROXY": url}
    elif source == "pod":
        need_real()
        project.write("in-pod", IN_POD)
        project.environment |= {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(other_cluster)}
        prefix = "unshare --mount in-pod"
    project.run(f"{prefix} {RUN} -- python -m pytest -k test_redirected")
    project.run(f"{prefix} {PYTEST} -p early_plugin --kubus -k test_redirected")
    assert (project.directory / "requests").read_text() == ""
    assert path.read_text() == kubeconfig and not (project.directory / ".kube/cache").exists()
    project.run(f"{prefix} python -m pytest -k test_control")


@pytest.mark.real
@pytest.mark.timeout(installed.BUILD_LIMIT_S)
def test_a_suite_on_an_older_python_is_redirected(project: Project, other_cluster: int):
    """In a Pod, lightkube prefers the service account, so a part of Kubus runs in the suite's interpreter."""
    need_real()
    python = shutil.which("python3.11", path=os.defpath) or shutil.which("python3.11")
    if python is None:
        (pytest.fail if os.environ.get("CI") else pytest.skip)("python3.11 is not installed")
    installed.run(python, "-m", "venv", "--without-pip", project.directory / "old")
    installed.run(*installed.PIP, "--python", project.directory / "old", "install", "--no-compile", "lightkube")
    project.write("in-pod", IN_POD)
    project.write("suite.py", OLD_SUITE)
    project.environment |= {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(other_cluster)}
    stdout, stderr = project.run(f"unshare --mount in-pod {RUN} -- old/bin/python suite.py")
    assert stdout == "3.11 Active\n" and "sitecustomize" not in stderr
    assert (project.directory / "requests").read_text() == ""


@pytest.mark.parametrize("has_kubectl", [False, True])
def test_the_command_finds_the_programs_of_an_installation_outside_the_path(project: Project, has_kubectl: bool):
    for name in ("python", "kubectl") if has_kubectl else ("python",):
        project.write(name, f"#!/bin/sh\necho own {name}")
    (project.directory / "sh").symlink_to("/bin/sh")
    run = f"env PATH={project.directory} {Path(sys.executable).parent}/{RUN}"
    stdout, _ = project.run(f"{run} sh -ec 'python; kubectl get namespace default -o name; kubus problems'")
    assert stdout.splitlines()[:2] == ["own python", "own kubectl" if has_kubectl else "namespace/default"]
