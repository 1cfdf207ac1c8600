"""A sample of long_actors.py, and the handling of the user's manifests, checks and modules."""

import contextlib
import importlib
import sys
from pathlib import Path
from random import Random

import pytest

from kubus.cluster.client.manifests import ManifestObject
from kubus.simulation.campaign.seeded_run import run_and_shrink, run_seed
from kubus.simulation.campaign.user_code import InvalidCheckError, UserChecks, unload_user_modules
from kubus.simulation.cluster import InProcessCluster
from kubus.simulation.workload.user_objects import CHANGE_ANNOTATION, STATIC_ANNOTATION, UserObjects
from tests.kubus.simulation.tenant_runs import tenant_options

SEED = 0
CHECKS = """
calls = []
def holds(cluster): calls.append(1)
def returns_false(cluster): return False
def asserts(cluster): assert 1 + 1 == 3
async def coroutine(cluster): assert False
def generator(cluster): yield
def without_argument(): pass
"""


@pytest.mark.sweep
def test_a_bug_between_two_writes_is_found_shrunk_and_replayed():
    progress, short = [], {"duration_s": 1.0, "check_timeout_s": 2.0}
    failure = run_and_shrink(tenant_options("TwoWrites", **short), SEED, progress.append)
    (fault,) = failure.faults
    assert failure.invariant == "check" and "serviceaccounts" in failure.verdict.reasons[0]
    assert "kill operator@w1" in fault and "after PATCH /api/v1/namespaces/default/configmaps/" in fault
    assert any("is being repeated" in text for text in progress)
    replay = run_seed(tenant_options("TwoWrites", kept_faults=failure.fault_numbers, **short), SEED)
    assert (replay.trace_hash, replay.verdict) == (failure.trace_hash, failure.verdict)
    assert run_seed(tenant_options("TwoWritesFixed", **short), SEED).verdict


def manifest(name, kind="ConfigMap", annotations=None, **data):
    metadata = {"name": name, "annotations": annotations}
    return ManifestObject(Path("app.yaml"), {"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": data}, 1)


def test_objects_are_created_changed_and_deleted_unless_they_are_static():
    static = [manifest("a", "Namespace"), manifest("b", annotations={STATIC_ANNOTATION: "true"})]
    manifests = [*static, manifest("single"), manifest("versioned", v="1"), manifest("versioned", v="2")]
    stored, actions = {}, set()
    for edits in UserObjects(None, manifests, None).plan(Random(0), 50):
        for edit in edits:
            content = edit.manifest.content
            name = content["metadata"]["name"]
            actions.add((name, edit.action))
            assert (edit.action == "create") == (stored.get(name) is None)
            if edit.action == "change":
                assert content != stored[name]
                assert (CHANGE_ANNOTATION in (content["metadata"]["annotations"] or ())) == (name == "single")
            stored[name] = None if edit.action == "delete" else content
    assert len(actions) == 8 and set(stored) == {"single", "versioned"}


@pytest.fixture
def load(tmp_path, monkeypatch):
    (tmp_path / "user_checks.py").write_text(CHECKS)
    monkeypatch.setattr(sys, "path", [*sys.path])
    with contextlib.closing(InProcessCluster(python_path=[str(tmp_path)])) as cluster:
        yield lambda *names: UserChecks(cluster, [f"user_checks:{name}" for name in names])
    sys.modules.pop("user_checks", None)


def test_a_check_fails_by_its_exception_or_its_result(load):
    returned, raised = load("holds", "returns_false", "asserts").failures()
    assert returned == "user_checks:returns_false returned False"
    assert "AssertionError" in raised and "assert 1 + 1 == 3" in raised


@pytest.mark.parametrize("name", ["coroutine", "generator", "without_argument", "calls", "missing"])
def test_a_check_that_could_not_run_is_refused(load, name):
    with pytest.raises(InvalidCheckError, match=name):
        load(name)


def test_global_variables_of_the_users_modules_do_not_survive(load, tmp_path):
    assert load("holds").failures() == [] and importlib.import_module("user_checks").calls == [1]
    unload_user_modules([str(tmp_path)])
    assert importlib.import_module("user_checks").calls == []
