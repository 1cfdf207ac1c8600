"""The header, errors and report sections that the pytest plugin prints. These tests start no cluster."""

from typing import Any
from unittest import mock

import pytest

from kubus.cluster.client.manifests import parse_manifest
from kubus.cluster.machine import runtime_choice
from kubus.harness.clean_state import ResetTimeoutError
from kubus.testing import plugin, resets

pytest_plugins = ["pytester"]
CONFIG = "nodes: {m1: {roles: [state]}, w1: {roles: [kubelt]}}"


@pytest.mark.parametrize(
    ("option", "said"),
    [
        ("--kubus-config=none.yaml", "*none.yaml: No such file or directory"),
        ("--kubus-config=wrong.yaml", "*wrong.yaml:1: *'kubelt' is not a valid role; did you mean kubelet?"),
    ],
)
def test_invalid_config_is_reported_in_one_line(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, option: str, said: str
) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # Kubus may be installed, or not
    pytester.makepyfile("def test_it(kubus_cluster): pass")
    pytester.makefile(".yaml", wrong=CONFIG)
    result = pytester.runpytest_inprocess("-p", "kubus.testing.plugin", "--kubus-nodes=simulated", option)
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines(["*ERROR at setup of test_it*", said])
    result.stdout.no_fnmatch_line("*plugin.py*")


@pytest.mark.parametrize(
    ("manifest", "said"),
    [
        ({"kind": "Pod"}, """Object 'apiVersion' is missing in '{"kind": "Pod"}'"""),
        ("apiVersion: v1\n", """Object 'Kind' is missing in '{"apiVersion": "v1"}'"""),
        ("a text\n---\n", """Object 'Kind' is missing in '"a text"'"""),
        ([{"kind": "Pod", "apiVersion": "v1", "metadata": None}], "Pod: resource name may not be empty"),
    ],
)
def test_apply_rejects_a_document_that_is_not_an_object(manifest: Any, said: str) -> None:
    with pytest.raises(ValueError) as refused:
        parse_manifest(manifest)
    assert str(refused.value) == said


@pytest.mark.parametrize(
    ("fixture", "option", "obstacle", "header"),
    [
        ("kubus_cluster", "--kubus-nodes=auto", "", "kubus: real nodes*, because this machine can run containers"),
        ("kubus_cluster", "--kubus-nodes=auto", "crun is missing", None),
        ("kubus_cluster", "--kubus-nodes=simulated", "", "kubus: simulated nodes*, because kubus_nodes is simulated"),
        ("kubus_cluster", "--kubus-config=simulated", "", "kubus: simulated nodes*, because the cluster config has *"),
        ("", "--kubus-nodes=auto", "", None),
    ],
)
def test_header_names_the_type_of_nodes(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, fixture: str, option: str, obstacle: str, header: str
) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setattr(runtime_choice, "explain_real_nodes_unavailable", lambda: obstacle)
    pytester.makepyfile(f"def test_it({fixture}): pass")
    (pytester.path / "simulated").write_text(CONFIG.replace("[kubelt]", "[apiserver, kubelet], runtime: simulated"))
    result = pytester.runpytest_inprocess("-p", "kubus.testing.plugin", "--collect-only", option)
    if header:
        result.stdout.fnmatch_lines([header])
    else:
        result.stdout.no_fnmatch_line("kubus:*")


def test_a_directory_hides_no_built_in_config(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile("def test_it(kubus_cluster): pass")
    pytester.mkdir("simulated")
    result = pytester.runpytest_inprocess("-p", "kubus.testing.plugin", "--collect-only", "--kubus-config=simulated")
    result.stdout.fnmatch_lines(["kubus: simulated nodes*, because the cluster config has *"])


FAILING_FIXTURES = """
import pytest

@pytest.fixture
def operator(kubus_cluster):
    raise TimeoutError

@pytest.fixture
def leaky(kubus_cluster):
    yield
    raise TimeoutError

def test_setup(operator): pass
def test_without_cluster(): assert False
def test_last_teardown(leaky): pass
"""


def test_report_describes_a_running_cluster_after_a_fixture_fails(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = mock.Mock(data_dir=pytester.path, verdicts=[], **{"picture.return_value": "diagnostics"})
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setattr(resets.ClusterManager, "_start_cluster", lambda self: cluster)
    pytester.makepyfile(FAILING_FIXTURES)
    result = pytester.runpytest_inprocess("-p", "kubus.testing.plugin", "--kubus-nodes=simulated")
    result.assert_outcomes(passed=1, failed=1, errors=2)
    result.stdout.fnmatch_lines(["*setup of test_setup*", "diagnostics", "*teardown of test_last_teardown*"])
    assert [call[0] for call in cluster.method_calls] == ["picture", "clean", "end"]


REMOTE_KUBECONFIG = """
current-context: production
contexts: [{name: production, context: {cluster: production}}]
clusters: [{name: production, cluster: {server: "https://production.invalid"}}]
"""


@pytest.mark.parametrize("test", ["test_it(kubus_cluster)", "test_it(kubus_session_cluster)"])
@pytest.mark.parametrize(
    ("file", "listed", "option", "is_refused"),
    [
        (".kube/config", "", "-q", True),
        ("own", "absent:own", "-q", True),
        ("own", "own", "--kubus-no-hide-kubeconfigs", False),
        ("unused", "", "-q", False),
    ],
)
def test_a_remote_cluster_in_reach_stops_all_tests(pytester, monkeypatch, test, file, listed, option, is_refused):
    monkeypatch.setenv("KUBECONFIG", listed)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setattr(
        resets.ClusterManager, "_start_cluster", lambda self: mock.Mock(data_dir=pytester.path, verdicts=[])
    )
    pytester.mkdir(".kube")
    (pytester.path / file).write_text(REMOTE_KUBECONFIG)
    pytester.makepyfile(f"def test_first(): pass\ndef {test}: pass")
    result = pytester.runpytest_inprocess(option, "-Werror", plugins=[plugin])  # `-p` warns if it is imported already
    result.assert_outcomes(passed=0 if is_refused else 2)
    assert ("the current context 'production'" in result.stderr.str()) == is_refused


def test_a_shared_cluster_is_not_replaced_after_a_failed_reset(pytester, monkeypatch) -> None:
    cluster = mock.Mock(
        data_dir=pytester.path,
        verdicts=[],
        **{"clean.side_effect": ResetTimeoutError("stuck"), "picture.return_value": ""},
    )
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setattr(resets.ClusterManager, "_start_cluster", lambda self: cluster)
    arguments = ("kubus_session_cluster, kubus_cluster", "tmp_path", "kubus_cluster")
    pytester.makepyfile("\n".join(f"def test_{number}({names}): pass" for number, names in enumerate(arguments)))
    result = pytester.runpytest_inprocess("-p", "kubus.testing.plugin", "-q")
    result.assert_outcomes(passed=2, errors=1)
    result.stdout.fnmatch_lines(["cannot reset the cluster, which other code shares: stuck"])
    assert (cluster.clean.call_count, cluster.end.call_count) == (1, 1)
