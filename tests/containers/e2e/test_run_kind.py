"""kind's commands inside `kubus run`. tests/kubus/kind/test_commands.py has the cases that need no cluster."""

import subprocess
from pathlib import Path

import pytest

from kubus.kind.script import script_for_suite
from tests.containers.e2e.logins import login_for
from tests.support.advice import commands_in
from tests.support.pages import examples

pytestmark = pytest.mark.processes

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
    (line,) = examples("test-tools.md", "kind inside a run")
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
            output = terminal.type("kubus run --simulated-nodes -- kind create cluster --name left 2>&1", 500)
            named, unused = output.splitlines()[-2:]
            assert unused.endswith("another cluster or none")
            terminal.type(*commands_in(named))
            assert "left" not in terminal.type("kubus kind get clusters")
        finally:
            terminal.type("kubus kind delete clusters --all", 120)


def test_the_user_s_kind_takes_over_when_the_suite_creates_a_cluster(tmp_path: Path):
    (tmp_path / "kind").write_bytes(script_for_suite("/bin/echo", tmp_path / "marker"))
    script = "sh kind version; sh kind --name a create cluster; sh kind load docker-image b"
    version, *others = subprocess.check_output(script, shell=True, cwd=tmp_path, text=True).splitlines()
    assert "kubus" in version and others == ["--name a create cluster", "load docker-image b"]
