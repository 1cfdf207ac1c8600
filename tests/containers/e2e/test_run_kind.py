"""kind's commands inside `kubus run`. tests/kubus/kind/test_commands.py has the cases that need no cluster."""

import pytest

from tests.containers.e2e import user_project
from tests.containers.e2e.logins import login_for
from tests.containers.e2e.user_project import RUN, Project
from tests.support.advice import commands_in
from tests.support.pages import examples

pytestmark = pytest.mark.processes

project = user_project.project  # a fixture

MAKE = """#!/bin/sh -ex
[ "$(kind get clusters) $(kind get nodes --name e2e)" = "kind w1" ]
kind export kubeconfig --name e2e
kubectl --context kind-e2e run app --image app:e2e --image-pull-policy Never --restart Never -- echo loaded
kubectl wait pod/app --for jsonpath=.status.phase=Succeeded --timeout 120s
kind export logs logs --name e2e
grep loaded logs/w1/pods/default_app_*/app/0.log
kind delete cluster
kind get kubeconfig >printed
kubectl --kubeconfig printed --context kind-kind get pod app
"""


@pytest.mark.real
@pytest.mark.timeout(600)
def test_a_makefile_for_kind_uses_the_temporary_cluster():
    (line,) = examples("kind.md", "kind inside a run")
    with login_for("native") as terminal:
        (terminal.folder / "make").write_text(MAKE)
        terminal.type("chmod +x make; mkdir app; echo FROM kubus.local/toolbox >app/Dockerfile; export PATH=$PWD:$PATH")
        build = "kubus image build app app:e2e --output app.tar"
        terminal.type(line.replace("'kind load", f"'{build}; kind load"), 500)


@pytest.mark.real
@pytest.mark.timeout(600)
def test_a_cluster_that_the_suite_leaves_is_named():
    with login_for("native") as terminal:
        try:
            output = terminal.type(
                "kubus run --simulated-nodes -- kind create cluster --name left 2>&1; [ $? = 7 ]", 500
            )
            named, unused = output.splitlines()[-2:]
            assert unused.endswith("another cluster or none")
            terminal.type(*commands_in(named))
            assert "left" not in terminal.type("kubus kind get clusters")
        finally:
            terminal.type("kubus kind delete clusters --all", 120)


def test_the_user_s_own_kind_is_never_called(project: Project):
    project.write("kind", "#!/bin/sh\ntouch called")
    script = "record; kubectl get nodes; kind export logs build; ! kind build node-image; kind delete cluster"
    assert "Nothing was deleted" in project.run(f"{RUN} sh -ec '{script}'")[1]
    assert not (project.directory / "called").exists()
