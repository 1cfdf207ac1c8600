"""A suite reaches its temporary cluster and not the developer's, or it does not pass."""

import shutil
import signal
from pathlib import Path

import pytest

from tests.containers.e2e import mock_cluster, user_project
from tests.containers.e2e.logins import login_for
from tests.containers.e2e.user_project import IN_POD, PYTEST, RUN, Project
from tests.support.pages import examples
from tests.support.polling import eventually
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.processes, pytest.mark.timeout(600)]

project = user_project.project  # a fixture

MOCK = f"python {mock_cluster.__file__}"
UNUSED = "the suite sent no request to its temporary cluster"
FIXED_PATH = 'env -i HOME="$HOME" PATH="$PATH" kubectl get --raw /version'
UNIT_TESTS = "import os\ndef test_passing(): pass\n"
EARLY_PLUGIN = """
import os

AT_IMPORT = os.environ.get("KUBECONFIG")

def pytest_addoption(parser):
    parser.addoption("--cluster-file", default=os.environ.get("KUBECONFIG"))
"""
PROGRAM = "import pytest; raise SystemExit(pytest.main('-p kubus -p early --kubus --kubus-nodes simulated'.split()))"
EARLY_TEST = """
import os, early

def test_it(pytestconfig):
    assert early.AT_IMPORT == pytestconfig.getoption("--cluster-file") == os.environ["KUBECONFIG"]
    assert os.system("kubectl create configmap once") == 0
"""


def last_line(project: Project, line: str, status: int = 0) -> str:
    return project.run(f"{line} 2>&1", status)[0].splitlines()[-1]


@pytest.mark.parametrize(
    ("line", "status"),
    [
        (f"{RUN} record", 7),
        (f"{RUN} --no-hide-kubeconfigs --artifacts saved suite", 1),
        (f"{PYTEST} --kubus --kubus-no-hide-kubeconfigs --kubus-artifacts=saved", 1),  # Kubus' examination is no use
        (f"{PYTEST} --kubus -p xdist -n1 -k passing", 7),
    ],
)
def test_a_suite_that_has_not_used_its_cluster_does_not_pass(project: Project, line: str, status: int):
    project.write("suite", f"#!/bin/sh\nrecord; {FIXED_PATH}")
    project.write("test_it.py", UNIT_TESTS + "def test_it(): assert not os.system('suite')")
    verdict = "inconclusive: " if status == 7 else ""
    assert last_line(project, f"{MOCK} {line}", status).startswith(f"kubus: {verdict}{UNUSED}")
    assert bool((project.directory / "requests").read_text()) == ("no-hide" in line)


@pytest.mark.parametrize("line", [f"{PYTEST} -o kubus=true -k skipped", f"{RUN} {PYTEST} -k skipped"])
def test_a_suite_whose_tests_have_all_skipped_themselves_does_not_pass(project: Project, line: str):
    project.write("test_it.py", "import pytest\ndef test_skipped(kubus_cluster): pytest.skip()")
    assert "inconclusive: every test was skipped" in project.run(line, 7)[0]


def test_a_selection_of_unit_tests_passes_under_the_config_key(project: Project):
    project.write("test_it.py", UNIT_TESTS)
    assert " passed" in last_line(project, f"{PYTEST} -o kubus=true -k passing")


@pytest.mark.parametrize(
    "command", ["kubectl get --raw /version", "python -c 'import kubus; kubus.connect().get(\"namespace/default\")'"]
)
def test_one_read_is_a_use(project: Project, command: str):
    assert UNUSED not in project.run(f"{RUN} -- {command}")[1]


@pytest.mark.parametrize("options", ["", "-p xdist -n2 --dist each"])
def test_a_plugin_reads_the_environment_of_the_suite(project: Project, options: str):
    project.write("early.py", EARLY_PLUGIN)
    project.write("test_it.py", EARLY_TEST)
    assert " passed in " in last_line(project, f"{PYTEST} -p early --kubus {options}")


def test_a_restarted_pytest_keeps_its_cluster_and_its_status(project: Project):
    project.write("early.py", EARLY_PLUGIN)
    project.write("test_it.py", "def test_it(): assert False")
    assert "The cluster keeps running" in project.run(f"{PYTEST} -p early --kubus --kubus-keep", 1)[0]
    (data_dir,) = project.clusters()
    project.run(f"sh -ec 'kubus status --data-dir {data_dir}; kubus down --purge --yes --data-dir {data_dir}'")


