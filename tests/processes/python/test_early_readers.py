"""Under `pytest.main()`, `--kubus` refuses only a plugin that has read a setting which Kubus would change."""

from types import ModuleType, SimpleNamespace

import pytest

from kubus.testing.early_readers import find_reading_plugin


@pytest.mark.parametrize(
    ("expression", "is_refused"),
    [
        ('os.environ.get("HELM_BINARY", "helm")', False),
        ('os.getenv("K8S_TIMEOUT")', False),
        ('os.environ["KUBERNETES_VERSION"]', False),
        ('os.environ["KUBECONFIG"]', True),
        ('os.getenv("HELM_KUBECONTEXT")', True),
        ('os.getenv("K8S_AUTH_HOST")', True),
        ('os.getenv("K8S_FILE", os.getenv("KUBECONFIG"))', True),
        ('os.getenv("K8S_FILE", "~/.kube/config")', True),
        ('os.getenv("K8S_" + name)', True),
        ("config.load_kube_config()", True),
    ],
)
def test_only_the_settings_of_a_cluster_count(tmp_path, expression, is_refused):
    source = tmp_path / "early.py"
    source.write_text(f"VALUE = {expression}")
    plugin = ModuleType("early")
    plugin.__file__ = str(source)
    config = SimpleNamespace(pluginmanager=SimpleNamespace(get_plugins=lambda: [plugin]))
    assert find_reading_plugin(config) == ("early" if is_refused else "")
