"""The variables that `kubus run` and `pytest --kubus` change."""

import sys
from pathlib import Path

import pytest

from kubus.harness.suite_environment import KUBECONFIG_VARIABLES, redirected, users_search_path

UNRELATED = {"KUBERNETES_VERSION": "1.33", "USE_KUBECONFIG": "true", "DOCKER_CONTEXT": "own", "HELM_DEBUG": "1"}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (UNRELATED, UNRELATED),
        ({"KUBECONFIG": "a:b", "HELM_KUBETOKEN": "t", "K8S_AUTH_HOST": "h", "KUBE_CONFIG_PATHS": "a"}, {}),
        ({"HELM_KUBECONTEXT": "own", "E2E_KUBECONFIG": __file__}, {"HELM_KUBECONTEXT": "new", "E2E_KUBECONFIG": "/k"}),
        (
            {"https_proxy": "p", "NO_PROXY": "a"},
            {"https_proxy": "p", "NO_PROXY": "a,127.0.0.1,localhost", "no_proxy": "a,127.0.0.1,localhost"},
        ),
        ({"HTTPS_PROXY": "p", "no_proxy": "*"}, {"HTTPS_PROXY": "p", "NO_PROXY": "*", "no_proxy": "*"}),
    ],
)
def test_only_the_settings_of_another_cluster_change(before: dict[str, str], after: dict[str, str]):
    assert redirected(before, Path("/k"), lambda: "new") == after | dict.fromkeys(KUBECONFIG_VARIABLES, "/k")


@pytest.mark.parametrize(
    ("variables", "search_path"),
    [
        ({"UV": "uv"}, "/bin"),
        ({"UV": "uv", "VIRTUAL_ENV": "/project"}, "/bin"),
        ({"UV": "uv", "VIRTUAL_ENV": "/tool"}, "/tool/bin:/bin"),
        ({}, "/tool/bin:/bin"),
    ],
)
def test_only_the_directory_of_uvx_leaves_the_path(variables: dict[str, str], search_path: str, monkeypatch):
    monkeypatch.setattr(sys, "prefix", "/tool")
    assert users_search_path({"PATH": "/tool/bin:/bin", **variables}) == search_path
