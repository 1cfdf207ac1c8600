"""Runs the documented Python examples from the wheel, in projects whose directory names collide with Kubus' own.

Each block of python.md and pytest.md that starts with a file name becomes that file. The tour's examples form a second
project, which an ordinary user runs.
KUBUS_PYTHONS="python3.14 python3.15" repeats the tests with these interpreters.
"""

import functools
import os
import pwd
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support import installed
from tests.support.ordinary_user import become
from tests.support.pages import ROOT, chapter_examples, examples

FILE = re.compile(r"# (\S+\.\w+|\S+/Dockerfile)\n(.*)", re.S)
MORE_TESTS = """
import actors, configs, kubus, tests

def test_imports_are_the_project_s_own():
    assert (actors.OWN, configs.OWN, tests.OWN) == (True, True, True)
    assert "site-packages" in kubus.__file__

def test_the_operator_works(kubus_cluster):
    metadata = {"name": "sites"}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "edit"}
    subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "kubus:sites"}
    kind = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding"}
    kubus_cluster.apply(kind | {"metadata": metadata, "roleRef": role, "subjects": [subject]})
    site = {"apiVersion": "v1", "kind": "ConfigMap", "data": {"index.html": "hello"}}
    kubus_cluster.apply(site | {"metadata": {"name": "hello", "labels": {"site": "yes"}}})
    from kubus.harness.launched_cluster import eventually
    eventually(lambda: kubus_cluster.objects("deployments.apps", "default"), "the site is served")
    kubus_cluster.wait()

def test_whatever_is_done_to_a_cluster(kubus_cluster):
    assert kubus_cluster.objects("deployments.apps", "default") == []
    stuck = {"name": "stuck", "finalizers": ["example.com/never"]}
    kubus_cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": stuck})
    kubus_cluster.delete("clusterroles.rbac.authorization.k8s.io", "view", None)
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "w1"}, "spec": {"unschedulable": True}}
    kubus_cluster.apply(node)
    kubus_cluster.kill("controller-manager")

def test_a_failure_shows_the_cluster_that_was_clean(kubus_cluster):
    assert "stuck" not in [each["metadata"]["name"] for each in kubus_cluster.objects("configmaps", "default")]
    assert kubus_cluster.get("clusterroles.rbac.authorization.k8s.io", "view", None)["rules"]
    assert not kubus_cluster.get("nodes", "w1", None)["spec"].get("unschedulable")
    raise AssertionError("on purpose")
"""


README_TEST = """
import os

def test_the_greeter_answers(kubus_cluster):
    assert kubus_cluster.real == (os.geteuid() == 0)
    assert kubus_cluster.run("kubus", "call", "greeter", "greet", '{"name": "Ada"}') == '"hello Ada"\\n'
"""
PYTHONS = os.environ.get("KUBUS_PYTHONS", "").split()
BOTH = [False, True] if PYTHONS and os.geteuid() == 0 else []  # root, who runs this, and an ordinary user
LIMIT_S = 900 if PYTHONS else 300  # with the installation of all that Kubus needs


def blocks() -> dict[str, str]:
    """Return the files in the two guides. `test_typed_examples.py` and `test_run.py` run their shell commands."""
    others = chapter_examples("python.md", "Custom actors") + examples("pytest.md")
    files = [found.groups() for each in others if (found := FILE.fullmatch(each))]
    assert len(files) == len(others) - 1, "an example does not say which file it is"
    return dict(files)


def readme_project() -> dict[str, str]:
    """Return the files that tour.md has under "Custom actors and tests"."""
    actor, config, _, test, _ = examples("tour.md", "Custom actors and tests")
    return {
        "greeter.py": actor,
        "cluster.yaml": config,
        "tests/test_web.py": test + README_TEST,
        "examples/web.yaml": (ROOT / "examples" / "web.yaml").read_text(),
        "pytest.ini": blocks()["pytest.ini"],
    }


