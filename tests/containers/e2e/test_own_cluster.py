"""A suite reaches its temporary cluster and not the developer's, or its last line says that it did not."""

import shutil
from pathlib import Path

import pytest

from tests.containers.e2e import mock_cluster, user_project
from tests.containers.e2e.logins import login_for
from tests.containers.e2e.user_project import IN_POD, PYTEST, RUN, Project
from tests.support.pages import examples
from tests.support.real_tier import need_real

pytestmark = [pytest.mark.processes, pytest.mark.timeout(600)]

project = user_project.project  # a fixture

MOCK = f"python {mock_cluster.__file__}"
UNUSED = "kubus: the suite sent no request to its temporary cluster"
FIXED_PATH = 'env -i HOME="$HOME" PATH="$PATH" kubectl get --raw /version'
EARLY_PLUGIN = """
import os

AT_IMPORT = os.environ.get("KUBECONFIG")

def pytest_addoption(parser):
    parser.addoption("--cluster-file", default=os.environ.get("KUBECONFIG"))
"""
USING_PLUGIN = f'{EARLY_PLUGIN}\nFILES = (AT_IMPORT or "").split(":")'
PROGRAM = "import pytest; raise SystemExit(pytest.main('-p kubus -p early --kubus'.split()))"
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
        (f"{RUN} --artifacts saved suite", 1),
        (f"{PYTEST} --kubus --kubus-artifacts=saved", 1),  # Kubus' own examination is no use
        (f"{PYTEST} --kubus -p xdist -n1 -k passing", 0),
    ],
)
def test_the_last_line_says_that_the_cluster_was_not_used(project: Project, line: str, status: int):
    project.write("suite", f"#!/bin/sh\nrecord; {FIXED_PATH}")
    project.write("test_it.py", "import os\ndef test_it(): assert not os.system('suite')\ndef test_passing(): pass")
    assert last_line(project, f"{MOCK} {line}", status).startswith(UNUSED)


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
    project.run(f"sh -ec 'kubus status --data-dir {data_dir}; kubus down --purge --data-dir {data_dir}'")


@pytest.mark.parametrize("variables", ["KUBECONFIG=of-the-developer", ""])
def test_the_path_that_a_plugin_has_stored_is_replaced_inside_a_program(project: Project, variables: str):
    (project.directory / ".kube").mkdir(exist_ok=True)
    project.write(".kube/config", "")
    project.write("early.py", EARLY_PLUGIN.replace('"KUBECONFIG"', '"KUBECONFIG", "~/.kube/config"'))
    project.write("test_it.py", EARLY_TEST)
    project.write("program.py", PROGRAM)
    assert " passed in " in last_line(project, f"env {variables} python program.py")


def test_an_early_plugin_that_has_found_no_other_cluster_causes_only_a_notice(project: Project):
    project.write("early.py", USING_PLUGIN)
    project.write("test_it.py", "import os\ndef test_it(): assert os.system('kubectl create configmap once') == 0")
    project.write("program.py", PROGRAM)
    assert "the plugin early has already used" in project.run("python program.py")[0]
    (project.directory / ".kube").mkdir(exist_ok=True)
    project.write(".kube/config", "")
    assert "the plugin early has already used" in project.run("python program.py", 4)[1]


@pytest.mark.parametrize(
    ("options", "message"),
    [("-p early", "the plugin early has already used"), ("--kubus-hide-kubeconfigs", "inside another program")],
)
def test_a_program_that_cannot_be_restarted_is_refused(project: Project, options: str, message: str):
    project.environment["KUBECONFIG"] = str(project.directory / "of-the-developer")
    project.write("early.py", USING_PLUGIN)
    program = f"import pytest; raise SystemExit(pytest.main({f'-p kubus --kubus {options}'.split()}))"
    project.write("program.py", program)
    assert message in project.run("python program.py", 4)[1]
    assert project.clusters() == []
    project.write("test_it.py", EARLY_TEST)
    project.write("program.py", "import pytest; raise SystemExit(pytest.main(['-p', 'early']))")
    project.run(f"{RUN} python program.py")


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
    (lines,) = examples("existing-suites.md", "Hide your kubeconfigs")
    line = lines.splitlines()[number].replace("kubus run", RUN).replace("pytest", PYTEST, number)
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
def test_workers_with_hidden_kubeconfigs_share_a_cluster_that_they_cannot_reset(project: Project):
    need_real()
    project.write("test_it.py", f"import os\ndef test_it(): assert not os.system({FIXED_PATH!r})")
    project.write("test_reset.py", "def test_reset(kubus_cluster): pass")
    stdout, stderr = project.run(f"{MOCK} {PYTEST} --kubus --kubus-hide-kubeconfigs -p xdist -n2 --dist each", 1)
    assert "2 passed, 2 errors" in stdout and "cannot reset the cluster" in stdout and UNUSED not in stderr
    assert len(project.clusters()) == 1


@pytest.mark.real
def test_hiding_is_an_error_without_namespaces(project: Project):
    need_real()
    project.write("limited", '#!/bin/sh -e\necho 0 >/proc/sys/user/max_mnt_namespaces\nexec "$@"')
    prefix = "unshare --user --map-root-user limited"  # the limit applies only in that user namespace
    line = last_line(project, f"{prefix} {RUN} --hide-kubeconfigs touch ran", 1)
    assert "cannot hide your kubeconfigs" in line and not (project.directory / "ran").exists()


@pytest.mark.real
@pytest.mark.parametrize("kind", [pytest.param("native", marks=pytest.mark.long), "rootless"])
def test_a_suite_with_hidden_kubeconfigs_builds_an_image(kind: str):
    suite = f"""[ $(id -u) = $USER_ID ]; {FIXED_PATH}
    mkdir app; printf 'FROM kubus.local/toolbox\\nRUN echo built >/file' >app/Dockerfile
    kubus image build app app:test | grep app:test
    if kubus image build app app:test --target missing; then exit 1; fi
    kubectl run app --image app:test --restart Never -- grep built /file
    kubectl wait pod/app --for jsonpath=.status.phase=Succeeded --timeout 120s"""
    with login_for(kind) as terminal:
        (terminal.folder / "suite").write_text(suite)
        shutil.copy(Path(mock_cluster.__file__), terminal.folder)
        run = "kubus run --real-nodes --hide-kubeconfigs -- sh -ex suite"
        terminal.type(f"USER_ID=$(id -u) python mock_cluster.py {run} && [ ! -s requests ]", 300)
