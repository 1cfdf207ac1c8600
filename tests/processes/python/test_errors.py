"""The classes of the client's errors, and how pytest shows them."""

import pickle
import re
import subprocess
from unittest import mock

import pytest

import kubus
from kubus.client import pod_access

pytest_plugins = ["pytester"]

# The built-in classes besides Exception that catch each error. A further one would change which handler runs.
BUILT_IN_BASES = {
    "BuildError": {ValueError},
    "CommandFailedError": {AssertionError},
    "NoTraceError": {LookupError},
    "WaitError": {AssertionError},
}
HANDLERS = (OSError, subprocess.SubprocessError, AssertionError, kubus.BusError, kubus.ApiError)
FAILING_CALLS = """
import asyncio, json, kubus, pytest

@pytest.fixture
def cluster():
    with kubus.connect() as connected:
        yield connected

def test_api_error(cluster):
    cluster.get("pod/missing")

def test_bus_error(cluster):
    cluster.call("state", "missing")

def test_wrong_argument(cluster):
    cluster.kill("state", "MISSING")

def test_iterator(cluster):
    list(cluster.watch("secrets", timeout_s=0.1))

def test_block(cluster):
    with cluster.isolate("missing"):
        pass

def test_asyncio():
    async def read():
        async with kubus.connect_async() as cluster:
            await cluster.get("pod/missing")
    asyncio.run(read())

def test_callback(cluster):
    cluster.update("namespace/default", change=lambda found: 1 / 0)

def test_bug(cluster, monkeypatch):
    monkeypatch.setattr("kubus.client.objects.parse_target", None)
    cluster.get("pod/missing")

def test_other_library():
    json.loads("")
"""


@pytest.fixture(scope="module")
def cluster():
    with kubus.temporary_cluster(nodes="simulated") as started:
        yield started


def test_errors_have_a_common_base_and_no_new_built_in_one():
    classes = {name: kind for name in kubus.__all__ if isinstance(kind := getattr(kubus, name), type)}
    errors = {name: kind for name, kind in classes.items() if issubclass(kind, Exception) and name != "ApiWarning"}
    assert [name for name, kind in errors.items() if not issubclass(kind, kubus.KubusError)] == []
    for name, kind in errors.items():
        built_in = {base for base in kind.__mro__ if base.__module__ == "builtins"} - set(Exception.__mro__)
        assert built_in == BUILT_IN_BASES.get(name, set()), name


def call_paused_actor(cluster):
    cluster.call("scheduler", "control.inspect")
    with cluster.pause("scheduler"):
        cluster.call("scheduler", "control.inspect", timeout_s=0.1)


def settle_with_paused_actor(cluster):
    cluster.kill("scheduler", "STOP")
    try:
        cluster.settle(timeout_s=0.1)
    finally:
        cluster.kill("scheduler", "CONT")


def execute(cluster, status=None):
    """Simulated nodes run no command, so this replaces the kubelet's result. None is that of a timeout."""
    with (
        mock.patch.object(pod_access, "find_pod", return_value=({"metadata": {"name": "web"}}, {})),
        mock.patch.object(pod_access, "find_real_kubelet", return_value="kubelet@w1"),
        mock.patch.object(pod_access, "run_in_container", return_value=(status, "", "")),
    ):
        cluster.exec("web", "sleep", "100")


@pytest.mark.processes
@pytest.mark.parametrize(
    ("call", "released"),
    [
        (lambda cluster: cluster.wait("pod/missing", timeout_s=0), kubus.WaitError),
        (lambda cluster: list(cluster.watch("secrets", timeout_s=0.1)), TimeoutError),
        (lambda cluster: cluster.run("sleep", "100", timeout_s=0.1), subprocess.TimeoutExpired),
        (settle_with_paused_actor, TimeoutError),
        (call_paused_actor, kubus.DeadlineExceeded),
        (execute, kubus.CommandFailedError),
    ],
)
def test_one_clause_catches_each_timeout_and_the_others_catch_what_they_did(cluster, call, released):
    with pytest.raises(kubus.KubusTimeoutError) as raised:
        call(cluster)
    assert isinstance(error := raised.value, released)
    assert [isinstance(error, each) for each in HANDLERS] == [issubclass(released, each) for each in HANDLERS]
    assert str(pickle.loads(pickle.dumps(error))) == str(error), "a worker process can raise it"


@pytest.mark.processes
def test_a_failed_command_is_no_timeout(cluster):
    with pytest.raises(kubus.CommandFailedError) as raised:
        execute(cluster, status=1)
    assert not isinstance(raised.value, kubus.KubusTimeoutError)


@pytest.mark.processes
def test_wait_for_an_object_that_cannot_work_names_the_condition_for_existence(cluster):
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": "gp3", "resources": {"requests": {"storage": "1Gi"}}}
    with pytest.raises(kubus.WaitError, match="to exist: the object does not exist"):
        cluster.wait("pvc/data", exists=True, timeout_s=0)
    claim = cluster.create("pvc", {"metadata": {"name": "data"}, "spec": spec})
    cluster.advance_time(60)
    with pytest.raises(kubus.WaitError, match="pass exists=True"):
        cluster.wait(claim, timeout_s=0)
    assert cluster.wait("pvc/data", exists=True)["metadata"]["uid"] == claim["metadata"]["uid"]
    assert len(cluster.wait([claim], exists=True)) == 1
    for conflicting in ({"deleted": True}, {"condition": "Ready"}, {"name": "Ready"}):
        with pytest.raises(ValueError, match="only one of"):
            cluster.wait("pvc/data", exists=True, **conflicting)
    with pytest.raises(TypeError, match="needs an object"):
        cluster.wait(exists=True)


@pytest.mark.processes
def test_pytest_shows_the_users_line_and_the_frames_of_kubus_only_for_a_bug(cluster, pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("KUBUS_DATA_DIR", str(cluster.data_dir))
    pytester.makepyfile(test_calls=FAILING_CALLS)

    def files_in_reports(*options):
        failures = pytester.inline_run("-p", "kubus.testing.plugin", *options).getfailures()
        return {each.head_line: re.findall(r"^\S*?(\w+)\.py:\d+:", each.longreprtext, re.M) for each in failures}

    shown = files_in_reports()
    for name in ("api_error", "bus_error", "wrong_argument", "iterator", "block"):
        assert shown[f"test_{name}"] == ["test_calls"], name
    assert shown["test_callback"] == ["test_calls"] * 2
    assert [shown[f"test_{name}"][-1] for name in ("asyncio", "bug", "other_library")] == [
        "test_calls",
        "objects",
        "decoder",
    ]
    assert "objects" in files_in_reports("--full-trace", "--tb=short", "-k", "api_error")["test_api_error"]