def write(place: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        (place / name).parent.mkdir(exist_ok=True)
        (place / name).write_text(text)


@pytest.fixture(scope="module")
def place() -> Iterator[Path]:
    """A world-readable directory, which pytest's temporary directories are not."""
    with tempfile.TemporaryDirectory(prefix="kubus-wheel-") as made:
        Path(made).chmod(0o755)
        yield Path(made)


@pytest.fixture(scope="module", params=PYTHONS or [sys.executable])
def python(request: pytest.FixtureRequest, place: Path) -> Iterator[Path]:
    """An interpreter that has the wheel installed. Each one in KUBUS_PYTHONS gets a new virtual environment."""
    if not PYTHONS:
        yield installed.bin_directory(wheel=True) / "python"
        return
    home = place / request.param.strip("/").replace("/", "-")
    run([request.param, "-m", "venv", "--without-pip", str(home)], place)
    made = home / "bin" / "python"
    install = [*installed.PIP, "--python", str(made), "install", "--quiet"]
    run([*install, f"{installed.built_wheel()}[kubectl]", "pytest"], place, limit_s=600)
    yield made
    shutil.rmtree(home)  # one after the other: thousands of files each


def run(command: list[str], place: Path, status: int = 0, limit_s: float = 110, **options: Any) -> str:
    done = subprocess.run(command, cwd=place, capture_output=True, text=True, timeout=limit_s, **options)
    assert done.returncode == status, done.stdout[-8000:] + done.stderr[-4000:]
    return done.stdout


def said_of(python: Path, place: Path, files: Mapping[str, str], *, ordinary: bool, status: int = 0) -> str:
    """Run a project's tests as the current user or as an ordinary one, and return pytest's output."""
    home = Path(tempfile.mkdtemp(dir=place))
    write(home, files)
    who: dict[str, Any] = {"env": {"HOME": str(home), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}}
    if ordinary or os.geteuid() != 0:
        who["env"]["PYTEST_ADDOPTS"] = "--kubus-nodes=simulated"
    if ordinary and os.geteuid() == 0:
        user = pwd.getpwnam("nobody")
        who["preexec_fn"] = functools.partial(become, user, [str(python.parents[1]), sys.prefix, sys.base_prefix])
        for each in (home, *home.rglob("*")):
            os.chown(each, user.pw_uid, user.pw_gid)
    return run([str(python), "-m", "pytest", "-q", "-p", "no:cacheprovider"], home, status, **who)


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.timeout(LIMIT_S)
@pytest.mark.parametrize("ordinary", BOTH or [False])
def test_guide_examples_run_in_a_separate_project(python, place, ordinary):
    files = blocks()
    operator = (ROOT / "examples" / "sites.py").read_text()
    assert files["actors/sites.py"] in operator
    more = {f"{name}/__init__.py": "OWN = True\n" for name in ("actors", "configs", "tests")}
    project = files | more | {"actors/sites.py": operator, "tests/test_more.py": MORE_TESTS}
    said = said_of(python, place, project, ordinary=ordinary, status=1)
    assert "1 failed, 11 passed" in said and "anew" not in said
    assert "the cluster" in said and "The cluster has simulated nodes" in said


@pytest.mark.long
@pytest.mark.processes
@pytest.mark.timeout(LIMIT_S)
@pytest.mark.parametrize("ordinary", BOTH or [True])
def test_readme_examples_run_in_a_separate_project(python, place, ordinary):
    """An ordinary user requests simulated nodes; root's run containers."""
    assert "2 passed" in said_of(python, place, readme_project(), ordinary=ordinary)


@pytest.mark.long
@pytest.mark.processes
def test_import_kubus_loads_no_dependencies():
    """This also holds for the plugin, which every pytest run in the environment loads."""
    code = "import sys, kubus; print([name for name in sys.modules if name.startswith(('kubus.', 'zmq', 'msgspec'))])"
    assert run([sys.executable, "-c", code], ROOT) == "[]\n"
    code = "import sys, kubus.testing.plugin; print({'zmq', 'msgspec', 'kubus.bus'} & set(sys.modules))"
    assert run([sys.executable, "-c", code], ROOT) == "set()\n"


def test_type_checker_sees_the_public_api():
    import kubus

    typed = re.findall(r" as (\w+)$", (ROOT / "kubus" / "__init__.pyi").read_text(), re.M)
    assert sorted(typed) == sorted(kubus.__all__)
    assert all(getattr(kubus, name) is not None for name in typed)
