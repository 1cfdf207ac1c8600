"""Tests of the config check for admission plugins."""

import subprocess
import sys

import pytest

from kubus.cluster.up.plan import load_cluster
from kubus.runtime.config import ConfigError

LIMITER = "enable_admission_plugins: [EventRateLimit]"


def inline(plugin):
    header = "apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration"
    return f"admission: {{config: {{{header}, plugins: [{{{plugin}}}]}}}}"


def load(tmp_path, apiserver):
    path = tmp_path / "c.yaml"
    path.write_text(f"nodes: {{m1: {{roles: [state, apiserver]}}}}\napiserver: {{{apiserver}}}")
    return load_cluster(path).value


@pytest.mark.parametrize(
    ("apiserver", "message"),
    [
        (LIMITER, "EventRateLimit needs limits"),
        (f"{LIMITER}, {inline('name: PodSecurity, path: a.yaml')}", "EventRateLimit needs limits"),
        ("admission: {}", "apiserver.admission: expected config or config_file"),
        ("admission: {config: {a: b}, config_file: a}", "apiserver.admission: config and config_file are mutually"),
        (inline("name: PodNodeSelecter"), "c.yaml:2: apiserver.admission.config: plugins[0].name: 'PodNodeSelecter'"),
        (inline("name: PodNodeSelector, configuration: {other: {}}"), "plugins[0]: unknown field other"),
        (inline("name: PodNodeSelector, configuration: {podNodeSelectorPluginConfig: {a: b}}"), "invalid selector"),
        ("enable_admission_plugins: [NodeRestriction]", "plugins[0]: NodeRestriction is always enabled; remove it"),
        ("enable_admission_plugins: [NamespaceExists, PodSecurity]", "plugins[1]: PodSecurity is always enabled"),
        ("enable_admission_plugins: [ImagePolicyWebhook]", "Kubus does not have the plugin ImagePolicyWebhook"),
        ("enable_admission_plugins: [PodNodeSelecter]", "did you mean PodNodeSelector?"),
        ("enable_admission_plugins: [{a: b}]", "got a map"),
    ],
)
def test_invalid_settings_fail_the_check(tmp_path, apiserver, message):
    with pytest.raises(ConfigError) as caught:
        load(tmp_path, apiserver)
    assert "c.yaml:2: apiserver" in str(caught.value) and message in str(caught.value)


@pytest.mark.parametrize(
    "apiserver",
    [
        f"{LIMITER}, admission: {{config_file: later.yaml}}",
        f"{LIMITER}, {inline('name: EventRateLimit, path: later.yaml')}",
        inline("name: PodSecurity, path: later.yaml"),
    ],
)
def test_files_are_left_to_the_api_server(tmp_path, apiserver):
    assert load(tmp_path, apiserver).apiserver.admission


@pytest.mark.processes
def test_config_without_admission_settings_does_not_import_the_reader():
    code = "import sys; from kubus.cluster.up.plan import load_cluster; load_cluster(None); print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert "kubus.cluster.up.plan" in modules and "kubus.actors.apiserver.admission.plugins.settings" not in modules