def test_inside_a_program_the_suite_gets_another_home(project: Project):
    project.write(
        "early.py", EARLY_PLUGIN.replace('"KUBECONFIG"', '"KUBECONFIG", os.path.expanduser("~/.kube/config")')
    )
    project.write("test_it.py", f"{EARLY_TEST}    assert os.system({FIXED_PATH!r}) == 0")
    project.write("program.py", PROGRAM)
    assert " passed in " in last_line(project, f"{MOCK} python program.py")
    assert (project.directory / "requests").read_text() == ""


def test_a_program_whose_plugins_may_have_read_a_variable_is_refused(project: Project):
    project.environment["KUBECONFIG"] = str(project.directory / ".kube/config")
    project.write("early.py", EARLY_PLUGIN)
    project.write("test_it.py", EARLY_TEST)
    project.write("program.py", PROGRAM)
    assert "unset KUBECONFIG" in project.run(f"{MOCK} python program.py", 4)[1]
    assert project.clusters() == []
    project.run(f"{MOCK} {RUN} python program.py")
    assert len(project.clusters()) == 1 and (project.directory / "requests").read_text() == ""


FIXTURE_TESTS = f"""
import os, subprocess, pytest

@pytest.fixture(scope="session")
def chart(kubus_session_cluster):
    yield
    os.system("kubectl delete --raw /api/v1/namespaces/chart")

@pytest.fixture
def early_client():
    os.system("kubectl get --raw /early")

def test_own_client(early_client, kubus_cluster):
    subprocess.run({FIXED_PATH!r} + " && kubectl create configmap own", shell=True, check=True)
    assert kubus_cluster.get("configmap/own")

def test_environment(kubus_cluster, chart):
    command = 'kubectl --kubeconfig "$KUBE_CONFIG_PATH" get nodes'
    subprocess.run(command, shell=True, check=True, env=kubus_cluster.environment())

def test_without_fixture():
    assert "KUBECONFIG" not in os.environ and os.environ["HOME"] == os.getcwd()
"""


def test_the_fixture_alone_redirects_the_code_under_test(project: Project):
    project.environment["KUBE_CONFIG_PATH"] = str(project.directory / ".kube/config")
    project.write("test_it.py", FIXTURE_TESTS)
    assert "3 passed" in last_line(project, f"{MOCK} {PYTEST}")
    assert (project.directory / "requests").read_text() == ""


def test_the_fixture_runs_once_the_remote_context_is_unset(project: Project):
    project.write("test_it.py", "def test_it(kubus_cluster): pass")
    for words in ("set-cluster far --server https://far.invalid", "set-context far --cluster far", "use-context far"):
        project.run(f"kubectl config {words}")
    project.run(project.run(PYTEST, 4)[1].split("`")[1])
    project.run(PYTEST)


RUN_TESTS = """
import os

def test_failing(kubus_cluster):
    open("used", "w").write(str(kubus_cluster.data_dir))
    kubus_cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "evidence"}})
    assert False

def test_next(kubus_cluster):
    assert "evidence" not in [each["metadata"]["name"] for each in kubus_cluster.objects("configmaps", "default")]
"""


@pytest.mark.parametrize(("options", "is_shared"), [("", True), ("--kubus-kubernetes-version 1.33", False)])
def test_the_artifacts_of_a_run_show_the_failure_of_a_fixture(project: Project, options: str, is_shared: bool):
    project.write("test_it.py", RUN_TESTS)
    stdout, stderr = project.run(f"{RUN} --artifacts saved -- {PYTEST} {options}", 1)
    assert "1 failed, 1 passed" in stdout and UNUSED not in stderr
    assert "name: evidence" in (project.directory / "saved/test_it.py-test_failing/objects/configmaps.yaml").read_text()
    assert (project.clusters() == [Path((project.directory / "used").read_text())]) == is_shared


HIDDEN_SUITE = f"""#!/bin/sh -ex
record; {FIXED_PATH}
kubectl --kubeconfig listed get --raw /version
kubectl --kubeconfig linked get --raw /version
[ "$(ls ~/.kube/*.yaml /var/run/secrets/kubernetes.io/serviceaccount/* 2>/dev/null)" = "" ]
kubectl --kubeconfig folder/deep get --raw /version
[ "$(cat helper)" = own ]
kind export kubeconfig
kubectl --kubeconfig ~/.kube/config config use-context kind-kind
rm ~/.kube/config
"""


@pytest.mark.real
@pytest.mark.parametrize("number", [0, 1], ids=["run", "pytest"])
def test_a_suite_finds_its_cluster_in_each_hidden_file(project: Project, number: int):
    need_real()
    (lines,) = examples("existing-suites.md", "Run an existing test suite")
    line = lines.splitlines()[number].replace("kubus run", RUN).replace("pytest", PYTEST, number).partition("#")[0]
    (project.directory / ".kube").mkdir()
    (project.directory / "folder").mkdir()
    own = dict.fromkeys(("listed", "helper", ".kube/other.yaml"), "own")
    own |= {"linked": "clusters: []", "folder/deep": '{"clusters": []}'}
    for name, text in own.items():
        project.write(name, text)
    for link, target in {"link": "../linked", "script": "../helper", "folder": "../folder", "loop": "."}.items():
        (project.directory / ".kube" / link).symlink_to(target)
    project.environment["KUBECONFIG"] = "missing:listed"
    for name, text in {"make": HIDDEN_SUITE, "in-pod": IN_POD}.items():
        project.write(name, text)
    project.write("test_it.py", "import os\ndef test_it(): assert os.system('make') == 0")
    assert UNUSED not in project.run(f"unshare --mount in-pod {MOCK} {line}")[1]
    assert {name: (project.directory / name).read_text() for name in ("requests", *own)} == own | {"requests": ""}


@pytest.mark.real
def test_each_worker_finds_its_own_cluster_at_the_fixed_path(project: Project):
    need_real()
    command = FIXED_PATH.replace("get --raw /version", "create configmap once")
    project.write("test_it.py", f"import os\ndef test_it(kubus_cluster): assert not os.system({command!r})")
    assert "2 passed" in last_line(project, f"{MOCK} {PYTEST} --kubus -p xdist -n2 --dist each")
    assert (project.directory / "requests").read_text() == ""


@pytest.mark.real
def test_without_namespaces_the_suite_gets_another_home(project: Project):
    need_real()
    project.write("limited", '#!/bin/sh -e\necho 0 >/proc/sys/user/max_mnt_namespaces\nexec "$@"')
    project.write(
        "suite", f'#!/bin/sh -ex\nrecord; {FIXED_PATH}; [ "$HOME" != "$PWD" ]; cp ~/limited ~/report; kill -9 $PPID'
    )
    prefix = "unshare --user --map-root-user limited"  # the limit applies only in that user namespace
    project.run(f"{prefix} {MOCK} {RUN} suite", 256 - signal.SIGKILL)
    eventually(lambda: not project.leftovers(), "the cluster is removed", 120)
    assert (project.directory / "requests").read_text() == "" and (project.directory / "report").is_file()


@pytest.mark.real
@pytest.mark.parametrize("kind", [pytest.param("native", marks=pytest.mark.long), "rootless"])
def test_a_suite_with_hidden_kubeconfigs_builds_an_image(kind: str):
    suite = f"""[ $(id -u) = $USER_ID ]; {FIXED_PATH}
    [ $USER_ID = 0 ] || sudo true 2>&1 | grep KUBUS_HIDE_KUBECONFIGS=0
    mkdir app; printf 'FROM kubus.local/toolbox\\nRUN echo built >/file' >app/Dockerfile
    kubus image build app app:test | grep app:test
    if kubus image build app app:test --target missing; then exit 1; fi
    kubectl run app --image app:test --restart Never -- grep built /file
    kubectl wait pod/app --for jsonpath=.status.phase=Succeeded --timeout 120s"""
    with login_for(kind) as terminal:
        (terminal.folder / "suite").write_text(suite)
        terminal.type("ln -s /bin/true sudo; export PATH=$PWD:$PATH")
        shutil.copy(Path(mock_cluster.__file__), terminal.folder)
        run = "kubus run -- sh -ex suite"
        terminal.type(f"USER_ID=$(id -u) python mock_cluster.py {run} && [ ! -s requests ]", 300)
